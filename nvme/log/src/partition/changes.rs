//! Applies the changes of a partition that are not appends.

use super::Partition;
use super::epochs::EpochTable;
use super::producers::ProducerTable;
use super::segments::empty_segment;
use super::state_size::{EPOCH_BYTES, EXTENT_BYTES, INDEX_ENTRY_BYTES, SEGMENT_BYTES};
use crate::journal::commit_effects::FreedExtent;
use base::Offset;
use mistakes::Mistake;
use nvme_format::block_map::RANGE_BYTES;
use nvme_format::record::{Cleaned, CleanerStep, JournalChange, Link, TransactionEnded, Truncated, Version};

/// The most that an aborted transaction takes, with its entry among the ended ones.
const ENDED_BYTES: u64 = 48;
/// The first and the last item of each list leave their pages when others are removed.
const LIST_ENDS_BYTES: u64 = EPOCH_BYTES + 2 * (SEGMENT_BYTES + EXTENT_BYTES + 16 * RANGE_BYTES);

impl Partition {
    /// Makes a change that is not an append. Returns the link for its record, and the extents that it freed.
    pub(crate) fn change(&mut self, version: Version, change: &JournalChange<'_>) -> (Link, Vec<FreedExtent>) {
        let link = self.link(version);
        let freed = self.apply(change);
        self.blob_size.add(growth_by(change) + self.producers.pages_mut().take_blob_growth());
        self.note_active_extent();
        self.check_invariants();
        (link, freed)
    }

    fn apply(&mut self, change: &JournalChange<'_>) -> Vec<FreedExtent> {
        match change {
            JournalChange::AppendInline { .. } | JournalChange::AppendDirect { .. } => {
                unreachable!("appends have functions of their own")
            }
            JournalChange::Created { created_at } => self.created_at = *created_at,
            JournalChange::Deleted => return self.restart(self.end),
            JournalChange::ExtentTaken(taken) => self.bytes_mut().take_extent(taken),
            JournalChange::ExtentGrown { tenancy, blocks } => {
                self.blob_size.add(self.parts.change_extent(*tenancy, |extent| extent.grow(blocks)));
            }
            JournalChange::ExtentShrunk { tenancy, blocks } => {
                let mut freed = Vec::new();
                self.blob_size.add(self.parts.change_extent(*tenancy, |extent| freed.push(extent.shrink(*blocks))));
                return freed;
            }
            JournalChange::Reindexed { tenancy, entries } => {
                self.parts.note_cut();
                self.blob_size.add(self.parts.change_extent(*tenancy, |extent| extent.reindex(entries)));
            }
            JournalChange::Rolled => self.roll(),
            JournalChange::Truncated(truncated) => return self.truncate(truncated),
            JournalChange::LogStartMoved { to } => return self.move_log_start(*to),
            JournalChange::Restarted { at } => return self.restart(*at),
            JournalChange::EpochStarted { epoch, offset } => {
                self.blob_size.add(if self.epochs.start(*epoch, *offset) { EPOCH_BYTES } else { 0 });
            }
            JournalChange::HighWatermark { offset } => {
                self.advance_high_watermark(*offset);
                self.journaled_high_watermark = *offset;
            }
            JournalChange::TransactionEnded(ended) => self.end_transaction(ended),
            JournalChange::DirtyOffset { offset } => self.dirty_offset = Some(*offset),
            JournalChange::Moved { .. } => {}
            JournalChange::LossAccepted { end } => {
                self.suspect = None;
                self.high_watermark = self.high_watermark.min(*end);
            }
            JournalChange::GivenUp { tenancy, ranges } => {
                self.parts.note_cut();
                self.blob_size.add(self.parts.change_extent(*tenancy, |extent| extent.give_up(ranges)));
            }
            JournalChange::Cleaned(cleaned) => return self.swap(&self.step_of(cleaned)),
            JournalChange::CleanerStep(step) => return self.swap(step),
            JournalChange::Rejoined => return self.rejoin(),
        }
        Vec::new()
    }

    fn roll(&mut self) {
        let (end, position) = (self.end, self.bytes().end());
        self.parts.appended_segments_mut().push(empty_segment(end, position));
        self.bytes_mut().seal(end);
        self.history.find_boundary(self.parts.appended_segments());
    }

    fn end_transaction(&mut self, ended: &TransactionEnded) {
        let Partition { producers, history, blob_size, .. } = self;
        let first = producers.end_transaction(ended, |state| blob_size.add(history.on_replaced(state, ended.marker)));
        if let Some(first) = first {
            self.transactions.end(ended, first, self.producers.first_open());
        }
    }

