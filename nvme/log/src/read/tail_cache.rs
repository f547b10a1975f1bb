//! Keeps the newest batches in memory: those that no extent holds yet, and those for consumers that read at the end of
//! a log. The oldest leave first, as soon as they can be read from the device.

use crate::api::LogSlot;
use crate::partition::Partition;
use crate::partition::layout::log_bytes::TailEviction;
use crate::resources::Resources;
use base::Monotonic;
use base::limits::IDLE_MEMORY_TIME;
use std::collections::VecDeque;

/// Batches that one turn looks at.
const EVICTIONS: usize = 256;
/// Partitions whose copy-outs run side by side when the window is full.
const COPIES_AHEAD: usize = 64;

pub struct TailCache {
    cached: BatchQueue,
    cached_max: usize,
    /// Inline appends that no extent holds yet.
    window: BatchQueue,
    window_max: usize,
    /// The bytes of inline appends since `take_inline_bytes`.
    inline_bytes: usize,
    idleness: Idleness,
}

struct CachedBatch {
    slot: LogSlot,
    position: u64,
    len: usize,
}

/// Batches, oldest first, and the sum of their bytes.
#[derive(Default)]
struct BatchQueue {
    batches: VecDeque<CachedBatch>,
    bytes: usize,
}

impl BatchQueue {
    fn push(&mut self, slot: LogSlot, position: u64, len: usize) {
        self.batches.push_back(CachedBatch { slot, position, len });
        self.bytes += len;
    }

    fn pop(&mut self) -> Option<CachedBatch> {
        let batch = self.batches.pop_front()?;
        self.bytes -= batch.len;
        Some(batch)
    }
}

impl TailCache {
    /// The budgets are in bytes.
    pub fn new(cached_max: usize, window_max: usize) -> TailCache {
        let (cached, window) = (BatchQueue::default(), BatchQueue::default());
        TailCache { cached, cached_max, window, window_max, inline_bytes: 0, idleness: Idleness::default() }
    }

    /// Adds a batch whose bytes its partition holds. An inline append has to be copied out.
    #[inline]
    pub fn add(&mut self, slot: LogSlot, position: u64, len: usize, is_inline: bool) {
        if is_inline {
            self.window.push(slot, position, len);
            self.inline_bytes += len;
        }
        self.cached.push(slot, position, len);
    }

    /// Returns the bytes of inline appends since the last call.
    pub fn take_inline_bytes(&mut self) -> usize {
        std::mem::take(&mut self.inline_bytes)
    }

    /// Returns whether appends have to wait for copy-outs.
    pub fn is_window_full(&self) -> bool {
        self.window.bytes > self.window_max
    }

    /// Returns whether half of the window waits for copy-outs.
    pub fn is_window_half_full(&self) -> bool {
        self.window.bytes * 2 > self.window_max
    }

    /// Returns the bytes of records in memory.
    pub fn memory_held(&self, resources: &Resources) -> usize {
        self.cached.bytes
            + self.window.bytes
            + resources.read_cache.stretch_bytes()
            + resources.read_cache.blocks().bytes()
    }

    /// Keeps all caches within their budgets. If memory is short, halves them, and if nobody has used them for a while,
    /// empties them.
    pub fn poll(&mut self, now: Monotonic, resources: &mut Resources) {
        let is_idle = self.idleness.poll(now, resources.memory.take_use());
        resources.read_cache.blocks_mut().poll(now);
        if is_idle && self.idleness.is_emptied && !resources.backpressure.was_freed() {
            return;
        }
        let held = self.memory_held(resources);
        let is_short = resources.memory.take_shortage();
        self.shrink_window(is_idle, is_short, resources);
        let waits_for_copy = self.evict(is_idle, is_short, resources);
        if is_short || (is_idle && !resources.read_cache.blocks().has_grown()) {
            resources.read_cache.blocks_mut().shrink();
        }
        if is_idle {
            resources.journal.release_memory();
            resources.read_cache.clear_stretches();
            let freed = self.memory_held(resources) < held;
            self.idleness.on_pass(freed || waits_for_copy, self.cached.batches.len());
        }
    }

