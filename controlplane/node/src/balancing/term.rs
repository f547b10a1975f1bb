//! Decides when to balance, for as long as this node is the active controller.

use super::plan_job::FinishedPlan;
use super::planner::Planner;
use super::roster::Roster;
use super::run::{Run, decide};
use super::survey::BrokerSurvey;
use crate::surroundings::Surroundings;
use balancer::{BrokerRole, Move, MoveFailure, MoveTally};
use base::{Monotonic, NodeId, SortedSet};
use image::resource_type;
use settings::BalanceSettings;
use std::time::Duration;
use wire::messages::IncrementalAlterConfigsRequest;
use wire::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};

/// Brokers that start together get one plan. The pause is at most a quarter of `balance.absence.ms`.
const FIRST_PAUSE: Duration = Duration::from_secs(10);
/// The pause doubles with each plan, until the brokers change.
const PAUSE_MAX: Duration = Duration::from_secs(300);
/// The log names so many risks of one plan.
const RISKS_LOGGED: usize = 10;

/// What the end of a run means for the new brokers.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Promise {
    /// They have their share, unless a move fails.
    Even,
    Partial,
    /// This controller has cut the run short, so its cancelled moves are no wish of an operator.
    Interrupted,
}

pub(super) struct Term {
    roster: Roster,
    run: Option<Run>,
    promise: Promise,
    pause: Duration,
    plan_at: Monotonic,
    /// The topics for which the last plan has found no safe broker.
    held_back: usize,
}

impl Term {
    pub fn begin(node: &Surroundings<'_>) -> Term {
        let state = node.metadata.controller().state();
        let now = node.now.monotonic;
        let run = Some(Run::inherited(state.image(), &BalanceSettings::of(state.settings()), now));
        Term {
            roster: Roster::default(),
            run,
            promise: Promise::Partial,
            pause: FIRST_PAUSE,
            plan_at: now,
            held_back: 0,
        }
    }

    pub fn held_back_topics(&self) -> usize {
        self.held_back
    }

    /// Returns false if there is nothing to do until the settings change.
    pub fn step(&mut self, planner: &mut Planner, progress: &mut BrokerSurvey, node: &mut Surroundings<'_>) -> bool {
        let now = node.now.monotonic;
        let state = node.metadata.controller().state();
        let settings = BalanceSettings::of(state.settings());
        let is_first_look = self.roster.roles().is_empty();
        if !settings.is_automatic {
            self.roster = Roster::default();
            self.held_back = 0;
        }
        if !settings.is_automatic || self.roster.update(state, &settings, now) {
            planner.abandon(node.sockets, node.relay_orders);
            self.pause = FIRST_PAUSE.min(settings.absence / 4);
            self.plan_at = now + self.pause;
            if let Some(run) = self.run.as_mut().filter(|_| !is_first_look) {
                run.mover.start_no_more();
                self.promise = Promise::Interrupted;
            }
        }
        // A broker counts as new again when it returns, or when its cordon ends.
        let mut balanced = settings.balanced_brokers.clone();
        balanced.retain(|id| {
            let has_left = matches!(self.roster.roles().get(id), Some(BrokerRole::Cordoned | BrokerRole::Emptied));
            !has_left || state.image().cluster.broker(NodeId(*id)).is_none()
        });
        if let Some(finished) = planner.take_plan() {
            // The list keeps an unregistered broker while it has replicas, because nothing else names it.
            let emptied = self.roster.with_role(BrokerRole::Emptied);
            balanced.retain(|id| !emptied.contains(id) || finished.plan.before[id].replicas > 0);
            self.start(finished, &settings, now);
        }
        if let Some(run) = &mut self.run {
            run.measure(progress, node);
            run.step(settings.throttle, node);
        } else if planner.is_idle() && now >= self.plan_at {
            self.plan_if_needed(&balanced, planner, node);
        }
        if let Some(run) = self.run.take_if(|run| run.mover.moves_left() == 0) {
            progress.abandon(node.sockets, node.relay_orders);
            self.finish(run.mover.tally(), &mut balanced, now);
        }
        if balanced != settings.balanced_brokers {
            store_balanced(&balanced, node);
        }
        settings.is_automatic || self.run.is_some()
    }

