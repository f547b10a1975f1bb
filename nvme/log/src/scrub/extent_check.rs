//! Checks the index and the records of one extent. It replaces a damaged index, and splits damaged stretches.

use super::rebuild::IndexRebuild;
use super::split::{DamagedStretch, corrected_entry, replace_entry, split_stretch};
use super::transfer::{Step, Transfer};
use crate::api::{BlockClass, LogEvent, LogPart, LogSlot};
use crate::damage::KnownDamage;
use crate::damage::place::DamagedPlace;
use crate::device::device_requests::READ_BLOCKS;
use crate::partition::Partition;
use crate::partition::extent::Extent;
use crate::partition::layout::entry_list::EntryList;
use crate::partition::state_size::{INDEX_ENTRY_BYTES, StateSize};
use crate::resources::Resources;
use crate::space::core_space::NoSpace;
use crate::space::reserves::{Claimant, Reserves};
use crate::write::changes::change;
use base::{BLOCK_SIZE, Now, Offset, Tenancy};
use nvme_format::blob::IndexPlace;
use nvme_format::crc;
use nvme_format::index::{IndexEntry, decode_blocks, index_blocks};
use nvme_format::record::JournalChange;
use std::ops::Range;

const BLOCK: u64 = BLOCK_SIZE as u64;
/// Most bytes that one step reads and checks.
const STEP_BYTES: u64 = READ_BLOCKS as u64 * BLOCK;
/// The journal record of an index, without its entries.
const RECORD_BYTES: usize = 256;

/// An extent, and its place in the log.
#[derive(Clone, Copy)]
pub struct PlacedExtent<'a> {
    pub partition: &'a Partition,
    pub extent: &'a Extent,
    /// Its offsets lie below this one.
    pub end: Offset,
    /// Offsets may be missing between its batches.
    pub has_gaps: bool,
}

