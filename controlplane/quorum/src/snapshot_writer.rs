//! Writes snapshots of this node's own state, and decides when one is due and when old ones are removed.
//!
//! A snapshot is synced and renamed before the log that it covers is deleted.

use crate::commit_feed::CommitFeed;
use crate::config::SnapshotPolicy;
use crate::context::Context;
use crate::event::Delivery;
use crate::ids::SnapshotId;
use crate::log::SnapshotInfo;
use crate::outbox::{JobPurpose, Outbox};
use crate::replicated_log::ReplicatedLog;
use crate::storage::disk::{DiskLane, FileName, Step};
use crate::storage::snapshot_file::SnapshotFile;
use base::{Monotonic, Now, WallMillis};
use std::time::Duration;

/// How often snapshots are checked for their age.
const RETENTION_CHECK_PERIOD: Duration = Duration::from_secs(60);

/// Why a snapshot cannot be written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotError {
    #[error("another snapshot is being written")]
    Busy,
    #[error("there already is a snapshot at {0} or later")]
    Superseded(SnapshotId),
    #[error("{0} is not the end of a committed batch of the metadata log")]
    NotCommitted(SnapshotId),
}

#[derive(Debug)]
pub(crate) struct SnapshotWriter {
    policy: SnapshotPolicy,
    /// The snapshot that is being encoded or written.
    writing: Option<(SnapshotId, SnapshotInfo)>,
    /// When the last snapshot was completed.
    last_at: Monotonic,
    /// `CommitFeed::delivered_bytes` at that time.
    last_delivered_bytes: u64,
    next_retention_check: Monotonic,
}

impl SnapshotWriter {
    pub(crate) fn new(policy: SnapshotPolicy, now: Now) -> SnapshotWriter {
        SnapshotWriter {
            policy,
            writing: None,
            last_at: now.monotonic,
            last_delivered_bytes: 0,
            next_retention_check: now.monotonic + RETENTION_CHECK_PERIOD,
        }
    }

    /// Whether a snapshot is due: many bytes were committed since the last one, or it is old and something was
    /// committed since.
    pub(crate) fn is_due(&self, feed: &CommitFeed, now: Now) -> bool {
        let bytes = feed.delivered_bytes() - self.last_delivered_bytes;
        let is_old = now.monotonic.since(self.last_at) >= self.policy.interval;
        self.writing.is_none() && bytes > 0 && (bytes >= self.policy.bytes_between || is_old)
    }

    /// See `Quorum::begin_snapshot`.
    pub(crate) fn begin(
        &mut self,
        id: SnapshotId,
        last_time: WallMillis,
        log: &ReplicatedLog,
        now: Now,
    ) -> Result<SnapshotFile, SnapshotError> {
        if self.writing.is_some() {
            return Err(SnapshotError::Busy);
        }
        if log.stored().latest_snapshot().is_some_and(|latest| latest >= id) {
            return Err(SnapshotError::Superseded(id));
        }
        if !log.may_be_committed(id) {
            return Err(SnapshotError::NotCommitted(id));
        }
        self.writing = Some((id, SnapshotInfo { size: 0, last_time }));
        Ok(SnapshotFile::new(id, last_time, log.voter_history().before(id.offset), now.wall))
    }

    pub(crate) fn finish(&mut self, file: SnapshotFile, out: &mut Outbox) {
        let (id, info) = self.writing.as_mut().expect("a snapshot was begun");
        let (steps, size) = file.finish();
        info.size = size;
        out.run(DiskLane::Snapshots, steps, JobPurpose::SnapshotWritten(*id));
    }

    /// The snapshot is durable.
    pub(crate) fn on_written(&mut self, written: SnapshotId, feed: &CommitFeed, cx: &mut Context) {
        let (id, info) = self.writing.take().expect("a snapshot was written");
        assert_eq!(id, written);
        self.last_at = cx.now.monotonic;
        self.last_delivered_bytes = feed.delivered_bytes();
        let mut steps = Vec::new();
        if id.offset < cx.log.stored().start() {
            // Meanwhile a later snapshot of the leader has replaced the log.
            steps.push(Step::Remove(FileName::Snapshot(id)));
        } else {
            cx.log.add_snapshot(id, info, &mut steps);
            cx.log.apply_retention(&self.policy, feed.delivered(), cx.now, &mut steps);
        }
        cx.out.run(DiskLane::Log, steps, JobPurpose::Other);
        cx.out.deliver(Delivery::SnapshotWritten { id });
    }

    /// Removes old snapshots from time to time.
    pub(crate) fn poll(&mut self, feed: &CommitFeed, cx: &mut Context) {
        if cx.now.monotonic < self.next_retention_check {
            return;
        }
        self.next_retention_check = cx.now.monotonic + RETENTION_CHECK_PERIOD;
        let mut steps = Vec::new();
        cx.log.apply_retention(&self.policy, feed.delivered(), cx.now, &mut steps);
        cx.out.run(DiskLane::Log, steps, JobPurpose::Other);
    }

    pub(crate) fn next_deadline(&self, log: &ReplicatedLog) -> Option<Monotonic> {
        log.stored().two_oldest_snapshots().map(|_| self.next_retention_check)
    }
}
