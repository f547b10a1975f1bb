//! One part of a log: its segments and their bytes (nvme/COMPACTION.md).

use crate::api::LogPart;
use crate::journal::commit_effects::FreedExtent;
use crate::partition::layout::log_bytes::LogBytes;
use crate::partition::layout::segments::Segments;
use base::{Offset, PartitionId, Position};
use batch::NO_TIMESTAMP;
use nvme_format::blob::Segment;

#[derive(Debug, Default)]
pub struct Part {
    segments: Segments,
    bytes: LogBytes,
}

/// A part, and where it lies in its log.
#[derive(Clone, Copy)]
pub struct PlacedPart<'a> {
    pub part: &'a Part,
    pub kind: LogPart,
    /// The first offset of the next part. The appended part has none.
    pub end: Option<Offset>,
}

impl Part {
    pub fn new(segments: Segments, bytes: LogBytes) -> Part {
        debug_assert!(segments.active().position.0 <= bytes.end());
        Part { segments, bytes }
    }

    /// A part with one empty segment.
    pub fn empty(partition: PartitionId, base: Offset, position: u64) -> Part {
        Part::new(Segments::new(base, position), LogBytes::new(partition, position))
    }

    pub fn segments(&self) -> &Segments {
        &self.segments
    }

    pub fn segments_mut(&mut self) -> &mut Segments {
        &mut self.segments
    }

    pub fn bytes(&self) -> &LogBytes {
        &self.bytes
    }

    pub fn bytes_mut(&mut self) -> &mut LogBytes {
        &mut self.bytes
    }

    /// The first offset. The first extent may also hold batches below it, which are deleted or replaced.
    pub fn base(&self) -> Offset {
        self.segments.first().base
    }

    /// The position of the first segment.
    pub fn start(&self) -> u64 {
        self.segments.first().position.0
    }

    pub fn size(&self) -> u64 {
        self.bytes.end() - self.start()
    }

    /// The segments from the one that holds this offset, with their sizes.
    pub fn segments_from(&self, from: Offset) -> impl Iterator<Item = (&Segment, u64)> + Clone {
        self.segments.with_sizes(from, self.bytes.end())
    }

    /// The position of the first segment whose base is this offset or a higher one, or else that of the end.
    pub fn position_of(&self, offset: Offset) -> u64 {
        self.segments.at_or_after(offset).map_or(self.bytes.end(), |segment| segment.position.0)
    }

    /// Drops the segments that end at or below the offset, and the extents that hold nothing else.
    pub fn delete_before(&mut self, offset: Offset) -> Vec<FreedExtent> {
        self.segments.delete_before(offset);
        self.bytes.delete_before(self.start())
    }

    /// Drops all batches below the offset, even within a segment. The next batch lies at the position `cut`.
    pub fn cut_front(&mut self, offset: Offset, cut: Position) -> Vec<FreedExtent> {
        self.segments.delete_before(offset);
        if self.base() < offset {
            let rest = self.bytes.extents_at(cut.0..self.position_of(offset.plus(1)));
            let largest = rest.map(|extent| extent.largest()).max_by_key(|(time, at)| (*time, std::cmp::Reverse(*at)));
            self.segments.split_first(offset, cut, largest.unwrap_or((NO_TIMESTAMP, offset)));
        }
        assert_eq!(self.start(), cut.0, "the step ends where the segment at {offset} begins");
        self.bytes.delete_before(cut.0)
    }
}
