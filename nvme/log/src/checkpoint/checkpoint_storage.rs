//! The blocks in which a core's checkpoints lie. A block is kept as long as one of the two roots needs it.
//!
//! What the next checkpoint does not need is *retired*. The newest checkpoint still needs it, so it is freed when the
//! second one after that is complete.

use crate::api::LogSlot;
use crate::space::reserves::CheckpointBlocks;
use base::sorted_map::Entry;
use base::{Block, BlockRange, PartitionId, SortedMap};
use nvme_format::place::{BlobPlace, PagePlace};
use std::sync::Arc;

/// Where the state of a partition is.
#[derive(Clone, Debug)]
pub struct StoredState {
    pub id: PartitionId,
    /// The copies of its blob: none yet, one, or two.
    pub copies: Vec<BlobPlace>,
    /// All pages that the blob or the partition refers to.
    pub pages: Vec<Arc<PagePlace>>,
}

#[derive(Default)]
struct Retired {
    ranges: Vec<BlockRange>,
    blocks: u64,
}

#[derive(Default)]
pub struct CheckpointStorage {
    states: SortedMap<LogSlot, StoredState>,
    /// The directory of the newest checkpoint and its parts.
    directory: Vec<BlobPlace>,
    /// The number of blobs and directories that begin or end in a block. Other blocks belong to one of them alone.
    ends: SortedMap<Block, u32>,
    /// The blocks and the bytes of those blobs and directories.
    blocks: u64,
    bytes: u64,
    /// The pages of replaced blobs, until `retire_replaced` has come to them.
    replaced: Vec<Arc<PagePlace>>,
    /// Pages that the checkpoints of another core still name. None of them is retired.
    pinned: Vec<Arc<PagePlace>>,
    retired_now: Retired,
    retired_before: Retired,
}

impl Retired {
    fn add(&mut self, range: BlockRange) {
        self.blocks += u64::from(range.count);
        match self.ranges.last_mut().filter(|last| last.end() == range.start) {
            Some(last) => last.count += range.count,
            None => self.ranges.push(range),
        }
    }
}

/// The first and the last block of a place, if they differ, and the ranges between them.
fn split_ends(place: &BlobPlace) -> (impl Iterator<Item = Block>, Vec<BlockRange>) {
    const BLOCK: u64 = base::BLOCK_SIZE as u64;
    let count = place.blocks.count();
    let last = (count > 1).then(|| place.blocks.range_at(count - 1, 1).start);
    let inner =
        if count > 2 { place.blocks.holding(BLOCK..place.blocks.bytes() - BLOCK).ranges().collect() } else { vec![] };
    (std::iter::once(place.blocks.start()).chain(last), inner)
}

impl CheckpointStorage {
    pub fn state(&self, slot: LogSlot) -> Option<&StoredState> {
        self.states.get(&slot)
    }

    /// The first state after that of this slot, or the first of all.
    pub fn state_after(&self, slot: Option<LogSlot>) -> Option<(LogSlot, &StoredState)> {
        let from = slot.map_or(std::ops::Bound::Unbounded, std::ops::Bound::Excluded);
        self.states.range((from, std::ops::Bound::Unbounded)).next().map(|(slot, state)| (*slot, state))
    }

    pub fn directory(&self) -> &[BlobPlace] {
        &self.directory
    }

    /// Adds a state that an opening has found or written.
    pub fn adopt(&mut self, slot: LogSlot, state: StoredState) {
        state.copies.iter().for_each(|copy| self.hold(copy));
        let earlier = self.states.insert(slot, state);
        assert!(earlier.is_none(), "a partition is added once");
    }

    fn state_mut(&mut self, slot: LogSlot, id: PartitionId) -> &mut StoredState {
        self.states.entry(slot).or_insert_with(|| StoredState { id, copies: Vec::new(), pages: Vec::new() })
    }

    /// The partition has a new page, which its next blob may name.
    pub fn add_page(&mut self, slot: LogSlot, id: PartitionId, page: Arc<PagePlace>) {
        self.state_mut(slot, id).pages.push(page);
    }

    /// The partition's next blob has these pages. `retire_replaced` follows for those of its last one.
    pub fn set_pages(&mut self, slot: LogSlot, id: PartitionId, pages: Vec<Arc<PagePlace>>) {
        let mut replaced = std::mem::replace(&mut self.state_mut(slot, id).pages, pages);
        self.replaced.append(&mut replaced);
    }

