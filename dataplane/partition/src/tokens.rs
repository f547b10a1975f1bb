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
