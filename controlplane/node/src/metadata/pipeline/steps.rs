//! Cuts the work on many partitions into short events, so that the node goes on answering its voters and its clients.
//! An event has one *step*: it applies some committed records, or it lets the controller make some.

use controller::SWEEP_MAX;
use quorum::CommittedBatch;
use std::collections::VecDeque;

/// The controller takes no further step while so many records are not applied. Other requests wait behind them.
pub(super) const RECORDS_AHEAD_MAX: i64 = 16 * SWEEP_MAX as i64;

#[derive(Default)]
pub(super) struct Steps {
    /// Committed batches that are not applied yet.
    backlog: VecDeque<CommittedBatch>,
    /// False after a start and after a snapshot. The node then applies all that it gets, and publishes none of it.
    has_caught_up: bool,
    /// The records that this event may still apply. A batch is applied as a whole.
    budget: usize,
    /// A request waits for the next step.
    is_awaited: bool,
}

impl Steps {
    pub fn begin_event(&mut self) {
        self.budget = SWEEP_MAX / 2;
        self.is_awaited = false;
    }

    /// The next committed batch, if this event may apply it.
    pub fn next_batch(&mut self) -> Option<CommittedBatch> {
        let batch = self.backlog.pop_front_if(|_| self.budget > 0 || !self.has_caught_up)?;
        self.budget = self.budget.saturating_sub(batch.records.len());
        Some(batch)
    }

    pub fn has_budget(&self) -> bool {
        self.budget > 0
    }

    pub fn end_step(&mut self) {
        self.budget = 0;
    }

    pub fn await_step(&mut self) {
        self.is_awaited = true;
    }

    /// `has_room` says whether the controller may make further records.
    pub fn is_due(&self, has_room: bool) -> bool {
        !self.backlog.is_empty() || (self.is_awaited && has_room)
    }

    pub fn on_committed(&mut self, batch: CommittedBatch) {
        self.backlog.push_back(batch);
    }

    pub fn on_snapshot(&mut self) {
        self.has_caught_up = false;
    }

    pub fn may_publish(&mut self, has_caught_up: bool) -> bool {
        self.has_caught_up |= has_caught_up;
        self.has_caught_up
    }

    pub fn on_decided(&mut self, records: usize) {
        self.budget = self.budget.saturating_sub(records);
    }

    /// The controller has done a part of a request.
    pub fn on_unfinished(&mut self) {
        self.budget = 0;
        self.is_awaited = true;
    }
}
