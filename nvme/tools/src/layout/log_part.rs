//! The parts of a log: those that passes of the cleaner wrote, and the one that takes appends.

use base::{Offset, Position};
use nvme_format::blob::{ExtentState, PartitionBlob, Segment, TailPart};

/// One part of a log. Its positions have nothing to do with those of other parts.
#[derive(Clone, Copy)]
pub(crate) struct LogPart<'a> {
    /// An upper bound for the records of a cleaned part. The appended part has none.
    pub cleaned_records: Option<u64>,
    /// Batches below this offset are dead: a cleaned part has replaced them, and nobody reads them.
    pub live_from: Offset,
    pub end: Offset,
    pub end_position: Position,
    pub segments: &'a [Segment],
    pub extents: &'a [ExtentState],
    /// The batches that are in the checkpoint, and perhaps not in their extent.
    pub tail: &'a [TailPart],
}

impl LogPart<'_> {
    pub fn is_cleaned(&self) -> bool {
        self.cleaned_records.is_some()
    }

    pub fn name(&self) -> &'static str {
        if self.is_cleaned() { "cleaned" } else { "appended" }
    }
}

/// Returns the parts of a log in the order of their offsets. A log that was never cleaned has one.
pub(crate) fn parts_of(blob: &PartitionBlob) -> impl Iterator<Item = LogPart<'_>> {
    let starts = std::iter::once(Offset::ZERO).chain(blob.cleaned.iter().map(|cleaned| cleaned.end));
    let cleaned = blob.cleaned.iter().zip(starts).map(|(cleaned, live_from)| LogPart {
        cleaned_records: Some(cleaned.records),
        live_from,
        end: cleaned.end,
        end_position: cleaned.end_position,
        segments: &cleaned.segments,
        extents: &cleaned.extents,
        tail: &[],
    });
    let appended = LogPart {
        cleaned_records: None,
        live_from: blob.cleaned.last().map_or(Offset::ZERO, |cleaned| cleaned.end),
        end: blob.end,
        end_position: blob.end_position,
        segments: &blob.segments,
        extents: &blob.extents,
        tail: &blob.tail,
    };
    cleaned.chain([appended])
}
