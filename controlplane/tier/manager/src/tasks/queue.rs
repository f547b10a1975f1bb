//! The partitions that wait for a task. Each has one task at a time and then goes to the back, so none starves.
//!
//! A partition whose task has failed waits for a growing pause. While no task succeeds, the retries of all partitions
//! also share one such pause. So a dead store costs few records, however many partitions there are. A first attempt
//! never waits for a pause, so one damaged segment holds up no other partition.

use crate::schedule::PartitionSchedule;
use base::{Monotonic, PartitionId, SortedMap};
use settings::TierSettings;
use std::time::Duration;

#[derive(Clone, Copy, Debug, Default)]
struct RetryPause {
    length: Duration,
    until: Monotonic,
}

impl RetryPause {
    fn extend(&mut self, settings: &TierSettings, now: Monotonic) {
        self.length = (2 * self.length).max(settings.retry_backoff).min(settings.retry_backoff_max);
        self.until = now + self.length;
    }
}

#[derive(Debug, Default)]
pub(super) struct TaskQueue {
    first_attempts: PartitionSchedule,
    retries: PartitionSchedule,
    pauses: SortedMap<PartitionId, RetryPause>,
    /// `None` if the last task has succeeded.
    shared_pause: Option<RetryPause>,
}

impl TaskQueue {
    pub fn push(&mut self, partition: PartitionId, now: Monotonic) {
        match self.pauses.get(&partition) {
            Some(pause) => self.retries.insert(partition, pause.until.max(now)),
            None => self.first_attempts.insert(partition, now),
        }
    }

    pub fn forget(&mut self, partition: PartitionId) {
        self.first_attempts.remove(partition);
        self.retries.remove(partition);
        self.pauses.remove(&partition);
    }

    pub fn next_time(&self) -> Option<Monotonic> {
        Monotonic::earliest([self.first_attempts.next_time(), self.next_retry()])
    }

    pub fn pop_due(&mut self, settings: &TierSettings, now: Monotonic) -> Option<PartitionId> {
        let next = self.next_time().filter(|at| *at <= now)?;
        if self.next_retry() != Some(next) {
            return self.first_attempts.pop_due(now);
        }
        if let Some(pause) = &mut self.shared_pause {
            pause.extend(settings, now);
        }
        self.retries.pop_due(now)
    }

    pub fn on_success(&mut self, partition: PartitionId) {
        self.pauses.remove(&partition);
        self.shared_pause = None;
    }

    /// The task has not reached the store, so it says nothing about other partitions.
    pub fn postpone(&mut self, partition: PartitionId, settings: &TierSettings, now: Monotonic) {
        self.pauses.entry(partition).or_default().extend(settings, now);
    }

    pub fn on_failure(&mut self, partition: PartitionId, settings: &TierSettings, now: Monotonic) {
        self.postpone(partition, settings, now);
        self.shared_pause.get_or_insert_default();
    }

    fn next_retry(&self) -> Option<Monotonic> {
        Some(self.retries.next_time()?.max(self.shared_pause.unwrap_or_default().until))
    }
}
