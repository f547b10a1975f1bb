//! Downloads that are under way or done, within a number of bytes. An entry that someone else holds is not evicted.

use super::error::{Result, SegmentError};
use base::{Monotonic, SortedMap, SortedSet};
use futures_channel::oneshot;
use futures_util::FutureExt;
use futures_util::future::Shared;
use std::ops::RangeBounds;
use std::rc::Rc;
use std::time::Duration;

/// Damage is remembered so long. Retries then spare the store, and a repaired object is soon read again.
const DAMAGE_TIME: Duration = Duration::from_secs(1);

/// Any number of requests can wait for one download.
pub(crate) struct Download<V>(Shared<oneshot::Receiver<Result<V>>>);

impl<V: Clone> Download<V> {
    pub fn new() -> (oneshot::Sender<Result<V>>, Rc<Download<V>>) {
        let (sender, receiver) = oneshot::channel();
        (sender, Rc::new(Download(receiver.shared())))
    }

    pub async fn result(&self) -> Result<V> {
        self.0.clone().await.unwrap_or_else(|_| Err(SegmentError::Unavailable("the download was cancelled".into())))
    }
}

/// Entries are evicted in this order, and within a rank by their last use.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Rank {
    /// Its reader has gone on, and no other is on the way to it.
    Spent,
    /// Its reader has gone on, but another one may come.
    Passed,
    Wanted,
}

struct Entry<V> {
    download: Rc<Download<V>>,
    bytes: u64,
    rank: Rank,
    used_at: Monotonic,
    expires_at: Option<Monotonic>,
}

pub(super) struct Cache<K, V> {
    entries: SortedMap<K, Entry<V>>,
    order: SortedSet<(Rank, Monotonic, K)>,
    /// By rank.
    bytes: [u64; 3],
}

impl<K: Ord + Copy, V> Cache<K, V> {
    pub fn new() -> Cache<K, V> {
        Cache { entries: SortedMap::new(), order: SortedSet::new(), bytes: [0; 3] }
    }

    pub fn bytes(&self) -> u64 {
        self.bytes.iter().sum()
    }

    /// Keys with the bytes of their entries.
    pub fn sizes(&self, keys: impl RangeBounds<K>) -> impl DoubleEndedIterator<Item = (K, u64)> {
        self.entries.range(keys).map(|(key, entry)| (*key, entry.bytes))
    }

    fn put(&mut self, key: K, entry: Entry<V>) {
        self.bytes[entry.rank as usize] += entry.bytes;
        self.order.insert((entry.rank, entry.used_at, key));
        let replaced = self.entries.insert(key, entry);
        debug_assert!(replaced.is_none());
    }

    fn take(&mut self, key: K) -> Option<Entry<V>> {
        let entry = self.entries.remove(&key)?;
        self.bytes[entry.rank as usize] -= entry.bytes;
        self.order.remove(&(entry.rank, entry.used_at, key));
        Some(entry)
    }

    pub fn insert(&mut self, key: K, download: Rc<Download<V>>, bytes: u64, now: Monotonic) {
        self.put(key, Entry { download, bytes, rank: Rank::Wanted, used_at: now, expires_at: None });
    }

    /// Counts as a use, after which the entry has this rank.
    pub fn touch(&mut self, key: K, rank: Rank, now: Monotonic) -> Option<Rc<Download<V>>> {
        let entry = self.take(key).filter(|entry| entry.expires_at.is_none_or(|at| now < at))?;
        let download = entry.download.clone();
        self.put(key, Entry { rank, used_at: now, ..entry });
        Some(download)
    }

    pub fn resize(&mut self, key: K, bytes: u64) {
        if let Some(entry) = self.take(key) {
            self.put(key, Entry { bytes, ..entry });
        }
    }

    pub fn note_failure(&mut self, key: K, error: &SegmentError, now: Monotonic) {
        if let Some(entry) = self.take(key)
            && matches!(error, SegmentError::Damaged { .. })
        {
            self.put(key, Entry { expires_at: entry.expires_at.or(Some(now + DAMAGE_TIME)), ..entry });
        }
    }

    /// Evicts entries up to this rank, until they have at most `bytes_max` together.
    pub fn shrink(&mut self, rank: Rank, bytes_max: u64) {
        while self.bytes[..=rank as usize].iter().sum::<u64>() > bytes_max {
            let mut keys = self.order.iter().take_while(|(found, ..)| *found <= rank).map(|(.., key)| *key);
            let Some(key) = keys.find(|key| self.is_free(key)) else { return };
            self.take(key);
        }
    }

    fn is_free(&self, key: &K) -> bool {
        Rc::strong_count(&self.entries[key].download) == 1
    }

    pub fn evict_idle(&mut self, now: Monotonic, idle_time: Duration) {
        let idle = self.order.iter().filter(|(_, used_at, key)| *used_at + idle_time <= now && self.is_free(key));
        for key in idle.map(|(.., key)| *key).collect::<Vec<K>>() {
            self.take(key);
        }
    }
}
