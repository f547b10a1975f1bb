//! What the transaction coordinator can be asked about one transactional id.

use crate::transaction_terms::{CallAnswer, PartitionNames, ProducerIdentity};
use wire::ErrorCode;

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

impl TransactionCall {
    /// Whether a coordinator with later records could give another answer, and the difference would harm the producer.
    /// Only for a call that has changed no state. `known` is the producer that this coordinator has for the id.
    pub fn needs_proof_of_leadership(&self, known: Option<ProducerIdentity>, answer: &CallAnswer) -> bool {
        // Epochs only rise, so no later record changes the answer to an earlier epoch.
        let is_behind =
            |(own, known): (ProducerIdentity, ProducerIdentity)| own.id == known.id && own.epoch < known.epoch;
        if self.producer().zip(known).is_some_and(is_behind) {
            return false;
        }
        match answer {
            CallAnswer::Refused(error) => matches!(
                error,
                ErrorCode::InvalidTxnState | ErrorCode::ProducerFenced | ErrorCode::InvalidProducerIdMapping
            ),
            CallAnswer::Outside(partitions) => !partitions.is_empty(),
            // Before version 2, a request of the next transaction looks like a repeated one.
            CallAnswer::Done(_) => {
                matches!(self, Self::Add { is_version_2: false, .. } | Self::End { is_version_2: false, .. })
            }
        }
    }

    fn producer(&self) -> Option<ProducerIdentity> {
        match *self {
            Self::Init { expected, .. } => expected,
            Self::Add { producer, .. } | Self::Verify { producer, .. } | Self::End { producer, .. } => Some(producer),
        }
    }
}
