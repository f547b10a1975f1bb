//! Steers the moves between the drives of one broker, by what its DescribeLogDirs shows.

use super::facts::{DriveContents, DriveMove};
use crate::model::PartitionName;
use crate::moving::mover::{MoveFailure, MoveTally};
use crate::moving::standstill::STANDSTILL_MAX;
use base::Monotonic;
use std::collections::VecDeque;
use std::time::Duration;
use wire::ErrorCode;

/// Each copy takes room on two drives until it ends, so only small ones run in greater numbers.
const LARGE_COPIES_MAX: usize = 4;
const SMALL_COPIES_MAX: usize = 64;
const SMALL_COPIES_BYTES: u64 = 256 << 20;
/// At the end of a move, a broker may list neither the future replica nor the new one for a moment.
const GAP_MAX: Duration = Duration::from_secs(3);

/// What to ask of the broker with AlterReplicaLogDirs, after its throttle is set.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct DriveStep {
    /// Each replica with its target.
    pub start: Vec<(PartitionName, String)>,
    /// Each replica with the drive from which it serves. A broker refuses that while the drive has a cordon.
    pub cancel: Vec<(PartitionName, String)>,
}

struct RunningMove {
    change: DriveMove,
    /// `None` until the broker has shown the copy.
    copied: Option<u64>,
    /// When the broker last took the request or showed the copy. `None` makes the next step ask it.
    confirmed_at: Option<Monotonic>,
    /// Why the move is being taken back.
    given_up: Option<MoveFailure>,
}

enum Verdict {
    GoesOn,
    Moved,
    Vanished,
    Failed(MoveFailure),
}

pub struct DriveMover {
    node: i32,
    /// How long the broker may be silent.
    patience: Duration,
    waiting: VecDeque<DriveMove>,
    running: Vec<RunningMove>,
    tally: MoveTally,
    answered_at: Monotonic,
    progressed_at: Monotonic,
}

impl DriveMover {
    /// Moves that run already are not begun again.
    pub fn new(node: i32, moves: Vec<DriveMove>, patience: Duration, now: Monotonic) -> DriveMover {
        debug_assert!(moves.iter().all(|change| change.node == node));
        DriveMover {
            node,
            patience,
            waiting: moves.into(),
            running: Vec::new(),
            tally: MoveTally::default(),
            answered_at: now,
            progressed_at: now,
        }
    }

    /// Follows the waiting moves at once, for a plan whose moves all run.
    pub fn adopt_all(&mut self, now: Monotonic) {
        while self.admit_next(Some(now)) {}
    }

    pub fn moves_left(&self) -> usize {
        self.waiting.len() + self.running.len()
    }

    pub fn tally(&self) -> &MoveTally {
        &self.tally
    }

    /// The bytes of the moves that have ended, and what the running ones have copied.
    pub fn copied_bytes(&self) -> u64 {
        self.tally.copied_bytes + self.running.iter().map(|it| it.copied.unwrap_or(0).min(it.change.bytes)).sum::<u64>()
    }

    /// Lets further moves run. Returns the partitions that the next `advance` has to see.
    pub fn watch(&mut self) -> Vec<PartitionName> {
        while let Some(next) = self.waiting.front() {
            let bytes: u64 = self.running.iter().map(|it| it.change.bytes).sum();
            let is_small = self.running.len() < SMALL_COPIES_MAX && bytes + next.bytes <= SMALL_COPIES_BYTES;
            if self.running.len() >= LARGE_COPIES_MAX && !is_small {
                break;
            }
            self.admit_next(None);
        }
        self.running.iter().map(|it| it.change.name.clone()).collect()
    }

    fn admit_next(&mut self, confirmed_at: Option<Monotonic>) -> bool {
        let Some(change) = self.waiting.pop_front() else { return false };
        self.running.push(RunningMove { change, copied: None, confirmed_at, given_up: None });
        true
    }

    /// The next steps take back the running moves.
    pub fn cancel(&mut self) {
        self.give_up(MoveFailure::Cancelled);
    }

    fn give_up(&mut self, reason: MoveFailure) {
        self.drop_waiting(&reason);
        self.running.iter_mut().for_each(|it| _ = it.given_up.get_or_insert(reason.clone()));
    }

    fn drop_waiting(&mut self, reason: &MoveFailure) {
        self.tally.failures.extend(self.waiting.drain(..).map(|change| (change.name, reason.clone())));
    }

    /// The broker has not answered. It may be restarting, and then forget its moves.
    pub fn on_silence(&mut self, now: Monotonic) {
        self.running.iter_mut().for_each(|it| it.confirmed_at = None);
        if now.since(self.answered_at) >= self.patience {
            let reason = MoveFailure::TargetDown(self.node);
            self.drop_waiting(&reason);
            self.tally.failures.extend(self.running.drain(..).map(|it| (it.change.name, reason.clone())));
        }
    }

