//! The free blocks that a core keeps from appends, so that nothing gets stuck (nvme/SPACE.md#reserves).

use crate::partition::state_size::StateSize;
use crate::space::limits::{EXTENT_MIN, SpaceLimits};
use base::BLOCK_SIZE;
use mistakes::Mistake;

const BLOCK: u64 = BLOCK_SIZE as u64;
/// Blocks of a checkpoint beside its blobs and their entries: the directory, partly filled blocks, and a root.
const CHECKPOINT_OVERHEAD: u64 = 8;
/// A checkpoint takes this part more than its bytes: each write ends with a partly filled block, and the directory
/// lists each range of blocks. The output of the cleaner may grow as much.
const OVERHEAD_PART: u64 = 32;
/// The blocks that a partition with small batches takes beside them: a partly filled block, an index, and its last stretch
/// in three checkpoints.
const PARTITION_OVERHEAD: u64 = 11;

/// Blocks of the smallest step of the cleaner beside its bytes: a partly filled block, an index, and the growth of checkpoints.
const STEP_OVERHEAD: u64 = 8;

/// Who wants blocks. Each may also use the reserves of those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Claimant {
    Data,
    /// `__share_group_state` may use a quarter of the internal reserve.
    ShareState,
    /// What may use half of the internal reserve: tombstones, the saved view, and new indexes of the scrub.
    Upkeep,
    /// The other internal topics, transaction markers, and the expiry of producers.
    Internal,
    Cleaner,
    /// The changed pages of producers. They leave room for the blobs of the same checkpoint.
    Pages,
    Checkpoint,
}

/// The blocks that the blobs and directories of a core's checkpoints take.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CheckpointBlocks {
    /// All of them, and replaced pages that are not freed yet.
    pub held: u64,
    /// Those that are freed when the next checkpoint is complete.
    pub freed_next: u64,
    /// Those that the checkpoint under way has taken.
    pub written: u64,
    /// The checkpoint under way keeps unchanged blobs where they are.
    pub is_partial: bool,
}

/// The bytes of the largest compacted log of a core, and of the largest extent among those logs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CompactedBytes {
    pub largest_log: u64,
    pub largest_extent: u64,
}

#[derive(Clone, Debug)]
pub struct Reserves {
    limits: SpaceLimits,
    /// The sum over all partitions.
    state: StateSize,
    checkpoints: CheckpointBlocks,
    compacted: CompactedBytes,
    /// Blocks that the cleaner has taken for the step under way.
    step_blocks: u64,
}

impl CompactedBytes {
    pub fn max(self, other: CompactedBytes) -> CompactedBytes {
        CompactedBytes {
            largest_log: self.largest_log.max(other.largest_log),
            largest_extent: self.largest_extent.max(other.largest_extent),
        }
    }
}

impl Reserves {
    pub fn new(limits: SpaceLimits) -> Reserves {
        Reserves {
            limits,
            state: StateSize::default(),
            checkpoints: CheckpointBlocks::default(),
            compacted: CompactedBytes::default(),
            step_blocks: 0,
        }
    }

    /// The most that the blobs of all partitions take.
    #[inline]
    pub fn state_bytes(&self) -> u64 {
        self.state.blob
    }

    /// The state of a partition has another size.
    pub fn on_resized(&mut self, before: StateSize, after: StateSize) {
        debug_assert!(before.blob <= self.state.blob && before.pages <= self.state.pages, "the sum has {before:?}");
        self.state.blob = self.state.blob - before.blob + after.blob;
        self.state.pages = self.state.pages - before.pages + after.pages;
    }

    pub fn set_checkpoints(&mut self, blocks: CheckpointBlocks) {
        debug_assert!(blocks.written + blocks.freed_next <= blocks.held, "{blocks:?}");
        self.checkpoints = blocks;
    }

    pub fn set_compacted(&mut self, bytes: CompactedBytes) {
        self.compacted = bytes;
    }

    pub fn add_compacted(&mut self, bytes: CompactedBytes) {
        self.compacted = self.compacted.max(bytes);
    }

    pub fn set_step_blocks(&mut self, blocks: u64) {
        self.step_blocks = blocks;
    }

    /// The most blocks of a checkpoint that writes every blob.
    pub fn whole_checkpoint(&self) -> u64 {
        with_overhead(self.state.blob) + CHECKPOINT_OVERHEAD
    }

    /// The blocks that so many partitions may take beside their records, and that the checkpoints do not have yet.
    pub fn overhead_to_come(&self, partitions: u64) -> u64 {
        (partitions * PARTITION_OVERHEAD).saturating_sub(3 * self.whole_checkpoint())
    }

