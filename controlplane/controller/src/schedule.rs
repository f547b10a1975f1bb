//! The work that the active controller does without a request, and when.

use crate::broker_sessions::BrokerSessions;
use crate::cluster_state::ClusterState;
use crate::event_records::EventRecords;
use crate::handover::Handovers;
use crate::maintenance::Demotions;
use crate::options::{ControllerOptions, SWEEP_MAX};
use crate::security::token_expiry;
use crate::security::token_hmacs::token_secret;
use base::health::IllNode;
use base::{Monotonic, NodeId, Now, PartitionId, SortedSet};
use image::MetadataRecord;
use settings::Value;
use std::time::Duration;
use wire::messages::NoOpRecord;

/// The pause between two brokers that are fenced because their sessions ended. Other events run meanwhile.
const FENCE_PAUSE: Duration = Duration::from_millis(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Task {
    /// Elect leaders for partitions without one, beginning with this partition.
    ElectLeaderless(PartitionId),
    /// Fence a broker whose session has ended.
    FenceBroker,
    /// Move partitions away from an ill broker.
    HandOver,
    /// Move leaderships away from a broker in maintenance.
    Demote,
    /// Return leaderships to preferred replicas.
    BalanceLeaders,
    /// Write a record without content, so that others see the log move.
    WriteNoOp,
    /// Elect any replica for partitions without a leader, if their topics allow that.
    ElectUnclean,
    /// Remove the delegation tokens that have expired.
    SweepTokens,
}

pub(crate) struct Schedule {
    /// Where the election of leaders continues after a broker was unfenced. `None` if no election is unfinished.
    leaderless_from: Option<PartitionId>,
    /// The brokers whose heartbeats wait for that election.
    unfenced: Vec<NodeId>,
    /// Where the election of preferred replicas continues.
    balance_from: PartitionId,
    handovers: Handovers,
    demotions: Demotions,
    fence: Timer,
    balance: Option<Timer>,
    /// `None` if metadata.max.idle.interval.ms is 0, or if the quorum has no other node.
    no_op: Option<Timer>,
    unclean: Timer,
    /// `None` if tokens are switched off.
    tokens: Option<Timer>,
}

struct Timer {
    interval: Duration,
    next: Monotonic,
}

impl Timer {
    fn new(interval: Duration, now: Monotonic) -> Timer {
        Timer { interval, next: now + interval }
    }

    fn for_no_ops(options: &ControllerOptions, now: Monotonic) -> Option<Timer> {
        options.idle_interval.filter(|_| options.quorum_nodes.len() > 1).map(|interval| Timer::new(interval, now))
    }
}

impl Schedule {
    pub fn new(options: &ControllerOptions, now: Monotonic) -> Schedule {
        let timer = |interval: Duration| Timer::new(interval, now);
        let sweep_ms = options.settings.value("delegation.token.expiry.check.interval.ms").and_then(Value::as_integer);
        let sweep_interval = Duration::from_millis(sweep_ms.unwrap_or(0).clamp(1, u32::MAX.into()).unsigned_abs());
        Schedule {
            leaderless_from: None,
            unfenced: Vec::new(),
            balance_from: PartitionId::default(),
            handovers: Handovers::default(),
            demotions: Demotions::default(),
            fence: timer((options.session_timeout / 8).max(Duration::from_millis(1))),
            balance: options.leader_balance_interval.map(timer),
            no_op: Timer::for_no_ops(options, now),
            unclean: timer(options.unclean_election_interval),
            tokens: token_secret(&options.settings).map(|_| timer(sweep_interval)),
        }
    }

    /// When the next task is due.
    pub fn next_deadline(&self) -> Monotonic {
        if self.leaderless_from.is_some() {
            return Monotonic::ZERO;
        }
        let optional = self.balance.iter().chain(&self.no_op).chain(&self.tokens).map(|timer| timer.next);
        let passes = self.handovers.next_deadline().into_iter().chain(self.demotions.next_deadline());
        optional.chain(passes).fold(self.fence.next.min(self.unclean.next), Monotonic::min)
    }

    pub fn on_voters_changed(&mut self, options: &ControllerOptions, now: Monotonic) {
        self.no_op = Timer::for_no_ops(options, now);
    }

    /// Elects leaders for partitions without one in the next events, beginning with this partition.
    pub fn elect_leaderless_from(&mut self, next: Option<PartitionId>) {
        self.leaderless_from = next;
        if next.is_none() {
            self.unfenced.clear();
        }
    }

    /// Does a share of the elections that follow the unfence of a broker. Returns true if some are left.
    pub fn elect_after_unfence(&mut self, broker: NodeId, is_new: bool, records: &mut EventRecords<'_>) -> bool {
        if is_new {
            self.leaderless_from = Some(PartitionId::default());
            self.unfenced.push(broker);
        }
        let Some(from) = self.leaderless_from.filter(|_| self.unfenced.contains(&broker)) else { return false };
        self.elect_leaderless_from(records.elect_leaderless(is_new.then_some(broker), from));
        self.leaderless_from.is_some()
    }

    pub fn set_ill_nodes(&mut self, ill: &[IllNode]) {
        self.handovers.set(ill);
    }

    pub fn set_maintenance(&mut self, nodes: &SortedSet<NodeId>) {
        self.demotions.set(nodes);
    }

    /// By how much the check of the sessions is late. The same time is not returned again.
    pub fn take_delay(&mut self, now: Monotonic) -> Duration {
        let delay = now.since(self.fence.next);
        self.fence.next = self.fence.next.max(now);
        delay
    }

    /// Does one event's share of a task that is due, and returns its records. `None` if nothing is due.
    pub fn run(
        &mut self,
        state: ClusterState<'_>,
        sessions: &mut BrokerSessions,
        now: Now,
    ) -> Option<Vec<MetadataRecord>> {
        let Now { monotonic: now, wall } = now;
        let task = self.due(now)?;
        let mut records = EventRecords::new(state);
        let at_once = |unfinished: bool| unfinished.then_some(Duration::ZERO);
        let pause = match task {
            Task::ElectLeaderless(from) => {
                self.elect_leaderless_from(records.elect_leaderless(None, from));
                None
            }
            Task::FenceBroker => fence_expired(state, sessions, now, &mut records),
            Task::HandOver => {
                self.handovers.run(state, now, &mut records);
                None
            }
            Task::Demote => {
                self.demotions.run(state, now, &mut records);
                None
            }
            Task::BalanceLeaders => {
                let next = records.elect_preferred(self.balance_from);
                self.balance_from = next.unwrap_or_default();
                at_once(next.is_some())
            }
            Task::WriteNoOp => {
                records.push(MetadataRecord::v0(NoOpRecord::default()));
                None
            }
            Task::SweepTokens => {
                let mut removals = token_expiry::sweep(state.image, wall);
                removals.by_ref().take(SWEEP_MAX).for_each(|removal| records.push(removal));
                at_once(removals.next().is_some())
            }
            Task::ElectUnclean => {
                self.elect_leaderless_from(records.elect_leaderless(None, PartitionId::default()));
                None
            }
        };
        self.done(task, pause, now);
        Some(records.into_vec())
    }

    fn due(&self, now: Monotonic) -> Option<Task> {
        let is_due = |timer: &Timer| timer.next <= now;
        if let Some(from) = self.leaderless_from {
            Some(Task::ElectLeaderless(from))
        } else if is_due(&self.fence) {
            Some(Task::FenceBroker)
        } else if self.handovers.next_deadline().is_some_and(|at| at <= now) {
            Some(Task::HandOver)
        } else if self.demotions.next_deadline().is_some_and(|at| at <= now) {
            Some(Task::Demote)
        } else if self.balance.as_ref().is_some_and(is_due) {
            Some(Task::BalanceLeaders)
        } else if self.no_op.as_ref().is_some_and(is_due) {
            Some(Task::WriteNoOp)
        } else if self.tokens.as_ref().is_some_and(is_due) {
            Some(Task::SweepTokens)
        } else {
            is_due(&self.unclean).then_some(Task::ElectUnclean)
        }
    }

    /// Sets when the task runs again: after this pause if it is unfinished, otherwise after its interval.
    fn done(&mut self, task: Task, pause: Option<Duration>, now: Monotonic) {
        let timer = match task {
            Task::ElectLeaderless(_) | Task::HandOver | Task::Demote => return,
            Task::FenceBroker => Some(&mut self.fence),
            Task::BalanceLeaders => self.balance.as_mut(),
            Task::WriteNoOp => self.no_op.as_mut(),
            Task::SweepTokens => self.tokens.as_mut(),
            Task::ElectUnclean => Some(&mut self.unclean),
        };
        let timer = timer.expect("a task without a timer is never due");
        timer.next = now + pause.unwrap_or(timer.interval);
    }
}

/// Fences one broker whose session has ended. Returns the pause before the next one, or `None` if there is none.
fn fence_expired(
    state: ClusterState<'_>,
    sessions: &mut BrokerSessions,
    now: Monotonic,
    records: &mut EventRecords<'_>,
) -> Option<Duration> {
    let (id, epoch) = sessions.take_expired(now)?;
    match state.image.cluster.broker(id) {
        None => sessions.remove(id),
        // The session was that of an earlier registration.
        Some(broker) if broker.epoch != epoch => {}
        Some(broker) => {
            if records.fence(broker) {
                sessions.continue_fencing(id, epoch);
                return Some(Duration::ZERO);
            }
        }
    }
    Some(FENCE_PAUSE)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `alone` means that no other node reads the log.
    fn schedule(alone: bool) -> Schedule {
        let timer = |seconds| Timer::new(Duration::from_secs(seconds), Monotonic::ZERO);
        Schedule {
            leaderless_from: None,
            unfenced: Vec::new(),
            balance_from: PartitionId::default(),
            handovers: Handovers::default(),
            demotions: Demotions::default(),
            fence: timer(1),
            balance: Some(timer(2)),
            no_op: (!alone).then(|| timer(2)),
            unclean: timer(3),
            tokens: None,
        }
    }

    fn at(milliseconds: u64) -> Monotonic {
        Monotonic::ZERO + Duration::from_millis(milliseconds)
    }

    #[test]
    fn fencing_pauses_between_brokers_and_continues_with_one_at_once() {
        let mut schedule = schedule(true);
        assert_eq!((schedule.due(at(999)), schedule.next_deadline()), (None, at(1_000)));
        let unfinished = Some(Duration::ZERO);
        for (now, pause, next) in [(1_000, unfinished, 1_000), (1_000, Some(FENCE_PAUSE), 1_010), (1_010, None, 2_010)]
        {
            assert_eq!(schedule.due(at(now)), Some(Task::FenceBroker));
            schedule.done(Task::FenceBroker, pause, at(now));
            assert_eq!(schedule.fence.next, at(next));
        }
    }

    #[test]
    fn a_controller_that_is_alone_writes_no_empty_records() {
        for (alone, due, next) in [(true, None, 3_000), (false, Some(Task::WriteNoOp), 2_000)] {
            let mut schedule = schedule(alone);
            schedule.done(Task::FenceBroker, None, at(2_000));
            schedule.done(Task::BalanceLeaders, None, at(2_000));
            assert_eq!((schedule.due(at(2_000)), schedule.next_deadline()), (due, at(next)));
        }
    }

    #[test]
    fn unfinished_elections_come_first() {
        let mut schedule = schedule(true);
        let partition = PartitionId::default();
        schedule.elect_leaderless_from(Some(partition));
        assert_eq!(schedule.due(at(9_000)), Some(Task::ElectLeaderless(partition)));
        assert_eq!(schedule.next_deadline(), Monotonic::ZERO);
        schedule.elect_leaderless_from(None);
        assert_eq!(schedule.due(at(9_000)), Some(Task::FenceBroker));
    }
}
