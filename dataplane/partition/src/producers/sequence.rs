//! Checks the sequence numbers of an idempotent producer (dataplane/README.md rule 11).

use base::{Offset, ProducerEpoch, Sequence, WallMillis};
use batch::header::ProducerStamp;
use nvme_log::ProducerState;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Append,
    /// The batch is in the log already. These are the offsets and the timestamp of the original.
    Duplicate {
        base: Offset,
        last: Offset,
        timestamp: WallMillis,
    },
    StaleEpoch {
        current: ProducerEpoch,
    },
    /// The first batch of a new producer epoch must have sequence 0.
    NewEpochNotAtZero,
    /// The first batch of a producer comes after one with this sequence, which the node has just refused.
    Overtakes {
        refused: Sequence,
    },
    /// `last` is the last sequence in the log. None if the last record of the producer epoch is a transaction marker.
    OutOfOrder {
        last: Option<Sequence>,
    },
}

/// Checks a batch against the last batches of its producer.
///
/// If nothing is known of the producer, its state may have expired, or the topic may have been created again. So any
/// first sequence is accepted, unless `overtaken` names the sequence of an earlier batch that the producer will send
/// again. That batch would be refused for good after this one (KAFKA-15591).
pub(crate) fn judge(
    known: Option<&ProducerState>,
    batch: &ProducerStamp,
    overtaken: impl FnOnce() -> Option<Sequence>,
) -> Verdict {
    let Some(known) = known else {
        return overtaken().map_or(Verdict::Append, |refused| Verdict::Overtakes { refused });
    };
    if known.epoch == batch.epoch {
        let same = |kept: &&nvme_log::ProducerBatch| {
            kept.first_sequence == batch.base_sequence && kept.last_sequence == batch.last_sequence
        };
        if let Some(kept) = known.batches.iter().find(same) {
            return Verdict::Duplicate { base: kept.base_offset, last: kept.last_offset, timestamp: kept.timestamp };
        }
    }
    if batch.epoch < known.epoch {
        return Verdict::StaleEpoch { current: known.epoch };
    }
    if batch.epoch > known.epoch {
        return if batch.base_sequence == Sequence(0) { Verdict::Append } else { Verdict::NewEpochNotAtZero };
    }
    let last = known.batches.last().map(|kept| kept.last_sequence);
    let next = last.map_or(Sequence(0), |last| last.plus(1));
    if batch.base_sequence == next { Verdict::Append } else { Verdict::OutOfOrder { last } }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::ProducerId;
    use nvme_log::ProducerBatch;

    fn judge_known(known: &ProducerState, batch: &ProducerStamp) -> Verdict {
        judge(Some(known), batch, || panic!("a known producer costs no search among the refusals"))
    }

    fn stamp(epoch: i16, first: i32, last: i32) -> ProducerStamp {
        ProducerStamp {
            id: ProducerId(7),
            epoch: ProducerEpoch(epoch),
            base_sequence: Sequence(first),
            last_sequence: Sequence(last),
        }
    }

    fn state(epoch: i16, ranges: &[(i32, i32)]) -> ProducerState {
        let batches = ranges.iter().enumerate().map(|(i, (first, last))| ProducerBatch {
            first_sequence: Sequence(*first),
            last_sequence: Sequence(*last),
            base_offset: Offset(100 * i as i64),
            last_offset: Offset(100 * i as i64 + 9),
            timestamp: WallMillis(i as i64),
        });
        ProducerState {
            id: ProducerId(7),
            epoch: ProducerEpoch(epoch),
            coordinator_epoch: -1,
            last_timestamp: WallMillis(0),
            last_offset: Offset(0),
            transaction: None,
            batches: batches.collect(),
        }
    }

    #[test]
    fn batches_are_checked_against_the_last_ones_of_their_producer() {
        let known = state(3, &[(0, 4), (5, 5), (6, 9)]);
        let duplicate =
            |i: i64| Verdict::Duplicate { base: Offset(100 * i), last: Offset(100 * i + 9), timestamp: WallMillis(i) };
        let out = |last| Verdict::OutOfOrder { last: Some(Sequence(last)) };
        let cases = [
            (stamp(3, 10, 12), Verdict::Append),
            (stamp(3, 6, 9), duplicate(2)),
            (stamp(3, 0, 4), duplicate(0)),
            (stamp(3, 0, 3), out(9)),
            (stamp(3, 11, 11), out(9)),
            (stamp(3, 6, 8), out(9)),
            (stamp(2, 10, 12), Verdict::StaleEpoch { current: ProducerEpoch(3) }),
            // Only a batch of the present producer epoch can be a duplicate.
            (stamp(2, 6, 9), Verdict::StaleEpoch { current: ProducerEpoch(3) }),
            (stamp(4, 0, 0), Verdict::Append),
            (stamp(4, 10, 10), Verdict::NewEpochNotAtZero),
        ];
        for (batch, verdict) in cases {
            assert_eq!(judge_known(&known, &batch), verdict, "{batch:?}");
        }
    }

    #[test]
    fn the_first_sequence_of_an_unknown_producer_is_free_unless_it_overtakes_a_refused_batch() {
        assert_eq!(judge(None, &stamp(0, 55, 60), || None), Verdict::Append);
        let refused = Sequence(50);
        assert_eq!(judge(None, &stamp(0, 55, 60), || Some(refused)), Verdict::Overtakes { refused });
    }

    #[test]
    fn the_largest_sequence_is_followed_by_zero() {
        let wraps = state(0, &[(i32::MAX - 1, i32::MAX)]);
        assert_eq!(judge_known(&wraps, &stamp(0, 0, 3)), Verdict::Append);
        let over = state(0, &[(i32::MAX - 1, 1)]);
        assert_eq!(judge_known(&over, &stamp(0, 2, 2)), Verdict::Append);
        assert_eq!(judge_known(&state(1, &[]), &stamp(1, 0, 0)), Verdict::Append);
        assert_eq!(judge_known(&state(1, &[]), &stamp(1, 4, 4)), Verdict::OutOfOrder { last: None });
    }
}
