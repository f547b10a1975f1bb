//! The rules for settings of groups. The error texts are Kafka's.

use crate::broker::BrokerSettings;
use crate::catalog::Catalog;
use crate::consistency::ensure_distinct_tags;
use crate::groups::assignors::STREAMS_ASSIGNORS;
use crate::kind::Scope;
use crate::requests::describe::group_default;
use crate::value::{ConfigRefusal, SettingTexts, Value};

/// Group settings whose limits are two broker settings. The limits of `consumer.X` are `group.consumer.min.X` and
/// `group.consumer.max.X`.
const RANGES: [&str; 11] = [
    "consumer.heartbeat.interval.ms",
    "consumer.session.timeout.ms",
    "consumer.assignment.interval.ms",
    "share.heartbeat.interval.ms",
    "share.session.timeout.ms",
    "share.record.lock.duration.ms",
    "share.delivery.count.limit",
    "share.partition.max.record.locks",
    "share.assignment.interval.ms",
    "streams.heartbeat.interval.ms",
    "streams.session.timeout.ms",
];

/// Checks the settings that a group would have after a change.
pub fn validate_group_overrides(overrides: &SettingTexts, broker: &BrokerSettings) -> Result<(), ConfigRefusal> {
    let catalog = Catalog::get();
    if let Some(name) = overrides.keys().find(|name| catalog.find(Scope::Group, name).is_none()) {
        return Err(ConfigRefusal::config(format!("Unknown group config name: {name}")));
    }
    let tags = "streams.rack.aware.assignment.tags";
    ensure_distinct_tags(tags, overrides.get(tags))?;
    let mut parsed = Vec::new();
    for setting in catalog.settings(Scope::Group) {
        if let Some(text) = overrides.get(setting.name) {
            parsed.push((setting.name, setting.parse(text)?));
        }
    }
    let group = Group { parsed, broker };
    for range in RANGES {
        group.ensure_range(range)?;
    }
    group.ensure_at_most("streams.num.standby.replicas", "group.streams.max.standby.replicas")?;
    // As in Kafka, this comes only now.
    group.ensure_range("streams.assignment.interval.ms")?;
    group.ensure_at_least("streams.task.offset.interval.ms", "group.streams.min.task.offset.interval.ms")?;
    group.ensure_at_most("streams.num.warmup.replicas", "group.streams.max.warmup.replicas")?;
    group.ensure_assignor()?;
    for protocol in ["consumer", "share", "streams"] {
        group.ensure_session_outlasts_heartbeat(protocol)?;
    }
    let letters = group.set("errors.deadletterqueue.topic.name").and_then(Value::as_text).unwrap_or_default();
    if letters.starts_with("__") {
        return Err(ConfigRefusal::config(
            "errors.deadletterqueue.topic.name: DLQ topic name must not start with '__'",
        ));
    }
    Ok(())
}

struct Group<'a> {
    parsed: Vec<(&'static str, Value)>,
    broker: &'a BrokerSettings,
}

impl Group<'_> {
    fn set(&self, name: &str) -> Option<&Value> {
        self.parsed.iter().find(|(set, _)| *set == name).map(|(_, value)| value)
    }

    fn number(&self, name: &str) -> Option<i64> {
        self.set(name).and_then(Value::as_integer)
    }

    fn bound(&self, name: &str) -> i64 {
        self.broker.value(name).and_then(Value::as_integer).unwrap_or(0)
    }

    fn ensure_range(&self, name: &str) -> Result<(), ConfigRefusal> {
        let (protocol, what) = name.split_once('.').expect("the name begins with a protocol");
        let limit = |which: &str| self.bound(&format!("group.{protocol}.{which}.{what}"));
        let (min, max) = (limit("min"), limit("max"));
        match self.number(name) {
            Some(value) if value < min || value > max => {
                Err(ConfigRefusal::config(format!("{name} must be in the range {min} to {max} inclusive.")))
            }
            _ => Ok(()),
        }
    }

    fn ensure_at_most(&self, name: &str, max: &str) -> Result<(), ConfigRefusal> {
        let max = self.bound(max);
        match self.number(name) {
            Some(value) if value > max => {
                Err(ConfigRefusal::config(format!("{name} must be less than or equal to {max}")))
            }
            _ => Ok(()),
        }
    }

    fn ensure_at_least(&self, name: &str, min: &str) -> Result<(), ConfigRefusal> {
        let min = self.bound(min);
        match self.number(name) {
            Some(value) if value < min => {
                Err(ConfigRefusal::config(format!("{name} must be greater than or equal to {min}")))
            }
            _ => Ok(()),
        }
    }

    fn ensure_assignor(&self) -> Result<(), ConfigRefusal> {
        let known = STREAMS_ASSIGNORS.in_effect(self.broker);
        match self.set("streams.assignor.name").and_then(Value::as_text) {
            Some(name) if !known.contains(&name) => Err(ConfigRefusal::config(format!(
                "streams.assignor.name '{name}' is not a registered task assignor. Registered assignors are: [{}].",
                known.join(", ")
            ))),
            _ => Ok(()),
        }
    }

    fn ensure_session_outlasts_heartbeat(&self, protocol: &str) -> Result<(), ConfigRefusal> {
        let session = format!("{protocol}.session.timeout.ms");
        let heartbeat = format!("{protocol}.heartbeat.interval.ms");
        if self.set(&session).is_none() && self.set(&heartbeat).is_none() {
            return Ok(());
        }
        let effective = |name: &str| {
            let default = || group_default(Catalog::get().find(Scope::Group, name)?, self.broker).as_integer();
            self.number(name).or_else(default).unwrap_or(0)
        };
        if effective(&session) <= effective(&heartbeat) {
            return Err(ConfigRefusal::config(format!("{session} must be greater than {heartbeat}")));
        }
        Ok(())
    }
}
