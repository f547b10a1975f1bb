//! Blocks that nothing needs, and that may still hold deleted records (nvme/SPACE.md#clearing).
//!
//! Such a block may be free, or belong to an extent that has not come to it yet. It stays uncleared until it is written
//! or found empty, and takes that state along to its next owner.

use crate::api::LogSlot;
use crate::config::ClearingOptions;
use crate::space::free_blocks::{FreeBlocks, numbers};
use base::{BLOCK_SIZE, BlockRange, Monotonic, Tenancy};
use nvme_format::BlockMap;
use std::ops::Range;
use std::time::Duration;

const BLOCK: u64 = BLOCK_SIZE as u64;
/// Bytes in a second while nobody appends.
const QUIET_RATE: u64 = 128 << 20;
/// Beside appends, a batch is spread over so many seconds, up to this rate. Appends may overwrite it meanwhile.
const BUSY_SECONDS: u64 = 3600;
const BUSY_RATE_MAX: u64 = 32 << 20;
/// A shorter piece counts as so many blocks, because its requests cost about as much.
const PIECE_COST_MIN: u32 = 8;

#[derive(Clone, Copy)]
pub struct Pace {
    rate_min: u64,
    is_busy: bool,
    sharers: u64,
}

impl Pace {
    /// `is_busy`: clients append. So many `sharers` divide the highest rates among them.
    pub fn new(options: ClearingOptions, is_busy: bool, sharers: u16) -> Pace {
        Pace { rate_min: options.bytes_per_second_min, is_busy, sharers: sharers.into() }
    }

    /// The time for a piece of a batch with so many blocks.
    fn time_for(self, piece: BlockRange, batch_blocks: u64) -> Duration {
        let rate = match self.is_busy {
            true => (batch_blocks * BLOCK / BUSY_SECONDS).min(BUSY_RATE_MAX / self.sharers),
            false => QUIET_RATE / self.sharers,
        };
        let bytes = u64::from(piece.count.max(PIECE_COST_MIN)) * BLOCK;
        Duration::from_nanos(bytes * 1_000_000_000 / rate.max(self.rate_min))
    }
}

/// The blocks are cleared in batches, so that later ones cannot hold up the earlier ones.
#[derive(Default)]
pub struct UnclearedBlocks {
    batch: FreeBlocks,
    /// The blocks with which the batch began.
    batch_blocks: u64,
    /// They become the next batch, but not before `waits_until`.
    waiting: FreeBlocks,
    waits_until: Option<Monotonic>,
    /// When the pace allows the next piece.
    next_at: Monotonic,
}

impl UnclearedBlocks {
    pub fn is_empty(&self) -> bool {
        self.batch.count() == 0 && self.waiting.count() == 0
    }

    pub fn add(&mut self, blocks: Range<u64>) {
        self.waiting.remove(blocks.clone(), drop);
        self.waiting.insert(blocks);
    }

    /// The blocks get other contents.
    pub fn remove(&mut self, blocks: Range<u64>) {
        self.batch.remove(blocks.clone(), drop);
        self.waiting.remove(blocks, drop);
    }

    /// These blocks go to another owner. Moves the uncleared ones among them to `uncleared`.
    pub fn hand_over(&mut self, blocks: &BlockMap, uncleared: &mut Vec<Range<u64>>) {
        for range in blocks.ranges() {
            self.batch.remove(numbers(range), |part| uncleared.push(part));
            self.waiting.remove(numbers(range), |part| uncleared.push(part));
        }
    }

    /// Returns at most `most` blocks whose turn has come. A batch begins `delay` after its first block has come.
    pub fn next_piece(&mut self, now: Monotonic, delay: Duration, most: u32) -> Option<BlockRange> {
        self.waits_until = (self.waiting.count() > 0).then(|| self.waits_until.unwrap_or(now + delay));
        if self.batch.count() == 0 && self.waits_until.take_if(|until| *until <= now).is_some() {
            self.batch = std::mem::take(&mut self.waiting);
            self.batch_blocks = self.batch.count();
        }
        self.batch.first(most).filter(|_| self.next_at <= now)
    }

    /// Returns whether a block of the last piece has been neither written nor handed over since.
    pub fn is_in_batch(&self, block: u64) -> bool {
        self.batch.contains(block..block + 1)
    }

