//! Applies the changes of a partition that are not appends.

use super::Partition;
use super::epochs::NO_EPOCH;
use super::extent::Extent;
use super::layout::segments::empty_segment;
use super::restart_state::RestartState;
use super::state_size::{EPOCH_BYTES, EXTENT_BYTES, INDEX_ENTRY_BYTES, SEGMENT_BYTES};
use crate::journal::commit_effects::FreedExtent;
use base::{BlockRange, Offset, Tenancy};
use mistakes::Mistake;
use nvme_format::blob::ExtentState;
use nvme_format::block_map::RANGE_BYTES;
use nvme_format::record::{Cleaned, CleanerStep, JournalChange, Link, TransactionEnded, Truncated, Version};

/// The most that an aborted transaction takes, with its entry among the ended ones.
const ENDED_BYTES: u64 = 48;
/// The first and the last item of each list leave their pages when others are removed.
const LIST_ENDS_BYTES: u64 = EPOCH_BYTES + 2 * (SEGMENT_BYTES + EXTENT_BYTES + 16 * RANGE_BYTES);

/// Makes a change that is not an append. Returns the link for its record, and the extents that it freed.
pub fn make(partition: &mut Partition, version: Version, change: &JournalChange<'_>) -> (Link, Vec<FreedExtent>) {
    let link = partition.link(version);
    let growth = growth_by(change) + growth_of_lists(partition, change);
    let freed = apply(partition, change);
    partition.blob_size.add(growth + partition.producers.pages_mut().take_blob_growth());
    partition.note_active_extent();
    partition.check_invariants();
    (link, freed)
}

fn apply(partition: &mut Partition, change: &JournalChange<'_>) -> Vec<FreedExtent> {
    match change {
        JournalChange::AppendInline { .. } | JournalChange::AppendDirect { .. } => {
            unreachable!("appends have functions of their own")
        }
        JournalChange::Created { created_at } => partition.created_at = *created_at,
        JournalChange::Deleted => return partition.restart(partition.end),
        JournalChange::ExtentTaken(taken) => partition.bytes_mut().take_extent(taken),
        JournalChange::ExtentGrown { tenancy, blocks } => {
            partition.blob_size.add(partition.parts.change_extent(*tenancy, |extent| extent.grow(blocks)));
        }
        JournalChange::ExtentShrunk { tenancy, blocks } => {
            let mut freed = Vec::new();
            partition
                .blob_size
                .add(partition.parts.change_extent(*tenancy, |extent| freed.push(extent.shrink(*blocks))));
            return freed;
        }
        JournalChange::Reindexed { tenancy, entries } => {
            partition.parts.note_cut();
            partition.blob_size.add(partition.parts.change_extent(*tenancy, |extent| extent.reindex(entries)));
        }
        JournalChange::Rolled => roll(partition),
        JournalChange::Truncated(truncated) => return truncate(partition, truncated),
        JournalChange::LogStartMoved { to } => return move_log_start(partition, *to),
        JournalChange::LocalStartMoved { to } => return move_local_start(partition, *to),
        JournalChange::Continued(continued) => {
            let freed = partition.clear(continued.at);
            RestartState::from_record(continued).move_into(partition);
            return freed;
        }
        JournalChange::Restarted { at } => return partition.restart(*at),
        JournalChange::EpochStarted { epoch: NO_EPOCH, offset } => partition.epochs.truncate(*offset),
        JournalChange::EpochStarted { epoch, offset } => {
            partition.blob_size.add(if partition.epochs.start(*epoch, *offset) { EPOCH_BYTES } else { 0 });
        }
        JournalChange::HighWatermark { offset } => {
            partition.advance_high_watermark(*offset);
            partition.journaled_high_watermark = *offset;
        }
        JournalChange::TransactionEnded(ended) => end_transaction(partition, ended),
        JournalChange::DirtyOffset { offset } => partition.dirty_offset = Some(*offset),
        JournalChange::Moved { .. } | JournalChange::ExtentFreed { .. } => {}
        JournalChange::LossAccepted { end } => {
            partition.suspect = None;
            partition.high_watermark = partition.high_watermark.min(*end);
        }
        JournalChange::GivenUp { tenancy, ranges } => {
            partition.parts.note_cut();
            partition.blob_size.add(partition.parts.change_extent(*tenancy, |extent| extent.give_up(ranges)));
        }
        JournalChange::Cleaned(cleaned) => return swap(partition, &step_of(partition, cleaned)),
        JournalChange::CleanerStep(step) => return swap(partition, step),
        JournalChange::Rejoined => return rejoin(partition),
    }
    Vec::new()
}

