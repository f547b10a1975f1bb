//! The repair of one replica: what it reports, what it fetches, and when it drops records.

use crate::follower::{FetchPosition, FollowError, FollowedLog};
use crate::repair::source_check::SourceCheck;
use base::{LeaderEpoch, Monotonic, Now, Offset};
use counters::{CoreCounters, Counter};
use link::{Defect, DefectKind, RepairOrder, RepairProgress, RepairStep, ReplicaReport};
use nvme_log::{LogSlot, Remedy, Store};
use std::time::Duration;

/// A repair counts as blocked when answers have brought it no further for this long. A throttle or a change of the leader
/// causes such answers for a shorter time.
const FRUITLESS_MAX: Duration = Duration::from_secs(30);

/// What the leader has answered to the Fetch of a withdrawn replica.
#[derive(Clone, Copy, Debug)]
pub enum SourceAnswer<'a> {
    Records {
        records: &'a [u8],
        high_watermark: Offset,
    },
    /// The offset is not in the leader's local log.
    Outside,
    /// The logs diverge before the offset. The leader has no record of the named epoch from `epoch_end` on.
    Diverged {
        epoch_end: Offset,
    },
    /// The leader cannot read its own copy.
    Unreadable,
    /// Any other error.
    Refused,
}

/// What the Fetch of a withdrawn replica is for.
#[derive(Clone, Copy, Debug)]
enum Purpose {
    Follow,
    Patch {
        from: Offset,
    },
    Check {
        from: Offset,
    },
    /// A Fetch beyond every log diverges at the end of the leader's log.
    FindEnd,
}

/// How far a replica has come with the leader of one epoch.
#[derive(Debug, Default)]
struct Attempt {
    epoch: Option<LeaderEpoch>,
    check: SourceCheck,
    missing: Missing,
    /// The leader's last high watermark, if that came after the last drop.
    goal: Option<Offset>,
    /// Where the leader's log ended when it was asked.
    leader_end: Option<Offset>,
    fruitless_since: Option<Monotonic>,
    progress: RepairProgress,
}

/// A patch that the leader does not have. One ordinary Fetch comes before the second try, because the leader's log
/// start or a truncation may remove the damage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Missing {
    #[default]
    Nothing,
    Once(Offset),
    AfterFollowing(Offset),
    Twice(Offset),
}

#[derive(Debug)]
pub(crate) struct ReplicaRepair {
    slot: LogSlot,
    round: u64,
    step: RepairStep,
    is_stale: bool,
    /// The defect whose records are being dropped.
    dropping: Option<Defect>,
    purpose: Purpose,
    attempt: Attempt,
    reported: Option<ReplicaReport>,
    /// The next report is sent even if it equals the last one.
    must_report: bool,
}

impl ReplicaRepair {
    pub(crate) fn new(slot: LogSlot) -> ReplicaRepair {
        ReplicaRepair {
            slot,
            round: 0,
            step: RepairStep::Serve,
            is_stale: false,
            dropping: None,
            purpose: Purpose::Follow,
            attempt: Attempt::default(),
            reported: None,
            must_report: false,
        }
    }

    pub(crate) fn is_withdrawn(&self) -> bool {
        self.step != RepairStep::Serve
    }

    /// Whether the replica has found damage or got a new order while it waits for new records, which may never come.
    pub(crate) fn has_to_turn_back(&self, store: &Store) -> bool {
        let has_other_work = || self.lacks_leader_end() || self.remedy(store) != Remedy::Nothing;
        self.is_withdrawn() && matches!(self.purpose, Purpose::Follow) && has_other_work()
    }

    fn lacks_leader_end(&self) -> bool {
        self.step == RepairStep::FillToEnd && self.attempt.leader_end.is_none()
    }

    pub(crate) fn is_stale(&self) -> bool {
        self.is_stale
    }

    pub(crate) fn set_stale(&mut self, is_stale: bool) {
        self.is_stale = is_stale;
    }

    /// Whether the replica is whole, and the control plane knows that.
    pub(crate) fn is_over(&self) -> bool {
        !self.is_withdrawn() && self.reported.is_none_or(|report| report.defect.is_none())
    }

    pub(crate) fn on_order(&mut self, order: RepairOrder) {
        self.round = order.round;
        self.step = order.step;
        if self.lacks_leader_end() && self.attempt.progress == RepairProgress::CaughtUp {
            self.attempt.progress = RepairProgress::Working;
        }
        if !self.is_withdrawn() {
            self.attempt = Attempt::default();
            self.dropping = None;
        }
    }

    /// The next control plane has given no order, and has had no report.
    pub(crate) fn on_new_link(&mut self) {
        *self = ReplicaRepair { is_stale: self.is_stale, ..ReplicaRepair::new(self.slot) };
    }

