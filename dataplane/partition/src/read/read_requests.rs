//! Requests that read records. All have the same life: each entry locates its records, waits until the device has read
//! them, and does so again if the store has moved them meanwhile. With the last entry, the request is answered.

use crate::copying::read::CopyRead;
use crate::effects::{Context, Effects};
use crate::fetch::FetchRequest;
use crate::fetch::read_window::WindowRequest;
use crate::fetch::waiting_fetches::FetchToWait;
use crate::partition_table::PartitionTable;
use crate::read::coordinator_read::CoordinatorRead;
use crate::read::list_offsets::OffsetLookup;
use crate::read::log_read::LogRead;
use crate::remote::calls::Reply;
use crate::sharing::acquire::AcquireRequest;
use crate::sharing::shares::Shares;
use crate::sharing::start_lookup::StartLookup;
use crate::tokens::{ReadOwner, RequestToken};
use arena::BufferRef;
use base::{IdMap, Slots, Work};
use handoff::{PendingRequestId, SpareLists};
use nvme_log::ReadError;
use std::collections::VecDeque;
use std::ops::Range;

#[derive(Debug)]
pub(crate) enum ReadRequest {
    Fetch(FetchRequest),
    Window(WindowRequest),
    ListOffsets(OffsetLookup),
    Coordinator(CoordinatorRead),
    ShareAcquire(Box<AcquireRequest>),
    ShareStart(StartLookup),
    Copy(Box<CopyRead>),
}

#[derive(Debug)]
struct Reading {
    request: ReadRequest,
    /// One for each entry. Only Fetch and ListOffsets have several.
    reads: Vec<LogRead>,
    /// Entries that are not done.
    unfinished: usize,
}

#[derive(Debug, Default)]
pub(crate) struct ReadRequests {
    requests: Slots<Reading>,
    fetches: IdMap<PendingRequestId, RequestToken>,
    /// Entries that read a large batch in steps. Only the first one reads, because each needs memory for all its batch.
    in_steps: VecDeque<ReadOwner>,
    spare_reads: SpareLists<LogRead>,
}

impl ReadRequests {
    /// The requests that are being read now.
    pub(crate) fn tokens(&self) -> Vec<base::SlotToken> {
        self.requests.iter().map(|(token, _)| token).collect()
    }

    pub(crate) fn has(&self, token: base::SlotToken) -> bool {
        self.requests.get(token).is_some()
    }

    /// Requests without an answer.
    pub(crate) fn len(&self) -> usize {
        self.requests.len()
    }

    /// Adds a request. The caller has to `advance` the returned entries.
    pub(crate) fn add(&mut self, request: ReadRequest) -> (RequestToken, Range<usize>) {
        let (fetch, count) = match &request {
            ReadRequest::Fetch(fetch) => (Some(fetch.request_id()), fetch.entry_count()),
            ReadRequest::ListOffsets(lookup) => (None, lookup.entry_count()),
            ReadRequest::Window(_)
            | ReadRequest::Coordinator(_)
            | ReadRequest::ShareAcquire(_)
            | ReadRequest::Copy(_)
            | ReadRequest::ShareStart(_) => (None, 1),
        };
        let token = self.requests.insert(Reading { request, reads: self.spare_reads.take(), unfinished: count });
        let reads = (0..count).map(|entry| LogRead::new(ReadOwner { request: token, entry }));
        self.requests.get_mut(token).expect("it was just added").reads.extend(reads);
        self.fetches.extend(fetch.map(|request_id| (request_id, token)));
        (token, 0..count)
    }

    /// The client of a fetch waits no more. The fetch is still answered, because each command has an outcome, but after
    /// that it does not wait for records.
    pub(crate) fn cancel_wait(&mut self, request_id: PendingRequestId) {
        let token = self.fetches.get(&request_id);
        let reading = token.and_then(|token| self.requests.get_mut(*token));
        if let Some(Reading { request: ReadRequest::Fetch(fetch), .. }) = reading {
            fetch.cancel_wait();
        }
    }

    pub(crate) fn on_fetch_delayed(&mut self, effects: &mut Effects, token: RequestToken) {
        if let Some(Reading { request: ReadRequest::Fetch(fetch), .. }) = self.requests.get_mut(token) {
            fetch.on_delayed(effects);
        }
    }

