//! The remote segments as one replica sees them. Two logs that have the same leader epoch at an offset are equal up to
//! that offset. So the epochs say which segments have this replica's records.

use crate::metadata::catalog::PartitionCatalog;
use crate::metadata::segment_list::{ListedSegment, SegmentList};
use base::{LeaderEpoch, Offset};
use link::{EpochOffset, LogSurvey, TierStep};
use mistakes::Mistake;
use std::ops::Range;

#[derive(Clone, Copy)]
pub(crate) struct RemoteLog<'a> {
    pub catalog: &'a PartitionCatalog,
    pub survey: &'a LogSurvey,
    /// Finished copies have all local records before this offset (controlplane/tier/README.md rule 2).
    pub copied_end: Offset,
}

impl<'a> RemoteLog<'a> {
    pub fn new(catalog: &'a PartitionCatalog, survey: &'a LogSurvey) -> RemoteLog<'a> {
        let mut log = RemoteLog { catalog, survey, copied_end: survey.local_start.max(survey.log_start) };
        log.copied_end = log.run_end(catalog.finished(), log.copied_end..survey.end);
        if Mistake::DeleteBeforeCopyFinished.is_made() {
            log.copied_end = log.run_end(catalog.started(), log.copied_end..survey.end);
        }
        debug_assert!(log.copied_end <= survey.end);
        log
    }

    /// Up to where the segment has records of this log. After an unclean election, that can be in its middle.
    pub fn shared_end(&self, segment: &ListedSegment) -> Option<Offset> {
        let is_unadopted = segment.is_restored() && segment.end > self.survey.local_start;
        if is_unadopted || self.catalog.is_void(segment) {
            return None;
        }
        let epochs = &self.survey.epochs;
        segment.epochs.iter().enumerate().rev().find_map(|(at, entry)| {
            let theirs = epoch_range(&segment.epochs, at, segment.end);
            let own_at = epochs.binary_search_by_key(&entry.epoch, |own| own.epoch).ok()?;
            let own = epoch_range(epochs, own_at, self.survey.end);
            Some(theirs.end.min(own.end)).filter(|end| *end > theirs.start.max(own.start))
        })
    }

    /// All its records belong to this log.
    pub fn agrees(&self, segment: &ListedSegment) -> bool {
        self.shared_end(segment) == Some(segment.end)
    }

    pub fn is_covered(&self, offsets: Range<Offset>) -> bool {
        self.run_end(self.catalog.finished(), offsets.clone()) >= offsets.end
    }

    /// The first offset from `from` on that the store or the local log has.
    pub fn next_stored(&self, from: Offset) -> Offset {
        let mut next = self.survey.local_start;
        for segment in self.catalog.finished().ending_after(from) {
            if next <= from {
                break;
            }
            if segment.first() < next && self.shared_end(segment) > Some(from) {
                next = segment.first();
            }
        }
        next.max(from)
    }

    /// The step that corrects the replica's tiered end. It lowers the end if copies were deleted.
    pub fn tiered_step(&self) -> Option<TierStep> {
        let end = self.copied_end;
        let before = self.survey.epochs.iter().rfind(|entry| entry.offset < end && end > self.survey.log_start);
        match before {
            Some(entry) if self.survey.tiered_end != Some(end) => {
                Some(TierStep::Tiered { end, last_epoch: entry.epoch })
            }
            None if self.survey.tiered_end > Some(end) => {
                Some(TierStep::Tiered { end: self.survey.log_start, last_epoch: LeaderEpoch(-1) })
            }
            _ => None,
        }
    }

    /// The step by which an empty leader takes over a finished restore (controlplane/tier/README.md rule 10).
    pub fn adoption(&self) -> Option<TierStep> {
        let end = self.unadopted_end().filter(|_| self.survey.log_start == self.survey.end)?;
        let mut log_start = end;
        for segment in self.catalog.finished().iter().rev() {
            if segment.end >= log_start {
                log_start = log_start.min(segment.first());
            }
        }
        // A follower may have moved to the restored log start before it became the leader.
        [Offset::ZERO, log_start].contains(&self.survey.end).then_some(TierStep::Adopt { log_start, end })
    }

    /// The end of a finished restore that this log does not continue.
    pub fn unadopted_end(&self) -> Option<Offset> {
        self.catalog.finished_restore().filter(|end| *end > self.survey.local_start)
    }

    /// How far agreeing segments reach from the start of `offsets` without a gap. The search stops at their end.
    fn run_end(&self, list: &SegmentList, offsets: Range<Offset>) -> Offset {
        let mut end = offsets.start;
        for segment in list.ending_after(end) {
            if end >= offsets.end {
                break;
            }
            if segment.first() <= end && self.agrees(segment) {
                end = segment.end;
            }
        }
        end
    }
}

/// The offsets of one entry, in a list of epochs that ends at `end`.
pub(super) fn epoch_range(epochs: &[EpochOffset], at: usize, end: Offset) -> Range<Offset> {
    epochs[at].offset..epochs.get(at + 1).map_or(end, |next| next.offset.min(end))
}
