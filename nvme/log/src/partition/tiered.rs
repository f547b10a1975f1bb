//! The rolled segments of a log, as tiered storage copies them (dataplane/TIERED.md).

use super::layout::log_bytes::LogBytes;
use super::layout::part::PlacedPart;
use super::layout::parts::LogParts;
use super::layout::segments::newest_time;
use super::producer_state::transactions::Transactions;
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
    pub base: Offset,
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

    pub fn offsets(&self) -> Range<Offset> {
        self.segment.base..self.end
    }

    pub fn describe(&self, transactions: &Transactions) -> RolledSegment {
        RolledSegment {
            base: self.segment.base,
            end: self.end,
            bytes: self.readable().map(|kept| kept.end - kept.start).sum(),
            largest_timestamp: newest_time(self.segment),
            modified: self.segment.modified,
            may_have_aborts: transactions.may_have_aborts(self.segment.base..self.end),
        }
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

/// Counts the segments from the one that holds this offset.
pub fn untiered_from(parts: &LogParts, from: Offset) -> Untiered {
    let from = parts.segment_at(from).base;
    let count: usize = parts.iter_from(from).map(|placed| placed.part.segments().count_from(from)).sum();
    let active = parts.bytes().end() - parts.appended_segments().active().position.0;
    let bytes = parts.size() - parts.size_below(from);
    Untiered { base: from, bytes, rolled_count: count as u64 - 1, rolled_bytes: bytes - active }
}

/// The rolled segments from the one that holds this offset.
pub fn rolled_from(parts: &LogParts, from: Offset) -> impl Iterator<Item = PlacedSegment<'_>> {
    parts.iter_from(from).flat_map(move |PlacedPart { part, end, .. }| {
        let ends = part.segments_from(from).skip(1).map(|(next, _)| next.base).chain(end);
        let log = part.bytes();
        part.segments_from(from).zip(ends).map(move |((segment, size), end)| PlacedSegment { log, segment, end, size })
    })
}
