//! The lag of this node's groups, for the metrics. Only a scrape begins a measurement.
//!
//! A measurement reads the committed offsets (`positions`), asks for high watermarks and share state (`questions`), and
//! adds up the differences (`measurement`). Each event does as much of that as its budget allows. The earlier high
//! watermarks (`ends`) give the lag in time.

mod ends;
mod measurement;
mod positions;
mod questions;

use crate::group::Groups;
use crate::runtime::AT_ONCE;
use crate::shards::Shards;
use crate::share::flows::ShareFlows;
use crate::share::terms::{LagQuestion, TaskResult};
use crate::statistics::LagReport;
use crate::turn::CoordinatorTurn;
use base::{Monotonic, PartitionId, PartitionIndex, SortedSet};
use ends::Ends;
use measurement::Measurement;
use std::sync::Arc;
use std::time::Duration;

/// A scrape that cannot wait for its own measurement gets the last report, unless that is older than this.
const REPORT_AGE_MAX: Duration = Duration::from_secs(120);

#[derive(Default)]
pub(crate) struct LagMeter {
    running: Option<Measurement>,
    /// The last report, with the shards that it covers.
    last: Option<(Arc<LagReport>, SortedSet<PartitionIndex>)>,
    /// A running measurement has taken them.
    ends: Ends,
}

impl LagMeter {
    /// Scrapes that overlap share a measurement. With a `series_max` of 0, it visits no group.
    pub fn begin(&mut self, turn: &mut CoordinatorTurn<'_>, flows: &mut ShareFlows, series_max: usize) {
        let now = turn.context.now.monotonic;
        let shards = if series_max == 0 { SortedSet::new() } else { active_shards(turn.groups) };
        self.running.get_or_insert_with(|| Measurement::new(shards, series_max, std::mem::take(&mut self.ends), now));
        self.advance(turn, flows);
    }

    pub fn is_measuring(&self) -> bool {
        self.running.is_some()
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        self.running.as_ref().is_some_and(Measurement::can_step).then_some(AT_ONCE)
    }

    pub fn advance(&mut self, turn: &mut CoordinatorTurn<'_>, flows: &mut ShareFlows) {
        while !turn.context.budget.is_spent()
            && let Some(measurement) = self.running.as_mut().filter(|it| it.can_step())
        {
            if let Some(report) = measurement.step(turn, flows) {
                self.last = Some((Arc::new(report), measurement.shards().clone()));
                self.ends = measurement.take_ends();
                self.running = None;
            }
            // After the step, so that its call needs no timer to wait for the next budget.
            turn.context.budget.spend_step();
        }
    }

    pub fn on_answer(&mut self, question: LagQuestion, partition: PartitionId, result: TaskResult) {
        self.running.as_mut().expect("a measurement waits for all its calls").on_answer(question, partition, result);
    }

    /// A report ends when one of its shards moves, because the new coordinator reports those groups.
    pub fn report(&self, groups: &Shards<Groups>, now: Monotonic) -> Option<Arc<LagReport>> {
        let (report, shards) = self.last.as_ref()?;
        let is_valid = now.since(report.began) <= REPORT_AGE_MAX && shards.is_subset(&active_shards(groups));
        is_valid.then(|| Arc::clone(report))
    }
}

fn active_shards(groups: &Shards<Groups>) -> SortedSet<PartitionIndex> {
    groups.refusals().filter(|(_, refusal)| refusal.is_none()).map(|(at, _)| at).collect()
}
