//! The settings of one topic, in the forms that the store and the checks of batches need.

use batch::{AppendOrigin, AppendRules, Codec, Compression, InflateLimits};
use nvme_log::{CompactionConfig, LogConfig};
use settings::{CompressionType, RetentionLimit, SettingTexts, TopicSettings};
use std::time::Duration;

#[derive(Debug)]
pub(crate) struct TopicConfig {
    /// What the topic sets itself.
    overrides: SettingTexts,
    settings: TopicSettings,
    rules: AppendRules,
    /// The most bytes that one compressed batch may inflate to.
    inflate_max: usize,
}

impl TopicConfig {
    pub(crate) fn new(overrides: SettingTexts, settings: TopicSettings, inflate_max: usize) -> TopicConfig {
        TopicConfig { overrides, rules: produce_rules(&settings, inflate_max), settings, inflate_max }
    }

    pub(crate) fn overrides(&self) -> &SettingTexts {
        &self.overrides
    }

    /// Takes the settings that follow from new settings of the broker. Returns whether they differ from the present
    /// ones.
    pub(crate) fn update(&mut self, settings: TopicSettings) -> bool {
        let differ = settings != self.settings;
        if differ {
            self.rules = produce_rules(&settings, self.inflate_max);
            self.settings = settings;
        }
        differ
    }

    /// What a batch of a client has to obey. `zstd_allowed` depends on the version of each request.
    pub(crate) fn rules(&self) -> &AppendRules {
        &self.rules
    }

    pub(crate) fn min_insync_replicas(&self) -> u32 {
        self.settings.min_insync_replicas
    }

    /// True if `cleanup.policy` contains `delete`.
    pub(crate) fn deletes_records(&self) -> bool {
        self.settings.cleanup_policy.delete
    }

    pub(crate) fn log_config(&self) -> LogConfig {
        let topic = &self.settings;
        // Only a segment that has rolled can be cleaned, so `max.compaction.lag.ms` limits the age of the active one.
        let max_lag_ms = if topic.cleanup_policy.compact { topic.max_compaction_lag_ms } else { u64::MAX };
        // Kafka draws a jitter that is less than both of these settings, and subtracts it from the smaller age.
        let jitter_ms = topic.segment_jitter_ms.min(topic.segment_ms).saturating_sub(1);
        LogConfig {
            segment_bytes: u64::from(topic.segment_bytes),
            segment_age: age(topic.segment_ms.min(max_lag_ms)),
            segment_jitter: Duration::from_millis(jitter_ms),
            deletes: topic.cleanup_policy.delete && topic.cleanup_allowed,
            retention_bytes: limit(topic.retention_bytes),
            retention_age: limit(topic.retention_ms).and_then(age),
            flush_messages: (topic.flush_messages < i64::MAX as u64).then_some(topic.flush_messages),
            flush_age: age(topic.flush_ms),
            tiering: nvme_log::Tiering::Unknown,
            compaction: (topic.cleanup_policy.compact && topic.cleanup_allowed).then(|| CompactionConfig {
                min_dirty_ratio: topic.min_cleanable_dirty_ratio,
                min_lag: Duration::from_millis(topic.min_compaction_lag_ms),
                max_lag: age(topic.max_compaction_lag_ms),
                delete_retention: Duration::from_millis(topic.delete_retention_ms),
            }),
        }
    }
}

/// The largest number in Kafka's configuration stands for "never".
fn age(millis: u64) -> Option<Duration> {
    (millis < i64::MAX as u64).then(|| Duration::from_millis(millis))
}

fn limit(limit: RetentionLimit) -> Option<u64> {
    match limit {
        RetentionLimit::Unlimited => None,
        RetentionLimit::At(value) => Some(value),
    }
}

fn produce_rules(topic: &TopicSettings, inflate_max: usize) -> AppendRules {
    let bound = |value: u64| i64::try_from(value).unwrap_or(i64::MAX);
    AppendRules {
        origin: AppendOrigin::Client,
        batch_bytes_max: topic.max_message_bytes,
        segment_bytes: topic.segment_bytes,
        inflate: InflateLimits { batch_bytes_max: inflate_max, record_bytes_max: topic.max_decompressed_message_bytes },
        timestamp_type: topic.message_timestamp_type,
        timestamp_before_max_ms: bound(topic.message_timestamp_before_max_ms),
        timestamp_after_max_ms: bound(topic.message_timestamp_after_max_ms),
        compacted: topic.cleanup_policy.compact,
        compression: compression(topic),
        zstd_allowed: true,
    }
}

fn compression(topic: &TopicSettings) -> Option<Compression> {
    let (codec, level) = match topic.compression_type {
        CompressionType::Producer => return None,
        CompressionType::Uncompressed => (Codec::None, None),
        CompressionType::Gzip => (Codec::Gzip, topic.compression_gzip_level),
        CompressionType::Snappy => (Codec::Snappy, None),
        CompressionType::Lz4 => (Codec::Lz4, Some(topic.compression_lz4_level)),
        CompressionType::Zstd => (Codec::Zstd, Some(topic.compression_zstd_level)),
    };
    Some(Compression { codec, level })
}
