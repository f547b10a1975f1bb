//! The segments of one part of a log: ranges of offsets, as in Kafka. In the appended part, a batch goes into the active
//! segment, which is the last one, or rolls a new one. Retention deletes whole segments.

use crate::config::{LogConfig, Tiering};
use crate::lists::chunked_list::ChunkedList;
use crate::lists::paged_list::PagedList;
use crate::lists::{Listing, PageSink, Paging};
use base::{Offset, Position, WallMillis};
use batch::{BatchHeader, NO_TIMESTAMP};
use nvme_format::blob::Segment;
use nvme_format::pages::{StateList, StatePage, encode_page};
use std::cmp::Reverse;
use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

const SEGMENTS_PER_PAGE: u64 = 2048;
const SEGMENTS_PER_PEAK: u64 = 1024;
/// Most segments that retention deletes from a log at once (dataplane/README.md rule 1).
pub const DELETED_AT_ONCE: usize = 1024;

/// There is always at least one segment.
#[derive(Clone, Debug)]
pub struct Segments {
    segments: PagedList<ChunkedList<Segment>>,
    /// They follow each other without gaps. None has the first or the active segment, because these two may change.
    peaks: VecDeque<Peak>,
    /// The active segment reaches its age limit this many milliseconds earlier.
    jitter: i64,
}

/// The largest timestamp of consecutive segments, so that a search need not look at each of them.
#[derive(Clone, Debug)]
struct Peak {
    /// The numbers of the segments in their list.
    numbers: Range<u64>,
    largest: (WallMillis, Offset),
}

/// Returns the largest of some timestamps, with the lowest offset that has it.
pub fn largest_of(times: impl Iterator<Item = (WallMillis, Offset)>) -> Option<(WallMillis, Offset)> {
    times.max_by_key(|(time, at)| (*time, Reverse(*at)))
}

pub fn empty_segment(base: Offset, position: u64) -> Segment {
    Segment {
        base,
        position: Position(position),
        largest_timestamp: NO_TIMESTAMP,
        offset_of_largest: base,
        rolls_from: None,
        modified: WallMillis(0),
    }
}

pub fn millis(duration: Duration) -> i64 {
    let whole = i64::try_from(duration.as_secs()).unwrap_or(i64::MAX).saturating_mul(1000);
    whole.saturating_add(duration.subsec_millis().into())
}

impl Default for Segments {
    fn default() -> Segments {
        Segments::new(Offset::ZERO, 0)
    }
}

impl Segments {
    /// Makes a log with one empty segment.
    pub fn new(base: Offset, position: u64) -> Segments {
        Segments { segments: PagedList::new([empty_segment(base, position)]), peaks: VecDeque::new(), jitter: 0 }
    }

    /// Returns `None` for an empty list. `pages` are all pages of the blob.
    pub fn from_blob(segments: Vec<Segment>, list: StateList, pages: &[StatePage]) -> Option<Segments> {
        segments.first()?;
        let mut this =
            Segments { segments: PagedList::from_blob(segments, list, pages), peaks: VecDeque::new(), jitter: 0 };
        this.update_peaks();
        Some(this)
    }

    pub fn len(&self) -> usize {
        self.segments.len()
    }

    pub fn first(&self) -> &Segment {
        &self.segments[0]
    }

    pub fn active(&self) -> &Segment {
        self.segments.back().expect("a log has a segment")
    }

    fn active_mut(&mut self) -> &mut Segment {
        self.segments.back_mut().expect("a log has a segment")
    }

    fn index_of(&self, offset: Offset) -> usize {
        if offset >= self.active().base {
            return self.segments.len() - 1;
        }
        self.segments.partition_point(|segment| segment.base <= offset).saturating_sub(1)
    }

    /// The number of segments from the one that holds this offset.
    pub fn count_from(&self, offset: Offset) -> usize {
        self.len() - self.index_of(offset)
    }

    /// The segment that holds an offset. For an offset below the first segment, that one.
    pub fn containing(&self, offset: Offset) -> &Segment {
        &self.segments[self.index_of(offset)]
    }

    /// The first segment whose base is this offset or a higher one.
    pub fn at_or_after(&self, offset: Offset) -> Option<&Segment> {
        self.segments.get(self.segments.partition_point(|segment| segment.base < offset))
    }

