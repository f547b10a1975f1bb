//! The stored settings of a cluster of Apache Kafka that a broker of Pollux cannot serve. Each text names its cause and
//! its cure.

use crate::broker::BrokerSettings;
use crate::topic::{invalid_topic_overrides, topic_override};
use crate::value::{IgnoredSetting, SettingTexts};

/// Kafka 4 has removed this setting of topics. With `log.` before it, it is one of brokers.
const TIMESTAMP_DIFFERENCE: &str = "message.timestamp.difference.max.ms";
/// Kafka 4 has removed this one too. Its old values show that a log may have the message formats 0 and 1.
const FORMAT_VERSION: &str = "message.format.version";
const OLD_FORMATS: [&str; 3] = ["0.8", "0.9", "0.10"];

/// `cluster` has the dynamic defaults, and `own` the dynamic settings of this broker.
pub fn unserved_dynamic_settings(broker: &BrokerSettings, cluster: &SettingTexts, own: &SettingTexts) -> Vec<String> {
    let (settings, ignored) = broker.with_dynamic(cluster, own);
    let mut found: Vec<String> = ignored.iter().map(invalid_setting).collect();
    for stored in [settings.cluster_defaults(), settings.own()] {
        found.extend(large_batches(broker, stored, "message.max.bytes"));
        found.extend(timestamp_difference(stored, "log."));
    }
    found
}

pub fn unserved_topic_settings(broker: &BrokerSettings, overrides: &SettingTexts) -> Vec<String> {
    let mut found: Vec<String> = invalid_topic_overrides(overrides).iter().map(invalid_setting).collect();
    found.extend(large_batches(broker, overrides, "max.message.bytes"));
    found.extend(timestamp_difference(overrides, ""));
    if overrides.get(FORMAT_VERSION).is_some_and(|format| OLD_FORMATS.iter().any(|old| format.starts_with(old))) {
        found.push(format!(
            "{FORMAT_VERSION} is older than 0.11, and Pollux cannot store such records; delete the setting when the topic \
             has none of them left"
        ));
    }
    let is_tiered = topic_override(overrides, "remote.storage.enable").and_then(|it| it.as_boolean());
    if is_tiered == Some(true) && !broker.typed().remote_log_storage_system_enable {
        found.push(
            "remote.storage.enable is true; give this node remote.log.storage.system.enable=true and the store of the \
             others"
                .to_owned(),
        );
    }
    found
}

fn large_batches(broker: &BrokerSettings, stored: &SettingTexts, name: &str) -> Option<String> {
    let limit = broker.typed().socket_request_max_bytes;
    let allowed = number(stored, name).filter(|allowed| *allowed > i64::from(limit))?;
    Some(format!(
        "{name} is {allowed}, but this node takes batches only up to its socket.request.max.bytes of {limit}; lower the \
         first setting, or raise the second"
    ))
}

fn number(stored: &SettingTexts, name: &str) -> Option<i64> {
    stored.get(name)?.trim().parse().ok()
}

fn invalid_setting(setting: &IgnoredSetting) -> String {
    let problem = format!("{} cannot be used ({})", setting.name, setting.why).replace(char::is_control, " ");
    format!("{problem}; change or delete it with `pollux topic alter` or `pollux cluster settings`")
}

fn timestamp_difference(stored: &SettingTexts, prefix: &str) -> Option<String> {
    let name = format!("{prefix}{TIMESTAMP_DIFFERENCE}");
    number(stored, &name).filter(|difference| *difference < i64::MAX)?;
    Some(format!(
        "Pollux has no {name}; replace it with {prefix}message.timestamp.before.max.ms and \
         {prefix}message.timestamp.after.max.ms"
    ))
}
