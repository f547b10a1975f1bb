//! The ring of blocks to which one core writes its commits. It knows the place of the next commit, and which blocks are free.

use base::{BLOCK_SIZE, Block, BlockRange, LaneId};
use nvme_format::Generation;
use nvme_format::journal::first_link;
use std::ops::Range;

/// A place between two commits, from which a replay can start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct JournalMark {
    pub lane: LaneId,
    pub generation: Generation,
    /// Blocks that were written to the ring before it in this run.
    pub position: u64,
    pub next_sequence: u64,
    /// Link to the commit before it.
    pub previous: u32,
}

impl JournalMark {
    /// The place before the first commit of a run.
    pub fn first(lane: LaneId, generation: Generation, next_sequence: u64) -> JournalMark {
        JournalMark { lane, generation, position: 0, next_sequence, previous: first_link(generation) }
    }
}

pub struct Ring {
    start: Block,
    blocks: u64,
    /// The next commit gets this place.
    next: JournalMark,
    /// Blocks below this position may be overwritten.
    trimmed: u64,
    /// The positions at the end of the ring that the last wrap has left as they were.
    skipped: Range<u64>,
    /// The blocks from this position on were never written. No commit is closed into that part.
    unwritten_from: Option<u64>,
    /// Zeroes for that part are on their way.
    is_zeroing: bool,
}

impl Ring {
    pub(super) fn new(start: Block, blocks: u64, next: JournalMark) -> Ring {
        Ring { start, blocks, next, trimmed: 0, skipped: 0..0, unwritten_from: None, is_zeroing: false }
    }

    pub(super) fn blocks(&self) -> u64 {
        self.blocks
    }

    pub(super) fn used_blocks(&self) -> u64 {
        self.next.position - self.trimmed
    }

    pub(super) fn next(&self) -> &JournalMark {
        &self.next
    }

    pub(super) fn is_at_start(&self) -> bool {
        self.next.position.is_multiple_of(self.blocks)
    }

    /// Returns the blocks that a commit of `len` bytes leaves unused at the end of the ring. `None` if it has no place yet.
    #[inline]
    pub(super) fn place(&self, len: usize) -> Option<u64> {
        let blocks = len.div_ceil(BLOCK_SIZE) as u64;
        let rest = self.blocks - self.next.position % self.blocks;
        let wrap = if blocks > rest { rest } else { 0 };
        let end = self.next.position + wrap + blocks;
        (self.unwritten_from.is_none_or(|from| end <= from) && end - self.trimmed <= self.blocks).then_some(wrap)
    }

    /// Moves on behind a commit that takes `count` further blocks, and returns them. `link` is the CRC of its header.
    #[inline]
    pub(super) fn advance(&mut self, count: u32, link: u32) -> BlockRange {
        let at = self.next.position % self.blocks;
        self.next.position += u64::from(count);
        self.next.next_sequence += 1;
        self.next.previous = link;
        assert!(at + u64::from(count) <= self.blocks, "a commit lies within its ring");
        assert!(self.used_blocks() <= self.blocks, "a commit overwrites only trimmed blocks");
        BlockRange::new(Block(self.start.0 + at), count)
    }

    /// The next commit is a wrap of so many blocks. Only the first of them is written.
    pub(super) fn note_wrap(&mut self, blocks: u64) {
        self.skipped = self.next.position + 1..self.next.position + blocks;
    }

    /// The numbers of all its blocks.
    pub fn numbers(&self) -> Range<u64> {
        self.start.0..self.start.0 + self.blocks
    }

    /// Returns whether the block has a commit that a recovery from either checkpoint may read, or is about to get one.
    pub fn is_needed(&self, block: Block) -> bool {
        let ahead = (block.0 - self.start.0 + self.blocks - self.trimmed % self.blocks) % self.blocks;
        let position = self.trimmed + ahead;
        position < self.next.position && !self.skipped.contains(&position)
    }

    /// Returns whether the newest commit may be padded. That is so only in the first lap of the ring: nothing lies ahead
    /// of it then, and the folios stay for later laps. The padding avoids the blocks that `ring_zeroes.rs` writes, and the
    /// mark in the last one.
    pub(super) fn can_pad(&self, commit: BlockRange) -> bool {
        let padding = u64::from(nvme_plan::padding(commit));
        padding > 0 && self.next.position + padding < self.unwritten_from.unwrap_or(self.blocks)
    }

    /// A checkpoint contains everything below this position.
    pub fn trim(&mut self, position: u64) {
        assert!(position <= self.next.position, "a checkpoint contains only closed commits");
        self.trimmed = self.trimmed.max(position);
    }

    /// Keeps commits out of the ring from this position on, because the blocks there were never written.
    pub fn keep_below(&mut self, position: Option<u64>) {
        self.unwritten_from = position;
    }

    /// Returns the blocks from this position on, for the caller to fill them with zeroes.
    pub fn begin_zeroing(&mut self, position: u64, count: u64) -> BlockRange {
        assert!(position >= self.next.position, "zeroes overwrite no commit");
        assert!(position + count <= self.blocks, "zeroes stay within the ring");
        debug_assert!(self.unwritten_from.is_some_and(|from| from <= position), "commits keep out of these blocks");
        self.is_zeroing = true;
        BlockRange::new(Block(self.start.0 + position), count as u32)
    }

    pub fn end_zeroing(&mut self) {
        self.is_zeroing = false;
    }

    pub fn is_zeroing(&self) -> bool {
        self.is_zeroing
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_commits_after_the_older_checkpoint_are_needed() {
        let mut ring = Ring::new(Block(100), 8, JournalMark::default());
        let needed = |ring: &Ring| Vec::from_iter(ring.numbers().filter(|block| ring.is_needed(Block(*block))));
        assert!(needed(&ring).is_empty());
        ring.advance(5, 0);
        ring.trim(4);
        assert_eq!(needed(&ring), [104]);
        ring.note_wrap(3);
        ring.advance(3, 0);
        ring.advance(4, 0);
        assert_eq!(needed(&ring), [100, 101, 102, 103, 104, 105], "a wrap writes only its first block");
        ring.trim(10);
        ring.advance(4, 0);
        assert_eq!(needed(&ring), [102, 103, 104, 105, 106, 107]);
    }
}
