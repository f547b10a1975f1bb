//! The effective settings of one topic as plain data: its own ones, and those of its broker for the rest.

use crate::broker::BrokerSettings;
use crate::catalog::Catalog;
use crate::kind::Scope;
use crate::node::maintenance::{DELETION_PAUSED, is_true};
use crate::value::{IgnoredSetting, InvalidSetting, SettingTexts, Value};
use base::{TimestampType, WallMillis};
use std::sync::Arc;

/// A limit that may be missing (-1 in Kafka).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RetentionLimit {
    Unlimited,
    At(u64),
}

/// Both are false if Kafka's list is empty. Then nothing is ever deleted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CleanupPolicy {
    pub delete: bool,
    pub compact: bool,
}

/// The codec of stored batches. `Producer` keeps that of the producer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CompressionType {
    Producer,
    Uncompressed,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

/// The replicas of a topic whose replication is throttled.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ThrottledReplicas {
    None,
    All,
    /// Pairs of partition and broker.
    These(Arc<[(i32, i32)]>),
}

impl ThrottledReplicas {
    pub fn contains(&self, partition: base::PartitionIndex, broker: base::NodeId) -> bool {
        match self {
            ThrottledReplicas::None => false,
            ThrottledReplicas::All => true,
            ThrottledReplicas::These(pairs) => pairs.contains(&(partition.0, broker.0)),
        }
    }
}

/// What `restore.source` and `restore.finished.ms` say (dataplane/PRODUCE.md#restoring-appends).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RestoreState {
    None,
    Running,
    Finished(WallMillis),
}

impl RestoreState {
    /// Retention by time treats no record as older than this.
    pub fn finished_at(self) -> Option<WallMillis> {
        match self {
            RestoreState::Finished(at) => Some(at),
            RestoreState::None | RestoreState::Running => None,
        }
    }
}

/// All settings of a topic. Cloning is cheap: it copies numbers and at most two reference counts.
#[derive(Clone, PartialEq, Debug)]
pub struct TopicSettings {
    /// False while a stored setting that applies to the topic is invalid. Then retention and compaction delete nothing,
    /// because the invalid value may have been meant to keep the records.
    pub cleanup_allowed: bool,
    pub cleanup_policy: CleanupPolicy,
    pub compression_type: CompressionType,
    /// None is the default level of the codec (-1 in Kafka).
    pub compression_gzip_level: Option<i32>,
    pub compression_lz4_level: i32,
    pub compression_zstd_level: i32,
    pub delete_retention_ms: u64,
    pub errors_deadletterqueue_group_enable: bool,
    pub file_delete_delay_ms: u64,
    pub flush_messages: u64,
    pub flush_ms: u64,
    pub follower_replication_throttled_replicas: ThrottledReplicas,
    pub index_interval_bytes: u32,
    /// The broker's `maintenance.deletion.paused`. Local segments that have a remote copy may still go.
    pub is_deletion_paused: bool,
    pub leader_replication_throttled_replicas: ThrottledReplicas,
    /// None means the value of `retention_bytes` (-2 in Kafka).
    pub local_retention_bytes: Option<RetentionLimit>,
    /// None means the value of `retention_ms` (-2 in Kafka).
    pub local_retention_ms: Option<RetentionLimit>,
    pub max_compaction_lag_ms: u64,
    pub max_decompressed_message_bytes: u32,
    pub max_message_bytes: u32,
    pub message_timestamp_after_max_ms: u64,
    pub message_timestamp_before_max_ms: u64,
    pub message_timestamp_type: TimestampType,
    pub min_cleanable_dirty_ratio: f64,
    pub min_compaction_lag_ms: u64,
    pub min_insync_replicas: u32,
    pub preallocate: bool,
    /// None means the local retention (-1 in Kafka).
    pub remote_copy_lag_bytes: Option<u64>,
    /// None means the local retention (-1 in Kafka).
    pub remote_copy_lag_ms: Option<u64>,
    pub remote_log_copy_disable: bool,
    pub remote_log_delete_on_disable: bool,
    pub remote_storage_enable: bool,
    pub restore: RestoreState,
    pub retention_bytes: RetentionLimit,
    pub retention_ms: RetentionLimit,
    /// `internal.segment.bytes` if that is set. It may be smaller than `segment.bytes` allows.
    pub segment_bytes: u32,
    pub segment_index_bytes: u32,
    pub segment_jitter_ms: u64,
    pub segment_ms: u64,
    pub unclean_leader_election_enable: bool,
}

