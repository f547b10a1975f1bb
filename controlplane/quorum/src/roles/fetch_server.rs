//! Answers the Fetch and FetchSnapshot requests of other replicas, while this one leads.
//!
//! A fetch at the end of the log waits until there are new records or a new high watermark, or until its `max_wait_ms`
//! are over.

use crate::config::FETCH_BYTES_MAX;
use crate::context::Context;
use crate::event::DiskFailed;
use crate::ids::SnapshotId;
use crate::log::{BatchLocation, FetchPosition};
use crate::message::{
    FetchReply, FetchRequest, FetchSnapshotReply, FetchSnapshotRequest, FetchedLog, IncomingRequestId, QuorumError,
    ReplyBody,
};
use crate::outbox::Outbox;
use crate::replicated_log::ReplicatedLog;
use crate::roles::leader::Leader;
use crate::storage::batch_reader::BatchReader;
use crate::storage::disk::{FileName, Ticket};
use base::{Monotonic, Offset, SortedMap};
use bytes::Bytes;
use std::time::Duration;

/// The answer to a request. The caller adds the epoch and the leader.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Answer {
    pub(crate) id: IncomingRequestId,
    pub(crate) refusal: Option<QuorumError>,
    pub(crate) body: ReplyBody,
}

#[derive(Debug)]
struct WaitingFetch {
    id: IncomingRequestId,
    request: FetchRequest,
    deadline: Monotonic,
}

impl WaitingFetch {
    /// Whether the high watermark is above the one that the replica knows.
    fn has_new_high_watermark(&self, log: &ReplicatedLog) -> bool {
        self.request.high_watermark.is_some_and(|known| log.high_watermark() > Some(known))
    }
}

/// A request that waits for a read from disk.
#[derive(Debug)]
enum PendingRead {
    Log { id: IncomingRequestId, reader: BatchReader },
    Snapshot { id: IncomingRequestId, snapshot: SnapshotId, size: u64, position: u64 },
}

#[derive(Debug, Default)]
pub(crate) struct FetchServer {
    waiting: Vec<WaitingFetch>,
    reading: SortedMap<Ticket, PendingRead>,
}

impl FetchServer {
    /// Answers a fetch now, or returns `None` and answers later.
    pub(crate) fn fetch(
        &mut self,
        id: IncomingRequestId,
        request: FetchRequest,
        leader: &mut Leader,
        cx: &mut Context,
    ) -> Option<Answer> {
        if request.offset < Offset::ZERO || request.last_epoch.0 < 0 || request.last_epoch > request.epoch {
            return Some(refuse_fetch(id, QuorumError::InvalidRequest));
        }
        let deadline = cx.now.monotonic + Duration::from_millis(request.wait_ms.into());
        self.serve(WaitingFetch { id, request, deadline }, leader, cx)
    }

    pub(crate) fn fetch_snapshot(
        &mut self,
        id: IncomingRequestId,
        request: &FetchSnapshotRequest,
        leader: &mut Leader,
        cx: &mut Context,
    ) -> Option<Answer> {
        let Some(size) = cx.log.stored().snapshot(request.id).map(|snapshot| snapshot.size) else {
            return Some(refuse_snapshot(id, request.id, QuorumError::SnapshotNotFound));
        };
        if request.position >= size {
            return Some(refuse_snapshot(id, request.id, QuorumError::PositionOutOfRange));
        }
        if let Some(replica) = request.replica {
            leader.on_fetch_snapshot(replica, cx.log.voters(), cx.now);
        }
        let length = request.max_bytes.clamp(1, FETCH_BYTES_MAX);
        let ticket = cx.out.read((FileName::Snapshot(request.id), request.position, length));
        let read = PendingRead::Snapshot { id, snapshot: request.id, size, position: request.position };
        self.reading.insert(ticket, read);
        None
    }

    /// Answers the fetches that have waited long enough, or for which there is something new.
    pub(crate) fn poll(&mut self, leader: &mut Leader, cx: &mut Context) -> Vec<Answer> {
        let mut answers = Vec::new();
        for fetch in std::mem::take(&mut self.waiting) {
            let has_news = cx.log.end().offset > fetch.request.offset || fetch.has_new_high_watermark(cx.log);
            if has_news || cx.now.monotonic >= fetch.deadline {
                answers.extend(self.serve(fetch, leader, cx));
            } else {
                self.waiting.push(fetch);
            }
        }
        answers
    }

    /// When the first waiting fetch has to be answered.
    pub(crate) fn next_deadline(&self) -> Option<Monotonic> {
        self.waiting.iter().map(|fetch| fetch.deadline).min()
    }

