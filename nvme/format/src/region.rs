//! The regions of a namespace. A format computes their places from the size and the number of CPUs, and stores them in
//! the superblock. Each opening divides the journal among its cores. All blocks outside the regions are for data.

use crate::block_map::BLOCKS_MAX;
use crate::codec::stored;
use base::{BLOCK_SIZE, Block, BlockRange, ColdSort, LaneId, ShardId};

const MIB: u64 = 1024 * 1024;
const GIB: u64 = 1024 * MIB;
const BLOCK: u64 = BLOCK_SIZE as u64;

/// The smallest namespace that can be formatted.
const NAMESPACE_MIN: u64 = 16 * MIB;
/// Size of a lane's ring in bytes if nothing else is configured.
pub const RING_DEFAULT: u64 = 64 * MIB;
/// The smallest ring that a format can be told to make.
const RING_SETTING_MIN: u64 = MIB;
/// The smallest ring into which the journal is divided.
const RING_MIN: u64 = 128 * 1024;
/// A format makes room for at least so many rings.
pub const LANES_MIN: u16 = 4;
/// The journal takes at most 1/16 of the namespace, but it may always take `JOURNAL_MIN`.
const JOURNAL_PART: u64 = 16;
const JOURNAL_MIN: u64 = 4 * MIB;
/// A format keeps the roots of one shard for so many bytes of the namespace, within these limits.
const BYTES_PER_SHARD: u64 = MIB;
const SHARDS_MIN: u64 = 32;
const SHARDS_MAX: u64 = 256;
/// Regions and rings begin at a multiple of so many blocks.
const ALIGNMENT: u64 = 16;
const SLABS_MIN: u64 = 4;
const SLAB_MIN: u64 = 64 * 1024;
const SLAB_MAX: u64 = GIB;
/// Number of superblock copies. Two are at each end of the first GiB.
pub const SUPERBLOCK_COPIES: usize = 4;

/// What a format is told about the namespace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FormatPlan {
    /// Present size of the namespace.
    pub blocks: u64,
    /// Largest size that the namespace may reach. It is more than `blocks` only for a file that grows.
    pub blocks_max: u64,
    pub cpus: u16,
    /// Largest size of a lane's ring.
    pub ring_bytes: u64,
    /// `None` derives the size of a slab from that of the namespace.
    pub slab_bytes: Option<u64>,
}

impl FormatPlan {
    /// The size of a ring, in blocks, while the journal has room for it.
    pub fn ring_blocks_max(&self) -> u64 {
        let part = self.blocks_max.max(self.blocks) * BLOCK / JOURNAL_PART;
        self.ring_bytes.min(part).max(RING_SETTING_MIN) / MIB * MIB / BLOCK
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RegionError {
    #[error(
        "a namespace of {bytes} bytes is too small: at least {least} bytes are needed; enlarge it, or lower data.slab if that is set"
    )]
    TooSmall { bytes: u64, least: u64 },
    #[error("a slab cannot have {bytes} bytes: set data.slab to a power of two from 4MiB to 1GiB, or to auto")]
    Slab { bytes: u64 },
}

/// The places and sizes of all regions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RegionMap {
    /// The number of rings, of which a generation uses one for each core.
    pub lanes: u16,
    /// The number of shards for which there are root blocks.
    pub shards: u16,
    /// First block after the second pair of superblock copies.
    pub superblocks_end: Block,
    pub rings: Block,
    pub ring_blocks: u64,
    pub roots: Block,
    /// First block after the regions as they were formatted.
    pub slabs: Block,
    /// The number of free blocks that a core takes at once.
    pub slab_blocks: u64,
    pub blocks_max: u64,
}

stored! {
    RegionMap { lanes, shards, superblocks_end, rings, ring_blocks, roots, slabs, slab_blocks, blocks_max }
        if RegionMap::is_sound;
}

