//! Names a request and its entries, and says what became of a batch. Commands and outcomes both carry these.

use crate::error::ProduceError;
use base::{CoreId, Offset};

/// The request that waits for the outcome: its core, and its slot there (a `base::SlotToken`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct PendingRequestId {
    pub core: CoreId,
    pub slot: u32,
    pub generation: u32,
}

/// The index of an entry in its request. The response has the answers in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct EntryIndex(pub u32);

#[derive(Debug)]
pub struct Produced {
    pub index: EntryIndex,
    pub result: Result<AppendedBatch, ProduceError>,
    pub log_start: Offset,
    pub times: BatchTimes,
}

/// How long a batch of a sampled request has waited in the log. Both are 0 for all other batches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BatchTimes {
    /// From the append until the batch was durable on this node.
    pub commit_nanos: u64,
    /// From then until the batch was answered.
    pub followers_nanos: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppendedBatch {
    pub base_offset: Offset,
    /// The time of the append in milliseconds, for topics with LogAppendTime.
    pub append_time: Option<i64>,
    pub log_start: Offset,
}
