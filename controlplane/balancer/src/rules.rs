//! The settings by which a broker deletes or refuses records. A topic that does not set one of them obeys another
//! value on each broker that has another default.

use base::{GROUP_TOPIC, SortedMap, TRANSACTION_TOPIC};
use std::fmt;

const POLICY: &str = "cleanup.policy";
const RETENTION_MS: &str = "retention.ms";
const TIMESTAMP_TYPE: &str = "message.timestamp.type";
const APPEND_TIME: &str = "LogAppendTime";
/// A broker without `log.retention.ms` takes the first of these. Each comes with the milliseconds of its unit.
const COARSE_RETENTIONS: [(&str, i64); 2] = [("log.retention.minutes", 60_000), ("log.retention.hours", 3_600_000)];
/// The largest array of Java. A broker that lacks a setting for a size has this limit all the same.
const BATCH_BYTES_MAX: i64 = i32::MAX as i64 - 8;

#[derive(Clone, Copy)]
enum Kind {
    Policy,
    Retention,
    CompactionDelay,
    BatchSize,
    TimestampType,
    TimestampDistance,
    InSyncReplicas,
}

struct Rule {
    of_topic: &'static str,
    of_broker: &'static str,
    kind: Kind,
}

const fn rule(of_topic: &'static str, of_broker: &'static str, kind: Kind) -> Rule {
    Rule { of_topic, of_broker, kind }
}

const RULES: [Rule; 11] = [
    rule(POLICY, "log.cleanup.policy", Kind::Policy),
    rule(RETENTION_MS, "log.retention.ms", Kind::Retention),
    rule("retention.bytes", "log.retention.bytes", Kind::Retention),
    rule("delete.retention.ms", "log.cleaner.delete.retention.ms", Kind::CompactionDelay),
    rule("min.compaction.lag.ms", "log.cleaner.min.compaction.lag.ms", Kind::CompactionDelay),
    rule("max.message.bytes", "message.max.bytes", Kind::BatchSize),
    rule("max.decompressed.message.bytes", "max.decompressed.message.bytes", Kind::BatchSize),
    rule(TIMESTAMP_TYPE, "log.message.timestamp.type", Kind::TimestampType),
    rule("message.timestamp.before.max.ms", "log.message.timestamp.before.max.ms", Kind::TimestampDistance),
    rule("message.timestamp.after.max.ms", "log.message.timestamp.after.max.ms", Kind::TimestampDistance),
    rule("min.insync.replicas", "min.insync.replicas", Kind::InSyncReplicas),
];

/// The leader of one of these topics deletes idle offsets or transactional ids by this setting, which no topic can override.
const EXPIRIES: [(&str, &str); 2] =
    [(GROUP_TOPIC, "offsets.retention.minutes"), (TRANSACTION_TOPIC, "transactional.id.expiration.ms")];

pub(crate) fn expiry_setting(topic: &str) -> Option<&'static str> {
    EXPIRIES.iter().find(|(name, _)| *name == topic).map(|(_, setting)| *setting)
}

/// The defaults of a broker, or what a topic sets itself. The keys are the names that topics use.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct RecordRules(SortedMap<&'static str, String>);

/// Why a broker may delete or refuse records that another one keeps or takes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Hazard {
    Stricter {
        setting: &'static str,
        now: String,
        then: String,
    },
    /// One of the two brokers has not told its settings.
    Unknown,
}

impl fmt::Display for Hazard {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Hazard::Stricter { setting, now, then } => {
                write!(out, "{setting} would be {} instead of {}", then.escape_debug(), now.escape_debug())
            }
            Hazard::Unknown => out.write_str("the settings cannot be compared"),
        }
    }
}

impl RecordRules {
    pub fn topic_settings() -> impl Iterator<Item = &'static str> {
        RULES.iter().map(|rule| rule.of_topic)
    }

    pub fn broker_settings() -> impl Iterator<Item = &'static str> {
        RULES
            .iter()
            .map(|rule| rule.of_broker)
            .chain(COARSE_RETENTIONS.map(|(name, _)| name))
            .chain(EXPIRIES.map(|(_, name)| name))
    }

    pub fn of_topic(own_value: &dyn Fn(&str) -> Option<String>) -> RecordRules {
        RecordRules(RecordRules::topic_settings().filter_map(|name| Some((name, own_value(name)?))).collect())
    }

    pub fn of_broker(value: &dyn Fn(&str) -> Option<String>) -> RecordRules {
        let coarse = COARSE_RETENTIONS.iter().find_map(|(name, unit)| {
            let count: i64 = value(name)?.trim().parse().ok()?;
            Some((RETENTION_MS, count.saturating_mul(*unit).max(-1).to_string()))
        });
        let mut values = SortedMap::from_iter(coarse);
        values.extend(RULES.iter().filter_map(|rule| Some((rule.of_topic, value(rule.of_broker)?))));
        values.extend(EXPIRIES.iter().filter_map(|(_, name)| Some((*name, value(name)?))));
        RecordRules(values)
    }

    /// What becomes stricter for a topic with these own settings, if it gets other defaults. `expiry` is its `expiry_setting`.
    pub(crate) fn hazards(
        &self,
        expiry: Option<&'static str>,
        source: &RecordRules,
        target: &RecordRules,
    ) -> Vec<Hazard> {
        let now = InForce { own: self, defaults: source };
        let then = InForce { own: self, defaults: target };
        let describe =
            |setting: &'static str| Hazard::Stricter { setting, now: now.shown(setting), then: then.shown(setting) };
        let stricter = RULES.iter().filter(|rule| then.is_stricter(&now, rule)).map(|rule| rule.of_topic);
        stricter.chain(expiry.filter(|name| then.limit(name) < now.limit(name))).map(describe).collect()
    }
}

/// The settings of one topic on one broker.
struct InForce<'a> {
    own: &'a RecordRules,
    defaults: &'a RecordRules,
}

impl InForce<'_> {
    fn text(&self, name: &str) -> &str {
        self.own.0.get(name).or(self.defaults.0.get(name)).map_or("", |text| text.trim())
    }

    fn shown(&self, name: &str) -> String {
        Some(self.text(name)).filter(|text| !text.is_empty()).unwrap_or("none").to_owned()
    }

    /// A negative or missing value sets no limit.
    fn limit(&self, name: &str) -> i64 {
        self.text(name).parse().ok().filter(|limit| *limit >= 0).unwrap_or(i64::MAX)
    }

    fn has_policy(&self, policy: &str) -> bool {
        self.text(POLICY).split(',').any(|part| part.trim() == policy)
    }

    fn uses_append_time(&self) -> bool {
        self.text(TIMESTAMP_TYPE) == APPEND_TIME
    }

    fn is_stricter(&self, other: &InForce<'_>, rule: &Rule) -> bool {
        let limit = self.limit(rule.of_topic);
        let other_limit = other.limit(rule.of_topic);
        match rule.kind {
            Kind::Policy => ["delete", "compact"].iter().any(|it| self.has_policy(it) && !other.has_policy(it)),
            Kind::Retention => self.has_policy("delete") && limit < other_limit,
            Kind::CompactionDelay => self.has_policy("compact") && limit < other_limit,
            Kind::BatchSize => limit < other_limit.min(BATCH_BYTES_MAX),
            // The clocks of producers would decide what is refused, and when it is deleted.
            Kind::TimestampType => other.uses_append_time() && !self.uses_append_time(),
            Kind::TimestampDistance => !self.uses_append_time() && limit < other_limit,
            Kind::InSyncReplicas => limit > other_limit,
        }
    }
}
