//! Builds the answers to DescribeConfigs for each kind of resource. Entries are sorted by name. Kafka's order is
//! random.

use crate::broker::BrokerSettings;
use crate::catalog::{Catalog, Setting, listener_suffix};
use crate::kind::{ConfigSource, ConfigType, Mutability, Scope};
use crate::value::{SettingTexts, Value};
use std::borrow::Cow;

#[derive(Clone, PartialEq, Debug)]
pub struct ConfigEntry {
    pub name: Cow<'static, str>,
    /// None for null, and for passwords, which never leave the node.
    pub value: Option<String>,
    pub source: ConfigSource,
    pub read_only: bool,
    pub sensitive: bool,
    /// None if the name is unknown.
    pub kind: Option<ConfigType>,
    /// All layers that set the value. The first one has won.
    pub synonyms: Vec<ConfigSynonym>,
    /// The setting whose documentation applies. Only some requests ask for it.
    pub setting: Option<&'static Setting>,
}

#[derive(Clone, PartialEq, Debug)]
pub struct ConfigSynonym {
    pub name: Cow<'static, str>,
    pub value: Option<String>,
    pub source: ConfigSource,
}

impl ConfigSynonym {
    fn of(setting: &Setting, value: &Value, source: ConfigSource) -> ConfigSynonym {
        ConfigSynonym { name: Cow::Borrowed(setting.name), value: value.text(), source }
    }
}

impl ConfigEntry {
    fn of(setting: &'static Setting, value: &Value, synonyms: Vec<ConfigSynonym>) -> ConfigEntry {
        let sensitive = setting.kind.is_sensitive();
        ConfigEntry {
            name: Cow::Borrowed(setting.name),
            value: value.text().filter(|_| !sensitive),
            source: synonyms.first().map_or(ConfigSource::Default, |first| first.source),
            read_only: setting.scope == Scope::Broker && setting.mutability == Mutability::ReadOnly,
            sensitive,
            kind: Some(setting.kind),
            synonyms,
            setting: Some(setting),
        }
    }

    pub fn kind_code(&self) -> i8 {
        self.kind.map_or(ConfigType::UNKNOWN_CODE, ConfigType::code)
    }
}

/// An entry that the resource sets itself. An invalid value is returned as it is stored, so that an operator sees what
/// to correct. Kafka answers UNKNOWN_SERVER_ERROR for the whole resource instead.
fn stored_value(setting: &Setting, text: &str) -> Value {
    setting.parse(text).unwrap_or_else(|_| Value::Text(text.into()))
}

/// Describes a topic that sets `overrides`, for a request that names no setting.
pub fn describe_topic(overrides: &SettingTexts, broker: &BrokerSettings) -> Vec<ConfigEntry> {
    describe_topic_with(overrides, broker, |_| false)
}

/// As `describe_topic`, with those settings that a request has to name, if `is_named` says that it does.
pub fn describe_topic_with(
    overrides: &SettingTexts,
    broker: &BrokerSettings,
    is_named: impl Fn(&str) -> bool,
) -> Vec<ConfigEntry> {
    let defaults = broker.topic_defaults();
    let mut entries = Vec::with_capacity(defaults.len());
    for (setting, default) in Catalog::get().settings(Scope::Topic).iter().zip(defaults) {
        let own = overrides.get(setting.name).map(|text| stored_value(setting, text));
        if (setting.internal && own.is_none()) || (setting.only_by_name && !is_named(setting.name)) {
            continue;
        }
        // As in Kafka, only the first broker setting counts here. The list of synonyms begins with it.
        let first = setting.synonyms.first();
        let mut synonyms = first.map_or(Vec::new(), |synonym| broker_synonyms(synonym.name, broker, false));
        if let Some(own) = &own {
            synonyms.insert(0, ConfigSynonym::of(setting, own, ConfigSource::DynamicTopic));
        }
        entries.push(ConfigEntry::of(setting, own.as_ref().unwrap_or(default), synonyms));
    }
    entries
}