/// Puts other blocks in the place of an extent's blocks with these numbers. Only checkpoints store this change.
pub fn replace_blocks(partition: &mut Partition, tenancy: Tenancy, blocks: &[(u32, BlockRange)]) {
    let replace = |extent: &mut Extent| blocks.iter().for_each(|(number, block)| extent.replace_block(*number, *block));
    partition.blob_size.add(partition.parts.change_extent(tenancy, replace) + 2 * RANGE_BYTES * blocks.len() as u64);
    partition.changed = true;
}

fn roll(partition: &mut Partition) {
    let (end, position) = (partition.end, partition.bytes().end());
    partition.parts.appended_segments_mut().push(empty_segment(end, position));
    partition.bytes_mut().seal(end);
    partition.history.find_boundary(partition.parts.appended_segments());
}

fn end_transaction(partition: &mut Partition, ended: &TransactionEnded) {
    let Partition { producers, history, blob_size, .. } = partition;
    let first = producers.end_transaction(ended, |state| blob_size.add(history.on_replaced(state, ended.marker)));
    if let Some(first) = first {
        partition.transactions.end(ended, first, partition.producers.first_open());
    }
}

/// A pass of an older media format is one step. Its aborted transactions are all in memory.
fn step_of(partition: &Partition, Cleaned { log, dirty_offset, aborted_kept }: &Cleaned) -> CleanerStep {
    let sections = partition.transactions.aborted().sections_from(Offset::ZERO);
    let aborted = sections.flat_map(|section| section.items().unwrap_or_default());
    CleanerStep {
        from: None,
        log: log.clone(),
        cut: base::Position(partition.parts.appended().part.position_of(log.end)),
        keys_read_until: *dirty_offset,
        aborted_kept: aborted.filter(|range| aborted_kept.binary_search(&range.last).is_ok()).copied().collect(),
    }
}

/// Replaces the records of a step of the cleaner.
fn swap(partition: &mut Partition, step: &CleanerStep) -> Vec<FreedExtent> {
    let clean_until = step.keys_read_until.min(step.log.end);
    let is_ahead = Mistake::StepAheadOfItsRecords.is_made();
    partition.dirty_offset =
        Some(partition.dirty_offset().max(if is_ahead { step.keys_read_until } else { clean_until }));
    partition.advance_high_watermark(step.log.end);
    let markers = step.from.unwrap_or(Offset::ZERO)..clean_until;
    if !markers.is_empty() {
        partition.transactions.aborted_mut().replace(markers, step.aborted_kept.clone());
        partition.transactions.aborted_mut().delete_before(partition.local_start);
    }
    let largest = step.log.extents.iter().map(|extent| extent.blocks.bytes()).max();
    partition.largest_extent = partition.largest_extent.max(largest.unwrap_or(0));
    let splits = partition.parts.appended_segments().containing(step.log.end).base < step.log.end;
    let mut freed = partition.parts.swap(partition.id, step);
    match splits {
        true => partition.history.on_segment_split(partition.parts.appended_segments()),
        false => partition.history.delete_before(partition.parts.appended_segments()),
    }
    if step.keys_read_until == Offset::ZERO && step.log.end <= partition.local_start {
        // The step has only freed deleted records, and leaves no cleaned part (nvme/SPACE.md#within-a-segment).
        freed.append(&mut partition.parts.delete_before(partition.local_start, partition.end));
        partition.history.delete_before(partition.parts.appended_segments());
    }
    freed
}

fn rejoin(partition: &mut Partition) -> Vec<FreedExtent> {
    let freed = partition.parts.rejoin();
    partition.history.clear(partition.parts.appended_segments());
    freed
}