    /// The segments from the one that holds `from`, with their sizes as clients see them. The last one ends at the
    /// position `end`.
    pub fn with_sizes(&self, from: Offset, end: u64) -> impl Iterator<Item = (&Segment, u64)> + Clone {
        let first = self.index_of(from);
        let ends = self.segments.range(first + 1..self.len()).map(|next| next.position.0).chain([end]);
        self.segments.range(first..self.len()).zip(ends).map(|(segment, end)| (segment, end - segment.position.0))
    }

    /// Looks at the first segments whose largest timestamps lie below the offset `upper`. Returns the largest of these
    /// timestamps with its offset, and the next segment.
    pub fn largest_below(&self, upper: Offset) -> (Option<(WallMillis, Offset)>, Option<&Segment>) {
        let count = self.segments.partition_point(|segment| segment.offset_of_largest < upper);
        let first = self.segments.first_number();
        let end = first + count as u64;
        let peaks = self.peaks.range(..self.peaks.partition_point(|peak| peak.numbers.end <= end));
        let peaks_from = peaks.clone().next().map_or(end, |peak| peak.numbers.start);
        let peaks_until = peaks.clone().next_back().map_or(end, |peak| peak.numbers.end);
        let others = self.times(first..peaks_from).chain(self.times(peaks_until..end));
        (largest_of(peaks.map(|peak| peak.largest).chain(others)), self.segments.get(count))
    }

    /// The largest timestamps of the segments with these numbers.
    fn times(&self, numbers: Range<u64>) -> impl Iterator<Item = (WallMillis, Offset)> {
        self.segments.range(self.segments.indexes_of(numbers)).map(|it| (it.largest_timestamp, it.offset_of_largest))
    }

    /// Segments were added or removed.
    fn update_peaks(&mut self) {
        let inner = self.segments.inner();
        while self.peaks.pop_front_if(|peak| peak.numbers.start < inner.start).is_some() {}
        while self.peaks.pop_back_if(|peak| peak.numbers.end > inner.end).is_some() {}
        let mut start = self.peaks.back().map_or(inner.start, |last| last.numbers.end);
        while start + SEGMENTS_PER_PEAK <= inner.end {
            let numbers = start..start + SEGMENTS_PER_PEAK;
            let largest = largest_of(self.times(numbers.clone())).expect("a peak has segments");
            start = numbers.end;
            self.peaks.push_back(Peak { numbers, largest });
        }
    }

    /// Returns whether a batch at position `end` needs a new segment, by Kafka's rules.
    #[inline]
    pub fn rolls(&self, header: &BatchHeader, end: u64, config: &LogConfig) -> bool {
        let segment = self.active();
        let size = end - segment.position.0;
        if size == 0 {
            return false;
        }
        let by_size = size + u64::from(header.size) > config.segment_bytes;
        let by_age = match (config.segment_age, segment.rolls_from) {
            (Some(age), Some(from)) => {
                let passed = i128::from(header.max_timestamp.0) - i128::from(from.0);
                passed + i128::from(self.jitter) > age.as_millis() as i128
            }
            _ => false,
        };
        let relative = header.last_offset().0.saturating_sub(segment.base.0);
        by_size || by_age || i32::try_from(relative).is_err()
    }

    /// Adds a segment at the end. It replaces the last one if both have the same base.
    pub fn push(&mut self, segment: Segment) {
        let last = self.active_mut();
        assert!(last.base <= segment.base && last.position <= segment.position, "{segment:?} follows {last:?}");
        if last.base == segment.base {
            *last = segment
        } else {
            self.segments.push_back(segment)
        }
        self.update_peaks();
    }

    /// Sets how many milliseconds earlier than its age limit the active segment rolls.
    pub fn set_jitter(&mut self, jitter: i64) {
        self.jitter = jitter;
    }

    pub fn note_batch(&mut self, header: &BatchHeader, appended_at: WallMillis) {
        let segment = self.active_mut();
        note_in_segment(segment, header);
        segment.modified = appended_at;
    }

    /// Drops the segments that end at or below the new local start. The last segment always stays.
    pub fn delete_before(&mut self, local_start: Offset) {
        self.segments.drop_front(self.index_of(local_start));
        self.update_peaks();
    }

    /// The first segment loses its first batches. It begins at this offset and position now. `largest` is at least the
    /// largest timestamp of what remains, with its offset.
    pub fn split_first(&mut self, base: Offset, position: Position, largest: (WallMillis, Offset)) {
        let first = self.segments.front_mut().expect("a log has a segment");
        assert!(first.base < base && first.position <= position, "{first:?} cannot begin at {base}");
        first.base = base;
        first.position = position;
        if first.offset_of_largest < base {
            (first.largest_timestamp, first.offset_of_largest) = largest;
        }
    }

