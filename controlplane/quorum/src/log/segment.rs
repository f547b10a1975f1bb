//! One segment of the log: its size, and its two sparse indexes in Kafka's format.

use crate::records::BatchInfo;
use crate::storage::disk::{FileName, Step};
use base::{Offset, WallMillis};
use bytes::{BufMut, Bytes, BytesMut};

/// Kafka's index.interval.bytes: at most one index entry per this many bytes of log.
const INDEX_INTERVAL: u64 = 4096;
/// The most entries of an offset index: Kafka's segment.index.bytes, divided by 8 bytes for an entry.
const INDEX_ENTRIES_MAX: usize = 10 * 1024 * 1024 / 8;

/// An entry of the offset index: the last offset of a batch, and where the batch begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct IndexEntry {
    last: Offset,
    position: u32,
}

/// An entry of the time index: a timestamp, and the last offset of the batch that has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct TimeEntry {
    at: WallMillis,
    last: Offset,
}

#[derive(Clone, Debug)]
pub(crate) struct Segment {
    base: Offset,
    size: u64,
    index: Vec<IndexEntry>,
    times: Vec<TimeEntry>,
    /// Bytes appended after the batch of the last index entry, including that batch.
    since_entry: u64,
    /// The highest timestamp of the segment.
    latest: Option<TimeEntry>,
    first_time: Option<WallMillis>,
}

impl Segment {
    pub(crate) fn new(base: Offset) -> Segment {
        Segment { base, size: 0, index: Vec::new(), times: Vec::new(), since_entry: 0, latest: None, first_time: None }
    }

    /// The offset of the first record. The files are named after it.
    pub(crate) fn base(&self) -> Offset {
        self.base
    }

    /// Bytes of the `.log` file.
    pub(crate) fn size(&self) -> u64 {
        self.size
    }

    /// Whether the batch has to go into a new segment: this one would get too large, it is too old by the timestamps of
    /// its batches, or the batch's offset does not fit into the 32 bits of an index entry.
    pub(crate) fn is_full_for(&self, batch: &BatchInfo, size_max: u64, age_max_ms: i64) -> bool {
        if self.size == 0 {
            return false;
        }
        let age = self.first_time.map_or(0, |first| batch.max_time.0.saturating_sub(first.0));
        self.size + u64::from(batch.size) > size_max
            || age > age_max_ms
            || self.index.len() >= INDEX_ENTRIES_MAX
            || batch.last.0 - self.base.0 > i64::from(i32::MAX)
    }

    /// Adds a batch at the end. The indexes get an entry for the first batch after `INDEX_INTERVAL` bytes. Returns the
    /// steps that write these entries.
    pub(crate) fn push(&mut self, batch: &BatchInfo) -> Vec<Step> {
        let mut steps = Vec::new();
        self.first_time.get_or_insert(batch.max_time);
        if self.latest.is_none_or(|latest| batch.max_time > latest.at) {
            self.latest = Some(TimeEntry { at: batch.max_time, last: batch.last });
        }
        if self.since_entry > INDEX_INTERVAL {
            let position = u32::try_from(self.size).expect("a segment is at most 2 GiB");
            let entry = IndexEntry { last: batch.last, position };
            let (file, position) = (FileName::Index(self.base), self.index.len() as u64 * 8);
            steps.push(Step::Write { file, position, bytes: self.encode_entry(entry) });
            self.index.push(entry);
            steps.extend(self.index_time());
            self.since_entry = 0;
        }
        self.size += u64::from(batch.size);
        self.since_entry += u64::from(batch.size);
        steps
    }

    /// Adds the highest timestamp to the time index, and returns the step that writes the entry. A segment that ends
    /// needs this entry, too.
    pub(crate) fn index_time(&mut self) -> Option<Step> {
        let latest = self.latest?;
        if self.times.last().is_some_and(|t| t.at >= latest.at) {
            return None;
        }
        let (file, position) = (FileName::TimeIndex(self.base), self.times.len() as u64 * 12);
        self.times.push(latest);
        Some(Step::Write { file, position, bytes: self.encode_time(latest) })
    }

    fn relative(&self, offset: Offset) -> i32 {
        i32::try_from(offset.0 - self.base.0).expect("a segment spans fewer than 2^31 offsets")
    }

