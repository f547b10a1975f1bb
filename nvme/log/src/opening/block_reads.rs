//! Reads many small places of checkpoints with few requests.

use crate::device::io_batch::IoBatch;
use base::{BLOCK_SIZE, BlockRange};
use nvme_format::place::BlobPlace;

/// Longest read in blocks for which neighbouring places are combined.
const READ_BLOCKS_MAX: u32 = 256;

#[derive(Default)]
pub struct BlockReads {
    /// The reads in the order of their first blocks, each with the number of its result.
    reads: Vec<(BlockRange, usize)>,
}

impl BlockReads {
    pub fn new<'a>(places: impl Iterator<Item = &'a BlobPlace>, io: &mut IoBatch) -> BlockReads {
        let mut ranges: Vec<BlockRange> = places.flat_map(|place| place.blocks.ranges()).collect();
        ranges.sort_unstable();
        let mut joined: Vec<BlockRange> = Vec::new();
        for range in ranges {
            let joins = |last: &&mut BlockRange| {
                range.start < last.end() || (range.start == last.end() && last.count < READ_BLOCKS_MAX)
            };
            match joined.last_mut().filter(joins) {
                Some(last) => last.count = last.count.max((range.end().0 - last.start.0) as u32),
                None => joined.push(range),
            }
        }
        BlockReads { reads: joined.into_iter().map(|range| (range, io.read_copy(range))).collect() }
    }

    pub fn is_empty(&self) -> bool {
        self.reads.is_empty()
    }

    /// The contents of the blocks of one of the places.
    pub fn blocks_of(&self, place: &BlobPlace, io: &IoBatch) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(place.blocks.bytes() as usize);
        for range in place.blocks.ranges() {
            let (read, result) = self.reads[self.reads.partition_point(|(read, _)| read.start <= range.start) - 1];
            let skipped = (range.start.0 - read.start.0) as usize * BLOCK_SIZE;
            bytes.extend_from_slice(&io.result(result)[skipped..][..range.bytes() as usize]);
        }
        bytes
    }
}
