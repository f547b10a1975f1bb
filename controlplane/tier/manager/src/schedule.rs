//! Partitions that wait for a time. Those with the same time leave in the order in which they came.

use base::{Monotonic, PartitionId, SortedMap};

#[derive(Debug, Default)]
pub(crate) struct PartitionSchedule {
    by_time: SortedMap<(Monotonic, u64), PartitionId>,
    places: SortedMap<PartitionId, (Monotonic, u64)>,
    arrivals: u64,
}

impl PartitionSchedule {
    /// A partition that waits already keeps the earlier of its two times.
    pub fn insert(&mut self, partition: PartitionId, at: Monotonic) {
        if self.places.get(&partition).is_some_and(|(known, _)| *known <= at) {
            return;
        }
        self.remove(partition);
        self.arrivals += 1;
        self.places.insert(partition, (at, self.arrivals));
        self.by_time.insert((at, self.arrivals), partition);
    }

    pub fn remove(&mut self, partition: PartitionId) {
        if let Some(place) = self.places.remove(&partition) {
            self.by_time.remove(&place);
        }
    }

    pub fn pop_due(&mut self, now: Monotonic) -> Option<PartitionId> {
        let partition = self.by_time.first_entry().filter(|entry| entry.key().0 <= now)?.remove();
        self.places.remove(&partition);
        Some(partition)
    }

    pub fn next_time(&self) -> Option<Monotonic> {
        self.by_time.first_key_value().map(|((at, _), _)| *at)
    }

    pub fn count(&self) -> usize {
        self.places.len()
    }
}
