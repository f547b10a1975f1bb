//! The cleaned part of a compacted log: what the last pass of the cleaner has written (nvme/COMPACTION.md).

use super::extent::Extent;
use super::log_bytes::LogBytes;
use super::segments::{Segments, drop_before, empty_segment, with_sizes};
use crate::journal::commit_effects::FreedExtent;
use base::{Offset, PartitionId, Position};
use nvme_format::blob::{CleanedLog, Segment};
use std::collections::VecDeque;

/// A partition keeps this part when it has become empty. Its end position tells the next pass where to go on, so that
/// no reader finds other bytes at a position that it knows.
#[derive(Debug)]
pub struct CleanedPart {
    segments: VecDeque<Segment>,
    bytes: LogBytes,
    /// An upper bound for the number of records.
    records: u64,
    /// The journal record of the pass is durable. Known only in the run that made the pass.
    is_durable: bool,
}

impl CleanedPart {
    pub fn new(partition: PartitionId, log: &CleanedLog) -> CleanedPart {
        let bytes = LogBytes::sealed(partition, log.end_position.0, &log.extents);
        CleanedPart { segments: log.segments.iter().copied().collect(), bytes, records: log.records, is_durable: false }
    }

    /// `end` is the first offset of the appended part.
    pub fn to_log(&self, end: Offset) -> CleanedLog {
        CleanedLog {
            end,
            end_position: Position(self.bytes.end()),
            records: self.records,
            segments: self.segments.iter().copied().collect(),
            extents: self.bytes.extents().iter().map(Extent::to_state).collect(),
        }
    }

    pub fn bytes(&self) -> &LogBytes {
        &self.bytes
    }

    pub fn bytes_mut(&mut self) -> &mut LogBytes {
        &mut self.bytes
    }

    pub fn records(&self) -> u64 {
        self.records
    }

    /// The segments with their sizes.
    pub fn segments(&self) -> impl Iterator<Item = (&Segment, u64)> + Clone {
        with_sizes(&self.segments, self.bytes.end())
    }

    pub fn first_base(&self) -> Option<Offset> {
        self.segments.front().map(|first| first.base)
    }

    pub fn size(&self) -> u64 {
        self.segments.front().map_or(0, |first| self.bytes.end() - first.position.0)
    }

    pub fn on_durable(&mut self) {
        self.is_durable = true;
    }

    pub fn is_durable(&self) -> bool {
        self.is_durable
    }

    /// Drops the segments that end at or below the new log start. The last segment ends at `end`.
    pub fn delete_before(&mut self, log_start: Offset, end: Offset) -> Vec<FreedExtent> {
        if end <= log_start {
            return self.delete_all();
        }
        drop_before(&mut self.segments, log_start);
        self.bytes.delete_before(self.bytes.end() - self.size())
    }

    pub fn delete_all(&mut self) -> Vec<FreedExtent> {
        self.segments.clear();
        self.records = 0;
        self.bytes.delete_all()
    }

    /// Moves all extents to the appended part, which has none. Returns its new segments. An empty one at `end` is the
    /// last.
    pub fn move_into(&mut self, appended: &mut LogBytes, end: Offset) -> Segments {
        let old_end = self.bytes.end();
        appended.adopt(&mut self.bytes);
        let moved = |segment: Segment| Segment {
            position: Position(appended.end() - (old_end - segment.position.0)),
            ..segment
        };
        let segments = self.segments.drain(..).map(moved).chain([empty_segment(end, appended.end())]).collect();
        self.records = 0;
        Segments::from_list(segments).expect("there is the empty one")
    }
}
