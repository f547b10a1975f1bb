//! The segments of a partition: ranges of offsets, as in Kafka. A batch goes into the active segment, which is the last
//! one, or rolls a new one. Retention deletes whole segments.

use super::producers::Transactions;
use crate::config::LogConfig;
use base::{Offset, Position, WallMillis};
use batch::{BatchHeader, NO_TIMESTAMP};
use nvme_format::blob::Segment;
use std::collections::VecDeque;
use std::time::Duration;

/// The segments of one partition. There is always at least one.
#[derive(Clone, Debug)]
pub struct Segments {
    segments: VecDeque<Segment>,
    /// The active segment reaches its age limit this many milliseconds earlier.
    jitter: i64,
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
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}

impl Default for Segments {
    fn default() -> Segments {
        Segments::new(Offset::ZERO, 0)
    }
}

impl Segments {
    /// Makes a log with one empty segment.
    pub fn new(base: Offset, position: u64) -> Segments {
        Segments { segments: VecDeque::from([empty_segment(base, position)]), jitter: 0 }
    }

    /// Returns `None` for an empty list.
    pub fn from_list(segments: Vec<Segment>) -> Option<Segments> {
        (!segments.is_empty()).then(|| Segments { segments: segments.into(), jitter: 0 })
    }

    pub fn iter(&self) -> impl Iterator<Item = &Segment> {
        self.segments.iter()
    }

    pub fn first(&self) -> &Segment {
        &self.segments[0]
    }

    pub fn active(&self) -> &Segment {
        self.segments.back().expect("a log has a segment")
    }

    /// The base of the segment that holds an offset. For an offset below the first segment, the base of that one.
    pub fn base_of(&self, offset: Offset) -> Offset {
        self.segments[self.segments.partition_point(|segment| segment.base <= offset).saturating_sub(1)].base
    }

    /// The segments with their sizes as clients see them. `end` is the position of the log's end.
    pub fn with_sizes(&self, end: u64) -> impl Iterator<Item = (&Segment, u64)> + Clone {
        with_sizes(&self.segments, end)
    }

    /// Returns whether a batch at position `end` needs a new segment, by Kafka's rules.
    pub fn rolls(&self, header: &BatchHeader, end: u64, config: &LogConfig, transactions: &Transactions) -> bool {
        let segment = self.active();
        let size = end - segment.position.0;
        if size == 0 {
            return false;
        }
        let by_size = size + u64::from(header.size) > config.segment_bytes;
        let by_age = match (config.segment_age, segment.rolls_from) {
            (Some(age), Some(from)) => {
                header.max_timestamp.0.saturating_sub(from.0) > millis(age).saturating_sub(self.jitter)
            }
            _ => false,
        };
        let relative = header.last_offset().0.saturating_sub(segment.base.0);
        let by_aborts = config.compaction.is_some() && transactions.has_many_aborted(segment.base..header.base_offset);
        by_size || by_age || by_aborts || i32::try_from(relative).is_err()
    }

    /// Starts a segment with the next batch.
    pub fn roll(&mut self, base: Offset, position: u64) {
        self.segments.push_back(empty_segment(base, position));
    }

    /// Sets how many milliseconds earlier than its age limit the active segment rolls.
    pub fn set_jitter(&mut self, jitter: i64) {
        self.jitter = jitter;
    }

    pub fn note_batch(&mut self, header: &BatchHeader, appended_at: WallMillis) {
        let segment = self.segments.back_mut().expect("a log has a segment");
        note_in_segment(segment, header);
        segment.modified = appended_at;
    }

    /// Drops the segments that end at or below the new log start.
    pub fn delete_before(&mut self, log_start: Offset) {
        drop_before(&mut self.segments, log_start);
    }

    /// Removes the offsets from `to` on. `largest` is the largest timestamp of what remains in the last segment, and
    /// its offset.
    pub fn truncate(&mut self, to: Offset, largest: (WallMillis, Offset)) {
        while self.segments.len() > 1 && self.active().base >= to {
            if self.segments.pop_back().is_some_and(|removed| removed.base == to) {
                // The segment before stays whole. `largest` may be that of the removed one.
                return;
            }
        }
        let segment = self.segments.back_mut().expect("a log has a segment");
        if to <= segment.base {
            *segment = empty_segment(segment.base, segment.position.0);
        } else {
            (segment.largest_timestamp, segment.offset_of_largest) = largest;
        }
    }
}

