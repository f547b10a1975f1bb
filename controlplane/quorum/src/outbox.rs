//! Collects what the quorum has to do, until `Quorum::poll` returns it. Also knows the disk jobs that have not ended.
//!
//! A message must not leave before the vote or the epoch that it states is on disk. So messages wait here while
//! `quorum-state` is being written.

use crate::event::{Delivery, DiskFailed, QuorumFault, QuorumOutputs, SentRequest};
use crate::ids::SnapshotId;
use crate::message::{IncomingRequestId, Reply};
use crate::storage::disk::{DiskJob, DiskLane, DiskRead, FileName, Step, Ticket};
use std::collections::VecDeque;

/// What a disk job is for. This decides what happens when the job ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JobPurpose {
    /// Writes and syncs the log.
    LogWrite,
    /// Stores epoch, leader and vote in `quorum-state`.
    ElectionState,
    /// Writes a snapshot of this node's own state.
    SnapshotWritten(SnapshotId),
    /// Completes a snapshot that came from the leader.
    SnapshotFetched(SnapshotId),
    /// Nothing has to happen when the job ends.
    Other,
}

#[derive(Debug)]
enum Message {
    Request(SentRequest),
    Reply(IncomingRequestId, Reply),
}

#[derive(Debug, Default)]
pub(crate) struct Outbox {
    outputs: QuorumOutputs,
    jobs_issued: u64,
    reads_issued: u64,
    /// Jobs of each lane that have not ended, oldest first.
    log_jobs: VecDeque<(Ticket, JobPurpose)>,
    snapshot_jobs: VecDeque<(Ticket, JobPurpose)>,
    /// The latest write of `quorum-state`, and the latest one that has ended.
    election_write: Ticket,
    election_written: Ticket,
    /// Messages, each with the write of `quorum-state` that it waits for.
    messages: VecDeque<(Ticket, Message)>,
    has_failed: bool,
}

impl Outbox {
    /// Issues a disk job, unless there is nothing to do.
    pub(crate) fn run(&mut self, lane: DiskLane, steps: Vec<Step>, purpose: JobPurpose) {
        if steps.is_empty() {
            return;
        }
        self.jobs_issued += 1;
        let ticket = Ticket(self.jobs_issued);
        match lane {
            DiskLane::Log => self.log_jobs.push_back((ticket, purpose)),
            DiskLane::Snapshots => self.snapshot_jobs.push_back((ticket, purpose)),
        }
        if purpose == JobPurpose::ElectionState {
            self.election_write = ticket;
        }
        self.outputs.jobs.push(DiskJob { ticket, lane, steps });
    }

    /// Removes a job that has ended, and returns its purpose. If the job failed, the node has to stop.
    pub(crate) fn finish_job(&mut self, ticket: Ticket, result: Result<(), DiskFailed>) -> Option<JobPurpose> {
        let is_log = self.log_jobs.front().is_some_and(|(first, _)| *first == ticket);
        let jobs = if is_log { &mut self.log_jobs } else { &mut self.snapshot_jobs };
        let (first, purpose) = jobs.pop_front().expect("the job was issued");
        assert_eq!(first, ticket, "the jobs of a lane end in order");
        if let Err(error) = result {
            self.fail(QuorumFault::Disk(error));
            return None;
        }
        if purpose == JobPurpose::ElectionState {
            self.election_written = ticket;
        }
        Some(purpose)
    }

    pub(crate) fn read(&mut self, (file, position, length): (FileName, u64, u32)) -> Ticket {
        self.reads_issued += 1;
        let ticket = Ticket(self.reads_issued);
        self.outputs.reads.push(DiskRead { ticket, file, position, length });
        ticket
    }

    pub(crate) fn send(&mut self, request: SentRequest) {
        self.messages.push_back((self.election_write, Message::Request(request)));
    }

    pub(crate) fn reply(&mut self, id: IncomingRequestId, reply: Reply) {
        self.messages.push_back((self.election_write, Message::Reply(id, reply)));
    }

    pub(crate) fn deliver(&mut self, delivery: Delivery) {
        self.outputs.deliveries.push(delivery);
    }

