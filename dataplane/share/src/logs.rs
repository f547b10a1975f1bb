//! What share partitions need to know of the logs that they deliver.

use base::{LeaderEpoch, PartitionId};
use handoff::PartitionError;
use std::ops::Range;

/// The logs of one core.
pub trait SharedLogs {
    /// Fails unless this node leads the partition.
    fn bounds(&self, partition: PartitionId, reads_committed: bool) -> Result<LogBounds, PartitionError>;

    /// The bytes of the batches at these offsets. Counting may stop at `enough`.
    fn count_bytes(&mut self, partition: PartitionId, offsets: Range<i64>, enough: u32) -> u32;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogBounds {
    pub epoch: LeaderEpoch,
    pub start: i64,
    /// The high watermark or the last stable offset.
    pub end: i64,
}

/// What the header of a stored batch says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadBatch {
    pub offsets: Range<i64>,
    /// False for a transaction marker, a batch without records, and an aborted batch under `read_committed`.
    pub is_deliverable: bool,
}