fn move_log_start(partition: &mut Partition, to: Offset) -> Vec<FreedExtent> {
    if to <= partition.log_start {
        return Vec::new();
    }
    partition.log_start = to;
    partition.epochs.delete_before(to);
    move_local_start(partition, to)
}

fn move_local_start(partition: &mut Partition, to: Offset) -> Vec<FreedExtent> {
    if to <= partition.local_start {
        return Vec::new();
    }
    partition.local_start = to;
    let freed = partition.parts.delete_before(to, partition.end);
    partition.transactions.aborted_mut().delete_before(to);
    partition.history.delete_before(partition.parts.appended_segments());
    partition.high_watermark = partition.high_watermark.max(to);
    partition.dirty_offset = partition.dirty_offset.map(|dirty| dirty.max(to));
    freed
}

/// Removes everything from an offset on (nvme/README.md rule 11).
fn truncate(partition: &mut Partition, truncated: &Truncated) -> Vec<FreedExtent> {
    let to = truncated.to;
    partition.end = to;
    partition.cuts += 1;
    partition.tiered_end = partition.tiered_end.filter(|end| *end <= to);
    partition.durable.truncate(partition.version, to);
    partition.staged = partition.staged.map(|(version, up_to)| (version, up_to.min(to)));
    partition.epochs.truncate(to);
    partition.producers.truncate(to, &truncated.producers);
    partition.transactions.truncate(to);
    partition.high_watermark = partition.high_watermark.min(to);
    partition.journaled_high_watermark = partition.journaled_high_watermark.min(to);
    partition.dirty_offset = partition.dirty_offset.map(|dirty| dirty.min(to));
    let freed = partition.parts.truncate(truncated);
    partition.history.truncate(to, partition.parts.appended_segments());
    freed
}

/// The bytes of the index entries, extents and segments that a truncation or a rejoin would bring into the blob.
pub fn growth_of_lists(partition: &Partition, change: &JournalChange<'_>) -> u64 {
    let entries_bytes = |count: usize| count as u64 * INDEX_ENTRY_BYTES;
    let extent_bytes = |extent: &Extent| {
        let ExtentState { blocks, entries, given_up, .. } = extent.state();
        let ranges = blocks.ranges().len() as u64 * RANGE_BYTES;
        EXTENT_BYTES + ranges + entries_bytes(entries.len()) + size_of_val(given_up.as_slice()) as u64
    };
    match change {
        JournalChange::Truncated(Truncated { position, entries, .. }) => {
            let Some(last) = position.0.checked_sub(1).and_then(|at| partition.bytes().extent_at(at)) else { return 0 };
            // An extent that becomes the last one leaves its page.
            let unpaged = if last.end() < partition.bytes().end() { extent_bytes(last) } else { 0 };
            unpaged + entries_bytes(entries.len().saturating_sub(last.state().entries.len()))
        }
        // Their positions change, so no page holds them any more.
        JournalChange::Rejoined => {
            let segments: usize = partition.parts.iter().map(|placed| placed.part.segments().len()).sum();
            partition.extents().map(extent_bytes).sum::<u64>() + segments as u64 * SEGMENT_BYTES
        }
        _ => 0,
    }
}

/// The most bytes by which a change lets a blob grow, beside those that its own code and `growth_of_lists` count.
fn growth_by(change: &JournalChange<'_>) -> u64 {
    let len = || change.encoded_len() as u64;
    match change {
        JournalChange::EpochStarted { epoch: NO_EPOCH, .. } => EPOCH_BYTES,
        JournalChange::HighWatermark { .. } | JournalChange::EpochStarted { .. } => 0,
        JournalChange::ExtentShrunk { .. } | JournalChange::Created { .. } | JournalChange::Deleted => 0,
        JournalChange::TransactionEnded(_) => ENDED_BYTES,
        JournalChange::ExtentGrown { .. } => len(),
        JournalChange::Truncated(_) => INDEX_ENTRY_BYTES + LIST_ENDS_BYTES,
        // A seal closes a stretch.
        JournalChange::ExtentTaken(_) => len() + EXTENT_BYTES + INDEX_ENTRY_BYTES,
        JournalChange::Rolled => SEGMENT_BYTES + INDEX_ENTRY_BYTES,
        _ => len() + LIST_ENDS_BYTES,
    }
}
