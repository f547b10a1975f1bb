//! The partitions of a core.

use crate::api::LogSlot;
use crate::partition::Partition;
use base::{IdMap, Offset, PartitionId, Slots, SortedSet};
use std::collections::VecDeque;
use std::ops::Bound;

#[derive(Default)]
pub struct PartitionTable {
    partitions: Slots<Box<Partition>>,
    by_id: IdMap<PartitionId, LogSlot>,
    ordered: SortedSet<PartitionId>,
}

impl PartitionTable {
    pub fn len(&self) -> usize {
        self.partitions.len()
    }

    pub fn find(&self, id: PartitionId) -> Option<LogSlot> {
        self.by_id.get(&id).copied()
    }

    /// The lowest id that is higher than this one.
    pub fn id_after(&self, id: PartitionId) -> Option<PartitionId> {
        self.ordered.range((Bound::Excluded(id), Bound::Unbounded)).next().copied()
    }

    #[inline]
    pub fn get(&self, slot: LogSlot) -> Option<&Partition> {
        self.partitions.get(slot.0).map(|partition| &**partition)
    }

    pub fn get_mut(&mut self, slot: LogSlot) -> Option<&mut Partition> {
        self.partitions.get_mut(slot.0).map(|partition| &mut **partition)
    }

    /// The partitions from this slot on, in an order that does not change while none is created or deleted.
    pub fn iter_from(&self, first: Option<LogSlot>) -> impl Iterator<Item = (LogSlot, &Partition)> {
        let first = first.map_or(0, |slot| slot.0.index());
        self.partitions.iter_from(first).map(|(token, partition)| (LogSlot(token), &**partition))
    }

    pub fn iter(&self) -> impl Iterator<Item = (LogSlot, &Partition)> {
        self.iter_from(None)
    }

    pub fn insert(&mut self, partition: Partition) -> LogSlot {
        let id = partition.id();
        let token = self.partitions.insert(Box::new(partition));
        self.by_id.insert(id, LogSlot(token));
        self.ordered.insert(id);
        LogSlot(token)
    }

    pub fn remove(&mut self, slot: LogSlot) -> Option<Box<Partition>> {
        let partition = self.partitions.remove(slot.0)?;
        self.by_id.remove(&partition.id());
        self.ordered.remove(&partition.id());
        Some(partition)
    }

    /// The partitions whose records may be lost, and from which offset on.
    pub fn suspects(&self) -> Vec<(PartitionId, Offset)> {
        self.iter().filter_map(|(_, partition)| Some((partition.id(), partition.suspect_from()?))).collect()
    }
}

/// Partitions that wait for something. Each is in the queue only once.
#[derive(Default)]
pub struct PartitionQueue {
    queue: VecDeque<LogSlot>,
    /// By the index of its slot, the partition that is in the queue.
    queued: Vec<Option<LogSlot>>,
}

impl PartitionQueue {
    pub fn len(&self) -> usize {
        self.queue.len()
    }

    pub fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    pub fn push(&mut self, slot: LogSlot) {
        let index = slot.0.index();
        if index >= self.queued.len() {
            self.queued.resize(index + 1, None);
        }
        if self.queued[index].replace(slot) != Some(slot) {
            self.queue.push_back(slot);
        }
    }

    pub fn pop(&mut self) -> Option<LogSlot> {
        let slot = self.queue.pop_front()?;
        self.queued[slot.0.index()].take_if(|queued| *queued == slot);
        Some(slot)
    }
}