    fn serve(&mut self, fetch: WaitingFetch, leader: &mut Leader, cx: &mut Context) -> Option<Answer> {
        let request = &fetch.request;
        let position = match cx.log.stored().latest_state() {
            // An empty replica catches up faster with a snapshot.
            Some(id) if request.offset == Offset::ZERO => FetchPosition::Snapshot(id),
            _ => cx.log.stored().validate(request.offset, request.last_epoch),
        };
        let found = match position {
            FetchPosition::Snapshot(id) => FetchedLog::Snapshot(id),
            FetchPosition::Diverging(end) => FetchedLog::Diverging(end),
            FetchPosition::Valid => {
                if let Some(replica) = request.replica {
                    leader.on_fetch(replica, request.offset, cx.log, cx.now);
                }
                match cx.log.stored().locate(request.offset, request.max_bytes.clamp(1, FETCH_BYTES_MAX)) {
                    BatchLocation::Memory(batches) => FetchedLog::Batches(batches),
                    BatchLocation::File(reader) => {
                        self.read(fetch.id, reader, cx.out);
                        return None;
                    }
                    BatchLocation::Nowhere
                        if cx.now.monotonic < fetch.deadline && !fetch.has_new_high_watermark(cx.log) =>
                    {
                        self.waiting.push(fetch);
                        return None;
                    }
                    BatchLocation::Nowhere => FetchedLog::Batches(Vec::new()),
                }
            }
        };
        Some(answer_fetch(fetch.id, found, cx.log))
    }

    fn read(&mut self, id: IncomingRequestId, reader: BatchReader, out: &mut Outbox) {
        self.reading.insert(out.read(reader.next_piece()), PendingRead::Log { id, reader });
    }

    /// Takes the result of a read. Returns the answer, unless the next piece has to be read first.
    pub(crate) fn on_read(
        &mut self,
        ticket: Ticket,
        result: Result<Bytes, DiskFailed>,
        cx: &mut Context,
    ) -> Option<Answer> {
        // The request may have been refused meanwhile.
        match self.reading.remove(&ticket)? {
            PendingRead::Snapshot { id, snapshot, size, position } => Some(match result {
                Ok(bytes) if !bytes.is_empty() => {
                    let body = FetchSnapshotReply { id: snapshot, size, position, bytes };
                    Answer { id, refusal: None, body: ReplyBody::FetchSnapshot(body) }
                }
                // A later snapshot has replaced this one.
                _ if cx.log.stored().snapshot(snapshot).is_none() => {
                    refuse_snapshot(id, snapshot, QuorumError::SnapshotNotFound)
                }
                _ => refuse_snapshot(id, snapshot, QuorumError::Storage),
            }),
            PendingRead::Log { id, reader } if !cx.log.stored().is_valid(&reader) => {
                Some(answer_fetch(id, FetchedLog::Batches(Vec::new()), cx.log))
            }
            PendingRead::Log { id, mut reader } => {
                match result.map_err(|error| error.to_string()).and_then(|bytes| reader.absorb(&bytes)) {
                    Ok(batches) if batches.is_empty() => {
                        self.read(id, reader, cx.out);
                        None
                    }
                    Ok(batches) => Some(answer_fetch(id, FetchedLog::Batches(batches), cx.log)),
                    Err(_) => Some(refuse_fetch(id, QuorumError::Storage)),
                }
            }
        }
    }

    /// Refuses all requests, because this replica no longer leads.
    pub(crate) fn refuse_all(&mut self) -> Vec<Answer> {
        let refusal = QuorumError::NotLeaderOrFollower;
        let waiting = self.waiting.drain(..).map(|fetch| refuse_fetch(fetch.id, refusal));
        let reading = std::mem::take(&mut self.reading).into_values().map(|read| match read {
            PendingRead::Log { id, .. } => refuse_fetch(id, refusal),
            PendingRead::Snapshot { id, snapshot, .. } => refuse_snapshot(id, snapshot, refusal),
        });
        waiting.chain(reading).collect()
    }
}

fn answer_fetch(id: IncomingRequestId, found: FetchedLog, log: &ReplicatedLog) -> Answer {
    let (high_watermark, log_start) = (log.high_watermark(), Some(log.stored().start()));
    Answer { id, refusal: None, body: ReplyBody::Fetch(FetchReply { high_watermark, log_start, found }) }
}

pub(crate) fn refuse_fetch(id: IncomingRequestId, refusal: QuorumError) -> Answer {
    let body = FetchReply { high_watermark: None, log_start: None, found: FetchedLog::Batches(Vec::new()) };
    Answer { id, refusal: Some(refusal), body: ReplyBody::Fetch(body) }
}

pub(crate) fn refuse_snapshot(id: IncomingRequestId, snapshot: SnapshotId, refusal: QuorumError) -> Answer {
    let body = FetchSnapshotReply { id: snapshot, size: 0, position: 0, bytes: Bytes::new() };
    Answer { id, refusal: Some(refusal), body: ReplyBody::FetchSnapshot(body) }
}
