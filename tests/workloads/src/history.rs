//! What all clients of a run share: the time, the situations so far, and the ledger of transactions.

use crate::excuses::Excuse;
use crate::transactions::layout::WorkloadOptions;
use crate::transactions::ledger::Ledger;
use crate::vocabulary::{Situations, VersionedRequest};
use base::{Monotonic, Now};
use std::collections::VecDeque;

#[derive(Debug, Default)]
pub struct History {
    now: Now,
    true_time: Monotonic,
    is_ending: bool,
    /// The workload of tiered reads has begun.
    pub(crate) has_tiering: bool,
    pub(crate) transactions: Ledger,
    delayed: VecDeque<VersionedRequest>,
    situations: Situations,
}

impl History {
    pub fn new(options: &WorkloadOptions) -> History {
        let mut history = History::default();
        history.transactions.set_transactional_ids(options.ids.len());
        history
    }

    pub(crate) fn set_true_time(&mut self, time: Monotonic) {
        self.true_time = time;
    }

    /// The clock of the carriers. Unlike `now`, it never jumps.
    pub fn true_time(&self) -> Monotonic {
        self.true_time
    }

    pub(crate) fn excuse(&mut self, excuse: Excuse) {
        self.situations.excuse(excuse);
    }

    /// The monotonic time must also jump when the broker's wall clock is set forward, because that may end timeouts.
    pub fn set_time(&mut self, now: Now) {
        self.now = now;
    }

    /// From now on the clients finish what they have begun, and then end.
    pub fn end_workload(&mut self) {
        self.is_ending = true;
    }

    /// For each transactional id, how many of its commits were acknowledged.
    pub fn commits(&self) -> &[u64] {
        self.transactions.commits()
    }

    /// Returns whether a transactional id has begun and committed a transaction since `commits` returned `before`.
    pub fn has_committed_since(&self, id: usize, before: &[u64]) -> bool {
        // The first commit may belong to a transaction that had begun earlier.
        self.commits()[id] >= before[id] + 2
    }

    pub fn situations(&self) -> &Situations {
        &self.situations
    }

    pub fn count(&mut self, situation: &str) {
        self.situations.count(situation);
    }

    pub fn now(&self) -> Now {
        self.now
    }

    pub fn is_ending(&self) -> bool {
        self.is_ending
    }

    /// Keeps a request back, as a network may.
    pub(crate) fn delay(&mut self, request: VersionedRequest) {
        self.delayed.push_back(request);
    }

    pub fn has_delayed(&self) -> bool {
        !self.delayed.is_empty()
    }

    pub fn take_delayed(&mut self) -> Option<VersionedRequest> {
        self.delayed.pop_front()
    }
}
