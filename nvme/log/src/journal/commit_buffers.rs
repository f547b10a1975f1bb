//! The memory in which commits are built, and in which their batches stay for the tail cache.
//!
//! A commit fills whole blocks, so the buffer of a small commit is mostly padding. A cached batch would keep all of it
//! allocated. Therefore the batches of small commits are *packed*: they are copied side by side into another buffer.
//!
//! The batches of a large commit stay where they are, so large commits have allocations of their own. A commit gets its
//! buffer before its size is known. So it counts as large if the last one was large, if its first record is, or if it
//! outgrows its buffer.

use crate::memory::Memory;
use arena::{Buffer, BufferRef};
use base::BLOCK_SIZE;

/// Length of the allocations from which commits take their buffers. Large commits take a multiple of it.
/// `Allocations::touch_ahead` prepares as much memory.
const BUFFER_STEP: usize = 64 * 1024;
/// The length of the largest small commit. Padding is less than a third of a larger one.
const SMALL_MAX: usize = 2 * BLOCK_SIZE;

#[derive(Default)]
pub struct CommitBuffers {
    /// What earlier commits have left of their allocation: small ones, and large ones.
    small_rest: Option<Buffer>,
    large_rest: Option<Buffer>,
    /// The free end of the buffer with the packed batches.
    packed: Option<Buffer>,
    /// The open commit has the buffer of a large one.
    is_large: bool,
    was_last_large: bool,
    /// Size that the next commit may reach: that of the largest of the latest ones. It falls by an eighth with each.
    expected_len: usize,
}

impl CommitBuffers {
    /// Returns a buffer of at least `needed` bytes for a new commit, which will probably be like the last one.
    pub fn open(&mut self, needed: usize, memory: &mut Memory) -> Option<Buffer> {
        self.is_large = self.was_last_large || needed > SMALL_MAX;
        let wanted = if self.is_large { needed.max(self.expected_len) } else { SMALL_MAX };
        let rest = self.rest().take().filter(|rest| rest.len() >= wanted);
        rest.or_else(|| memory.allocate_large(wanted.next_multiple_of(BUFFER_STEP), needed))
    }

    /// Returns a longer buffer for the open commit.
    pub fn grow(&mut self, needed: usize, memory: &mut Memory) -> Option<Buffer> {
        let wanted = (2 * needed).max(self.expected_len);
        let rest = self.large_rest.take().filter(|rest| rest.len() >= wanted);
        let buffer = rest.or_else(|| memory.allocate_large(wanted.next_multiple_of(BUFFER_STEP), needed))?;
        self.is_large = true;
        Some(buffer)
    }

    /// Returns room for `len` bytes of the open commit's batches. `None` if they stay in its buffer.
    pub fn room_to_pack(&mut self, len: usize, memory: &Memory) -> Option<&mut Buffer> {
        if self.is_large {
            return None;
        }
        debug_assert!(len <= BUFFER_STEP, "a longer commit has grown");
        if self.packed.as_ref().is_none_or(|packed| packed.len() < len) {
            self.packed = memory.allocate_spare(BUFFER_STEP, 0);
        }
        self.packed.as_mut()
    }

    /// Notes that a commit of `len` bytes was closed. `rest` is the unused part of its buffer.
    pub fn on_closed(&mut self, len: usize, rest: Buffer) {
        self.keep(rest);
        self.was_last_large = len > SMALL_MAX;
        self.expected_len = len.max(self.expected_len - self.expected_len / 8);
    }

    /// Keeps the unused part of the open commit's buffer for a later commit.
    pub fn keep(&mut self, rest: Buffer) {
        *self.rest() = Some(rest);
    }

    /// Gives back the memory that is kept for later commits.
    pub fn release(&mut self) {
        self.small_rest = None;
        self.large_rest = None;
        self.packed = None;
    }

    fn rest(&mut self) -> &mut Option<Buffer> {
        if self.is_large { &mut self.large_rest } else { &mut self.small_rest }
    }
}

/// Copies a batch to the front of the buffer from `CommitBuffers::room_to_pack`, and returns the copy.
#[inline]
pub fn pack(room: &mut Buffer, batch: &[u8]) -> BufferRef {
    let mut copy = room.split_to(batch.len());
    copy.copy_from_slice(batch);
    copy.freeze()
}
