//! The sorted ranges of an extent that an operator has given up, because they cannot be read.

use nvme_format::blob::GivenUp;

pub(super) fn find(ranges: &[GivenUp], position: u64) -> Option<&GivenUp> {
    let index = ranges.partition_point(|range| u64::from(range.to) <= position);
    ranges.get(index).filter(|range| u64::from(range.from) <= position)
}

/// Joins the range with those that it overlaps.
pub(super) fn add(ranges: &mut Vec<GivenUp>, range: GivenUp) {
    let index = ranges.partition_point(|other| other.to <= range.from);
    let end = ranges.partition_point(|other| other.from < range.to).max(index);
    let mut whole = range;
    for other in ranges.drain(index..end) {
        whole.from = whole.from.min(other.from);
        whole.to = whole.to.max(other.to);
        whole.first = whole.first.min(other.first);
        whole.next = whole.next.max(other.next);
    }
    ranges.insert(index, whole);
}
