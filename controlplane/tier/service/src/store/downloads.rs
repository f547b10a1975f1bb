//! What all readers share: the bucket, the budget of downloads, and the two caches.

use super::cache::{Cache, Rank};
use super::chunk::{BLOCK, Chunk};
use super::error::{Result, SegmentError};
use super::index::Index;
use crate::bucket::{Bucket, BucketError};
use crate::lists::SegmentLists;
use crate::options::ServiceOptions;
use crate::runtime::{Budget, Permit, Runtime};
use base::RepeatedEvents;
use bytes::Bytes;
use std::cell::{Cell, RefCell};
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;
use tier_format::IndexKind;
use tier_link::{ReadStatistics, RemoteSegment, SegmentId, TierLimits};

const CHUNK_IDLE_TIME: Duration = Duration::from_secs(60);
/// Kafka's default of `remote.log.index.file.cache.ttl.ms`.
const INDEX_IDLE_TIME: Duration = Duration::from_secs(15 * 60);
/// A cache of indexes that has its default size takes at most this part of the node's memory.
const INDEXES_PART: u64 = 16;
/// So many spent chunks stay for a reader that follows closely.
const SPENT_CHUNKS: u64 = 2;
/// The limit of an answer, unless its first batch is larger.
pub(super) const ANSWER_BYTES_MAX: u64 = 16 << 20;
/// Kafka's defaults, which hold until the control plane sends the limits.
const DEFAULT_LIMITS: TierLimits = TierLimits {
    downloads: 10,
    waiting_reads: 100,
    index_cache_bytes: 1 << 30,
    fetch_bytes_per_second: None,
    fetch_windows: 11,
    fetch_window_seconds: 1,
};

/// How one reader may use its part of the cache. All sizes shrink as the readers get more, so that no reader evicts
/// what another one has yet to read.
#[derive(Clone, Copy)]
pub(crate) struct Share {
    pub chunk: u64,
    pub answer: u64,
    pub ahead: u64,
}

pub(crate) struct Store {
    pub options: ServiceOptions,
    pub runtime: Rc<Runtime>,
    pub lists: RefCell<SegmentLists>,
    /// By position. The chunks of a segment never overlap.
    pub(super) chunks: RefCell<Cache<(SegmentId, u64), Chunk>>,
    /// The guide of a segment has no kind.
    pub(super) indexes: RefCell<Cache<(SegmentId, Option<IndexKind>), Index>>,
    pub(super) slots: Budget,
    /// The memory for batches that exceed their reader's share.
    pub(super) large_batches: Budget,
    bucket: Rc<dyn Bucket>,
    limits: Cell<TierLimits>,
    readers: Cell<usize>,
    totals: RefCell<ReadStatistics>,
    damaged_keys: RefCell<RepeatedEvents<String>>,
    outages: RefCell<RepeatedEvents>,
}

impl Store {
    pub fn new(options: ServiceOptions, bucket: Rc<dyn Bucket>, runtime: Rc<Runtime>) -> Store {
        Store {
            options,
            runtime,
            lists: RefCell::default(),
            chunks: RefCell::new(Cache::new()),
            indexes: RefCell::new(Cache::new()),
            slots: Budget::new(DEFAULT_LIMITS.downloads.into()),
            large_batches: Budget::new(options.cache_bytes / 2),
            bucket,
            limits: Cell::new(DEFAULT_LIMITS),
            readers: Cell::new(0),
            totals: RefCell::default(),
            damaged_keys: RefCell::default(),
            outages: RefCell::default(),
        }
    }

    pub fn set_limits(&self, limits: TierLimits) {
        self.limits.set(limits);
        self.slots.set_limit(limits.downloads.max(1).into());
        self.evict();
    }

    pub fn set_readers(&self, count: usize) {
        self.readers.set(count);
    }

