//! The arenas of one core. Memory that has been free and unused for a while is given back to the system: every few
//! seconds a pass goes over the arenas, in slices. While no memory could be given back there is no pass, so an idle
//! loop sleeps on.

use arena::Arena;
use base::limits::IDLE_MEMORY_TIME;
use base::{Monotonic, Now};
use std::time::Duration;

/// A pass gives back the pages that were free at the pass before, so a page is given back within two intervals. Caches
/// drop unused entries after `IDLE_MEMORY_TIME`, and the pages of these follow soon.
const PASS_INTERVAL: Duration = Duration::from_nanos(IDLE_MEMORY_TIME.as_nanos() as u64 / 4);
const HASTY_INTERVAL: Duration = Duration::from_millis(50);
/// Bytes that one turn looks at. To unmap them takes about 100 us.
const SLICE_BYTES: usize = 1 << 20;
/// Time between two slices. Without it, a pass would add a turn to each turn of a busy loop.
const SLICE_INTERVAL: Duration = Duration::from_millis(1);

#[derive(Debug)]
pub(crate) struct CoreMemory {
    arenas: [Arena; 2],
    next_pass: Monotonic,
    /// Arenas that the current pass has not finished.
    left: usize,
    next_slice: Monotonic,
    /// Until then, the host is short of memory.
    hasty_until: Monotonic,
}

impl CoreMemory {
    pub(crate) fn new(arenas: [Arena; 2]) -> CoreMemory {
        CoreMemory {
            arenas,
            next_pass: Monotonic::ZERO,
            left: 0,
            next_slice: Monotonic::ZERO,
            hasty_until: Monotonic::ZERO,
        }
    }

    /// The host is short of memory, so free memory goes back soon.
    pub(crate) fn hasten(&mut self, now: Monotonic) {
        self.hasty_until = now + PASS_INTERVAL;
        self.next_pass = now;
    }

    /// Takes back at most `returns` buffers of each arena from other cores, and gives idle memory back to the system.
    /// Returns whether it has looked for idle memory.
    #[inline]
    pub(crate) fn poll(&mut self, now: Now, returns: usize) -> bool {
        for arena in &self.arenas {
            arena.poll_returns(returns);
        }
        if let Some(arena) = self.with_spent().filter(|_| now.monotonic >= self.next_slice) {
            arena.release_spent(SLICE_BYTES);
            self.next_slice = now.monotonic + SLICE_INTERVAL;
            return true;
        }
        if self.left == 0 {
            if now.monotonic < self.next_pass || !self.has_idle_memory() {
                return false;
            }
            self.next_pass =
                now.monotonic + if now.monotonic < self.hasty_until { HASTY_INTERVAL } else { PASS_INTERVAL };
            self.left = self.arenas.len();
        } else if now.monotonic < self.next_slice {
            return false;
        }
        self.next_slice = now.monotonic + SLICE_INTERVAL;
        let arena = &self.arenas[self.left - 1];
        arena.release_idle(SLICE_BYTES);
        if arena.is_swept() {
            self.left -= 1;
        }
        true
    }

    /// Prepares the pages that the next turn is likely to use.
    pub(crate) fn touch_ahead(&self) {
        self.arenas.iter().for_each(|arena| arena.touch_ahead());
    }

    #[inline]
    pub(crate) fn next_deadline(&self) -> Option<Monotonic> {
        if self.left > 0 || self.with_spent().is_some() {
            return Some(self.next_slice);
        }
        self.has_idle_memory().then_some(self.next_pass)
    }

    /// An arena in which an oversized buffer has ended. Its memory goes back without a pass.
    fn with_spent(&self) -> Option<&Arena> {
        self.arenas.iter().find(|arena| arena.has_spent())
    }

    fn has_idle_memory(&self) -> bool {
        self.arenas.iter().any(|arena| arena.touched_bytes() > 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use arena::Region;
    use base::{CoreId, WallMillis};

    fn at(time: Monotonic) -> Now {
        Now { monotonic: time, wall: WallMillis(0) }
    }

    /// Polls whenever a slice is due, until none is due or the time is over. Returns the time of the last poll.
    fn run(memory: &mut CoreMemory, from: Monotonic, until: Monotonic) -> Monotonic {
        let mut now = from;
        for _ in 0..10_000 {
            memory.poll(at(now), 16);
            match memory.next_deadline() {
                Some(due) if due.max(now) < until => now = now.max(due),
                _ => return now,
            }
        }
        panic!("slices stay due for ever");
    }

    #[test]
    fn unused_memory_is_given_back_within_the_idle_time() {
        let arena = |bytes| Arena::new(CoreId(0), Region::anonymous(bytes).expect("memory"));
        let (small, large) = (arena(4 << 20), arena(40 << 20));
        let mut memory = CoreMemory::new([small.clone(), large.clone()]);
        let begin = Monotonic::ZERO + Duration::from_secs(100);
        assert_eq!(memory.next_deadline(), None, "no memory was used");

        let kept = large.try_allocate(1 << 20).expect("room");
        drop((small.try_allocate(2 << 20).expect("room"), large.try_allocate(30 << 20).expect("room")));
        assert_eq!(small.touched_bytes() + large.touched_bytes(), 32 << 20);
        let rest = run(&mut memory, begin, begin + IDLE_MEMORY_TIME);
        assert_eq!(small.touched_bytes() + large.touched_bytes(), 0);
        assert!(rest.since(begin) <= IDLE_MEMORY_TIME);
        assert_eq!(memory.next_deadline(), None, "an idle loop is not woken");
        assert_eq!(large.used_bytes(), kept.len());
    }

    #[test]
    fn memory_that_is_used_often_is_kept() {
        let arena = Arena::new(CoreId(0), Region::anonymous(1 << 20).expect("memory"));
        let mut memory = CoreMemory::new([arena.clone(), Arena::heap(CoreId(0), 4096)]);
        let mut now = Monotonic::ZERO + Duration::from_secs(1);
        for _ in 0..40 {
            drop(arena.try_allocate(64 << 10).expect("room"));
            memory.poll(at(now), 16);
            assert_eq!(arena.touched_bytes(), 64 << 10);
            now = now + Duration::from_secs(1);
        }
    }

    #[test]
    fn the_memory_of_an_oversized_buffer_goes_back_although_the_loop_is_idle() {
        let arenas = [0, 1].map(|_| Arena::new(CoreId(0), Region::anonymous(1 << 20).unwrap()));
        let mut memory = CoreMemory::new(arenas.clone());
        drop(arenas[1].allocate_oversized(20 * SLICE_BYTES).unwrap());
        assert!(arenas[1].has_spent());
        let ended = run(&mut memory, Monotonic::ZERO, Monotonic::ZERO + PASS_INTERVAL);
        assert_eq!(ended, Monotonic::ZERO + 19 * SLICE_INTERVAL);
        assert!(!arenas[1].has_spent());
    }
}
