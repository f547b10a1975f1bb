//! Changes of settings: the four operations of IncrementalAlterConfigs, and the checks that brokers and the controller
//! make before a change of broker settings is stored.

use crate::broker::{BrokerSettings, Layer, LayerRefusal, check_dynamic_value, layer_refusal};
use crate::catalog::Catalog;
use crate::java::split_dropping_trailing;
use crate::kind::{ConfigType, Scope};
use crate::node::maintenance::ensure_valid_maintenance;
use crate::requests::reconfigure::{ensure_reconfigurable, ensure_within_pollux};
use crate::value::{ConfigRefusal, SettingTexts};
use base::SortedSet;

/// The longest value that a record of the metadata log can hold, counted in Java's characters.
const VALUE_LENGTH_MAX: usize = 32_767;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AlterOperation {
    Set,
    Delete,
    Append,
    Subtract,
}

impl AlterOperation {
    pub fn from_code(code: i8) -> Option<AlterOperation> {
        Some(match code {
            0 => AlterOperation::Set,
            1 => AlterOperation::Delete,
            2 => AlterOperation::Append,
            3 => AlterOperation::Subtract,
            _ => return None,
        })
    }

    fn name(self) -> &'static str {
        match self {
            AlterOperation::Set => "SET",
            AlterOperation::Delete => "DELETE",
            AlterOperation::Append => "APPEND",
            AlterOperation::Subtract => "SUBTRACT",
        }
    }
}

/// One change of one setting, as the request contains it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ConfigChange<'a> {
    pub name: &'a str,
    pub operation: AlterOperation,
    pub value: Option<&'a str>,
}

/// Computes the new values of a resource that has the settings `stored`, in the order of the request. None deletes a
/// setting. Changes without effect are left out, except for brokers: Kafka writes those again, so that files named in
/// settings are read again.
pub fn apply_changes(
    scope: Scope,
    stored: &SettingTexts,
    changes: &[ConfigChange<'_>],
) -> Result<Vec<(String, Option<String>)>, ConfigRefusal> {
    ensure_well_formed(changes)?;
    let mut result = Vec::with_capacity(changes.len());
    for change in changes {
        let current = stored.get(change.name);
        let given = change.value.unwrap_or_default();
        let new = match change.operation {
            AlterOperation::Set => Some(given.to_owned()),
            AlterOperation::Delete => None,
            AlterOperation::Append | AlterOperation::Subtract => {
                let setting =
                    Catalog::get().find(scope, change.name).filter(|setting| setting.kind == ConfigType::List);
                let Some(setting) = setting else {
                    let (operation, name) = (change.operation.name(), change.name);
                    return Err(ConfigRefusal::config(format!(
                        "Can't {operation} to key {name} because its type is not LIST."
                    )));
                };
                let old = current.map(String::as_str).or(setting.default_text).unwrap_or_default();
                Some(edit_list(old, change.operation, given))
            }
        };
        if new.as_ref().is_some_and(|value| value.encode_utf16().count() > VALUE_LENGTH_MAX) {
            let why =
                "The configuration value cannot be added because it exceeds the maximum value size of 32767 bytes.";
            return Err(ConfigRefusal::config(why));
        }
        if scope == Scope::Broker || current != new.as_ref() {
            result.push((change.name.to_owned(), new));
        }
    }
    Ok(result)
}

/// The changes after which a resource has exactly the settings `given`. AlterConfigs, the older request, demands this.
/// Settings that its sender has not seen in DescribeConfigs stay.
pub fn replacement<'a>(stored: &'a SettingTexts, given: &[(&'a str, Option<&'a str>)]) -> Vec<ConfigChange<'a>> {
    let set = given.iter().map(|(name, value)| ConfigChange { name, operation: AlterOperation::Set, value: *value });
    let is_hidden = |name: &str| Catalog::get().find(Scope::Topic, name).is_some_and(|setting| setting.only_by_name);
    let kept = |name: &str| is_hidden(name) || given.iter().any(|(given, _)| *given == name);
    let gone = stored.keys().filter(|name| !kept(name));
    set.chain(gone.map(|name| ConfigChange { name, operation: AlterOperation::Delete, value: None })).collect()
}

