//! Copies inline appends from memory to their extents, in whole blocks, and writes the indexes of sealed extents
//! (nvme/README.md#write-once-blocks).

use crate::api::LogSlot;
use crate::device::device_requests::{ExtentWrite, Purpose};
use crate::partition::extent::Extent;
use crate::partition::layout::log_bytes::CopyOutStep;
use crate::resources::Resources;
use crate::write::extent_bytes::ExtentBytes;
use base::{BLOCK_SIZE, Now};
use nvme_format::blob::IndexPlace;
use nvme_plan::{Class, FOLIO_BLOCKS, place_in_folio};

const BLOCK: u64 = BLOCK_SIZE as u64;
const IN_FLIGHT_MAX: u32 = 16;
/// A turn begins no further copy-out after it has copied so many bytes (dataplane/README.md rule 1).
const BYTES_A_TURN: usize = 256 << 10;
/// A write to the page cache takes the loop's own time, mostly for new pages. So it has at most this length, or a
/// multiple of it in a turn that has appended much.
const CACHED_STEP: usize = FOLIO_BLOCKS as usize * BLOCK_SIZE;
/// For each byte that a turn appends, it may copy out this many bytes. That lets the copy-outs catch up.
const CATCH_UP: usize = 4;

#[derive(Default)]
pub struct CopyOut {
    in_flight: u32,
}

impl CopyOut {
    /// Copies whole blocks of the partitions in `Resources::copy_outs`. `appended` are the bytes of this turn's inline
    /// appends.
    #[inline]
    pub fn poll(&mut self, now: Now, appended: usize, resources: &mut Resources) {
        if resources.copy_outs.is_empty() {
            return;
        }
        let len_max = len_max(appended, resources);
        let mut copied = 0;
        for _ in 0..resources.copy_outs.len() {
            if self.in_flight >= IN_FLIGHT_MAX || copied >= BYTES_A_TURN.min(len_max) {
                return;
            }
            let Some(slot) = resources.copy_outs.pop() else { return };
            if self.copy_next(now, slot, len_max, &mut copied, resources) {
                resources.copy_outs.push(slot);
            }
        }
    }

    /// Begins the partition's next copy-out, and adds its bytes to `copied`. Returns whether to try again in the
    /// next turn.
    fn copy_next(
        &mut self,
        now: Now,
        slot: LogSlot,
        len_max: usize,
        copied: &mut usize,
        resources: &mut Resources,
    ) -> bool {
        let Resources { partitions, memory, requests, page_cache, read_cache, .. } = resources;
        let Some(partition) = partitions.get_mut(slot) else { return false };
        let class = if partition.catches_up() { Class::Backlog } else { Class::CopyOut };
        let is_due = |(step, _): &(CopyOutStep, _)| *step != CopyOutStep::Nothing;
        let due =
            partition.parts_mut().all_bytes_mut().map(|log| (log.next_copy_out(len_max as u64), log)).find(is_due);
        let Some((step, log)) = due else { return false };
        let (tenancy, from, buffer, index) = match step {
            CopyOutStep::Nothing => return false,
            CopyOutStep::Data { tenancy, range } => {
                let mut len = (range.end - range.start) as usize;
                if len == len_max && page_cache.uses_large_folios() {
                    len -= past_folio(log.extent(tenancy).expect("an extent of this partition"), range.end);
                }
                // A full arena gets its memory back only through copy-outs, so they must not wait for it.
                let Some(mut buffer) = memory.allocate_large(len, len) else { return true };
                log.copy(tenancy, range.start, &mut buffer);
                (tenancy, range.start, buffer, None)
            }
            CopyOutStep::Index { tenancy } => {
                let extent = log.extent_mut(tenancy).expect("an extent of this partition");
                let Some(len) = extent.index_len().map(|len| len as usize) else { return true };
                let Some(mut buffer) = memory.allocate_large(len, len) else { return true };
                let place = extent.write_index(&mut buffer);
                (tenancy, u64::from(place.block) * BLOCK, buffer, Some(place))
            }
        };
        let extent = log.extent_mut(tenancy).expect("an extent of this partition");
        *copied += buffer.len();
        let write = ExtentBytes { slot, from, promise: page_cache.promise(buffer.len()), bytes: &buffer.freeze() };
        if index.is_none() {
            write.keep_in(read_cache.blocks_mut(), tenancy, memory);
        }
        self.in_flight += write.submit(now, class, extent, requests, |write| Purpose::CopyOut(write, index));
        // The partition stays in the queue only if work is left now. Otherwise every turn would make a tiny write.
        partition.parts_mut().all_bytes_mut().any(|log| log.next_copy_out(BLOCK) != CopyOutStep::Nothing)
    }

    pub fn on_written(&mut self, write: ExtentWrite, index: Option<IndexPlace>, resources: &mut Resources) {
        self.in_flight -= 1;
        resources.backpressure.on_freed();
        // An extent that was freed meanwhile needs nothing more.
        let Some(partition) = resources.partitions.get_mut(write.slot) else { return };
        partition.bytes_mut().limit_tail();
        let Some(extent) = partition.parts_mut().extent_mut(write.tenancy) else { return };
        extent.on_written(write.from, write.to);
        let Some(place) = index else { return };
        match extent.on_index_written(place) {
            Some(entries) => resources.read_cache.add_index(write.tenancy, entries),
            None => resources.copy_outs.push(write.slot),
        }
    }
}

/// Returns the bytes between the last boundary of a folio and the position `end`. A step that leaves them out lets the
/// next one write whole folios (nvme/CACHES.md#large-folios).
fn past_folio(extent: &Extent, end: u64) -> usize {
    let last = extent.state().blocks.range_at((end / BLOCK - 1) as u32, 1);
    place_in_folio(last.end()) as usize * BLOCK_SIZE
}

/// The most bytes of one copy-out in this turn. Short steps are of no use while producers wait for room.
fn len_max(appended: usize, resources: &Resources) -> usize {
    let is_urgent = resources.backpressure.anyone_waits() || resources.journal.is_under_pressure();
    if resources.page_cache.is_used() && !is_urgent {
        CACHED_STEP * (1 + CATCH_UP * appended / CACHED_STEP)
    } else {
        usize::MAX
    }
}
