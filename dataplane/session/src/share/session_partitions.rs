//! The partitions of one share session. A request names only those that it adds, forgets or acknowledges.

use crate::fetch::read_rights::ReadableTopics;
use base::{PartitionId, SortedMap};
use wire::ErrorCode;

#[derive(Clone, Copy, Debug)]
struct SessionPartition {
    /// Rises whenever the partition delivers records. The lowest is asked first, so that no partition starves.
    served: u64,
    /// The next response names the partition even if it has no records, because it is new or had an error.
    has_news: bool,
    /// Its topic existed when the client added it.
    was_known: bool,
}

#[derive(Debug, Default)]
pub(super) struct SessionPartitions {
    partitions: SortedMap<PartitionId, SessionPartition>,
    last_served: u64,
    readable: Option<Box<ReadableTopics>>,
}

impl SessionPartitions {
    pub(super) fn len(&self) -> usize {
        self.partitions.len()
    }

    pub(super) fn has(&self, partition: PartitionId) -> bool {
        self.partitions.contains_key(&partition)
    }

    pub(super) fn add(&mut self, partition: PartitionId, has_news: bool, was_known: bool) {
        self.partitions.entry(partition).or_insert(SessionPartition { served: 0, has_news, was_known });
    }

    /// As in Kafka, the id of a topic that was deleted during the session does not count as unknown.
    pub(super) fn error_of(&self, partition: PartitionId, error: ErrorCode) -> ErrorCode {
        let is_deleted = error == ErrorCode::UnknownTopicId && self.partitions[&partition].was_known;
        if is_deleted { ErrorCode::UnknownTopicOrPartition } else { error }
    }

    pub(super) fn forget(&mut self, partition: PartitionId) {
        self.partitions.remove(&partition);
    }

    /// In the order in which they are asked for records.
    pub(super) fn in_turn(&self) -> impl Iterator<Item = PartitionId> + use<> {
        let mut order: Vec<(u64, PartitionId)> = self.partitions.iter().map(|(id, one)| (one.served, *id)).collect();
        order.sort_unstable();
        order.into_iter().map(|(_, id)| id)
    }

    /// Notes what the partition has answered. Returns whether an incremental response names it.
    pub(super) fn on_answered(&mut self, partition: PartitionId, has_records: bool, has_error: bool) -> bool {
        let partition = self.partitions.get_mut(&partition).expect("only partitions of the session are fetched");
        if has_records {
            self.last_served += 1;
            partition.served = self.last_served;
        }
        std::mem::replace(&mut partition.has_news, has_error) || has_records || has_error
    }

    /// The topics that the client was found to be allowed to read.
    pub(super) fn readable(&mut self) -> &mut Option<Box<ReadableTopics>> {
        &mut self.readable
    }
}
