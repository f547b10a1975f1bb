//! The batches that this node has just refused because their partition was not ready, or had no room. A partition accepts
//! any first sequence of a producer, unless that would overtake one of these (dataplane/PRODUCE.md#the-first-sequence).

use crate::effects::Effects;
use crate::replica::Replica;
use base::{Monotonic, PartitionId, ProducerEpoch, ProducerId, Sequence, SortedMap};
use batch::header::ProducerStamp;
use handoff::{PartitionNotice, REFUSED_BATCHES_A_MESSAGE, REFUSED_BATCHES_MAX, RefusedBatch, RefusedTopic};
use nvme_log::ProducerTable;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

/// How long a refusal counts. Batches that the producer has sent before it heard of the refusal arrive within this
/// time, which is the default of the clients' `request.timeout.ms`.
const REMEMBERED_FOR: Duration = Duration::from_secs(30);

/// When a batch was refused last. The number makes it unique.
type Refusal = (Monotonic, u64);

#[derive(Debug, Default)]
pub(crate) struct RefusedBatches {
    batches: SortedMap<RefusedBatch, Refusal>,
    by_age: SortedMap<Refusal, RefusedBatch>,
    refusals: u64,
}

impl RefusedBatches {
    /// Some core has refused the batch. At the limit, the oldest refusal is forgotten.
    pub(crate) fn note(&mut self, now: Monotonic, batch: RefusedBatch) {
        self.refusals += 1;
        let refusal = (now, self.refusals);
        if let Some(earlier) = self.batches.insert(batch.clone(), refusal) {
            self.by_age.remove(&earlier);
        }
        self.by_age.insert(refusal, batch);
        if self.batches.len() > REFUSED_BATCHES_MAX {
            self.forget_oldest();
        }
        debug_assert_eq!(self.batches.len(), self.by_age.len());
    }

    /// This core refuses a batch. It notes that at once, because the next batch may follow in the same turn.
    #[cold]
    pub(crate) fn refuse(
        &mut self,
        now: Monotonic,
        effects: &mut Effects,
        partition: PartitionId,
        stamp: &ProducerStamp,
    ) {
        let batch = refused_batch(partition, stamp);
        self.note(now, batch.clone());
        effects.notify(PartitionNotice::Refused(batch));
    }

    /// The sequence of a refused batch that the first batch of a producer would overtake.
    #[cold]
    pub(crate) fn overtaken_by(&self, now: Monotonic, replica: &Replica, first: &ProducerStamp) -> Option<Sequence> {
        let counts = |(batch, (at, _)): &(&RefusedBatch, &Refusal)| {
            batch.epoch == first.epoch
                && is_before(batch.sequence, first.base_sequence)
                && now.since(*at) < REMEMBERED_FOR
        };
        self.of(replica, first.id..=first.id).find(counts).map(|(batch, _)| batch.sequence)
    }

    /// The partition has appended the first batch of a producer, and keeps its batches in order from now on. Its
    /// refusals must not stop the producer in a later topic of the same name.
    #[cold]
    pub(crate) fn on_first_batch(&self, effects: &mut Effects, replica: &Replica, producer: ProducerId) {
        let settled = self.of(replica, producer..=producer).map(|(batch, _)| batch.clone()).collect();
        RefusedBatches::settle(effects, settled);
    }

    /// The partition is being deleted. A refused batch that it has appended since will not come again.
    pub(crate) fn on_removal(&self, effects: &mut Effects, replica: &Replica, producers: &ProducerTable) {
        let was_appended = |batch: &&RefusedBatch| {
            let state = producers.get(batch.producer).filter(|state| state.epoch == batch.epoch);
            let last = state.and_then(|state| state.batches.last());
            last.is_some_and(|last| !is_before(last.last_sequence, batch.sequence))
        };
        let refused = self.of(replica, ProducerId(0)..=ProducerId(i64::MAX)).map(|(batch, _)| batch);
        let settled = refused.filter(was_appended).cloned().collect();
        RefusedBatches::settle(effects, settled);
    }

    pub(crate) fn forget(&mut self, batches: &[RefusedBatch]) {
        for batch in batches {
            if let Some(refusal) = self.batches.remove(batch) {
                self.by_age.remove(&refusal);
            }
        }
    }

    /// Frees the memory of some refusals that count no more.
    pub(crate) fn expire(&mut self, now: Monotonic) {
        for _ in 0..REFUSED_BATCHES_A_MESSAGE {
            if self.by_age.first_key_value().is_none_or(|((at, _), _)| now.since(*at) < REMEMBERED_FOR) {
                return;
            }
            self.forget_oldest();
        }
    }

    /// Has all cores forget the batches, this one included.
    fn settle(effects: &mut Effects, batches: Vec<RefusedBatch>) {
        for some in batches.chunks(REFUSED_BATCHES_A_MESSAGE) {
            effects.notify(PartitionNotice::RefusalsSettled(some.into()));
        }
    }

    fn forget_oldest(&mut self) {
        if let Some((_, batch)) = self.by_age.pop_first() {
            self.batches.remove(&batch);
        }
    }

    /// The refusals of these producers for the partition, under the name or the id of its topic.
    fn of(
        &self,
        replica: &Replica,
        producers: RangeInclusive<ProducerId>,
    ) -> impl Iterator<Item = (&RefusedBatch, &Refusal)> {
        let PartitionId { topic, index: partition } = replica.id();
        let topics = || [RefusedTopic::Name(Arc::clone(replica.topic_name())), RefusedTopic::Id(topic)];
        (!self.batches.is_empty()).then(topics).into_iter().flatten().flat_map(move |topic| {
            let lowest = RefusedBatch {
                topic: topic.clone(),
                partition,
                producer: *producers.start(),
                epoch: ProducerEpoch(i16::MIN),
                sequence: Sequence(i32::MIN),
            };
            let highest = RefusedBatch {
                topic,
                partition,
                producer: *producers.end(),
                epoch: ProducerEpoch(i16::MAX),
                sequence: Sequence(i32::MAX),
            };
            self.batches.range(lowest..=highest)
        })
    }
}

pub(crate) fn refused_batch(partition: PartitionId, stamp: &ProducerStamp) -> RefusedBatch {
    RefusedBatch {
        topic: RefusedTopic::Id(partition.topic),
        partition: partition.index,
        producer: stamp.id,
        epoch: stamp.epoch,
        sequence: stamp.base_sequence,
    }
}

/// Whether a producer uses `one` before `other`. After 2^31-1 comes 0, so the shorter way round counts.
fn is_before(one: Sequence, other: Sequence) -> bool {
    (1..1 << 30).contains(&(other.0.wrapping_sub(one.0) & i32::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_sequence_comes_before_zero() {
        let before = |one, other| is_before(Sequence(one), Sequence(other));
        assert!(before(0, 1) && before(i32::MAX, 0) && before(i32::MAX - 5, 7));
        assert!(!before(1, 1) && !before(1, 0) && !before(0, i32::MAX));
    }
}
