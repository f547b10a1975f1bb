//! Reads the batches of one answer, and reads ahead for the next ones.

use super::aborted::Transactions;
use super::copies::RemoteLog;
use super::cursors::Trail;
use crate::lists::Span;
use crate::store::{self, BatchWalk, Place, Rank, Run, SegmentView, seek_offset};
use base::{ColdSort, Offset};
use batch::{BATCH_HEADER_SIZE, BatchHeader};
use futures_util::FutureExt;
use tier_format::IndexKind;
use tier_link::{RecordsRequest, RemoteError, RemoteRecords};

/// If an answer has room for more batches than this, the offset index finds its end faster than a walk.
const WALKED_BATCHES_MAX: u64 = 512;
/// Read-ahead is so many times what the reader has read in sequence.
const READ_AHEAD_GROWTH: u64 = 2;

pub(super) struct RecordsRead<'a> {
    pub log: RemoteLog<'a>,
    pub request: &'a RecordsRequest,
    /// The reader's previous answer, and the rank of its chunks from now on.
    pub previous: Option<Trail>,
    pub previous_rank: Rank,
}

pub(super) struct FoundRecords {
    pub records: RemoteRecords,
    pub trail: Trail,
    pub run: Run,
}

struct Batches {
    trail: Trail,
    first_batch: u32,
    run: Run,
    transactions: Transactions,
}

impl RecordsRead<'_> {
    /// `None` if no batch lies before the end of the lineage.
    pub async fn run(&self) -> Result<Option<FoundRecords>, RemoteError> {
        let mut from = self.log.lineage.from;
        while from < self.log.lineage.end {
            let mut copies = self.log.copies(from)?;
            copies.cold_sort_by_key(|span| self.previous.is_none_or(|trail| trail.segment != span.segment.id));
            let (span, batches) = self.log.try_copies(copies, async |view, span| self.read(view, span).await).await?;
            let Some(Batches { trail, first_batch, run, mut transactions }) = batches else {
                from = span.end;
                continue;
            };
            let next = trail.end.offset.max(from);
            transactions.search_later(self.log, span, next).await?;
            let records = RemoteRecords {
                segment: trail.segment,
                position: trail.start.position as u32,
                length: (trail.end.position - trail.start.position) as u32,
                first_batch,
                next,
                may_end_locally: transactions.has_open(),
                aborted: transactions.into_aborted(),
            };
            return Ok(Some(FoundRecords { records, trail, run }));
        }
        Ok(None)
    }

    async fn read(&self, view: &SegmentView, span: &Span) -> store::Result<Option<Batches>> {
        let mut walk = self.begin_walk(view, span.from).await?;
        let start = walk.place();
        let streak = self.leave_previous(view, start);
        let limit = start.position + u64::from(self.request.bytes_max).min(self.log.store.share().answer);
        walk.expect(limit);
        self.read_ahead(span, limit, streak);
        let Some(first) = walk.peek().await? else { return Ok(None) };
        if first.base_offset >= span.end {
            return walk.skip(&first).await.map(|()| None);
        }
        let end = span.end.min(self.request.visible_end);
        let mut transactions = Transactions::default();
        if first.base_offset < end && (self.request.at_least_one || first.size <= self.request.bytes_max) {
            self.take(view, &mut walk, &first, &mut transactions).await?;
            let limit = Place { position: limit.min(view.log_bytes()), offset: end };
            // A failure after the first batch only ends the answer. The next request meets it again.
            if limit.position - start.position > WALKED_BATCHES_MAX * u64::from(first.size) {
                let _ = self.take_by_index(view, &mut walk, limit).await;
            }
            let _ = self.take_rest(view, &mut walk, limit, &mut transactions).await;
        }
        let trail = Trail { segment: view.segment.id, start, end: walk.place(), streak };
        let run = walk.into_run();
        transactions.search_own(view, span, trail.end.offset).await?;
        Ok(Some(Batches { trail, first_batch: first.size, run, transactions }))
    }

    /// A reader that goes on where it has stopped needs no index.
    async fn begin_walk(&self, view: &SegmentView, from: Offset) -> store::Result<BatchWalk> {
        let trail = self.previous.filter(|trail| trail.segment == view.segment.id);
        let place = trail.and_then(|trail| [trail.end, trail.start].into_iter().find(|place| place.offset <= from));
        let Some(place) = place else { return seek_offset(view, from).await };
        let mut walk = BatchWalk::new(view, place);
        walk.skip_to(from).await?;
        Ok(walk)
    }

    /// Returns the bytes that the reader has now read in sequence.
    fn leave_previous(&self, view: &SegmentView, start: Place) -> u64 {
        let Some(trail) = self.previous else { return 0 };
        let end = if trail.segment == view.segment.id { start.position } else { trail.end.position };
        if let Ok(segment) = self.log.store.lists.borrow().segment(self.log.partition, trail.segment) {
            SegmentView::new(self.log.store, &segment).leave(trail.start.position..end, self.previous_rank);
        }
        trail.streak + end.saturating_sub(trail.start.position)
    }

    fn read_ahead(&self, span: &Span, mut position: u64, streak: u64) {
        let mut bytes = streak.saturating_mul(READ_AHEAD_GROWTH).min(self.log.store.share().ahead);
        let mut span = span.clone();
        for _ in 0..=self.log.store.options.read_ahead_chunks {
            let view = self.log.view(&span);
            if bytes == 0 || !view.prefetch(position..position + bytes) {
                return;
            }
            if self.request.lists_aborted && view.segment.may_have_aborts {
                view.prefetch_index(IndexKind::Transactions);
            }
            bytes = bytes.saturating_sub(view.log_bytes().saturating_sub(position));
            if bytes == 0 || span.end >= self.log.lineage.end.min(self.request.visible_end) {
                return;
            }
            let Ok(mut copies) = self.log.copies(span.end) else { return };
            span = copies.swap_remove(0);
            position = 0;
            if span.from > span.segment.base {
                // The reader will enter this segment in its middle.
                return self.log.view(&span).prefetch_index(IndexKind::Offset);
            }
        }
    }

    async fn take(
        &self,
        view: &SegmentView,
        walk: &mut BatchWalk,
        header: &BatchHeader,
        transactions: &mut Transactions,
    ) -> store::Result<()> {
        walk.take(header).await?;
        if self.request.lists_aborted {
            transactions.note(view, walk, header);
        }
        Ok(())
    }

    /// Passes over small batches if nothing in their headers matters. It does not wait for the index.
    async fn take_by_index(&self, view: &SegmentView, walk: &mut BatchWalk, limit: Place) -> store::Result<()> {
        if !view.has_checksums() || self.request.lists_aborted {
            return Ok(());
        }
        let Some(index) = view.offset_index().now_or_never() else { return Ok(()) };
        match index?.around(&|last, position| last < limit.offset && u64::from(position) <= limit.position).0 {
            Some((_, position)) if u64::from(position) > walk.place().position => {
                walk.take_until(position.into()).await
            }
            _ => Ok(()),
        }
    }

    async fn take_rest(
        &self,
        view: &SegmentView,
        walk: &mut BatchWalk,
        limit: Place,
        transactions: &mut Transactions,
    ) -> store::Result<()> {
        while walk.place().position + BATCH_HEADER_SIZE as u64 <= limit.position
            && let Some(header) = walk.peek().await?
            && header.base_offset < limit.offset
            && walk.place().position + u64::from(header.size) <= limit.position
        {
            self.take(view, walk, &header, transactions).await?;
        }
        Ok(())
    }
}
