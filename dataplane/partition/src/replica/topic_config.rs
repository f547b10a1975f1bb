//! The settings of one topic, in the forms that the store and the checks of batches need.

use base::{NodeId, PartitionIndex, is_internal_topic};
use batch::{AppendOrigin, AppendRules, Codec, Compression, InflateLimits};
use nvme_log::{CompactionConfig, LogConfig, Tiering};
use settings::{CompressionType, RestoreState, RetentionLimit, SettingTexts, TopicSettings};
use std::time::Duration;
use tier_link::TIER_TOPIC;

#[derive(Debug)]
pub(crate) struct TopicConfig {
    /// What the topic sets itself.
    overrides: SettingTexts,
    settings: TopicSettings,
    rules: AppendRules,
    /// The most bytes that one compressed batch may inflate to.
    inflate_max: usize,
    /// False for the cluster's own topics, which are neither tiered nor restored.
    is_of_users: bool,
    /// Its records let other logs delete their segments, so no power cut may take one back.
    is_tier_metadata: bool,
}

/// In which roles the bytes of a replica count towards the replication throttles.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ThrottledRoles {
    pub as_leader: bool,
    pub as_follower: bool,
}

impl TopicConfig {
    pub(crate) fn into_overrides(self) -> SettingTexts {
        self.overrides
    }

    pub(crate) fn new(
        topic: &str,
        overrides: SettingTexts,
        settings: TopicSettings,
        inflate_max: usize,
    ) -> TopicConfig {
        let is_tier_metadata = topic == TIER_TOPIC;
        let is_of_users = !is_internal_topic(topic) && !is_tier_metadata;
        TopicConfig {
            overrides,
            rules: produce_rules(&settings, inflate_max),
            settings,
            inflate_max,
            is_of_users,
            is_tier_metadata,
        }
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

    pub(crate) fn throttled(&self, partition: PartitionIndex, node: NodeId) -> ThrottledRoles {
        ThrottledRoles {
            as_leader: self.settings.leader_replication_throttled_replicas.contains(partition, node),
            as_follower: self.settings.follower_replication_throttled_replicas.contains(partition, node),
        }
    }

    pub(crate) fn min_insync_replicas(&self) -> u32 {
        self.settings.min_insync_replicas
    }

    /// -1 is no limit.
    pub(crate) fn retention_ms(&self) -> i64 {
        limit(self.settings.retention_ms).map_or(-1, u64::cast_signed)
    }

    /// -1 is no limit.
    pub(crate) fn retention_bytes(&self) -> i64 {
        limit(self.settings.retention_bytes).map_or(-1, u64::cast_signed)
    }

    /// Whether the topic takes only restoring appends. The cluster's own topics never do.
    #[inline]
    pub(crate) fn is_being_restored(&self) -> bool {
        self.settings.restore == RestoreState::Running && self.is_of_users
    }

    /// Whether DeleteRecords is allowed. A restore sets the log start with it, whatever the `cleanup.policy`.
    pub(crate) fn deletes_records(&self) -> bool {
        self.settings.cleanup_policy.delete || self.is_being_restored()
    }

    /// False while a setting of the topic is invalid.
    pub(crate) fn allows_cleanup(&self) -> bool {
        self.settings.cleanup_allowed
    }

    /// The node's `remote.log.storage.system.enable` does not count. Without it the log learns of no copy, so it keeps
    /// its log start and all local segments.
    pub(crate) fn is_tiered(&self) -> bool {
        self.is_of_users && self.settings.remote_storage_enable && !self.settings.cleanup_policy.compact
    }

    /// `Tiering::Off` gives up the remote records, so it needs valid settings that say so. They are never outdated,
    /// because only a control plane that has caught up sends assignments.
    fn tiering(&self) -> Tiering {
        match self.is_tiered() {
            true if self.settings.remote_log_copy_disable => Tiering::ReadOnly,
            true => Tiering::Copying,
            false if self.allows_cleanup() && !self.settings.remote_storage_enable => Tiering::Off,
            false => Tiering::Unknown,
        }
    }

    pub(crate) fn log_config(&self) -> LogConfig {
        let topic = &self.settings;
        // Only a segment that has rolled can be cleaned, so `max.compaction.lag.ms` limits the age of the active one.
        let max_lag_ms = if topic.cleanup_policy.compact { topic.max_compaction_lag_ms } else { u64::MAX };
        // Kafka draws a jitter that is less than both of these settings, and subtracts it from the smaller age.
        let jitter_ms = topic.segment_jitter_ms.min(topic.segment_ms).saturating_sub(1);
        let tiering = self.tiering();
        // The control plane applies the total retention of a log whose segments it copies.
        let is_copied = tiering == Tiering::Copying;
        let retention_bytes = if is_copied { topic.effective_local_retention_bytes() } else { topic.retention_bytes };
        let retention_ms = if is_copied { topic.effective_local_retention_ms() } else { topic.retention_ms };
        let flush_messages = if self.is_tier_metadata { 1 } else { topic.flush_messages };
        // A tiered topic can inherit compaction from a later default. Its remote values would outlive their tombstones.
        let has_remote_part = self.is_of_users && topic.remote_storage_enable;
        let may_lose_records = topic.cleanup_allowed && !self.is_being_restored() && !topic.is_deletion_paused;
        let is_compacted = topic.cleanup_policy.compact && may_lose_records && !has_remote_part;
        LogConfig {
            tiering,
            segment_bytes: u64::from(topic.segment_bytes),
            segment_age: age(topic.segment_ms.min(max_lag_ms)),
            segment_jitter: Duration::from_millis(jitter_ms),
            deletes: (topic.cleanup_policy.delete && may_lose_records) || (is_copied && topic.cleanup_allowed),
            retention_bytes: limit(retention_bytes),
            retention_age: limit(retention_ms).and_then(age),
            restored_at: topic.restore.finished_at(),
            flush_messages: (flush_messages < i64::MAX as u64).then_some(flush_messages),
            flush_age: age(topic.flush_ms),
            compaction: is_compacted.then(|| CompactionConfig {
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