    /// Removes the offsets from `to` on. `largest` is the largest timestamp of what remains in the last segment, and
    /// its offset.
    pub fn truncate(&mut self, to: Offset, largest: (WallMillis, Offset)) {
        let kept = self.segments.partition_point(|segment| segment.base < to).max(1);
        let is_at_base = self.segments.get(kept).is_some_and(|removed| removed.base == to);
        self.segments.truncate(kept);
        self.update_peaks();
        let segment = self.active_mut();
        if to <= segment.base {
            *segment = empty_segment(segment.base, segment.position.0);
        } else if !is_at_base {
            // Otherwise the segment stays whole, and `largest` may be that of the removed one.
            (segment.largest_timestamp, segment.offset_of_largest) = largest;
        }
    }

    pub fn store_next(&mut self, sink: PageSink<'_>) -> Paging {
        self.segments.store_next(SEGMENTS_PER_PAGE, |items, at| Some(encode_page::<Segment>(items.range(at))), sink)
    }

    pub fn to_blob(&self, list: StateList, listing: Listing, pages: &mut Vec<StatePage>) -> Vec<Segment> {
        self.segments.to_blob(list, listing, pages, Clone::clone)
    }
}

/// What retention needs to know about a log beside its segments.
#[derive(Clone, Copy, Debug)]
pub struct LogEnd {
    pub size: u64,
    pub end: Offset,
    pub high_watermark: Offset,
}

/// Returns the log start that retention wants: after the segments that are too old or exceed the size limit, and that
/// lie below the high watermark. Also returns their number, which is at most `DELETED_AT_ONCE`. `None` if no segment is
/// to be deleted. `segments` are all segments of a log with their sizes.
pub fn retained_from<'a>(
    segments: impl Iterator<Item = (&'a Segment, u64)>,
    config: &LogConfig,
    now: WallMillis,
    LogEnd { mut size, end, high_watermark }: LogEnd,
) -> Option<(Offset, usize)> {
    let (mut segments, mut by_age, mut found) = (segments.peekable(), true, None);
    for count in 1..=DELETED_AT_ONCE {
        let Some((segment, bytes)) = segments.next() else { break };
        let next = segments.peek().map(|(next, _)| next.base);
        // The active segment is not deleted while it is empty, and never for its size.
        by_age &= is_too_old(segment, config, now) && (bytes > 0 || next.is_some());
        let by_size = next.is_some() && config.retention_bytes.is_some_and(|limit| size >= limit.saturating_add(bytes));
        if !(by_age || by_size) || next.unwrap_or(end) > high_watermark {
            break;
        }
        size -= bytes;
        found = Some((next.unwrap_or(end), count));
    }
    found
}

pub fn is_too_old(segment: &Segment, config: &LogConfig, now: WallMillis) -> bool {
    config.retention_age.is_some_and(|age| now.0.saturating_sub(aged_from(segment, config).0) > millis(age))
}

/// A local retention loses no record, so a timestamp in the future does not prolong it.
fn aged_from(segment: &Segment, config: &LogConfig) -> WallMillis {
    let newest = newest_time(segment);
    let own = if config.tiering == Tiering::Copying { newest.min(segment.modified) } else { newest };
    config.restored_at.map_or(own, |restored_at| own.max(restored_at))
}

/// The time from which the age of a segment counts: its largest timestamp, or else the time of its last append.
pub fn newest_time(segment: &Segment) -> WallMillis {
    if segment.largest_timestamp.0 >= 0 { segment.largest_timestamp } else { segment.modified }
}

