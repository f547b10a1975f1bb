//! Chooses the records of a response that one core reads next, and puts them into their places.
//!
//! A response about many partitions has a few records for each, between other bytes and the records of other cores. One
//! read covers the records of one core in a whole window, so that a partition costs no round trip of its own.

use crate::connection::response_part::ResponsePart;
use crate::limits::{ITEMS_ON_THE_LOOP_MAX, WINDOW_RANGES_MAX};
use arena::BufferRef;
use handoff::StoredRange;
use std::collections::VecDeque;

/// Ranges of one core, from which at most `bytes_max` bytes are read at once.
#[derive(Debug)]
pub struct RecordsToRead {
    pub ranges: Vec<StoredRange>,
    pub bytes_max: u32,
}

/// The parts of a response that lie between the ranges of a read, each with the bytes of the ranges before it.
#[derive(Debug, Default)]
pub struct PartsBetween(Vec<(usize, ResponsePart)>);

/// Takes the ranges of one core out of the first `window` bytes of `parts`, which begin with such a range. What is read
/// of them lies within these bytes, so the reads of all cores together keep one window in memory.
pub fn take_ranges(parts: &mut VecDeque<ResponsePart>, window: u32) -> (RecordsToRead, PartsBetween) {
    let Some(ResponsePart::Stored(StoredRange { owner, .. })) = parts.front().cloned() else {
        panic!("records are read when they are next")
    };
    let is_wanted = |part: &ResponsePart| matches!(part, ResponsePart::Stored(range) if range.owner == owner);
    let mut end = 0;
    let in_window = parts.iter().take(ITEMS_ON_THE_LOOP_MAX).take_while(|part| {
        let start = end;
        end += part.len();
        start < window as usize
    });
    let wanted = in_window.enumerate().filter(|(_, part)| is_wanted(part));
    let (last, _) = wanted.take(WINDOW_RANGES_MAX).last().expect("the first part is wanted");
    let mut read = RecordsToRead { ranges: Vec::with_capacity(WINDOW_RANGES_MAX.min(last + 1)), bytes_max: window };
    let mut between = PartsBetween::default();
    let mut bytes = 0;
    for part in parts.drain(..=last) {
        match part {
            ResponsePart::Stored(range) if range.owner == owner => {
                bytes += range.length as usize;
                read.ranges.push(range);
            }
            other => {
                read.bytes_max -= other.len() as u32;
                between.0.push((bytes, other));
            }
        }
    }
    (read, between)
}

impl PartsBetween {
    /// Returns to the front of `parts` what `take_ranges` took: the records that were read, the ranges that are still
    /// to be read after them, and the parts between these.
    pub fn put_back(
        self,
        parts: &mut VecDeque<ResponsePart>,
        read: Vec<(BufferRef, StoredRange)>,
        rest: Vec<StoredRange>,
    ) {
        let read = read.into_iter().map(|(bytes, stored)| ResponsePart::Cached(bytes, stored));
        let mut between = self.0.into_iter().peekable();
        let mut front = Vec::with_capacity(read.len() + rest.len() + between.len());
        let mut bytes = 0;
        for records in read.chain(rest.into_iter().map(ResponsePart::Stored)) {
            bytes += records.len();
            front.push(records);
            while let Some((before, part)) = between.next_if(|(before, _)| *before <= bytes) {
                debug_assert_eq!(before, bytes, "a core does not join the ranges of a read");
                front.push(part);
            }
        }
        assert!(between.next().is_none(), "a core answers for all bytes of a read");
        front.into_iter().rev().for_each(|part| parts.push_front(part));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::{CoreId, PartitionId};

    fn range(owner: u16, length: u32) -> StoredRange {
        StoredRange { owner: CoreId(owner), partition: PartitionId::default(), length, location: [0; 6] }
    }

    fn buffer(length: usize) -> BufferRef {
        BufferRef::from_vec(vec![0; length])
    }

    #[test]
    fn one_read_has_the_records_of_one_core_in_a_window() {
        let stored = |owner, length| ResponsePart::Stored(range(owner, length));
        let head = ResponsePart::Bytes(buffer(5));
        let mut parts = VecDeque::from([stored(0, 10), head, stored(1, 20), stored(0, 90), stored(0, 30)]);
        let (read, between) = take_ranges(&mut parts, 100);
        assert_eq!((read.ranges, read.bytes_max), (vec![range(0, 10), range(0, 90)], 75));
        between.put_back(&mut parts, vec![(buffer(10), range(0, 10)), (buffer(65), range(0, 65))], vec![range(0, 25)]);
        let kinds = parts.iter().map(|part| (part.len(), matches!(part, ResponsePart::Stored(_))));
        let expected = [(10, false), (5, false), (20, true), (65, false), (25, true), (30, true)];
        assert_eq!(kinds.collect::<Vec<_>>(), expected);
    }
}
