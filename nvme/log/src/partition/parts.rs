//! The segments and bytes of a partition's log, in two parts (nvme/COMPACTION.md). The cleaned part holds the
//! offsets below the first segment of the appended part. A log that the cleaner never passed over has only the latter.

use super::cleaned::CleanedPart;
use super::extent::Extent;
use super::log_bytes::LogBytes;
use super::segments::Segments;
use crate::api::LogPart;
use crate::journal::commit_effects::FreedExtent;
use base::{Offset, PartitionId, Tenancy};
use nvme_format::blob::{CleanedLog, GivenUp, Segment};
use nvme_format::record::Truncated;

#[derive(Default)]
pub struct LogParts {
    cleaned: Option<Box<CleanedPart>>,
    /// The segments and the bytes of the appended part.
    segments: Segments,
    bytes: LogBytes,
    /// Counts the truncations, and other changes that remove records from the middle or the end of the log.
    cuts: u32,
}

impl LogParts {
    pub fn new(partition: PartitionId) -> LogParts {
        LogParts { bytes: LogBytes::new(partition), ..LogParts::default() }
    }

    pub fn from_checkpoint(cleaned: Option<CleanedPart>, segments: Segments, bytes: LogBytes) -> LogParts {
        LogParts { cleaned: cleaned.map(Box::new), segments, bytes, cuts: 0 }
    }

    /// The size of the log as Kafka counts it.
    pub fn size(&self) -> u64 {
        self.cleaned.as_ref().map_or(0, |cleaned| cleaned.size()) + self.bytes.end() - self.segments.first().position.0
    }

    /// The segments, oldest first, each with its size as clients see it.
    pub fn segments(&self) -> impl Iterator<Item = (&Segment, u64)> + Clone {
        self.cleaned.iter().flat_map(|cleaned| cleaned.segments()).chain(self.segments.with_sizes(self.bytes.end()))
    }

    pub fn segment_count(&self) -> usize {
        self.cleaned().map_or(0, |cleaned| cleaned.segments().size_hint().0) + self.segments.iter().size_hint().0
    }

    /// The first offset whose bytes are still there. It may lie below the log start.
    pub fn first_kept(&self) -> Offset {
        self.cleaned.as_ref().and_then(|cleaned| cleaned.first_base()).unwrap_or(self.appended_from())
    }

    /// The first offset of the appended part.
    pub fn appended_from(&self) -> Offset {
        self.segments.first().base
    }

    /// Changes whenever records that a pass of the cleaner may have read leave the log.
    pub fn revision(&self) -> (Offset, u32) {
        (self.first_kept(), self.cuts)
    }

    /// The bytes of the appended part.
    pub fn bytes(&self) -> &LogBytes {
        &self.bytes
    }

    pub fn bytes_mut(&mut self) -> &mut LogBytes {
        &mut self.bytes
    }

    pub fn cleaned(&self) -> Option<&CleanedPart> {
        self.cleaned.as_deref()
    }

    pub fn cleaned_mut(&mut self) -> Option<&mut CleanedPart> {
        self.cleaned.as_deref_mut()
    }

    pub fn part(&self, part: LogPart) -> Option<&LogBytes> {
        if part == LogPart::Appended { Some(&self.bytes) } else { self.cleaned().map(CleanedPart::bytes) }
    }

    pub fn part_mut(&mut self, part: LogPart) -> Option<&mut LogBytes> {
        if part == LogPart::Appended { Some(&mut self.bytes) } else { self.cleaned_mut().map(CleanedPart::bytes_mut) }
    }

    /// The extents of both parts.
    pub fn extents(&self) -> impl Iterator<Item = &Extent> {
        LogPart::BOTH.into_iter().filter_map(|part| self.part(part)).flat_map(LogBytes::extents)
    }

    pub fn extent(&self, tenancy: Tenancy) -> Option<&Extent> {
        self.bytes.extent(tenancy).or_else(|| self.cleaned()?.bytes().extent(tenancy))
    }

    pub fn extent_mut(&mut self, tenancy: Tenancy) -> Option<&mut Extent> {
        self.bytes.extent_mut(tenancy).or_else(|| self.cleaned.as_mut()?.bytes_mut().extent_mut(tenancy))
    }

    pub fn appended_segments(&self) -> &Segments {
        &self.segments
    }

    pub fn appended_segments_mut(&mut self) -> &mut Segments {
        &mut self.segments
    }

    /// Replaces everything below the end of a new cleaned part.
    pub fn swap(&mut self, partition: PartitionId, log: &CleanedLog) -> Vec<FreedExtent> {
        let old = self.cleaned.replace(Box::new(CleanedPart::new(partition, log)));
        let mut freed = old.map_or(Vec::new(), |mut old| old.delete_all());
        self.segments.delete_before(log.end);
        freed.append(&mut self.bytes.delete_before(self.segments.first().position.0));
        freed
    }

    /// Moves the cleaned part into the appended part. The appended part must be empty.
    pub fn rejoin(&mut self) -> Vec<FreedExtent> {
        let end = self.appended_from();
        let Some(cleaned) = &mut self.cleaned else { return Vec::new() };
        let freed = self.bytes.delete_all();
        self.segments = cleaned.move_into(&mut self.bytes, end);
        self.cuts += 1;
        freed
    }

    /// Removes all records. The log goes on at an offset.
    pub fn restart(&mut self, at: Offset) -> Vec<FreedExtent> {
        self.segments = Segments::new(at, self.bytes.end());
        self.cuts += 1;
        let cleaned = self.cleaned.iter_mut().flat_map(|cleaned| cleaned.delete_all());
        cleaned.chain(self.bytes.delete_all()).collect()
    }

    /// Drops the segments that end at or below the new log start. The log ends at `end`.
    pub fn delete_before(&mut self, log_start: Offset, end: Offset) -> Vec<FreedExtent> {
        let appended_from = self.appended_from();
        let mut freed =
            self.cleaned_mut().map_or(Vec::new(), |cleaned| cleaned.delete_before(log_start, appended_from));
        self.segments.delete_before(log_start);
        if log_start >= end {
            self.segments = Segments::new(log_start, self.bytes.end());
            self.bytes.seal(log_start);
        }
        freed.append(&mut self.bytes.delete_before(self.segments.first().position.0));
        freed
    }

    /// Cuts the appended part.
    pub fn truncate(&mut self, truncated: &Truncated) -> Vec<FreedExtent> {
        self.segments.truncate(truncated.to, truncated.segment_largest);
        self.cuts += 1;
        self.bytes.truncate(truncated)
    }

    pub fn give_up(&mut self, tenancy: Tenancy, ranges: &[GivenUp]) {
        self.cuts += 1;
        if let Some(extent) = self.extent_mut(tenancy) {
            extent.give_up(ranges);
        }
    }
}