    /// A pass of an older media format is one step. Its aborted transactions are all in memory.
    fn step_of(&self, Cleaned { log, dirty_offset, aborted_kept }: &Cleaned) -> CleanerStep {
        let sections = self.transactions.aborted().sections_from(Offset::ZERO);
        let aborted = sections.flat_map(|section| section.items().unwrap_or_default());
        CleanerStep {
            from: None,
            log: log.clone(),
            cut: base::Position(self.parts.appended().part.position_of(log.end)),
            keys_read_until: *dirty_offset,
            aborted_kept: aborted.filter(|range| aborted_kept.binary_search(&range.last).is_ok()).copied().collect(),
        }
    }

    /// Replaces the records of a step of the cleaner.
    fn swap(&mut self, step: &CleanerStep) -> Vec<FreedExtent> {
        let clean_until = step.keys_read_until.min(step.log.end);
        let is_ahead = Mistake::StepAheadOfItsRecords.is_made();
        self.dirty_offset = Some(self.dirty_offset().max(if is_ahead { step.keys_read_until } else { clean_until }));
        self.advance_high_watermark(step.log.end);
        let markers = step.from.unwrap_or(Offset::ZERO)..clean_until;
        if !markers.is_empty() {
            self.transactions.aborted_mut().replace(markers, step.aborted_kept.clone());
            self.transactions.aborted_mut().delete_before(self.log_start);
        }
        let largest = step.log.extents.iter().map(|extent| extent.blocks.bytes()).max();
        self.largest_extent = self.largest_extent.max(largest.unwrap_or(0));
        let splits = self.parts.appended_segments().containing(step.log.end).base < step.log.end;
        let freed = self.parts.swap(self.id, step);
        match splits {
            true => self.history.on_segment_split(self.parts.appended_segments()),
            false => self.history.delete_before(self.parts.appended_segments()),
        }
        freed
    }

    /// No page holds the segments and extents of the former cleaned parts.
    fn rejoin(&mut self) -> Vec<FreedExtent> {
        let freed = self.parts.rejoin();
        self.history.clear(self.parts.appended_segments());
        let extents =
            self.extents().map(|extent| EXTENT_BYTES + extent.state().blocks.ranges().len() as u64 * RANGE_BYTES);
        self.blob_size.add(extents.sum::<u64>() + self.parts.appended_segments().len() as u64 * SEGMENT_BYTES);
        freed
    }

    /// Removes all records, also those that wait for a direct write. The log goes on at an offset.
    pub(super) fn restart(&mut self, at: Offset) -> Vec<FreedExtent> {
        let mut freed = self.pending.cancel();
        self.epochs = EpochTable::default();
        self.producers = ProducerTable::default();
        self.transactions.truncate(Offset(i64::MIN));
        self.log_start = at;
        self.end = at;
        self.high_watermark = at;
        self.durable.reset(at);
        self.staged = None;
        self.dirty_offset = None;
        freed.append(&mut self.parts.restart(at));
        self.history.clear(self.parts.appended_segments());
        freed
    }

    fn move_log_start(&mut self, to: Offset) -> Vec<FreedExtent> {
        if to <= self.log_start {
            return Vec::new();
        }
        self.log_start = to;
        let freed = self.parts.delete_before(to, self.end);
        self.epochs.delete_before(to);
        self.transactions.aborted_mut().delete_before(to);
        self.history.delete_before(self.parts.appended_segments());
        self.high_watermark = self.high_watermark.max(to);
        self.dirty_offset = self.dirty_offset.map(|dirty| dirty.max(to));
        freed
    }

    /// Removes everything from an offset on (nvme/README.md rule 11).
    fn truncate(&mut self, truncated: &Truncated) -> Vec<FreedExtent> {
        let to = truncated.to;
        self.end = to;
        self.durable.truncate(self.version, to);
        self.staged = self.staged.map(|(version, up_to)| (version, up_to.min(to)));
        self.epochs.truncate(to);
        self.producers.truncate(to, &truncated.producers);
        self.transactions.truncate(to);
        self.high_watermark = self.high_watermark.min(to);
        self.dirty_offset = self.dirty_offset.map(|dirty| dirty.min(to));
        let freed = self.parts.truncate(truncated);
        self.history.truncate(to, self.parts.appended_segments());
        freed
    }
}

/// The most bytes by which a change lets a blob grow, beside those that its own code counts.
fn growth_by(change: &JournalChange<'_>) -> u64 {
    let len = || change.encoded_len() as u64;
    match change {
        JournalChange::HighWatermark { .. } | JournalChange::EpochStarted { .. } => 0,
        JournalChange::ExtentShrunk { .. } | JournalChange::Created { .. } | JournalChange::Deleted => 0,
        JournalChange::TransactionEnded(_) => ENDED_BYTES,
        JournalChange::ExtentGrown { .. } => len(),
        // A seal closes a stretch.
        JournalChange::ExtentTaken(_) => len() + EXTENT_BYTES + INDEX_ENTRY_BYTES,
        JournalChange::Rolled => SEGMENT_BYTES + INDEX_ENTRY_BYTES,
        _ => len() + LIST_ENDS_BYTES,
    }
}
