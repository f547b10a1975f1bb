//! Loads the objects of one segment for one request.

use super::cache::{Download, Rank};
use super::chunk::{BLOCK, Chunk, ChunkHandle};
use super::downloads::Store;
use super::error::{Result, SegmentError};
use super::index::{Guide, Index};
use super::run::Run;
use crate::runtime::Permit;
use bytes::Bytes;
use futures_util::future::join;
use std::fmt::Display;
use std::ops::Range;
use std::rc::Rc;
use tier_format::{IndexKind, Layout, ObjectKind, OffsetIndex, TimeIndex};
use tier_link::{EpochOffset, IndexedAbort, RemoteSegment, SegmentOrigin, SnapshotProducer};

#[derive(Clone)]
pub(crate) struct SegmentView {
    pub(super) store: Rc<Store>,
    pub segment: Rc<RemoteSegment>,
    is_promised: bool,
}

impl SegmentView {
    pub fn new(store: &Rc<Store>, segment: &Rc<RemoteSegment>) -> SegmentView {
        SegmentView { store: store.clone(), segment: segment.clone(), is_promised: false }
    }

    /// For work that was accepted already. Its downloads wait even if the queue is full.
    pub fn promised(&self) -> SegmentView {
        SegmentView { is_promised: true, ..self.clone() }
    }

    pub fn has_checksums(&self) -> bool {
        self.segment.origin != SegmentOrigin::Kafka
    }

    pub fn log_bytes(&self) -> u64 {
        self.segment.bytes.into()
    }

    fn key(&self, kind: ObjectKind) -> String {
        self.store.options.layout.key(&self.segment, kind)
    }

    fn admit_download(&self) -> Result<()> {
        if !self.is_promised && self.store.is_queue_full() { Err(SegmentError::Busy) } else { Ok(()) }
    }
}

/// About what an entry of the cache takes beside the content of its object.
const ENTRY_BYTES: u64 = 1024;

macro_rules! accessor {
    ($name:ident, $kind:ident, $result:ty) => {
        pub async fn $name(&self) -> Result<$result> {
            match self.request_index(Some(IndexKind::$kind))?.result().await? {
                Index::$kind(index) => Ok(index),
                _ => unreachable!("the key of an entry has its kind"),
            }
        }
    };
}

/// Indexes come through the index cache.
impl SegmentView {
    accessor!(offset_index, Offset, OffsetIndex);
    accessor!(time_index, Time, TimeIndex);
    accessor!(producers, Producers, Rc<[SnapshotProducer]>);
    accessor!(epochs, Epochs, Rc<[EpochOffset]>);
    accessor!(transaction_index, Transactions, Rc<[IndexedAbort]>);

    async fn guide(&self) -> Result<Guide> {
        if !self.has_checksums() && self.store.options.layout == Layout::Local {
            return Ok(Guide::Files);
        }
        match self.request_index(None)?.result().await? {
            Index::Guide(guide) => Ok(guide),
            _ => unreachable!("only guides have no kind"),
        }
    }

    pub fn prefetch_index(&self, kind: IndexKind) {
        if self.store.slots.has_room() {
            drop(self.request_index(Some(kind)));
        }
    }

    /// Reports an index that the log contradicts. It is soon downloaded again.
    pub fn wrong_index(&self, kind: IndexKind) -> SegmentError {
        let error = SegmentError::damaged(&self.index_key(kind), "the index does not match the batches of its segment");
        self.note_index_failure(Some(kind), &error);
        error
    }

    fn note_index_failure(&self, kind: Option<IndexKind>, error: &SegmentError) {
        self.store.report(&self.segment, error);
        let mut cache = self.store.indexes.borrow_mut();
        cache.note_failure((self.segment.id, kind), error, self.store.runtime.now());
        if !self.has_checksums() && matches!(error, SegmentError::Damaged { .. }) {
            // The manifest may have named a wrong range.
            cache.note_failure((self.segment.id, None), error, self.store.runtime.now());
        }
    }

    pub fn index_key(&self, kind: IndexKind) -> String {
        self.key(match self.store.options.layout {
            Layout::Aiven => ObjectKind::Indexes,
            Layout::Local => ObjectKind::Index(kind),
        })
    }

