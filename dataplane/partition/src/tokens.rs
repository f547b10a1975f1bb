//! Names for partitions and requests, while they exist.

use base::SlotToken;

/// Names a partition of this core. A partition that was dropped and assigned again has another token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct PartitionToken(pub SlotToken);

/// Names a request among the requests of its kind.
pub(crate) type RequestToken = SlotToken;

/// Names a batch in the append queue of its partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct QueuedBatchId {
    pub partition: PartitionToken,
    pub number: u64,
}

/// An entry of a request that reads records, while it waits for the device, a helper thread or the tier process.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReadOwner {
    pub request: RequestToken,
    /// The index in the request's list of entries.
    pub entry: usize,
}
