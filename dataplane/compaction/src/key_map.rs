//! The newest record of each key, in a hash table of a fixed size with linear probing.
//!
//! The table stores a hash of 128 bits in place of the key, as Kafka's does. Among a billion keys, two have the same
//! hash with a probability of 10^-21.

use base::give_way;
use siphasher::sip128::SipHasher13;
use std::hint::black_box;

/// A slot holds a hash and the number of a record.
pub(crate) const SLOT_BYTES: usize = size_of::<u32>() + size_of::<Slot>();
/// Hash prefixes are below this number.
pub(crate) const PREFIXES: u64 = 1 << 32;
/// The prefix in a free slot. No hash has it.
const FREE: u32 = 0;

/// Work on the whole map gives way to other threads after so many slots. Their prefixes fill one page of memory.
const SLOTS_AT_ONCE: usize = 1024;

/// The 96 bits of a hash behind its prefix, and then the number of a record.
type Slot = [u32; 4];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct KeyHash {
    prefix: u32,
    rest: [u32; 3],
}

impl KeyHash {
    #[inline]
    pub(crate) fn of(hasher: &SipHasher13, key: &[u8]) -> KeyHash {
        let (high, low) = hasher.hash(key).as_u64();
        KeyHash { prefix: ((high >> 32) as u32).max(FREE + 1), rest: [high as u32, (low >> 32) as u32, low as u32] }
    }

    pub(crate) fn prefix(self) -> u64 {
        self.prefix.into()
    }
}

/// The map holds as many keys as it may.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MapFull;

pub(crate) struct KeyMap {
    /// The prefixes lie apart from the slots, so that a search passes 16 slots in one cache line.
    prefixes: Vec<u32>,
    slots: Vec<Slot>,
    keys: usize,
    keys_max: usize,
}

impl KeyMap {
    /// One slot always stays free, because a search ends there.
    pub(crate) fn new(slots: usize, keys_max: usize) -> KeyMap {
        assert!((1..slots).contains(&keys_max) && u32::try_from(slots).is_ok(), "{keys_max} keys in {slots} slots");
        let mut map = KeyMap { prefixes: vec![FREE; slots], slots: vec![[0; 4]; slots], keys: 0, keys_max };
        // The kernel provides each page at its first write. A page that is read first, as by `prefetch`, faults twice.
        map.clear();
        for slots in map.slots.chunks_mut(SLOTS_AT_ONCE / 4) {
            black_box(slots)[0] = [0; 4];
            give_way();
        }
        map
    }

    pub(crate) fn bytes(&self) -> usize {
        self.slots.len() * SLOT_BYTES
    }

    /// The share of the allowed keys that the map holds.
    pub(crate) fn fill(&self) -> f64 {
        self.keys as f64 / self.keys_max as f64
    }

    fn home(&self, hash: KeyHash) -> usize {
        ((u64::from(hash.rest[0]) * self.slots.len() as u64) >> 32) as usize
    }

    /// Loads the places of these hashes into the processor's cache. The loads do not depend on each other, so the
    /// processor waits for many at once.
    pub(crate) fn prefetch(&self, hashes: impl Iterator<Item = KeyHash>) {
        let homes = hashes.map(|hash| self.home(hash));
        black_box(homes.fold(0, |sum, home| sum ^ self.prefixes[home] ^ self.slots[home][0]));
    }

    /// Returns the slot that has the hash, or else the free slot for it.
    #[inline]
    fn find(&self, hash: KeyHash) -> Result<usize, usize> {
        let mut at = self.home(hash);
        loop {
            match self.prefixes[at] {
                FREE => return Err(at),
                prefix if prefix == hash.prefix && self.slots[at][..3] == hash.rest => return Ok(at),
                _ => at = if at + 1 == self.prefixes.len() { 0 } else { at + 1 },
            }
        }
    }

    pub(crate) fn contains(&self, hash: KeyHash) -> bool {
        self.find(hash).is_ok()
    }

    /// Notes the newest record of a key. Returns the record that was the newest before.
    #[inline]
    pub(crate) fn insert(&mut self, hash: KeyHash, record: u32) -> Result<Option<u32>, MapFull> {
        match self.find(hash) {
            Ok(at) => Ok(Some(std::mem::replace(&mut self.slots[at][3], record))),
            Err(_) if self.keys == self.keys_max => Err(MapFull),
            Err(at) => {
                let [a, b, c] = hash.rest;
                (self.prefixes[at], self.slots[at]) = (hash.prefix, [a, b, c, record]);
                self.keys += 1;
                Ok(None)
            }
        }
    }

    /// Removes the keys whose prefix is `until` or higher.
    pub(crate) fn remove_from(&mut self, until: u64) {
        // No search passes a free slot. So a key that is inserted again lands among the slots that were visited.
        let free = self.prefixes.iter().position(|prefix| *prefix == FREE).expect("one slot stays free");
        for at in (free..self.slots.len()).chain(0..free) {
            if at % SLOTS_AT_ONCE == 0 {
                give_way();
            }
            let prefix = std::mem::replace(&mut self.prefixes[at], FREE);
            if prefix == FREE {
                continue;
            }
            self.keys -= 1;
            if u64::from(prefix) < until {
                let [a, b, c, record] = self.slots[at];
                self.insert(KeyHash { prefix, rest: [a, b, c] }, record).expect("the key was in the map");
            }
        }
    }

    pub(crate) fn clear(&mut self) {
        for prefixes in self.prefixes.chunks_mut(SLOTS_AT_ONCE) {
            black_box(prefixes).fill(FREE);
            give_way();
        }
        self.keys = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hash(key: u32) -> KeyHash {
        KeyHash::of(&SipHasher13::new_with_keys(1, 2), &key.to_le_bytes())
    }

    #[test]
    fn a_full_map_refuses_new_keys_and_still_updates_the_others() {
        let mut map = KeyMap::new(100, 99);
        (0..99).for_each(|key| assert_eq!(map.insert(hash(key), key), Ok(None)));
        assert_eq!(map.insert(hash(99), 99), Err(MapFull));
        (0..99).for_each(|key| assert_eq!(map.insert(hash(key), 1000), Ok(Some(key))));
        assert!(!map.contains(hash(99)));
    }

    #[test]
    fn hashes_that_differ_in_any_of_their_words_are_different_keys() {
        let mut map = KeyMap::new(10, 9);
        for (prefix, rest) in [(1, [0, 0, 0]), (2, [0, 0, 0]), (1, [1, 0, 0]), (1, [0, 1, 0]), (1, [0, 0, 1])] {
            assert_eq!(map.insert(KeyHash { prefix, rest }, 0), Ok(None));
        }
    }

    #[test]
    fn removing_high_prefixes_keeps_all_other_keys_and_their_records() {
        for slots in 2..200 {
            let mut map = KeyMap::new(slots as usize, slots as usize - 1);
            let keys = slots * 1000..slots * 1001 - 1;
            keys.clone().for_each(|key| assert_eq!(map.insert(hash(key), key), Ok(None)));
            map.remove_from(PREFIXES / 3);
            for key in keys {
                assert_eq!(map.insert(hash(key), 0), Ok((hash(key).prefix() < PREFIXES / 3).then_some(key)));
            }
        }
    }
}
