//! The broker's settings that are in force: those of the configuration file under those that are stored in the cluster.
//! Invalid stored settings, which an older version may have left, are ignored, and the log names each once. It
//! also names each setting of the file that a stored one overrides.

use base::{NodeId, SortedMap, SortedSet};
use image::{MetadataImage, Publication, Resource, resource_type};
use inquiry::{OverriddenSetting, SettingLayer};
use settings::{BrokerSettings, ConfigEntry, IgnoredSetting};

#[derive(Debug)]
pub(crate) struct EffectiveSettings {
    node: NodeId,
    file: BrokerSettings,
    current: BrokerSettings,
    /// The invalid settings that the log has named.
    reported: SortedMap<Resource, Vec<IgnoredSetting>>,
    /// The overridden settings that the log has named, and whether the settings have changed since.
    overridden: SortedSet<OverriddenSetting>,
    has_changed: bool,
}

impl EffectiveSettings {
    pub fn new(node: NodeId, file: BrokerSettings) -> EffectiveSettings {
        EffectiveSettings {
            node,
            current: file.clone(),
            file,
            reported: SortedMap::new(),
            overridden: SortedSet::new(),
            has_changed: false,
        }
    }

    pub fn current(&self) -> &BrokerSettings {
        &self.current
    }

    /// Returns true if the broker's settings may have changed.
    pub fn on_publication(&mut self, publication: &Publication) -> bool {
        let is_changed = publication.delta.changes_settings_of(self.node);
        if is_changed {
            self.has_changed = true;
            (self.current, _) = controller::effective_broker_settings(&self.file, &publication.image, self.node);
        }
        is_changed
    }

    /// Call this only for images with all that is committed. An earlier one may have a value that was changed later.
    pub fn report_overridden(&mut self) {
        if !std::mem::take(&mut self.has_changed) {
            return;
        }
        let found: SortedSet<_> = settings::describe_broker(&self.current).iter().filter_map(overridden).collect();
        for setting in found.difference(&self.overridden) {
            let OverriddenSetting { in_file, stored, .. } = setting;
            tracing::warn!(
                in_file,
                stored,
                "a setting of this node has no effect, because the cluster stores another value; change that with {}, \
                 or remove the setting from the node's configuration",
                setting.cure(self.node.0)
            );
        }
        self.overridden = found;
    }

    /// Logs invalid settings of these resources. Call this only for images that are sent to the data plane: images from
    /// the start of the log may have settings that were corrected later.
    pub fn report_invalid<'a>(&mut self, image: &MetadataImage, resources: impl Iterator<Item = &'a Resource>) {
        let mut is_own_changed = false;
        for resource in resources {
            is_own_changed |= self.is_own(resource);
            if resource.resource_type != resource_type::TOPIC {
                continue;
            }
            let invalid = image.overrides(resource).map(settings::invalid_topic_overrides).unwrap_or_default();
            let unreported = self.take_unreported(resource, invalid);
            if !unreported.is_empty() {
                tracing::error!(
                    topic = %resource.name,
                    invalid = describe(&unreported),
                    "stored settings of a topic are invalid and ignored; the node deletes nothing from this topic until \
                     all of them are corrected in one request (kafka-configs --alter)"
                );
            }
        }
        if is_own_changed {
            let (_, invalid) = controller::effective_broker_settings(&self.file, image, self.node);
            let unreported = self.take_unreported(&Resource::broker(self.node), invalid);
            if !unreported.is_empty() {
                tracing::error!(
                    invalid = describe(&unreported),
                    "stored settings of this broker are invalid and ignored; the node deletes nothing from topics that \
                     inherit them until they are corrected (kafka-configs --alter, or `pollux cluster uncordon` for a cordon)"
                );
            }
        }
    }

    /// The resource has settings of this broker.
    fn is_own(&self, resource: &Resource) -> bool {
        *resource == Resource::broker(self.node) || *resource == Resource::broker_default()
    }

    /// Takes all invalid settings of a resource, and returns those that are not in the log yet.
    fn take_unreported(&mut self, resource: &Resource, invalid: Vec<IgnoredSetting>) -> Vec<IgnoredSetting> {
        let reported = self.reported.remove(resource).unwrap_or_default();
        let unreported = invalid.iter().filter(|setting| !reported.contains(setting)).cloned().collect();
        if !invalid.is_empty() {
            self.reported.insert(resource.clone(), invalid);
        }
        unreported
    }
}

fn overridden(entry: &ConfigEntry) -> Option<OverriddenSetting> {
    let synonyms = entry.synonyms.iter();
    let layers =
        synonyms.map(|it| SettingLayer { name: &it.name, value: it.value.as_deref(), source: it.source.code() });
    OverriddenSetting::among(&layers.collect::<Vec<_>>())
}

fn describe(invalid: &[IgnoredSetting]) -> String {
    let reasons: Vec<String> = invalid.iter().map(|one| format!("{}: {}", one.name, one.why)).collect();
    reasons.join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn invalid(names: &[&str]) -> Vec<IgnoredSetting> {
        names.iter().map(|name| IgnoredSetting { name: (*name).to_owned(), why: "no number".to_owned() }).collect()
    }

    #[test]
    fn an_invalid_setting_is_reported_once_until_it_is_corrected() {
        let file = settings::NodeConfig::laptop(&[]).unwrap().broker;
        let mut settings = EffectiveSettings::new(NodeId(1), file);
        let (one, other) = (Resource::topic("one"), Resource::topic("other"));
        assert_eq!(settings.take_unreported(&one, invalid(&["a"])), invalid(&["a"]));
        assert_eq!(settings.take_unreported(&one, invalid(&["a"])), []);
        assert_eq!(settings.take_unreported(&one, invalid(&["a", "b"])), invalid(&["b"]));
        assert_eq!(settings.take_unreported(&other, invalid(&["a"])), invalid(&["a"]));
        assert_eq!(settings.take_unreported(&one, Vec::new()), []);
        assert_eq!(settings.take_unreported(&one, invalid(&["b"])), invalid(&["b"]));
        assert_eq!(describe(&invalid(&["a", "b"])), "a: no number; b: no number");
    }
}
