//! Counts the bytes between two offsets near the end of a log. A waiting fetch learns from this count how many bytes it
//! could read, without a look at the batches.

use base::Offset;
use std::collections::VecDeque;

/// Appends that are remembered. If there are more, every second one is forgotten, and counts become a little too low.
const APPENDS_MAX: usize = 4096;

/// The number of bytes that this run of the node has appended up to each offset. Offsets that all readers have passed
/// are forgotten.
#[derive(Debug, Default)]
pub(crate) struct ByteCount {
    /// The end and the count of each append before the newest one.
    appends: VecDeque<(Offset, u64)>,
    /// The end of the newest append. Its count is `total`. Usually only one append is remembered, so `appends` stays empty.
    newest: Option<Offset>,
    /// The count at the last forgotten offset.
    floor: u64,
    total: u64,
}

impl ByteCount {
    #[inline]
    pub(crate) fn append(&mut self, end: Offset, bytes: usize) {
        if let Some(before) = self.newest.replace(end) {
            if self.appends.len() >= APPENDS_MAX {
                self.forget_every_second();
            }
            self.appends.push_back((before, self.total));
        }
        self.total += bytes as u64;
    }

    fn forget_every_second(&mut self) {
        let mut keep = false;
        self.appends.retain(|_| {
            keep = !keep;
            !keep
        });
    }

    /// Forgets offsets up to this one, for which nobody will ask again.
    pub(crate) fn forget_below(&mut self, offset: Offset) {
        if self.newest.take_if(|end| *end <= offset).is_some() {
            self.floor = self.total;
            return self.appends.clear();
        }
        while let Some((_, count)) = self.appends.front().copied().filter(|(end, _)| *end <= offset) {
            self.floor = count;
            self.appends.pop_front();
        }
    }

    /// The count at `offset`. The difference of two counts is the number of bytes between their offsets.
    pub(crate) fn at(&self, offset: Offset) -> u64 {
        if self.newest.is_some_and(|end| end <= offset) {
            return self.total;
        }
        let after = self.appends.partition_point(|(end, _)| *end <= offset);
        after.checked_sub(1).and_then(|index| self.appends.get(index)).map_or(self.floor, |(_, count)| *count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_between_offsets_are_counted() {
        let mut count = ByteCount::default();
        for end in 1..=10 {
            count.append(Offset(end), 100);
        }
        assert_eq!(count.at(Offset(10)) - count.at(Offset(4)), 600);
        count.forget_below(Offset(4));
        assert_eq!(count.at(Offset(10)) - count.at(Offset(4)), 600);
        assert_eq!(count.at(Offset(9)), 900);
        assert_eq!(count.appends.len(), 5);
        count.forget_below(Offset(10));
        count.append(Offset(12), 50);
        assert_eq!([10, 11, 12].map(|offset| count.at(Offset(offset))), [1000, 1000, 1050]);
        assert!(count.appends.is_empty());
    }

    #[test]
    fn memory_is_bounded() {
        let mut count = ByteCount::default();
        for end in 1..=100_000 {
            count.append(Offset(end), 1);
        }
        assert!(count.appends.len() <= APPENDS_MAX);
        assert_eq!(count.at(Offset(100_000)), 100_000);
    }
}
