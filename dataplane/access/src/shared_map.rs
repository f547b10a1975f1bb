//! A map whose versions share memory. It consists of 256 hash maps, and a new version copies only those that it
//! changes. So a change of one topic does not copy all 100,000 topics of a cluster.
//!
//! `S` hashes the keys. The default suits keys that clients choose, such as names (see `base::IdMap`).

use std::collections::HashMap;
use std::collections::hash_map::RandomState;
use std::fmt;
use std::hash::{BuildHasher, Hash};
use std::sync::Arc;

const BUCKETS: usize = 256;

#[derive(Clone)]
pub struct SharedMap<K, V, S = RandomState> {
    /// All maps have the same hasher.
    buckets: Vec<Arc<HashMap<K, V, S>>>,
    len: usize,
}

impl<K: fmt::Debug, V: fmt::Debug, S> fmt::Debug for SharedMap<K, V, S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.buckets.iter().flat_map(|bucket| bucket.iter())).finish()
    }
}

impl<K, V, S: Default> Default for SharedMap<K, V, S> {
    fn default() -> Self {
        let empty = Arc::new(HashMap::default());
        SharedMap { buckets: vec![empty; BUCKETS], len: 0 }
    }
}

impl<K: Hash + Eq + Clone, V: Clone, S: BuildHasher + Clone> SharedMap<K, V, S> {
    /// The hash map inside uses the lowest and the seven highest bits of the same hash. These bits are between them.
    fn bucket<Q: Hash + ?Sized>(&self, key: &Q) -> usize {
        (self.buckets[0].hasher().hash_one(key) >> 40) as usize % BUCKETS
    }

    pub fn get<Q>(&self, key: &Q) -> Option<&V>
    where
        K: std::borrow::Borrow<Q>,
        Q: Hash + Eq + ?Sized,
    {
        self.buckets[self.bucket(key)].get(key)
    }

    /// Copies the value's hash map if another version shares it.
    pub fn get_mut<Q>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: std::borrow::Borrow<Q>,
        Q: Hash + Eq + ?Sized,
    {
        let bucket = self.bucket(key);
        Arc::make_mut(&mut self.buckets[bucket]).get_mut(key)
    }

    pub(crate) fn get_or_default(&mut self, key: K) -> &mut V
    where
        V: Default,
    {
        let bucket = self.bucket(&key);
        Arc::make_mut(&mut self.buckets[bucket]).entry(key).or_insert_with(|| {
            self.len += 1;
            V::default()
        })
    }

    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        let bucket = self.bucket(&key);
        let old = Arc::make_mut(&mut self.buckets[bucket]).insert(key, value);
        self.len += usize::from(old.is_none());
        old
    }

    pub fn remove<Q>(&mut self, key: &Q) -> Option<V>
    where
        K: std::borrow::Borrow<Q>,
        Q: Hash + Eq + ?Sized,
    {
        let bucket = self.bucket(key);
        if !self.buckets[bucket].contains_key(key) {
            return None;
        }
        let old = Arc::make_mut(&mut self.buckets[bucket]).remove(key);
        self.len -= usize::from(old.is_some());
        old
    }

    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.buckets.iter().flat_map(|bucket| bucket.iter())
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn len(&self) -> usize {
        self.len
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_share_unchanged_buckets() {
        let mut first: SharedMap<u32, u32> = SharedMap::default();
        for i in 0..1000u32 {
            first.insert(i, i * 2);
        }
        let mut second = first.clone();
        second.insert(7, 0);
        second.remove(&8);
        assert_eq!((first.get(&7), second.get(&7)), (Some(&14), Some(&0)));
        assert_eq!((first.get(&8), second.get(&8)), (Some(&16), None));
        assert_eq!((first.len(), second.len()), (1000, 999));
        let copied = first.buckets.iter().zip(&second.buckets).filter(|(a, b)| !Arc::ptr_eq(a, b)).count();
        assert!(copied <= 2, "{copied} buckets were copied for two changes");
    }
}
