//! The types in the interface of a store's cleaner (nvme/COMPACTION.md).

use base::{Offset, PartitionId};
use compaction::CompactionError;
use nvme_plan::DeviceError;
use std::ops::Range;
use std::time::Duration;

/// What the cleaner has found among the compacted logs of a store.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct CleanerSurvey {
    /// The log with the highest dirty ratio among those for which a pass is due, and that ratio.
    pub dirtiest: Option<(PartitionId, f64)>,
    /// The highest dirty ratio, whether or not a pass is due. Uncleanable logs do not count.
    pub max_dirty_ratio: f64,
    /// Logs whose last pass has failed, and their dirty bytes.
    pub uncleanable_partitions: u64,
    pub uncleanable_bytes: u64,
}

/// What one pass may use.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct PassOptions {
    /// Its part of `log.cleaner.dedupe.buffer.size`.
    pub map_bytes: usize,
    /// `log.cleaner.io.buffer.load.factor`.
    pub load_factor: f64,
    /// Its part of `log.cleaner.io.max.bytes.per.second`, for reads and writes together.
    pub bytes_per_second: Option<u64>,
    /// The most bytes that one compressed batch may inflate to.
    pub inflate_max: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum PassPhase {
    /// The pass reads the keys of the dirty records.
    Mapping,
    /// The keys did not fit into the map. The pass looks for the clean records that a part of them supersedes.
    Marking,
    /// A step writes what remains of its records to new extents.
    Rewriting,
    /// The new extents are written, and have to be flushed before the journal may name them.
    Flushing,
    /// The journal record that replaces the old extents is staged, but not durable.
    Swapping,
}

/// A step of a pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PassStep {
    /// The step and those before it replace the records below this offset.
    pub end: Offset,
    /// The pass has read the keys of the records below this offset.
    pub keys_read_until: Offset,
}

/// What a pass has done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PassReport {
    /// The offsets whose keys it has read.
    pub dirty: Range<Offset>,
    /// The size of the segments that it has replaced, and of the new ones.
    pub bytes_before: u64,
    pub bytes_after: u64,
    pub records_before: u64,
    pub records_after: u64,
    /// Records that it has removed because they have no key.
    pub without_key: u64,
    /// Ranges of hash prefixes into which it has divided the keys.
    pub prefixes: u32,
    /// The memory that it took for keys.
    pub map_bytes: usize,
    /// The steps in which it has replaced the segments.
    pub steps: u32,
    /// Bytes that it has read and written.
    pub io_bytes: u64,
    pub took: Duration,
}

const REMOVE_SEGMENT: &str = "copy the topic without this batch, or add `delete` to cleanup.policy and let retention or \
                              kafka-delete-records.sh remove its segment and all older ones";

/// Why a pass has ended early. Its finished steps stay. After each error but `Interrupted`, the log counts as uncleanable.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PassError {
    #[error("the log was changed or deleted meanwhile, or the node stops")]
    Interrupted,
    #[error(
        "the namespace has no space for one step of the cleaner; delete topics, lower retention, or enlarge \
         data.size or the file system"
    )]
    NoSpace,
    /// `error` is `None` if the device has answered, but the bytes failed their checksum.
    #[error(
        "the records from about offset {from} on cannot be read ({}); stop the node and run `pollux check`",
        error.map_or("wrong checksum".to_owned(), |error| error.to_string())
    )]
    Unreadable { from: Offset, error: Option<DeviceError> },
    #[error("the batch at offset {offset} is invalid: {error}; {REMOVE_SEGMENT}")]
    InvalidBatch { offset: Offset, error: CompactionError },
    #[error("the batch at offset {offset} would grow to more than {limit} bytes; {REMOVE_SEGMENT}")]
    BatchTooLarge { offset: Offset, limit: u64 },
    #[error(
        "one step has {segments} segments and {transactions} aborted transactions of producers that have not expired, and \
         their list does not fit into the journal; raise segment.bytes, or lower producer.id.expiration.ms"
    )]
    StepTooLong { segments: usize, transactions: usize },
}
