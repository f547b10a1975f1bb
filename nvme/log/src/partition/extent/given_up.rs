//! The sorted ranges of an extent that an operator has given up, because they cannot be read.

use super::Extent;
use super::index::IndexWrite;
use base::Offset;
use nvme_format::blob::GivenUp;

impl Extent {
    /// Returns whether the byte at `position` was given up.
    pub fn is_given_up(&self, position: u64) -> bool {
        self.given_up_at(position).is_some()
    }

    /// Returns the range that was given up with the byte at `position`.
    pub fn given_up_at(&self, position: u64) -> Option<&GivenUp> {
        find(&self.state.given_up, position)
    }

    /// A truncation has ended the log at `end`. The offsets from there on will belong to new records.
    pub fn end_given_up_at(&mut self, end: Offset) {
        if let Some(last) = self.state.given_up.last_mut() {
            last.next = last.next.min(end);
        }
    }

    /// Returns whether all bytes were given up.
    pub fn is_lost(&self) -> bool {
        self.state.given_up.first().is_some_and(|range| range.from == 0 && u64::from(range.to) == self.state.len)
    }

    /// Gives up ranges that cannot be read.
    pub fn give_up(&mut self, ranges: &[GivenUp]) {
        for range in ranges.iter().filter(|range| u64::from(range.to) <= self.state.len) {
            add(&mut self.state.given_up, *range);
        }
        self.forget_lost_index();
    }

    /// The index of a lost extent is not needed. It may be the reason for the loss, so nothing must try to read it.
    pub(super) fn forget_lost_index(&mut self) {
        if self.state.sealed && self.is_lost() {
            self.state.entries.clear();
            self.state.index = None;
            self.index_write = IndexWrite::NoRoom;
        }
    }
}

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