impl TopicSettings {
    /// The effective settings of a topic that sets `overrides`. If one of them is invalid, the value of the broker
    /// applies.
    pub fn resolve(overrides: &SettingTexts, broker: &BrokerSettings) -> TopicSettings {
        let (values, invalid) = effective(overrides, broker);
        let is_set = |name: &&str| overrides.contains_key(*name);
        let cleanup_allowed = invalid.is_none() && broker.invalid_topic_defaults().iter().all(is_set);
        TopicSettings::from_values(&Values { values: &values }, cleanup_allowed, broker)
    }

    pub fn effective_local_retention_ms(&self) -> RetentionLimit {
        self.local_retention_ms.unwrap_or(self.retention_ms)
    }

    /// The age from which a segment is copied.
    pub fn effective_copy_lag_ms(&self) -> RetentionLimit {
        self.remote_copy_lag_ms.map_or(self.effective_local_retention_ms(), RetentionLimit::At)
    }

    pub fn effective_local_retention_bytes(&self) -> RetentionLimit {
        self.local_retention_bytes.unwrap_or(self.retention_bytes)
    }

    /// The bytes after a segment from which it is copied.
    pub fn effective_copy_lag_bytes(&self) -> RetentionLimit {
        self.remote_copy_lag_bytes.map_or(self.effective_local_retention_bytes(), RetentionLimit::At)
    }

    fn from_values(from: &Values<'_>, cleanup_allowed: bool, broker: &BrokerSettings) -> TopicSettings {
        let policy = from.get("cleanup.policy").as_list().unwrap_or_default();
        let gzip = from.integer("compression.gzip.level");
        TopicSettings {
            cleanup_allowed,
            cleanup_policy: CleanupPolicy {
                delete: policy.iter().any(|entry| entry == "delete"),
                compact: policy.iter().any(|entry| entry == "compact"),
            },
            compression_type: compression_type(from.get("compression.type")),
            compression_gzip_level: (gzip != -1).then_some(gzip as i32),
            compression_lz4_level: from.integer("compression.lz4.level") as i32,
            compression_zstd_level: from.integer("compression.zstd.level") as i32,
            delete_retention_ms: from.positive("delete.retention.ms"),
            errors_deadletterqueue_group_enable: from.boolean("errors.deadletterqueue.group.enable"),
            file_delete_delay_ms: from.positive("file.delete.delay.ms"),
            flush_messages: from.positive("flush.messages"),
            flush_ms: from.positive("flush.ms"),
            follower_replication_throttled_replicas: throttled(from.get("follower.replication.throttled.replicas")),
            index_interval_bytes: from.bytes("index.interval.bytes"),
            is_deletion_paused: broker.merged().get(DELETION_PAUSED).is_some_and(|text| is_true(text)),
            leader_replication_throttled_replicas: throttled(from.get("leader.replication.throttled.replicas")),
            local_retention_bytes: from.local_limit("local.retention.bytes"),
            local_retention_ms: from.local_limit("local.retention.ms"),
            max_compaction_lag_ms: from.positive("max.compaction.lag.ms"),
            max_decompressed_message_bytes: from.bytes("max.decompressed.message.bytes"),
            max_message_bytes: from.bytes("max.message.bytes"),
            message_timestamp_after_max_ms: from.positive("message.timestamp.after.max.ms"),
            message_timestamp_before_max_ms: from.positive("message.timestamp.before.max.ms"),
            message_timestamp_type: match from.get("message.timestamp.type").as_text() {
                Some("LogAppendTime") => TimestampType::LogAppendTime,
                _ => TimestampType::CreateTime,
            },
            min_cleanable_dirty_ratio: from.get("min.cleanable.dirty.ratio").as_double().unwrap_or(0.5),
            min_compaction_lag_ms: from.positive("min.compaction.lag.ms"),
            min_insync_replicas: from.bytes("min.insync.replicas"),
            preallocate: from.boolean("preallocate"),
            remote_copy_lag_bytes: u64::try_from(from.integer("remote.copy.lag.bytes")).ok(),
            remote_copy_lag_ms: u64::try_from(from.integer("remote.copy.lag.ms")).ok(),
            remote_log_copy_disable: from.boolean("remote.log.copy.disable"),
            remote_log_delete_on_disable: from.boolean("remote.log.delete.on.disable"),
            remote_storage_enable: from.boolean("remote.storage.enable"),
            restore: match from.integer("restore.finished.ms") {
                -1 if from.get("restore.source").as_text().is_none_or(str::is_empty) => RestoreState::None,
                -1 => RestoreState::Running,
                at => RestoreState::Finished(WallMillis(at)),
            },
            retention_bytes: limit(from.integer("retention.bytes")),
            retention_ms: limit(from.integer("retention.ms")),
            segment_bytes: match from.get("internal.segment.bytes").as_integer() {
                Some(bytes) => u32::try_from(bytes).unwrap_or(1).max(1),
                None => from.bytes("segment.bytes"),
            },
            segment_index_bytes: from.bytes("segment.index.bytes"),
            segment_jitter_ms: from.positive("segment.jitter.ms"),
            segment_ms: from.positive("segment.ms"),
            unclean_leader_election_enable: from.boolean("unclean.leader.election.enable"),
        }
    }
}

