//! What the control plane remembers of one replica that needs attention. All of it may be lost at any time.

use base::{Monotonic, PartitionId};
use link::{Defect, RepairOrder, RepairProgress, RepairStep, ReplicaReport};
use std::time::Duration;

/// How long a damaged leader waits for the repair of another replica, before it hands over its leadership anyway.
const LEADER_PATIENCE: Duration = Duration::from_secs(3);
/// How long a repair may be stuck. Within this time, a leader that is damaged too makes way for a third replica.
const STUCK_PATIENCE: Duration = Duration::from_secs(5);
/// The pause after a repair was given up. It doubles each time.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(600);

#[derive(Clone, Debug, Default)]
pub(super) struct Case {
    defect: Option<Defect>,
    progress: RepairProgress,
    step: RepairStep,
    round: u64,
    /// The replica may have fewer records than the cluster last knew it to have.
    may_be_emptied: bool,
    /// The reason for that is an older copy of its drive, and it has dropped nothing since.
    is_older_copy: bool,
    /// The controller has taken the replica out of the ISR after it had paused in this round.
    excluded_in: Option<u64>,
    /// No repair begins before this time.
    due_at: Monotonic,
    pause: Duration,
    stuck_since: Option<Monotonic>,
    /// It was withdrawn only because its drive was ill.
    has_rested: bool,
}

impl Case {
    pub fn defect(&self) -> Option<Defect> {
        self.defect
    }

    pub fn step(&self) -> RepairStep {
        self.step
    }

    pub fn needs_drop(&self) -> bool {
        self.defect.is_some_and(|defect| defect.needs_drop)
    }

    pub fn is_unfit(&self) -> bool {
        self.defect.is_some_and(|defect| defect.is_unfit)
    }

    pub fn may_be_emptied(&self) -> bool {
        self.may_be_emptied
    }

    pub fn is_older_copy(&self) -> bool {
        self.is_older_copy && self.may_be_emptied
    }

    /// As a leader, the replica would make the others lose records.
    pub fn may_lack_records(&self) -> bool {
        self.may_be_emptied || self.is_unfit()
    }

    pub fn is_whole(&self) -> bool {
        self.defect.is_none() && !self.may_be_emptied
    }

    pub fn has_rested(&self) -> bool {
        self.has_rested
    }

    pub fn note_rest(&mut self, is_resting: bool) {
        self.has_rested = is_resting || (self.has_rested && self.is_whole());
    }

    pub fn is_blocked(&self) -> bool {
        self.progress == RepairProgress::Blocked
    }

    /// The current round, if the replica waits in it for the permit to drop records.
    pub fn paused_round(&self) -> Option<u64> {
        (self.needs_drop() && self.progress == RepairProgress::Paused).then_some(self.round)
    }

    pub fn is_excluded(&self) -> bool {
        self.excluded_in == Some(self.round)
    }

    pub fn is_due(&self, now: Monotonic) -> bool {
        now >= self.due_at
    }

    pub fn is_overdue(&self, now: Monotonic) -> bool {
        now >= self.due_at + LEADER_PATIENCE
    }

    pub fn is_stuck(&self, now: Monotonic) -> bool {
        self.stuck_since.is_some_and(|since| now >= since + STUCK_PATIENCE)
    }

    /// When one of the three answers above changes next.
    pub fn next_deadline(&self, now: Monotonic) -> Option<Monotonic> {
        let due = self.defect.into_iter().flat_map(|_| [self.due_at, self.due_at + LEADER_PATIENCE]);
        due.chain(self.stuck_since.map(|since| since + STUCK_PATIENCE)).filter(|at| *at > now).min()
    }

    pub fn on_report(&mut self, report: &ReplicaReport, now: Monotonic) {
        let offsets = |defect: Option<Defect>| defect.map(|defect| (defect.kind, defect.from));
        if offsets(report.defect) != offsets(self.defect) {
            self.due_at = if self.defect.is_some() { self.due_at.min(now) } else { now };
            self.pause = Duration::ZERO;
        }
        self.defect = report.defect;
        if report.round == self.round && self.step != RepairStep::Serve {
            self.progress = report.progress;
            self.may_be_emptied &= report.progress != RepairProgress::CaughtUp;
        }
    }

    pub fn set_emptied(&mut self, may_be_emptied: bool) {
        self.may_be_emptied = may_be_emptied && self.progress != RepairProgress::CaughtUp;
    }

    pub fn set_older_copy(&mut self) {
        self.set_emptied(true);
        self.is_older_copy = true;
    }

    pub fn on_excluded(&mut self, round: Option<u64>) {
        self.excluded_in = round;
    }

    /// Starts or stops the clock of `is_stuck`.
    pub fn set_waiting(&mut self, is_waiting: bool, now: Monotonic) {
        self.stuck_since = is_waiting.then(|| self.stuck_since.unwrap_or(now));
    }

    /// Puts off the next repair. Returns false if a pause has begun already.
    pub fn postpone(&mut self, now: Monotonic) -> bool {
        let is_due = self.is_due(now);
        if is_due {
            self.pause = (2 * self.pause).clamp(FIRST_PAUSE, PAUSE_MAX);
            self.due_at = now + self.pause;
        }
        is_due
    }

    pub fn order(&mut self, partition: PartitionId, step: RepairStep, round: u64) -> RepairOrder {
        debug_assert!(round > self.round);
        self.step = step;
        self.round = round;
        self.progress = RepairProgress::Working;
        self.stuck_since = None;
        if matches!(step, RepairStep::Drop { .. }) {
            self.may_be_emptied = true;
            self.is_older_copy = false;
        }
        RepairOrder { partition, round, step }
    }
}
