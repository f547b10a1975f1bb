//! What a follower does to its log: where it fetches, what it appends, and where it truncates.

use crate::follower::follow_error::FollowError;
use crate::follower::remote_state::RemoteState;
use crate::replica::Replica;
use crate::replica::epochs::end_of;
use crate::replica::freshness::Freshness;
use base::{LeaderEpoch, Now, Offset, PartitionId, WallMillis};
use batch::{BatchError, BatchHeader, BatchView, CheckedBatch};
use nvme_log::{AppendMode, LogSlot, Store};
use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;

/// The right to change the log of a partition as a follower, under one leader epoch. Nobody else appends to that log.
///
/// The store derives producers, transactions and leader epochs from the batches. So the replica can lead at any time.
#[derive(Debug)]
pub struct FollowedLog {
    id: PartitionId,
    topic_name: Arc<str>,
    log: LogSlot,
    leader_epoch: LeaderEpoch,
    /// From the last answer in which the leader found this log to be a beginning of its own.
    leader_high_watermark: Offset,
    leader_log_start: Offset,
    /// The offset of a truncation whose result has not been looked at.
    truncates_to: Option<Offset>,
    is_withdrawn: bool,
    /// The leader has accepted a Fetch in this epoch.
    was_accepted: bool,
    freshness: Rc<Cell<Freshness>>,
    /// The leader has made its next answer after this time.
    asked_at: WallMillis,
}

/// What a Fetch says about one partition. The records before its offset are durable, and so is its log start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchPosition {
    pub leader_epoch: LeaderEpoch,
    pub offset: Offset,
    /// The newest epoch of the log, also if it has no record.
    pub last_epoch: Option<LeaderEpoch>,
    pub log_start: Offset,
}

/// What a follower has removed from its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cut {
    /// A leader epoch without records.
    EmptyEpoch,
    /// The records from `to` on. Committed ones are among them after an unclean election.
    Records { to: Offset, former_end: Offset, were_committed: bool },
    /// The records from `to` on, which the leader may or may not have.
    Unproven { to: Offset, former_end: Offset },
    /// The whole log. It continues at this offset.
    Everything { at: Offset },
    /// All local records. The log continues after remote ones, which end here.
    Remote { end: Offset },
}

impl FollowedLog {
    pub(super) fn new(replica: &Replica) -> FollowedLog {
        FollowedLog {
            id: replica.id(),
            topic_name: Arc::clone(replica.topic_name()),
            log: replica.log(),
            leader_epoch: replica.leadership().epoch(),
            leader_high_watermark: Offset::ZERO,
            leader_log_start: Offset::ZERO,
            truncates_to: None,
            is_withdrawn: replica.is_withdrawn(),
            was_accepted: false,
            freshness: replica.freshness(),
            asked_at: WallMillis(0),
        }
    }

    pub fn id(&self) -> PartitionId {
        self.id
    }

