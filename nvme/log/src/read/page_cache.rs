//! How a store uses the kernel's page cache under `Durability::Cache` (nvme/CACHES.md#the-page-cache).
//!
//! Commits go to the page cache, and so do large batches, copy-outs and checkpoints. Recent kernels make a write to the
//! page cache wait for all O_DIRECT transfers of the file (`inode_dio_wait` in ext4). So a copy-out with O_DIRECT
//! would stop the loop at its next commit, until the device has answered.

use crate::api::LogSlot;
use crate::device::device_requests::DeviceRequests;
use crate::write::busy_logs::BusyLogs;
use base::{Block, Durability};
use nvme_format::region::RegionMap;
use nvme_plan::Promise;
use std::num::NonZeroU32;

/// Bytes that may wait in the page cache for a flush: one half for the present flush, and one for the next. The cores
/// share them, because each flush writes what all cores have there. Large batches wait at this limit, because the
/// kernel stops a thread that writes too much (`balance_dirty_pages`). Copy-outs and checkpoints count, but do not
/// wait. The size of the ring limits those, and the commits.
const UNFLUSHED_MAX: u64 = 128 << 20;
/// To copy a larger write to the page cache would hold up the loop (dataplane/README.md rule 1).
const WRITE_MAX: usize = 1 << 20;
/// The store evicts flushed data from the page cache when there are so many bytes of it.
const EVICT_AFTER_BYTES: u64 = 4 << 20;

/// The default writes nothing to the page cache.
#[derive(Default)]
pub struct PageCache {
    /// This core's share of the bytes of one flush. `None` if nothing is written to the page cache.
    flush_max: Option<u64>,
    /// The rings stay in the page cache, since commits reuse them. `None` if no data lies before them.
    blocks_before_rings: Option<NonZeroU32>,
    /// The first block after the rings.
    rings_end: Block,
    /// Bytes that were written since the last flush began.
    written: u64,
    /// Bytes that the present flush covers. 0 if there is none.
    flushing: u64,
    /// Bytes that were flushed since the last eviction began.
    flushed: u64,
    is_flushing: bool,
    /// Requests in flight that evict.
    evictions: u8,
    /// `None` without large folios.
    busy_logs: Option<BusyLogs>,
}

impl PageCache {
    pub fn new(durability: Durability, cores: u16, map: &RegionMap) -> PageCache {
        let flush_max = (durability == Durability::Cache).then(|| UNFLUSHED_MAX / 2 / u64::from(cores.max(1)));
        let blocks_before_rings = NonZeroU32::new(map.rings.0 as u32).filter(|_| map.has_data_before_rings());
        PageCache { flush_max, blocks_before_rings, rings_end: map.rings_end(), ..PageCache::default() }
    }

    /// For a device with `Geometry::large_folios`.
    pub fn use_large_folios(&mut self) {
        self.busy_logs = self.is_used().then(BusyLogs::new);
    }

    pub fn uses_large_folios(&self) -> bool {
        self.busy_logs.is_some()
    }

    pub fn is_used(&self) -> bool {
        self.flush_max.is_some()
    }

    /// Chooses the promise for a write, and counts its bytes. The caller has to submit it.
    pub fn promise(&mut self, len: usize) -> Promise {
        if self.flush_max.is_none() || len > WRITE_MAX {
            return Promise::Accepted;
        }
        self.written += len as u64;
        Promise::Cached
    }

    /// Chooses the promise for a direct write, and counts its bytes. The write is padded if `BusyLogs` finds its log busy.
    pub fn promise_direct(&mut self, slot: LogSlot, len: usize) -> Promise {
        match self.promise(len) {
            Promise::Cached if self.busy_logs.as_mut().is_some_and(|logs| logs.on_write(slot, len)) => Promise::Padded,
            promise => promise,
        }
    }

    /// Returns whether the next flush is due at once. Large batches wait until it has begun.
    pub fn is_full(&self) -> bool {
        self.flush_max.is_some_and(|max| self.written >= max)
    }

    pub fn on_flush_begun(&mut self) {
        (self.flushing, self.is_flushing) = (std::mem::take(&mut self.written), true);
        self.busy_logs.iter_mut().for_each(BusyLogs::on_flush_begun);
    }

    /// Returns whether the store's periodic flush is in flight.
    pub fn is_flushing(&self) -> bool {
        self.is_flushing
    }