    fn encode_entry(&self, entry: IndexEntry) -> Bytes {
        let mut out = BytesMut::with_capacity(8);
        out.put_i32(self.relative(entry.last));
        out.put_u32(entry.position);
        out.freeze()
    }

    fn encode_time(&self, entry: TimeEntry) -> Bytes {
        let mut out = BytesMut::with_capacity(12);
        out.put_i64(entry.at.0);
        out.put_i32(self.relative(entry.last));
        out.freeze()
    }

    /// The whole `.index` file.
    pub(crate) fn encode_index(&self) -> Bytes {
        self.index.iter().flat_map(|e| self.encode_entry(*e)).collect()
    }

    /// The whole `.timeindex` file.
    pub(crate) fn encode_times(&self) -> Bytes {
        self.times.iter().flat_map(|t| self.encode_time(*t)).collect()
    }

    /// A position at or before the batch that holds `offset`: the start of an indexed batch, or of the segment.
    pub(crate) fn position_before(&self, offset: Offset) -> u64 {
        // An entry has the last offset of its batch. So the batch of the first entry that is not below `offset` may
        // begin after it. The batch of the entry before always ends before it.
        let at = self.index.partition_point(|e| e.last < offset);
        at.checked_sub(1).map_or(0, |i| u64::from(self.index[i].position))
    }

    /// Cuts the segment and its indexes before the batch that begins with offset `end`, at `position` of the log file.
    pub(crate) fn truncate(&mut self, position: u64, end: Offset) {
        assert!(position <= self.size, "a cut lies inside the segment");
        self.size = position;
        self.index.retain(|e| e.last < end);
        self.times.retain(|t| t.last < end);
        self.since_entry = position - self.index.last().map_or(0, |e| u64::from(e.position));
        if self.latest.is_some_and(|latest| latest.last >= end) {
            // The timestamps of the batches since the last index entry are not known here, so the entry stands for
            // them.
            self.latest = self.times.last().copied();
        }
        if position == 0 {
            self.first_time = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::LeaderEpoch;

    fn batch(base: i64, last: i64, size: u32) -> BatchInfo {
        BatchInfo { base: Offset(base), last: Offset(last), epoch: LeaderEpoch(1), max_time: WallMillis(base), size }
    }

    #[test]
    fn index_entries_are_more_than_an_interval_apart() {
        let mut segment = Segment::new(Offset(0));
        assert_eq!(segment.push(&batch(0, 9, 4096)), []);
        assert_eq!(segment.push(&batch(10, 19, 1)), [], "4096 is not more than 4096");
        let entry = |file, bytes: &'static [u8]| Step::Write { file, position: 0, bytes: Bytes::from_static(bytes) };
        let offset = entry(FileName::Index(Offset(0)), &[0, 0, 0, 29, 0, 0, 0x10, 0x01]);
        let time = entry(FileName::TimeIndex(Offset(0)), &[0, 0, 0, 0, 0, 0, 0, 20, 0, 0, 0, 29]);
        assert_eq!(segment.push(&batch(20, 29, 100)), [offset, time]);
        assert_eq!(segment.position_before(Offset(29)), 0);
        assert_eq!(segment.position_before(Offset(30)), 4097);
        segment.truncate(4097, Offset(20));
        assert_eq!(segment.encode_index().len(), 0);
        assert_eq!(segment.size, 4097);
        assert!(!segment.push(&batch(20, 20, 10)).is_empty());
    }

    #[test]
    fn a_segment_is_full_by_size_age_and_offset_range() {
        let mut segment = Segment::new(Offset(0));
        let full = |s: &Segment, b: &BatchInfo| s.is_full_for(b, 1000, 50);
        assert!(!full(&segment, &batch(0, 0, 5000)), "an empty segment takes any batch");
        segment.push(&batch(0, 0, 600));
        assert!(!full(&segment, &batch(1, 1, 400)));
        assert!(full(&segment, &batch(1, 1, 401)));
        assert!(!full(&segment, &batch(50, 50, 1)));
        assert!(full(&segment, &batch(51, 51, 1)));
        assert!(segment.is_full_for(&batch(1 << 31, 1 << 31, 1), 1000, i64::MAX));
    }
}