    fn request_index(&self, kind: Option<IndexKind>) -> Result<Rc<Download<Index>>> {
        let key = (self.segment.id, kind);
        let now = self.store.runtime.now();
        if let Some(download) = self.store.indexes.borrow_mut().touch(key, Rank::Wanted, now) {
            return Ok(download);
        }
        self.admit_download()?;
        let (sender, download) = Download::new();
        self.store.indexes.borrow_mut().insert(key, download.clone(), ENTRY_BYTES, now);
        let view = self.promised();
        let held = download.clone();
        self.store.runtime.spawn(Box::pin(async move {
            let result = match kind {
                Some(kind) => view.download_index(kind).await,
                None => view.download_guide().await,
            };
            match &result {
                Ok((_, bytes)) => view.store.indexes.borrow_mut().resize(key, ENTRY_BYTES + *bytes as u64),
                Err(error) => view.note_index_failure(kind, error),
            }
            let _ = sender.send(result.map(|(index, _)| index));
            view.store.evict();
            drop(held);
        }));
        Ok(download)
    }

    async fn download_guide(&self) -> Result<(Index, usize)> {
        let key = self.key(if self.has_checksums() { ObjectKind::Checksums } else { ObjectKind::Manifest });
        let bytes = self.store.get(self.store.slots.enqueue(1), &key, None).await?;
        let guide = Guide::parse(&bytes, &self.segment).map_err(|error| SegmentError::damaged(&key, error))?;
        Ok((Index::Guide(guide), bytes.len()))
    }

    /// Downloads an index past the cache, and verifies it if the segment has checksums.
    pub async fn index_bytes(&self, kind: IndexKind) -> Result<Bytes> {
        let guide = self.guide().await?;
        let key = self.index_key(kind);
        let mut bytes = Bytes::new();
        if let Some(place) = guide.place(kind) {
            // The bucket's buffer may be much larger than the index, which stays for long.
            bytes =
                Bytes::copy_from_slice(&self.store.get(self.store.slots.enqueue(1), &key, place.range.clone()).await?);
            if place.range.is_some_and(|range| range.end - range.start != bytes.len() as u64) {
                return Err(SegmentError::damaged(&key, "it ends too early"));
            }
        }
        if let Some(checksums) = guide.checksums() {
            checksums.verify_index(kind, &bytes).map_err(|error| SegmentError::damaged(&key, error))?;
        }
        Ok(bytes)
    }

    /// Returns the index with the memory that it takes.
    async fn download_index(&self, kind: IndexKind) -> Result<(Index, usize)> {
        let bytes = self.index_bytes(kind).await?;
        let length = bytes.len();
        let index = Index::parse(kind, bytes, &self.segment, self.store.options.layout);
        let index = index.map_err(|error| SegmentError::damaged(&self.index_key(kind), error))?;
        let memory = if let Index::Producers(producers) = &index { size_of_val(&**producers) } else { length };
        Ok((index, memory))
    }
}

/// The log comes through the chunk cache.
impl SegmentView {
    /// The cached chunks that have bytes of `range`, the last one first.
    fn cached_chunks(&self, range: Range<u64>) -> Vec<Range<u64>> {
        let id = self.segment.id;
        let cache = self.store.chunks.borrow();
        let earlier = cache.sizes((id, 0)..(id, range.end)).rev().map(|((_, start), bytes)| start..start + bytes);
        earlier.take_while(|chunk| chunk.end > range.start).collect()
    }

    fn touch_chunk(&self, range: Range<u64>, rank: Rank) -> Option<ChunkHandle> {
        let key = (self.segment.id, range.start);
        let download = self.store.chunks.borrow_mut().touch(key, rank, self.store.runtime.now())?;
        Some(ChunkHandle { range, download })
    }

    fn cached_chunk(&self, position: u64) -> Option<ChunkHandle> {
        self.touch_chunk(self.cached_chunks(position..position + 1).pop()?, Rank::Wanted)
    }

    fn request_chunk(&self, position: u64) -> Result<ChunkHandle> {
        match self.cached_chunk(position) {
            Some(chunk) => Ok(chunk),
            None => self.admit_download().map(|()| self.begin_download(position)),
        }
    }

