//! Finds the settings in a node's file that have no effect, because the cluster stores another value.

use settings::{Catalog, ConfigSource, Scope};

/// One synonym of a broker's setting, as DescribeConfigs lists it.
#[derive(Clone, Copy, Debug)]
pub struct SettingLayer<'a> {
    pub name: &'a str,
    /// `None` for a secret.
    pub value: Option<&'a str>,
    /// Kafka's number of the source.
    pub source: i8,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct OverriddenSetting {
    /// Both are `NAME=VALUE`. The names may differ, as with `log.retention.hours` and `log.retention.ms`.
    pub in_file: String,
    pub stored: String,
    /// The value is stored for this node, and not for all.
    pub is_for_node: bool,
}

impl OverriddenSetting {
    /// `layers` are the synonyms of one setting. The first one is in force. Secrets cannot be compared.
    pub fn among(layers: &[SettingLayer<'_>]) -> Option<OverriddenSetting> {
        let stored = layers.first()?;
        let is_for_node = stored.source == ConfigSource::DynamicBroker.code();
        if !is_for_node && stored.source != ConfigSource::DynamicDefaultBroker.code() {
            return None;
        }
        let in_file = layers.iter().find(|layer| layer.source == ConfigSource::StaticBroker.code())?;
        // The value of one listener leaves the general one in force for the others.
        let is_of_one_listener = in_file.name != stored.name && stored.name.starts_with("listener.name.");
        if is_of_one_listener || in_file.comparable()? == stored.comparable()? {
            return None;
        }
        Some(OverriddenSetting { in_file: in_file.text()?, stored: stored.text()?, is_for_node })
    }

    /// The command that changes the stored value.
    pub fn cure(&self, node: i32) -> String {
        let name = self.stored.split('=').next().unwrap_or_default();
        let option = if self.is_for_node { format!(" --node {node}") } else { String::new() };
        format!("`pollux cluster settings set {name}=VALUE{option}`")
    }
}

impl SettingLayer<'_> {
    fn text(&self) -> Option<String> {
        Some(format!("{}={}", self.name, self.value?))
    }

    /// The value without differences of spaces, case and unit.
    fn comparable(&self) -> Option<String> {
        let value = self.value?.replace(' ', "");
        let topic_settings = Catalog::get().settings(Scope::Topic).iter();
        let unit = topic_settings.flat_map(|setting| setting.synonyms.iter()).find(|unit| unit.name == self.name);
        Some(match value.parse::<f64>() {
            // A negative time means "never" in all units.
            Ok(number) if number > 0.0 => (number * unit.map_or(1, |unit| unit.factor) as f64).to_string(),
            _ => value.to_ascii_lowercase(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_reported(stored: &str, in_file: &str) -> bool {
        let layers = [(stored, ConfigSource::DynamicDefaultBroker), (in_file, ConfigSource::StaticBroker)];
        let layers = layers.map(|(text, source)| {
            let (name, value) = text.split_once('=').map_or((text, None), |(name, value)| (name, Some(value)));
            SettingLayer { name, value, source: source.code() }
        });
        assert_eq!(OverriddenSetting::among(&layers[1..]), None, "the file alone is in force");
        OverriddenSetting::among(&layers).is_some()
    }

    #[test]
    fn only_another_value_of_the_same_setting_counts() {
        assert!(is_reported("min.insync.replicas=1", "min.insync.replicas=2"));
        assert!(is_reported("log.retention.ms=1", "log.retention.hours=1"));
        assert!(!is_reported("log.retention.ms=3600000", "log.retention.hours=1"));
        assert!(!is_reported("log.retention.ms=-1", "log.retention.hours=-1"));
        assert!(!is_reported("log.preallocate=true", "log.preallocate=TRUE "));
        assert!(!is_reported("listener.name.a.max.connections=5", "max.connections=9"));
        assert!(!is_reported("ssl.key.password", "ssl.key.password"));
    }
}
