//! Writes the proven bytes of a damaged stretch (nvme/RECOVERY.md#patches). Each wrong block gets a new block, which
//! takes its place in the extent when it is flushed and read back. Checkpoints make that durable, and then free the old
//! block. A crash before that leaves the extent as it was.

use super::extent_check::ExtentCheck;
use super::transfer::{Step, Transfer};
use crate::api::LogSlot;
use crate::checkpoint::checkpointer::Checkpointer;
use crate::damage::place::ProvenBytes;
use crate::partition::changes::replace_blocks;
use crate::partition::state_size::StateSize;
use crate::resources::Resources;
use crate::space::core_space::NoSpace;
use crate::space::reserves::{Claimant, Reserves};
use base::{BLOCK_SIZE, BlockRange, Now};
use nvme_format::BlockMap;

/// The most by which a patch lets a blob grow: the page of its extent returns to the blob.
const BLOB_GROWTH: u64 = 64 * 1024;
/// A patch tries other new blocks until it has rejected so many.
const REJECTED_MAX: usize = 64;

pub struct Patch {
    slot: LogSlot,
    proven: ProvenBytes,
    phase: Phase,
    /// The numbers of the wrong blocks in the extent, and their right contents.
    numbers: Vec<u32>,
    contents: Vec<u8>,
    /// Where these contents are written.
    targets: BlockMap,
    /// The new blocks among the targets, by their numbers in the extent.
    taken: Vec<(u32, BlockRange)>,
    /// New blocks that were not read back right. The patch holds them, so that it does not get them again.
    rejected: Vec<BlockRange>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Reading,
    Placing,
    Writing,
    Verifying,
    Replacing,
}

impl Patch {
    pub fn new(slot: LogSlot, proven: ProvenBytes) -> Patch {
        Patch {
            slot,
            proven,
            phase: Phase::Reading,
            numbers: Vec::new(),
            contents: Vec::new(),
            targets: BlockMap::default(),
            taken: Vec::new(),
            rejected: Vec::new(),
        }
    }