/// Checks that apply to all resources.
pub fn ensure_well_formed(changes: &[ConfigChange<'_>]) -> Result<(), ConfigRefusal> {
    let names: SortedSet<&str> = changes.iter().map(|change| change.name).collect();
    if names.len() != changes.len() {
        return Err(ConfigRefusal::request("Error due to duplicate config keys"));
    }
    let without = |change: &&ConfigChange<'_>| change.operation != AlterOperation::Delete && change.value.is_none();
    let without: Vec<&str> = changes.iter().filter(without).map(|change| change.name).collect();
    if without.is_empty() {
        return Ok(());
    }
    Err(ConfigRefusal::request(format!("Null value not supported for : {}", without.join(", "))))
}

fn edit_list(old: &str, operation: AlterOperation, given: &str) -> String {
    let mut entries: Vec<&str> = old.split(',').filter(|entry| !entry.is_empty()).collect();
    for entry in split_dropping_trailing(given) {
        let at = entries.iter().position(|old| *old == entry);
        match (operation, at) {
            (AlterOperation::Append, None) => entries.push(entry),
            (AlterOperation::Subtract, Some(at)) => {
                entries.remove(at);
            }
            _ => {}
        }
    }
    entries.join(",")
}

/// The checks of the broker that receives a change, before it sends the change to the controller. `own` is true for
/// settings of one broker, and false for the defaults of the cluster.
pub fn check_broker_change(
    broker: &BrokerSettings,
    own: bool,
    changes: &[ConfigChange<'_>],
) -> Result<(), ConfigRefusal> {
    ensure_well_formed(changes)?;
    let mut layer = if own { broker.own().clone() } else { broker.cluster_defaults().clone() };
    for change in changes {
        apply_to_layer(&mut layer, change)?;
    }
    ensure_allowed(&layer, if own { Layer::Own } else { Layer::Cluster })?;
    for (name, value) in &layer {
        check_dynamic_value(name, value).map_err(|error| ConfigRefusal::request(error.0))?;
    }
    changes.iter().try_for_each(ensure_distinct_cordons)?;
    let (cluster, mine) = if own { (broker.cluster_defaults().clone(), layer) } else { (layer, broker.own().clone()) };
    let tried = broker.tried_with(cluster, mine).map_err(|error| ConfigRefusal::request(error.0))?;
    ensure_reconfigurable(broker, &tried)?;
    ensure_within_pollux(broker, &tried)
}

fn ensure_distinct_cordons(change: &ConfigChange<'_>) -> Result<(), ConfigRefusal> {
    let entries =
        crate::java::split_list(change.value.filter(|_| change.name == "cordoned.log.dirs").unwrap_or_default());
    if entries.iter().collect::<base::SortedSet<_>>().len() < entries.len() {
        return Err(ConfigRefusal::request("Configuration 'cordoned.log.dirs' values must not be duplicated."));
    }
    Ok(())
}

fn apply_to_layer(layer: &mut SettingTexts, change: &ConfigChange<'_>) -> Result<(), ConfigRefusal> {
    let given = change.value.unwrap_or_default();
    let word = match change.operation {
        AlterOperation::Set => {
            layer.insert(change.name.to_owned(), given.to_owned());
            return Ok(());
        }
        AlterOperation::Delete => {
            layer.remove(change.name);
            return Ok(());
        }
        AlterOperation::Append => "append",
        AlterOperation::Subtract => "subtract",
    };
    let Some(setting) = Catalog::get().find(Scope::Broker, change.name) else {
        return Err(ConfigRefusal::config(format!("Unknown config name: {}", change.name)));
    };
    if setting.kind != ConfigType::List {
        return Err(ConfigRefusal::config(format!(
            "Config value {word} is not allowed for config key: {}",
            change.name
        )));
    }
    let old = layer.get(change.name).map(String::as_str).or(setting.default_text).unwrap_or_default();
    let new = edit_list(old, change.operation, given);
    layer.insert(change.name.to_owned(), new);
    Ok(())
}

/// The error lists all names that break the same rule. Only the first broken rule is reported.
fn ensure_allowed(layer: &SettingTexts, at: Layer) -> Result<(), ConfigRefusal> {
    for refusal in LayerRefusal::IN_KAFKAS_ORDER {
        let breaking: Vec<&str> =
            layer.keys().map(String::as_str).filter(|name| layer_refusal(name, at) == Some(refusal)).collect();
        if !breaking.is_empty() {
            return Err(ConfigRefusal::request(format!("{}: [{}]", refusal.message(), breaking.join(", "))));
        }
    }
    Ok(())
}

/// The checks of the controller for a new value of a broker setting. `cluster` is true for the defaults of the cluster.
pub fn controller_refusal(cluster: bool, name: &str, value: Option<&str>, elr_enabled: bool) -> Option<ConfigRefusal> {
    // An invalid value would be ignored, and its bound with it.
    if let Some(Err(error)) = value.map(|text| crate::policy::values::ensure_valid(name, text)) {
        return Some(error.into());
    }
    if let Some(Err(error)) = value.map(|text| ensure_valid_maintenance(name, text)) {
        return Some(error.into());
    }
    if name != "min.insync.replicas" || !elr_enabled {
        return None;
    }
    match (cluster, value) {
        (false, _) => {
            Some(ConfigRefusal::config("Broker-level min.insync.replicas cannot be altered while ELR is enabled."))
        }
        (true, None) => {
            Some(ConfigRefusal::config("Cluster-level min.insync.replicas cannot be removed while ELR is enabled."))
        }
        (true, Some(_)) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(pairs: &[(&str, &str)]) -> SettingTexts {
        pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    fn change<'a>(name: &'a str, operation: AlterOperation, value: &'a str) -> ConfigChange<'a> {
        ConfigChange { name, operation, value: Some(value) }
    }

    #[test]
    fn lists_are_edited_as_kafka_does() {
        assert_eq!(edit_list("delete", AlterOperation::Append, "compact"), "delete,compact");
        assert_eq!(edit_list("delete", AlterOperation::Append, "delete,delete"), "delete");
        assert_eq!(edit_list("a,b,a", AlterOperation::Subtract, "a,c"), "b,a");
        assert_eq!(edit_list("a", AlterOperation::Subtract, "a"), "");
    }

    #[test]
    fn appending_starts_from_the_default() {
        let changes = [change("cleanup.policy", AlterOperation::Append, "compact")];
        let new = apply_changes(Scope::Topic, &SettingTexts::new(), &changes).unwrap();
        assert_eq!(new, [("cleanup.policy".to_owned(), Some("delete,compact".to_owned()))]);
    }

    #[test]
    fn what_changes_nothing_is_left_out_but_for_brokers() {
        let stored = texts(&[("retention.ms", "5")]);
        let same = [change("retention.ms", AlterOperation::Set, "5")];
        assert_eq!(apply_changes(Scope::Topic, &stored, &same).unwrap(), []);
        assert_eq!(apply_changes(Scope::Broker, &stored, &same).unwrap().len(), 1);
        let gone = ConfigChange { name: "segment.ms", operation: AlterOperation::Delete, value: None };
        assert_eq!(apply_changes(Scope::Topic, &stored, &[gone]).unwrap(), []);
    }

    #[test]
    fn a_replacement_deletes_what_is_not_given() {
        let stored = texts(&[("a", "1"), ("b", "2")]);
        let changes = replacement(&stored, &[("b", Some("3"))]);
        let gone = ConfigChange { name: "a", operation: AlterOperation::Delete, value: None };
        assert_eq!(changes, [change("b", AlterOperation::Set, "3"), gone]);
    }

    #[test]
    fn requests_are_well_formed() {
        let twice = [change("a", AlterOperation::Set, "1"), change("a", AlterOperation::Set, "2")];
        assert_eq!(
            apply_changes(Scope::Topic, &SettingTexts::new(), &twice).unwrap_err().message,
            "Error due to duplicate config keys"
        );
        let null = [ConfigChange { name: "a", operation: AlterOperation::Set, value: None }];
        assert_eq!(
            apply_changes(Scope::Topic, &SettingTexts::new(), &null).unwrap_err().message,
            "Null value not supported for : a"
        );
        let long = "x".repeat(32_768);
        let long = [change("a", AlterOperation::Set, &long)];
        assert!(apply_changes(Scope::Topic, &SettingTexts::new(), &long).unwrap_err().message.contains("32767"));
    }

    #[test]
    fn a_replacement_keeps_the_settings_of_a_restore_unless_it_names_them() {
        let stored = texts(&[("restore.source", "a"), ("restore.finished.ms", "5"), ("retention.ms", "1")]);
        let changes = replacement(&stored, &[("restore.source", Some("b"))]);
        let gone = ConfigChange { name: "retention.ms", operation: AlterOperation::Delete, value: None };
        assert_eq!(changes, [change("restore.source", AlterOperation::Set, "b"), gone]);
    }

    #[test]
    fn pollux_refuses_what_it_has_not() {
        let file = texts(&[("node.id", "1"), ("process.roles", "broker"), ("controller.listener.names", "C")]);
        let broker = BrokerSettings::from_file(&file).unwrap();
        let listeners = [change("listeners", AlterOperation::Set, "PLAINTEXT://:1")];
        let refusal = check_broker_change(&broker, true, &listeners).unwrap_err();
        assert!(refusal.message.ends_with("can change only when the node starts"), "{refusal}");
        let builder = [change("principal.builder.class", AlterOperation::Set, "x.Y")];
        assert!(check_broker_change(&broker, true, &builder).is_err());
    }
}
