//! Caches of bytes that were read from the device: stretches of batches, and the indexes of full extents. When a cache
//! is full, the stretch that was read first goes first, and the index that was used least recently.

use crate::api::Stretch;
use crate::read::aborted_windows::AbortedWindows;
use crate::read::block_cache::BlockCache;
use arena::BufferRef;
use base::{IdMap, Monotonic, SortedMap, Tenancy};
use nvme_format::index::IndexEntry;
use std::cell::Cell;
use std::collections::VecDeque;

/// Number of unreadable stretches that are remembered. One more, and all are forgotten and found again.
const UNREADABLE_MAX: usize = 4096;
/// Aborted transactions may take this part of what the indexes may take, beside them.
const ABORTED_PART: usize = 4;
/// So many indexes stay, whatever the budget is. A search that begins in a gap needs those of two extents at once.
const INDEXES_MIN: usize = 2;
const ENTRY: usize = size_of::<IndexEntry>();

/// A stretch: the tenancy of its extent, and its position there.
type StretchKey = (Tenancy, u32);

#[derive(Default)]
pub struct ReadCache {
    stretches_max: usize,
    stretches: IdMap<StretchKey, BufferRef>,
    order: VecDeque<StretchKey>,
    stretch_bytes: usize,
    /// Stretches whose last read failed, and when. A response ends before them, so that none is begun that cannot be
    /// finished.
    unreadable: IdMap<StretchKey, Monotonic>,
    indexes_max: usize,
    indexes: IdMap<Tenancy, CachedIndex>,
    index_bytes: usize,
    /// The indexes in the order of their uses. An index that was used since keeps its place until `evict_indexes` finds
    /// it.
    by_use: SortedMap<u64, Tenancy>,
    uses: Cell<u64>,
    aborted: AbortedWindows,
    blocks: BlockCache,
}

struct CachedIndex {
    entries: Vec<IndexEntry>,
    /// Its key in `by_use`.
    ordered: u64,
    last_use: Cell<u64>,
}

impl ReadCache {
    /// The budgets are in bytes.
    pub fn new(stretches_max: usize, indexes_max: usize) -> ReadCache {
        ReadCache {
            stretches_max,
            indexes_max,
            aborted: AbortedWindows::new(indexes_max / ABORTED_PART),
            ..ReadCache::default()
        }
    }

    pub fn with_blocks(self, blocks: BlockCache) -> ReadCache {
        ReadCache { blocks, ..self }
    }

    pub fn blocks(&self) -> &BlockCache {
        &self.blocks
    }

    pub fn blocks_mut(&mut self) -> &mut BlockCache {
        &mut self.blocks
    }

    pub fn aborted(&self) -> &AbortedWindows {
        &self.aborted
    }

    pub fn aborted_mut(&mut self) -> &mut AbortedWindows {
        &mut self.aborted
    }

    pub fn stretch(&self, stretch: &Stretch) -> Option<&BufferRef> {
        self.stretches.get(&(stretch.tenancy, stretch.position)).filter(|bytes| bytes.len() == stretch.len())
    }

    pub fn add_stretch(&mut self, stretch: &Stretch, bytes: BufferRef) {
        let key = (stretch.tenancy, stretch.position);
        self.unreadable.remove(&key);
        self.stretch_bytes += bytes.len();
        match self.stretches.insert(key, bytes) {
            Some(old) => self.stretch_bytes -= old.len(),
            None => self.order.push_back(key),
        }
        while self.stretch_bytes > self.stretches_max && self.order.len() > 1 {
            let Some(key) = self.order.pop_front() else { break };
            self.stretch_bytes -= self.stretches.remove(&key).map_or(0, |old| old.len());
        }
    }

    pub fn stretch_bytes(&self) -> usize {
        self.stretch_bytes
    }

    pub fn clear_stretches(&mut self) {
        self.stretches.clear();
        self.order.clear();
        self.stretch_bytes = 0;
    }

    /// Notes that a stretch could not be read. Returns whether that is new.
    pub fn note_unreadable(&mut self, now: Monotonic, stretch: &Stretch) -> bool {
        if self.unreadable.len() >= UNREADABLE_MAX {
            self.unreadable.clear();
        }
        self.unreadable.insert((stretch.tenancy, stretch.position), now).is_none()
    }

