//! This replica's copy of the metadata log: the stored batches, the voters that its records name, and how far it is on
//! disk and committed.

use crate::config::SnapshotPolicy;
use crate::event::QuorumFault;
use crate::ids::{OffsetAndEpoch, SnapshotId, VoterSet};
use crate::log::{FetchPosition, SnapshotInfo, StoredLog};
use crate::outbox::{JobPurpose, Outbox};
use crate::records::{self, BatchInfo, ControlRecord};
use crate::roles::append_queue::{AppendQueue, QuorumAppendError};
use crate::storage::disk::{DiskLane, Step};
use crate::storage::snapshot_file::SnapshotHeader;
use crate::voters::history::VoterHistory;
use base::{LeaderEpoch, Now, Offset};
use bytes::Bytes;

#[derive(Debug)]
pub(crate) struct ReplicatedLog {
    stored: StoredLog,
    voters: VoterHistory,
    queue: AppendQueue,
    /// The end of the log that is being written and synced. Only one write is on its way at a time.
    writing: Option<Offset>,
    /// The end of the log that is known to be on this replica's disk.
    durable: Offset,
    /// The end of the log that a majority of the voters has on disk. Unknown until the leader of the epoch knows it.
    high_watermark: Option<Offset>,
}

impl ReplicatedLog {
    /// A log that was loaded from disk. `repairs` are the steps that complete it. The process before may have written
    /// the log without syncing it, so nothing counts as durable until it is synced here.
    pub(crate) fn new(stored: StoredLog, voters: VoterHistory, repairs: Vec<Step>, out: &mut Outbox) -> ReplicatedLog {
        let durable = stored.start();
        let queue = AppendQueue::default();
        let mut log = ReplicatedLog { stored, voters, queue, writing: None, durable, high_watermark: None };
        log.sync(repairs, out);
        log
    }

    /// Segments and snapshots, to read from.
    pub(crate) fn stored(&self) -> &StoredLog {
        &self.stored
    }

    pub(crate) fn end(&self) -> OffsetAndEpoch {
        self.stored.end()
    }

    /// The offset after the last accepted record, which may still wait for the disk.
    pub(crate) fn next_offset(&self) -> Offset {
        self.stored.end().offset.plus(self.queue.len())
    }

    /// The voters that the log names at its end.
    pub(crate) fn voters(&self) -> &VoterSet {
        &self.voters.latest().voters
    }

    pub(crate) fn voter_history(&self) -> &VoterHistory {
        &self.voters
    }

    pub(crate) fn durable(&self) -> Offset {
        self.durable
    }

    pub(crate) fn high_watermark(&self) -> Option<Offset> {
        self.high_watermark
    }

    pub(crate) fn is_writing(&self) -> bool {
        self.writing.is_some()
    }

    /// Raises the high watermark. It never falls: a lower value, which is normal after a change of voters, has no
    /// effect.
    pub(crate) fn commit_to(&mut self, end: Offset) {
        self.high_watermark = self.high_watermark.max(Some(end));
    }

    /// Accepts records of the leader. Returns the offset that the last one will have.
    pub(crate) fn append(&mut self, records: Vec<Bytes>, now: Now) -> Result<Offset, QuorumAppendError> {
        self.queue.push(records, now.wall)?;
        Ok(self.stored.end().offset.plus(self.queue.len() - 1))
    }

    pub(crate) fn append_controls(&mut self, records: Vec<ControlRecord>, now: Now) {
        self.queue.push_controls(records, now.wall);
    }

    /// Drops accepted records that are not in the log yet, because this replica no longer leads.
    pub(crate) fn discard_queue(&mut self) {
        self.queue.clear();
    }

    /// Writes and syncs all accepted records, unless an earlier write is on its way.
    pub(crate) fn flush(&mut self, epoch: LeaderEpoch, out: &mut Outbox) {
        if self.is_writing() || self.queue.is_empty() {
            return;
        }
        let mut steps = Vec::new();
        while let Some(bytes) = self.queue.pop(self.stored.end().offset, epoch) {
            let info = records::info(&bytes).expect("a batch that was just built");
            self.append_batch(info, bytes, &mut steps).expect("a batch that was just built");
        }
        self.sync(steps, out);
    }

