//! A device with a volatile cache, simulated or replayed from a recording. The cache keeps every version of a block
//! since the last flush. A power loss leaves one of them, or the durable contents.

use crate::medium::{BlockBytes, Contents, Medium};
use crate::sim::faults::InjectedFault;
use crate::sim::options::Tear;
use base::{BLOCK_SIZE, Block, BlockRange, Random, SortedMap};
use nvme_plan::Promise;
use std::sync::Arc;

const SECTOR: usize = 512;

#[derive(Clone)]
struct Version {
    contents: Contents,
    /// The operation that wrote this version, and the block's index in that operation.
    operation: u64,
    index: u32,
    /// When the operation's completion was returned, as a running number.
    reported: Option<u64>,
    /// A flush that should have covered this version failed. Later flushes do not cover it either.
    orphaned: bool,
}

/// Which unflushed versions a power loss keeps. Recovery most often fails at the extremes, so these are as frequent as
/// the mixtures.
#[derive(Clone, Copy)]
enum Keep {
    Nothing,
    Everything,
    EachBlockAlone,
    /// Some operations completely, others not at all.
    WholeOperations,
    /// The first blocks of each operation, without the rest.
    Prefixes,
}

#[derive(Clone)]
pub(crate) struct Cache {
    durable: Medium,
    /// The device has a volatile cache. The kernel has one in any case.
    volatile_write_cache: bool,
    volatile: SortedMap<u64, Vec<Version>>,
    /// The last operation that wrote each block, for trims that take effect late.
    last_writer: SortedMap<u64, u64>,
}

impl Cache {
    pub(crate) fn new(durable: Medium, volatile_write_cache: bool) -> Cache {
        Cache { durable, volatile_write_cache, volatile: SortedMap::new(), last_writer: SortedMap::new() }
    }

    pub(crate) fn durable(&self) -> &Medium {
        &self.durable
    }

    pub(crate) fn grow_to(&mut self, blocks: u64) {
        self.durable.grow_to(blocks);
    }

    fn visible(&self, block: u64) -> Option<&Arc<BlockBytes>> {
        match self.volatile.get(&block).and_then(|versions| versions.last()) {
            Some(version) => version.contents.as_ref(),
            None => self.durable.get(block),
        }
    }

    pub(crate) fn read(&self, range: BlockRange, into: &mut [u8]) {
        for (index, chunk) in into.chunks_mut(BLOCK_SIZE).enumerate() {
            match self.visible(range.start.0 + index as u64) {
                Some(bytes) => chunk.copy_from_slice(&bytes[..]),
                None => chunk.fill(0),
            }
        }
    }

    /// Returns the contents that a reader would see now.
    pub(crate) fn seen(&self) -> Medium {
        let mut seen = self.durable.clone();
        for (block, versions) in &self.volatile {
            if let Some(version) = versions.last() {
                seen.set(*block, version.contents.clone());
            }
        }
        seen
    }

    /// Writes the blocks of an operation from `start` on.
    pub(crate) fn write(&mut self, start: Block, contents: &[Contents], promise: Promise, operation: u64) {
        for (index, contents) in (0..).zip(contents) {
            self.write_block(start, index, contents.clone(), promise, operation);
        }
    }

    /// Writes one block of an operation that begins at `start`.
    pub(crate) fn write_block(
        &mut self,
        start: Block,
        index: u32,
        contents: Contents,
        promise: Promise,
        operation: u64,
    ) {
        let block = start.0 + u64::from(index);
        assert!(block < self.durable.blocks(), "block {block} is past the end of the medium");
        self.last_writer.insert(block, operation);
        let is_volatile = match promise {
            Promise::Durable => false,
            Promise::Accepted | Promise::Flushed => self.volatile_write_cache,
            // The kernel's page cache is always lost with the power.
            Promise::Cached | Promise::Padded => true,
        };
        if is_volatile {
            let version = Version { contents, operation, index, reported: None, orphaned: false };
            self.volatile.entry(block).or_default().push(version);
        } else {
            self.volatile.remove(&block);
            self.durable.set(block, contents);
        }
    }

    pub(crate) fn last_writer(&self, block: u64) -> Option<u64> {
        self.last_writer.get(&block).copied()
    }

    /// Notes that the completion of `operation` was returned. Later flushes cover it.
    pub(crate) fn report(&mut self, range: BlockRange, operation: u64, order: u64) {
        for (_, versions) in self.volatile.range_mut(range.start.0..range.end().0) {
            for version in versions.iter_mut().filter(|version| version.operation == operation) {
                version.reported = Some(order);
            }
        }
    }

    /// A flush succeeded that was submitted after `covers` completions. With `Promise::Flushed` it also covers the
    /// write that it belongs to, which is the operation `own`. It covers nothing else. A real device may write more,
    /// but the store must not rely on that.
    pub(crate) fn flush(&mut self, covers: u64, own: Option<u64>) {
        let mut clean = Vec::new();
        for (block, versions) in &mut self.volatile {
            let is_covered =
                |version: &Version| version.reported.is_some_and(|at| at <= covers) || own == Some(version.operation);
            let covered = |version: &Version| !version.orphaned && is_covered(version);
            if let Some(last) = versions.iter().rposition(covered) {
                let flushed = versions.drain(..=last).next_back().expect("the covered version is there");
                self.durable.set(*block, flushed.contents);
            }
            if versions.is_empty() {
                clean.push(*block);
            }
        }
        for block in clean {
            self.volatile.remove(&block);
        }
    }

