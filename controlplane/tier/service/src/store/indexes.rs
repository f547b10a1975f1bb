//! Loads the indexes of a segment through the index cache.

use super::cache::{Download, Rank};
use super::error::{Result, SegmentError};
use super::index::{Guide, Index};
use super::view::SegmentView;
use bytes::Bytes;
use std::rc::Rc;
use tier_format::{IndexKind, Layout, ObjectKind, OffsetIndex, TimeIndex};
use tier_link::{AbortedTransaction, EpochOffset, SnapshotProducer};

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

impl SegmentView {
    accessor!(offset_index, Offset, OffsetIndex);
    accessor!(time_index, Time, TimeIndex);
    accessor!(producers, Producers, Rc<[SnapshotProducer]>);
    accessor!(epochs, Epochs, Rc<[EpochOffset]>);
    accessor!(transaction_index, Transactions, Rc<[AbortedTransaction]>);

    pub(super) async fn guide(&self) -> Result<Guide> {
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

    fn index_key(&self, kind: IndexKind) -> String {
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
