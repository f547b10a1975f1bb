//! What the manager asks the node to do.

use base::{Offset, PartitionId, PartitionIndex, SortedSet, TopicId};
use bytes::Bytes;
use link::TierCall;
use tier_link::ControlToTier;

#[derive(Debug, Default)]
pub struct TierOutputs {
    pub calls: Vec<TierCall>,
    pub process: Vec<ControlToTier>,
    /// Each append and each read must get one result.
    pub appends: Vec<TopicAppend>,
    pub reads: Vec<TopicRead>,
    /// New records have named these topics. The node finds out whether they are deleted.
    pub named_topics: SortedSet<TopicId>,
    pub role_checks: Vec<RoleCheck>,
}

/// An append to `__remote_log_metadata`, with `acks=all`.
#[derive(Clone, Debug)]
pub struct TopicAppend {
    pub id: u64,
    pub index: PartitionIndex,
    pub batch: Bytes,
}

/// A read of `__remote_log_metadata`. It does not wait for records.
#[derive(Clone, Copy, Debug)]
pub struct TopicRead {
    pub id: u64,
    pub index: PartitionIndex,
    pub offset: Offset,
}

#[derive(Clone, Debug)]
pub enum TopicReadResult {
    Slice {
        /// Committed batches. The last one may be cut off.
        batches: Bytes,
        /// The next read begins here, or after the last whole batch if that is later.
        next: Offset,
        /// Every record that was acknowledged before the read lies before this offset.
        end: Offset,
    },
    OutOfRange {
        log_start: Offset,
    },
    /// The text is for the log.
    Failed(String),
}

/// The node returns this when the manager has the roles of an image that is newer than the check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RoleCheck {
    pub(crate) partition: PartitionId,
    pub(crate) term: u64,
    pub(crate) segments_seen: usize,
}

/// The outputs that the node has not taken yet.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    pub outputs: TierOutputs,
    last_id: u64,
}

impl Outbox {
    /// No number is used twice, so a late answer finds nothing.
    pub fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    pub fn tell_process(&mut self, message: ControlToTier) {
        self.outputs.process.push(message);
    }
}
