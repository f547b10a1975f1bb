//! Deletes old records: moves the log start of each partition as its retention settings demand.

use crate::api::LogSlot;
use crate::deletion::truncations::Truncations;
use crate::partition::Partition;
use crate::partition::segments::retained_from;
use crate::resources::Resources;
use crate::write::changes::change;
use base::{DeletionClock, Monotonic, Now, WallMillis};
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
    /// A partition that a round has left out, because a deletion would have interrupted the cleaner's pass over it.
    postponed: Option<LogSlot>,
}

impl Retention {
    pub fn new(interval: Duration) -> Retention {
        Retention {
            interval,
            clock: DeletionClock::default(),
            due: Monotonic::ZERO,
            queue: Vec::new(),
            postponed: None,
        }
    }

    pub fn next_deadline(&self) -> Monotonic {
        self.due
    }

    /// The namespace has no space left.
    pub fn hasten(&mut self, now: Now) {
        self.due = self.due.min(now.monotonic + DELAY_WHEN_FULL);
    }

    /// Looks at some partitions when a round is due. Returns whether a round has begun. `in_pass` is the partition that
    /// the cleaner works on. It waits for the end of the pass as in Kafka, unless the namespace is full.
    pub fn poll(
        &mut self,
        now: Now,
        resources: &mut Resources,
        truncations: &Truncations,
        in_pass: Option<LogSlot>,
    ) -> bool {
        if now.monotonic < self.due {
            return false;
        }
        let begins = self.queue.is_empty();
        if begins {
            self.queue.extend(resources.partitions.iter().map(|(slot, _)| slot));
        }
        let wall = self.clock.look(now);
        for slot in self.queue.drain(self.queue.len().saturating_sub(BATCH)..) {
            if in_pass == Some(slot) && !resources.shards.is_full() {
                self.postponed = Some(slot);
            } else {
                delete_old(slot, wall, resources, truncations);
            }
        }
        self.due = now.monotonic + if self.queue.is_empty() { self.interval } else { Duration::ZERO };
        begins
    }

    /// The cleaner has ended a pass.
    pub fn on_pass_ended(&mut self, now: Now, resources: &mut Resources, truncations: &Truncations) {
        if let Some(slot) = self.postponed.take() {
            delete_old(slot, self.clock.look(now), resources, truncations);
        }
    }
}

fn delete_old(slot: LogSlot, now: WallMillis, resources: &mut Resources, truncations: &Truncations) {
    let may_delete = |log: &&Partition| log.config().deletes && log.suspect_from().is_none();
    let Some(log) = resources.partitions.get(slot).filter(may_delete) else { return };
    let wanted = retained_from(log.segments(), log.config(), now, (log.end(), log.high_watermark()));
    let log_start = wanted.map(|to| to.min(log.durable_end())).filter(|to| *to > log.log_start());
    if let Some(to) = log_start.filter(|_| !truncations.is_running(slot)) {
        // Without room in the journal, the next round tries again.
        let _ = change(resources, slot, JournalChange::LogStartMoved { to });
    }
}
