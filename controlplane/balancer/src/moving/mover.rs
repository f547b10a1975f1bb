//! Starts a few moves at a time, and follows each to its end.
//!
//! Every step follows from what the cluster shows, so a request that was lost is simply made again.

use super::standstill::{STANDSTILL_MAX, Standstill};
use crate::model::{Move, PartitionName, ReplicaState, without};
use crate::planning::sizes::ReplicaSizes;
use base::{Monotonic, SortedMap, SortedSet};
use std::collections::VecDeque;
use std::fmt;
use std::time::Duration;
use wire::ErrorCode;
use wire::messages::AlterPartitionReassignmentsResponse;

/// Moves at one time. So few keep a topic's list of throttled replicas below the 32,767 characters of a setting.
const RUNNING_MAX: usize = 256;
/// The waiting moves that one step looks at.
const CANDIDATES_MAX: usize = 1024;
/// A broker takes part in more copies than this only while they are too small to keep it busy.
const COPIES_PER_BROKER: usize = 4;
const BUSY_SECONDS: u64 = 5;
const BUSY_BYTES_MAX: u64 = 1 << 30;
/// How long a broker's metadata may lack a change that the controller has confirmed.
const METADATA_LAG: Duration = Duration::from_secs(10);

#[derive(Clone, Debug, Default)]
pub struct Observation {
    /// At least those of `Mover::watched` that exist.
    pub partitions: SortedMap<PartitionName, ReplicaState>,
    /// The brokers that are not fenced.
    pub up: SortedSet<i32>,
    /// A move does not wait for the election of these brokers.
    pub in_maintenance: SortedSet<i32>,
    /// Only the reassignments come from the controller. The rest comes from brokers, and may be older.
    pub may_lag: bool,
}

impl Observation {
    pub fn is_moving(&self, name: &PartitionName) -> bool {
        self.partitions.get(name).is_some_and(ReplicaState::is_moving)
    }
}

/// What to ask of the controller, after the throttles of `Mover::running` are set.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct MoveStep {
    /// `None` cancels the reassignment.
    pub reassign: Vec<(PartitionName, Option<Vec<i32>>)>,
    pub elect: Vec<PartitionName>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MoveFailure {
    Cancelled,
    Superseded,
    Unconfirmed,
    TargetDown(i32),
    NoLeader,
    Stalled,
    NotElected,
    StillRunning,
    NotStarted(String),
    DriveFailed(String),
    DriveStalled,
    CopyDropped,
}

impl fmt::Display for MoveFailure {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            MoveFailure::Cancelled => out.write_str("the move was cancelled"),
            MoveFailure::Superseded => out.write_str("somebody else has reassigned the partition"),
            MoveFailure::Unconfirmed => out.write_str(
                "the reassignment has ended, but the brokers still show the old and the new replicas; their metadata \
                 may lag, so see `pollux cluster quorum`",
            ),
            MoveFailure::TargetDown(node) => write!(out, "node {node} is down"),
            MoveFailure::NoLeader => out.write_str("the partition has no leader"),
            MoveFailure::Stalled => write!(
                out,
                "nothing was copied for {} minutes; check the leader for damaged records, the new brokers for free \
                 space, and the throttle",
                STANDSTILL_MAX.as_secs() / 60
            ),
            MoveFailure::NotElected => out.write_str("the preferred replica has not become the leader"),
            MoveFailure::StillRunning => out.write_str("the move goes on, because it cannot be cancelled safely"),
            MoveFailure::NotStarted(reason) => write!(out, "the move could not start: {reason}"),
            MoveFailure::DriveFailed(drive) => write!(out, "the drive {drive} has failed"),
            MoveFailure::DriveStalled => write!(
                out,
                "nothing was copied for {} minutes; check both drives, and the throttle",
                STANDSTILL_MAX.as_secs() / 60
            ),
            MoveFailure::CopyDropped => {
                out.write_str("the node has dropped the copy; unless somebody has cancelled the move, see its log")
            }
        }
    }
}

#[derive(Clone, Debug, Default)]
pub struct MoveTally {
    pub moved: usize,
    /// By the sizes in the plan.
    pub copied_bytes: u64,
    /// Moves whose topics were deleted.
    pub vanished: usize,
    pub failures: Vec<(PartitionName, MoveFailure)>,
}