    /// The blocks by which the reserve of the checkpoints grows with so much state, at most.
    pub const fn cost_of(growth: StateSize) -> u64 {
        3 * with_overhead(growth.blob) + with_overhead(growth.pages)
    }

    /// The blocks that the claimant must leave free. `returning` blocks are freed, but cannot be used yet.
    pub fn floor(&self, claimant: Claimant, returning: u64) -> u64 {
        let cleaner = || self.for_cleaner().saturating_sub(self.step_blocks + returning);
        match claimant {
            Claimant::Checkpoint => 0,
            Claimant::Pages => self.whole_checkpoint().saturating_sub(self.checkpoints.written),
            // The cleaner waits for the blocks of its last step. Offset commits would fail if it took theirs instead.
            Claimant::Cleaner => self.for_checkpoints() + returning.min(self.limits.internal_blocks()),
            Claimant::Internal => self.for_checkpoints() + cleaner(),
            Claimant::Upkeep => self.for_checkpoints() + cleaner() + self.limits.internal_blocks() / 2,
            Claimant::ShareState => self.for_checkpoints() + cleaner() + self.limits.internal_blocks() * 3 / 4,
            Claimant::Data => self.for_checkpoints() + cleaner() + self.limits.internal_blocks(),
        }
    }

    /// Each of the next three checkpoints must fit, while the two before it still have their blocks. After that, each
    /// one takes the place of an earlier one. A partial checkpoint may free nothing.
    fn for_checkpoints(&self) -> u64 {
        if Mistake::NoReserveForCheckpoints.is_made() {
            return 0;
        }
        let CheckpointBlocks { held, freed_next, written, is_partial } = self.checkpoints;
        let one = self.whole_checkpoint();
        let blobs = if is_partial {
            (3 * one).saturating_sub(written)
        } else {
            let first = one.saturating_sub(written);
            let second = (2 * one).saturating_sub(written + freed_next);
            let third = (3 * one).saturating_sub(held);
            first.max(second).max(third)
        };
        blobs + with_overhead(self.state.pages)
    }

    /// With so many free blocks, a checkpoint may leave unchanged blobs where they are.
    pub fn for_partial_checkpoint(&self) -> u64 {
        4 * self.whole_checkpoint() + with_overhead(self.state.pages)
    }

    /// One step has to fit. It may leave behind a small extent that it shares with the next segment.
    fn for_cleaner(&self) -> u64 {
        if self.compacted.largest_log == 0 {
            return 0;
        }
        let step = self.limits.step_bytes().max(self.compacted.largest_extent);
        let log = self.compacted.largest_log;
        with_overhead(step.min(log) + EXTENT_MIN.min(log)) + STEP_OVERHEAD
    }
}

/// The blocks that so many bytes may take.
pub const fn with_overhead(bytes: u64) -> u64 {
    (bytes + bytes / OVERHEAD_PART).div_ceil(BLOCK)
}

#[cfg(test)]
mod tests {
    use super::*;
    use nvme_format::region::{FormatPlan, RING_DEFAULT, RegionMap};

    fn reserves_in_256_mib(cores: u16) -> Reserves {
        let blocks = 1 << 16;
        let plan = FormatPlan { blocks, blocks_max: blocks, cpus: 1, ring_bytes: RING_DEFAULT, slab_bytes: None };
        Reserves::new(SpaceLimits::new(RegionMap::compute(plan).expect("large enough"), cores))
    }

    /// After a start with more cores, a full namespace has no other free blocks.
    #[test]
    fn the_internal_reserve_of_one_core_lets_sixteen_commit_offsets() {
        let mut reserves = reserves_in_256_mib(16);
        reserves.add_compacted(CompactedBytes { largest_log: 2 * BLOCK, largest_extent: 2 * BLOCK });
        assert!(16 * reserves.floor(Claimant::Internal, 0) < reserves_in_256_mib(1).limits.internal_blocks());
    }

    #[test]
    fn the_next_step_of_the_cleaner_leaves_blocks_for_offset_commits() {
        let mut reserves = reserves_in_256_mib(1);
        reserves.add_compacted(CompactedBytes { largest_log: 100 << 20, largest_extent: 1 << 20 });
        let step = reserves.for_cleaner();
        let for_cleaner =
            |returning| reserves.floor(Claimant::Data, returning) - reserves.floor(Claimant::Cleaner, returning);
        assert!(for_cleaner(0) >= step, "the first step fits into a full namespace");
        assert_eq!(for_cleaner(step), 0, "the second one waits for the blocks of the first");
    }
}