    /// The device has read a piece for an entry, or an index if `piece` is none. Returns true if the caller has to
    /// `advance` the entry.
    pub(crate) fn on_read(
        &mut self,
        owner: ReadOwner,
        piece: Option<usize>,
        result: Result<BufferRef, ReadError>,
    ) -> bool {
        let reading = self.requests.get_mut(owner.request);
        reading.is_some_and(|reading| reading.reads[owner.entry].on_read(piece, result))
    }

    /// The caller has to `advance` the entry.
    pub(crate) fn on_tier_reply(&mut self, owner: ReadOwner, reply: Reply) {
        let reading = self.requests.get_mut(owner.request).expect("a request stays until its entries are done");
        reading.reads[owner.entry].on_tier_reply(reply);
    }

    /// A helper thread has searched a batch for an entry. The caller has to `advance` the entry.
    pub(crate) fn on_job(&mut self, owner: ReadOwner, job: Box<dyn Work>) {
        match self.requests.get_mut(owner.request).map(|reading| &mut reading.request) {
            Some(ReadRequest::ListOffsets(lookup)) => lookup.on_job(owner.entry, job),
            Some(ReadRequest::ShareStart(start)) => start.lookup().on_job(owner.entry, job),
            _ => {}
        }
    }

    /// Continues some entries. When all entries are done, this answers the request. Returns what a fetch has to wait
    /// for, if anything.
    pub(crate) fn advance(
        &mut self,
        context: &mut Context<'_>,
        table: &PartitionTable,
        shares: &mut Shares,
        token: RequestToken,
        entries: Range<usize>,
    ) -> Option<FetchToWait> {
        let to_wait = self.advance_entries(context, table, shares, token, entries);
        if let Some(first) = self.in_steps.front() {
            let reading = self.requests.get_mut(first.request).expect("a request stays until its entries are done");
            reading.reads[first.entry].read_next_step(context);
        }
        to_wait
    }

    fn advance_entries(
        &mut self,
        context: &mut Context<'_>,
        table: &PartitionTable,
        shares: &mut Shares,
        token: RequestToken,
        entries: Range<usize>,
    ) -> Option<FetchToWait> {
        let Reading { request, reads, unfinished } = self.requests.get_mut(token)?;
        for read in &mut reads[entries] {
            if read.has_steps() {
                if !read.end_steps() {
                    continue;
                }
                let first = self.in_steps.pop_front().expect("an entry with steps is listed");
                debug_assert_eq!((first.request, first.entry), (token, read.owner().entry));
            }
            let is_done = match request {
                ReadRequest::Fetch(fetch) => fetch.advance(context, table, read),
                ReadRequest::Window(window) => window.advance(context, table, read),
                ReadRequest::ListOffsets(lookup) => lookup.advance(context, table, read),
                ReadRequest::ShareAcquire(acquire) => acquire.advance(context, table, shares, read),
                ReadRequest::ShareStart(start) => start.lookup().advance(context, table, read),
                ReadRequest::Coordinator(slice) => slice.advance(context, table, read),
                ReadRequest::Copy(copy) => copy.advance(context, read),
            };
            *unfinished -= usize::from(is_done);
            if read.has_steps() {
                debug_assert!(!is_done, "an entry waits for its steps");
                self.in_steps.push_back(read.owner());
            }
        }
        if *unfinished > 0 {
            return None;
        }
        let Reading { request, reads, .. } = self.requests.remove(token)?;
        self.spare_reads.keep(reads);
        match request {
            ReadRequest::Fetch(fetch) => {
                self.fetches.remove(&fetch.request_id());
                fetch.answer(context.effects)
            }
            ReadRequest::ListOffsets(lookup) => {
                lookup.answer(context.effects);
                None
            }
            ReadRequest::ShareStart(start) => {
                start.answer(context, table, shares);
                None
            }
            ReadRequest::Window(_)
            | ReadRequest::Coordinator(_)
            | ReadRequest::ShareAcquire(_)
            | ReadRequest::Copy(_) => None,
        }
    }
}
