//! Lets the block cache of one core grow with its use, and shrink when the host is short of memory
//! (nvme/CACHES.md#caches). A background thread looks at the host's memory, and maps the pages that the cache takes
//! next.

use crate::storage::host_memory::HostMemory;
use arena::Arena;
use base::{Call, Monotonic, Work};
use nvme_log::{BlockCacheUse, Store};
use std::time::Duration;

/// All caches of a node take at most this part of the memory that it may use.
pub const CACHED_PART: u64 = 4;
/// New pages cost CPU time, so the cache grows only when consumers have missed records in it, or are likely to: when
/// producers write so many bytes within `BURST_TIME`. Bursts alone earn only a part of the growth.
const BURST_BYTES: u64 = 32 << 20;
const BURST_TIME: Duration = Duration::from_millis(500);
const BURST_PART: usize = 4;
/// A cache that has grown is emptied when nobody has used it for so long.
const KEPT_TIME: Duration = Duration::from_secs(120);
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
    bursts: Bursts,
    /// How often the cache was used.
    uses: u64,
    last_use: Monotonic,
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
    /// The bytes that consumers had missed when the cache last gave up its growth.
    missed_before: u64,
}

/// Finds out whether producers write fast.
#[derive(Default)]
struct Bursts {
    /// When the present period began, and the bytes that were written before it.
    began: Monotonic,
    written_before: u64,
    lasts_until: Monotonic,
}

impl Bursts {
    /// Returns whether there is a burst. `written` are all bytes so far.
    fn poll(&mut self, now: Monotonic, written: u64) -> bool {
        let is_over = now >= self.began + BURST_TIME;
        if is_over || written - self.written_before >= BURST_BYTES {
            if !is_over {
                self.lasts_until = now + BURST_TIME;
            }
            (self.began, self.written_before) = (now, written);
        }
        now < self.lasts_until
    }
}

impl Sizes {
    /// Whether the newest writes need another step of memory, and have earned it.
    fn wants_step(&self, used: &BlockCacheUse, is_burst: bool) -> bool {
        let for_bursts = if is_burst { self.max / BURST_PART } else { 0 };
        let earned = for_bursts as u64 + (used.missed - self.missed_before);
        used.written > 0
            && used.written + STEP_BYTES > self.room_for_writes(used)
            && (self.growth + STEP_BYTES) as u64 <= earned
    }

    /// How many bytes of written blocks the cache can keep. Written blocks can always use the added memory.
    /// While that is less than two steps, they also count on the space that read-ahead blocks leave free.
    fn room_for_writes(&self, used: &BlockCacheUse) -> usize {
        let read = used.bytes - used.written;
        let left_free = used.capacity.saturating_sub(read);
        self.for_blocks().max(left_free.min(2 * STEP_BYTES))
    }