    /// Appends batches from the leader. Invalid ones are a fault, because nothing could be appended after them.
    pub(crate) fn append_fetched(&mut self, batches: Vec<Bytes>, out: &mut Outbox) {
        let mut steps = Vec::new();
        for bytes in batches {
            let end = self.stored.end();
            let appended = match records::check(&bytes) {
                Ok(info) if info.base == end.offset && info.epoch >= end.epoch => {
                    self.append_batch(info, bytes, &mut steps)
                }
                Ok(info) => Err(format!("offset {} of epoch {} after {end}", info.base, info.epoch)),
                Err(error) => Err(error),
            };
            if let Err(error) = appended {
                return out.fail(QuorumFault::BadReplication(error));
            }
        }
        self.sync(steps, out);
    }

    fn append_batch(&mut self, info: BatchInfo, bytes: Bytes, steps: &mut Vec<Step>) -> Result<(), String> {
        for (offset, control) in records::controls(&bytes)? {
            self.voters.apply(offset, &control);
        }
        self.stored.append(info, bytes, steps);
        Ok(())
    }

    fn sync(&mut self, mut steps: Vec<Step>, out: &mut Outbox) {
        self.stored.sync_active(&mut steps);
        self.writing = Some(self.stored.end().offset);
        out.run(DiskLane::Log, steps, JobPurpose::LogWrite);
    }

    /// The write that was on its way has ended.
    pub(crate) fn on_written(&mut self) {
        if let Some(end) = self.writing.take() {
            self.durable = self.durable.max(end);
        }
    }

    /// Notes that this replica leads an epoch that starts at the end of the log.
    pub(crate) fn start_epoch(&mut self, epoch: LeaderEpoch, out: &mut Outbox) {
        let mut steps = Vec::new();
        self.stored.start_epoch(epoch, self.stored.end().offset, &mut steps);
        out.run(DiskLane::Log, steps, JobPurpose::Other);
    }

    /// Cuts off what the leader does not have. `leader_end` is the end of an epoch in the leader's log. If this log
    /// does not have that epoch, the cut is at the end of the next lower one.
    pub(crate) fn cut_to(&mut self, leader_end: OffsetAndEpoch, out: &mut Outbox) {
        let own = self.stored.end_of_epoch(leader_end.epoch);
        let target = if own.epoch == leader_end.epoch { own.offset.min(leader_end.offset) } else { own.offset };
        if target >= self.stored.end().offset {
            return;
        }
        let high_watermark = self.high_watermark.unwrap_or(self.stored.start());
        let mut steps = Vec::new();
        if target < high_watermark || !self.stored.truncate_to(target, &mut steps) {
            return out.fail(QuorumFault::CutBelowWatermark { asked: target, high_watermark });
        }
        self.voters.truncate_to(target);
        self.durable = self.durable.min(target);
        self.sync(steps, out);
    }

    /// Replaces the log by a snapshot of the leader, which is durable.
    pub(crate) fn restart_at(&mut self, id: SnapshotId, size: u64, header: &SnapshotHeader, out: &mut Outbox) {
        let mut steps = Vec::new();
        self.stored.add_snapshot(id, SnapshotInfo { size, last_time: header.last_time });
        self.stored.restart_at(id, &mut steps);
        self.voters.restart_at(id, &header.controls);
        self.durable = id.offset;
        self.commit_to(id.offset);
        self.sync(steps, out);
    }

    /// Whether `id` can be the end of a committed batch. Batches that are only on disk are not checked.
    pub(crate) fn may_be_committed(&self, id: SnapshotId) -> bool {
        self.high_watermark.is_some_and(|high_watermark| id.offset <= high_watermark)
            && self.stored.may_end_batch(id.offset)
            && self.stored.validate(id.offset, id.epoch) == FetchPosition::Valid
    }

    /// Adds a durable snapshot of this node's own state.
    pub(crate) fn add_snapshot(&mut self, id: SnapshotId, info: SnapshotInfo, steps: &mut Vec<Step>) {
        self.stored.add_snapshot(id, info);
        self.stored.roll_at_snapshot(steps);
    }

