//! One replica of the metadata log. It hands each event to the component that has to know, and collects what the caller
//! has to do.

use crate::commit_feed::CommitFeed;
use crate::config::Config;
use crate::context::Context;
use crate::event::{DiskFailed, QuorumEvent, QuorumOutputs};
use crate::ids::{OffsetAndEpoch, ReplicaKey, SnapshotId, Voter, VoterEndpoint, VoterSet};
use crate::message::QuorumDescription;
use crate::outbox::{JobPurpose, Outbox};
use crate::participant::Participant;
use crate::replicated_log::ReplicatedLog;
use crate::roles::append_queue::QuorumAppendError;
use crate::roles::role::StateName;
use crate::snapshot_writer::{SnapshotError, SnapshotWriter};
use crate::storage::disk::{DirectoryReader, Ticket};
use crate::storage::load::{LoadReport, QuorumLoadError, load_directory};
use crate::storage::snapshot_file::SnapshotFile;
use crate::voters::changes::{VoterChange, VoterChangeError};
use base::{LeaderEpoch, Monotonic, NodeId, Now, Offset, Random, WallMillis};
use bytes::Bytes;

#[derive(Debug)]
pub struct Quorum {
    log: ReplicatedLog,
    participant: Participant,
    feed: CommitFeed,
    snapshots: SnapshotWriter,
    out: Outbox,
    bootstrap: Vec<Bytes>,
}

impl Quorum {
    /// Loads a formatted directory. The first outputs, which `poll` returns, repair what a crash has left incomplete.
    pub fn load(
        config: Config,
        source: &dyn DirectoryReader,
        now: Now,
        random: Random,
    ) -> Result<(Quorum, LoadReport), QuorumLoadError> {
        let loaded = load_directory(&config, source)?;
        let mut out = Outbox::default();
        let mut log = ReplicatedLog::new(loaded.log, loaded.voters, loaded.repairs, &mut out);
        let snapshots = SnapshotWriter::new(config.snapshots, now);
        let mut cx = Context { log: &mut log, out: &mut out, now };
        let participant = Participant::new(config, loaded.election, random, &mut cx);
        let quorum =
            Quorum { log, participant, feed: CommitFeed::default(), snapshots, out, bootstrap: loaded.bootstrap };
        Ok((quorum, loaded.report))
    }

    /// Takes an event, and returns what the caller has to do.
    pub fn handle(&mut self, event: QuorumEvent, now: Now) -> QuorumOutputs {
        if !self.out.has_failed() {
            let cx = &mut Context { log: &mut self.log, out: &mut self.out, now };
            match event {
                QuorumEvent::DiskDone { ticket, result } => self.on_disk_done(ticket, result, now),
                QuorumEvent::ReadDone { ticket, result } if self.feed.is_reading(ticket) => {
                    self.feed.on_read(result, cx.log, cx.out);
                }
                QuorumEvent::ReadDone { ticket, result } => self.participant.on_read(ticket, result, cx),
                QuorumEvent::IncomingRequest { id, request } => self.participant.on_request(id, request, cx),
                QuorumEvent::Reply { id, reply } => self.participant.on_reply(id, reply, cx),
                QuorumEvent::NoReply { id } => self.participant.on_no_reply(id, cx),
                QuorumEvent::LeaderSuspected { leader } => self.participant.on_leader_suspected(leader, cx),
                QuorumEvent::Resign => self.participant.resign(cx),
                QuorumEvent::Stop => self.participant.on_stop(cx),
            }
        }
        self.poll(now)
    }

    fn on_disk_done(&mut self, ticket: Ticket, result: Result<(), DiskFailed>, now: Now) {
        let purpose = self.out.finish_job(ticket, result);
        let cx = &mut Context { log: &mut self.log, out: &mut self.out, now };
        match purpose {
            Some(JobPurpose::LogWrite) => self.participant.on_log_written(cx),
            Some(JobPurpose::ElectionState) => self.participant.count_votes(cx),
            Some(JobPurpose::SnapshotWritten(id)) => self.snapshots.on_written(id, &self.feed, cx),
            Some(JobPurpose::SnapshotFetched(id)) => self.participant.on_snapshot_fetched(id, cx),
            Some(JobPurpose::Other) | None => (),
        }
    }

    /// Does what is due, and returns what the caller has to do. Call it after `append` and at `next_deadline`; `handle`
    /// ends with it.
    pub fn poll(&mut self, now: Now) -> QuorumOutputs {
        if !self.out.has_failed() {
            let cx = &mut Context { log: &mut self.log, out: &mut self.out, now };
            self.participant.poll(cx);
            self.snapshots.poll(&self.feed, cx);
            self.feed.poll(self.participant.leadership(), cx.log, cx.out);
            cx.log.shed_tail(self.feed.delivered());
        }
        self.out.take()
    }