    /// Reports the first fault. All other outputs are dropped.
    pub(crate) fn fail(&mut self, fault: QuorumFault) {
        if !self.has_failed {
            self.has_failed = true;
            self.outputs.fault = Some(fault);
        }
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.has_failed
    }

    /// Whether the latest epoch, leader and vote are on disk.
    pub(crate) fn election_is_stored(&self) -> bool {
        self.election_write == self.election_written
    }

    /// Whether a snapshot from a leader is still being completed.
    pub(crate) fn is_completing_fetched_snapshot(&self) -> bool {
        self.snapshot_jobs.iter().any(|(_, purpose)| matches!(purpose, JobPurpose::SnapshotFetched(_)))
    }

    /// Whether all jobs have ended.
    pub(crate) fn is_idle(&self) -> bool {
        self.log_jobs.is_empty() && self.snapshot_jobs.is_empty()
    }

    /// Everything that can be done now. Messages whose write has not ended stay.
    pub(crate) fn take(&mut self) -> QuorumOutputs {
        let written = self.election_written;
        while let Some((_, message)) = self.messages.pop_front_if(|(write, _)| *write <= written) {
            match message {
                Message::Request(request) => self.outputs.requests.push(request),
                Message::Reply(id, reply) => self.outputs.replies.push((id, reply)),
            }
        }
        let outputs = std::mem::take(&mut self.outputs);
        if self.has_failed {
            return QuorumOutputs { fault: outputs.fault, ..QuorumOutputs::default() };
        }
        outputs
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::ReplyBody;
    use base::LeaderEpoch;

    fn reply(epoch: i32) -> Reply {
        let epoch = LeaderEpoch(epoch);
        Reply { refusal: None, epoch, leader: None, leader_endpoints: Vec::new(), body: ReplyBody::BeginEpoch }
    }

    #[test]
    fn a_message_waits_for_the_latest_election_write_before_it() {
        let mut outbox = Outbox::default();
        outbox.reply(IncomingRequestId(1), reply(1));
        outbox.run(DiskLane::Log, vec![Step::CreateFolder], JobPurpose::ElectionState);
        outbox.reply(IncomingRequestId(2), reply(2));
        outbox.run(DiskLane::Log, vec![Step::CreateFolder], JobPurpose::LogWrite);
        outbox.run(DiskLane::Log, vec![Step::CreateFolder], JobPurpose::ElectionState);
        outbox.reply(IncomingRequestId(3), reply(3));
        let outputs = outbox.take();
        assert_eq!((outputs.jobs.len(), outputs.replies), (3, vec![(IncomingRequestId(1), reply(1))]));
        assert_eq!(outbox.finish_job(Ticket(1), Ok(())), Some(JobPurpose::ElectionState));
        assert_eq!(outbox.take().replies, [(IncomingRequestId(2), reply(2))]);
        assert!(!outbox.election_is_stored());
        assert_eq!(outbox.finish_job(Ticket(2), Ok(())), Some(JobPurpose::LogWrite));
        assert_eq!(outbox.take().replies, []);
        outbox.finish_job(Ticket(3), Ok(()));
        assert_eq!(outbox.take().replies, [(IncomingRequestId(3), reply(3))]);
        assert!(outbox.election_is_stored() && outbox.is_idle());
    }

    #[test]
    fn a_failed_job_leaves_no_output_but_the_fault() {
        let mut outbox = Outbox::default();
        outbox.run(DiskLane::Snapshots, Vec::new(), JobPurpose::Other);
        assert!(outbox.is_idle(), "a job without steps is not issued");
        outbox.run(DiskLane::Snapshots, vec![Step::CreateFolder], JobPurpose::Other);
        outbox.take();
        outbox.reply(IncomingRequestId(1), reply(1));
        assert_eq!(outbox.finish_job(Ticket(1), Err(DiskFailed("no space".into()))), None);
        let outputs = outbox.take();
        assert_eq!(outputs.fault, Some(QuorumFault::Disk(DiskFailed("no space".into()))));
        assert!(outputs.replies.is_empty());
        outbox.fail(QuorumFault::Unreadable("again".into()));
        assert_eq!(outbox.take().fault, None, "only the first fault is reported");
    }
}
