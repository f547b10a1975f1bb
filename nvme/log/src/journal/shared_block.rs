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
    /// `None` if no commit may join.
    open: Option<Written>,
}

/// Whole blocks with commits up to the index `end`. Zeroes fill the rest of that block.
struct Written {
    blocks: BufferRef,
    end: usize,
    /// An empty buffer that makes the blocks writable again. `None` if they belong to a commit that has not joined.
    front: Option<Buffer>,
}

impl Written {
    /// Returns a buffer that has the last block and room for `len` further bytes, and the index of that room.
    #[inline(always)]
    fn reopen(mut self, len: usize, memory: &Memory) -> Option<(Buffer, usize)> {
        if let Some(mut front) = self.front.filter(|_| self.end + len <= self.blocks.len())
            && front.rejoin(&mut self.blocks)
        {
            return Some((front, self.end));
        }
        let mut buffer = memory.allocate_spare(ALLOCATION, 0)?;
        let used = self.end % BLOCK_SIZE;
        buffer[..BLOCK_SIZE].copy_from_slice(&self.blocks[self.end - used..][..BLOCK_SIZE]);
        Some((buffer, used))
    }
}

impl SharedBlock {
    /// Offers the last of a commit's blocks. Its records end at the index `end`.
    #[inline]
    pub(super) fn offer(&mut self, blocks: &BufferRef, end: usize) {
        self.open = place_to_join(end).map(|_| Written { blocks: blocks.clone(), end, front: None });
    }

    pub(super) fn is_open(&self) -> bool {
        self.open.is_some()
    }

    /// The block is never written again.
    pub(super) fn close(&mut self) {
        self.open = None;
    }

    /// Puts a commit behind the earlier ones. Returns all blocks that it touches, and the CRC of its header. Returns `None`
    /// if the commit has to begin a block.
    #[inline]
    pub(super) fn join(&mut self, header: &CommitHeader, records: &[u8], memory: &Memory) -> Option<(BufferRef, u32)> {
        let len = SHORT_HEADER_SIZE + records.len();
        let (mut buffer, start) = self.open.take().filter(|_| records.len() <= RECORDS_MAX)?.reopen(len, memory)?;
        let end = start + len;
        let touched = start / BLOCK_SIZE * BLOCK_SIZE..end.next_multiple_of(BLOCK_SIZE);
        let (short_header, payload) = buffer[start..end].split_at_mut(SHORT_HEADER_SIZE);
        let link = header.encode_short(short_header);
        payload.copy_from_slice(records);
        if touched.len() > BLOCK_SIZE {
            fill_with_zeroes(&mut buffer[end..touched.end]);
        }
        let front = Some(buffer.split_to(0));
        let blocks = buffer.freeze();
        let bytes = blocks.slice(touched);
        if place_to_join(end).is_some() {
            self.open = Some(Written { blocks, end, front });
        }
        Some((bytes, link))
    }
}
