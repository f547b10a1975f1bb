//! The memory into which streams without a buffer of their own receive. They share one chunk, and each received piece
//! is a slice of it.

use arena::{Arena, Buffer, BufferRef, Parcel};
use base::limits::{RECEIVE_CHUNK, RECEIVE_RESERVE_PERCENT};

/// A chunk with less room than this is replaced.
const ROOM_MIN: usize = 4 << 10;

pub(crate) struct ReceiveMemory {
    arena: Arena,
    /// Free bytes that are kept for essential streams.
    reserve: usize,
    chunk: Option<Buffer>,
}

impl ReceiveMemory {
    pub(crate) fn new(arena: Arena) -> ReceiveMemory {
        let reserve = arena.capacity() / 100 * RECEIVE_RESERVE_PERCENT;
        ReceiveMemory { arena, reserve, chunk: None }
    }

    /// Room for the next bytes. None if memory is short.
    #[inline(always)]
    pub(crate) fn room(&mut self, is_essential: bool) -> Option<&mut [u8]> {
        if self.arena.free_bytes() < self.reserve && !is_essential {
            self.arena.poll_returns(usize::MAX);
            if self.arena.free_bytes() < self.reserve {
                return None;
            }
        }
        if self.chunk.as_ref().is_none_or(|chunk| chunk.len() < ROOM_MIN) {
            self.chunk = self.arena.try_allocate(RECEIVE_CHUNK);
        }
        self.chunk.as_deref_mut()
    }

    /// Takes `count` bytes, which were received into the beginning of the room.
    #[inline(always)]
    pub(crate) fn take(&mut self, count: usize) -> BufferRef {
        let chunk = self.chunk.as_mut().expect("the bytes were received into the chunk");
        let bytes = chunk.split_to(count).freeze();
        if chunk.is_empty() {
            self.chunk = None;
        }
        bytes
    }

    /// Takes over bytes of another core.
    pub(crate) fn open(&self, parcel: Parcel) -> BufferRef {
        self.arena.open(parcel)
    }
}
