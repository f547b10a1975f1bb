//! Kafka's broker settings for tiered storage as plain data. Most of them can change while the node runs.

use crate::broker::BrokerSettings;
use crate::input::tier_names::REPLICATION_FACTOR;
use crate::java;
use crate::value::Value;
use std::ops::RangeInclusive;
use std::time::Duration;

/// A longer interval would overflow a deadline.
const INTERVAL_MAX: Duration = Duration::from_secs(10 * 365 * 24 * 3600);

/// A setting of Aiven's plugin. The lower of this and Kafka's quota for copies counts.
pub(crate) const UPLOAD_RATE: &str = "rsm.config.upload.rate.limit.bytes.per.second";

const PARTITIONS: &str = "rlmm.config.remote.log.metadata.topic.num.partitions";
const MIN_ISR: &str = "rlmm.config.remote.log.metadata.topic.min.isr";
const RETENTION: &str = "rlmm.config.remote.log.metadata.topic.retention.ms";

/// The settings of `__remote_log_metadata`, with their valid values.
pub(crate) const METADATA_TOPIC_SETTINGS: [(&str, RangeInclusive<i64>); 4] = [
    (PARTITIONS, 1..=i32::MAX as i64),
    (REPLICATION_FACTOR, 1..=i16::MAX as i64),
    (MIN_ISR, 1..=i16::MAX as i64),
    (RETENTION, -1..=i64::MAX),
];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TierSettings {
    /// How often a leader looks for segments to copy and to delete.
    pub task_interval: Duration,
    /// The first and the longest pause after a failed task.
    pub retry_backoff: Duration,
    pub retry_backoff_max: Duration,
    /// The most copies, deletions and downloads that run at the same time. Kafka has a pool of threads for each.
    pub copies: u32,
    pub deletions: u32,
    pub downloads: u32,
    pub waiting_reads: u32,
    pub index_cache_bytes: u64,
    pub copy_quota: TierQuota,
    pub fetch_quota: TierQuota,
    pub metadata_topic: TierMetadataTopic,
}

/// A byte rate of the whole broker, and the windows over which it is measured.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TierQuota {
    pub bytes_per_second: Option<u64>,
    pub windows: u32,
    pub window_seconds: u32,
}

/// How `__remote_log_metadata` is created.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TierMetadataTopic {
    pub partitions: i32,
    pub replication_factor: i16,
    pub min_isr: i16,
    pub retention_ms: i64,
}

impl TierSettings {
    pub fn of(broker: &BrokerSettings) -> TierSettings {
        let positive = |name: &str| {
            let value = broker.value(&format!("remote.log.{name}")).and_then(Value::as_integer);
            value.expect("the table gives this setting its type and a default").unsigned_abs()
        };
        let interval = |name| Duration::from_millis(positive(name)).min(INTERVAL_MAX);
        let quota = |kind: &str| TierQuota {
            bytes_per_second: Some(positive(&format!("manager.{kind}.max.bytes.per.second")))
                .filter(|rate| *rate < i64::MAX as u64),
            windows: positive(&format!("manager.{kind}.quota.window.num")) as u32,
            window_seconds: positive(&format!("manager.{kind}.quota.window.size.seconds")) as u32,
        };
        let mut copy_quota = quota("copy");
        let upload_rate = broker.file().get(UPLOAD_RATE).and_then(|rate| rate.parse::<u64>().ok());
        copy_quota.bytes_per_second = copy_quota.bytes_per_second.into_iter().chain(upload_rate).min();
        TierSettings {
            task_interval: interval("manager.task.interval.ms"),
            retry_backoff: interval("manager.task.retry.backoff.ms"),
            retry_backoff_max: interval("manager.task.retry.backoff.max.ms"),
            copies: positive("manager.copier.thread.pool.size") as u32,
            deletions: positive("manager.expiration.thread.pool.size") as u32,
            downloads: positive("reader.threads") as u32,
            waiting_reads: positive("reader.max.pending.tasks") as u32,
            index_cache_bytes: positive("index.file.cache.total.size.bytes"),
            copy_quota,
            fetch_quota: quota("fetch"),
            metadata_topic: TierMetadataTopic::of(broker),
        }
    }
}

impl TierMetadataTopic {
    /// The defaults are Kafka's, except that a node without peers has one replica.
    fn of(broker: &BrokerSettings) -> TierMetadataTopic {
        let given = |name: &str| java::parse_integer(broker.file().get(name)?);
        let replicas = given(REPLICATION_FACTOR).unwrap_or(if broker.cluster().has_peers { 3 } else { 1 });
        TierMetadataTopic {
            partitions: given(PARTITIONS).unwrap_or(50) as i32,
            replication_factor: replicas as i16,
            min_isr: given(MIN_ISR).unwrap_or(replicas.min(2)) as i16,
            retention_ms: given(RETENTION).unwrap_or(-1),
        }
    }
}