    pub fn advance(&mut self, drives: &[DriveContents], now: Monotonic) -> DriveStep {
        self.answered_at = now;
        if now.since(self.progressed_at) >= STANDSTILL_MAX {
            self.give_up(MoveFailure::DriveStalled);
        }
        let before = (self.copied_bytes(), self.moves_left());
        let mut step = DriveStep::default();
        for mut running in std::mem::take(&mut self.running) {
            let verdict = running.judge(drives, now, &mut step);
            self.settle(running, verdict);
        }
        if before != (self.copied_bytes(), self.moves_left()) {
            self.progressed_at = now;
        }
        step
    }

    /// The broker's answer for a replica of `DriveStep::start`.
    pub fn on_started(&mut self, name: &PartitionName, error_code: i16, now: Monotonic) {
        let Some(place) = self.running.iter().position(|it| it.change.name == *name) else { return };
        let mut running = self.running.remove(place);
        running.confirmed_at = Some(now);
        let target = &running.change.to;
        let refusal = |reason: String| Verdict::Failed(MoveFailure::NotStarted(reason));
        let verdict = match ErrorCode::from_code(error_code) {
            Some(ErrorCode::None) => Verdict::GoesOn,
            Some(ErrorCode::UnknownTopicOrPartition | ErrorCode::ReplicaNotAvailable) => Verdict::Vanished,
            Some(ErrorCode::InvalidReplicaAssignment) => refusal(format!("{target} has a cordon")),
            Some(ErrorCode::KafkaStorageError) => refusal(format!("a drive of node {} has failed", self.node)),
            Some(ErrorCode::LogDirNotFound) => refusal(format!("node {} has no drive {target}", self.node)),
            _ => refusal(format!("node {} answers {}", self.node, ErrorCode::name_of(error_code))),
        };
        self.settle(running, verdict);
    }

    fn settle(&mut self, running: RunningMove, verdict: Verdict) {
        match verdict {
            Verdict::GoesOn => self.running.push(running),
            Verdict::Moved => {
                self.tally.moved += 1;
                self.tally.copied_bytes += running.change.copied_bytes();
            }
            Verdict::Vanished => self.tally.vanished += 1,
            Verdict::Failed(reason) => {
                if reason == MoveFailure::CopyDropped {
                    self.drop_waiting(&MoveFailure::Cancelled);
                }
                self.tally.failures.push((running.change.name, reason));
            }
        }
    }
}

impl RunningMove {
    fn judge(&mut self, drives: &[DriveContents], now: Monotonic, step: &mut DriveStep) -> Verdict {
        let DriveMove { name, from, to, .. } = &self.change;
        let current = drives.iter().find(|drive| drive.replicas.contains_key(name));
        let future = drives.iter().find(|drive| drive.future_replicas.contains_key(name));
        if future.is_none() && current.is_some_and(|drive| drive.name == *to) {
            return Verdict::Moved;
        }
        if let Some(failed) = drives.iter().find(|drive| drive.has_failed && [from, to].contains(&&drive.name)) {
            return Verdict::Failed(MoveFailure::DriveFailed(failed.name.clone()));
        }
        let copy = future.filter(|drive| drive.name == *to);
        if let Some(drive) = copy {
            self.copied = Some(drive.future_replicas[name]);
            self.confirmed_at = Some(now);
        }
        match (&self.given_up, self.confirmed_at) {
            // A copy that was just asked for can be taken back only when it shows.
            (Some(_), Some(at)) if self.copied.is_none() && now.since(at) < GAP_MAX => {}
            (Some(reason), _) => match copy.and(current) {
                Some(source) => step.cancel.push((name.clone(), source.name.clone())),
                None => return Verdict::Failed(reason.clone()),
            },
            (None, None) => step.start.push((name.clone(), to.clone())),
            (None, Some(at)) if now.since(at) < GAP_MAX => {}
            (None, Some(_)) if current.is_none() => return Verdict::Vanished,
            // A broker keeps the request for a replica that is not whole, and would begin without a throttle later.
            (None, Some(_)) if self.copied.is_none() => {
                step.cancel.push((name.clone(), from.clone()));
                let reason = "no copy has begun; the replica may be under repair, or the drive may be full";
                return Verdict::Failed(MoveFailure::NotStarted(reason.to_owned()));
            }
            (None, Some(_)) => return Verdict::Failed(MoveFailure::CopyDropped),
        }
        Verdict::GoesOn
    }
}
