//! The blocks of an extent or of a part of a checkpoint. They need not be contiguous, so any free block can be used.

use crate::codec::{FieldReader, Malformed, Sink, Stored, encode_count};
use base::{BLOCK_SIZE, Block, BlockRange};
use std::fmt;

/// No namespace has so many blocks. With this limit, sizes in bytes never overflow.
pub(crate) const BLOCKS_MAX: u64 = 1 << 48;
/// Most blocks of a map. Positions in an extent have 32 bits.
const MAP_BLOCKS_MAX: u64 = (1 << 32) / BLOCK_SIZE as u64;
/// Bytes that a range takes in a stored map.
pub const RANGE_BYTES: u64 = 12;

/// Ranges of blocks, which count as if each followed the one before. A block's *number* is its index in the map.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BlockMap {
    runs: Vec<Run>,
    /// The blocks of all runs. Each append asks for it, and a look at the last run would be a cache miss.
    count: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Run {
    start: Block,
    /// The number of the run's first block.
    number: u32,
    count: u32,
}

impl BlockMap {
    /// Adds blocks at the end.
    pub fn push(&mut self, range: BlockRange) {
        debug_assert!(range.count > 0);
        let number = self.count;
        self.count += range.count;
        match self.runs.last_mut() {
            Some(last) if last.start.0 + u64::from(last.count) == range.start.0 => last.count += range.count,
            _ => self.runs.push(Run { start: range.start, number, count: range.count }),
        }
    }

    /// The number of blocks.
    pub fn count(&self) -> u32 {
        self.count
    }

    pub fn bytes(&self) -> u64 {
        u64::from(self.count()) * BLOCK_SIZE as u64
    }

    pub fn ranges(&self) -> impl DoubleEndedIterator<Item = BlockRange> + ExactSizeIterator + Clone {
        self.runs.iter().map(|run| BlockRange::new(run.start, run.count))
    }

    /// The first block. The checksums of an extent depend on it.
    pub fn start(&self) -> Block {
        self.runs.first().expect("an extent or a blob has a block").start
    }

    /// The contiguous blocks from the one with this number on, and at most `count_max`.
    pub fn range_at(&self, number: u32, count_max: u32) -> BlockRange {
        assert!(number < self.count(), "block {number} of {}", self.count());
        let run = self.runs[self.runs.partition_point(|run| run.number <= number) - 1];
        let skipped = number - run.number;
        BlockRange::new(Block(run.start.0 + u64::from(skipped)), (run.count - skipped).min(count_max))
    }

    /// The blocks that hold these bytes of the map.
    pub fn holding(&self, bytes: std::ops::Range<u64>) -> BlockMap {
        let end = bytes.end.div_ceil(BLOCK_SIZE as u64) as u32;
        let mut number = (bytes.start / BLOCK_SIZE as u64) as u32;
        let mut part = BlockMap::default();
        while number < end {
            let range = self.range_at(number, end - number);
            number += range.count;
            part.push(range);
        }
        part
    }

    /// Keeps the first `count` blocks, and returns the others.
    pub fn split_off(&mut self, count: u32) -> BlockMap {
        let rest = self.holding(u64::from(count) * BLOCK_SIZE as u64..self.bytes());
        self.runs.truncate(self.runs.partition_point(|run| run.number < count));
        if let Some(last) = self.runs.last_mut() {
            last.count = last.count.min(count - last.number);
        }
        self.count = self.count.min(count);
        debug_assert_eq!(self.count, self.runs.iter().map(|run| run.count).sum(), "the runs have all kept blocks");
        rest
    }
}

impl From<BlockRange> for BlockMap {
    fn from(range: BlockRange) -> BlockMap {
        BlockMap::from_iter([range])
    }
}

impl FromIterator<BlockRange> for BlockMap {
    fn from_iter<I: IntoIterator<Item = BlockRange>>(ranges: I) -> BlockMap {
        let mut map = BlockMap::default();
        ranges.into_iter().for_each(|range| map.push(range));
        map
    }
}

impl fmt::Display for BlockMap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, range) in self.ranges().enumerate() {
            write!(f, "{}{range}", if index == 0 { "" } else { ", " })?;
        }
        Ok(())
    }
}

impl Stored<'_> for BlockMap {
    fn encode(&self, sink: &mut impl Sink) {
        encode_count(self.runs.len(), sink);
        self.runs.iter().for_each(|run| (run.start, run.count).encode(sink));
    }

    /// A stored map is never empty, and no range continues the one before it.
    fn decode(reader: &mut FieldReader<'_>) -> Result<BlockMap, Malformed> {
        let ranges = reader.read::<u32>()? as usize;
        let mut map = BlockMap::default();
        for _ in 0..ranges {
            let (start, count): (Block, u32) = reader.read()?;
            if count == 0 || start.0 >= BLOCKS_MAX || u64::from(map.count()) + u64::from(count) > MAP_BLOCKS_MAX {
                return Err(Malformed);
            }
            map.push(BlockRange::new(start, count));
        }
        if ranges > 0 && map.runs.len() == ranges { Ok(map) } else { Err(Malformed) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(start: u64, count: u32) -> BlockRange {
        BlockRange::new(Block(start), count)
    }

    #[test]
    fn bytes_are_found_across_ranges() {
        let map = BlockMap::from_iter([range(100, 2), range(102, 1), range(50, 4), range(200, 1)]);
        assert_eq!(map.ranges().len(), 3, "adjacent ranges are joined");
        assert_eq!(map.range_at(1, 10), range(101, 2));
        assert_eq!(map.range_at(4, 2), range(51, 2));
        let part = map.holding(3 * 4096 - 1..7 * 4096 + 1);
        assert_eq!(part.ranges().collect::<Vec<_>>(), [range(102, 1), range(50, 4), range(200, 1)]);
    }

    #[test]
    fn a_split_at_any_block_keeps_all_blocks() {
        let whole = BlockMap::from_iter([range(100, 3), range(50, 4), range(200, 1)]);
        for count in 0..=whole.count() {
            let mut front = whole.clone();
            let rest = front.split_off(count);
            assert_eq!(front.count(), count);
            assert_eq!(front.ranges().chain(rest.ranges()).collect::<BlockMap>(), whole);
        }
    }
}
