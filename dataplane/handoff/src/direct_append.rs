//! Batches of Produce requests whose partitions are all led by the core that received them. They need no command: the
//! session and the partitions exchange them within the turn (dataplane/PRODUCE.md#the-direct-path).

use crate::command::Acks;
use crate::entry::{EntryIndex, Produced};
use arena::BufferRef;
use base::PartitionId;
use std::ops::Range;

/// Names a request of a connection of this core. The session chooses both numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DirectRequestId {
    pub connection: u64,
    pub number: u64,
}

#[derive(Debug)]
pub struct DirectAppend {
    pub request_id: DirectRequestId,
    pub index: EntryIndex,
    pub partition: PartitionId,
    pub acks: Acks,
    /// The answer has to have the `BatchTimes`.
    pub is_sampled: bool,
    /// The API version of the request. Zstandard needs 7 or later.
    pub version: i16,
    /// The whole request, and where its batch for this partition is.
    pub frame: BufferRef,
    pub records: Range<usize>,
    /// Where the transactional id is in the frame, if the request has one. It is valid UTF-8.
    pub transactional_id: Option<Range<u32>>,
}

/// A batch is acknowledged or refused.
#[derive(Debug)]
pub struct DirectAnswer {
    pub request_id: DirectRequestId,
    pub produced: Produced,
}
