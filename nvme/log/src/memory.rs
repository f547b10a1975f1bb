//! The memory of a store. It notes when an allocation fails, and whether records are in use, so that the caches can
//! give memory back.

use crate::api::Part;
use arena::{Arena, Buffer, BufferRef};
use nvme_format::record::JournalRecordView;

/// Bytes that a store needs outside its arena's budget for commits and checkpoints. Larger batches need more.
pub const OVERSIZED_MAX: usize = 64 << 20;
/// If an allocation of up to this length fails, the arena is full. A longer one may also fail in an empty arena.
const ORDINARY_MAX: usize = 256 << 10;
/// At most this part of an arena is kept free by `allocate_for_read`.
const KEPT_PART: usize = 16;
/// Room for about a dozen chunks of copies.
const COPY_HUGEPAGES: usize = 2;

pub struct Memory {
    arena: Arena,
    /// Segments are read into this arena when tiered storage copies them.
    for_copies: Option<Arena>,
    /// An allocation failed since `take_shortage`.
    is_short: bool,
    /// Records were written or read since `take_use`.
    is_used: bool,
    /// An empty list for the next result of `locate`.
    spare_parts: Vec<Part>,
}

impl Memory {
    pub fn new(arena: Arena) -> Memory {
        Memory { arena, for_copies: None, is_short: false, is_used: false, spare_parts: Vec::new() }
    }

    pub fn take_spare_parts(&mut self) -> Vec<Part> {
        std::mem::take(&mut self.spare_parts)
    }

    pub fn keep_spare_parts(&mut self, parts: Vec<Part>) {
        debug_assert!(parts.is_empty());
        self.spare_parts = parts;
    }

    pub fn arena(&self) -> &Arena {
        &self.arena
    }

    pub fn allocate(&mut self, len: usize) -> Option<Buffer> {
        let buffer = self.arena.try_allocate(len);
        self.is_short |= buffer.is_none();
        buffer
    }

    /// Returns a buffer of `wanted` bytes, or else one of `needed` bytes, which may be more than the arena can give.
    pub fn allocate_large(&mut self, wanted: usize, needed: usize) -> Option<Buffer> {
        let buffer = self.arena.try_allocate(wanted);
        let buffer = buffer.or_else(|| (needed < wanted).then(|| self.arena.try_allocate(needed)).flatten());
        // Each buffer outside the arena is mapped and unmapped. The caches must make room, so that this stays rare.
        self.is_short |= buffer.is_none() && needed <= ORDINARY_MAX;
        let buffer = buffer.or_else(|| self.arena.allocate_oversized(needed));
        self.is_short |= buffer.is_none();
        buffer
    }

    /// As `allocate`, but keeps `kept` bytes free for appends, or less if the arena is small.
    pub fn allocate_for_read(&mut self, len: usize, kept: usize) -> Option<Buffer> {
        let buffer = self.allocate_spare(len, kept);
        self.is_short |= buffer.is_none();
        buffer
    }

    /// As `allocate_for_read`, for a caller that can do without. No cache has to shrink for it.
    pub fn allocate_spare(&self, len: usize, kept: usize) -> Option<Buffer> {
        let wanted = len + kept.min(self.arena.capacity() / KEPT_PART);
        if self.arena.free_bytes() < wanted {
            // Buffers that other cores have released are free only when they are taken back.
            self.arena.poll_returns(usize::MAX);
        }
        (self.arena.free_bytes() >= wanted).then(|| self.arena.try_allocate(len)).flatten()
    }

    pub fn reserve_for_copies(&mut self) {
        self.for_copies = self.arena.contiguous_sibling(COPY_HUGEPAGES);
    }

    /// As `allocate_for_read`, but uses the memory for copies while that has room.
    pub fn allocate_for_copy(&mut self, len: usize, kept: usize) -> Option<Buffer> {
        let own = self.for_copies.as_ref().and_then(|arena| arena.try_allocate(len));
        own.or_else(|| self.allocate_for_read(len, kept))
    }

    /// Encodes a record. Its change is applied already, so this must not fail: it uses the heap if the arena is full.
    pub fn encode(&mut self, record: &JournalRecordView<'_>) -> BufferRef {
        let Some(mut buffer) = self.allocate(record.encoded_len()) else {
            let mut bytes = Vec::new();
            record.encode(&mut bytes);
            return BufferRef::from_vec(bytes);
        };
        record.encode(&mut &mut buffer[..]);
        buffer.freeze()
    }

    /// Records were written or read.
    pub fn note_use(&mut self) {
        self.is_used = true;
    }

    /// Returns whether records were written or read since the last call.
    pub fn take_use(&mut self) -> bool {
        std::mem::take(&mut self.is_used)
    }

    /// Returns whether an allocation failed since the last call.
    pub fn take_shortage(&mut self) -> bool {
        std::mem::take(&mut self.is_short)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::CoreId;

    #[test]
    fn a_small_buffer_outside_the_arena_makes_the_caches_shrink() {
        let mut memory = Memory::new(Arena::heap(CoreId(0), 1 << 20));
        assert!(memory.allocate_large(2 << 20, 2 << 20).is_some() && !memory.take_shortage());
        let _all = memory.allocate(1 << 20).unwrap();
        assert!(memory.allocate_large(8192, 4096).is_some() && memory.take_shortage());
    }

    #[test]
    fn copies_use_up_their_own_memory_before_that_of_the_log() {
        let mut memory = Memory::new(Arena::heap(CoreId(0), 2 << 20));
        memory.reserve_for_copies();
        let taken: Vec<Buffer> = std::iter::from_fn(|| memory.allocate_for_copy(2 << 20, 0)).collect();
        let is_of_log: Vec<bool> = taken.iter().map(|buffer| memory.arena().holds(buffer)).collect();
        assert_eq!(is_of_log, [false, false, true]);
    }

    #[test]
    fn reads_leave_memory_to_appends_and_a_failure_is_noted() {
        const MIB: usize = 1 << 20;
        let mut memory = Memory::new(Arena::heap(CoreId(0), 64 * MIB));
        let mut taken: Vec<Buffer> = std::iter::from_fn(|| memory.allocate_for_read(MIB, 2 * MIB)).collect();
        assert!(memory.take_shortage() && !memory.take_shortage());
        let before = taken.len();
        taken.extend(std::iter::from_fn(|| memory.allocate(MIB)));
        assert!(memory.take_shortage() && taken.len() >= before + 2, "{before} and {}", taken.len());
    }
}