impl RegionMap {
    pub fn compute(plan: FormatPlan) -> Result<RegionMap, RegionError> {
        let nominal = plan.blocks_max.max(plan.blocks);
        let too_small = |least| RegionError::TooSmall { bytes: plan.blocks * BLOCK, least };
        if plan.blocks * BLOCK < NAMESPACE_MIN {
            return Err(too_small(NAMESPACE_MIN));
        }
        let bytes = nominal * BLOCK;
        let slab_bytes = plan.slab_bytes.unwrap_or_else(|| slab_bytes(bytes));
        if !slab_bytes.is_power_of_two() || !(SLAB_MIN..=SLAB_MAX).contains(&slab_bytes) {
            return Err(RegionError::Slab { bytes: slab_bytes });
        }
        let shards = (bytes / BYTES_PER_SHARD).clamp(SHARDS_MIN, SHARDS_MAX) as u16;
        let ring_blocks = plan.ring_blocks_max();
        let journal = (ring_blocks * u64::from(plan.cpus.max(LANES_MIN))).min(journal_blocks_max(nominal));
        let lanes = (journal / ring_blocks) as u16;
        let journal = ring_blocks * u64::from(lanes);
        let superblocks_end = Block(superblocks_end(plan.blocks, plan.blocks_max > plan.blocks));
        let hole = BlockRange::new(Block(superblocks_end.0 - 2), 2);
        let place = |from: u64, blocks: u64| {
            let wanted = from.next_multiple_of(ALIGNMENT);
            let overlaps = wanted < hole.end().0 && hole.start.0 < wanted + blocks;
            if overlaps { hole.end().0.next_multiple_of(ALIGNMENT) } else { wanted }
        };
        let rings = place(2, journal);
        let roots = place(rings + journal, u64::from(shards) * 2);
        let slabs = (roots + u64::from(shards) * 2).next_multiple_of(ALIGNMENT);
        let least = slabs * BLOCK + SLABS_MIN * slab_bytes;
        if plan.blocks * BLOCK < least {
            return Err(too_small(least));
        }
        Ok(RegionMap {
            lanes,
            shards,
            superblocks_end,
            rings: Block(rings),
            ring_blocks,
            roots: Block(roots),
            slabs: Block(slabs),
            slab_blocks: slab_bytes / BLOCK,
            blocks_max: nominal,
        })
    }

    /// Returns the map of the same file with a size limit of `bytes`, if that is higher.
    pub fn enlarged_to(self, bytes: u64) -> RegionMap {
        RegionMap { blocks_max: self.blocks_max.max((bytes / BLOCK).min(BLOCKS_MAX - 1)), ..self }
    }

    /// Returns the map in which the journal has a ring for each core, of at most `ring_blocks_max`. `None` if the journal
    /// is too small for that. A journal that an older format has made larger than its part of the namespace shrinks.
    pub fn divided(self, cores: u16, ring_blocks_max: u64) -> Option<RegionMap> {
        let units = self.journal_blocks() / ALIGNMENT;
        let lanes_max = self.cores_max();
        let needed = u16::try_from(units.div_ceil((ring_blocks_max / ALIGNMENT).max(1))).unwrap_or(u16::MAX);
        let lanes_min = cores.max(needed.min(lanes_max)).max(1);
        // Blocks that belong to no ring go to the data, and the journal never gets them back. So this chooses the number
        // of lanes that leaves the fewest such blocks, up to twice the number that is needed.
        let choices = lanes_min..=lanes_min.saturating_mul(2).min(lanes_max);
        let lanes = choices.min_by_key(|lanes| units % u64::from(*lanes)).filter(|_| cores > 0)?;
        Some(RegionMap { lanes, ring_blocks: units / u64::from(lanes) * ALIGNMENT, ..self })
    }

    /// The most cores among which the journal can be divided.
    pub fn cores_max(&self) -> u16 {
        u16::try_from(self.journal_blocks() * BLOCK / RING_MIN).unwrap_or(u16::MAX)
    }

    fn journal_blocks(&self) -> u64 {
        (self.ring_blocks * u64::from(self.lanes)).min(journal_blocks_max(self.blocks_max))
    }

    /// The first block after the rings.
    pub fn rings_end(&self) -> Block {
        Block(self.rings.0 + self.ring_blocks * u64::from(self.lanes))
    }

