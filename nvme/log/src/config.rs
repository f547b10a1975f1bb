//! Settings of a store and of one partition's log. Their defaults are those of Kafka.

use base::Durability;
use nvme_plan::Geometry;
use std::time::Duration;

/// Settings of one partition's log.
#[derive(Clone, Debug, PartialEq)]
pub struct LogConfig {
    /// `segment.bytes`.
    pub segment_bytes: u64,
    /// `segment.ms`, compared with the timestamps of the batches.
    pub segment_age: Option<Duration>,
    /// `segment.jitter.ms`: most time by which a segment rolls before it reaches `segment.ms`.
    pub segment_jitter: Duration,
    /// Retention may delete records, because `cleanup.policy` contains `delete` and no stored setting of the topic is
    /// invalid.
    pub deletes: bool,
    /// `retention.bytes`.
    pub retention_bytes: Option<u64>,
    /// `retention.ms`.
    pub retention_age: Option<Duration>,
    /// `restore.finished.ms`: no record counts as older for `retention_age`.
    pub restored_at: Option<base::WallMillis>,
    /// `flush.messages`. It has an effect under `Durability::Cache` only.
    pub flush_messages: Option<u64>,
    /// `flush.ms`. It has an effect under `Durability::Cache` only.
    pub flush_age: Option<Duration>,
    /// `None` if the cleaner must leave the log alone.
    pub compaction: Option<CompactionConfig>,
    pub tiering: Tiering,
}

/// Whether an object store has the older records of a log (dataplane/TIERED.md).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tiering {
    /// The settings of the topic are missing, invalid or perhaps outdated. The log keeps its remote offsets.
    Unknown,
    /// The log gives up its remote offsets: its log start moves to the local start.
    Off,
    /// No further segment is copied. Retention works as without tiering.
    ReadOnly,
    /// The retention settings are the local ones. They delete only copied segments, and keep the log start.
    Copying,
}

impl Tiering {
    pub fn is_on(self) -> bool {
        matches!(self, Tiering::ReadOnly | Tiering::Copying)
    }
}

/// Settings of a compacted log.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct CompactionConfig {
    /// `min.cleanable.dirty.ratio`: a pass is due when the dirty share of the log is higher.
    pub min_dirty_ratio: f64,
    /// `min.compaction.lag.ms`: a segment with a younger record is not cleaned.
    pub min_lag: Duration,
    /// `max.compaction.lag.ms`: a pass is due when the first batch of a dirty segment is older.
    pub max_lag: Option<Duration>,
    /// `delete.retention.ms`: how long a tombstone remains after the first pass over it.
    pub delete_retention: Duration,
}

impl LogConfig {
    /// A segment has its own extents, so that its deletion frees all its records. Each extent has an index block, so segments
    /// share them if they are below the least `segment.bytes` of Kafka. Only `internal.segment.bytes` allows that.
    pub(crate) fn shares_extents(&self) -> bool {
        self.segment_bytes < 1 << 20
    }
}

/// A log that is not configured yet deletes nothing.
impl Default for LogConfig {
    fn default() -> LogConfig {
        LogConfig {
            segment_bytes: 1 << 30,
            segment_age: Some(Duration::from_secs(7 * 24 * 3600)),
            segment_jitter: Duration::ZERO,
            deletes: false,
            retention_bytes: None,
            retention_age: None,
            restored_at: None,
            flush_messages: None,
            flush_age: None,
            compaction: None,
            tiering: Tiering::Unknown,
        }
    }
}

/// How much of the internal reserve the records of a log may use when the namespace is full.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ReserveUse {
    /// Transaction markers and tombstones may still use the reserve.
    #[default]
    None,
    /// For the state of share groups, which grows with each acknowledgement.
    Quarter,
    /// For the other internal topics.
    Whole,
}

/// How soon deleted records are overwritten (nvme/SPACE.md#clearing).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClearingOptions {
    /// The clearing waits so long for further deletions, and for appends that use the blocks again.
    pub delay: Duration,
    /// It is never slower, however busy the drive is.
    pub bytes_per_second_min: u64,
}

