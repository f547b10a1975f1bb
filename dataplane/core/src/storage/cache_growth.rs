//! Lets the block cache of one core grow with its use, and shrink when the host is short of memory
//! (nvme/READING.md#caches). A background thread looks at the host's memory, and maps the pages that the cache takes next.

use crate::storage::host_memory::HostMemory;
use arena::Arena;
use base::{Call, Monotonic, Work};
use nvme_log::Store;
use std::time::Duration;

/// All caches of a node take at most this part of the memory that it may use.
pub(crate) const CACHED_PART: u64 = 4;
/// The host is short of memory when less than this part is available.
const SHORT_PART: u64 = 10;
const STEP_BYTES: usize = 8 << 20;
/// The cache leaves this part of the arena's growth free, because buffers of many sizes leave gaps.
const GAPS_PART: usize = 8;
/// The time between two looks at the host's memory, while the cache has grown.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);

pub(crate) struct CacheGrowth {
    arena: Arena,
    /// The capacity of the arena before it has grown.
    base: usize,
    sizes: Sizes,
    has_job: bool,
    next_look: Monotonic,
}

/// By how much the arena's budget has grown for the cache, and how far it may.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Sizes {
    growth: usize,
    /// What the host had room for at the last look.
    allowed: usize,
    max: usize,
}

impl Sizes {
    /// Each of the cores takes its share of what is available, or gives up its share of what is missing. Returns whether
    /// the cache has to shrink.
    fn on_look(&mut self, memory: HostMemory, cores: usize) -> bool {
        let share = |bytes: u64| usize::try_from(bytes).unwrap_or(usize::MAX) / cores;
        let wanted = memory.total / SHORT_PART;
        // Half of the surplus stays, so that the cache does not shrink again at once.
        let surplus = share(memory.available.saturating_sub(wanted)) / 2;
        let missing = share(wanted.saturating_sub(memory.available)).next_multiple_of(STEP_BYTES).min(self.growth);
        self.growth -= missing;
        self.allowed = self.growth.saturating_add(surplus).min(self.max);
        missing > 0
    }
}

impl CacheGrowth {
    /// `None` if the arena cannot grow.
    pub(crate) fn new(arena: &Arena) -> Option<CacheGrowth> {
        let (base, max) = (arena.capacity(), arena.capacity_max() - arena.capacity());
        let sizes = Sizes { growth: 0, allowed: 0, max };
        (max > 0).then(|| CacheGrowth { arena: arena.clone(), base, sizes, has_job: false, next_look: Monotonic::ZERO })
    }

    /// Returns a job for a background thread, if one is due. Its result goes to `on_job`.
    #[inline]
    pub(crate) fn poll(&mut self, now: Monotonic, store: &mut Store) -> Option<Box<dyn Work>> {
        let (held, capacity) = store.block_cache_use();
        let is_filling = held > 0 && held + STEP_BYTES > capacity;
        let grows = is_filling && self.sizes.growth + STEP_BYTES <= self.sizes.allowed;
        let looks = now >= self.next_look && !self.has_job && (is_filling || self.sizes.growth > 0);
        if grows || looks { self.advance(now, store, grows, looks) } else { None }
    }

    #[cold]
    fn advance(&mut self, now: Monotonic, store: &mut Store, grows: bool, looks: bool) -> Option<Box<dyn Work>> {
        if grows {
            self.sizes.growth += STEP_BYTES;
            self.arena.grow(self.base + self.sizes.growth);
        } else if store.block_cache_use().0 == 0 {
            // An idle store has emptied its caches.
            self.sizes = Sizes { growth: 0, allowed: 0, ..self.sizes };
            self.apply(store);
            return None;
        }
        self.apply(store);
        if self.has_job {
            // The thread has no CPU time to spare, so the loop maps these pages itself when it uses them.
            return None;
        }
        self.has_job = true;
        if looks {
            self.next_look = now + LOOK_INTERVAL;
        }
        let pages = grows.then(|| self.arena.pages_to_prepare(STEP_BYTES)).flatten();
        Some(Call::boxed(move || {
            pages.into_iter().for_each(|pages| pages.prepare());
            looks.then(HostMemory::look).flatten()
        }))
    }

    fn apply(&self, store: &mut Store) {
        store.set_block_cache_growth(self.sizes.growth - self.sizes.growth / GAPS_PART);
    }

    /// Returns whether the cache shrinks because the host is short of memory.
    pub(crate) fn on_job(&mut self, work: Box<dyn Work>, cores: usize, store: &mut Store) -> bool {
        self.has_job = false;
        let memory: Option<HostMemory> = Call::result(work);
        let shrinks = memory.is_some_and(|memory| self.sizes.on_look(memory, cores));
        self.apply(store);
        shrinks
    }

    pub(crate) fn next_deadline(&self) -> Option<Monotonic> {
        (self.sizes.growth > 0 && !self.has_job).then_some(self.next_look)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    #[test]
    fn a_core_takes_its_share_of_what_is_left_and_gives_up_its_share_of_what_is_missing() {
        // MiB: the growth before and what is available of 8,000; the growth after, and the limit.
        for (before, available, after, allowed) in
            [(0, 7000, 0, 1000), (80, 1200, 80, 180), (80, 800, 80, 80), (400, 480, 240, 240), (80, 0, 0, 0)]
        {
            let mut sizes = Sizes { growth: before * MIB, allowed: 0, max: 1000 * MIB };
            let shrinks = sizes.on_look(HostMemory { total: 8000 << 20, available: available << 20 }, 2);
            assert_eq!((sizes.growth / MIB, sizes.allowed / MIB, shrinks), (after, allowed, after < before));
        }
    }

    #[test]
    fn the_system_tells_its_memory() {
        let memory = HostMemory::look().unwrap();
        assert!(0 < memory.available && memory.available <= memory.total, "{memory:?}");
    }
}
