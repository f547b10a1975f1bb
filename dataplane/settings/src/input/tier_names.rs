//! The names that configure the store: Pollux's `tier.*`, and those that Kafka hands to its two plugins.

use crate::pollux_settings::TIER_SETTINGS;

pub(crate) const ENABLE: &str = "remote.log.storage.system.enable";
pub(crate) const REPLICATION_FACTOR: &str = "rlmm.config.remote.log.metadata.topic.replication.factor";
pub(crate) const STORAGE_PREFIX: &str = "rsm.config.";
const METADATA_PREFIX: &str = "rlmm.config.";

/// The settings that choose another prefix for a plugin, each with the usual prefix.
pub(crate) const PREFIX_SETTINGS: [(&str, &str); 2] = [
    ("remote.log.storage.manager.impl.prefix", STORAGE_PREFIX),
    ("remote.log.metadata.manager.impl.prefix", METADATA_PREFIX),
];

/// The usual spelling of such a name. A variable such as `KAFKA_TIER_CACHE_SIZE` gives dots for underscores.
pub(crate) fn tier_name(name: &str) -> Option<String> {
    if name.starts_with(STORAGE_PREFIX) || name.starts_with(METADATA_PREFIX) {
        return Some(name.to_owned());
    }
    let key = name.strip_prefix("tier.")?.replace(['.', '-'], "_");
    TIER_SETTINGS.iter().any(|own| own.key == key).then(|| format!("tier.{key}"))
}

/// A plugin may have any setting, so words decide.
pub(crate) fn is_secret_name(name: &str) -> bool {
    const WORDS: [&str; 8] =
        ["pass", "secret", "access.key", "access_key", "jaas", "token", "credentials.json", "connection.string"];
    name.ends_with(".key") || WORDS.iter().any(|word| name.contains(word))
}

/// Whether a URL has a place for credentials: a user before its host, or a query.
pub fn url_may_have_secret(text: &str) -> bool {
    text.split_once("://").is_some_and(|(_, rest)| rest.contains(['@', '?']))
}
