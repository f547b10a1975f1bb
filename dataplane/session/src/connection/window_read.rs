//! Chooses the records of a response that one core reads next, and puts them into their places.
//!
//! A response about many partitions has a few records for each, between other bytes and the records of other cores. One
//! read covers the records of one core in a whole window, so that a partition costs no round trip of its own.

use crate::connection::response_part::ResponsePart;
use crate::limits::{ITEMS_ON_THE_LOOP_MAX, SPARE_PARTS_BYTES, WINDOW_RANGES_MAX};
use arena::{Arena, Parcel};
use handoff::{SpareLists, StoredRange, WindowRead};
use std::collections::VecDeque;

/// Ranges of one core, from which at most `bytes_max` bytes are read at once.
#[derive(Debug)]
pub struct RecordsToRead {
    pub ranges: Vec<StoredRange>,
    pub bytes_max: u32,
}

/// The emptied lists of a core's earlier reads. With them, a read of records in memory allocates nothing.
#[derive(Debug, Default)]
pub struct WindowLists {
    ranges: SpareLists<StoredRange>,
    between: SpareLists<(usize, ResponsePart)>,
    pub pieces: SpareLists<(Parcel, StoredRange), SPARE_PARTS_BYTES>,
}

/// The parts of a response that lie between the ranges of a read, each with the bytes of the ranges before it.
#[derive(Debug)]
pub struct PartsBetween(Vec<(usize, ResponsePart)>);

/// Takes the ranges of one core out of the first `window` bytes of `parts`, which begin with such a range. What is read
/// of them lies within these bytes, so the reads of all cores together keep one window in memory.
pub fn take_ranges(
    parts: &mut VecDeque<ResponsePart>,
    window: u32,
    lists: &mut WindowLists,
) -> (RecordsToRead, PartsBetween) {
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
    let mut read = RecordsToRead { ranges: lists.ranges.take(), bytes_max: window };
    let mut between = PartsBetween(lists.between.take());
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
        arena: &Arena,
        window: WindowRead,
        lists: &mut WindowLists,
    ) {
        let PartsBetween(mut between) = self;
        let WindowRead { mut pieces, mut rest } = window;
        let ranges = pieces.iter().map(|(_, range)| range).chain(&rest);
        let mut bytes: usize = ranges.map(|range| range.length as usize).sum();
        assert!(between.last().is_none_or(|(before, _)| *before <= bytes), "a core answers for all bytes of a read");
        let read = pieces.drain(..).map(|(parcel, range)| ResponsePart::Cached(arena.open(parcel), range));
        for records in read.chain(rest.drain(..).map(ResponsePart::Stored)).rev() {
            while let Some((before, part)) = between.pop_if(|(before, _)| *before >= bytes) {
                debug_assert_eq!(before, bytes, "a core does not join the ranges of a read");
                parts.push_front(part);
            }
            bytes -= records.len();
            parts.push_front(records);
        }
        assert!(between.is_empty(), "a read begins with records");
        lists.ranges.keep(rest);
        lists.between.keep(between);
        lists.pieces.keep(pieces);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use arena::BufferRef;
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
        let lists = &mut WindowLists::default();
        let (read, between) = take_ranges(&mut parts, 100, lists);
        assert_eq!((read.ranges, read.bytes_max), (vec![range(0, 10), range(0, 90)], 75));
        let pieces = [10, 65].map(|length| (buffer(length as usize).into_parcel(), range(0, length))).into();
        let window = WindowRead { pieces, rest: vec![range(0, 25)] };
        between.put_back(&mut parts, &Arena::heap(CoreId(0), 1 << 20), window, lists);
        let kinds = parts.iter().map(|part| (part.len(), matches!(part, ResponsePart::Stored(_))));
        let expected = [(10, false), (5, false), (20, true), (65, false), (25, true), (30, true)];
        assert_eq!(kinds.collect::<Vec<_>>(), expected);
    }
}