impl<'a> PlacedExtent<'a> {
    /// The first extent that has this offset or higher ones.
    pub fn from_offset(partition: &'a Partition, from: Offset) -> Option<PlacedExtent<'a>> {
        partition.parts().iter_from(from).find_map(|placed| {
            let index = placed.part.bytes().index_of(from.max(placed.part.base())).unwrap_or(0);
            let tenancy = placed.part.bytes().extents().get(index)?.state().tenancy;
            PlacedExtent::find(partition, tenancy).filter(|found| found.end > from)
        })
    }

    pub fn find(partition: &'a Partition, tenancy: Tenancy) -> Option<PlacedExtent<'a>> {
        partition.parts().iter().find_map(|placed| {
            let extents = placed.part.bytes().extents();
            let index = extents.index_of(tenancy)?;
            let end = placed.end.unwrap_or(partition.end());
            Some(PlacedExtent {
                partition,
                extent: &extents[index],
                end: extents.get(index + 1).map_or(end, |next| next.state().base_offset.min(end)),
                has_gaps: placed.kind == LogPart::Cleaned || partition.config().compaction.is_some(),
            })
        })
    }

    /// The first offset after the batches of this entry.
    fn offset_after(&self, entries: EntryList<'_>, entry: &IndexEntry) -> Offset {
        match entries.get(entries.partition_point(|other| other.offset <= entry.offset)) {
            Some(next) => self.extent.offset_at(next.offset),
            None => self.extent.open_stretch().map_or(self.end, |open| open.base),
        }
    }

    fn read(&self, bytes: Range<u64>) -> Step {
        let state = self.extent.state();
        Step::Transfer(Transfer::read(state.blocks.holding(bytes), Some(state.tenancy)))
    }
}

pub struct ExtentCheck {
    slot: LogSlot,
    tenancy: Tenancy,
    /// The check covers the stretches with these offsets. The start moves on.
    offsets: Range<Offset>,
    /// The stretches before this position are checked.
    position: u64,
    /// The partition's count of cuts at the last step. When it changes, what was read since is void.
    cuts: u32,
    /// The index blocks that were read, and their entries.
    place: Option<IndexPlace>,
    stored: Vec<IndexEntry>,
    phase: Phase,
    /// The damage below this offset is reported.
    reported: Offset,
    /// False when the namespace has no space for a larger index.
    may_split: bool,
    /// A device that damages each new index must not use up the namespace. So a check replaces only one.
    has_replaced_index: bool,
    is_index_lost: bool,
}

enum Phase {
    Idle,
    ReadingIndex(IndexPlace),
    /// The stretches at these positions are being read.
    ReadingRecords(Range<u64>),
    Rebuilding(IndexRebuild),
    /// These entries wait for the journal: a whole index, or those that replace one stretch.
    Rebuilt(Vec<IndexEntry>),
    Split(Vec<IndexEntry>),
}

impl ExtentCheck {
    pub fn new(slot: LogSlot, tenancy: Tenancy, offsets: Range<Offset>) -> ExtentCheck {
        ExtentCheck {
            slot,
            tenancy,
            offsets,
            position: 0,
            cuts: 0,
            place: None,
            stored: Vec::new(),
            phase: Phase::Idle,
            reported: Offset::ZERO,
            may_split: true,
            has_replaced_index: false,
            is_index_lost: false,
        }
    }

    pub fn slot(&self) -> LogSlot {
        self.slot
    }

    pub fn tenancy(&self) -> Tenancy {
        self.tenancy
    }

    /// The offsets that are left to check.
    pub fn offsets(&self) -> Range<Offset> {
        self.offsets.clone()
    }

    /// Returns whether the index is damaged, and could not be replaced.
    pub fn is_index_lost(&self) -> bool {
        self.is_index_lost
    }

    /// Returns whether the extent still has its blocks.
    pub fn is_needed(&self, resources: &Resources) -> bool {
        resources.partitions.get(self.slot).is_some_and(|partition| partition.parts().extent(self.tenancy).is_some())
    }

    /// `done` is the transfer that the last step has asked for.
    pub fn step(&mut self, now: Now, done: Option<Transfer>, resources: &mut Resources) -> Step {
        let Resources { partitions, read_cache, events, damage, .. } = resources;
        let Some(partition) = partitions.get(self.slot) else { return Step::Done };
        let Some(placed) = PlacedExtent::find(partition, self.tenancy) else { return Step::Done };
        let (state, (_, cuts)) = (placed.extent.state(), partition.parts().revision());
        let mut phase = std::mem::replace(&mut self.phase, Phase::Idle);
        if std::mem::replace(&mut self.cuts, cuts) != cuts {
            phase = Phase::Idle;
        }
        match (phase, done) {
            (Phase::ReadingIndex(place), Some(read)) if state.index == Some(place) => {
                let entries = decode_blocks(state.blocks.start(), self.tenancy, read.bytes()).ok();
                if let Some(mut entries) = entries.filter(|entries| entries.len() >= place.entries as usize) {
                    entries.truncate(place.entries as usize);
                    self.place = Some(place);
                    self.stored = entries;
                    damage.remove(self.slot, &|known| known.is_index(self.tenancy), events);
                } else if self.has_replaced_index {
                    self.lose_index(resources);
                    return Step::Done;
                } else if let Some(cached) = placed.extent.entries(read_cache) {
                    self.phase = Phase::Rebuilt(cached.iter().copied().collect());
                } else {
                    self.phase = Phase::Rebuilding(IndexRebuild::new(state, placed.end, placed.extent.seed()));
                }
                Step::Continue
            }
            (Phase::Rebuilding(rebuild), read) => self.rebuild(rebuild, read, placed).unwrap_or_else(|| {
                self.lose_index(resources);
                Step::Done
            }),
            (Phase::Rebuilt(entries), _) => self.replace_index(now, entries, resources),
            _ if state.index.is_some() && state.index != self.place => {
                let place = state.index.expect("it was just found");
                self.phase = Phase::ReadingIndex(place);
                placed.read(u64::from(place.block) * BLOCK..place.end() * BLOCK)
            }
            (Phase::ReadingRecords(positions), Some(read)) => {
                let damaged = self.check_records(positions, &read, placed, damage, events);
                let partition = partition.id();
                events.extend(damaged.into_iter().map(|offsets| LogEvent::Damaged { partition, offsets }));
                Step::Continue
            }
            (Phase::Split(parts), _) => {
                let mut entries: Vec<IndexEntry> = self.entries(placed.extent).iter().copied().collect();
                replace_entry(&mut entries, &parts);
                let last = placed.extent.offset_at(parts[parts.len() - 1].offset);
                match stage_index(now, self.slot, self.tenancy, entries, resources) {
                    Ok(()) => self.offsets.end = self.offsets.end.max(last.plus(1)),
                    Err(NoSpace::Full) => self.may_split = false,
                    Err(NoSpace::Yet) => {
                        self.phase = Phase::Split(parts);
                        return Step::Wait;
                    }
                }
                Step::Continue
            }
            _ => self.read_records(placed),
        }
    }

    fn entries<'a>(&'a self, extent: &'a Extent) -> EntryList<'a> {
        EntryList::new(if extent.state().index.is_some() { &self.stored } else { &[] }, &extent.state().entries)
    }

    fn read_records(&mut self, placed: PlacedExtent<'_>) -> Step {
        let (extent, entries) = (placed.extent, self.entries(placed.extent));
        let holding = entries.last_with(|entry| extent.offset_at(entry.offset) <= self.offsets.start);
        let lowest = holding.map_or(0, |entry| entry.offset);
        let first = entries.partition_point(|entry| entry.offset < lowest || entry.end() <= self.position);
        // Later bytes are still in memory, and in the journal or the blob.
        let is_due =
            |entry: &&IndexEntry| entry.end() <= extent.written() && extent.offset_at(entry.offset) < self.offsets.end;
        let mut due = (first..).map_while(|index| entries.get(index).filter(is_due));
        let Some(first) = due.next().copied() else { return Step::Done };
        if let Some(lost) = extent.given_up_at(first.position.into()) {
            self.position = lost.to.into();
            return Step::Continue;
        }
        let end_max = u64::from(first.position) / BLOCK * BLOCK + STEP_BYTES;
        let last = due.take_while(|entry| entry.end() <= end_max && !extent.is_given_up(entry.position.into())).last();
        let positions = u64::from(first.position)..last.unwrap_or(&first).end();
        self.offsets.start = self.offsets.start.max(extent.offset_at(first.offset));
        self.phase = Phase::ReadingRecords(positions.clone());
        placed.read(positions)
    }

    /// Returns the offsets of damaged batches. Ends at a stretch that also has intact ones, which is split first.
    fn check_records(
        &mut self,
        positions: Range<u64>,
        read: &Transfer,
        placed: PlacedExtent<'_>,
        known: &mut KnownDamage,
        events: &mut Vec<LogEvent>,
    ) -> Vec<Range<Offset>> {
        let (extent, entries) = (placed.extent, self.entries(placed.extent));
        let (start, mut position) = (positions.start / BLOCK * BLOCK, positions.start);
        let mut damaged: Vec<Range<Offset>> = Vec::new();
        let mut phase = Phase::Idle;
        while position < positions.end && matches!(phase, Phase::Idle) {
            let index = entries.partition_point(|entry| entry.end() <= position);
            let entry = *entries.get(index).expect("the stretches were not cut");
            let within = (position - start) as usize..(entry.end() - start) as usize;
            let bytes = &read.bytes()[within.clone()];
            position = entry.end();
            let previous = index.checked_sub(1).and_then(|index| entries.get(index)).copied();
            let is_piece = previous.iter().chain(entries.get(index + 1)).any(|other| other.offset == entry.offset);
            if read.has_read(within) && crc::append_bytes(extent.seed(), bytes) == entry.crc {
                known.remove(self.slot, &|place| place.is_stretch(self.tenancy, &entry), events);
                if !is_piece && let Some(right) = corrected_entry(entry, bytes, extent.state().base_offset) {
                    phase = Phase::Split(vec![right]);
                }
                continue;
            }
            let next = placed.offset_after(entries, &entry);
            let mut offsets = extent.offset_at(entry.offset)..next;
            if !is_piece && self.may_split {
                let (extent_base, seed, has_gaps) = (extent.state().base_offset, extent.seed(), placed.has_gaps);
                let epochs = &Vec::from_iter(placed.partition.epochs().starts().iter().copied());
                let split = split_stretch(&DamagedStretch {
                    bytes,
                    entry,
                    previous,
                    extent_base,
                    seed,
                    next,
                    has_gaps,
                    epochs,
                });
                offsets = split.damaged;
                if split.entries.len() > 1 {
                    // The damaged batches are reported when they are read again, in their own stretch.
                    phase = Phase::Split(split.entries);
                    position = entry.position.into();
                    continue;
                }
            }
            known.add(self.slot, DamagedPlace::stretch(placed.partition, extent, entries, entry, next), events);
            if offsets.end > damaged.last().map_or(self.reported, |last| last.end) {
                damaged.push(offsets);
            }
        }
        self.position = position;
        self.phase = phase;
        self.reported = damaged.last().map_or(self.reported, |last| last.end);
        if !damaged.is_empty() {
            // The next stretch may share the bad block.
            self.offsets.end = self.offsets.end.max(self.reported.plus(1).min(placed.end));
        }
        damaged
    }

    /// Returns `None` if the batches do not give an index.
    fn rebuild(&mut self, mut rebuild: IndexRebuild, read: Option<Transfer>, placed: PlacedExtent<'_>) -> Option<Step> {
        if let Some(read) = read {
            let skipped = (rebuild.wanted()?.start % BLOCK) as usize;
            // The device may deliver these blocks later, and a new index would lose their batches for ever.
            read.has_read(0..read.bytes().len()).then(|| rebuild.add(&read.bytes()[skipped..]))?.ok()?;
        }
        let Some(wanted) = rebuild.wanted() else {
            self.phase = Phase::Rebuilt(rebuild.into_entries());
            return Some(Step::Continue);
        };
        let end = rebuild.readable_until().min(wanted.start / BLOCK * BLOCK + STEP_BYTES);
        debug_assert!(end >= wanted.end, "a step reads at least a stretch");
        self.phase = Phase::Rebuilding(rebuild);
        Some(placed.read(wanted.start..end))
    }

    fn replace_index(&mut self, now: Now, entries: Vec<IndexEntry>, resources: &mut Resources) -> Step {
        match stage_index(now, self.slot, self.tenancy, entries.clone(), resources) {
            Ok(()) => {
                self.has_replaced_index = true;
                resources.events.push(LogEvent::Repaired { class: BlockClass::Index });
                Step::Continue
            }
            Err(NoSpace::Yet) => {
                self.phase = Phase::Rebuilt(entries);
                Step::Wait
            }
            Err(NoSpace::Full) => {
                self.lose_index(resources);
                Step::Done
            }
        }
    }

    /// Nobody can read the extent without its index.
    fn lose_index(&mut self, resources: &mut Resources) {
        let partition = resources.partitions.get(self.slot).expect("the step has found it");
        let placed = PlacedExtent::find(partition, self.tenancy).expect("the step has found it");
        let offsets = placed.extent.state().base_offset..placed.end;
        self.is_index_lost = true;
        let place = DamagedPlace::index(partition, self.tenancy, offsets.clone());
        resources.damage.add(self.slot, place, &mut resources.events);
        resources.events.push(LogEvent::Unrepaired { class: BlockClass::Index });
        resources.events.push(LogEvent::Damaged { partition: partition.id(), offsets });
    }
}

/// Gives the extent another index, and the blocks for it. `NoSpace::Yet` also stands for a full journal.
pub fn stage_index(
    now: Now,
    slot: LogSlot,
    tenancy: Tenancy,
    entries: Vec<IndexEntry>,
    resources: &mut Resources,
) -> Result<(), NoSpace> {
    let extent = resources.partitions.get(slot).and_then(|partition| partition.parts().extent(tenancy));
    let state = extent.expect("the caller has found it").state();
    debug_assert!(!state.sealed || entries.last().is_some_and(|last| last.end() == state.len));
    // No block is written twice, so the new index follows the old one. An active extent grows with its next batch.
    let needed = state.len.max(state.submitted).div_ceil(BLOCK) + index_blocks(entries.len());
    let lacking = if state.sealed { needed.saturating_sub(state.blocks.count().into()) } else { 0 };
    let next_to = state.blocks.ranges().next_back().map(|last| last.end());
    let blob = entries.len() as u64 * INDEX_ENTRY_BYTES + RECORD_BYTES as u64;
    if !resources.journal.can_hold(blob as usize) {
        return Err(NoSpace::Full);
    }
    resources.space.ensure(now, Claimant::Upkeep, lacking + Reserves::cost_of(StateSize { blob, pages: 0 }))?;
    if lacking > 0 {
        let blocks = resources.space.take(lacking, next_to);
        if change(resources, slot, JournalChange::ExtentGrown { tenancy, blocks: blocks.clone() }).is_err() {
            blocks.ranges().for_each(|range| resources.space.free(range));
            return Err(NoSpace::Yet);
        }
    }
    change(resources, slot, JournalChange::Reindexed { tenancy, entries }).map_err(|_| NoSpace::Yet)
}
