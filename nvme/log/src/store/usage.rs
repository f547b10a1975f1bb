//! How much of the journal, the namespace and the memory a store uses.

use super::Store;

impl Store {
    /// Returns the blocks of the ring that are in use, and all of them.
    pub fn journal_use(&self) -> (u64, u64) {
        self.resources.journal.ring_use()
    }

    /// The free bytes that this core has taken from the slab pool, with its reserves.
    pub fn free_bytes(&self) -> u64 {
        self.resources.space.free_blocks() * base::BLOCK_SIZE as u64
    }

    /// The bytes that this core has taken from the slab pool for records and checkpoints.
    pub fn used_bytes(&self) -> u64 {
        self.resources.space.used_blocks() * base::BLOCK_SIZE as u64
    }

    /// Returns the bytes of records in memory.
    pub fn memory_held(&self) -> usize {
        self.tail_cache.memory_held(&self.resources)
    }
}
