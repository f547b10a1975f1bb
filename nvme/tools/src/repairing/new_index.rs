//! Makes index entries from the batches of an extent, as the scrub of a running node does. With them, a bad block costs only
//! the batches that overlap it.

use crate::access::overlay::Overlay;
use base::{BLOCK_SIZE, Offset};
use nvme_format::blob::ExtentState;
use nvme_format::index::IndexEntry;
use nvme_log::{DamagedStretch, IndexRebuild, split_stretch};

const BLOCK: u64 = BLOCK_SIZE as u64;
/// Most bytes of one read for a rebuild.
const READ_BYTES: u64 = 1 << 20;
/// Stands for the bytes of a block that the device cannot read.
const UNREADABLE: u8 = 0xFF;

/// An extent, and what its log says about it.
#[derive(Clone, Copy)]
pub(crate) struct LoggedExtent<'a> {
    pub state: &'a ExtentState,
    /// The start value for its CRCs.
    pub seed: u32,
    /// Offsets may be missing between two batches, as after a compaction.
    pub has_gaps: bool,
    pub epochs: &'a [nvme_log::EpochStart],
}

impl LoggedExtent<'_> {
    /// Builds the index of a sealed extent whose offsets lie below `end`. `None` if its batches are damaged too, so that
    /// one does not lead to the next.
    pub fn rebuild_index(&self, source: &mut Overlay, end: Offset) -> Option<Vec<IndexEntry>> {
        let mut rebuild = IndexRebuild::new(self.state, end, self.seed);
        while let Some(wanted) = rebuild.wanted() {
            let until = rebuild.readable_until().min(wanted.start + READ_BYTES);
            if until > self.state.blocks.bytes() {
                return None;
            }
            rebuild.add(&source.read_bytes(&self.state.blocks, wanted.start..until).ok()?).ok()?;
        }
        Some(rebuild.into_entries())
    }

    /// Returns the entries that replace the unreadable stretch with this number, if some of its batches are intact. `next` is
    /// the first offset after the stretch.
    pub fn split(
        &self,
        source: &mut Overlay,
        entries: &[IndexEntry],
        number: usize,
        next: Offset,
    ) -> Option<Vec<IndexEntry>> {
        let (entry, previous) = (entries[number], number.checked_sub(1).map(|before| entries[before]));
        let is_piece = previous.iter().chain(entries.get(number + 1)).any(|other| other.offset == entry.offset);
        if is_piece || entry.end() > self.state.blocks.bytes() {
            return None;
        }
        let mut bytes = Vec::new();
        for block in u64::from(entry.position) / BLOCK..entry.end().div_ceil(BLOCK) {
            let read = source.read_bytes(&self.state.blocks, block * BLOCK..(block + 1) * BLOCK);
            bytes.extend(read.unwrap_or_else(|_| vec![UNREADABLE; BLOCK_SIZE]));
        }
        let stretch = DamagedStretch {
            bytes: &bytes[entry.position as usize % BLOCK_SIZE..][..entry.length as usize],
            entry,
            previous,
            extent_base: self.state.base_offset,
            seed: self.seed,
            next,
            has_gaps: self.has_gaps,
            epochs: self.epochs,
        };
        Some(split_stretch(&stretch).entries).filter(|entries| entries.len() > 1)
    }
}
