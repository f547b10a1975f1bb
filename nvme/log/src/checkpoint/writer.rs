//! Finds blocks for the parts of a checkpoint, and writes them in slices.

use crate::device::device_requests::Purpose;
use crate::resources::Resources;
use crate::space::core_space::{CoreSpace, NoSpace};
use crate::space::reserves::Claimant;
use base::{BLOCK_SIZE, Now};
use nvme_format::place::{BlobPlace, PagePlace};
use nvme_format::{BlockMap, crc};
use nvme_plan::Class;
use std::collections::VecDeque;
use std::rc::Rc;

/// Most bytes of one write, and about the most of one turn.
pub const SLICE: usize = 256 * 1024;
const IN_FLIGHT_MAX: u32 = 8;

#[derive(Default)]
pub struct Writer {
    queue: VecDeque<Write>,
    /// Writes and flushes that the device has not answered.
    in_flight: u32,
}

struct Write {
    blocks: BlockMap,
    bytes: Rc<Vec<u8>>,
    /// The blocks that the device was given.
    done: u32,
}

fn blocks_for(bytes: &[u8]) -> u64 {
    bytes.len().div_ceil(BLOCK_SIZE) as u64
}

impl Writer {
    /// Returns whether all that was queued is written.
    pub fn is_idle(&self) -> bool {
        self.queue.is_empty() && self.in_flight == 0
    }

    /// Queues both copies of a page.
    pub fn page(
        &mut self,
        now: Now,
        bytes: Vec<u8>,
        claimant: Claimant,
        space: &mut CoreSpace,
    ) -> Result<PagePlace, NoSpace> {
        let count = blocks_for(&bytes);
        space.ensure(now, claimant, 2 * count)?;
        let (len, crc) = (bytes.len() as u32, crc::crc32c(&bytes));
        let bytes = Rc::new(bytes);
        let copies = [space.take(count, None), space.take_apart(count)].map(|blocks| {
            self.queue.push_back(Write { blocks: blocks.clone(), bytes: bytes.clone(), done: 0 });
            BlobPlace { blocks, at: 0, len, crc }
        });
        Ok(PagePlace { copies })
    }

    /// Queues bytes that exist once, and takes them away. Returns their blocks.
    pub fn chunk(&mut self, now: Now, bytes: &mut Vec<u8>, space: &mut CoreSpace) -> Result<BlockMap, NoSpace> {
        space.ensure(now, Claimant::Checkpoint, blocks_for(bytes))?;
        let blocks = space.take(blocks_for(bytes), None);
        self.to(blocks.clone(), std::mem::take(bytes));
        Ok(blocks)
    }

    /// Queues bytes for blocks that the caller has.
    pub fn to(&mut self, blocks: BlockMap, bytes: Vec<u8>) {
        assert_eq!(u64::from(blocks.count()), blocks_for(&bytes), "the bytes fill their blocks");
        self.queue.push_back(Write { blocks, bytes: Rc::new(bytes), done: 0 });
    }

    /// Gives queued writes to the device, and takes their bytes from `budget`. Returns whether none is left.
    pub fn poll(&mut self, now: Now, budget: &mut usize, resources: &mut Resources) -> bool {
        while let Some(write) = self.queue.front_mut().filter(|_| *budget > 0 && self.in_flight < IN_FLIGHT_MAX) {
            let range = write.blocks.range_at(write.done, (SLICE / BLOCK_SIZE) as u32);
            let len = range.bytes() as usize;
            let Some(mut buffer) = resources.memory.allocate_large(len, len) else { return false };
            let rest = &write.bytes[write.done as usize * BLOCK_SIZE..];
            let (filled, padding) = buffer.split_at_mut(rest.len().min(len));
            filled.copy_from_slice(&rest[..filled.len()]);
            padding.fill(0);
            let (class, promise) = (Class::Background, resources.page_cache.promise(len));
            self.in_flight +=
                resources.requests.write(now, class, range.start, &buffer.freeze(), promise, |_| Purpose::Checkpoint);
            *budget = budget.saturating_sub(len);
            write.done += range.count;
            self.queue.pop_front_if(|write| write.done == write.blocks.count());
        }
        self.queue.is_empty()
    }

    /// Flushes what was written.
    pub fn flush(&mut self, now: Now, resources: &mut Resources) {
        assert!(self.is_idle(), "a flush covers only completed writes");
        resources.requests.flush(now, Class::Background, Purpose::Checkpoint);
        self.in_flight = 1;
    }

    /// A write or flush is complete.
    pub fn on_written(&mut self) {
        self.in_flight -= 1;
    }
}