    /// A journal that does not fit between the superblocks lies after them. Then up to 1 GiB before it holds data.
    pub fn has_data_before_rings(&self) -> bool {
        self.rings.0 > ALIGNMENT
    }

    /// The numbers of the blocks that cannot hold data, while the first `lanes` rings are needed.
    pub fn regions(&self, lanes: u16) -> [std::ops::Range<u64>; 4] {
        [
            0..ALIGNMENT.min(self.rings.0),
            self.rings.0..self.rings.0 + self.ring_blocks * u64::from(lanes),
            self.roots.0..self.roots.0 + u64::from(self.shards) * 2,
            self.superblocks_end.0 - 2..self.superblocks_end.0,
        ]
    }

    /// Returns whether the range may hold data or a checkpoint, in a namespace of `blocks`.
    pub fn is_for_data(&self, range: BlockRange, blocks: u64) -> bool {
        let is_apart = |region: &std::ops::Range<u64>| region.end <= range.start.0 || range.end().0 <= region.start;
        range.end().0 <= blocks && self.regions(self.lanes).iter().all(is_apart)
    }

    /// Returns the blocks of the four superblock copies. Each pair has one copy at each end of the first GiB, so the
    /// two writes of an update go to different ends.
    pub fn superblock_copies(&self) -> [Block; SUPERBLOCK_COPIES] {
        copies(self.superblocks_end.0)
    }

    pub fn ring(&self, lane: LaneId) -> Block {
        assert!(lane.0 < self.lanes, "lane {lane} is not one of {}", self.lanes);
        Block(self.rings.0 + u64::from(lane.0) * self.ring_blocks)
    }

    pub fn root(&self, shard: ShardId, slot: usize) -> Block {
        assert!(shard.0 < self.shards && slot < 2, "shard {shard} has no root {slot}");
        Block(self.roots.0 + u64::from(shard.0) * 2 + slot as u64)
    }

    pub fn slab_bytes(&self) -> u64 {
        self.slab_blocks * BLOCK
    }

    /// Returns blocks that belong to no region. The node measures the speed of the device with them.
    pub fn scratch(&self) -> Option<BlockRange> {
        let count = (self.rings.0 - 2).min(2);
        (count > 0).then(|| BlockRange::new(Block(2), count as u32))
    }

    /// Returns false if regions overlap or a size is impossible.
    fn is_sound(&self) -> bool {
        let all = [
            self.superblocks_end.0,
            self.rings.0,
            self.ring_blocks,
            self.roots.0,
            self.slabs.0,
            self.slab_blocks,
            self.blocks_max,
        ];
        if all.iter().any(|n| *n >= BLOCKS_MAX) || self.lanes == 0 || self.shards == 0 || self.superblocks_end.0 < 4 {
            return false;
        }
        let mut regions = self.regions(self.lanes);
        regions.cold_sort_by_key(|region| region.start);
        regions.windows(2).all(|pair| pair[0].end <= pair[1].start)
            && self.rings.0 >= 2
            && self.ring_blocks * BLOCK >= RING_MIN
            && self.slab_blocks.is_power_of_two()
            && (SLAB_MIN / BLOCK..=SLAB_MAX / BLOCK).contains(&self.slab_blocks)
    }
}

fn journal_blocks_max(blocks: u64) -> u64 {
    (blocks / JOURNAL_PART).max(JOURNAL_MIN / BLOCK)
}

/// Number of bytes by which a file grows at once.
pub const GROWTH_STEP: u64 = 256 * MIB;

/// Returns the first size of a file that may grow to `plan.blocks_max`. Rings, roots and a few slabs fit into it. Up to
/// 1 GiB it is a power of two, so that the second pair of superblock copies is at the end of the file. Returns `None`
/// if even `plan.blocks_max` is too small.
pub fn initial_blocks(plan: FormatPlan) -> Option<u64> {
    let mut blocks = NAMESPACE_MIN / BLOCK;
    while blocks < plan.blocks_max {
        if RegionMap::compute(FormatPlan { blocks, ..plan }).is_ok() {
            return Some(blocks);
        }
        blocks += if blocks < GIB / BLOCK { blocks } else { GROWTH_STEP / BLOCK };
    }
    RegionMap::compute(FormatPlan { blocks: plan.blocks_max, ..plan }).ok().map(|_| plan.blocks_max)
}

