//! Converts between a log's producers and the entries of Kafka's snapshot, which keeps only the last batch of each.

use base::{Offset, WallMillis};
use nvme_log::{ProducerBatch, ProducerState};
use tier_link::{SnapshotBatch, SnapshotProducer};

pub(crate) fn to_snapshot(state: &ProducerState) -> SnapshotProducer {
    let last_batch = state.batches.last().map(|batch| SnapshotBatch {
        last_sequence: batch.last_sequence,
        last_offset: batch.last_offset,
        offset_delta: (batch.last_offset.0 - batch.base_offset.0) as i32,
    });
    SnapshotProducer {
        id: state.id,
        epoch: state.epoch,
        last_batch,
        last_timestamp: state.last_timestamp.0,
        coordinator_epoch: state.coordinator_epoch,
        transaction: state.transaction,
    }
}

/// `None` if no log that ends at `end` can have this producer.
pub(crate) fn from_snapshot(producer: &SnapshotProducer, end: Offset) -> Option<ProducerState> {
    let offsets = Offset::ZERO..end;
    if producer.id.0 < 0 || producer.transaction.is_some_and(|first| !offsets.contains(&first)) {
        return None;
    }
    let mut state = ProducerState {
        id: producer.id,
        epoch: producer.epoch,
        coordinator_epoch: producer.coordinator_epoch,
        last_timestamp: WallMillis(producer.last_timestamp),
        // The snapshot does not say where the last transaction marker lies.
        last_offset: Offset(end.0 - 1),
        transaction: producer.transaction,
        batches: Default::default(),
    };
    if let Some(SnapshotBatch { last_sequence, last_offset, offset_delta }) = producer.last_batch {
        if !offsets.contains(&last_offset) || !(0..=last_offset.0).contains(&offset_delta.into()) {
            return None;
        }
        state.batches.push(ProducerBatch {
            first_sequence: last_sequence.plus(offset_delta.unsigned_abs().wrapping_neg()),
            last_sequence,
            base_offset: Offset(last_offset.0 - i64::from(offset_delta)),
            last_offset,
            timestamp: state.last_timestamp,
        });
    }
    Some(state)
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::{ProducerEpoch, ProducerId, Sequence};

    #[test]
    fn a_batch_whose_sequences_wrap_is_restored_unless_it_lies_after_the_end() {
        let producer = SnapshotProducer {
            id: ProducerId(7),
            epoch: ProducerEpoch(2),
            last_batch: Some(SnapshotBatch { last_sequence: Sequence(1), last_offset: Offset(9), offset_delta: 3 }),
            last_timestamp: 55,
            coordinator_epoch: 4,
            transaction: Some(Offset(2)),
        };
        let state = from_snapshot(&producer, Offset(10)).unwrap();
        assert_eq!(state.batches[0].first_sequence, Sequence(i32::MAX - 1));
        assert_eq!(to_snapshot(&state), producer);
        assert_eq!(from_snapshot(&producer, Offset(9)), None);
    }
}
