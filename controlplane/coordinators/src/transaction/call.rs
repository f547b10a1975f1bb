//! What the transaction coordinator can be asked about one transactional id.

use crate::transaction_terms::{PartitionNames, ProducerIdentity};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum TransactionCall {
    /// InitProducerId. A producer that already has an id and an epoch names them as `expected` (KIP-360).
    Init { expected: Option<ProducerIdentity>, timeout_ms: i32 },
    /// Adds partitions to the transaction, and begins it if none is open. `is_version_2` says that the request follows
    /// transaction version 2.
    Add { producer: ProducerIdentity, partitions: PartitionNames, is_version_2: bool },
    /// Asks whether the partitions belong to the open transaction (KIP-890).
    Verify { producer: ProducerIdentity, partitions: PartitionNames },
    /// EndTxn. Under transaction version 2, it raises the epoch.
    End { producer: ProducerIdentity, commits: bool, is_version_2: bool },
}
