//! Compares the leader epochs of a segment with those of a replica's log.

use base::{LeaderEpoch, Offset};
use tier_link::{EpochOffset, Lineage, RemoteSegment};

/// The epochs that begin at or before `offset`, and the later ones.
fn split(epochs: &[EpochOffset], offset: Offset) -> (&[EpochOffset], &[EpochOffset]) {
    epochs.split_at(epochs.partition_point(|entry| entry.offset <= offset))
}

pub(crate) fn epoch_at(epochs: &[EpochOffset], offset: Offset) -> Option<LeaderEpoch> {
    split(epochs, offset).0.last().map(|entry| entry.epoch)
}

/// Up to where the segment has the records of the lineage, from `offset` on. `None` if it differs at `offset`.
pub(crate) fn common_end(segment: &RemoteSegment, lineage: &Lineage, offset: Offset) -> Option<Offset> {
    let end = segment.end.min(lineage.end);
    let (Some(remote), Some(local)) = (segment.epochs.first(), lineage.epochs.first()) else {
        return (offset < end).then_some(end);
    };
    // Either list may begin at a later log start. Logs that agree on one record also agree on all earlier ones.
    let mut at = offset.max(remote.offset).max(local.offset);
    let mut common = offset;
    while common < end && epoch_at(&segment.epochs, at) == epoch_at(&lineage.epochs, at) {
        let next_change = |epochs| split(epochs, at).1.first().map_or(end, |entry| entry.offset);
        at = next_change(&segment.epochs).min(next_change(&lineage.epochs)).min(end);
        common = at;
    }
    (offset < common).then_some(common)
}
