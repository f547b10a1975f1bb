//! Divides the rewrite of a pass into steps, oldest records first (nvme/COMPACTION.md#steps).

use crate::api::LogPart;
use crate::partition::Partition;
use crate::partition::layout::part::PlacedPart;
use crate::partition::layout::segments::empty_segment;
use base::Offset;
use nvme_format::blob::Segment;
use std::ops::Range;

/// The offsets of a segment lie at most this far above its base offset, as in Kafka.
const SEGMENT_OFFSETS_MAX: i64 = i32::MAX as i64;
/// Most segments of the appended part, and most extents, that one step replaces. Its record lists what becomes of them.
const SEGMENTS_MAX: usize = 64;
const EXTENTS_MAX: usize = 256;

pub struct Steps {
    /// The pass has read the keys of these offsets.
    dirty: Range<Offset>,
    /// The base offset of the first segment that stays.
    end: Offset,
    /// The end of the last step. `None` before the first.
    done: Option<Offset>,
    /// That step has ended within a segment.
    is_in_segment: bool,
    /// The last new segment, and the bytes that the segments which went into it had before.
    last: Option<Segment>,
    merged_bytes: u64,
    /// The bytes of all steps so far.
    bytes: u64,
}

/// The records that one step replaces.
pub struct Step {
    pub from: Option<Offset>,
    pub end: Offset,
    /// The position of the first batch that stays, in its part of the log.
    pub cut: u64,
    /// Where the records lie.
    pub positions: Vec<(LogPart, Range<u64>)>,
}

/// The segments into which a step writes.
pub struct StepSegments {
    /// All are empty, except a first one that `is_continued`.
    pub segments: Vec<Segment>,
    pub is_continued: bool,
}

impl Step {
    pub fn bytes(&self) -> u64 {
        self.positions.iter().map(|(_, positions)| positions.end - positions.start).sum()
    }
}

impl Steps {
    /// The pass replaces the segments up to the end of the dirty offsets, and all cleaned ones.
    pub fn new(partition: &Partition, dirty: Range<Offset>) -> Steps {
        let stays = partition.parts().appended_segments().at_or_after(dirty.end);
        let end = stays.expect("the active segment is not cleaned").base;
        Steps { dirty, end, done: None, is_in_segment: false, last: None, merged_bytes: 0, bytes: 0 }
    }

    pub fn dirty(&self) -> Range<Offset> {
        self.dirty.clone()
    }

    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns whether the last step was planned.
    pub fn is_finished(&self) -> bool {
        self.done == Some(self.end)
    }

    /// Plans the next step. It has at most `bytes_max` bytes, or else one extent.
    pub fn plan(&mut self, partition: &Partition, bytes_max: u64) -> (Step, StepSegments) {
        let start = self.done.unwrap_or(partition.parts().first_kept());
        let mut step = Step { from: self.done, end: start, cut: 0, positions: Vec::new() };
        let mut extents = 0;
        for placed in partition.parts().iter_from(start) {
            if !self.take_part(placed, bytes_max, &mut extents, &mut step) {
                break;
            }
        }
        assert!(start < step.end && step.end <= self.end, "a step from {start} ends at {}", step.end);
        let segments = self.merge(partition, start..step.end);
        self.is_in_segment = partition.parts().segment_at(step.end).base < step.end;
        self.done = Some(step.end);
        self.bytes += step.bytes();
        (step, segments)
    }

    /// Adds as much of a part as fits. Returns whether that is all of it. A step ends between two extents where it can,
    /// so that it frees as much as it has read.
    fn take_part(&self, placed: PlacedPart<'_>, bytes_max: u64, extents: &mut usize, step: &mut Step) -> bool {
        let part = placed.part;
        let capped =
            || part.segments_from(part.base()).nth(SEGMENTS_MAX).map_or(self.end, |(it, _)| it.base.min(self.end));
        step.end = placed.end.unwrap_or_else(capped);
        step.cut = part.position_of(step.end);
        let mut bytes = step.bytes();
        let mut is_whole = true;
        for extent in part.bytes().extents_at(part.start()..step.cut).filter(|extent| extent.state().len > 0) {
            let from = extent.position().max(part.start());
            let len = extent.end().min(step.cut) - from;
            if bytes > 0 && (bytes + len > bytes_max || *extents >= EXTENTS_MAX) {
                step.end = if from == part.start() { part.base() } else { extent.state().base_offset };
                step.cut = from;
                is_whole = false;
                break;
            }
            bytes += len;
            *extents += 1;
        }
        step.positions.push((placed.kind, part.start()..step.cut));
        is_whole
    }

    /// As in Kafka, old segments are merged while they fit into `segment.bytes` with all that they had before the pass.
    fn merge(&mut self, partition: &Partition, offsets: Range<Offset>) -> StepSegments {
        let mut merged: Vec<Segment> = self.last.into_iter().collect();
        let mut is_continued = false;
        let mut segments = partition.parts().segments_from(offsets.start).peekable();
        while let Some((segment, bytes)) = segments.next_if(|(segment, _)| segment.base < offsets.end) {
            let is_first = segment.base == offsets.start;
            if is_first && self.is_in_segment {
                is_continued = true;
                continue;
            }
            let last = segments.peek().expect("the active segment is not cleaned").0.base.0 - 1;
            let takes = |merged: &&mut Segment| {
                self.merged_bytes + bytes <= partition.config().segment_bytes
                    && (bytes == 0 || last - merged.base.0 <= SEGMENT_OFFSETS_MAX)
            };
            if let Some(merged) = merged.last_mut().filter(takes) {
                merged.modified = segment.modified;
                self.merged_bytes += bytes;
                is_continued |= is_first;
            } else {
                merged.push(Segment { modified: segment.modified, ..empty_segment(segment.base, 0) });
                self.merged_bytes = bytes;
            }
        }
        merged.drain(..usize::from(self.last.is_some() && !is_continued));
        StepSegments { segments: merged, is_continued }
    }

    /// The step has written these segments.
    pub fn on_written(&mut self, segments: &[Segment]) {
        self.last = segments.last().copied();
    }
}