    fn plan_if_needed(&mut self, balanced: &SortedSet<i32>, planner: &mut Planner, node: &Surroundings<'_>) {
        let open = self.roster.with_role(BrokerRole::Open);
        let is_calm =
            self.roster.with_role(BrokerRole::Kept).is_empty() && !node.metadata.controller().state().is_reassigning();
        let evens_out = is_calm && open.len() > 1 && !open.is_subset(balanced);
        if evens_out || !self.roster.with_role(BrokerRole::Emptied).is_empty() {
            planner.begin(self.roster.roles().clone(), evens_out, node);
        } else {
            self.held_back = 0;
        }
    }

    fn start(&mut self, finished: FinishedPlan, settings: &BalanceSettings, now: Monotonic) {
        debug_assert!(self.run.is_none());
        let FinishedPlan { plan, is_even, held_back } = finished;
        self.held_back = held_back.len();
        for risk in plan.risks.iter().filter(|risk| held_back.contains(&risk.topic)).take(RISKS_LOGGED) {
            tracing::warn!(
                topic = risk.topic.as_str(),
                broker = risk.node,
                reason = %risk.hazard,
                "balancing keeps a topic from a broker that might delete or refuse more of its records; give the \
                 brokers equal defaults, or the topic its own settings"
            );
        }
        if let Some((first, reason)) = plan.blocked.first() {
            tracing::warn!(partitions = plan.blocked.len(), %first, %reason, "replicas of an absent broker cannot be replaced");
        }
        if !plan.moves.is_empty() {
            let bytes: u64 = plan.moves.iter().map(Move::copied_bytes).sum();
            let absent = self.roster.with_role(BrokerRole::Emptied);
            tracing::info!(partitions = plan.moves.len(), bytes, ?absent, "balancing begins");
        }
        self.promise = if is_even { Promise::Even } else { Promise::Partial };
        self.run = Some(Run::new(plan.moves, settings, now));
    }

    fn finish(&mut self, tally: &MoveTally, balanced: &mut SortedSet<i32>, now: Monotonic) {
        if let Some((first, reason)) = tally.failures.first() {
            tracing::info!(moved = tally.moved, left = tally.failures.len(), %first, %reason, "balancing has stopped");
        } else if tally.moved > 0 {
            tracing::info!(moved = tally.moved, "balancing has ended");
        }
        let has = |wanted: MoveFailure| tally.failures.iter().any(|(_, failure)| *failure == wanted);
        let is_called_off = self.promise != Promise::Interrupted && has(MoveFailure::Cancelled);
        // Another plan could undo the reassignment with which an operator has replaced a move.
        let is_complete = tally.failures.iter().all(|(_, failure)| *failure == MoveFailure::Superseded);
        if is_called_off || (self.promise == Promise::Even && is_complete) {
            balanced.extend(self.roster.with_role(BrokerRole::Open));
        }
        self.plan_at = now + if is_called_off { PAUSE_MAX } else { self.pause };
        self.pause = PAUSE_MAX.min(self.pause * 2);
    }
}

fn store_balanced(brokers: &SortedSet<i32>, node: &mut Surroundings<'_>) {
    let value = Some(brokers.iter().map(i32::to_string).collect::<Vec<_>>().join(",").into());
    let configs = vec![AlterableConfig { name: BalanceSettings::BALANCED_BROKERS.into(), value, ..Default::default() }];
    let resources = vec![AlterConfigsResource { resource_type: resource_type::BROKER, configs, ..Default::default() }];
    decide(IncrementalAlterConfigsRequest { resources, ..Default::default() }.into(), node);
}
