//! A set of free blocks. The slab pool has one, and each core has one.

use base::{Block, BlockRange, SortedMap, SortedSet};
use nvme_format::BlockMap;
use std::ops::Range;

#[derive(Clone, Debug, Default)]
pub struct FreeBlocks {
    /// The end of each range, by its start. No two ranges touch.
    by_start: SortedMap<u64, u64>,
    /// The length and the start of each range.
    by_len: SortedSet<(u64, u64)>,
    count: u64,
}

pub fn numbers(range: BlockRange) -> Range<u64> {
    range.start.0..range.end().0
}

impl FreeBlocks {
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Adds blocks that are not free.
    pub fn insert(&mut self, range: Range<u64>) {
        let Range { mut start, mut end } = range;
        if start == end {
            return;
        }
        if let Some((&before, &before_end)) = self.by_start.range(..end).next_back() {
            assert!(before_end <= start, "the blocks {range:?} are freed twice");
            if before_end == start {
                start = self.unlink(before).start;
            }
        }
        if self.by_start.contains_key(&end) {
            end = self.unlink(end).end;
        }
        self.link(start..end);
    }

    pub fn insert_all(&mut self, blocks: &BlockMap) {
        blocks.ranges().for_each(|range| self.insert(numbers(range)));
    }

    pub fn ranges(&self) -> impl Iterator<Item = Range<u64>> {
        self.by_start.iter().map(|(start, end)| *start..*end)
    }

    /// The lowest blocks that are contiguous, and at most `most`.
    pub fn first(&self, most: u32) -> Option<BlockRange> {
        let Range { start, end } = self.ranges().next()?;
        Some(BlockRange::new(Block(start), (end - start).min(most.into()) as u32))
    }

    pub fn contains(&self, range: Range<u64>) -> bool {
        self.by_start.range(..=range.start).next_back().is_some_and(|(_, end)| range.end <= *end)
    }

    /// Removes those of the blocks that are free. Calls `removed` for each range of them.
    pub fn remove(&mut self, range: Range<u64>, mut removed: impl FnMut(Range<u64>)) {
        while let Some((&start, _)) =
            self.by_start.range(..range.end).next_back().filter(|(_, end)| **end > range.start)
            && !range.is_empty()
        {
            let whole = self.unlink(start);
            self.link(whole.start..range.start);
            self.link(range.end..whole.end);
            removed(whole.start.max(range.start)..whole.end.min(range.end));
        }
    }

    /// Takes `count` blocks in as few ranges as possible. They begin at `next_to` if that block is free.
    pub fn take(&mut self, count: u64, next_to: Option<Block>) -> BlockMap {
        let mut adjacent = next_to.map(|block| block.0).filter(|start| self.by_start.contains_key(start));
        self.take_ranges(count, |free, left| {
            let fitting = || free.by_len.range((left, 0)..).next().or(free.by_len.last()).map(|(_, start)| *start);
            let start = adjacent.take().or_else(fitting)?;
            Some(start..free.by_start[&start].min(start + left))
        })
    }

    /// Takes the last `count` blocks. They lie apart from those that `take` has returned before.
    pub fn take_last(&mut self, count: u64) -> BlockMap {
        self.take_ranges(count, |free, left| {
            let (start, end) = free.by_start.last_key_value()?;
            Some(end.saturating_sub(left).max(*start)..*end)
        })
    }

    /// Takes at most `count` blocks in at most `ranges` ranges, the shortest first. Somewhere else they may have free
    /// neighbours.
    pub fn take_scraps(&mut self, count: u64, ranges: usize) -> BlockMap {
        let available: u64 = self.by_len.iter().take(ranges).map(|(len, _)| len).sum();
        self.take_ranges(count.min(available), |free, left| {
            let (len, start) = *free.by_len.first()?;
            Some(start + len.saturating_sub(left)..start + len)
        })
    }

    /// `choose` returns free blocks, at most as many as it is told.
    fn take_ranges(&mut self, count: u64, mut choose: impl FnMut(&FreeBlocks, u64) -> Option<Range<u64>>) -> BlockMap {
        assert!(count <= self.count && count <= u32::MAX.into(), "{count} of {} free blocks", self.count);
        let mut blocks = BlockMap::default();
        while u64::from(blocks.count()) < count {
            let range = choose(self, count - u64::from(blocks.count())).expect("enough blocks are free");
            blocks.push(BlockRange::new(Block(range.start), (range.end - range.start) as u32));
            self.remove(range, drop);
        }
        blocks
    }

    fn link(&mut self, range: Range<u64>) {
        if !range.is_empty() {
            self.by_start.insert(range.start, range.end);
            self.by_len.insert((range.end - range.start, range.start));
            self.count += range.end - range.start;
        }
    }

    fn unlink(&mut self, start: u64) -> Range<u64> {
        let end = self.by_start.remove(&start).expect("a free range begins here");
        let was_listed = self.by_len.remove(&(end - start, start));
        assert!(was_listed, "both orders have the same ranges");
        self.count -= end - start;
        start..end
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::Random;

    #[test]
    fn every_block_is_free_or_taken_once() {
        let mut random = Random::from_seed(1);
        let mut free = FreeBlocks::default();
        free.insert(10..1010);
        let mut taken: Vec<BlockMap> = Vec::new();
        for _ in 0..5000 {
            let count = random.below(free.count().min(60) + 1);
            match random.below(6) {
                0 => taken.push(free.take(count, Some(Block(random.below(1010))))),
                1 => taken.push(free.take_last(count)),
                2 => taken.push(free.take_scraps(count, 3)),
                _ if taken.is_empty() => {}
                _ => free.insert_all(&taken.swap_remove(random.below(taken.len() as u64) as usize)),
            }
            assert_eq!(free.count() + taken.iter().map(|blocks| u64::from(blocks.count())).sum::<u64>(), 1000);
        }
        taken.iter().for_each(|blocks| free.insert_all(blocks));
        assert_eq!(free.take(1000, None).ranges().len(), 1, "freed neighbours are joined");
    }

    #[test]
    fn scattered_blocks_serve_a_large_request() {
        let mut free = FreeBlocks::default();
        (0..100).for_each(|number| free.insert(number * 2..number * 2 + 1));
        free.insert(500..508);
        assert_eq!(free.take(8, None).ranges().len(), 1, "a range that fits comes first");
        assert_eq!(free.take(100, None).ranges().len(), 100);
    }

    #[test]
    #[should_panic(expected = "freed twice")]
    fn a_block_cannot_be_freed_twice() {
        let mut free = FreeBlocks::default();
        free.insert(10..20);
        free.insert(19..30);
    }
}
