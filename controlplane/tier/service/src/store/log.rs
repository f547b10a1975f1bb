//! Loads the log of a segment through the chunk cache.

use super::cache::{Download, Rank};
use super::chunk::{BLOCK, Chunk, ChunkHandle};
use super::error::{Result, SegmentError};
use super::run::Run;
use super::view::SegmentView;
use crate::runtime::Permit;
use futures_util::future::join;
use std::fmt::Display;
use std::ops::Range;
use tier_format::ObjectKind;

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