    /// Evicts flushed data if there is enough of it. Reads bypass the page cache, so the data would only take memory
    /// from other programs. Later writes are also faster when they reuse the freed pages.
    pub fn on_flushed(&mut self, requests: &mut DeviceRequests) {
        self.is_flushing = false;
        self.flushed += std::mem::take(&mut self.flushing);
        if self.flushed < EVICT_AFTER_BYTES || self.evictions > 0 {
            return;
        }
        self.flushed = 0;
        let front = self.blocks_before_rings.map(|count| (Block(0), Some(count)));
        for (from, count) in front.into_iter().chain([(self.rings_end, None)]) {
            requests.evict(from, count);
            self.evictions += 1;
        }
    }

    /// An eviction has ended. If it has failed, the pages stay until the next one.
    pub fn on_evicted(&mut self) {
        self.evictions -= 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use nvme_format::region::FormatPlan;
    use nvme_plan::{Operation, Plan};
    use std::time::Duration;

    /// A namespace of 32 GiB with four rings.
    fn map(ring_mib: u64) -> RegionMap {
        let blocks = 8 << 20;
        let plan = FormatPlan { blocks, blocks_max: blocks, cpus: 4, ring_bytes: ring_mib << 20, slab_bytes: None };
        RegionMap::compute(plan).expect("it is large enough")
    }

    /// Returns the ranges of blocks that are evicted after a flush.
    fn flush(cache: &mut PageCache) -> Vec<std::ops::Range<u64>> {
        let mut requests = DeviceRequests::new(1, Duration::ZERO);
        let mut plan = Plan::new();
        cache.on_flush_begun();
        cache.on_flushed(&mut requests);
        requests.submit(base::Now::default(), &mut plan);
        let range = |operation| match operation {
            Operation::Evict { from, count } => from.0..count.map_or(u64::MAX, |count| from.0 + u64::from(count.get())),
            _ => panic!("only evictions follow a flush"),
        };
        plan.into_iter().map(|request| range(request.operation)).collect()
    }

    #[test]
    fn data_on_both_sides_of_a_large_journal_is_evicted() {
        let map = map(256);
        assert!(map.is_for_data(base::BlockRange::new(Block(1000), 1), map.blocks_max) && map.rings > Block(1000));
        let mut cache = PageCache::new(Durability::Cache, 1, &map);
        for _ in 0..2 {
            fill(&mut cache);
            assert_eq!(flush(&mut cache), [0..map.rings.0, map.rings_end().0..u64::MAX]);
            cache.on_evicted();
            fill(&mut cache);
            assert!(flush(&mut cache).is_empty(), "one eviction has not ended");
            cache.on_evicted();
        }
    }

    /// Returns the bytes that were written.
    fn fill(cache: &mut PageCache) -> u64 {
        let mut written = 0;
        while !cache.is_full() {
            assert_eq!(cache.promise(WRITE_MAX), Promise::Cached);
            written += WRITE_MAX as u64;
        }
        written
    }

    #[test]
    fn a_core_fills_one_half_of_its_share_while_the_other_is_flushed() {
        let mut cache = PageCache::new(Durability::Cache, 4, &map(1));
        assert_eq!(cache.promise(WRITE_MAX + 1), Promise::Accepted);
        assert_eq!(fill(&mut cache), UNFLUSHED_MAX / 8);
        cache.on_flush_begun();
        assert_eq!(fill(&mut cache), UNFLUSHED_MAX / 8);
        let mut unused = PageCache::new(Durability::Flush, 1, &map(1));
        assert_eq!((unused.promise(1), unused.is_full()), (Promise::Accepted, false));
    }

    #[test]
    fn flushed_data_is_evicted_by_one_request_at_a_time() {
        let mut cache = PageCache::new(Durability::Cache, 1, &map(1));
        let evicts = |cache: &mut PageCache| flush(cache).contains(&(map(1).rings_end().0..u64::MAX));
        cache.promise(WRITE_MAX);
        assert!(!evicts(&mut cache), "too little is flushed");
        fill(&mut cache);
        assert!(evicts(&mut cache));
        fill(&mut cache);
        assert!(!evicts(&mut cache), "the first eviction has not ended");
        cache.on_evicted();
        assert!(evicts(&mut cache));
    }
}
