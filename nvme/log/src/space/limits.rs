//! The sizes that follow from that of the namespace and from the number of cores (nvme/SPACE.md).

use crate::api::SpaceLevel;
use base::BLOCK_SIZE;
use nvme_format::region::RegionMap;

const BLOCK: u64 = BLOCK_SIZE as u64;
const MIB: u64 = 1 << 20;
/// An extent takes no further batch when it has so many bytes, if the namespace is large.
pub const EXTENT_MAX: u64 = 64 * MIB;
/// An extent may always grow to so many bytes. If segments share extents, a new one begins an extent from this size on.
pub const EXTENT_MIN: u64 = 256 * 1024;
/// The steps of all cores' cleaners together take at most this part of the namespace.
const STEP_PART: u64 = 32;
/// All cores together keep this part of the namespace for internal topics, markers and tombstones.
const INTERNAL_PART: u64 = 128;
/// So much lets the 50 partitions of the offsets topic go on. A namespace of less than 128 MiB keeps 1/32 instead.
const INTERNAL_MIN: u64 = 4 * MIB;
const INTERNAL_PART_MIN: u64 = 32;
const INTERNAL_MAX: u64 = 8 * MIB;
const EVICTION_PART: u64 = 8;
const EVICTION_MAX: u64 = 256 * MIB;
/// When space is short, the segments that are too small to roll early take at most this part of the namespace.
const UNROLLED_PART: u64 = 32;
const EARLY_ROLL_MAX: u64 = MIB;
const ACTIVE_PART: u64 = 8;
const HELD_TRIM_PART: u64 = 256;
/// The journal record of a batch has 32 bytes for each 64 KiB of it, and may take an eighth of the ring.
const BATCH_PER_RING_BYTE: u64 = 2048 / 8;

#[derive(Clone, Copy, Debug)]
pub struct SpaceLimits {
    /// The bytes of the namespace at its largest.
    namespace: u64,
    cores: u64,
    slab: u64,
    ring: u64,
    /// Every append needs these two, so they are computed once.
    extent_bytes: u64,
    batch_bytes: u64,
}

impl SpaceLimits {
    pub fn new(map: RegionMap, cores: u16) -> SpaceLimits {
        let namespace = map.blocks_max * BLOCK;
        let slab = map.slab_bytes();
        let batch_bytes = namespace.min(map.ring_blocks * BLOCK * BATCH_PER_RING_BYTE).min(i32::MAX as u64);
        let limits = SpaceLimits {
            namespace,
            cores: cores.into(),
            slab,
            ring: map.ring_blocks * BLOCK,
            extent_bytes: 0,
            batch_bytes,
        };
        SpaceLimits { extent_bytes: (limits.step_bytes() / 2).min(slab).max(EXTENT_MIN), ..limits }
    }

    /// One core's share of a part of the namespace, in bytes.
    fn share(&self, part: u64) -> u64 {
        self.namespace / part / self.cores
    }

    /// Freed bytes of one core that may wait for trims which give way to commits.
    pub fn held_trim_bytes(&self) -> u64 {
        self.share(HELD_TRIM_PART)
    }

    pub fn ring_bytes(&self) -> u64 {
        self.ring
    }

    /// Most bytes that a step of the cleaner replaces, unless one extent has more.
    pub fn step_bytes(&self) -> u64 {
        self.share(STEP_PART).min(2 * EXTENT_MAX)
    }

    /// Most bytes of an extent, unless one batch has more.
    pub fn extent_bytes(&self) -> u64 {
        self.extent_bytes
    }

    /// The largest batch that an empty namespace takes. Kafka's batches have less than 2 GiB.
    pub fn batch_bytes(&self) -> u64 {
        self.batch_bytes
    }

    /// Most bytes that one round of eviction deletes, unless one segment has more.
    pub fn eviction_bytes(&self) -> u64 {
        (self.namespace / EVICTION_PART).min(EVICTION_MAX)
    }

    /// The size at which the only segment of a tiered log rolls, so that it can be copied and evicted. `logs` is the
    /// number of this core's logs.
    pub fn early_roll_bytes(&self, level: SpaceLevel, logs: usize) -> Option<u64> {
        match level {
            SpaceLevel::Plenty => None,
            SpaceLevel::Short => Some((self.share(UNROLLED_PART) / logs.max(1) as u64).clamp(1, EARLY_ROLL_MAX)),
            SpaceLevel::Exhausted => Some(1),
        }
    }

    /// Most bytes in the active segments of one core's replicated, tiered logs.
    pub fn active_bytes(&self) -> u64 {
        self.share(ACTIVE_PART)
    }

    pub fn internal_blocks(&self) -> u64 {
        let least = (INTERNAL_MIN / self.cores).min(self.share(INTERNAL_PART_MIN));
        self.share(INTERNAL_PART).clamp(least, INTERNAL_MAX) / BLOCK
    }

    /// The free blocks that a core takes beyond its needs, so that appends do not wait for core 0.
    pub fn stock_blocks(&self, level: SpaceLevel) -> u64 {
        let part = match level {
            SpaceLevel::Plenty => 16,
            SpaceLevel::Short => 256,
            SpaceLevel::Exhausted => 4096,
        };
        self.slab.min(self.share(part)).div_ceil(BLOCK)
    }
}
