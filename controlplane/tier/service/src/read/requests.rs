//! Turns each kind of request into its answer.

use super::copies::RemoteLog;
use super::cursors::Cursors;
use super::failures::Failures;
use super::leases::Leases;
use super::quota::FetchQuota;
use super::records::{FoundRecords, RecordsRead};
use super::search::{largest_timestamp, offset_at};
use crate::store::{Rank, SegmentView, Store, load_verified};
use base::{ColdSort, LeaderEpoch, Offset, PartitionId, ProducerId};
use bytes::Bytes;
use futures_util::future::try_join;
use std::cell::RefCell;
use std::ops::Range;
use std::rc::Rc;
use tier_link::frame::PAYLOAD_BYTES_MAX;
use tier_link::{
    EpochOffset, Lineage, PAGE_ITEMS_MAX, ProducersPage, RecordsRequest, RemoteAnswer, RemoteError, RemoteRequest,
    SegmentId, TierLimits,
};

/// A request needs up to so many downloads in sequence: checksums, two indexes, and a chunk.
const TIMEOUTS_PER_REQUEST: u32 = 4;

/// An answer with the pieces of its payload.
pub(crate) type Answered = Result<(RemoteAnswer, Vec<Bytes>), RemoteError>;

pub(crate) struct Readers {
    store: Rc<Store>,
    cursors: RefCell<Cursors>,
    leases: RefCell<Leases>,
    quota: RefCell<FetchQuota>,
    failures: RefCell<Failures>,
}

impl Readers {
    pub fn new(store: Rc<Store>) -> Readers {
        let leases = RefCell::new(Leases::new(store.options.cache_bytes / 2));
        Readers { store, cursors: RefCell::default(), leases, quota: RefCell::default(), failures: RefCell::default() }
    }

    pub fn set_limits(&self, limits: TierLimits) {
        self.store.set_limits(limits);
        self.quota.borrow_mut().configure(&limits);
    }

    /// Frees what has been idle. Returns whether nothing is left.
    pub fn sweep(&self) -> bool {
        let now = self.store.runtime.now();
        let mut cursors = self.cursors.borrow_mut();
        cursors.expire(now);
        self.leases.borrow_mut().expire(now);
        self.failures.borrow_mut().expire(now);
        self.store.set_readers(cursors.count());
        self.store.evict_idle() && cursors.count() == 0
    }

    pub async fn answer(&self, partition: PartitionId, request: RemoteRequest) -> Answered {
        let time = self.store.options.request_timeout.saturating_mul(TIMEOUTS_PER_REQUEST);
        let answered = self.store.runtime.within(time, Box::pin(self.dispatch(partition, &request))).await;
        self.store.evict();
        let answered = answered.unwrap_or(Err(RemoteError::Unavailable));
        let now = self.store.runtime.now();
        match &answered {
            Ok((RemoteAnswer::Records(_), _)) => self.failures.borrow_mut().on_read(partition),
            Err(RemoteError::Damaged) => self.failures.borrow_mut().on_damaged(partition, now),
            Err(RemoteError::Unavailable) => self.failures.borrow_mut().on_unavailable(partition, now),
            _ => {}
        }
        answered
    }

    pub fn failing_partitions(&self) -> u64 {
        self.failures.borrow_mut().failing_partitions(self.store.runtime.now()) as u64
    }

    /// Counts an answer that is sent to its core, or a failure. Only payloads count, because a core leaves out the
    /// records that do not fit into its response.
    pub fn account(&self, answered: &Answered) {
        self.store.count(|totals| match answered {
            Ok((answer @ (RemoteAnswer::Records(_) | RemoteAnswer::Bytes), payload)) => {
                let bytes: u64 = payload.iter().map(|piece| piece.len() as u64).sum();
                totals.reads += u64::from(matches!(answer, RemoteAnswer::Records(_)));
                totals.read_bytes += bytes;
                self.quota.borrow_mut().charge(self.store.runtime.now(), bytes);
            }
            Err(RemoteError::Throttled) => totals.throttled_reads += 1,
            Err(RemoteError::Damaged | RemoteError::Unavailable) => totals.read_errors += 1,
            Ok(_) | Err(RemoteError::NotReady | RemoteError::NoSegment) => {}
        });
    }