    pub fn topic_name(&self) -> &str {
        &self.topic_name
    }

    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.leader_epoch
    }

    pub fn slot(&self) -> LogSlot {
        self.log
    }

    pub fn leader_high_watermark(&self) -> Offset {
        self.leader_high_watermark
    }

    /// Whether the replica is under repair. Then `Partitions` says where it fetches, and sees each answer first.
    pub fn is_withdrawn(&self) -> bool {
        self.is_withdrawn
    }

    pub fn is_tiered(&self, store: &Store) -> bool {
        store.partition(self.log).config().tiering.is_on()
    }

    /// Whether the log has no record, and has skipped none.
    pub fn is_new(&self, store: &Store) -> bool {
        store.partition(self.log).end() == Offset::ZERO
    }

    /// How many committed offsets this log lacks, as of the leader's last answer.
    pub fn lag(&self, store: &Store) -> u64 {
        (self.leader_high_watermark.0 - store.partition(self.log).end().0).max(0).unsigned_abs()
    }

    /// Takes the leader's high watermark and log start as far as this log reaches, and returns where to fetch next.
    /// `None` until the log is durable, because the leader counts the fetch offset as stored.
    pub fn settle(&mut self, now: Now, store: &mut Store) -> Result<Option<FetchPosition>, FollowError> {
        if store.is_truncating(self.log) {
            return Err(FollowError::Truncating);
        }
        let log = store.partition(self.log);
        if let Some(to) = self.truncates_to.take().filter(|to| *to < log.end()) {
            return Err(FollowError::NotTruncated(to));
        }
        if !log.is_durable() {
            return Ok(None);
        }
        let position = FetchPosition {
            leader_epoch: self.leader_epoch,
            offset: log.durable_end(),
            last_epoch: log.epochs().latest().map(|start| start.epoch),
            log_start: log.log_start(),
        };
        let high_watermark = self.leader_high_watermark.min(position.offset);
        store.record_high_watermark(now, self.log, high_watermark);
        let log_start = self.leader_log_start.min(high_watermark);
        if log_start > position.log_start {
            store.set_log_start(self.log, log_start)?;
            return Ok(None);
        }
        self.asked_at = now.wall;
        Ok(Some(position))
    }

    /// Call it before `on_accepted`. Compaction and deletion can hide from a leader where an epoch has ended. So it may
    /// accept records that were never committed (dataplane/REPLICATION.md#truncation).
    #[inline]
    pub fn cut_unproven(
        &mut self,
        now: Now,
        store: &mut Store,
        committed: Offset,
        leader_start: Offset,
        records: &[u8],
    ) -> Option<Result<Cut, FollowError>> {
        if self.was_accepted {
            return None;
        }
        let to = self.proven_end(store, records)?;
        let log = store.partition(self.log);
        if log.end() == leader_start {
            // Uncommitted records may have opened a transaction. It would stay open if only the log start moved.
            return Some(self.empty(store, leader_start));
        }
        // The cut is safe only for a log that lacks committed records, because that one cannot be elected.
        if log.config().compaction.is_none() || log.end() >= committed {
            return None;
        }
        Some(self.cut(now, store, to).map(|cut| match cut {
            Cut::Records { to, former_end, .. } => Cut::Unproven { to, former_end },
            other => other,
        }))
    }

    /// The end of the records that are surely the leader's. `None` if all are.
    #[cold]
    fn proven_end(&self, store: &Store, records: &[u8]) -> Option<Offset> {
        let log = store.partition(self.log);
        let last_epoch = log.epochs().latest()?.epoch;
        let goes_on = last_epoch == self.leader_epoch
            || BatchView::parse(records).is_ok_and(|(next, _)| next.header().partition_leader_epoch == last_epoch);
        let proven = log.high_watermark().max(log.log_start());
        (!goes_on && proven < log.end()).then_some(proven)
    }

    /// The leader has answered without an error and without a diverging epoch.
    pub fn on_accepted(&mut self, high_watermark: Offset, log_start: Offset) {
        self.was_accepted = true;
        self.leader_high_watermark = high_watermark.max(Offset::ZERO);
        self.leader_log_start = log_start;
    }

    /// Appends the first batch of `records` unchanged, and returns its size. `None` if the batch is incomplete, as the
    /// last one of an answer may be.
    #[inline]
    pub fn append(&mut self, now: Now, store: &mut Store, records: &[u8]) -> Result<Option<usize>, FollowError> {
        let batch = match CheckedBatch::check(records) {
            Ok((batch, _)) => batch,
            Err(BatchError::Incomplete { .. }) => return Ok(None),
            Err(error) => return Err(FollowError::Damaged(error)),
        };
        let header = batch.header();
        if header.partition_leader_epoch > self.leader_epoch {
            return Err(FollowError::NewerEpoch(header.partition_leader_epoch));
        }
        if header.base_offset < store.partition(self.log).end() {
            self.restart_for(store, header)?;
        }
        if store.partition(self.log).config().compaction.is_some() {
            self.append_compacted(now, store, &batch)?;
        } else {
            store.append_batch(now, self.log, &batch, AppendMode::Follower)?;
        }
        debug_assert_eq!(store.partition(self.log).end(), header.next_offset(), "a copy keeps the leader's offsets");
        Ok(Some(batch.bytes().len()))
    }

    #[inline(never)]
    fn append_compacted(&mut self, now: Now, store: &mut Store, batch: &CheckedBatch<'_>) -> Result<(), FollowError> {
        // The answer may be much older than `now`, for example if this process was suspended.
        let answered_after = self.asked_at.max(batch.header().max_timestamp).min(now.wall);
        let mut freshness = self.freshness.get();
        if !freshness.admits(now.wall, answered_after, store.partition(self.log), batch.header()) {
            self.freshness.set(freshness);
            return Err(FollowError::Stale);
        }
        // A batch that the store refuses must not count as progress of a fill.
        store.append_batch(now, self.log, batch, AppendMode::Follower)?;
        let log = store.partition(self.log);
        if log.end() >= self.leader_high_watermark && freshness.on_caught_up(answered_after, log) {
            tracing::warn!(
                topic = self.topic_name(),
                partition = self.id.index.0,
                "the replica took longer than delete.retention.ms to fill, so it may keep keys that were deleted \
                 meanwhile; raise that setting or the throttle"
            );
        }
        self.freshness.set(freshness);
        Ok(())
    }

    /// DeleteRecords can move a log start into a batch. A log that ends there has no record that is still needed, so it
    /// begins again with that batch.
    #[cold]
    fn restart_for(&mut self, store: &mut Store, header: &BatchHeader) -> Result<(), FollowError> {
        let log = store.partition(self.log);
        let is_all_deleted = log.end() <= log.log_start().max(self.leader_log_start);
        if !is_all_deleted || header.base_offset < Offset::ZERO || header.last_offset() < log.end() {
            return Err(FollowError::Unfitting);
        }
        Ok(store.restart_at(self.log, header.base_offset)?)
    }

    /// The logs differ. `epoch` is the leader's newest epoch that is not newer than the last one here, and it ends at
    /// `leader_end` there. If this log lacks that epoch, the next Fetch asks about an older one (KIP-279).
    pub fn on_diverging(
        &mut self,
        now: Now,
        store: &mut Store,
        epoch: LeaderEpoch,
        leader_end: Offset,
    ) -> Result<Cut, FollowError> {
        let log = store.partition(self.log);
        let to = match end_of(log.epochs().starts(), log.end(), epoch) {
            Some((own, own_end)) if own < epoch => own_end,
            Some((_, own_end)) => own_end.min(leader_end),
            None => log.end().min(leader_end),
        };
        self.cut(now, store, to)
    }

    /// The fetch offset was out of range, and the leader's log starts here. `None` if that was not the reason.
    pub fn on_leader_start(&mut self, store: &mut Store, start: Offset) -> Result<Option<Cut>, FollowError> {
        if start <= store.partition(self.log).end() {
            return Ok(None);
        }
        self.empty(store, start).map(Some)
    }

    /// The fetch offset was out of range, and the leader's log ends here. `None` if that was not the reason.
    pub fn on_leader_end(&mut self, now: Now, store: &mut Store, end: Offset) -> Result<Option<Cut>, FollowError> {
        if end >= store.partition(self.log).end() {
            return Ok(None);
        }
        self.cut(now, store, end).map(Some)
    }

    /// Empties the log, and continues after a remote segment of the leader. `None` if the log reaches that far.
    pub fn skip_remote(&mut self, now: Now, store: &mut Store, state: RemoteState) -> Result<Option<Cut>, FollowError> {
        let end = state.end();
        if let Some(newer) = state.last_epoch().filter(|epoch| *epoch > self.leader_epoch) {
            return Err(FollowError::NewerEpoch(newer));
        }
        if !self.is_tiered(store) {
            return Err(FollowError::NotTiered);
        }
        if end <= store.partition(self.log).end() {
            return Ok(None);
        }
        store.restart_with(now, self.log, &mut state.into_restart())?;
        Ok(Some(Cut::Remote { end }))
    }

    fn empty(&self, store: &mut Store, at: Offset) -> Result<Cut, FollowError> {
        store.restart_at(self.log, at)?;
        Ok(Cut::Everything { at })
    }

    fn cut(&mut self, now: Now, store: &mut Store, to: Offset) -> Result<Cut, FollowError> {
        let log = store.partition(self.log);
        debug_assert!(to <= log.end());
        let has_empty_epoch = log.epochs().latest().is_some_and(|start| start.offset == log.end());
        if to < Offset::ZERO || (to == log.end() && !has_empty_epoch) {
            return Err(FollowError::Unfitting);
        }
        if to < log.local_start() {
            // Only tiered storage knows the producers there. The log start must not rise: as a leader, this replica
            // would delete the remote records before it.
            let at = to.min(log.log_start());
            return self.empty(store, at);
        }
        let cut = match log.end() {
            end if end == to => Cut::EmptyEpoch,
            former_end => Cut::Records { to, former_end, were_committed: to < log.high_watermark() },
        };
        store.truncate(now, self.log, to)?;
        self.truncates_to = Some(to);
        self.freshness.take();
        Ok(cut)
    }
}
