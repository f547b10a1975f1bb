//! The last block of the newest commit, while the next commit may join it (nvme/README.md#commits-that-share-blocks).

use crate::journal::open_commit::fill_with_zeroes;
use crate::memory::Memory;
use arena::{Buffer, BufferRef};
use base::BLOCK_SIZE;
use nvme_format::journal::{CommitHeader, SHORT_HEADER_SIZE, place_to_join};

/// To join costs a copy of the records, and saves half a block on average. Longer records are not worth that.
const RECORDS_MAX: usize = 16 << 10;
const ALLOCATION: usize = 64 << 10;

#[derive(Default)]
pub(super) struct SharedBlock {
    /// The bytes of the block that commits have used. `None` if no commit may join them.
    used: Option<BufferRef>,
    /// What earlier commits have left of their allocation.
    rest: Option<Buffer>,
}

impl SharedBlock {
    /// Offers the last of a commit's blocks. Its records end at the index `end`.
    #[inline]
    pub(super) fn offer(&mut self, blocks: &BufferRef, end: usize) {
        self.used = place_to_join(end).map(|at| blocks.slice(end - at..end));
    }

    pub(super) fn is_open(&self) -> bool {
        self.used.is_some()
    }

    /// The block is never written again.
    pub(super) fn close(&mut self) {
        self.used = None;
    }

    /// Returns the blocks that hold the used bytes and another commit behind them, and the CRC of its header. Returns
    /// `None` if the commit has to begin a block.
    pub(super) fn join(&mut self, header: &CommitHeader, records: &[u8], memory: &Memory) -> Option<(BufferRef, u32)> {
        let used = self.used.take().filter(|_| records.len() <= RECORDS_MAX)?;
        let start = used.len() + SHORT_HEADER_SIZE;
        let end = start + records.len();
        let len = end.next_multiple_of(BLOCK_SIZE);
        if self.rest.as_ref().is_none_or(|rest| rest.len() < len) {
            self.rest = memory.allocate_spare(ALLOCATION, 0);
        }
        let mut blocks = self.rest.as_mut()?.split_to(len);
        blocks[..used.len()].copy_from_slice(&used);
        let link = header.encode_short(&mut blocks[used.len()..]);
        blocks[start..end].copy_from_slice(records);
        fill_with_zeroes(&mut blocks[end..]);
        let blocks = blocks.freeze();
        self.offer(&blocks, end);
        Some((blocks, link))
    }
}
