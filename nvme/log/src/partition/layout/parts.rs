//! The parts of a partition's log (nvme/COMPACTION.md). The cleaned parts hold the offsets below the first segment of the
//! appended part. A log that the cleaner never passed over has only the latter.

use crate::api::LogPart;
use crate::journal::commit_effects::FreedExtent;
use crate::lists::{Listing, PageSink, Paging};
use crate::partition::extent::Extent;
use crate::partition::layout::log_bytes::LogBytes;
use crate::partition::layout::part::{Part, PlacedPart};
use crate::partition::layout::segments::{Segments, empty_segment};
use base::{Offset, PartitionId, Position, Tenancy};
use nvme_format::Malformed;
use nvme_format::blob::{CleanedLog, PartitionBlob, Segment};
use nvme_format::pages::{StateList, StatePage};
use nvme_format::record::{CleanerStep, Truncated};

/// What one pass has written. A pass that has ended leaves only its own part.
#[derive(Debug)]
struct CleanedPart {
    part: Part,
    /// The first offset of the next part.
    end: Offset,
    /// An upper bound for the number of records.
    records: u64,
}

#[derive(Default)]
pub struct LogParts {
    /// In the order of their offsets, so the newest comes first.
    cleaned: Vec<CleanedPart>,
    /// The position at which the cleaner writes next. No reader finds other bytes at a position that it knows.
    cleaned_end: u64,
    appended: Part,
    /// Counts the truncations, and other changes that remove records from the middle or the end of the log.
    cuts: u32,
    /// The journal record of the cleaner's last step is not durable yet.
    is_step_pending: bool,
}

impl LogParts {
    pub fn new(partition: PartitionId) -> LogParts {
        LogParts { appended: Part::empty(partition, Offset::ZERO, 0), ..LogParts::default() }
    }

    /// Takes the segments, the extents and the tail out of a blob that has the items of its pages.
    pub fn from_blob(blob: &mut PartitionBlob) -> Result<LogParts, Malformed> {
        let mut cleaned = Vec::new();
        for (index, log) in (0..).zip(std::mem::take(&mut blob.cleaned)) {
            let segments = Segments::from_blob(log.segments, StateList::CleanedSegments(index), &blob.pages);
            let list = StateList::CleanedExtents(index);
            let bytes = LogBytes::from_extents(blob.id, log.end_position.0, log.extents, list, &blob.pages);
            let part = Part::new(segments.ok_or(Malformed)?, bytes);
            cleaned.push(CleanedPart { part, end: log.end, records: log.records });
        }
        let segments = Segments::from_blob(std::mem::take(&mut blob.segments), StateList::Segments, &blob.pages);
        let appended = Part::new(segments.ok_or(Malformed)?, LogBytes::from_blob(blob)?);
        Ok(LogParts { cleaned, cleaned_end: blob.cleaned_end.0, appended, ..LogParts::default() })
    }

    /// Returns the cleaned parts for a blob, and adds their pages to `pages`.
    pub fn cleaned_to_blob(&self, listing: Listing, pages: &mut Vec<StatePage>) -> Vec<CleanedLog> {
        let to_log = |(index, CleanedPart { part, end, records }): (u32, &CleanedPart)| CleanedLog {
            end: *end,
            end_position: Position(part.bytes().end()),
            records: *records,
            segments: part.segments().to_blob(StateList::CleanedSegments(index), listing, pages),
            extents: part.bytes().extents().to_blob(StateList::CleanedExtents(index), listing, pages),
        };
        (0..).zip(&self.cleaned).map(to_log).collect()
    }

    pub fn store_next(&mut self, sink: PageSink<'_>) -> Paging {
        self.parts_mut().fold(Paging::NothingDue, |before, part| {
            before.or_else(|| part.segments_mut().store_next(sink)).or_else(|| part.bytes_mut().store_next(sink))
        })
    }