    pub fn share(&self) -> Share {
        let share = self.options.cache_bytes / self.readers.get().max(1) as u64;
        let quarter = (share / 4).max(BLOCK);
        let chunk = u64::from(self.options.chunk_bytes.max(1)).next_multiple_of(BLOCK).min(1 << quarter.ilog2());
        let answer = quarter.min(ANSWER_BYTES_MAX);
        // The first and the last chunk of a reader reach beyond what it has asked for.
        let ahead = share.saturating_sub(answer + 2 * chunk).min(chunk * u64::from(self.options.read_ahead_chunks));
        Share { chunk, answer, ahead }
    }

    pub(super) fn is_queue_full(&self) -> bool {
        !self.slots.has_room() && self.slots.waiters() >= self.limits.get().waiting_reads as usize
    }

    pub(super) async fn get(&self, slot: Permit, key: &str, range: Option<Range<u64>>) -> Result<Bytes> {
        let slot = self.runtime.within(self.options.request_timeout, slot.granted()).await;
        let _slot = slot.ok_or_else(|| SegmentError::Unavailable(format!("{key} waited too long for its download")))?;
        self.count(|totals| totals.downloads += 1);
        let length_max = range.as_ref().map_or(usize::MAX, |range| (range.end - range.start) as usize);
        let bytes = self.bucket.get(key, range).await.map_err(|error| match error {
            BucketError::NotFound | BucketError::TooShort => SegmentError::damaged(key, error),
            BucketError::Failed(reason) => SegmentError::Unavailable(format!("cannot download {key}: {reason}")),
        })?;
        self.count(|totals| totals.downloaded_bytes += bytes.len() as u64);
        if bytes.len() > length_max {
            return Err(SegmentError::Unavailable(format!("the store has ignored the range of a request for {key}")));
        }
        Ok(bytes)
    }

    pub fn is_listed(&self, segment: &RemoteSegment) -> bool {
        self.lists.borrow().segment(segment.partition, segment.id).is_ok()
    }

    /// Logs a failure when it begins. The objects of a segment that was deleted during the read are rightly missing.
    pub(super) fn report(&self, segment: &RemoteSegment, error: &SegmentError) {
        let now = self.runtime.now();
        match error {
            SegmentError::Damaged { key, reason }
                if self.is_listed(segment) && self.damaged_keys.borrow_mut().begins(now, key.clone()) =>
            {
                self.count(|totals| totals.damaged_objects += 1);
                tracing::error!(key, reason, "an object in the store is unusable: run `pollux tier check`");
            }
            SegmentError::Unavailable(reason) if self.outages.borrow_mut().begins(now, ()) => {
                tracing::warn!(reason, "reads from the object store fail");
            }
            _ => {}
        }
    }

    pub fn count(&self, change: impl FnOnce(&mut ReadStatistics)) {
        change(&mut self.totals.borrow_mut());
    }

    pub fn statistics(&self) -> ReadStatistics {
        ReadStatistics {
            cache_bytes: self.chunks.borrow().bytes(),
            index_cache_bytes: self.indexes.borrow().bytes(),
            ..*self.totals.borrow()
        }
    }

    /// Spent chunks go even if the cache has room, because their memory is cheaper to reuse than fresh pages.
    pub fn evict(&self) {
        let mut chunks = self.chunks.borrow_mut();
        chunks.shrink(Rank::Spent, SPENT_CHUNKS * self.share().chunk);
        chunks.shrink(Rank::Wanted, self.options.cache_bytes);
        self.indexes.borrow_mut().shrink(Rank::Wanted, self.index_bytes_max());
    }

    fn index_bytes_max(&self) -> u64 {
        let bytes = self.limits.get().index_cache_bytes;
        let is_default = bytes == DEFAULT_LIMITS.index_cache_bytes;
        if is_default { bytes.min(self.options.node_memory_bytes / INDEXES_PART) } else { bytes }
    }

    /// Returns whether the caches are empty.
    pub fn evict_idle(&self) -> bool {
        self.chunks.borrow_mut().evict_idle(self.runtime.now(), CHUNK_IDLE_TIME);
        self.indexes.borrow_mut().evict_idle(self.runtime.now(), INDEX_IDLE_TIME);
        self.evict();
        self.chunks.borrow().bytes() + self.indexes.borrow().bytes() == 0
    }
}
