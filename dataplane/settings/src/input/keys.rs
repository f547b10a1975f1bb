//! Finds the setting that a name means, and advises on a name that means none.

use crate::catalog::{Catalog, Setting};
use crate::input::spelling::nearest_name;
use crate::input::tier_names::{is_secret_name, tier_name};
use crate::kind::Scope;
use crate::pollux_settings::{POLLUX_SETTINGS, PORT_SETTINGS, PolluxSetting, TIER_SETTINGS};
use crate::security::names::SecurityName;

/// Settings of earlier versions of Kafka, and those that took their place.
const REPLACED: [(&str, &str); 4] = [
    ("port", "listeners"),
    ("host.name", "listeners"),
    ("advertised.port", "advertised.listeners"),
    ("advertised.host.name", "advertised.listeners"),
];

/// The setting of an item.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Key {
    Own(&'static PolluxSetting),
    /// A setting of the port with this name.
    Port(String, &'static PolluxSetting),
    /// A setting of Kafka, by the written name, which may have the prefix of a listener.
    Kafka(&'static Setting, String),
    /// A setting of tiered storage. The name includes its prefix, as in `tier.store` or `rsm.config.dir`.
    Tier(String),
}

impl Key {
    /// A name of Kafka, one of Pollux with or without its table, or `port.NAME.KEY`.
    pub(crate) fn named(name: &str) -> Option<Key> {
        let is_meant = |own: &&PolluxSetting| own.key == name || name.split_once('.') == Some((own.table, own.key));
        let own = || POLLUX_SETTINGS.iter().find(is_meant).map(Key::Own);
        let of_port = || {
            let (port, key) = name.strip_prefix("port.")?.split_once('.').filter(|(_, key)| *key != "name")?;
            Key::of_port(port, key)
        };
        Key::of_kafka(name).or_else(own).or_else(of_port)
    }

    pub(crate) fn of_kafka(name: &str) -> Option<Key> {
        let catalog = Catalog::get();
        let below_listener = || catalog.find(Scope::Broker, catalog.listener_base(name)?);
        let below_mechanism = || SecurityName::parse(name).map(|name| name.setting);
        let setting = catalog.find(Scope::Broker, name).or_else(below_listener).or_else(below_mechanism);
        let key = setting.or_else(|| catalog.find_plugin(name)).map(|setting| Key::Kafka(setting, name.to_owned()));
        key.or_else(|| tier_name(name).map(Key::Tier))
    }

    pub(crate) fn of_port(port: &str, key: &str) -> Option<Key> {
        PORT_SETTINGS.iter().find(|own| own.key == key).map(|own| Key::Port(port.to_owned(), own))
    }

    pub(crate) fn is_secret(&self) -> bool {
        match self {
            Key::Kafka(setting, _) => setting.kind.is_sensitive(),
            Key::Tier(name) => is_secret_name(name),
            Key::Own(_) | Key::Port(..) => false,
        }
    }

    pub(crate) fn is_own(&self, key: &str) -> bool {
        matches!(self, Key::Own(own) if own.key == key)
    }

    pub(crate) fn is_kafka(&self, name: &str) -> bool {
        matches!(self, Key::Kafka(_, written) if written == name)
    }

    /// A name that is the same for all keys with the same meaning.
    pub(crate) fn identity(&self) -> String {
        match self {
            _ if self.is_own("id") || self.is_kafka("broker.id") => "node.id".to_owned(),
            _ if self.is_own("listen") => "listeners".to_owned(),
            Key::Own(own) => own.key.to_owned(),
            Key::Port(port, own) => format!("port.{port}.{}", own.key),
            Key::Kafka(_, name) | Key::Tier(name) => name.clone(),
        }
    }
}

pub(crate) fn kafka_names() -> impl Iterator<Item = &'static str> {
    Catalog::get().settings(Scope::Broker).iter().chain(Catalog::get().plugins()).map(|setting| setting.name)
}

pub(crate) fn all_names() -> impl Iterator<Item = &'static str> {
    kafka_names().chain(POLLUX_SETTINGS.iter().map(|own| own.key))
}

/// Says that `name` is unknown, and which of the `known` names was probably meant.
pub(crate) fn unknown(name: &str, known: impl Iterator<Item = &'static str>) -> String {
    format!("unknown setting {name}{}", advice(name, known))
}

/// The end of a sentence about an unknown name. Empty if there is no advice.
pub(crate) fn advice(name: &str, known: impl Iterator<Item = &'static str>) -> String {
    if name == "zookeeper.connect" {
        return "; Pollux needs no ZooKeeper, so this node runs alone unless its quorum settings name other nodes. To join \
                others, set controller.quorum.bootstrap.servers and give the cluster id \
                (controlplane/pollux/docs/cluster.md)"
            .to_owned();
    }
    if name.starts_with("zookeeper.") {
        return "; Pollux needs no ZooKeeper".to_owned();
    }
    if name.starts_with("KAFKA_") {
        return "; put this variable into the environment, and add --env".to_owned();
    }
    if let Some(key) = name.strip_prefix("tier.") {
        let keys: Vec<&str> = TIER_SETTINGS.iter().map(|own| own.key).collect();
        let all = || format!("; the settings of [tier] are {}", keys.join(", "));
        return nearest_name(key, keys.iter().copied())
            .map_or_else(all, |meant| format!("; did you mean tier.{meant}?"));
    }
    let known: Vec<&str> = known.collect();
    let replaced = REPLACED.iter().find(|(old, _)| *old == name).map(|(_, new)| *new);
    let of_topics = || Some(Catalog::get().find(Scope::Topic, name)?.synonyms.first()?.name);
    // Other images of Kafka put a word before the name, such as CFG in KAFKA_CFG_NODE_ID.
    let after_prefix = || name.split_once('.').map(|(_, rest)| rest);
    let meant = replaced.or_else(of_topics).filter(|meant| known.contains(meant));
    let meant = meant
        .or_else(|| nearest_name(name, known.iter().copied()))
        .or_else(|| after_prefix().filter(|rest| known.contains(rest)));
    meant.map_or(String::new(), |meant| format!("; did you mean {meant}?"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_advice_names_what_was_probably_meant() {
        for (name, meant) in [
            ("log.retention.hour", "log.retention.hours"),
            ("NUM_PARTITIONS", "num.partitions"),
            ("durabiltiy", "durability"),
            ("port", "listeners"),
            ("retention.ms", "log.retention.ms"),
            ("cfg.node.id", "node.id"),
        ] {
            assert_eq!(advice(name, all_names()), format!("; did you mean {meant}?"));
        }
        assert_eq!(advice("foo", all_names()), "");
    }
}