    /// The download is a task of its own, so it outlives the request that has begun it.
    fn begin_download(&self, position: u64) -> ChunkHandle {
        assert!(position < self.log_bytes());
        let start = position - position % BLOCK;
        let end = (start + 1).next_multiple_of(self.store.share().chunk).min(self.log_bytes());
        let end = self.cached_chunks(start..end).pop().map_or(end, |next| next.start);
        let key = (self.segment.id, start);
        let (sender, download) = Download::new();
        self.store.chunks.borrow_mut().insert(key, download.clone(), end - start, self.store.runtime.now());
        self.store.evict();
        let handle = ChunkHandle { range: start..end, download };
        let held = handle.clone();
        let slot = self.store.slots.enqueue(1);
        let view = self.promised();
        self.store.runtime.spawn(Box::pin(async move {
            let result = view.download_chunk(slot, start..end).await;
            if let Err(error) = &result {
                view.store.report(&view.segment, error);
                view.store.chunks.borrow_mut().note_failure(key, error, view.store.runtime.now());
            }
            let _ = sender.send(result);
            drop(held);
        }));
        handle
    }

    async fn download_chunk(&self, slot: Permit, range: Range<u64>) -> Result<Chunk> {
        let key = self.key(ObjectKind::Log);
        let (guide, bytes) = join(self.guide(), self.store.get(slot, &key, Some(range.clone()))).await;
        // A manifest can tell why the log looks wrong, so its error comes first.
        let guide = guide?;
        Ok(Chunk::verify(range.start, bytes?, guide.checksums()))
    }

    /// Asks for all chunks of the range at once. Only the first one can be refused.
    pub(super) fn request_range(&self, mut range: Range<u64>) -> Result<Vec<ChunkHandle>> {
        let mut chunks = Vec::new();
        while range.start < range.end.min(self.log_bytes()) {
            match self.request_chunk(range.start) {
                Ok(chunk) => {
                    range.start = chunk.range.end;
                    chunks.push(chunk);
                }
                Err(error) if chunks.is_empty() => return Err(error),
                Err(_) => break,
            }
        }
        Ok(chunks)
    }

    /// Begins downloads only while slots are free, so it delays no request that waits. Returns whether all have begun.
    pub fn prefetch(&self, mut range: Range<u64>) -> bool {
        while range.start < range.end.min(self.log_bytes()) {
            let begin = || self.store.slots.has_room().then(|| self.begin_download(range.start));
            let Some(chunk) = self.cached_chunk(range.start).or_else(begin) else { return false };
            range.start = chunk.range.end;
        }
        true
    }

    /// Extends the run at least to `end`. Bytes of a segment without checksums are not verified yet.
    pub(super) async fn load(&self, run: &mut Run, end: u64) -> Result<()> {
        if end > self.log_bytes() {
            let reason = "a batch reaches beyond the end of the segment";
            return Err(self.damaged_log(run.end().saturating_sub(1)..run.end(), reason));
        }
        while run.end() < end {
            for chunk in self.request_range(run.end()..end)? {
                let content = chunk.download.result().await?;
                while run.end() < end.min(chunk.range.end) {
                    let bytes = content.intact_from(run.end());
                    run.push(bytes.map_err(|reason| self.damaged_log(chunk.range.clone(), reason))?, chunk.clone());
                }
            }
        }
        Ok(())
    }

    /// A reader has left this range. That lowers the rank of the chunks that end in it.
    pub fn leave(&self, range: Range<u64>, rank: Rank) {
        for chunk in self.cached_chunks(range.clone()).into_iter().filter(|chunk| chunk.end <= range.end) {
            self.touch_chunk(chunk, rank);
        }
    }

    /// Reports damage. The chunks of the range are soon downloaded again.
    pub fn damaged_log(&self, range: Range<u64>, reason: impl Display) -> SegmentError {
        let error = SegmentError::damaged(&self.key(ObjectKind::Log), reason);
        self.store.report(&self.segment, &error);
        for chunk in self.cached_chunks(range) {
            let key = (self.segment.id, chunk.start);
            self.store.chunks.borrow_mut().note_failure(key, &error, self.store.runtime.now());
        }
        error
    }
}