/// Notes a batch at the end of a segment.
pub fn note_in_segment(segment: &mut Segment, header: &BatchHeader) {
    if header.max_timestamp > segment.largest_timestamp {
        segment.largest_timestamp = header.max_timestamp;
        segment.offset_of_largest = header.base_offset;
    }
    // An empty batch without a timestamp would make the next batch roll the segment.
    if segment.rolls_from.is_none() && (header.records_count > 0 || header.max_timestamp != NO_TIMESTAMP) {
        segment.rolls_from = Some(header.max_timestamp);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use batch::{BatchBuilder, BatchView};

    /// A batch of one record of 100 bytes.
    fn header(offset: i64, at: i64) -> BatchHeader {
        let mut builder = BatchBuilder::new();
        builder.append(WallMillis(at), None, Some(&[0; 100]), &[]);
        let bytes = builder.build();
        let mut header = BatchView::parse(&bytes).expect("a batch").0.header();
        header.base_offset = Offset(offset);
        header
    }

    /// Segments of 1,000 bytes at offsets 0, 10, 20 and so on, whose newest timestamps are 0, 1000, 2000 and so on.
    fn segments(count: i64) -> Segments {
        let mut segments = Segments::new(Offset(0), 0);
        for number in 0..count {
            if number > 0 {
                segments.push(empty_segment(Offset(number * 10), number as u64 * 1000));
            }
            segments.note_batch(&header(number * 10, number * 1000), WallMillis(0));
        }
        segments
    }

    #[test]
    fn a_segment_rolls_by_size_by_age_and_by_offset() {
        let mut segments = segments(1);
        let mut config = LogConfig::default();
        let next = header(1, 500);
        let size = u64::from(next.size);
        (config.segment_bytes, config.segment_age) = (1000 + size, Some(Duration::from_millis(500)));
        assert!(!segments.rolls(&next, 1000, &config));
        assert!(segments.rolls(&next, 1001, &config), "one byte more than segment.bytes");
        assert!(segments.rolls(&header(1, 501), 1000, &config), "older than segment.ms");
        segments.set_jitter(1);
        assert!(segments.rolls(&next, 1000, &config), "segment.jitter.ms makes it earlier");
        segments.set_jitter(0);
        assert!(segments.rolls(&header(1 << 31, 0), 1000, &config), "the relative offset has 31 bits");
        assert!(!segments.rolls(&header(1 << 31, 0), 0, &config), "an empty segment takes any batch");
    }

    #[test]
    fn a_cut_between_two_segments_keeps_the_largest_timestamp_of_the_first() {
        let mut segments = segments(3);
        segments.truncate(Offset(20), (NO_TIMESTAMP, Offset(20)));
        assert_eq!((segments.active().base, segments.active().largest_timestamp), (Offset(10), WallMillis(1000)));
    }

    #[test]
    fn the_largest_timestamp_is_that_of_the_segments_that_are_left() {
        let mut random = base::Random::from_seed(1);
        let mut segments = Segments::new(Offset(0), 0);
        let mut end = 0;
        for _ in 0..40 {
            for _ in 0..random.below(3 * SEGMENTS_PER_PEAK) + 1 {
                segments.push(empty_segment(Offset(end), 0));
                segments.note_batch(&header(end, random.below(5000) as i64), WallMillis(0));
                end += 1;
            }
            let mut some = |from: i64, end: i64| from + 1 + random.below((end - from) as u64) as i64;
            segments.delete_before(Offset(some(segments.first().base.0, end) / 2));
            end = some(segments.first().base.0, end);
            segments.truncate(Offset(end), (WallMillis(0), Offset(end - 1)));
            let upper = Offset(some(segments.first().base.0, end));
            let below = segments.with_sizes(Offset(0), 0).filter(|(it, _)| it.base < upper);
            let wanted = largest_of(below.map(|(it, _)| (it.largest_timestamp, it.offset_of_largest)));
            assert_eq!(segments.largest_below(upper), (wanted, segments.at_or_after(upper)));
        }
    }

    #[test]
    fn retention_deletes_old_segments_and_those_beyond_the_size() {
        let segments = segments(4);
        let retained = |age: Option<u64>, bytes: Option<u64>, high_watermark: i64| {
            let mut config = LogConfig::default();
            (config.retention_age, config.retention_bytes) = (age.map(Duration::from_millis), bytes);
            let end = LogEnd { size: 4000, end: Offset(40), high_watermark: Offset(high_watermark) };
            retained_from(segments.with_sizes(Offset(0), 4000), &config, WallMillis(4000), end)
                .map(|(offset, _)| offset.0)
        };
        assert_eq!(retained(None, None, 40), None);
        assert_eq!(retained(Some(2999), None, 40), Some(20), "the first two are 4,000 and 3,000 ms old");
        assert_eq!(retained(Some(0), None, 40), Some(40), "the active segment too");
        assert_eq!(retained(Some(0), None, 25), Some(20), "only what lies below the high watermark");
        assert_eq!(retained(Some(0), None, 5), None);
        assert_eq!(retained(None, Some(2000), 40), Some(20));
        assert_eq!(retained(None, Some(2001), 40), Some(10), "at least retention.bytes remain");
        assert_eq!(retained(None, Some(0), 40), Some(30), "never the active segment");
    }
}