    /// The blocks of the extent, if it still has the stretch.
    pub fn extent_blocks<'a>(&self, resources: &'a Resources) -> Option<&'a BlockMap> {
        let state = resources.partitions.get(self.slot)?.parts().extent(self.proven.tenancy)?.state();
        (self.proven.entry.end() <= state.len).then_some(&state.blocks)
    }

    /// Ends the patch. Returns the check that gives the index the timestamps of the patched batches.
    pub fn finish(self, resources: &mut Resources) -> Option<ExtentCheck> {
        self.rejected.iter().for_each(|block| resources.space.free_written(*block, &mut resources.requests));
        let ProvenBytes { tenancy, entry, .. } = self.proven;
        let first = resources.partitions.get(self.slot)?.parts().extent(tenancy)?.offset_at(entry.offset);
        Some(ExtentCheck::new(self.slot, tenancy, first..first.plus(1)))
    }

    /// Returns whether the next step needs a moment between two rounds.
    pub fn waits_for_round(&self) -> bool {
        self.phase == Phase::Replacing
    }

    /// `done` is the transfer that the last step has asked for, unless that has timed out.
    pub fn step(
        &mut self,
        now: Now,
        done: Option<Transfer>,
        checkpointer: &mut Checkpointer,
        resources: &mut Resources,
    ) -> Step {
        let Some(blocks) = self.extent_blocks(resources).cloned() else {
            self.free_taken(resources);
            return Step::Done;
        };
        let ProvenBytes { tenancy, entry, .. } = self.proven;
        match (self.phase, done) {
            (Phase::Reading, None) => {
                return Step::Transfer(Transfer::read(
                    blocks.holding(entry.position.into()..entry.end()),
                    Some(tenancy),
                ));
            }
            (Phase::Reading, Some(read)) => self.find_wrong_blocks(&read),
            (Phase::Placing, _) => return self.place(now, &blocks, resources),
            (Phase::Writing, _) | (Phase::Verifying, None) => {
                self.phase = Phase::Verifying;
                return Step::Transfer(Transfer::read(self.targets.clone(), Some(tenancy)));
            }
            (Phase::Verifying, Some(read)) if read.bytes() == self.contents => self.phase = Phase::Replacing,
            (Phase::Verifying, Some(_)) if !self.taken.is_empty() && self.rejected.len() < REJECTED_MAX => {
                self.rejected.extend(self.taken.drain(..).map(|(_, block)| block));
                self.phase = Phase::Placing;
            }
            (Phase::Verifying, Some(_)) => {
                self.free_taken(resources);
                resources.damage.on_patch_failed(self.slot, &self.proven, &mut resources.events);
                return Step::Done;
            }
            (Phase::Replacing, _) if self.taken.is_empty() || !checkpointer.is_running() => {
                self.replace(&blocks, checkpointer, resources);
                return Step::Done;
            }
            (Phase::Replacing, _) if resources.space.is_checkpoint_stuck() => {
                self.free_taken(resources);
                self.phase = Phase::Placing;
            }
            (Phase::Replacing, _) => return Step::Wait,
        }
        Step::Continue
    }

    /// The bytes of other stretches in the first and the last block stay as they were read.
    fn find_wrong_blocks(&mut self, read: &Transfer) {
        let position = self.proven.entry.position as usize;
        let mut right = read.bytes().to_vec();
        right[position % BLOCK_SIZE..][..self.proven.bytes.len()].copy_from_slice(&self.proven.bytes);
        for at in (0..right.len()).step_by(BLOCK_SIZE) {
            let block = at..at + BLOCK_SIZE;
            if !read.has_read(block.clone()) || right[block.clone()] != read.bytes()[block.clone()] {
                self.numbers.push(((position + at) / BLOCK_SIZE) as u32);
                self.contents.extend_from_slice(&right[block]);
            }
        }
        self.phase = if self.numbers.is_empty() { Phase::Replacing } else { Phase::Placing };
    }

    /// A block is written in its old place if the namespace is full. So is the first block of an extent, because all
    /// checksums of the extent depend on its place.
    fn place(&mut self, now: Now, blocks: &BlockMap, resources: &mut Resources) -> Step {
        let space = &mut resources.space;
        let needed = self.numbers.len() as u64 + Reserves::cost_of(StateSize { blob: BLOB_GROWTH, pages: 0 });
        let has_room = match space.ensure(now, Claimant::Upkeep, needed) {
            _ if space.is_checkpoint_stuck() => false,
            Err(NoSpace::Yet) => return Step::Wait,
            room => room.is_ok(),
        };
        self.targets = BlockMap::default();
        for &number in &self.numbers {
            let next_to = self.taken.last().map(|(_, last)| last.end());
            let new = (has_room && number > 0).then(|| space.take(1, next_to).range_at(0, 1));
            self.taken.extend(new.map(|block| (number, block)));
            self.targets.push(new.unwrap_or(blocks.range_at(number, 1)));
        }
        self.phase = Phase::Writing;
        Step::Transfer(Transfer::write(self.targets.clone(), self.contents.clone(), Some(self.proven.tenancy)))
    }

    fn replace(&self, old: &BlockMap, checkpointer: &mut Checkpointer, resources: &mut Resources) {
        let ProvenBytes { tenancy, entry, .. } = self.proven;
        if !self.taken.is_empty() {
            let partition = resources.partitions.get_mut(self.slot).expect("it has the extent");
            let before = partition.state_size();
            replace_blocks(partition, tenancy, &self.taken);
            resources.space.on_resized(before, partition.state_size());
            self.taken.iter().for_each(|(number, _)| checkpointer.retire(old.range_at(*number, 1)));
        }
        resources.read_cache.forget_unreadable(tenancy, entry.position);
        resources.damage.remove(self.slot, &|place| place.is_stretch(tenancy, &entry), &mut resources.events);
    }

    fn free_taken(&mut self, resources: &mut Resources) {
        self.taken.drain(..).for_each(|(_, block)| resources.space.free_written(block, &mut resources.requests));
    }
}
