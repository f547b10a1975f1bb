//! Finds where the log of a reader diverges from this one, by their leader epochs (KIP-101, KIP-595). `Replica` checks
//! the leader epoch of a request.

use base::{LeaderEpoch, Offset};
use nvme_log::EpochStart;
use std::collections::VecDeque;

/// The largest epoch of this log that is not above `asked`, and its end offset. None if `asked` is newer than all
/// epochs of this log. An epoch that is older than all of them ends where the first one starts.
pub(crate) fn end_of(
    starts: &VecDeque<EpochStart>,
    log_end: Offset,
    asked: LeaderEpoch,
) -> Option<(LeaderEpoch, Offset)> {
    let next = starts.partition_point(|start| start.epoch <= asked);
    match (next.checked_sub(1).and_then(|index| starts.get(index)), starts.get(next)) {
        (Some(last), None) => (last.epoch == asked).then_some((asked, log_end)),
        (Some(found), Some(next)) => Some((found.epoch, next.offset)),
        (None, Some(first)) => Some((asked, first.offset)),
        (None, None) => None,
    }
}

/// Whether the log of a reader is a part of this log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Continuity {
    Continues,
    /// The reader has other records than this log from this offset on, which is the end of this epoch.
    Diverges(LeaderEpoch, Offset),
    /// The reader knows a newer epoch than this log.
    Unknown,
}

/// `last_fetched` is the epoch of the reader's last record, and `offset` the offset after that record.
pub(crate) fn continuity(
    starts: &VecDeque<EpochStart>,
    log_end: Offset,
    last_fetched: LeaderEpoch,
    offset: Offset,
) -> Continuity {
    match end_of(starts, log_end, last_fetched) {
        None => Continuity::Unknown,
        Some((epoch, end)) if epoch < last_fetched || end < offset => Continuity::Diverges(epoch, end),
        Some(_) => Continuity::Continues,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn starts() -> VecDeque<EpochStart> {
        [(1, 0), (3, 10), (4, 20)]
            .map(|(epoch, offset)| EpochStart { epoch: LeaderEpoch(epoch), offset: Offset(offset) })
            .into()
    }

    #[test]
    fn an_epoch_ends_where_the_next_one_starts() {
        let end = |epoch| end_of(&starts(), Offset(25), LeaderEpoch(epoch)).map(|(e, o)| (e.0, o.0));
        assert_eq!(
            [0, 1, 2, 3, 4, 5].map(end),
            [Some((0, 0)), Some((1, 10)), Some((1, 10)), Some((3, 20)), Some((4, 25)), None]
        );
        assert_eq!(end_of(&VecDeque::new(), Offset(3), LeaderEpoch(0)), None);
    }

    #[test]
    fn a_reader_diverges_if_its_epoch_ended_earlier_here() {
        let at = |epoch, offset| continuity(&starts(), Offset(25), LeaderEpoch(epoch), Offset(offset));
        assert_eq!(at(4, 25), Continuity::Continues);
        assert_eq!(at(3, 20), Continuity::Continues);
        assert_eq!(at(3, 21), Continuity::Diverges(LeaderEpoch(3), Offset(20)));
        assert_eq!(at(2, 10), Continuity::Diverges(LeaderEpoch(1), Offset(10)));
        assert_eq!(at(5, 25), Continuity::Unknown);
    }
}
