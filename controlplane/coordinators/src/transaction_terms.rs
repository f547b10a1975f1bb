//! The values that the parts of this crate pass to each other about transactions.

use base::{PartitionIndex, ProducerEpoch, ProducerId, SortedSet};
use wire::{ErrorCode, KafkaString};

/// The transaction version from which the end of a transaction raises the epoch (KIP-890).
pub(crate) const TRANSACTION_VERSION_2: i16 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ProducerIdentity {
    pub id: ProducerId,
    pub epoch: ProducerEpoch,
}

impl ProducerIdentity {
    /// From the fields of a request or a record.
    pub fn new(id: i64, epoch: i16) -> ProducerIdentity {
        ProducerIdentity { id: ProducerId(id), epoch: ProducerEpoch(epoch) }
    }
}

/// Kafka's TopicPartition. The records of transactions name topics, and have no topic ids.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PartitionName {
    pub topic: KafkaString,
    pub index: PartitionIndex,
}

impl PartitionName {
    pub fn new(topic: &KafkaString, index: i32) -> PartitionName {
        PartitionName { topic: topic.clone(), index: PartitionIndex(index) }
    }
}

pub(crate) type PartitionNames = SortedSet<PartitionName>;

/// Each topic with the indexes of its partitions.
pub(crate) fn by_topic(partitions: &PartitionNames) -> Vec<(KafkaString, Vec<i32>)> {
    let mut topics: Vec<(KafkaString, Vec<i32>)> = Vec::new();
    for PartitionName { topic, index } in partitions {
        match topics.last_mut().filter(|(last, _)| last == topic) {
            Some((_, indexes)) => indexes.push(index.0),
            None => topics.push((topic.clone(), vec![index.0])),
        }
    }
    topics
}

/// Names a call of the transaction coordinator until its answer arrives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CallId(pub u64);

/// What the transaction coordinator answers to a call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CallAnswer {
    /// The call has succeeded. The producer continues with this id and epoch.
    Done(ProducerIdentity),
    /// A verification found that these partitions do not belong to the transaction, and that all others do.
    Outside(PartitionNames),
    Refused(ErrorCode),
}

impl CallAnswer {
    /// The answer to a call whose record could not be stored. Clients repeat their requests after these errors, and
    /// give up after most others.
    pub fn not_stored(error: ErrorCode) -> CallAnswer {
        let has_moved = error == ErrorCode::NotCoordinator;
        CallAnswer::Refused(if has_moved { error } else { ErrorCode::CoordinatorNotAvailable })
    }

    pub fn error(&self) -> ErrorCode {
        match self {
            CallAnswer::Refused(error) => *error,
            CallAnswer::Done(_) | CallAnswer::Outside(_) => ErrorCode::None,
        }
    }

    /// The error for one of the partitions that the call has named.
    pub fn error_of(&self, partition: &PartitionName) -> ErrorCode {
        match self {
            CallAnswer::Outside(outside) if outside.contains(partition) => ErrorCode::TransactionAbortable,
            _ => self.error(),
        }
    }
}

/// Names one attempt to write a marker to some partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct MarkersId(pub u64);

/// The transaction coordinator has stored how a transaction ends, and asks for its markers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MarkersOrder {
    pub id: MarkersId,
    pub transactional_id: KafkaString,
    pub producer: ProducerIdentity,
    pub commits: bool,
    /// The marker's epoch is above that of the transaction's batches.
    pub raises_epoch: bool,
    /// An earlier attempt has failed.
    pub is_repeated: bool,
    pub partitions: PartitionNames,
}

/// The result of a marker in each of its partitions.
pub(crate) type MarkerResults = Vec<(PartitionName, ErrorCode)>;