    /// Takes appends out of the window when they have been copied out. Below a quarter of the window, nobody needs to
    /// know. If the window is three quarters full, makes copy-outs of the oldest. An idle store empties its window.
    fn shrink_window(&mut self, is_idle: bool, is_short: bool, resources: &mut Resources) {
        if !is_idle && !is_short && self.window.bytes <= self.window_max / 4 {
            return;
        }
        let Resources { partitions, copy_outs, .. } = resources;
        let mut limit = if is_idle { 0 } else { self.window_max / 4 * 3 };
        if is_short {
            limit = limit.min(self.window.bytes / 2);
        }
        for _ in 0..EVICTIONS {
            let Some(CachedBatch { slot, position, len }) = self.window.batches.front() else { return };
            let end = position + *len as u64;
            if let Some(partition) = partitions.get(*slot)
                && end <= partition.bytes().end()
                && !partition.bytes().is_written(end)
            {
                if self.window.bytes <= limit {
                    return;
                }
                if !partition.bytes().has_whole_blocks_written(end) {
                    let is_waiting = |partition: &Partition| !partition.bytes().writes_wanted().is_empty();
                    let oldest = self.window.batches.iter().take(COPIES_AHEAD).map(|batch| batch.slot);
                    let waiting = oldest.filter(|slot| partitions.get(*slot).is_some_and(is_waiting));
                    waiting.for_each(|slot| copy_outs.push(slot));
                    return;
                }
            }
            self.window.pop();
        }
    }

    /// Returns whether a batch can be dropped as soon as it is copied out.
    fn evict(&mut self, is_idle: bool, is_short: bool, resources: &mut Resources) -> bool {
        let mut waits_for_copy = false;
        let mut budget = if is_idle { 0 } else { self.cached_max };
        if is_short {
            budget = budget.min(self.cached.bytes / 2);
            resources.journal.release_memory();
            resources.read_cache.clear_stretches();
            resources.backpressure.on_freed();
        }
        for _ in 0..EVICTIONS {
            if self.cached.bytes <= budget {
                break;
            }
            let Some(CachedBatch { slot, position, len }) = self.cached.pop() else { break };
            let Some(partition) = resources.partitions.get_mut(slot) else { continue };
            match partition.bytes_mut().evict(position..position + len as u64) {
                TailEviction::Dropped => continue,
                TailEviction::NeedsCopyOut => {
                    resources.copy_outs.push(slot);
                    waits_for_copy = true;
                }
                TailEviction::Stays => {}
            }
            self.cached.push(slot, position, len);
            if !is_idle && !is_short {
                break;
            }
        }
        waits_for_copy
    }

    /// An idle store may have more to drop now.
    pub fn look_again(&mut self) {
        self.idleness.on_pass(true, 1);
    }

    /// When a cache has to shrink, or an idle store empties its caches.
    pub fn next_deadline(&self, resources: &Resources) -> Option<Monotonic> {
        if resources.read_cache.blocks().is_too_large() {
            return Some(Monotonic::ZERO);
        }
        let is_due = !self.idleness.is_emptied && self.memory_held(resources) > 0;
        is_due.then(|| self.idleness.last_use + IDLE_MEMORY_TIME)
    }
}

/// When records were last used, and whether the caches have been emptied since.
#[derive(Default)]
struct Idleness {
    last_use: Monotonic,
    /// Batches that were looked at since one could last be dropped.
    looked_at: usize,
    /// Everything was dropped that could be. When a copy-out is complete, there may be more.
    is_emptied: bool,
}

impl Idleness {
    /// Returns whether records were not used for `IDLE_MEMORY_TIME`. `used`: they were used since the last turn.
    fn poll(&mut self, now: Monotonic, used: bool) -> bool {
        if used {
            *self = Idleness { last_use: now, ..Idleness::default() };
        }
        now.since(self.last_use) >= IDLE_MEMORY_TIME
    }

    /// An idle store has looked at some of its batches, of which `left` are still there.
    fn on_pass(&mut self, freed: bool, left: usize) {
        self.looked_at = if freed { 0 } else { self.looked_at + EVICTIONS };
        self.is_emptied = !freed && self.looked_at >= left;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_caches_are_empty_when_a_pass_over_all_batches_frees_nothing() {
        let mut idleness = Idleness::default();
        let at = |seconds: u64| Monotonic(seconds * 1_000_000_000);
        let polls = [(5, true), (14, false), (15, false)];
        assert_eq!(polls.map(|(seconds, used)| idleness.poll(at(seconds), used)), [false, false, true]);
        let mut pass = |freed, left| {
            idleness.on_pass(freed, left);
            idleness.is_emptied
        };
        assert_eq!([pass(true, 300), pass(false, 300), pass(false, 300)], [false, false, true]);
        assert_eq!([pass(true, 0), pass(false, 0)], [false, true], "the block cache may have more");
        assert!(!idleness.poll(at(20), true) && !idleness.is_emptied);
    }
}
