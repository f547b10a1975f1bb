//! A *folio* is a run of pages that Linux allocates, dirties and frees as one. A write to the page cache gets a large
//! folio only if it covers all of it (nvme/CACHES.md#large-folios).

use base::{Block, BlockRange};

/// The size and the alignment of the folios that the log aims at: 64 KiB.
pub const FOLIO_BLOCKS: u32 = 16;

/// Returns how many blocks of its folio come before `block`.
pub fn place_in_folio(block: Block) -> u32 {
    (block.0 % u64::from(FOLIO_BLOCKS)) as u32
}

/// Returns how many blocks a write must add to cover its last folio. Returns 0 if it lacks the start of that folio.
pub fn padding(range: BlockRange) -> u32 {
    let covered = place_in_folio(range.end());
    if (1..=range.count).contains(&covered) { FOLIO_BLOCKS - covered } else { 0 }
}
