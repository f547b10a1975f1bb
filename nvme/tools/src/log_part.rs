//! The two parts of a log: the one that the last pass of the cleaner wrote, and the one that takes appends.

use base::{Offset, Position};
use nvme_format::blob::{ExtentState, PartitionBlob, Segment, TailPart};

/// One part of a log. Its positions have nothing to do with those of the other part.
#[derive(Clone, Copy)]
pub(crate) struct LogPart<'a> {
    pub is_cleaned: bool,
    /// Batches below this offset are dead: the cleaned part has replaced them, and nobody reads them.
    pub live_from: Offset,
    pub end: Offset,
    pub end_position: Position,
    pub segments: &'a [Segment],
    pub extents: &'a [ExtentState],
    /// The batches that are in the checkpoint, and perhaps not in their extent.
    pub tail: &'a [TailPart],
}

impl LogPart<'_> {
    pub fn name(&self) -> &'static str {
        if self.is_cleaned { "cleaned" } else { "appended" }
    }
}

/// Returns the parts of a log in the order of their offsets. A log that was never cleaned has one.
pub(crate) fn parts_of(blob: &PartitionBlob) -> impl Iterator<Item = LogPart<'_>> {
    let cleaned = blob.cleaned.as_ref().map(|cleaned| LogPart {
        is_cleaned: true,
        live_from: Offset::ZERO,
        end: cleaned.end,
        end_position: cleaned.end_position,
        segments: &cleaned.segments,
        extents: &cleaned.extents,
        tail: &[],
    });
    let appended = LogPart {
        is_cleaned: false,
        live_from: cleaned.map_or(Offset::ZERO, |cleaned| cleaned.end),
        end: blob.end,
        end_position: blob.end_position,
        segments: &blob.segments,
        extents: &blob.extents,
        tail: &blob.tail,
    };
    cleaned.into_iter().chain([appended])
}
