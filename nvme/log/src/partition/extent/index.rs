//! The stretches of an extent's index, and how far the index is written.

use base::Offset;

/// A stretch ends when it has this many bytes.
pub const STRETCH_TARGET: u64 = 8 * 1024;
/// No stretch is longer. A larger batch has several.
pub const STRETCH_MAX: u64 = 64 * 1024;

/// The last stretch, while it still takes batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenStretch {
    pub start: u64,
    pub base: Offset,
    pub crc: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum IndexWrite {
    NotYet,
    InFlight,
    /// The extent was truncated while its index was being written. The index has to be written again.
    Void,
    Done,
    /// The extent has no room for index blocks. The entries stay in memory and in checkpoints.
    NoRoom,
}

/// The most index entries that a batch of `len` bytes adds, with the one that a later seal adds.
pub const fn entries_for(len: u64) -> usize {
    (len / STRETCH_MAX) as usize + 3
}

/// The blocks of an extent with so many bytes and index entries.
pub fn blocks_for(len: u64, entries: usize) -> u64 {
    len.div_ceil(base::BLOCK_SIZE as u64) + nvme_format::index::index_blocks(entries)
}
