//! Verification guards (KIP-890). A guard says that a producer wants to begin a transaction in a partition. It is made
//! before the transaction coordinator is asked, and ends with the first batch or with a marker. So an answer that comes
//! after the end of its transaction finds no guard, and lets no batch pass.

use base::{Monotonic, PartitionId, ProducerEpoch, ProducerId, Sequence, SortedMap};
use batch::header::ProducerStamp;
use std::time::Duration;

/// Guards of one core, of about 150 bytes each. A producer that is refused leaves its guard behind. With more, the
/// guard that was not used for the longest time is dropped.
const GUARDS_MAX: usize = 1 << 16;
/// Guards that one call of `expire` drops.
const EXPIRED_PER_CALL: usize = 512;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Guard {
    /// The highest producer epoch of the batches.
    epoch: ProducerEpoch,
    /// The lowest sequence among the batches of that epoch. A batch with a higher one has overtaken another.
    lowest_sequence: Sequence,
    /// The producer uses transaction version 2, so each transaction has an epoch of its own.
    raises_epoch: bool,
    /// The coordinator has confirmed the transaction of this producer epoch.
    verified: Option<ProducerEpoch>,
    last_use: Use,
}

/// When a guard was used. The number makes it unique.
type Use = (Monotonic, u64);

impl Guard {
    pub(crate) fn is_verified(&self, epoch: ProducerEpoch) -> bool {
        self.verified == Some(epoch)
    }

    /// The highest sequence with which a transaction of this epoch may begin, if the guard is for that epoch.
    /// `has_batches`: the partition knows batches of the producer.
    pub(crate) fn highest_first_sequence(&self, epoch: ProducerEpoch, has_batches: bool) -> Option<Sequence> {
        let highest = if self.raises_epoch && !has_batches { Sequence(0) } else { self.lowest_sequence };
        (epoch == self.epoch).then_some(highest)
    }
}

#[derive(Debug, Default)]
pub(crate) struct Guards {
    guards: SortedMap<(PartitionId, ProducerId), Guard>,
    by_last_use: SortedMap<Use, (PartitionId, ProducerId)>,
    uses: u64,
}

impl Guards {
    #[inline]
    pub(crate) fn get(&self, partition: PartitionId, producer: ProducerId) -> Option<&Guard> {
        if self.guards.is_empty() { None } else { self.guards.get(&(partition, producer)) }
    }

    /// A batch would begin a transaction. Makes the guard of its producer, or updates it.
    pub(crate) fn note(&mut self, now: Monotonic, partition: PartitionId, batch: &ProducerStamp, raises_epoch: bool) {
        self.uses += 1;
        let (key, last_use) = ((partition, batch.id), (now, self.uses));
        let new =
            Guard { epoch: batch.epoch, lowest_sequence: batch.base_sequence, raises_epoch, verified: None, last_use };
        let guard = self.guards.entry(key).or_insert(new);
        if batch.epoch > guard.epoch || (batch.epoch == guard.epoch && batch.base_sequence < guard.lowest_sequence) {
            (guard.epoch, guard.lowest_sequence, guard.raises_epoch) = (batch.epoch, batch.base_sequence, raises_epoch);
        }
        self.by_last_use.remove(&std::mem::replace(&mut guard.last_use, last_use));
        self.by_last_use.insert(last_use, key);
        if self.guards.len() > GUARDS_MAX {
            self.remove_oldest();
        }
    }

    /// The coordinator has confirmed the transaction. That has no effect if a marker has ended the guard meanwhile.
    pub(crate) fn on_verified(&mut self, partition: PartitionId, producer: ProducerId, epoch: ProducerEpoch) {
        if let Some(guard) = self.guards.get_mut(&(partition, producer)) {
            guard.verified = Some(epoch);
        }
    }

    /// A marker is in the log. Under transaction version 2, it has the epoch of the producer's next transaction, whose
    /// guard stays.
    pub(crate) fn on_marker(
        &mut self,
        partition: PartitionId,
        producer: ProducerId,
        epoch: ProducerEpoch,
        raised: bool,
    ) {
        match self.guards.get_mut(&(partition, producer)) {
            // A marker that has not raised the epoch may end the transaction that the coordinator has confirmed.
            Some(guard) if guard.raises_epoch && guard.epoch == epoch => {
                guard.verified = guard.verified.filter(|verified| raised && *verified == epoch);
            }
            _ => self.remove(partition, producer),
        }
    }