    pub fn forget_unreadable(&mut self, tenancy: Tenancy, position: u32) {
        self.unreadable.remove(&(tenancy, position));
    }

    /// When the last read of the stretch failed, if it did.
    pub fn failed_at(&self, tenancy: Tenancy, position: u32) -> Option<Monotonic> {
        self.unreadable.get(&(tenancy, position)).copied()
    }

    /// The entries from the index blocks of an extent.
    pub fn index(&self, tenancy: Tenancy) -> Option<&[IndexEntry]> {
        let index = self.indexes.get(&tenancy)?;
        index.last_use.set(self.next_use());
        Some(&index.entries)
    }

    fn next_use(&self) -> u64 {
        self.uses.set(self.uses.get() + 1);
        self.uses.get()
    }

    pub fn add_index(&mut self, tenancy: Tenancy, entries: Vec<IndexEntry>) {
        self.remove_index(tenancy);
        let ordered = self.next_use();
        self.index_bytes += entries.len() * ENTRY;
        self.indexes.insert(tenancy, CachedIndex { entries, ordered, last_use: Cell::new(ordered) });
        self.by_use.insert(ordered, tenancy);
        self.evict_indexes();
    }

    pub fn remove_index(&mut self, tenancy: Tenancy) {
        if let Some(old) = self.indexes.remove(&tenancy) {
            self.index_bytes -= old.entries.len() * ENTRY;
            self.by_use.remove(&old.ordered);
        }
    }

    fn evict_indexes(&mut self) {
        while self.index_bytes > self.indexes_max && self.indexes.len() > INDEXES_MIN {
            let Some((ordered, tenancy)) = self.by_use.pop_first() else { return };
            let index = self.indexes.get_mut(&tenancy).expect("an index in the order is cached");
            if index.last_use.get() > ordered {
                index.ordered = index.last_use.get();
                self.by_use.insert(index.ordered, tenancy);
            } else {
                self.remove_index(tenancy);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::LogSlot;
    use base::SlotToken;

    fn entries(count: usize) -> Vec<IndexEntry> {
        let entry =
            IndexEntry { offset: 0, position: 0, length: 1, crc: 0, largest_timestamp: 0, offset_of_largest: 0 };
        vec![entry; count]
    }

    #[test]
    fn the_index_that_was_used_least_recently_goes_first() {
        let mut cache = ReadCache::new(0, 30 * ENTRY);
        for tenancy in 1..=3 {
            cache.add_index(Tenancy(tenancy), entries(10));
        }
        assert!(cache.index(Tenancy(1)).is_some());
        cache.add_index(Tenancy(4), entries(10));
        let cached =
            |cache: &ReadCache| (1..=4).filter(|n| cache.indexes.contains_key(&Tenancy(*n))).collect::<Vec<_>>();
        assert_eq!(cached(&cache), [1, 3, 4]);
        cache.add_index(Tenancy(3), entries(11));
        assert_eq!(cached(&cache), [3, 4]);
        cache.remove_index(Tenancy(3));
        cache.add_index(Tenancy(5), entries(50));
        assert_eq!((cached(&cache), cache.index_bytes), (vec![4], 60 * ENTRY), "two stay, however large");
    }

    #[test]
    fn the_stretch_that_was_read_first_goes_first() {
        let stretch = |position| Stretch {
            slot: LogSlot(SlotToken::from_bits(0)),
            tenancy: Tenancy(1),
            position,
            length: 100,
            crc: 0,
            seed: 0,
        };
        let mut cache = ReadCache::new(250, 0);
        assert!(cache.note_unreadable(Monotonic(7), &stretch(1)) && !cache.note_unreadable(Monotonic(8), &stretch(1)));
        assert_eq!(cache.failed_at(Tenancy(1), 1), Some(Monotonic(8)));
        for position in [1, 2, 1, 3] {
            cache.add_stretch(&stretch(position), BufferRef::from_vec(vec![0; 100]));
        }
        assert_eq!([1, 2, 3].map(|position| cache.stretch(&stretch(position)).is_some()), [false, true, true]);
        assert_eq!((cache.stretch_bytes(), cache.failed_at(Tenancy(1), 1)), (200, None));
    }
}
