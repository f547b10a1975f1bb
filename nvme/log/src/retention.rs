//! Deletes old records: moves the log start of each partition as its retention settings demand.

use crate::api::LogSlot;
use crate::changes::change;
use crate::resources::Resources;
use crate::truncations::Truncations;
use base::{DeletionClock, Monotonic, Now};
use nvme_format::record::JournalChange;
use std::time::Duration;

/// Partitions that one turn looks at. One takes up to 200 ns, and nothing may keep a loop for more than 200 us.
const BATCH: usize = 512;
/// Time until the next round when the namespace is full: producers can only go on if something is deleted.
const DELAY_WHEN_FULL: Duration = Duration::from_secs(1);

pub struct Retention {
    interval: Duration,
    clock: DeletionClock,
    due: Monotonic,
    /// The partitions that the present round has not looked at.
    queue: Vec<LogSlot>,
}

impl Retention {
    pub fn new(interval: Duration) -> Retention {
        Retention { interval, clock: DeletionClock::default(), due: Monotonic::ZERO, queue: Vec::new() }
    }

    pub fn next_deadline(&self) -> Monotonic {
        self.due
    }

    /// The namespace has no space left.
    pub fn hasten(&mut self, now: Now) {
        self.due = self.due.min(now.monotonic + DELAY_WHEN_FULL);
    }

    /// Looks at some partitions when a round is due. Returns whether a round has begun.
    pub fn poll(&mut self, now: Now, resources: &mut Resources, truncations: &Truncations) -> bool {
        if now.monotonic < self.due {
            return false;
        }
        let begins = self.queue.is_empty();
        if begins {
            self.queue.extend(resources.partitions.iter().map(|(slot, _)| slot));
        }
        let wall = self.clock.look(now);
        for slot in self.queue.drain(self.queue.len().saturating_sub(BATCH)..) {
            let log_start = resources.partitions.get(slot).and_then(|partition| partition.retained_from(wall));
            let Some(to) = log_start.filter(|_| !truncations.is_running(slot)) else { continue };
            // Without room in the journal, the next round tries again.
            let _ = change(resources, slot, JournalChange::LogStartMoved { to });
        }
        self.due = now.monotonic + if self.queue.is_empty() { self.interval } else { Duration::ZERO };
        begins
    }
}
