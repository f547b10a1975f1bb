//! Decides which node removes the objects of a deleted topic (controlplane/tier/README.md rule 9). If two nodes do,
//! that only repeats records.

use crate::metadata::catalog::PartitionCatalog;
use crate::metadata::topic::MetadataTopic;
use crate::schedule::PartitionSchedule;
use base::{Monotonic, PartitionId, SortedMap, SortedSet, TopicId};
use std::time::Duration;

/// After this time without a record, the leader of the partition's records takes over from its last leader.
const FIRST_TAKEOVER: Duration = Duration::from_secs(10);
/// After this time every node does. An Apache broker never takes over.
const SECOND_TAKEOVER: Duration = Duration::from_secs(300);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Remover {
    ThisNode,
    Other { last_record: Monotonic },
}

#[derive(Debug, Default)]
pub(crate) struct DeletedTopics {
    /// A record about a topic may be read long after its deletion.
    topics: SortedSet<TopicId>,
    partitions: SortedMap<PartitionId, Remover>,
    schedule: PartitionSchedule,
}

impl DeletedTopics {
    pub fn contains(&self, topic: TopicId) -> bool {
        self.topics.contains(&topic)
    }

    /// This node was the last leader of the partitions in `led`.
    pub fn insert(&mut self, id: TopicId, led: &[PartitionId], topic: &MetadataTopic, now: Monotonic) {
        self.topics.insert(id);
        self.partitions.extend(led.iter().map(|partition| (*partition, Remover::ThisNode)));
        topic.partitions_of(id).chain(led.iter().copied()).for_each(|partition| self.wake(partition, now));
    }

    /// A record or the end of a task concerns this partition of a deleted topic.
    pub fn wake(&mut self, partition: PartitionId, now: Monotonic) {
        debug_assert!(self.contains(partition.topic));
        if self.partitions.get(&partition) == Some(&Remover::ThisNode) {
            return self.schedule.insert(partition, now);
        }
        self.partitions.insert(partition, Remover::Other { last_record: now });
        self.schedule.insert(partition, now + FIRST_TAKEOVER);
    }

    pub fn pop_due(&mut self, now: Monotonic) -> Option<PartitionId> {
        self.schedule.pop_due(now)
    }

    /// Takes a partition that is due. Returns its catalog if this node has to remove objects now.
    pub fn claim<'a>(
        &mut self,
        partition: PartitionId,
        topic: &'a MetadataTopic,
        now: Monotonic,
    ) -> Option<&'a PartitionCatalog> {
        let remover = self.partitions.remove(&partition)?;
        let catalog = topic.catalog(partition).filter(|catalog| catalog.has_objects())?;
        let patience = if topic.leads_records_of(partition) { FIRST_TAKEOVER } else { SECOND_TAKEOVER };
        if matches!(remover, Remover::Other { last_record } if now.since(last_record) < patience) {
            self.partitions.insert(partition, remover);
            self.schedule.insert(partition, now + FIRST_TAKEOVER);
            return None;
        }
        self.partitions.insert(partition, Remover::ThisNode);
        Some(catalog)
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        self.schedule.next_time()
    }
}
