//! With `balance.auto`, the active controller gives a new broker its share, and replaces the replicas of an absent one.
//!
//! All that the next controller needs is in the metadata: `balance.brokers`, the reassignments, and their throttles.

mod answers;
mod inquiry;
pub(crate) mod plan_job;
mod planner;
pub(crate) mod relay;
mod roster;
mod run;
mod survey;
mod term;

use crate::surroundings::Surroundings;
use base::Monotonic;
use plan_job::{FinishedPlan, PlanJob};
use planner::Planner;
use relay::courier::Courier;
use relay::messages::Order;
use std::time::Duration;
use survey::BrokerSurvey;
use term::Term;

const BETWEEN_STEPS: Duration = Duration::from_millis(250);

#[derive(Default)]
pub(crate) struct Balancing {
    planner: Planner,
    /// Measures the running moves.
    progress: BrokerSurvey,
    /// `None` unless this node is the active controller.
    term: Option<Term>,
    step_at: Option<Monotonic>,
    /// What this node's broker asks for another node's controller.
    courier: Courier,
}

impl Balancing {
    pub fn on_settings_changed(&mut self) {
        self.step_at.get_or_insert(Monotonic::ZERO);
    }

    /// Returns true if the controller may have made records.
    pub fn advance(&mut self, is_stopping: bool, node: &mut Surroundings<'_>) -> bool {
        let now = node.now.monotonic;
        let is_active = node.metadata.is_controller() && !is_stopping;
        let is_due = is_active && (self.term.is_none() || self.step_at.is_some_and(|at| at <= now));
        if is_due {
            let term = self.term.get_or_insert_with(|| Term::begin(node));
            let goes_on = term.step(&mut self.planner, &mut self.progress, node);
            self.step_at = goes_on.then(|| now + BETWEEN_STEPS);
        } else if !is_active {
            self.term = None;
            self.step_at = None;
            self.planner.abandon(node.sockets, node.relay_orders);
            self.progress.abandon(node.sockets, node.relay_orders);
        }
        self.planner.advance(node);
        self.progress.advance(node);
        self.courier.advance(node);
        is_due
    }

    pub fn on_relay_orders(&mut self, orders: Vec<Order>) {
        self.courier.on_orders(orders);
    }

    pub fn held_back_topics(&self) -> usize {
        self.term.as_ref().map_or(0, Term::held_back_topics)
    }

    pub fn take_job(&mut self) -> Option<Box<PlanJob>> {
        self.planner.take_job()
    }

    pub fn on_planned(&mut self, plan: FinishedPlan) {
        self.planner.on_planned(plan);
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        Monotonic::earliest([
            self.step_at,
            self.planner.next_deadline(),
            self.progress.next_deadline(),
            self.courier.next_deadline(),
        ])
    }
}