/// The settings in the response to CreateTopics: without synonyms, with the texts as they were written.
pub fn describe_created_topic(overrides: &SettingTexts, broker: &BrokerSettings) -> Vec<ConfigEntry> {
    let listed = |setting: &&'static Setting| {
        !setting.only_by_name && (!setting.internal || overrides.contains_key(setting.name))
    };
    let settings = Catalog::get().settings(Scope::Topic).iter().filter(listed);
    let entry = |setting: &'static Setting| {
        let set = || Some((overrides.get(setting.name)?.clone(), ConfigSource::DynamicTopic));
        let inherited = |(layer, source): &(&SettingTexts, ConfigSource)| {
            let synonym = setting.synonyms.iter().find_map(|one| Some((layer.get(one.name)?, one.factor)));
            synonym.map(|(text, factor)| (in_milliseconds(text, factor), *source))
        };
        let found = set().or_else(|| layers(broker).iter().find_map(inherited));
        let mut entry = ConfigEntry::of(setting, &setting.default_value(), Vec::new());
        if let Some((text, source)) = found {
            (entry.value, entry.source) = (Some(text), source);
        }
        entry
    };
    settings.map(entry).collect()
}

/// Converts a number into milliseconds. Other texts stay as they are.
fn in_milliseconds(text: &str, factor: i64) -> String {
    match crate::java::trim(text).parse::<i64>() {
        Ok(number) if factor != 1 => number.saturating_mul(factor).to_string(),
        _ => text.to_owned(),
    }
}

/// Describes one broker with all its settings, also those with defaults.
pub fn describe_broker(broker: &BrokerSettings) -> Vec<ConfigEntry> {
    let catalog = Catalog::get();
    let listed = |setting: &&'static Setting| !setting.internal;
    let known = catalog.settings(Scope::Broker).iter().filter(listed).map(|setting| {
        let value = broker.value(setting.name).unwrap_or(&Value::Null);
        ConfigEntry::of(setting, value, broker_synonyms(setting.name, broker, setting.kind.is_sensitive()))
    });
    let is_listed = |name: &str| catalog.find(Scope::Broker, name).is_some_and(|setting| !setting.internal);
    let others = broker.merged().iter().filter(|(name, _)| !is_listed(name));
    let mut entries: Vec<ConfigEntry> =
        known.chain(others.map(|(name, value)| raw_entry(name, value, broker, false))).collect();
    entries.sort_by(|a, b| a.name.cmp(&b.name));
    entries
}

/// Describes the dynamic defaults of the cluster for brokers.
pub fn describe_cluster_default(broker: &BrokerSettings) -> Vec<ConfigEntry> {
    broker.cluster_defaults().iter().map(|(name, value)| raw_entry(name, value, broker, true)).collect()
}

/// Describes a group that sets `overrides`. Its defaults are settings of the broker.
pub fn describe_group(overrides: &SettingTexts, broker: &BrokerSettings) -> Vec<ConfigEntry> {
    let mut entries = Vec::new();
    for setting in Catalog::get().settings(Scope::Group) {
        let set = overrides.get(setting.name);
        let synonym = setting.synonyms.first().map(|synonym| synonym.name);
        let set_in_broker = synonym.is_some_and(|name| broker.merged().contains_key(name));
        if setting.internal && set.is_none() && !set_in_broker {
            continue;
        }
        let value = match set {
            Some(text) => stored_value(setting, text),
            None => group_default(setting, broker),
        };
        let mut synonyms = match synonym {
            Some(name) => broker_synonyms(name, broker, false),
            None if setting.default_value() == Value::Null => Vec::new(),
            None => vec![ConfigSynonym::of(setting, &setting.default_value(), ConfigSource::Default)],
        };
        if set.is_some() {
            synonyms.insert(0, ConfigSynonym::of(setting, &value, ConfigSource::Group));
        }
        entries.push(ConfigEntry::of(setting, &value, synonyms));
    }
    entries
}

/// Describes a subscription to client metrics that sets `overrides`.
pub fn describe_client_metrics(overrides: &SettingTexts) -> Vec<ConfigEntry> {
    let one = |setting: &'static Setting| {
        let own = overrides.get(setting.name).map(|text| stored_value(setting, text));
        let synonym = own.iter().map(|value| ConfigSynonym::of(setting, value, ConfigSource::ClientMetrics));
        ConfigEntry::of(setting, own.as_ref().unwrap_or(&setting.default_value()), synonym.collect())
    };
    Catalog::get().settings(Scope::ClientMetrics).iter().map(one).collect()
}