    /// Removes the oldest snapshots, and the log before the next one, while they are too old or take too much space.
    /// Keeps what is not yet `delivered` to the state machines.
    pub(crate) fn apply_retention(
        &mut self,
        policy: &SnapshotPolicy,
        delivered: Option<Offset>,
        now: Now,
        steps: &mut Vec<Step>,
    ) {
        while let Some((oldest, next)) = self.stored.two_oldest_snapshots() {
            let last_time = self.stored.snapshot(oldest).expect("the log has this snapshot").last_time;
            let age = u128::try_from(now.wall.0.saturating_sub(last_time.0)).unwrap_or(0);
            let is_due = self.stored.size() > policy.retention_bytes || age > policy.retention.as_millis();
            if !is_due || delivered.is_none_or(|delivered| delivered < next.offset) {
                return;
            }
            self.stored.drop_before(next, steps);
            self.voters.drop_before(self.stored.start());
        }
    }

    /// Frees the memory of batches that are delivered, committed and durable.
    pub(crate) fn shed_tail(&mut self, delivered: Option<Offset>) {
        if let (Some(delivered), Some(high_watermark)) = (delivered, self.high_watermark) {
            self.stored.shed_tail(delivered.min(high_watermark).min(self.durable));
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::config::LogLimits;
    use crate::ids::{KRaftVersionRange, ReplicaKey, Voter};
    use base::{NodeId, WallMillis};

    pub(crate) fn key(id: i32) -> ReplicaKey {
        ReplicaKey { id: NodeId(id), directory: None }
    }

    /// An empty log on disk, whose voters are the nodes 1 to `voters`.
    pub(crate) fn empty_log(voters: i32, out: &mut Outbox) -> ReplicatedLog {
        let voter = |id| Voter { key: key(id), endpoints: Vec::new(), versions: KRaftVersionRange::OURS };
        let mut stored = StoredLog::new(Offset::ZERO, Default::default(), LogLimits::default());
        stored.create_segment(Offset::ZERO, &mut Vec::new());
        let voters = VoterHistory::new(VoterSet::new((1..=voters).map(voter)));
        let mut log = ReplicatedLog::new(stored, voters, Vec::new(), out);
        log.on_written();
        log
    }

    pub(crate) fn append(log: &mut ReplicatedLog, epoch: i32, out: &mut Outbox) -> Offset {
        let last = log.append(vec![Bytes::from_static(b"record")], Now::default()).unwrap();
        log.flush(LeaderEpoch(epoch), out);
        last
    }

    #[test]
    fn records_are_durable_when_their_write_has_ended() {
        let mut out = Outbox::default();
        let mut log = empty_log(1, &mut out);
        assert_eq!(append(&mut log, 1, &mut out), Offset(0));
        assert_eq!(append(&mut log, 1, &mut out), Offset(1), "the second record waits for the first write");
        assert_eq!((log.end().offset, log.durable()), (Offset(1), Offset(0)));
        log.on_written();
        log.flush(LeaderEpoch(1), &mut out);
        assert_eq!((log.end().offset, log.durable()), (Offset(2), Offset(1)));
        log.on_written();
        assert_eq!(log.durable(), Offset(2));
    }

    #[test]
    fn a_cut_removes_uncommitted_records_and_their_voters() {
        let mut out = Outbox::default();
        let mut log = empty_log(3, &mut out);
        append(&mut log, 1, &mut out);
        log.on_written();
        log.commit_to(Offset(1));
        log.append_controls(vec![ControlRecord::Voters(VoterSet::default())], Now::default());
        log.flush(LeaderEpoch(2), &mut out);
        log.on_written();
        assert!(log.voters().is_empty());
        log.cut_to(OffsetAndEpoch { offset: Offset(1), epoch: LeaderEpoch(1) }, &mut out);
        assert_eq!((log.end().offset, log.durable(), log.voters().len()), (Offset(1), Offset(1), 3));
        assert!(!out.has_failed());
        log.cut_to(OffsetAndEpoch { offset: Offset(0), epoch: LeaderEpoch(1) }, &mut out);
        assert!(out.has_failed(), "a committed record is never cut");
    }

    #[test]
    fn an_invalid_batch_from_the_leader_is_a_fault() {
        let mut out = Outbox::default();
        let mut log = empty_log(3, &mut out);
        let gap = records::build(Offset(5), LeaderEpoch(1), WallMillis(0), &[Bytes::from_static(b"record")]);
        log.append_fetched(vec![gap], &mut out);
        assert!(matches!(out.take().fault, Some(QuorumFault::BadReplication(_))));
    }
}