    pub(crate) fn report_again(&mut self) {
        self.must_report = true;
    }

    /// The report, if it has changed.
    pub(crate) fn take_report(&mut self, store: &Store) -> Option<ReplicaReport> {
        let defect = self.defect(store);
        let holds = match self.attempt.progress {
            RepairProgress::CaughtUp => defect.is_none(),
            RepairProgress::Paused => defect.is_some_and(|defect| defect.needs_drop),
            RepairProgress::Working | RepairProgress::Blocked => true,
        };
        if !holds {
            self.attempt.progress = RepairProgress::Working;
        }
        if defect.is_none() && self.is_over() {
            return None;
        }
        let partition = store.partition(self.slot).id();
        let report = ReplicaReport { partition, defect, round: self.round, progress: self.attempt.progress };
        let has_changed = self.reported.replace(report) != Some(report);
        (std::mem::take(&mut self.must_report) || has_changed).then_some(report)
    }

    /// The report after the log was deleted.
    pub(crate) fn into_last_report(self) -> Option<ReplicaReport> {
        self.reported.map(|report| ReplicaReport { defect: None, progress: RepairProgress::Working, ..report })
    }

    fn defect(&self, store: &Store) -> Option<Defect> {
        if self.dropping.is_some() {
            return self.dropping;
        }
        let log = store.partition(self.slot);
        let (kind, offsets) = if let Some(from) = log.suspect_from() {
            (DefectKind::Suspect, from..log.end().max(from))
        } else if self.is_stale {
            (DefectKind::Stale, log.log_start()..log.end())
        } else {
            let damaged = store.damaged_offsets(self.slot);
            (DefectKind::Damaged, damaged.first()?.start..damaged.last()?.end)
        };
        let is_unfit = kind == DefectKind::Suspect;
        let needs_drop = is_unfit || matches!(self.remedy(store), Remedy::Drop { .. });
        Some(Defect { kind, from: offsets.start, to: offsets.end, needs_drop, is_unfit })
    }

    fn remedy(&self, store: &Store) -> Remedy {
        let log = store.partition(self.slot);
        // A cut that meets further damage, or lacks space, removes more than it planned. So it risks all records.
        let whole_log = Remedy::Drop { from: log.local_start() };
        match store.remedy(self.slot) {
            _ if self.is_stale => whole_log,
            Remedy::Fetch { from, .. } if self.attempt.missing == Missing::Twice(from) => whole_log,
            Remedy::Drop { from } if from < log.end() => whole_log,
            remedy => remedy,
        }
    }

    /// As `FollowedLog::settle`, for a withdrawn replica. Drops records if all conditions for that hold.
    pub(crate) fn settle(
        &mut self,
        now: Now,
        store: &mut Store,
        counters: &CoreCounters,
        log: &mut FollowedLog,
        is_in_isr: bool,
    ) -> Result<Option<FetchPosition>, FollowError> {
        let leader_epoch = log.leader_epoch();
        if self.attempt.epoch != Some(leader_epoch) {
            self.attempt = Attempt { epoch: Some(leader_epoch), ..Attempt::default() };
        }
        let Some(at_end) = log.settle(now, store)? else { return Ok(None) };
        self.dropping = None;
        self.purpose = match self.remedy(store) {
            Remedy::Nothing if self.lacks_leader_end() => Purpose::FindEnd,
            Remedy::Nothing => {
                if self.attempt.is_reached(at_end.offset) {
                    self.attempt.progress = RepairProgress::CaughtUp;
                }
                Purpose::Follow
            }
            Remedy::Wait => return Err(FollowError::Repairing),
            Remedy::Fetch { from, .. } if self.attempt.missing == Missing::Once(from) => Purpose::Follow,
            Remedy::Fetch { from, .. } => Purpose::Patch { from },
            Remedy::Drop { from } => match self.attempt.check.next(store, self.slot, from) {
                Some(from) => Purpose::Check { from },
                None => {
                    self.attempt.progress = RepairProgress::Paused;
                    if self.step == (RepairStep::Drop { leader_epoch }) && !is_in_isr {
                        self.drop_records(now, store, counters, log)?;
                    }
                    return Err(FollowError::Repairing);
                }
            },
        };
        Ok(Some(match self.purpose {
            Purpose::Follow => at_end,
            Purpose::Patch { from } | Purpose::Check { from } => self.position_at(store, at_end, from),
            Purpose::FindEnd => FetchPosition { offset: Offset(i64::MAX), last_epoch: Some(leader_epoch), ..at_end },
        }))
    }