    /// Looks at a page of a replaced blob, and retires it if nothing refers to it any more. Returns whether there was one.
    pub fn retire_replaced(&mut self) -> bool {
        let Some(page) = self.replaced.pop() else { return false };
        Arc::into_inner(page).iter().for_each(|page| self.retire_page(page));
        true
    }

    /// Partitions have new blobs, which may share blocks. With `may_share`, an equal blob stays as the second copy, unless
    /// both have a block in common.
    pub fn set_blobs(&mut self, blobs: Vec<(LogSlot, PartitionId, BlobPlace)>, may_share: bool) {
        blobs.iter().for_each(|(.., place)| self.hold(place));
        for (slot, id, place) in blobs {
            let is_apart =
                |other: &BlobPlace| other.blocks.ranges().all(|it| place.blocks.ranges().all(|own| !own.overlaps(it)));
            let mut older = std::mem::take(&mut self.state_mut(slot, id).copies);
            let kept =
                older.pop_if(|other| may_share && (other.len, other.crc) == (place.len, place.crc) && is_apart(other));
            older.iter().for_each(|copy| self.retire(copy));
            self.state_mut(slot, id).copies = std::iter::once(place).chain(kept).collect();
        }
    }

    /// The partition takes its pages to another core. The next round retires its blobs.
    pub fn take_pages(&mut self, slot: LogSlot) -> Vec<Arc<PagePlace>> {
        self.states.get_mut(&slot).map(|state| std::mem::take(&mut state.pages)).unwrap_or_default()
    }

    pub fn pin(&mut self, mut pages: Vec<Arc<PagePlace>>) {
        self.pinned.append(&mut pages);
    }

    pub fn unpin(&mut self) {
        self.replaced.append(&mut self.pinned);
    }

    /// The partition was deleted.
    pub fn remove(&mut self, slot: LogSlot) {
        let Some(StoredState { copies, pages, .. }) = self.states.remove(&slot) else { return };
        copies.iter().for_each(|copy| self.retire(copy));
        self.replaced.extend(pages);
    }

    /// The next checkpoint has another directory.
    pub fn retire_directory(&mut self) {
        std::mem::take(&mut self.directory).iter().for_each(|place| self.retire(place));
    }

    pub fn add_to_directory(&mut self, place: BlobPlace) {
        self.hold(&place);
        self.directory.push(place);
    }

    pub fn retire_blocks(&mut self, range: BlockRange) {
        self.retired_now.add(range);
    }

    pub fn retire_page(&mut self, page: &PagePlace) {
        page.copies.iter().flat_map(|copy| copy.blocks.ranges()).for_each(|range| self.retired_now.add(range));
    }

    fn hold(&mut self, place: &BlobPlace) {
        let (ends, inner) = split_ends(place);
        for block in ends {
            let users = self.ends.entry(block).or_default();
            self.blocks += u64::from(*users == 0);
            *users += 1;
        }
        self.blocks += inner.iter().map(|range| u64::from(range.count)).sum::<u64>();
        self.bytes += u64::from(place.len);
    }

    fn retire(&mut self, place: &BlobPlace) {
        let (ends, inner) = split_ends(place);
        let before = self.retired_now.blocks;
        inner.into_iter().for_each(|range| self.retired_now.add(range));
        for block in ends {
            let Entry::Occupied(mut users) = self.ends.entry(block) else { panic!("{block:?} is retired twice") };
            *users.get_mut() -= 1;
            if *users.get() == 0 {
                users.remove();
                self.retired_now.add(BlockRange::new(block, 1));
            }
        }
        self.blocks -= self.retired_now.blocks - before;
        self.bytes -= u64::from(place.len);
    }

    /// The root of a new checkpoint is durable. Returns the blocks that neither it nor the one before needs.
    pub fn publish(&mut self) -> Vec<BlockRange> {
        assert!(self.replaced.is_empty(), "a round retires all pages that it replaces");
        std::mem::replace(&mut self.retired_before, std::mem::take(&mut self.retired_now)).ranges
    }

    /// What the reserve has to know between two checkpoints.
    pub fn blocks(&self) -> CheckpointBlocks {
        let held = self.blocks + self.retired_now.blocks + self.retired_before.blocks;
        CheckpointBlocks { held, freed_next: self.retired_before.blocks, written: 0, is_partial: false }
    }

    /// The bytes of the blobs and directories that the next checkpoint may keep, and of their blocks.
    pub fn fill(&self) -> (u64, u64) {
        (self.bytes, self.blocks * base::BLOCK_SIZE as u64)
    }
}
