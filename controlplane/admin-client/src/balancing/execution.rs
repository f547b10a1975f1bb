//! Carries out moves, one step for each call.
//!
//! A throttle is set before its move starts, and removed after the move has ended. So a process that is killed leaves
//! only throttled moves, which end by themselves, and marked throttles, which the next run removes.

use super::drives::remove_spent_drive_rate;
use super::newest::take_newest;
use super::observation::{measure, observe};
use super::stored::{edit_throttles, read_throttles};
use crate::maintenance::marks::nodes_in_maintenance;
use balancer::{
    Initiator, Move, MoveStep, Mover, Observation, ReplicaSizes, ReplicaState, ThrottleHolder, Throttler,
    election_request, reassignment_request,
};
use base::{Monotonic, SortedSet};
use client::{ClientResult as Result, Cluster, Subject, Target, check};
use std::time::Instant;

/// A reassignment that the cluster is carrying out.
pub struct OngoingMove {
    pub change: Move,
    pub missing_bytes: u64,
    /// `None` if another tool has started it.
    pub initiator: Option<Initiator>,
}

pub struct Execution {
    mover: Mover,
    throttler: Throttler,
    adds_throttles: bool,
    began: Instant,
    seen: Observation,
}

pub fn ongoing_moves(cluster: &mut Cluster) -> Result<Vec<OngoingMove>> {
    let (mut seen, metadata) = observe(cluster, Some(SortedSet::new()))?;
    seen.partitions.retain(|_, state| state.is_moving());
    let topics: Vec<_> = metadata.topics.keys().map(|name| ThrottleHolder::Topic(name.as_str().into())).collect();
    let stored = cluster.retry(|cluster| read_throttles(cluster, &topics))?;
    let marks = [Initiator::Command, Initiator::Controller].map(|it| (it, it.marked_replicas(&stored)));
    let moves: Vec<Move> = seen.partitions.iter().map(|(name, state)| Move::running(name.clone(), state, 0)).collect();
    let sizes = measure(cluster, &mut moves.iter(), &seen.up);
    let describe = |(change, state): (Move, &ReplicaState)| OngoingMove {
        missing_bytes: missing_bytes(&change, state, &sizes),
        initiator: marks
            .iter()
            .find(|(_, marked)| marked.get(&change.name).is_some_and(|it| state.adds_only(it)))
            .map(|it| it.0),
        change: Move { bytes: sizes.of_partition(&change.name, state), ..change },
    };
    Ok(moves.into_iter().zip(seen.partitions.values()).map(describe).collect())
}

fn missing_bytes(planned: &Move, state: &ReplicaState, sizes: &ReplicaSizes) -> u64 {
    let whole = sizes.of_partition(&planned.name, state);
    planned.filling(state).map(|node| whole.saturating_sub(sizes.of_replica(&planned.name, node).unwrap_or(0))).sum()
}

/// Removes the throttles that commands have set for moves which have ended.
pub fn remove_spent_throttles(cluster: &mut Cluster) -> Result<()> {
    cluster.retry(|cluster| {
        let (seen, metadata) = observe(cluster, None)?;
        let topics = metadata.topics.keys().map(|name| ThrottleHolder::Topic(name.as_str().into()));
        let holders: Vec<_> = seen.up.iter().copied().map(ThrottleHolder::Node).chain(topics).collect();
        seen.up.iter().try_for_each(|node| remove_spent_drive_rate(cluster, *node))?;
        let stored = read_throttles(cluster, &holders)?;
        edit_throttles(cluster, &Throttler::new(Initiator::Command, 0).removals(&stored, &|name| seen.is_moving(name)))
    })
}

impl Execution {
    /// `rate` is in bytes per second. A move fails if a broker that it needs is down for the timeout of the cluster.
    pub fn of_plan(cluster: &Cluster, moves: Vec<Move>, rate: u64) -> Execution {
        Execution {
            mover: Mover::new(moves, rate, cluster.config().timeout()),
            throttler: Throttler::new(Initiator::Command, rate),
            adds_throttles: true,
            began: Instant::now(),
            seen: Observation::default(),
        }
    }

    /// Follows running moves. Without a rate, their throttles stay as they are.
    pub fn of_ongoing(cluster: &Cluster, moves: Vec<Move>, rate: Option<u64>) -> Execution {
        let mut execution = Execution::of_plan(cluster, Vec::new(), rate.unwrap_or(0));
        execution.adds_throttles = rate.is_some();
        moves.into_iter().for_each(|change| execution.mover.adopt(change, Monotonic::ZERO));
        execution
    }

    pub fn mover(&self) -> &Mover {
        &self.mover
    }

    /// The next steps take back the running moves.
    pub fn cancel(&mut self) {
        self.mover.cancel(self.now());
    }

    /// Returns the bytes that the new replicas still lack. Call it regularly, so that stalled moves end.
    pub fn measure_progress(&mut self, cluster: &mut Cluster) -> u64 {
        let sizes = measure(cluster, &mut self.mover.running(), &self.seen.up);
        self.mover.on_measured(&sizes, self.now());
        self.mover.running().filter_map(|it| Some(missing_bytes(it, self.seen.partitions.get(&it.name)?, &sizes))).sum()
    }

    /// A change that fails for a passing reason is not repeated blindly. The next step looks at the cluster first.
    pub fn step(&mut self, cluster: &mut Cluster) -> Result<()> {
        let (seen, metadata) = observe(cluster, Some(self.mover.watched().map(|name| name.topic.as_str()).collect()))?;
        self.seen = seen;
        // Without the right to know the marks, the election of such a node fails after the timeout.
        self.seen.in_maintenance = cluster.within(cluster.detail_time(), nodes_in_maintenance).unwrap_or_default();
        let doubts = self.mover.in_doubt(&self.seen);
        take_newest(cluster, &mut self.seen, &metadata, &doubts);
        let mut step = self.mover.advance(&self.seen, self.now());
        for action in [Execution::update_throttles, Execution::ask_controller] {
            match cluster.within(cluster.detail_time(), |cluster| action(self, cluster, &step)) {
                Err(error) if error.is_retriable() => self.mover.postpone_starts(&mut step, &error.to_string()),
                outcome => outcome?,
            }
        }
        Ok(())
    }

    fn now(&self) -> Monotonic {
        Monotonic::ZERO + self.began.elapsed()
    }

    fn update_throttles(&mut self, cluster: &mut Cluster, _: &MoveStep) -> Result<()> {
        let mut holders = self.throttler.cover(&mut self.mover.running());
        holders.retain(|holder| !matches!(holder, ThrottleHolder::Node(id) if !self.seen.up.contains(id)));
        let stored = read_throttles(cluster, &holders)?;
        edit_throttles(cluster, &self.throttler.removals(&stored, &|name| self.seen.is_moving(name)))?;
        if self.adds_throttles {
            edit_throttles(cluster, &self.throttler.additions(&stored))?;
        }
        Ok(())
    }

    fn ask_controller(&mut self, cluster: &mut Cluster, step: &MoveStep) -> Result<()> {
        if let Some(mut request) = reassignment_request(step) {
            request.timeout_ms = cluster.timeout_ms();
            let response = cluster.call(Target::Any, 0, &request)?;
            check(response.error_code, response.error_message.as_deref(), Subject::Cluster)?;
            self.mover.on_response(&response, self.now());
        }
        let Some(mut request) = election_request(step) else { return Ok(()) };
        request.timeout_ms = cluster.timeout_ms();
        check(cluster.call(Target::Any, 2, &request)?.error_code, None, Subject::Cluster)
    }
}