    pub(crate) fn fail_flush(&mut self) {
        for version in self.volatile.values_mut().flatten() {
            version.orphaned = true;
        }
    }

    /// Flips a bit in a block of the range. Returns `None` if all blocks are zeroes.
    pub(crate) fn flip_bit(&mut self, range: BlockRange, random: &mut Random) -> Option<Block> {
        let mut used: Vec<u64> = self.durable.used_in(range).collect();
        used.extend(self.volatile.range(range.start.0..range.end().0).map(|(block, _)| *block));
        used.sort_unstable();
        used.dedup();
        used.retain(|block| self.visible(*block).is_some());
        if used.is_empty() {
            return None;
        }
        let block = used[random.below(used.len() as u64) as usize];
        let mut bytes = **self.visible(block).expect("only blocks with contents were kept");
        let bit = random.below(BLOCK_SIZE as u64 * 8) as usize;
        bytes[bit / 8] ^= 1 << (bit % 8);
        let flipped = crate::medium::contents_of(&bytes);
        match self.volatile.get_mut(&block).and_then(|versions| versions.last_mut()) {
            Some(version) => version.contents = flipped,
            None => self.durable.set(block, flipped),
        }
        Some(Block(block))
    }

    /// Returns every state that a power loss could leave, if there are at most `max`. Each block is either old or new.
    #[cfg(test)]
    pub(crate) fn every_outcome(&self, max: usize) -> Option<Vec<Medium>> {
        let choices = |count: usize, versions: &Vec<Version>| count.checked_mul(versions.len() + 1);
        self.volatile.values().try_fold(1, choices).filter(|count| *count <= max)?;
        let mut outcomes = vec![self.durable.clone()];
        for (block, versions) in &self.volatile {
            let without = outcomes.clone();
            for version in versions {
                let with = without.iter().cloned().map(|mut medium| {
                    medium.set(*block, version.contents.clone());
                    medium
                });
                outcomes.extend(with);
            }
        }
        Some(outcomes)
    }

    /// Loses the power. Of every unflushed block, one version or the durable contents stay.
    pub(crate) fn lose_power(&mut self, tear: Tear, random: &mut Random, faults: &mut Vec<InjectedFault>) {
        let keep = match random.below(6) {
            0 => Keep::Nothing,
            1 => Keep::Everything,
            2 => Keep::WholeOperations,
            3 => Keep::Prefixes,
            _ => Keep::EachBlockAlone,
        };
        let salt = random.next_u64();
        for (block, versions) in std::mem::take(&mut self.volatile) {
            let kept = choose(keep, salt, &versions, random);
            let old = self.durable.get(block).cloned();
            let new = kept.map_or(old.clone(), |index| versions[index].contents.clone());
            let last = versions.last().expect("a block in the cache has a version").contents.clone();
            let after = match tear {
                Tear::Blocks => new,
                Tear::Sectors => tear_block(block, old, new, last, random, faults),
            };
            self.durable.set(block, after);
        }
        self.last_writer.clear();
    }
}

fn choose(keep: Keep, salt: u64, versions: &[Version], random: &mut Random) -> Option<usize> {
    match keep {
        Keep::Nothing => None,
        Keep::Everything => Some(versions.len() - 1),
        Keep::EachBlockAlone => {
            let choice = random.below(versions.len() as u64 + 1) as usize;
            choice.checked_sub(1)
        }
        // Decides for the whole operation.
        Keep::WholeOperations => {
            versions.iter().rposition(|version| Random::from_seed(salt ^ version.operation).chance(1, 2))
        }
        // Keeps the same number of blocks for the whole operation. Short and long ones are equally likely.
        Keep::Prefixes => versions.iter().rposition(|version| {
            let mut drawn = Random::from_seed(salt ^ version.operation);
            let magnitude = drawn.below(9);
            u64::from(version.index) < drawn.below(1 << magnitude)
        }),
    }
}

/// Damages one block in eight, as if it was being written when the power went. New blocks mix old and new sectors.
/// Rewritten blocks may contain garbage.
fn tear_block(
    block: u64,
    old: Contents,
    new: Contents,
    last: Contents,
    random: &mut Random,
    faults: &mut Vec<InjectedFault>,
) -> Contents {
    if !random.chance(1, 8) {
        return new;
    }
    let mut bytes = old.as_deref().copied().unwrap_or([0; BLOCK_SIZE]);
    if old.is_some() && random.chance(1, 2) {
        random.fill(&mut bytes);
        faults.push(InjectedFault::TornBlock(Block(block)));
    } else {
        let source = last.as_deref().copied().unwrap_or([0; BLOCK_SIZE]);
        for sector in 0..BLOCK_SIZE / SECTOR {
            if random.chance(1, 2) {
                let at = sector * SECTOR..(sector + 1) * SECTOR;
                bytes[at.clone()].copy_from_slice(&source[at]);
            }
        }
    }
    crate::medium::contents_of(&bytes)
}
