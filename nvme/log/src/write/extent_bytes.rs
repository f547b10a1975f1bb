//! Writes whole blocks to an extent: one request for each range of its blocks.

use crate::api::LogSlot;
use crate::device::device_requests::{DeviceRequests, ExtentWrite, Purpose};
use crate::partition::extent::Extent;
use arena::BufferRef;
use base::{BLOCK_SIZE, Now};
use nvme_plan::{Class, Promise};

/// Bytes for an extent of a partition, from its position `from` on.
pub struct ExtentBytes<'a> {
    pub slot: LogSlot,
    pub from: u64,
    pub bytes: &'a BufferRef,
    pub promise: Promise,
}

impl ExtentBytes<'_> {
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
            count += requests.write(now, class, blocks.start, &part, promise, |_| purpose(write));
        }
        count
    }
}
