//! Sets of data cores. An operation takes the same time however many cores a node has.

use crate::CoreId;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

/// The most data cores of a node.
pub const CORES_MAX: usize = 256;
/// From so many cores on, core 0 has enough to do with the services of the node.
const SERVICES_APART_FROM: u16 = 8;
const WORDS: usize = CORES_MAX / 64;

/// The numbers of the cores that get partitions and clients, on a node with so many cores.
pub fn serving_cores(cores: u16) -> Range<u16> {
    u16::from(cores >= SERVICES_APART_FROM)..cores
}

fn place(core: CoreId) -> (usize, u64) {
    (usize::from(core.0) / 64, 1 << (core.0 % 64))
}

/// As an iterator, it gives up its cores in rising order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CoreSet([u64; WORDS]);

impl CoreSet {
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0 == [0; WORDS]
    }

    pub fn contains(&self, core: CoreId) -> bool {
        let (word, bit) = place(core);
        self.0[word] & bit != 0
    }

    #[inline]
    pub fn insert(&mut self, core: CoreId) {
        let (word, bit) = place(core);
        self.0[word] |= bit;
    }

    #[inline]
    pub fn remove(&mut self, core: CoreId) {
        let (word, bit) = place(core);
        self.0[word] &= !bit;
    }

    #[inline]
    pub fn insert_all(&mut self, other: &CoreSet) {
        self.0.iter_mut().zip(other.0).for_each(|(word, others)| *word |= others);
    }

    /// The first core after `last`. After the highest core comes the lowest.
    #[inline]
    pub fn next_after(&self, last: CoreId) -> Option<CoreId> {
        let (start, bit) = place(last);
        let above = self.0[start] & !(bit | (bit - 1));
        let others = (start + 1..=start + WORDS).map(|word| (word % WORDS, self.0[word % WORDS]));
        let (word, bits) = std::iter::once((start, above)).chain(others).find(|(_, bits)| *bits != 0)?;
        Some(CoreId((word * 64) as u16 + bits.trailing_zeros() as u16))
    }
}

impl Iterator for CoreSet {
    type Item = CoreId;

    #[inline]
    fn next(&mut self) -> Option<CoreId> {
        let word = self.0.iter().position(|bits| *bits != 0)?;
        let core = CoreId((word * 64) as u16 + self.0[word].trailing_zeros() as u16);
        self.remove(core);
        Some(core)
    }
}

/// A set that several cores change. Its operations are sequentially consistent.
#[derive(Debug, Default)]
pub struct SharedCoreSet([AtomicU64; WORDS]);

impl SharedCoreSet {
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0.iter().all(|word| word.load(Ordering::SeqCst) == 0)
    }

    /// Whoever takes the core out sees what this thread has written before.
    #[inline]
    pub fn insert(&self, core: CoreId) {
        let (word, bit) = place(core);
        self.0[word].fetch_or(bit, Ordering::SeqCst);
    }

    #[inline]
    pub fn contains(&self, core: CoreId) -> bool {
        let (word, bit) = place(core);
        self.0[word].load(Ordering::SeqCst) & bit != 0
    }

    pub fn remove(&self, core: CoreId) {
        let (word, bit) = place(core);
        self.0[word].fetch_and(!bit, Ordering::SeqCst);
    }

    pub fn get(&self) -> CoreSet {
        CoreSet(self.0.each_ref().map(|word| word.load(Ordering::SeqCst)))
    }

    /// Empties the set. A word without cores is only read, so its cache line stays shared.
    #[inline]
    pub fn take(&self) -> CoreSet {
        let take = |word: &AtomicU64| if word.load(Ordering::SeqCst) == 0 { 0 } else { word.swap(0, Ordering::SeqCst) };
        CoreSet(self.0.each_ref().map(take))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_core_has_its_turn_across_the_words() {
        let cores = [0, 5, 63, 64, 200, 255].map(CoreId);
        let shared = SharedCoreSet::default();
        cores.into_iter().for_each(|core| shared.insert(core));
        assert!(shared.contains(CoreId(200)) && !shared.contains(CoreId(201)));
        let set = shared.take();
        assert!(shared.is_empty());
        assert_eq!(Vec::from_iter(set.clone()), cores);
        assert_eq!(cores.map(|core| set.next_after(core).unwrap().0), [5, 63, 64, 200, 255, 0]);
    }

    #[test]
    fn a_single_core_follows_itself() {
        let mut set = CoreSet::default();
        assert_eq!(set.next_after(CoreId(7)), None);
        set.insert(CoreId(7));
        assert_eq!([7, 8, 100].map(|last| set.next_after(CoreId(last))), [Some(CoreId(7)); 3]);
    }
}
