//! What a follower knows of its leader: whether it answers, and the snapshot that comes from it.

use crate::config::{FETCH_BYTES_MAX, FETCH_WAIT_MAX, Timing};
use crate::context::Context;
use crate::event::QuorumFault;
use crate::ids::{ReplicaKey, SnapshotId, VoterEndpoint};
use crate::message::{FetchReply, FetchRequest, FetchSnapshotReply, FetchSnapshotRequest, FetchedLog, QuorumRequest};
use crate::outbox::{JobPurpose, Outbox};
use crate::peers::RequestPurpose;
use crate::replicated_log::ReplicatedLog;
use crate::storage::disk::{DiskLane, FileName, Step};
use crate::storage::snapshot_file::{self, SnapshotHeader};
use base::{LeaderEpoch, Monotonic, NodeId, Now, Offset};
use std::time::Duration;

/// A snapshot that the follower fetches in pieces, into a file with the suffix `.part`.
#[derive(Debug)]
struct Download {
    id: SnapshotId,
    received: u64,
    /// Known from the first piece on, like the header.
    size: Option<u64>,
    header: Option<SnapshotHeader>,
}

impl Download {
    fn is_complete(&self) -> bool {
        self.size == Some(self.received)
    }
}

#[derive(Debug)]
pub(crate) struct Follower {
    leader: NodeId,
    endpoints: Vec<VoterEndpoint>,
    timing: Timing,
    /// If the leader has not answered until then, a voter starts an election.
    leader_deadline: Monotonic,
    /// The leader has answered at least one fetch, and has not resigned.
    has_fetched: bool,
    /// A response that the leader sent before may still arrive on another connection.
    leader_has_resigned: bool,
    /// A fetch is on its way.
    is_fetching: bool,
    next_fetch: Monotonic,
    /// The high watermark in the last answer.
    leader_high_watermark: Option<Offset>,
    download: Option<Download>,
}

impl Follower {
    pub(crate) fn new(leader: NodeId, endpoints: Vec<VoterEndpoint>, timing: &Timing, now: Now) -> Follower {
        Follower {
            leader,
            endpoints,
            timing: *timing,
            leader_deadline: now.monotonic + timing.fetch_timeout,
            has_fetched: false,
            leader_has_resigned: false,
            is_fetching: false,
            next_fetch: now.monotonic,
            leader_high_watermark: None,
            download: None,
        }
    }

    /// Follows the leader that the files name. That node may have stopped, too.
    pub(crate) fn after_start(leader: NodeId, endpoints: Vec<VoterEndpoint>, timing: &Timing, now: Now) -> Follower {
        let leader_deadline = now.monotonic + timing.first_election_wait.unwrap_or(timing.fetch_timeout);
        Follower { leader_deadline, ..Follower::new(leader, endpoints, timing, now) }
    }

    pub(crate) fn leader(&self) -> (NodeId, &[VoterEndpoint]) {
        (self.leader, &self.endpoints)
    }

    pub(crate) fn set_leader_endpoints(&mut self, endpoints: Vec<VoterEndpoint>) {
        self.endpoints = endpoints;
    }

    pub(crate) fn has_fetched(&self) -> bool {
        self.has_fetched
    }

    pub(crate) fn is_leader_late(&self, now: Now) -> bool {
        now.monotonic >= self.leader_deadline
    }

    /// The leader has resigned: a voter starts an election after `backoff`.
    pub(crate) fn on_leader_resigned(&mut self, backoff: Duration, now: Now) {
        self.leader_deadline = self.leader_deadline.min(now.monotonic + backoff);
        self.leader_has_resigned = true;
        self.has_fetched = false;
    }

    /// The leader seems to be gone: a voter grants pre-votes, and asks for them after `backoff`. An answer undoes that.
    pub(crate) fn on_leader_suspected(&mut self, backoff: Duration, now: Now) {
        self.leader_deadline = self.leader_deadline.min(now.monotonic + backoff);
        self.has_fetched = false;
    }

    /// Whether the next fetch may be sent. A fetch tells the leader that everything before its offset is on disk here.
    /// So it waits until the log is written.
    pub(crate) fn may_fetch(&self, log: &ReplicatedLog, now: Now) -> bool {
        self.is_idle(log) && now.monotonic >= self.next_fetch
    }

    fn is_idle(&self, log: &ReplicatedLog) -> bool {
        let is_storing_snapshot = self.download.as_ref().is_some_and(Download::is_complete);
        !self.is_fetching && !log.is_writing() && !is_storing_snapshot
    }

    /// When the follower has to act next. Only a voter starts an election.
    pub(crate) fn next_deadline(&self, log: &ReplicatedLog, is_voter: bool) -> Option<Monotonic> {
        let fetch = self.is_idle(log).then_some(self.next_fetch);
        let election = is_voter.then_some(self.leader_deadline);
        [fetch, election].into_iter().flatten().min()
    }

    pub(crate) fn on_fetch_sent(&mut self) {
        self.is_fetching = true;
    }

    pub(crate) fn on_fetch_failed(&mut self, now: Now) {
        self.is_fetching = false;
        self.next_fetch = now.monotonic + self.timing.retry_backoff;
        // An observer may be a voter in the logs of others. They need its pre-vote when the leader is gone.
        self.has_fetched &= !self.is_leader_late(now);
    }

