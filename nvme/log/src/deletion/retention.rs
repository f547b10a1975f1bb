//! Deletes old records: moves the log start of each partition as its retention settings demand.

use crate::api::{LogSlot, SpaceLevel};
use crate::deletion::truncations::Truncations;
use crate::partition::Partition;
use crate::partition::segments::{DELETED_AT_ONCE, LogEnd, retained_from};
use crate::resources::Resources;
use crate::write::changes::change;
use base::{DeletionClock, Monotonic, Now, WallMillis};
use nvme_format::record::JournalChange;
use std::time::Duration;

/// Partitions and segments that one turn looks at. One takes up to 200 ns, and nothing may keep a loop for more than 200 us.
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

    /// Begins the next round soon, because the namespace is full. Any core can use the blocks that the round frees.
    pub fn hasten(&mut self, now: Now) {
        self.due = self.due.min(now.monotonic + DELAY_WHEN_FULL);
    }

    /// Looks at some partitions when a round is due. `in_pass` is the partition that
    /// the cleaner works on. It waits for the end of the pass as in Kafka, unless the namespace is full.
    pub fn poll(&mut self, now: Now, resources: &mut Resources, truncations: &Truncations, in_pass: Option<LogSlot>) {
        if now.monotonic < self.due {
            return;
        }
        if self.queue.is_empty() {
            self.queue.extend(resources.partitions.iter().map(|(slot, _)| slot));
        }
        let wall = self.clock.look(now);
        let mut steps = 0;
        while steps < BATCH
            && let Some(slot) = self.queue.pop()
        {
            steps += 1;
            if in_pass == Some(slot) && resources.space.level() != SpaceLevel::Exhausted {
                self.postponed = Some(slot);
            } else {
                steps += self.delete_old(slot, wall, resources, truncations);
            }
        }
        self.due = now.monotonic + if self.queue.is_empty() { self.interval } else { Duration::ZERO };
        if resources.space.level() == SpaceLevel::Exhausted {
            self.hasten(now);
        }
    }

    /// The cleaner has ended a pass.
    pub fn on_pass_ended(&mut self, now: Now, resources: &mut Resources, truncations: &Truncations) {
        if let Some(slot) = self.postponed.take() {
            let wall = self.clock.look(now);
            self.delete_old(slot, wall, resources, truncations);
            self.due = if self.queue.is_empty() { self.due } else { now.monotonic };
        }
    }

    /// Returns the number of deleted segments. A log that may have more to delete stays in the round.
    fn delete_old(
        &mut self,
        slot: LogSlot,
        now: WallMillis,
        resources: &mut Resources,
        truncations: &Truncations,
    ) -> usize {
        let may_delete = |log: &&Partition| log.config().deletes && log.suspect_from().is_none();
        let Some(log) = resources.partitions.get(slot).filter(may_delete) else { return 0 };
        let end = LogEnd { size: log.size(), end: log.end(), high_watermark: log.high_watermark() };
        let Some((wanted, count)) = retained_from(log.segments(), log.config(), now, end) else { return 0 };
        let to = wanted.min(log.durable_end());
        // Without room in the journal, the next round tries again.
        let is_due = to > log.log_start() && !truncations.is_running(slot);
        if is_due && change(resources, slot, JournalChange::LogStartMoved { to }).is_ok() && count == DELETED_AT_ONCE {
            self.queue.push(slot);
        }
        count
    }
}