/// Finds effective values by name. All names exist and have a default, so a missing one is a bug.
struct Values<'a> {
    values: &'a [Value],
}

impl Values<'_> {
    fn get(&self, name: &str) -> &Value {
        let at = Catalog::get().position(Scope::Topic, name).unwrap_or_else(|| panic!("{name} is no topic setting"));
        &self.values[at]
    }

    fn integer(&self, name: &str) -> i64 {
        self.get(name).as_integer().unwrap_or_else(|| panic!("{name} is no integer"))
    }

    fn boolean(&self, name: &str) -> bool {
        self.get(name).as_boolean().unwrap_or_else(|| panic!("{name} is no boolean"))
    }

    /// A number that the checks in the table keep from being negative.
    fn positive(&self, name: &str) -> u64 {
        self.integer(name).max(0).unsigned_abs()
    }

    fn bytes(&self, name: &str) -> u32 {
        u32::try_from(self.integer(name).max(0)).unwrap_or(u32::MAX)
    }

    fn local_limit(&self, name: &str) -> Option<RetentionLimit> {
        let value = self.integer(name);
        (value != -2).then(|| limit(value))
    }
}

/// In Kafka, negative numbers mean no limit.
fn limit(value: i64) -> RetentionLimit {
    u64::try_from(value).map_or(RetentionLimit::Unlimited, RetentionLimit::At)
}

fn compression_type(value: &Value) -> CompressionType {
    match value.as_text() {
        Some("uncompressed") => CompressionType::Uncompressed,
        Some("gzip") => CompressionType::Gzip,
        Some("snappy") => CompressionType::Snappy,
        Some("lz4") => CompressionType::Lz4,
        Some("zstd") => CompressionType::Zstd,
        _ => CompressionType::Producer,
    }
}

fn throttled(value: &Value) -> ThrottledReplicas {
    let entries = value.as_list().unwrap_or_default();
    if entries.iter().any(|entry| entry == "*") {
        return ThrottledReplicas::All;
    }
    let pair = |entry: &String| {
        let (partition, broker) = entry.split_once(':')?;
        Some((partition.trim().parse().ok()?, broker.trim().parse().ok()?))
    };
    let these: Vec<(i32, i32)> = entries.iter().filter_map(pair).collect();
    if these.is_empty() { ThrottledReplicas::None } else { ThrottledReplicas::These(these.into()) }
}

/// The effective values of a topic by position in the catalog, and the error of the first invalid override. The value
/// of the broker replaces an invalid one.
pub(crate) fn effective(overrides: &SettingTexts, broker: &BrokerSettings) -> (Vec<Value>, Option<InvalidSetting>) {
    let mut values = broker.topic_defaults().to_vec();
    let mut invalid = None;
    for (setting, value) in Catalog::get().settings(Scope::Topic).iter().zip(&mut values) {
        match overrides.get(setting.name).map(|text| setting.parse(text)) {
            Some(Ok(own)) => *value = own,
            Some(Err(error)) => {
                invalid.get_or_insert(error);
            }
            None => {}
        }
    }
    (values, invalid)
}

/// The invalid settings of a topic, which are ignored.
pub fn invalid_topic_overrides(overrides: &SettingTexts) -> Vec<IgnoredSetting> {
    let invalid = |(name, text): (&String, &String)| {
        let error = Catalog::get().find(Scope::Topic, name)?.parse(text).err()?;
        Some(IgnoredSetting { name: name.clone(), why: error.0 })
    };
    overrides.iter().filter_map(invalid).collect()
}