/// Returns the size of a slab. It is 1/1024 of the namespace as a power of two, from 64 MiB to 1 GiB. Below 4 GiB it is
/// 1/64, at least 4 MiB. Below 64 MiB it is 1 MiB.
fn slab_bytes(bytes: u64) -> u64 {
    let floor = |n: u64| 1 << n.ilog2();
    if bytes < 64 * MIB {
        MIB
    } else if bytes < 4 * GIB {
        floor(bytes / 64).max(4 * MIB)
    } else {
        floor(bytes / 1024).clamp(64 * MIB, SLAB_MAX)
    }
}

/// Returns the end of the second pair of superblock copies. In a namespace that grows it is a power of two, so that an
/// opening finds the copies without reading the first pair.
fn superblocks_end(blocks: u64, grows: bool) -> u64 {
    let end = blocks.min(GIB / BLOCK);
    if grows { 1 << end.ilog2() } else { end }
}

fn copies(superblocks_end: u64) -> [Block; SUPERBLOCK_COPIES] {
    [Block(0), Block(superblocks_end - 2), Block(1), Block(superblocks_end - 1)]
}

/// Returns the places where a format may have put the superblock copies of a namespace of this size. An opening looks
/// there in case the copies at the start are damaged.
pub fn superblock_candidates(blocks: u64) -> Vec<[Block; SUPERBLOCK_COPIES]> {
    let mut ends = vec![blocks.min(GIB / BLOCK)];
    let mut power = 1u64 << blocks.clamp(1, GIB / BLOCK).ilog2();
    while power * BLOCK >= NAMESPACE_MIN {
        if !ends.contains(&power) {
            ends.push(power);
        }
        power /= 2;
    }
    ends.into_iter().filter(|end| *end >= 4).map(copies).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::{FieldReader, Stored};

    fn plan(bytes: u64, max: u64, cpus: u16) -> FormatPlan {
        FormatPlan { blocks: bytes / BLOCK, blocks_max: max / BLOCK, cpus, ring_bytes: RING_DEFAULT, slab_bytes: None }
    }

    fn map(bytes: u64, max: u64, cpus: u16) -> RegionMap {
        RegionMap::compute(plan(bytes, max, cpus)).expect("large enough")
    }

    #[test]
    fn sizes_follow_the_design() {
        assert_eq!(map(64 * MIB, 64 * MIB, 2).slab_bytes(), 4 * MIB);
        assert_eq!(map(2 * GIB, 2 * GIB, 2).slab_bytes(), 32 * MIB);
        assert_eq!(map(GIB, 100 * GIB, 8).slab_bytes(), 64 * MIB);
        assert_eq!(map(2048 * GIB, 2048 * GIB, 64).slab_bytes(), GIB);
        let small = map(64 * MIB, 64 * MIB, 2);
        assert_eq!((small.lanes, small.shards, small.ring_blocks * BLOCK), (1, 64, 4 * MIB));
        let large = map(2048 * GIB, 2048 * GIB, 300);
        assert_eq!((large.lanes, large.shards, large.ring_blocks * BLOCK), (300, 256, RING_DEFAULT));
    }

    #[test]
    fn a_slab_has_the_size_that_is_set_if_that_is_possible() {
        let with = |bytes| RegionMap::compute(FormatPlan { slab_bytes: Some(bytes), ..plan(GIB, GIB, 2) });
        assert_eq!(with(SLAB_MIN).map(|map| map.slab_bytes()), Ok(SLAB_MIN));
        for bytes in [0, SLAB_MIN / 2, 3 * MIB, 2 * SLAB_MAX] {
            assert_eq!(with(bytes), Err(RegionError::Slab { bytes }));
        }
        assert!(matches!(with(GIB), Err(RegionError::TooSmall { .. })));
    }

    #[test]
    fn the_journal_is_divided_among_any_number_of_cores_up_to_its_limit() {
        for bytes in [16 * MIB, 100 * MIB, GIB] {
            let (map, ring_blocks_max) = (map(bytes, bytes, 2), plan(bytes, bytes, 2).ring_blocks_max());
            for cores in 1..=map.cores_max() {
                let divided = map.divided(cores, ring_blocks_max).expect("it is within the limit");
                assert!(divided.is_sound() && divided.lanes >= cores, "{divided:?}");
                assert!(divided.rings_end() <= map.rings_end(), "{divided:?}");
            }
            assert_eq!([0, map.cores_max() + 1].map(|cores| map.divided(cores, ring_blocks_max)), [None, None]);
        }
    }

    #[test]
    fn the_journal_keeps_its_size_when_the_number_of_cores_changes() {
        for bytes in [64 * MIB, 100 * MIB, GIB, 128 * GIB] {
            let first = map(bytes, bytes, 2);
            let ring_blocks_max = plan(bytes, bytes, 2).ring_blocks_max();
            let divide = |map: RegionMap, cores| map.divided(cores, ring_blocks_max).expect("it is within the limit");
            let last = [5, 2, 7, 3, 13, 1, 16, 11, 2].into_iter().fold(first, divide);
            assert_eq!(last.rings_end(), first.rings_end(), "{last:?}");
        }
    }

    #[test]
    fn data_lies_in_no_region_and_inside_the_namespace() {
        let (map, blocks) = (map(2 * GIB, 2 * GIB, 2), 2 * GIB / BLOCK);
        let is_for_data = |start: Block, count| map.is_for_data(BlockRange::new(start, count), blocks);
        let of_regions = [map.ring(LaneId(map.lanes - 1)), map.root(ShardId(map.shards - 1), 1)];
        assert!(of_regions.into_iter().chain(map.superblock_copies()).all(|block| !is_for_data(block, 1)));
        assert!(is_for_data(map.slabs, 100) && is_for_data(map.superblocks_end, 1));
        assert!(!is_for_data(Block(map.superblocks_end.0 - 10), 20));
        assert!(is_for_data(Block(blocks - 1), 1) && !is_for_data(Block(blocks - 1), 2));
    }

    #[test]
    fn every_computed_map_is_sound_and_round_trips() {
        for mib in [16, 17, 31, 32, 48, 64, 100, 255, 256, 512, 700, 1024, 1500, 4096, 20_000, 300_000] {
            for cpus in [1, 2, 8, 64] {
                for factor in [1, 3, 40] {
                    let plan = plan(mib * MIB, mib * factor * MIB, cpus);
                    let Ok(map) = RegionMap::compute(plan) else { continue };
                    assert!(map.is_sound(), "{plan:?} {map:?}");
                    let mut bytes = Vec::new();
                    map.encode(&mut bytes);
                    assert_eq!(RegionMap::decode(&mut FieldReader::new(&bytes)), Ok(map));
                    assert!(superblock_candidates(plan.blocks).contains(&map.superblock_copies()));
                    assert!(superblock_candidates(plan.blocks_max).contains(&map.superblock_copies()));
                }
            }
        }
    }

    #[test]
    fn a_growing_file_starts_small() {
        let start = |gib: u64, cpus| {
            let plan = plan(0, gib * GIB, cpus);
            initial_blocks(plan).map(|blocks| blocks * BLOCK / MIB)
        };
        assert_eq!((start(100, 2), start(100, 8), start(1, 2)), (Some(1024), Some(1024), Some(256)));
        // Rings that lie behind the first GiB need only their own size, not the next power of two.
        let plan = FormatPlan { ring_bytes: 2 * GIB, ..plan(0, 50 * GIB, 2) };
        assert_eq!(initial_blocks(plan).map(|blocks| blocks * BLOCK / MIB), Some(3584));
    }

    #[test]
    fn what_is_too_small_is_refused_with_the_size_it_needs() {
        let plan = plan(100 * BLOCK, 100 * BLOCK, 1);
        assert_eq!(RegionMap::compute(plan), Err(RegionError::TooSmall { bytes: 409_600, least: NAMESPACE_MIN }));
    }
}
