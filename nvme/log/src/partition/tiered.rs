//! What tiered storage needs to know about a log: its offsets, and its rolled segments (nvme/TIERING.md).

use super::Partition;
use super::log_bytes::LogBytes;
use super::part::PlacedPart;
use super::segments::newest_time;
use base::{Offset, WallMillis};
use nvme_format::blob::Segment;
use std::ops::Range;

/// A segment that takes no more batches. It is whole even if the log start lies within it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RolledSegment {
    pub base: Offset,
    /// The base of the next segment.
    pub end: Offset,
    /// Without the bytes that an operator has given up.
    pub bytes: u64,
    /// The largest timestamp, or `modified` if no record has one.
    pub largest_timestamp: WallMillis,
    pub modified: WallMillis,
    /// False only if the segment has no marker that aborts a transaction.
    pub may_have_aborts: bool,
}

/// The segments that end after the tiered end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Untiered {
    /// With the active segment.
    pub bytes: u64,
    pub rolled_count: u64,
    pub rolled_bytes: u64,
}

/// A rolled segment, and where it lies in its log.
pub struct PlacedSegment<'a> {
    log: &'a LogBytes,
    segment: &'a Segment,
    end: Offset,
    size: u64,
}

impl<'a> PlacedSegment<'a> {
    pub fn log(&self) -> &'a LogBytes {
        self.log
    }

    /// The positions of its bytes, without those that were given up. Each range lies in one extent.
    pub fn readable(&self) -> impl Iterator<Item = Range<u64>> {
        let start = self.segment.position.0;
        let end = start + self.size;
        let kept = self.log.extents_at(start..end).flat_map(|extent| {
            let lost = &extent.state().given_up;
            let starts = [0].into_iter().chain(lost.iter().map(|lost| u64::from(lost.to)));
            let ends = lost.iter().map(|lost| u64::from(lost.from)).chain([extent.state().len]);
            starts.zip(ends).map(|(from, to)| extent.position() + from..extent.position() + to)
        });
        kept.map(move |kept| kept.start.max(start)..kept.end.min(end)).filter(|kept| !kept.is_empty())
    }
}

impl Partition {
    /// The first offset that the namespace has. The records from the log start up to it are only in an object store.
    pub fn local_start(&self) -> Offset {
        self.local_start
    }

    pub(crate) fn has_remote_records(&self) -> bool {
        self.log_start < self.local_start
    }

    /// No crash brings back the records before this offset.
    pub fn durable_log_start(&self) -> Offset {
        self.durable_log_start.min(self.log_start)
    }

    /// An object store has all local records before this offset. It is not stored.
    pub fn tiered_end(&self) -> Option<Offset> {
        self.tiered_end
    }

    pub(crate) fn set_tiered_end(&mut self, end: Offset) {
        if self.config.tiering.is_on() && end <= self.end {
            self.tiered_end = (end > self.log_start).then_some(end);
        }
    }

    /// The segments that end at or before this offset may leave the namespace.
    pub(crate) fn deletable_end(&self) -> Option<Offset> {
        let copied = self.tiered_end.filter(|_| self.suspect.is_none())?;
        Some(copied.min(self.high_watermark).min(self.durable_end()).min(self.parts.appended_segments().active().base))
    }

    fn untiered_from(&self) -> Offset {
        self.tiered_end.unwrap_or(self.local_start)
    }

    pub fn untiered(&self) -> Untiered {
        let from = self.parts.segment_at(self.untiered_from()).base;
        let count: usize = self.parts.iter_from(from).map(|placed| placed.part.segments().count_from(from)).sum();
        let active = self.bytes().end() - self.parts.appended_segments().active().position.0;
        let bytes = self.size() - self.parts.size_below(from);
        Untiered { bytes, rolled_count: count as u64 - 1, rolled_bytes: bytes - active }
    }

    /// The rolled segments that end after the tiered end, oldest first.
    pub fn untiered_segments(&self) -> impl Iterator<Item = RolledSegment> {
        self.rolled_from(self.untiered_from()).map(|placed| self.describe(&placed))
    }

    /// The rolled segment with exactly these offsets, if its records are durable.
    pub fn rolled_segment(&self, offsets: Range<Offset>) -> Option<RolledSegment> {
        self.placed_segment(offsets).map(|placed| self.describe(&placed))
    }

    pub(crate) fn placed_segment(&self, offsets: Range<Offset>) -> Option<PlacedSegment<'_>> {
        let placed = self.rolled_from(offsets.start).next()?;
        (offsets == (placed.segment.base..placed.end) && placed.end <= self.durable_end()).then_some(placed)
    }

    fn rolled_from(&self, from: Offset) -> impl Iterator<Item = PlacedSegment<'_>> {
        self.parts.iter_from(from).flat_map(move |PlacedPart { part, end, .. }| {
            let ends = part.segments_from(from).skip(1).map(|(next, _)| next.base).chain(end);
            let log = part.bytes();
            part.segments_from(from).zip(ends).map(move |((segment, size), end)| PlacedSegment {
                log,
                segment,
                end,
                size,
            })
        })
    }

    fn describe(&self, placed: &PlacedSegment<'_>) -> RolledSegment {
        RolledSegment {
            base: placed.segment.base,
            end: placed.end,
            bytes: placed.readable().map(|kept| kept.end - kept.start).sum(),
            largest_timestamp: newest_time(placed.segment),
            modified: placed.segment.modified,
            may_have_aborts: self.transactions.may_have_aborts(placed.segment.base..placed.end),
        }
    }
}
