//! Remembers the partitions whose remote reads keep failing. A probe of the store does not notice a missing object, or a
//! withdrawn right to read.

use base::{Monotonic, PartitionId, SortedMap};
use std::time::Duration;

/// A consumer gets over fewer failures in a row.
const FAILURES_MIN: u32 = 3;
/// A consumer that still waits has tried again within this time.
const RETRY_MEMORY: Duration = Duration::from_secs(30);
/// A damaged object ends its consumer, and stays damaged.
const DAMAGE_MEMORY: Duration = Duration::from_secs(600);

#[derive(Default)]
pub(super) struct Failures {
    partitions: SortedMap<PartitionId, InARow>,
}

struct InARow {
    count: u32,
    forgotten_at: Monotonic,
}

impl Failures {
    pub fn on_unavailable(&mut self, partition: PartitionId, now: Monotonic) {
        let earlier = self.partitions.get(&partition).filter(|it| now < it.forgotten_at).map_or(0, |it| it.count);
        self.partitions
            .insert(partition, InARow { count: earlier.saturating_add(1), forgotten_at: now + RETRY_MEMORY });
    }

    pub fn on_damaged(&mut self, partition: PartitionId, now: Monotonic) {
        self.partitions.insert(partition, InARow { count: FAILURES_MIN, forgotten_at: now + DAMAGE_MEMORY });
    }

    pub fn on_read(&mut self, partition: PartitionId) {
        self.partitions.remove(&partition);
    }

    pub fn expire(&mut self, now: Monotonic) {
        self.partitions.retain(|_, it| now < it.forgotten_at);
    }

    pub fn failing_partitions(&mut self, now: Monotonic) -> usize {
        self.expire(now);
        self.partitions.values().filter(|it| it.count >= FAILURES_MIN).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::{PartitionIndex, TopicId};

    #[test]
    fn a_partition_fails_until_a_read_succeeds_or_nobody_tries() {
        let [one, other] = [0, 1].map(|index| PartitionId { topic: TopicId::default(), index: PartitionIndex(index) });
        let now = Monotonic::ZERO;
        let mut failures = Failures::default();
        for _ in 0..FAILURES_MIN {
            assert_eq!(failures.failing_partitions(now), 0);
            failures.on_unavailable(one, now);
            failures.on_unavailable(other, now);
        }
        assert_eq!(failures.failing_partitions(now), 2);
        failures.on_read(one);
        assert_eq!(failures.failing_partitions(now), 1);
        failures.on_damaged(one, now);
        assert_eq!(failures.failing_partitions(now), 2);
        assert_eq!(failures.failing_partitions(now + RETRY_MEMORY), 1);
        assert_eq!(failures.failing_partitions(now + DAMAGE_MEMORY), 0);
    }
}