impl Default for ClearingOptions {
    fn default() -> ClearingOptions {
        ClearingOptions { delay: Duration::from_secs(20), bytes_per_second_min: 1 << 20 }
    }
}

/// Settings of one core's store. All sizes are in bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreOptions {
    pub durability: Durability,
    /// Commits are written durably if the device can do that. Otherwise a flush follows each
    /// (nvme/README.md#commit-policy).
    pub durable_writes: bool,
    /// Most bytes of inline appends that are not copied out yet. With more, appends wait.
    pub copy_out_window: usize,
    /// Size of the cache for the newest batches.
    pub tail_cache: usize,
    /// Size of the cache for batches that were read from the device. One half is for checked stretches, and the other
    /// for the block cache.
    pub read_cache: usize,
    /// The block cache also keeps what is written to extents. That is worth while if its owner lets it grow.
    pub keeps_written_blocks: bool,
    /// Size of the cache for indexes that were read from the device.
    pub index_cache: usize,
    pub retention_interval: Duration,
    /// When no commit follows the last one for this long, a marker says that it is durable (nvme/README.md rule 4).
    pub marker_delay: Duration,
    /// Time between two flushes under `Durability::Cache`.
    pub cache_flush_interval: Duration,
    /// Time for which a reader may use the place of bytes on the device (nvme/README.md rule 7).
    pub lease_time: Duration,
    /// A write or flush that takes longer has failed, and the namespace stops (nvme/README.md rule 6).
    pub write_deadline: Duration,
    /// A read that takes longer has failed.
    pub read_deadline: Duration,
    /// Time from the change of a high watermark to its journal record.
    pub high_watermark_interval: Duration,
    /// New rings are filled with zeroes before use. Under `Durability::Flush`, so is the new space of a file that grows
    /// slowly (nvme/README.md rule 13). Only for devices with `Geometry::needs_zeroed_rings`.
    pub zero_ahead: bool,
    /// Freed extents are trimmed if the device supports it (nvme/README.md rule 7).
    pub trims: bool,
    /// `None` leaves deleted records for the next run to clear.
    pub clearing: Option<ClearingOptions>,
    /// Bytes in a day for all cores, above which small commits are paced (nvme/README.md#the-wear-budget).
    pub wear_budget: Option<u64>,
    /// The size to which the namespace's file may grow. If the superblock has a higher limit, that limit stays.
    pub bytes_max: u64,
    /// The scrub reads all stored bytes within this time, if its budget allows that.
    pub scrub_interval: Duration,
    /// The budget of this core's scrub.
    pub scrub_bytes_per_second: u64,
}

impl StoreOptions {
    pub(crate) fn zeroes_ahead(&self, geometry: &Geometry) -> bool {
        self.zero_ahead && geometry.needs_zeroed_rings
    }
}

impl Default for StoreOptions {
    fn default() -> StoreOptions {
        const MIB: usize = 1024 * 1024;
        StoreOptions {
            durability: Durability::Flush,
            durable_writes: false,
            copy_out_window: 64 * MIB,
            tail_cache: 96 * MIB,
            read_cache: 64 * MIB,
            keeps_written_blocks: false,
            index_cache: 16 * MIB,
            retention_interval: Duration::from_secs(300),
            marker_delay: Duration::from_millis(2),
            cache_flush_interval: Duration::from_millis(20),
            lease_time: Duration::from_secs(60),
            write_deadline: Duration::from_secs(30),
            read_deadline: Duration::from_secs(10),
            high_watermark_interval: Duration::from_secs(5),
            zero_ahead: true,
            trims: true,
            clearing: Some(ClearingOptions::default()),
            wear_budget: None,
            bytes_max: 0,
            scrub_interval: Duration::from_secs(14 * 24 * 3600),
            scrub_bytes_per_second: 32 * MIB as u64,
        }
    }
}