    /// When `poll` has to be called next if no event comes before.
    pub fn next_deadline(&self) -> Option<Monotonic> {
        let deadlines = [self.participant.next_deadline(&self.log), self.snapshots.next_deadline(&self.log)];
        if self.out.has_failed() { None } else { deadlines.into_iter().flatten().min() }
    }

    /// Appends encoded metadata records as the leader of `epoch`, all in one batch. Returns the offset of the last
    /// record. The records are committed when they are delivered. If the leadership ends before, they may be lost.
    pub fn append(&mut self, epoch: LeaderEpoch, records: Vec<Bytes>, now: Now) -> Result<Offset, QuorumAppendError> {
        assert!(!records.is_empty(), "an append has records");
        if !self.participant.may_append(epoch) || self.out.has_failed() {
            return Err(QuorumAppendError::NotLeader(epoch));
        }
        self.log.append(records, now)
    }

    /// Whether `change_voters` would succeed now.
    pub fn check_voter_change(&self, change: &VoterChange, now: Now) -> Result<(), VoterChangeError> {
        self.participant.check_voter_change(change, &self.log, now)
    }

    /// Changes the voters as the leader. The change is final when the returned offset is committed in this epoch. Its
    /// records take offsets like those of `append`.
    pub fn change_voters(&mut self, change: &VoterChange, now: Now) -> Result<Offset, VoterChangeError> {
        self.participant.change_voters(change, &mut self.log, now)
    }

    /// The offset that the next appended record gets.
    pub fn next_offset(&self) -> Offset {
        self.log.next_offset()
    }

    /// Whether the state machines should write a snapshot of their state.
    pub fn is_snapshot_due(&self, now: Now) -> bool {
        self.snapshots.is_due(&self.feed, now)
    }

    /// Begins a snapshot of the metadata as it was after a committed batch. `id` is the result of `snapshot_id` for
    /// that batch, and `last_time` is when the batch was appended. The caller adds the records, on any thread.
    pub fn begin_snapshot(
        &mut self,
        id: SnapshotId,
        last_time: WallMillis,
        now: Now,
    ) -> Result<SnapshotFile, SnapshotError> {
        self.snapshots.begin(id, last_time, &self.log, now)
    }

    /// Writes the file from `begin_snapshot`. `Delivery::SnapshotWritten` follows when it is durable.
    pub fn finish_snapshot(&mut self, file: SnapshotFile) {
        self.snapshots.finish(file, &mut self.out);
    }

    /// Whether the process may end after `QuorumEvent::Stop`. Everything appended is then on disk. A leader has told
    /// the other voters that it resigns, or has waited long enough for them.
    pub fn is_stopped(&self, now: Now) -> bool {
        self.out.has_failed() || (self.participant.is_stopped(now) && self.out.is_idle())
    }

    /// The quorum as DescribeQuorum shows it; `None` if this replica does not lead.
    pub fn describe(&self, now: Now) -> Option<QuorumDescription> {
        self.participant.describe(&self.log, now)
    }

    pub fn state(&self) -> StateName {
        self.participant.state(&self.log)
    }

    pub fn epoch(&self) -> LeaderEpoch {
        self.participant.election().epoch
    }

    /// The leader of the epoch, if known.
    pub fn leader(&self) -> Option<NodeId> {
        self.participant.election().leader
    }

    /// The leader, if it is this replica or has answered it within the fetch timeout.
    pub fn live_leader(&self, now: Now) -> Option<NodeId> {
        self.leader().filter(|_| self.participant.has_live_leader(now))
    }

    /// Where the leader listens, while this replica follows one.
    pub fn leader_endpoint(&self) -> Option<VoterEndpoint> {
        self.participant.leader_endpoint()
    }

    pub fn high_watermark(&self) -> Option<Offset> {
        self.log.high_watermark()
    }

    /// This replica leads, and the other voters have committed records that its own disk has not synced.
    pub fn is_outrun(&self) -> bool {
        self.state() == StateName::Leader && self.log.high_watermark() > Some(self.log.durable())
    }

    pub fn log_start(&self) -> Offset {
        self.log.stored().start()
    }

    pub fn log_end(&self) -> OffsetAndEpoch {
        self.log.end()
    }

    pub fn latest_snapshot(&self) -> Option<SnapshotId> {
        self.log.stored().latest_snapshot()
    }

    pub fn voters(&self) -> &VoterSet {
        self.log.voters()
    }

    pub fn kraft_version(&self) -> i16 {
        self.log.voter_history().latest().kraft_version
    }

    /// The records that formatting has left for the first controller. It appends them if the log holds no others.
    pub fn bootstrap_records(&self) -> &[Bytes] {
        &self.bootstrap
    }

    /// This replica as the voter that it is or would be.
    pub fn local_voter(&self) -> Voter {
        self.participant.local_voter()
    }

    pub fn local(&self) -> ReplicaKey {
        self.participant.local()
    }
}