    /// The leader takes any fetch offset as an acknowledgement. So above the high watermark it has to compare the epochs.
    fn position_at(&self, store: &Store, at_end: FetchPosition, from: Offset) -> FetchPosition {
        let log = store.partition(self.slot);
        let offset = from.max(at_end.log_start);
        debug_assert!(offset <= at_end.offset);
        let last_epoch = log.epochs().epoch_at(Offset(offset.0 - 1)).filter(|_| offset > log.high_watermark());
        FetchPosition { offset, last_epoch, ..at_end }
    }

    fn drop_records(
        &mut self,
        now: Now,
        store: &mut Store,
        counters: &CoreCounters,
        log: &FollowedLog,
    ) -> Result<(), FollowError> {
        let defect = self.defect(store);
        if self.is_stale {
            store.repairs().empty(now, self.slot)?;
            counters.add(Counter::StaleRefills, 1);
        } else {
            store.repairs().drop_damaged(now, self.slot)?;
            counters.add(Counter::RepairTruncations, 1);
        }
        let topic = log.topic_name();
        let partition = log.id().index.0;
        tracing::info!(topic, partition, "the replica drops the records that it cannot trust, and fetches them again");
        self.dropping = defect;
        self.is_stale = false;
        self.step = RepairStep::Repair;
        self.attempt = Attempt::default();
        Ok(())
    }

    /// Returns false if the caller has to treat the answer as any follower does.
    pub(crate) fn on_answer(
        &mut self,
        now: Now,
        store: &mut Store,
        counters: &CoreCounters,
        answer: SourceAnswer<'_>,
    ) -> Result<bool, FollowError> {
        let attempt = &mut self.attempt;
        let from = match (self.purpose, answer) {
            (Purpose::Follow, _) => {
                attempt.on_followed(answer);
                return Ok(false);
            }
            (_, SourceAnswer::Refused) => {
                attempt.on_fruitless(now.monotonic);
                return Ok(false);
            }
            (_, SourceAnswer::Unreadable) => {
                attempt.progress = RepairProgress::Blocked;
                return Ok(false);
            }
            (Purpose::FindEnd, SourceAnswer::Diverged { epoch_end }) => {
                attempt.leader_end = Some(epoch_end);
                attempt.fruitless_since = None;
                return Ok(true);
            }
            (Purpose::FindEnd, _) => {
                attempt.on_fruitless(now.monotonic);
                return Err(FollowError::Repairing);
            }
            (Purpose::Patch { from } | Purpose::Check { from }, _) => from,
        };
        let records = match answer {
            // A throttle or the limit of the response has left the records out.
            SourceAnswer::Records { records: [], high_watermark } if from < high_watermark => {
                attempt.on_fruitless(now.monotonic);
                return Ok(true);
            }
            SourceAnswer::Records { records, .. } => records,
            _ => &[],
        };
        match (self.purpose, records) {
            (Purpose::Patch { .. }, []) => {
                let may_follow = store.partition(self.slot).suspect_from().is_none();
                let is_first = may_follow && attempt.missing != Missing::AfterFollowing(from);
                attempt.missing = if is_first { Missing::Once(from) } else { Missing::Twice(from) };
            }
            (Purpose::Patch { .. }, _) => {
                counters.add(Counter::RepairPatchedBytes, store.repairs().patch(self.slot, from, records));
            }
            (_, []) => attempt.check.skip_segment(store, self.slot),
            _ => {
                let checked = attempt.check.on_records(now, store, self.slot, records);
                checked.inspect_err(|error| match error {
                    FollowError::Repairing => attempt.on_fruitless(now.monotonic),
                    _ => attempt.progress = RepairProgress::Blocked,
                })?;
            }
        }
        attempt.progress = RepairProgress::Working;
        attempt.fruitless_since = None;
        Ok(true)
    }
}

impl Attempt {
    fn is_reached(&self, end: Offset) -> bool {
        self.goal.is_some_and(|goal| end >= goal) && self.leader_end.is_none_or(|leader_end| end >= leader_end)
    }

    fn on_fruitless(&mut self, now: Monotonic) {
        if now.since(*self.fruitless_since.get_or_insert(now)) >= FRUITLESS_MAX {
            self.progress = RepairProgress::Blocked;
        }
    }

    fn on_followed(&mut self, answer: SourceAnswer<'_>) {
        let progress = match answer {
            SourceAnswer::Refused => return,
            SourceAnswer::Unreadable => RepairProgress::Blocked,
            SourceAnswer::Outside | SourceAnswer::Diverged { .. } => RepairProgress::Working,
            SourceAnswer::Records { high_watermark, .. } => {
                self.goal = Some(high_watermark).filter(|known| *known >= Offset::ZERO);
                RepairProgress::Working
            }
        };
        if self.progress != RepairProgress::CaughtUp {
            self.progress = progress;
        }
        if let Missing::Once(from) = self.missing {
            self.missing = Missing::AfterFollowing(from);
        }
    }
}