    pub(crate) fn remove(&mut self, partition: PartitionId, producer: ProducerId) {
        if let Some(guard) = self.guards.remove(&(partition, producer)) {
            self.by_last_use.remove(&guard.last_use);
        }
    }

    /// This node no longer leads the partition, so it would not see the markers that end these guards.
    pub(crate) fn remove_partition(&mut self, partition: PartitionId) {
        let its = (partition, ProducerId(0))..=(partition, ProducerId(i64::MAX));
        for (_, guard) in self.guards.extract_if(its, |_, _| true) {
            self.by_last_use.remove(&guard.last_use);
        }
    }

    /// Drops some of the guards that were not used for this long.
    pub(crate) fn expire(&mut self, now: Monotonic, age: Duration) {
        for _ in 0..EXPIRED_PER_CALL {
            if self.by_last_use.first_key_value().is_none_or(|((used, _), _)| now.since(*used) < age) {
                return;
            }
            self.remove_oldest();
        }
    }

    fn remove_oldest(&mut self) {
        if let Some((_, key)) = self.by_last_use.pop_first() {
            self.guards.remove(&key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PRODUCER: ProducerId = ProducerId(7);

    fn note(guards: &mut Guards, at: u64, (id, epoch, sequence): (i64, i16, i32), raises_epoch: bool) {
        let (id, epoch, sequence) = (ProducerId(id), ProducerEpoch(epoch), Sequence(sequence));
        let batch = ProducerStamp { id, epoch, base_sequence: sequence, last_sequence: sequence };
        guards.note(Monotonic(at), PartitionId::default(), &batch, raises_epoch);
    }

    #[test]
    fn a_guard_keeps_the_lowest_sequence_of_the_highest_epoch() {
        let mut guards = Guards::default();
        for (epoch, sequence, lowest) in [(3, 10, 10), (3, 15, 10), (3, 5, 5), (2, 0, 5), (4, 8, 8)] {
            note(&mut guards, 0, (7, epoch, sequence), false);
            let guard = guards.get(PartitionId::default(), PRODUCER).expect("a guard");
            assert_eq!(guard.highest_first_sequence(ProducerEpoch(epoch.max(3)), false), Some(Sequence(lowest)));
        }
    }

    #[test]
    fn only_the_guard_of_the_next_transaction_outlasts_a_marker() {
        let partition = PartitionId::default();
        for (raises_epoch, marker_epoch, raised, after) in
            [(true, 3, true, Some(true)), (true, 3, false, Some(false)), (true, 4, true, None), (false, 3, false, None)]
        {
            let mut guards = Guards::default();
            note(&mut guards, 0, (7, 3, 0), raises_epoch);
            guards.on_verified(partition, PRODUCER, ProducerEpoch(3));
            guards.on_marker(partition, PRODUCER, ProducerEpoch(marker_epoch), raised);
            assert_eq!(guards.get(partition, PRODUCER).map(|guard| guard.is_verified(ProducerEpoch(3))), after);
        }
    }

    #[test]
    fn guards_are_bounded_in_number_and_age() {
        let mut guards = Guards::default();
        let has = |guards: &Guards, id| guards.get(PartitionId::default(), ProducerId(id)).is_some();
        (0..GUARDS_MAX as i64).for_each(|id| note(&mut guards, id as u64, (id, 0, 0), false));
        [0, 1 << 20].into_iter().for_each(|id| note(&mut guards, 1 << 20, (id, 0, 0), false));
        assert_eq!([0, 1, 2].map(|id| has(&guards, id)), [true, false, true]);
        guards.expire(Monotonic(13), Duration::from_nanos(10));
        assert_eq!([0, 3, 4].map(|id| has(&guards, id)), [true, false, true]);
        guards.remove_partition(PartitionId::default());
        assert!(guards.guards.is_empty() && guards.by_last_use.is_empty());
    }
}
