//! The most bytes that the state of a partition takes in the next checkpoint. Each change adds what it may cost, and a
//! checkpoint finds the true size. The core keeps free blocks for the sum (nvme/SPACE.md#reserves).

use nvme_format::blob::{PRODUCER_BATCHES, StoredProducer};
use nvme_format::block_map::RANGE_BYTES;

/// The blob of an empty partition, and its entry in the directory.
const EMPTY_BYTES: u64 = 192 + OPTIONAL_BYTES + DIRECTORY_ENTRY_BYTES;
/// Fields that a blob may lack, such as the head of its tail.
const OPTIONAL_BYTES: u64 = 64;
const DIRECTORY_ENTRY_BYTES: u64 = 24 + 2 * (14 + 2 * RANGE_BYTES);
pub const INDEX_ENTRY_BYTES: u64 = 32;
pub const SEGMENT_BYTES: u64 = 49;
/// An extent without its index entries and its ranges of blocks.
pub const EXTENT_BYTES: u64 = 80;
pub const EPOCH_BYTES: u64 = 12;
/// The most that a producer, or an earlier state of one, takes.
pub const PRODUCER_BYTES: u64 = 40 + PRODUCER_BATCHES as u64 * PRODUCER_BATCH_BYTES + OPEN_TRANSACTION_BYTES;
const PRODUCER_BATCH_BYTES: u64 = 32;
const OPEN_TRANSACTION_BYTES: u64 = 16;
/// The entry of a page in a blob.
pub const PAGE_ENTRY_BYTES: u64 = 64 + 2 * RANGE_BYTES;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StateSize {
    /// The blob and its entry in the directory. Every checkpoint may have to write them.
    pub blob: u64,
    /// Both copies of the changed pages. Only the next checkpoint writes them.
    pub pages: u64,
}

/// The size of a blob. It does not fall between two checkpoints, because a recovery may end at any change since the
/// last one.
#[derive(Clone, Copy, Debug)]
pub struct BlobSize {
    bytes: u64,
    /// The longest tail that `bytes` includes.
    tail: u64,
    /// The index entries of the active extent that `bytes` includes.
    entries: usize,
}

impl Default for BlobSize {
    fn default() -> BlobSize {
        BlobSize { bytes: EMPTY_BYTES, tail: 0, entries: 0 }
    }
}

impl BlobSize {
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    pub fn add(&mut self, bytes: u64) {
        self.bytes += bytes;
    }

    /// The active extent has so many index entries, and so many bytes that only a blob can hold.
    pub fn note_extent(&mut self, entries: usize, tail: u64) {
        self.bytes += entries.saturating_sub(self.entries) as u64 * INDEX_ENTRY_BYTES + tail.saturating_sub(self.tail);
        self.entries = entries;
        self.tail = self.tail.max(tail);
    }

    /// A blob with so long a tail is made now. Returns what `end_blob` needs.
    pub fn begin_blob(&mut self, tail: u64) -> u64 {
        self.tail = tail;
        self.bytes
    }

    /// The blob for which `begin_blob` returned `estimated` has `len` bytes.
    pub fn end_blob(&mut self, estimated: u64, len: u64) {
        self.bytes = self.bytes - estimated + len + OPTIONAL_BYTES + DIRECTORY_ENTRY_BYTES;
    }
}

/// The bytes by which a producer in a blob can grow without a new charge.
pub fn room_to_grow(stored: &StoredProducer) -> u64 {
    let batches = (PRODUCER_BATCHES - stored.state.batches.len()) as u64 * PRODUCER_BATCH_BYTES;
    batches + if stored.began.is_none() { OPEN_TRANSACTION_BYTES } else { 0 }
}
