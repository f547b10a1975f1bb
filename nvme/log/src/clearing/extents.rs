//! The *spare* blocks of an extent hold neither its batches nor its index. They may have truncated records, or those of
//! an earlier owner.

use crate::api::LogSlot;
use crate::partition::Partition;
use crate::partition::extent::Extent;
use crate::space::free_blocks::numbers;
use crate::space::uncleared::{ClearingWork, CutExtent};
use base::{BLOCK_SIZE, BlockRange};

const BLOCK: u64 = BLOCK_SIZE as u64;

fn spare_blocks(extent: &Extent) -> Vec<BlockRange> {
    let state = extent.state();
    let end = state.blocks.bytes();
    let batches_end = if state.sealed { state.len.next_multiple_of(BLOCK) } else { state.submitted };
    let index = state.index.map_or(end..end, |place| u64::from(place.block) * BLOCK..place.end() * BLOCK);
    let spare = [batches_end..index.start, index.end..end].into_iter().filter(|bytes| !bytes.is_empty());
    spare.flat_map(|bytes| Vec::from_iter(state.blocks.holding(bytes).ranges())).collect()
}

/// The extent is active, or else complete, and no recovery or reader needs the bytes that it has lost.
pub fn add_spare_blocks(extent: &Extent, work: &mut ClearingWork) {
    assert!(!extent.state().sealed || extent.is_complete(), "the index of a sealed extent has its place");
    spare_blocks(extent).into_iter().for_each(|range| work.add(numbers(range)));
}

/// The log comes from an earlier run or from another core, so nothing is known about its spare blocks.
pub fn note_arrived(slot: LogSlot, log: &Partition, work: &mut ClearingWork) {
    for extent in log.extents() {
        let state = extent.state();
        if !state.sealed {
            add_spare_blocks(extent, work);
        } else if !spare_blocks(extent).is_empty() {
            work.note_cut(CutExtent { slot, tenancy: state.tenancy, len: state.len });
        }
    }
}

/// The log goes to another core, which may write to its blocks. Its copies stay here.
pub fn note_left(log: &Partition, work: &mut ClearingWork) {
    let blocks = log.extents().flat_map(|extent| extent.state().blocks.ranges());
    blocks.for_each(|range| work.blocks().remove(numbers(range)));
    work.note_copies();
}