    fn on_leader_answered(&mut self, now: Now) {
        self.is_fetching = false;
        if !self.leader_has_resigned {
            self.leader_deadline = now.monotonic + self.timing.fetch_timeout;
            self.has_fetched = true;
        }
    }

    /// Appends what the leader has sent, cuts off what the leader does not have, or begins to fetch a snapshot.
    pub(crate) fn on_fetched(&mut self, reply: FetchReply, cx: &mut Context) {
        self.on_leader_answered(cx.now);
        match reply.found {
            FetchedLog::Batches(batches) => {
                self.leader_high_watermark = reply.high_watermark.or(self.leader_high_watermark);
                if batches.is_empty() {
                    self.advance_high_watermark(cx.log);
                } else {
                    cx.log.append_fetched(batches, cx.out);
                }
            }
            FetchedLog::Diverging(end) => cx.log.cut_to(end, cx.out),
            // The disk still completes a snapshot of the last leader, perhaps one with the same id. So this replica
            // fetches again later.
            FetchedLog::Snapshot(_) if cx.out.is_completing_fetched_snapshot() => self.on_fetch_failed(cx.now),
            FetchedLog::Snapshot(id) => {
                let stored = cx.log.stored();
                if stored.snapshot(id).is_none() && id.offset > stored.start() {
                    self.download = Some(Download { id, received: 0, size: None, header: None });
                    let steps = vec![Step::Create(FileName::PartialSnapshot(id))];
                    cx.out.run(DiskLane::Snapshots, steps, JobPurpose::Other);
                }
            }
        }
    }

    /// Commits what the leader has committed, as far as it is on disk here.
    pub(crate) fn advance_high_watermark(&self, log: &mut ReplicatedLog) {
        if let Some(high_watermark) = self.leader_high_watermark {
            log.commit_to(high_watermark.min(log.durable()));
        }
    }

    /// The request for the next piece of the snapshot, or else for the next part of the log.
    pub(crate) fn next_request(
        &self,
        local: ReplicaKey,
        epoch: LeaderEpoch,
        log: &ReplicatedLog,
    ) -> (QuorumRequest, RequestPurpose) {
        let Some(download) = &self.download else {
            let mut request = fetch_request(local, epoch, log);
            // The response of an idle leader has to come well before this replica gives up on it.
            let patience = self.timing.fetch_timeout.min(self.timing.request_timeout);
            request.wait_ms = FETCH_WAIT_MAX.min(patience / 2).as_millis() as u32;
            return (QuorumRequest::Fetch(request), RequestPurpose::Fetch);
        };
        let request = FetchSnapshotRequest {
            replica: Some(local),
            epoch,
            id: download.id,
            position: download.received,
            max_bytes: FETCH_BYTES_MAX,
        };
        (QuorumRequest::FetchSnapshot(request), RequestPurpose::FetchSnapshot)
    }

    /// Stores a piece of the snapshot. The last piece also completes the file.
    pub(crate) fn on_piece(&mut self, piece: FetchSnapshotReply, out: &mut Outbox, now: Now) {
        self.on_leader_answered(now);
        let Some(download) = &mut self.download else { return };
        let end = piece.position.saturating_add(piece.bytes.len() as u64);
        let is_next = piece.id == download.id && piece.position == download.received;
        if !is_next || piece.bytes.is_empty() || end > piece.size {
            return self.on_fetch_failed(now);
        }
        if piece.position == 0 {
            // The first piece holds the whole first batch.
            download.header = SnapshotHeader::decode(&piece.bytes).ok();
            if download.header.is_none() {
                return out.fail(QuorumFault::BadReplication(format!("snapshot {} has no header", piece.id)));
            }
        }
        download.received = end;
        download.size = Some(piece.size);
        let file = FileName::PartialSnapshot(piece.id);
        let mut steps = vec![Step::Write { file, position: piece.position, bytes: piece.bytes }];
        let mut purpose = JobPurpose::Other;
        if download.is_complete() {
            snapshot_file::complete(piece.id, &mut steps);
            purpose = JobPurpose::SnapshotFetched(piece.id);
        }
        out.run(DiskLane::Snapshots, steps, purpose);
    }

    /// Ends the download of a snapshot that is durable now. Returns its size and header, or `None` if another leader
    /// sent it.
    pub(crate) fn finish_download(&mut self, id: SnapshotId) -> Option<(u64, SnapshotHeader)> {
        let download = self.download.take_if(|download| download.id == id)?;
        Some((download.received, download.header?))
    }

    /// Gives up the snapshot that is being fetched, if there is one.
    pub(crate) fn abandon_download(&mut self, out: &mut Outbox) {
        if let Some(download) = self.download.take() {
            out.run(DiskLane::Snapshots, vec![Step::Remove(FileName::PartialSnapshot(download.id))], JobPurpose::Other);
        }
    }
}

/// A request for the records after the end of this replica's log.
pub(crate) fn fetch_request(local: ReplicaKey, epoch: LeaderEpoch, log: &ReplicatedLog) -> FetchRequest {
    let end = log.end();
    FetchRequest {
        // A replica that knows no voters may have the id of a static voter. The leader must not count it as that one.
        replica: (!log.voters().is_empty()).then_some(local),
        epoch,
        offset: end.offset,
        last_epoch: end.epoch,
        wait_ms: FETCH_WAIT_MAX.as_millis() as u32,
        max_bytes: FETCH_BYTES_MAX,
        high_watermark: log.high_watermark(),
    }
}