impl MoveTally {
    pub fn add(&mut self, other: MoveTally) {
        self.moved += other.moved;
        self.copied_bytes += other.copied_bytes;
        self.vanished += other.vanished;
        self.failures.extend(other.failures);
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Phase {
    Starting,
    Copying,
    /// The controller has accepted the move, but the metadata shows neither it nor its result.
    Missing,
    Leaderless,
    Electing,
    Cancelling(MoveFailure),
}

struct Running {
    planned: Move,
    source: Option<i32>,
    /// The new replicas that were not in sync at the last step.
    filling: Vec<i32>,
    phase: Phase,
    since: Monotonic,
    refusal: Option<String>,
}

pub struct Mover {
    waiting: VecDeque<Move>,
    running: SortedMap<PartitionName, Running>,
    /// Every broker that gains a replica, and since when it is down.
    targets: SortedMap<i32, Option<Monotonic>>,
    busy_bytes: u64,
    patience: Duration,
    standstill: Standstill,
    tally: MoveTally,
}

impl Mover {
    /// `rate` is the throttle. A move fails if a broker that it needs is down for `patience`.
    pub fn new(moves: Vec<Move>, rate: u64, patience: Duration) -> Mover {
        Mover {
            targets: moves.iter().flat_map(Move::added).map(|node| (node, None)).collect(),
            waiting: moves.into(),
            running: SortedMap::new(),
            busy_bytes: rate.saturating_mul(BUSY_SECONDS).min(BUSY_BYTES_MAX),
            patience,
            standstill: Standstill::default(),
            tally: MoveTally::default(),
        }
    }

    /// Follows a reassignment that is running already.
    pub fn adopt(&mut self, planned: Move, now: Monotonic) {
        self.targets.extend(planned.added().map(|node| (node, None)));
        let running = Running::new(planned, None, Phase::Copying, now);
        self.running.insert(running.planned.name.clone(), running);
    }

    /// The partitions that the next observation has to cover.
    pub fn watched(&self) -> impl Iterator<Item = &PartitionName> {
        self.running.keys().chain(self.waiting.iter().take(CANDIDATES_MAX).map(|planned| &planned.name))
    }

    pub fn running(&self) -> impl Iterator<Item = &Move> {
        self.running.values().map(|running| &running.planned)
    }

    /// The partitions that do not look as their moves expect, each with the expected replicas. Another broker may have
    /// newer metadata about them.
    pub fn in_doubt(&self, seen: &Observation) -> SortedMap<PartitionName, Vec<i32>> {
        let waiting = self.waiting.iter().take(CANDIDATES_MAX).map(|planned| (planned, &Phase::Starting));
        let moves = self.running.values().map(|running| (&running.planned, &running.phase)).chain(waiting);
        let doubts = moves.filter_map(|(planned, phase)| {
            let state = seen.partitions.get(&planned.name).filter(|state| !state.is_moving())?;
            let expected = match phase {
                Phase::Starting | Phase::Cancelling(_) => &planned.from,
                _ => &planned.to,
            };
            let lacks_election = *phase == Phase::Electing && state.leader != Some(planned.to[0]);
            (state.replicas != *expected || lacks_election).then(|| (planned.name.clone(), expected.clone()))
        });
        doubts.collect()
    }

    pub fn moves_left(&self) -> usize {
        self.waiting.len() + self.running.len()
    }

    pub fn tally(&self) -> &MoveTally {
        &self.tally
    }

    /// Drops the moves that have not begun.
    pub fn start_no_more(&mut self) {
        self.tally.failures.extend(self.waiting.drain(..).map(|planned| (planned.name, MoveFailure::Cancelled)));
    }

    /// Also takes back the running moves.
    pub fn cancel(&mut self, now: Monotonic) {
        self.start_no_more();
        for running in
            self.running.values_mut().filter(|it| !matches!(it.phase, Phase::Cancelling(_) | Phase::Electing))
        {
            running.enter(Phase::Cancelling(MoveFailure::Cancelled), now);
        }
    }

    pub fn advance(&mut self, seen: &Observation, now: Monotonic) -> MoveStep {
        for (node, down_since) in &mut self.targets {
            *down_since = (!seen.up.contains(node)).then(|| down_since.unwrap_or(now));
        }
        let mut step = MoveStep::default();
        for running in std::mem::take(&mut self.running).into_values() {
            self.follow(running, seen, &mut step, now);
        }
        // Somebody may have cancelled a missing move, and then wants no further ones.
        if self.running.values().all(|running| running.phase != Phase::Missing) {
            self.admit(seen, &mut step, now);
        }
        step
    }

    pub fn on_response(&mut self, response: &AlterPartitionReassignmentsResponse, now: Monotonic) {
        for topic in &response.responses {
            for result in &topic.partitions {
                let name = PartitionName { topic: topic.name.clone(), index: result.partition_index };
                let Some(running) = self.running.get_mut(&name).filter(|it| it.phase == Phase::Starting) else {
                    continue;
                };
                match (result.error_code, &result.error_message) {
                    (0, _) => running.enter(Phase::Copying, now),
                    (_, Some(message)) => running.refusal = Some(message.to_string()),
                    (code, None) => running.refusal = Some(ErrorCode::name_of(code).to_string()),
                }
            }
        }
    }

    /// Takes back the running copies if all of them stand still. The waiting moves then get their turn.
    pub fn on_measured(&mut self, sizes: &ReplicaSizes, now: Monotonic) {
        let copying: Vec<&mut Running> = self.running.values_mut().filter(|it| it.phase == Phase::Copying).collect();
        let filling = copying.iter().flat_map(|it| it.filling.iter().map(|node| (it.planned.name.clone(), *node)));
        if self.standstill.update(filling.collect(), sizes, now) {
            copying.into_iter().for_each(|running| running.enter(Phase::Cancelling(MoveFailure::Stalled), now));
        }
    }

    /// Takes the starts out of a step, because a request for them has failed.
    pub fn postpone_starts(&mut self, step: &mut MoveStep, reason: &str) {
        for (name, _) in step.reassign.extract_if(.., |(_, target)| target.is_some()) {
            self.running.entry(name).and_modify(|running| running.refusal = Some(reason.to_owned()));
        }
    }

    fn lost_target(&self, planned: &Move, now: Monotonic) -> Option<i32> {
        planned.added().find(|node| self.targets[node].is_some_and(|since| now >= since + self.patience))
    }

    fn follow(&mut self, mut running: Running, seen: &Observation, step: &mut MoveStep, now: Monotonic) {
        let name = running.planned.name.clone();
        let Some(state) = seen.partitions.get(&name).filter(|state| state.topic_id == running.planned.topic_id) else {
            self.tally.vanished += 1;
            return;
        };
        if let Some(node) = self.lost_target(&running.planned, now)
            && matches!(running.phase, Phase::Starting | Phase::Copying)
        {
            running.enter(Phase::Cancelling(MoveFailure::TargetDown(node)), now);
        }
        let outcome = match seen.may_lag && running.planned.seems_half_done(state) {
            true => running.await_metadata(state, self.patience, now),
            false => running.advance(state, seen, self.patience, step, now),
        };
        match outcome {
            Ok(false) => _ = self.running.insert(name, running),
            Ok(true) => {
                self.tally.moved += 1;
                self.tally.copied_bytes += running.planned.copied_bytes();
            }
            Err(failure) => {
                if failure == MoveFailure::Cancelled {
                    self.start_no_more();
                }
                self.tally.failures.push((name, failure));
            }
        }
    }

    fn admit(&mut self, seen: &Observation, step: &mut MoveStep, now: Monotonic) {
        let mut copies: SortedMap<i32, Vec<u64>> = SortedMap::new();
        for running in self.running.values().filter(|running| running.phase != Phase::Electing) {
            running.brokers().for_each(|node| copies.entry(node).or_default().push(running.planned.bytes));
        }
        for _ in 0..self.waiting.len().min(CANDIDATES_MAX) {
            let Some(planned) = self.waiting.pop_front_if(|_| self.running.len() < RUNNING_MAX) else { return };
            let source = seen.partitions.get(&planned.name).and_then(|state| state.leader);
            let next = Running::new(planned, source, Phase::Starting, now);
            let is_busy =
                |sizes: &Vec<u64>| sizes.len() >= COPIES_PER_BROKER && sizes.iter().sum::<u64>() >= self.busy_bytes;
            let has_to_wait =
                next.brokers().any(|node| !seen.up.contains(&node) || copies.get(&node).is_some_and(is_busy));
            if has_to_wait && self.lost_target(&next.planned, now).is_none() {
                self.waiting.push_back(next.planned);
                continue;
            }
            next.brokers().for_each(|node| copies.entry(node).or_default().push(next.planned.bytes));
            self.follow(next, seen, step, now);
        }
    }
}

impl Running {
    fn new(planned: Move, source: Option<i32>, phase: Phase, now: Monotonic) -> Running {
        Running { filling: planned.added().collect(), planned, source, phase, since: now, refusal: None }
    }

    /// The receiver and the sender of each copy.
    fn brokers(&self) -> impl Iterator<Item = i32> + '_ {
        self.planned.added().flat_map(|node| [Some(node), self.source]).flatten()
    }

    fn enter(&mut self, phase: Phase, now: Monotonic) {
        if self.phase != phase {
            self.phase = phase;
            self.since = now;
        }
    }

    /// As `advance`, while the metadata is from the middle of the move. A further plan must not build on that.
    fn await_metadata(
        &mut self,
        state: &ReplicaState,
        patience: Duration,
        now: Monotonic,
    ) -> Result<bool, MoveFailure> {
        if let Phase::Cancelling(failure) = &self.phase {
            return if now >= self.since + METADATA_LAG { Err(failure.clone()) } else { Ok(false) };
        }
        self.enter(Phase::Missing, now);
        if state.replicas == self.planned.to {
            return Ok(now >= self.since + METADATA_LAG);
        }
        if now >= self.since + METADATA_LAG + patience { Err(MoveFailure::Unconfirmed) } else { Ok(false) }
    }

    /// Returns true when the move is complete.
    fn advance(
        &mut self,
        state: &ReplicaState,
        seen: &Observation,
        patience: Duration,
        step: &mut MoveStep,
        now: Monotonic,
    ) -> Result<bool, MoveFailure> {
        self.source = state.leader;
        self.filling = self.planned.filling(state).collect();
        self.enter(self.phase_in(state)?, now);
        let Move { name, from, to, .. } = &self.planned;
        let is_overdue = now >= self.since + patience;
        match &self.phase {
            Phase::Starting if is_overdue && state.leader.is_none() => return Err(MoveFailure::NoLeader),
            Phase::Starting if is_overdue && self.refusal.is_some() => {
                return Err(MoveFailure::NotStarted(self.refusal.take().unwrap_or_default()));
            }
            Phase::Starting if state.leader.is_some() => step.reassign.push((name.clone(), Some(to.clone()))),
            Phase::Missing if now >= self.since + METADATA_LAG && state.replicas == *to => return Ok(true),
            Phase::Missing if now >= self.since + METADATA_LAG => {
                let is_as_before =
                    state.replicas.len() == from.len() && without(from, &state.replicas).next().is_none();
                return Err(if is_as_before { MoveFailure::Cancelled } else { MoveFailure::Superseded });
            }
            Phase::Leaderless if is_overdue => self.enter(Phase::Cancelling(MoveFailure::NoLeader), now),
            Phase::Electing if state.leader == Some(to[0]) || !state.in_sync.contains(&to[0]) => return Ok(true),
            Phase::Electing if seen.in_maintenance.contains(&to[0]) => return Ok(true),
            Phase::Electing if is_overdue => return Err(MoveFailure::NotElected),
            Phase::Electing => step.elect.push(name.clone()),
            Phase::Cancelling(_) if is_overdue || depends_on_new_replica(state) => {
                return Err(MoveFailure::StillRunning);
            }
            Phase::Cancelling(_) => step.reassign.push((name.clone(), None)),
            Phase::Starting | Phase::Copying | Phase::Missing | Phase::Leaderless => {}
        }
        Ok(false)
    }

    fn phase_in(&self, state: &ReplicaState) -> Result<Phase, MoveFailure> {
        let has_target = state.target() == self.planned.to;
        // Metadata that lags shows the new replicas of a cancelled move, but not in sync.
        let is_filled = self.planned.filling(state).next().is_none();
        match (&self.phase, state.is_moving()) {
            (_, true) if !has_target => Err(MoveFailure::Superseded),
            (Phase::Cancelling(_), true) => Ok(self.phase.clone()),
            (_, true) if state.leader.is_none() => Ok(Phase::Leaderless),
            (_, true) => Ok(Phase::Copying),
            (_, false) if has_target && is_filled => Ok(Phase::Electing),
            (Phase::Cancelling(failure), false) => Err(failure.clone()),
            (Phase::Starting, false) if state.replicas == self.planned.from => Ok(Phase::Starting),
            (_, false) => Ok(Phase::Missing),
        }
    }
}

/// A new replica is in sync while an old one is not. To cancel would drop a copy that the partition needs.
fn depends_on_new_replica(state: &ReplicaState) -> bool {
    state.adding.iter().any(|node| state.in_sync.contains(node))
        && without(&state.replicas, &state.adding).any(|node| !state.in_sync.contains(&node))
}