/// Returns the log start that retention wants: behind all segments that are too old or exceed the size limit, and that
/// lie below the high watermark. `None` if no segment is to be deleted. `segments` are all segments of a log with their
/// sizes, and the log ends at `end`.
pub fn retained_from<'a>(
    segments: impl Iterator<Item = (&'a Segment, u64)> + Clone,
    config: &LogConfig,
    now: WallMillis,
    (end, high_watermark): (Offset, Offset),
) -> Option<Offset> {
    let mut size: u64 = config.retention_bytes.map_or(0, |_| segments.clone().map(|(_, bytes)| bytes).sum());
    let (mut segments, mut by_age, mut log_start) = (segments.peekable(), true, None);
    while let Some((segment, bytes)) = segments.next() {
        let next = segments.peek().map(|(next, _)| next.base);
        // The active segment is not deleted while it is empty, and never for its size.
        by_age &= config.retention_age.is_some_and(|age| now.0.saturating_sub(newest_time(segment).0) > millis(age))
            && (bytes > 0 || next.is_some());
        let by_size = next.is_some() && config.retention_bytes.is_some_and(|limit| size >= limit.saturating_add(bytes));
        if !(by_age || by_size) || next.unwrap_or(end) > high_watermark {
            break;
        }
        (size, log_start) = (size.saturating_sub(bytes), Some(next.unwrap_or(end)));
    }
    log_start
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
    segment.rolls_from.get_or_insert(header.max_timestamp);
}

/// Drops the segments that end at or below the log start. The last segment always stays.
pub fn drop_before(segments: &mut VecDeque<Segment>, log_start: Offset) {
    while segments.get(1).is_some_and(|next| next.base <= log_start) {
        segments.pop_front();
    }
}

/// Pairs segments with their sizes. The last one ends at the position `end`.
pub fn with_sizes(segments: &VecDeque<Segment>, end: u64) -> impl Iterator<Item = (&Segment, u64)> + Clone {
    let ends = segments.iter().skip(1).map(|next| next.position.0).chain([end]);
    segments.iter().zip(ends).map(|(segment, end)| (segment, end - segment.position.0))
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
                segments.roll(Offset(number * 10), number as u64 * 1000);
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
        assert!(!segments.rolls(&next, 1000, &config, &Transactions::default()));
        assert!(segments.rolls(&next, 1001, &config, &Transactions::default()), "one byte more than segment.bytes");
        assert!(segments.rolls(&header(1, 501), 1000, &config, &Transactions::default()), "older than segment.ms");
        segments.set_jitter(1);
        assert!(segments.rolls(&next, 1000, &config, &Transactions::default()), "segment.jitter.ms makes it earlier");
        segments.set_jitter(0);
        assert!(
            segments.rolls(&header(1 << 31, 0), 1000, &config, &Transactions::default()),
            "the relative offset has 31 bits"
        );
        assert!(
            !segments.rolls(&header(1 << 31, 0), 0, &config, &Transactions::default()),
            "an empty segment takes any batch"
        );
    }

    #[test]
    fn a_cut_between_two_segments_keeps_the_largest_timestamp_of_the_first() {
        let mut segments = segments(3);
        segments.truncate(Offset(20), (NO_TIMESTAMP, Offset(20)));
        assert_eq!((segments.active().base, segments.active().largest_timestamp), (Offset(10), WallMillis(1000)));
    }

    #[test]
    fn retention_deletes_old_segments_and_those_beyond_the_size() {
        let segments = segments(4);
        let retained = |age: Option<u64>, bytes: Option<u64>, high_watermark: i64| {
            let mut config = LogConfig::default();
            (config.retention_age, config.retention_bytes) = (age.map(Duration::from_millis), bytes);
            let ends = (Offset(40), Offset(high_watermark));
            retained_from(segments.with_sizes(4000), &config, WallMillis(4000), ends).map(|offset| offset.0)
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