    /// In the order of their offsets.
    pub fn iter(&self) -> impl Iterator<Item = PlacedPart<'_>> + Clone {
        let cleaned =
            self.cleaned.iter().map(|it| PlacedPart { part: &it.part, kind: LogPart::Cleaned, end: Some(it.end) });
        cleaned.chain([self.appended()])
    }

    /// The parts that have this offset or higher ones.
    pub fn iter_from(&self, from: Offset) -> impl Iterator<Item = PlacedPart<'_>> + Clone {
        self.iter().filter(move |placed| placed.end.is_none_or(|end| end > from))
    }

    pub fn appended(&self) -> PlacedPart<'_> {
        PlacedPart { part: &self.appended, kind: LogPart::Appended, end: None }
    }

    fn parts_mut(&mut self) -> impl Iterator<Item = &mut Part> {
        std::iter::once(&mut self.appended).chain(self.cleaned.iter_mut().map(|cleaned| &mut cleaned.part))
    }

    /// The size of the log as Kafka counts it.
    pub fn size(&self) -> u64 {
        self.iter().map(|placed| placed.part.size()).sum()
    }

    /// The bytes of the segments whose bases lie below this offset.
    pub fn size_below(&self, offset: Offset) -> u64 {
        self.iter().map(|placed| placed.part.position_of(offset) - placed.part.start()).sum()
    }

    /// The segments from the one that holds this offset, each with its size as clients see it.
    pub fn segments_from(&self, from: Offset) -> impl Iterator<Item = (&Segment, u64)> + Clone {
        self.iter_from(from).flat_map(move |placed| placed.part.segments_from(from))
    }

    /// The segment that holds an offset. For an offset below the first segment, that one.
    pub fn segment_at(&self, offset: Offset) -> &Segment {
        self.segments_from(offset).next().expect("a log has a segment").0
    }

    /// The first offset whose bytes are still there. It may lie below the local start.
    pub fn first_kept(&self) -> Offset {
        self.cleaned.first().map_or(&self.appended, |first| &first.part).base()
    }

    /// The first offset of the appended part.
    pub fn appended_from(&self) -> Offset {
        self.appended.base()
    }

    pub fn cleaned_end(&self) -> u64 {
        self.cleaned_end
    }

    /// An upper bound for the number of records in the cleaned parts.
    pub fn cleaned_records(&self) -> u64 {
        self.cleaned.iter().map(|cleaned| cleaned.records).sum()
    }

    /// Changes whenever records that a pass of the cleaner may have read leave the log, except by its own steps.
    pub fn revision(&self) -> (Offset, u32) {
        (self.first_kept(), self.cuts)
    }

    /// The bytes of the appended part.
    pub fn bytes(&self) -> &LogBytes {
        self.appended.bytes()
    }

    pub fn bytes_mut(&mut self) -> &mut LogBytes {
        self.appended.bytes_mut()
    }

    pub fn appended_segments(&self) -> &Segments {
        self.appended.segments()
    }

    pub fn appended_segments_mut(&mut self) -> &mut Segments {
        self.appended.segments_mut()
    }

    /// The index of the cleaned part to which a position belongs, if it has not been replaced. Later parts are older.
    fn cleaned_index(&self, position: u64) -> Option<usize> {
        self.cleaned.iter().rposition(|cleaned| position < cleaned.part.bytes().end())
    }

    /// The bytes of the part that has this position, or that may have had it.
    pub fn bytes_at(&self, kind: LogPart, position: u64) -> Option<&LogBytes> {
        match kind {
            LogPart::Appended => Some(self.bytes()),
            LogPart::Cleaned => Some(self.cleaned[self.cleaned_index(position)?].part.bytes()),
        }
    }

    pub fn bytes_at_mut(&mut self, kind: LogPart, position: u64) -> Option<&mut LogBytes> {
        match kind {
            LogPart::Appended => Some(self.bytes_mut()),
            LogPart::Cleaned => self.cleaned_index(position).map(|index| self.cleaned[index].part.bytes_mut()),
        }
    }

    /// The extents of all parts.
    pub fn extents(&self) -> impl Iterator<Item = &Extent> {
        self.iter().flat_map(|placed| placed.part.bytes().extents().iter())
    }

    pub fn extent(&self, tenancy: Tenancy) -> Option<&Extent> {
        let cleaned = || self.cleaned.iter().find_map(|cleaned| cleaned.part.bytes().extent(tenancy));
        self.bytes().extent(tenancy).or_else(cleaned)
    }

    /// For changes of what no page stores.
    #[inline]
    pub fn extent_mut(&mut self, tenancy: Tenancy) -> Option<&mut Extent> {
        let appended = self.appended.bytes_mut().extent_mut(tenancy);
        appended.or_else(|| self.cleaned.iter_mut().find_map(|cleaned| cleaned.part.bytes_mut().extent_mut(tenancy)))
    }

    /// The bytes of the part that has this extent.
    pub fn bytes_with_mut(&mut self, tenancy: Tenancy) -> Option<&mut LogBytes> {
        self.parts_mut().map(Part::bytes_mut).find(|bytes| bytes.extent(tenancy).is_some())
    }

    /// The bytes of all parts.
    pub fn all_bytes_mut(&mut self) -> impl Iterator<Item = &mut LogBytes> {
        self.parts_mut().map(Part::bytes_mut)
    }

    /// Changes the stored state of an extent. Returns the bytes by which a blob may have grown.
    pub fn change_extent(&mut self, tenancy: Tenancy, change: impl FnOnce(&mut Extent)) -> u64 {
        self.bytes_with_mut(tenancy).map_or(0, |bytes| bytes.change_extent(tenancy, change))
    }

    /// Records have left the middle of the log, or lie in other stretches than before.
    pub fn note_cut(&mut self) {
        self.cuts += 1;
    }

    /// Replaces the records of a step by what the cleaner has left of them.
    pub fn swap(&mut self, partition: PartitionId, step: &CleanerStep) -> Vec<FreedExtent> {
        let CleanerStep { from, log, cut, .. } = step;
        if from.is_none() {
            let first = log.segments[0];
            let part = Part::empty(partition, first.base, first.position.0);
            self.cleaned.insert(0, CleanedPart { part, end: first.base, records: 0 });
        }
        let front = &mut self.cleaned[0];
        assert!(from.is_none_or(|from| from == front.end) && front.end < log.end, "a step continues the last one");
        log.segments.iter().for_each(|segment| front.part.segments_mut().push(*segment));
        log.extents.iter().for_each(|state| front.part.bytes_mut().adopt(Extent::from_state(partition, state.clone())));
        assert_eq!(front.part.bytes().end(), log.end_position.0, "the extents hold the segments");
        front.end = log.end;
        front.records += log.records;
        self.cleaned_end = log.end_position.0;
        self.is_step_pending = true;
        let replaced = self.cleaned[1..].partition_point(|older| older.end <= log.end);
        let mut freed: Vec<_> = self.cleaned.drain(1..1 + replaced).flat_map(free_all).collect();
        let next = self.cleaned.get_mut(1).map_or(&mut self.appended, |older| &mut older.part);
        freed.append(&mut next.cut_front(log.end, *cut));
        freed
    }

    pub fn is_step_pending(&self) -> bool {
        self.is_step_pending
    }

    pub fn on_step_durable(&mut self) {
        self.is_step_pending = false;
    }

    /// Moves the cleaned parts into the appended part, which must be empty. An empty segment follows them.
    pub fn rejoin(&mut self) -> Vec<FreedExtent> {
        let end = self.appended_from();
        let freed = self.appended.bytes_mut().delete_all();
        let mut segments = Vec::new();
        for CleanedPart { mut part, .. } in std::mem::take(&mut self.cleaned) {
            let old_end = part.bytes().end();
            let is_whole = part.bytes().extents().front().is_none_or(|first| first.position() == part.start());
            assert!(is_whole || segments.is_empty(), "a step ends between two extents of a cleaned part");
            self.bytes_mut().adopt_all(part.bytes_mut());
            let new_end = self.bytes().end();
            let moved = |segment: &Segment| Position(new_end - (old_end - segment.position.0));
            let own = part.segments().with_sizes(Offset::ZERO, old_end);
            segments.extend(own.map(|(segment, _)| Segment { position: moved(segment), ..*segment }));
        }
        segments.push(empty_segment(end, self.bytes().end()));
        *self.appended_segments_mut() = Segments::from_blob(segments, StateList::Segments, &[]).expect("there is one");
        self.cuts += 1;
        freed
    }

    /// Removes all records. The log goes on at an offset.
    pub fn restart(&mut self, at: Offset) -> Vec<FreedExtent> {
        *self.appended_segments_mut() = Segments::new(at, self.bytes().end());
        self.cuts += 1;
        self.cleaned.drain(..).flat_map(free_all).chain(self.appended.bytes_mut().delete_all()).collect()
    }

    /// Drops the segments that end at or below the new local start. The log ends at `end`.
    pub fn delete_before(&mut self, local_start: Offset, end: Offset) -> Vec<FreedExtent> {
        let deleted = self.cleaned.partition_point(|cleaned| cleaned.end <= local_start);
        let mut freed: Vec<_> = self.cleaned.drain(..deleted).flat_map(free_all).collect();
        if local_start >= end {
            *self.appended_segments_mut() = Segments::new(local_start, self.bytes().end());
            self.bytes_mut().seal(local_start);
        }
        self.parts_mut().for_each(|part| freed.append(&mut part.delete_before(local_start)));
        freed
    }

    /// Cuts the appended part.
    pub fn truncate(&mut self, truncated: &Truncated) -> Vec<FreedExtent> {
        self.appended_segments_mut().truncate(truncated.to, truncated.segment_largest);
        self.cuts += 1;
        self.bytes_mut().truncate(truncated)
    }
}

fn free_all(mut cleaned: CleanedPart) -> Vec<FreedExtent> {
    cleaned.part.bytes_mut().delete_all()
}
