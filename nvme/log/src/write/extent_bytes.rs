//! Writes whole blocks to an extent: one request for each range of its blocks.

use crate::api::LogSlot;
use crate::device::device_requests::{DeviceRequests, ExtentWrite, Purpose};
use crate::memory::Memory;
use crate::partition::extent::Extent;
use crate::read::block_cache::BlockCache;
use arena::BufferRef;
use base::{BLOCK_SIZE, BlockRange, Now, Tenancy};
use nvme_plan::{Class, Promise, padding};

/// Bytes for an extent of a partition, from its position `from` on.
pub struct ExtentBytes<'a> {
    pub slot: LogSlot,
    pub from: u64,
    pub bytes: &'a BufferRef,
    /// `Padded` becomes `Cached` where the extent lacks the blocks for the padding.
    pub promise: Promise,
}

impl ExtentBytes<'_> {
    /// Keeps the bytes for readers. A buffer outside the arena's budget has to end soon, because there are only a few.
    pub fn keep_in(&self, cache: &mut BlockCache, tenancy: Tenancy, memory: &Memory) {
        if cache.keeps_written() && memory.arena().holds(self.bytes) {
            cache.add_written(tenancy, (self.from / BLOCK_SIZE as u64) as u32, self.bytes.clone());
        }
    }

    /// Returns the number of requests.
    pub fn submit(
        self,
        now: Now,
        class: Class,
        extent: &mut Extent,
        requests: &mut DeviceRequests,
        purpose: impl Fn(ExtentWrite) -> Purpose,
    ) -> u32 {
        let ExtentBytes { slot, from, bytes, promise } = self;
        let tenancy = extent.state().tenancy;
        let (mut done, mut count) = (0, 0);
        while done < bytes.len() {
            let left = ((bytes.len() - done) / BLOCK_SIZE) as u32;
            let (blocks, range) = extent.submit(from + done as u64, left.min(requests.transfer_max()));
            let write = ExtentWrite { slot, tenancy, from: range.start, to: range.end };
            let part = bytes.slice(done..done + blocks.bytes() as usize);
            done += part.len();
            let promise = match promise {
                Promise::Padded if !can_pad(extent, write.from, blocks) => Promise::Cached,
                promise => promise,
            };
            count += requests.write(now, class, blocks.start, &part, promise, |_| purpose(write));
        }
        count
    }
}

/// Returns whether a write needs padding, and all of that padding lies in the same extent. `from` is the write's position
/// in the extent.
fn can_pad(extent: &Extent, from: u64, blocks: BlockRange) -> bool {
    let wanted = blocks.count + padding(blocks);
    wanted > blocks.count && extent.state().blocks.range_at((from / BLOCK_SIZE as u64) as u32, wanted).count == wanted
}