    fn for_blocks(&self) -> usize {
        self.growth - self.growth / GAPS_PART
    }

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
        (max > 0).then(|| CacheGrowth {
            arena: arena.clone(),
            base,
            sizes: Sizes { growth: 0, allowed: 0, max, missed_before: 0 },
            bursts: Bursts::default(),
            uses: 0,
            last_use: Monotonic::ZERO,
            has_job: false,
            next_look: Monotonic::ZERO,
        })
    }

    /// Returns a job for a background thread, if one is due. Its result goes to `on_job`.
    ///
    /// Call this before `Store::poll_background`, in which a full cache may drop all written blocks.
    #[inline]
    pub(crate) fn poll(&mut self, now: Monotonic, store: &mut Store) -> Option<Box<dyn Work>> {
        let used = store.block_cache_use();
        if used.uses == self.uses && (self.sizes.growth == 0 || now < self.next_look) {
            return None;
        }
        if used.uses != self.uses {
            self.uses = used.uses;
            self.last_use = now;
        }
        let is_filling = self.sizes.wants_step(&used, self.bursts.poll(now, used.written_total));
        let grows = is_filling && self.sizes.growth + STEP_BYTES <= self.sizes.allowed;
        let looks = now >= self.next_look && !self.has_job && (is_filling || self.sizes.growth > 0);
        if grows || looks { self.advance(now, store, grows, looks) } else { None }
    }

    #[cold]
    fn advance(&mut self, now: Monotonic, store: &mut Store, grows: bool, looks: bool) -> Option<Box<dyn Work>> {
        if grows {
            self.sizes.growth += STEP_BYTES;
            self.arena.grow(self.base + self.sizes.growth);
        } else if self.sizes.growth > 0 && now.since(self.last_use) >= KEPT_TIME {
            self.sizes = Sizes { growth: 0, allowed: 0, missed_before: store.block_cache_use().missed, ..self.sizes };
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
        store.set_block_cache_growth(self.sizes.for_blocks());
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
            let mut sizes = Sizes { growth: before * MIB, allowed: 0, max: 1000 * MIB, missed_before: 0 };
            let shrinks = sizes.on_look(HostMemory { total: 8000 << 20, available: available << 20 }, 2);
            assert_eq!((sizes.growth / MIB, sizes.allowed / MIB, shrinks), (after, allowed, after < before));
        }
    }

    #[test]
    fn writes_grow_the_cache_by_what_consumers_have_missed_and_in_a_burst_by_a_quarter() {
        // MiB: the growth, what is kept of writes, and what was missed. Is a step wanted without a burst, and in one?
        for (growth, written, missed, wanted) in [
            (0, 0, 500, [false, false]),
            (0, 10, 0, [false, true]),
            (80, 40, 500, [false, false]),
            (80, 70, 88, [true, true]),
            (248, 230, 0, [false, false]),
            (248, 230, 6, [false, true]),
        ] {
            let sizes = Sizes { growth: growth * MIB, allowed: 0, max: 1000 * MIB, missed_before: 7 };
            let (capacity, missed) = (sizes.for_blocks() + 16 * MIB, 7 + (missed << 20));
            let bytes = written * MIB;
            let used = BlockCacheUse { capacity, bytes, written: bytes, missed, ..BlockCacheUse::default() };
            assert_eq!([false, true].map(|is_burst| sizes.wants_step(&used, is_burst)), wanted, "{growth}, {written}");
        }
    }

    #[test]
    fn a_cache_that_consumers_have_filled_grows_until_writes_have_a_step_to_spare() {
        // Each row has the MiB of added memory, the MiB of written blocks, and whether the cache should grow.
        // Read-ahead blocks fill the rest of the cache.
        for (growth, written, wanted) in [(0, 0, false), (0, 1, true), (8, 1, true), (16, 1, false), (16, 7, true)] {
            let sizes = Sizes { growth: growth * MIB, allowed: 0, max: 1000 * MIB, missed_before: 0 };
            let capacity = sizes.for_blocks() + 16 * MIB;
            let full = BlockCacheUse { capacity, bytes: capacity, missed: 500 << 20, ..BlockCacheUse::default() };
            let used = BlockCacheUse { written: written * MIB, ..full };
            assert_eq!(sizes.wants_step(&used, false), wanted, "{growth}, {written}");
        }
    }

    #[test]
    fn a_burst_lasts_while_producers_write_fast() {
        let (mut bursts, mut now, mut written) = (Bursts::default(), Monotonic::ZERO, 0);
        let mut write_for_a_second = |mib_a_second: u64| {
            let steps = (0..100).map(|_| {
                (now, written) = (now + Duration::from_millis(10), written + (mib_a_second << 20) / 100);
                bursts.poll(now, written)
            });
            steps.filter(|is_burst| *is_burst).count()
        };
        let [slow, rising, fast, falling, after] = [50, 200, 200, 50, 50].map(&mut write_for_a_second);
        assert_eq!((slow, fast, after), (0, 100, 0));
        assert!(rising > 80 && falling < 100, "{rising}, {falling}");
    }

    #[test]
    fn the_system_tells_its_memory() {
        let memory = HostMemory::look().unwrap();
        assert!(0 < memory.available && memory.available <= memory.total, "{memory:?}");
    }
}