    /// The piece that `began` at this time is clear.
    pub fn on_cleared(&mut self, piece: BlockRange, began: Monotonic, pace: Pace) {
        self.batch.remove(numbers(piece), drop);
        self.next_at = began + pace.time_for(piece, self.batch_blocks);
    }

    /// When `next_piece` has something to do.
    pub fn next_deadline(&self) -> Option<Monotonic> {
        if self.batch.count() > 0 {
            return Some(self.next_at);
        }
        (self.waiting.count() > 0).then(|| self.waits_until.unwrap_or_default())
    }
}

/// A sealed extent that may have truncated or older records after its batches.
#[derive(Clone, Copy, Debug)]
pub struct CutExtent {
    pub slot: LogSlot,
    pub tenancy: Tenancy,
    /// A later truncation changes it, and has an entry of its own.
    pub len: u64,
}

/// What the components of a store leave for its clearing.
#[derive(Default)]
pub struct ClearingWork {
    blocks: UnclearedBlocks,
    /// The journal and the checkpoints may have copies of records that this core no longer has.
    has_copies: bool,
    cut_extents: Vec<CutExtent>,
    /// When the clearing has something to do.
    wakes_at: Option<Monotonic>,
}

impl ClearingWork {
    /// No recovery, reader or request needs these blocks.
    pub fn add(&mut self, blocks: Range<u64>) {
        self.blocks.add(blocks);
        self.wake_at(Some(Monotonic::ZERO));
    }

    pub fn blocks(&mut self) -> &mut UnclearedBlocks {
        &mut self.blocks
    }

    /// Records were deleted, or have left the core.
    #[cold]
    pub fn note_copies(&mut self) {
        self.has_copies = true;
        self.wake_at(Some(Monotonic::ZERO));
    }

    pub fn note_cut(&mut self, extent: CutExtent) {
        self.cut_extents.push(extent);
        self.note_copies();
    }

    pub fn has_copies(&self) -> bool {
        self.has_copies
    }

    /// Two checkpoints begin that lack all records that were noted. Returns the extents that were cut.
    pub fn take_noted(&mut self) -> Vec<CutExtent> {
        self.has_copies = false;
        std::mem::take(&mut self.cut_extents)
    }

    #[inline]
    pub fn next_deadline(&self) -> Option<Monotonic> {
        self.wakes_at
    }

    pub fn wake_at(&mut self, at: Option<Monotonic>) {
        self.wakes_at = at;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::Block;

    const DELAY: Duration = Duration::from_secs(20);

    /// Returns the seconds after which so many MiB are clear.
    fn seconds(mib: u64, is_busy: bool) -> u64 {
        let mut blocks = UnclearedBlocks::default();
        blocks.add(0..mib * 256);
        let mut now = Monotonic::ZERO;
        while let Some(at) = blocks.next_deadline() {
            now = now.max(at);
            if let Some(piece) = blocks.next_piece(now, DELAY, 1024) {
                blocks.on_cleared(piece, now, Pace::new(ClearingOptions::default(), is_busy, 1));
            }
        }
        blocks.next_at.millis().div_ceil(1000)
    }

    #[test]
    fn the_pace_follows_the_load_and_the_size_of_the_batch() {
        assert_eq!(seconds(1280, false), 30);
        assert_eq!([60, 7200, 128_000].map(|mib| seconds(mib, true)), [80, 3620, 4020]);
    }

    #[test]
    fn a_block_that_is_written_and_freed_again_waits_for_the_next_batch() {
        let mut blocks = UnclearedBlocks::default();
        blocks.add(0..4);
        let piece = blocks.next_piece(Monotonic::ZERO, Duration::ZERO, 32).expect("it is due");
        blocks.remove(1..2);
        blocks.add(1..2);
        assert_eq!([0, 1].map(|block| blocks.is_in_batch(block)), [true, false]);
        blocks.on_cleared(piece, Monotonic::ZERO, Pace::new(ClearingOptions::default(), false, 1));
        assert_eq!(blocks.next_piece(Monotonic::ZERO + DELAY, Duration::ZERO, 32), Some(BlockRange::new(Block(1), 1)));
    }
}
