//! What the two processes tell each other about transactions: whether a partition belongs to one, and how it ends.

use base::{PartitionId, ProducerEpoch, ProducerId};
use serde::{Deserialize, Serialize};

/// Partitions in one message about a transaction. Core 0 handles a message in one turn of its loop.
pub const TRANSACTION_PARTITIONS_MAX: usize = 256;

/// Asks the transaction coordinator whether partitions belong to a producer's transaction (KIP-890). A partition asks
/// before it appends the first batch of a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VerificationMessage {
    /// Chosen by the data plane and unique in its run. `ToDataplane::TransactionVerified` has the same id.
    pub id: u64,
    pub transactional_id: String,
    pub producer_id: ProducerId,
    pub producer_epoch: ProducerEpoch,
    /// The coordinator first adds the partitions to the transaction. Produce asks for that from version 12 on.
    pub adds: bool,
    /// At most `TRANSACTION_PARTITIONS_MAX`.
    pub partitions: Vec<PartitionId>,
}

/// The control record that ends a transaction in one partition (KIP-98).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransactionMarker {
    pub producer_id: ProducerId,
    pub producer_epoch: ProducerEpoch,
    /// False if the transaction is aborted.
    pub commits: bool,
    /// The leader epoch of the coordinator's partition of `__transaction_state`.
    pub coordinator_epoch: i32,
    /// The transaction ended under transaction version 2, so the marker's epoch is above that of its batches
    /// (KIP-1228).
    pub raises_epoch: bool,
}

/// Asks the data plane to append a marker to partitions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MarkersMessage {
    /// Chosen by the control plane. `ToControlPlane::MarkersWritten` has the same id.
    pub id: u64,
    pub marker: TransactionMarker,
    /// At most `TRANSACTION_PARTITIONS_MAX`, and none of them twice.
    pub partitions: Vec<PartitionId>,
}