/// The default of a group setting. The broker has a list of assignors for streams groups. A group uses only the first
/// one.
pub(crate) fn group_default(setting: &Setting, broker: &BrokerSettings) -> Value {
    let Some(value) = setting.synonyms.first().and_then(|synonym| broker.value(synonym.name)) else {
        return setting.default_value();
    };
    match value {
        Value::List(entries) if setting.kind != ConfigType::List => {
            entries.first().map_or(Value::Null, |first| Value::Text(first.as_str().into()))
        }
        other => other.clone(),
    }
}

/// The layers of a broker's settings. The first one that sets a value wins.
fn layers(broker: &BrokerSettings) -> [(&SettingTexts, ConfigSource); 3] {
    [
        (broker.own(), ConfigSource::DynamicBroker),
        (broker.cluster_defaults(), ConfigSource::DynamicDefaultBroker),
        (broker.file(), ConfigSource::StaticBroker),
    ]
}

/// All synonyms of a setting by layer. As in Kafka, the list begins with the first entry of the setting itself.
fn broker_synonyms(name: &str, broker: &BrokerSettings, sensitive: bool) -> Vec<ConfigSynonym> {
    let catalog = Catalog::get();
    let names = synonym_names(name);
    let mut entries = Vec::new();
    let shown = |value: &str| if sensitive { None } else { Some(value.to_owned()) };
    for (layer, source) in layers(broker) {
        let set = names.iter().filter_map(|name| layer.get(name.as_ref()).map(|value| (name, value)));
        entries.extend(set.map(|(name, value)| ConfigSynonym { name: name.clone(), value: shown(value), source }));
    }
    let defaults = names.iter().filter_map(|name| Some((name, catalog.find(Scope::Broker, name)?.default_text?)));
    entries.extend(defaults.map(|(name, value)| ConfigSynonym {
        name: name.clone(),
        value: shown(value),
        source: ConfigSource::Default,
    }));
    let own = entries.iter().position(|entry| entry.name == name).unwrap_or(entries.len());
    entries.split_off(own)
}

fn synonym_names(name: &str) -> Vec<Cow<'static, str>> {
    let catalog = Catalog::get();
    match catalog.find(Scope::Broker, name) {
        Some(setting) if !setting.synonyms.is_empty() => {
            setting.synonyms.iter().map(|synonym| Cow::Borrowed(synonym.name)).collect()
        }
        Some(setting) => vec![Cow::Borrowed(setting.name)],
        None => {
            let base = listener_suffix(name).and_then(|_| catalog.listener_base(name));
            let names = [Some(name), base];
            names.into_iter().flatten().map(|name| Cow::Owned(name.to_owned())).collect()
        }
    }
}

/// An entry with the value as it was written, for unknown names and for the defaults of the cluster.
fn raw_entry(name: &str, value: &str, broker: &BrokerSettings, cluster_only: bool) -> ConfigEntry {
    let catalog = Catalog::get();
    let setting = catalog.find_broker_dynamic(name);
    let is_mark = crate::is_maintenance_setting(name) || crate::applied_user(name).is_some();
    let sensitive = !is_mark && setting.is_none_or(|setting| setting.kind.is_sensitive());
    let mut synonyms = broker_synonyms(name, broker, sensitive);
    if cluster_only {
        synonyms.retain(|synonym| synonym.source == ConfigSource::DynamicDefaultBroker);
    }
    let plain = setting.filter(|setting| setting.name == name);
    ConfigEntry {
        name: Cow::Owned(name.to_owned()),
        value: (!sensitive).then(|| value.to_owned()),
        source: synonyms.first().map_or(ConfigSource::Default, |first| first.source),
        read_only: plain.is_none_or(|setting| setting.mutability == Mutability::ReadOnly),
        sensitive,
        kind: setting.map(|setting| setting.kind),
        synonyms,
        setting: plain,
    }
}