    async fn dispatch(&self, partition: PartitionId, request: &RemoteRequest) -> Answered {
        let log = |lineage| RemoteLog { store: &self.store, partition, lineage };
        let answer = match *request {
            RemoteRequest::Records(ref request) => return self.records(log(&request.lineage), request).await,
            RemoteRequest::Bytes { segment, position, length } => {
                let start = u64::from(position);
                return Ok((
                    RemoteAnswer::Bytes,
                    self.bytes(partition, segment, start..start + u64::from(length)).await?,
                ));
            }
            RemoteRequest::OffsetAt { ref lineage, timestamp } => {
                RemoteAnswer::Offset(offset_at(log(lineage), timestamp).await?)
            }
            RemoteRequest::LargestTimestamp { ref lineage } => {
                RemoteAnswer::Offset(largest_timestamp(log(lineage)).await?)
            }
            RemoteRequest::StateBefore { offset, epoch } => self.state_before(partition, offset, epoch).await?,
            RemoteRequest::Producers { segment, from } => producers_page(&self.view(partition, segment)?, from).await?,
        };
        Ok((answer, Vec::new()))
    }

    fn view(&self, partition: PartitionId, segment: SegmentId) -> Result<SegmentView, RemoteError> {
        Ok(SegmentView::new(&self.store, &self.store.lists.borrow().segment(partition, segment)?).promised())
    }

    async fn records(&self, log: RemoteLog<'_>, request: &RecordsRequest) -> Answered {
        let from = request.lineage.from;
        let previous = self.cursors.borrow_mut().arrive(log.partition, from, self.store.runtime.now());
        self.store.set_readers(self.cursors.borrow().count());
        if self.quota.borrow_mut().is_exceeded(self.store.runtime.now()) {
            return Err(RemoteError::Throttled);
        }
        let is_followed = self.cursors.borrow().has_reader_before(log.partition, from);
        let previous_rank = if is_followed { Rank::Passed } else { Rank::Spent };
        let read = RecordsRead { log, request, previous, previous_rank };
        let Some(FoundRecords { records, trail, run }) = read.run().await? else {
            return Ok((RemoteAnswer::Gap, Vec::new()));
        };
        let now = self.store.runtime.now();
        self.cursors.borrow_mut().advance(log.partition, from, trail, now);
        let ready = records.length.min(request.ready_max).min(PAYLOAD_BYTES_MAX as u32);
        let ready_end = trail.start.position + u64::from(ready);
        let payload = run.pieces(trail.start.position..ready_end);
        self.leases.borrow_mut().hold(records.segment, ready_end..trail.end.position, run, now);
        Ok((RemoteAnswer::Records(records), payload))
    }

    async fn bytes(
        &self,
        partition: PartitionId,
        segment: SegmentId,
        range: Range<u64>,
    ) -> Result<Vec<Bytes>, RemoteError> {
        if let Some(pieces) = self.leases.borrow_mut().read(segment, range.clone(), self.store.runtime.now()) {
            return Ok(pieces);
        }
        let view = self.view(partition, segment)?;
        if range.end > view.log_bytes() {
            return Err(RemoteError::NoSegment);
        }
        let (run, verified_end) = load_verified(&view, range.clone()).await?;
        let pieces = run.pieces(range.clone());
        self.leases.borrow_mut().hold(segment, range.end..verified_end, run, self.store.runtime.now());
        Ok(pieces)
    }

    async fn state_before(
        &self,
        partition: PartitionId,
        end: Offset,
        epoch: LeaderEpoch,
    ) -> Result<RemoteAnswer, RemoteError> {
        let from = Offset(end.0.saturating_sub(1));
        let lineage = Lineage { from, end, epochs: vec![EpochOffset { epoch, offset: from }] };
        let log = RemoteLog { store: &self.store, partition, lineage: &lineage };
        let mut copies = log.copies(from)?;
        // The further a segment reaches, the more likely it leaves the leader's line of epochs.
        copies.cold_sort_by_key(|span| span.segment.end);
        // The snapshot is loaded now, while another copy can still be chosen.
        let loading = log.try_copies(copies, async |view, _| {
            let view = view.promised();
            try_join(view.epochs(), view.producers()).await
        });
        let (span, (epochs, _)) = loading.await?;
        let end = span.segment.end;
        let epochs = epochs.iter().copied().filter(|entry| entry.offset < end).collect();
        Ok(RemoteAnswer::State { segment: span.segment.id, end, epochs })
    }
}

async fn producers_page(view: &SegmentView, from: ProducerId) -> Result<RemoteAnswer, RemoteError> {
    let all = view.producers().await?;
    let mut rest = all[all.partition_point(|producer| producer.id < from)..].iter().copied();
    let producers = rest.by_ref().take(PAGE_ITEMS_MAX).collect();
    Ok(RemoteAnswer::Producers(ProducersPage { producers, next: rest.next().map(|producer| producer.id) }))
}