/// The value that a topic sets itself. None if it sets nothing or an invalid value.
pub fn topic_override(overrides: &SettingTexts, name: &str) -> Option<Value> {
    Catalog::get().find(Scope::Topic, name)?.parse(overrides.get(name)?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(pairs: &[(&str, &str)]) -> SettingTexts {
        pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    fn broker(more: &[(&str, &str)]) -> BrokerSettings {
        let mut file = texts(&[("node.id", "1"), ("process.roles", "broker"), ("controller.listener.names", "C")]);
        file.extend(texts(more));
        BrokerSettings::from_file(&file).unwrap()
    }

    #[test]
    fn a_fresh_topic_has_kafkas_defaults() {
        let topic = TopicSettings::resolve(&SettingTexts::new(), &broker(&[]));
        assert_eq!(topic.cleanup_policy, CleanupPolicy { delete: true, compact: false });
        assert_eq!(topic.compression_type, CompressionType::Producer);
        assert_eq!(topic.compression_gzip_level, None);
        assert_eq!(topic.retention_ms, RetentionLimit::At(604_800_000));
        assert_eq!(topic.retention_bytes, RetentionLimit::Unlimited);
        assert_eq!(topic.segment_bytes, 1 << 30);
        assert_eq!(topic.segment_ms, 604_800_000);
        assert_eq!(topic.local_retention_ms, None);
        assert_eq!(topic.remote_copy_lag_ms, Some(0));
        assert_eq!(topic.remote_copy_lag_bytes, None);
        assert_eq!(topic.max_message_bytes, 1_048_588);
        assert_eq!(topic.flush_messages, i64::MAX as u64);
        assert_eq!(topic.leader_replication_throttled_replicas, ThrottledReplicas::None);
    }

    #[test]
    fn the_brokers_finest_unit_wins() {
        let at = |more: &[(&str, &str)]| TopicSettings::resolve(&SettingTexts::new(), &broker(more)).retention_ms;
        assert_eq!(at(&[("log.retention.hours", "2")]), RetentionLimit::At(7_200_000));
        assert_eq!(at(&[("log.retention.hours", "2"), ("log.retention.minutes", "3")]), RetentionLimit::At(180_000));
        assert_eq!(at(&[("log.retention.minutes", "3"), ("log.retention.ms", "4")]), RetentionLimit::At(4));
        assert_eq!(at(&[("log.retention.ms", "-7")]), RetentionLimit::Unlimited);
        assert_eq!(at(&[("log.retention.hours", "-1")]), RetentionLimit::Unlimited);
    }

    #[test]
    fn overrides_win() {
        let overrides = texts(&[
            ("cleanup.policy", "compact, delete"),
            ("message.timestamp.type", "LogAppendTime"),
            ("leader.replication.throttled.replicas", "0:1,2:3"),
            ("internal.segment.bytes", "4096"),
            ("local.retention.ms", "-1"),
        ]);
        let topic = TopicSettings::resolve(&overrides, &broker(&[]));
        assert!(topic.cleanup_allowed);
        assert_eq!(topic.cleanup_policy, CleanupPolicy { delete: true, compact: true });
        assert_eq!(topic.message_timestamp_type, TimestampType::LogAppendTime);
        assert_eq!(topic.leader_replication_throttled_replicas, ThrottledReplicas::These([(0, 1), (2, 3)].into()));
        assert_eq!(topic.segment_bytes, 4096);
        assert_eq!(topic.local_retention_ms, Some(RetentionLimit::Unlimited));
    }

    #[test]
    fn an_invalid_override_gives_way_alone_and_stops_the_cleanup() {
        let overrides = texts(&[("retention.ms", "-2"), ("cleanup.policy", "compact"), ("segment.ms", "1234-67")]);
        let broker = broker(&[("log.retention.ms", "5"), ("log.roll.ms", "6")]);
        let topic = TopicSettings::resolve(&overrides, &broker);
        assert!(!topic.cleanup_allowed);
        assert_eq!(topic.cleanup_policy, CleanupPolicy { delete: false, compact: true });
        assert_eq!((topic.retention_ms, topic.segment_ms), (RetentionLimit::At(5), 6));
        let invalid = invalid_topic_overrides(&overrides);
        assert_eq!(invalid.iter().map(|one| one.name.as_str()).collect::<Vec<_>>(), ["retention.ms", "segment.ms"]);
        assert_eq!(invalid[0].why, "Invalid value -2 for configuration retention.ms: Value must be at least -1");
        assert_eq!(topic_override(&overrides, "retention.ms"), None);
        assert_eq!(topic_override(&overrides, "cleanup.policy"), Some(Value::List(vec!["compact".to_owned()])));
    }

    #[test]
    fn an_invalid_setting_of_the_broker_stops_the_cleanup_of_topics_that_inherit_it() {
        let file = broker(&[]);
        let allowed = |cluster: &[(&str, &str)], overrides: &[(&str, &str)]| {
            let (broker, ignored) = file.with_dynamic(&texts(cluster), &SettingTexts::new());
            assert_eq!(ignored.len(), 1);
            TopicSettings::resolve(&texts(overrides), &broker).cleanup_allowed
        };
        let week = [("log.retention.ms", "1 week"), ("message.max.bytes", "9000")];
        assert!(!allowed(&week, &[("segment.ms", "7")]));
        assert!(allowed(&week, &[("retention.ms", "7")]), "it does not inherit the setting");
        assert!(allowed(&[("num.io.threads", "many")], &[]), "no topic inherits it");
    }
}
