//! Deletes old records: moves the log start of each partition as its retention settings demand. In a log
//! that is being copied to an object store, only the local start moves (dataplane/TIERED.md).

use crate::api::{ExpiredRecords, LogEvent, LogSlot, SpaceLevel};
use crate::config::Tiering;
use crate::deletion::first_segment::{front_deletion, retained_extents_from};
use crate::deletion::truncations::Truncations;
use crate::partition::Partition;
use crate::partition::layout::segments::{DELETED_AT_ONCE, LogEnd, retained_from};
use crate::resources::Resources;
use crate::write::changes::change;
use base::{DeletionClock, Monotonic, Now, Offset, WallMillis};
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
        let due = match log.config().tiering {
            Tiering::Copying => {
                let space = &resources.space;
                local_change(log, now, space.limits().early_roll_bytes(space.level(), resources.partitions.len()))
            }
            // Only the settings tell whether an old local segment takes the remote ones with it.
            Tiering::Unknown if log.has_remote_records() => None,
            _ => total_change(log, now, resources.space.level()),
        };
        let Some((due, count)) = due else {
            free_front(slot, resources, truncations);
            return 0;
        };
        let stay_remote = matches!(due, JournalChange::LocalStartMoved { .. });
        let start = |log: &Partition| if stay_remote { log.local_start() } else { log.log_start() };
        let old_start = start(log);
        let old_size = log.size();
        // Without room in the journal, the next round tries again.
        if truncations.is_running(slot) || change(resources, slot, due).is_err() {
            return count;
        }
        free_front(slot, resources, truncations);
        if let Some(log) = resources.partitions.get(slot).filter(|_| count > 0) {
            let records = ExpiredRecords { offsets: old_start..start(log), bytes: old_size - log.size(), stay_remote };
            resources.events.push(LogEvent::Expired { slot, records });
        }
        // After a local deletion, the active segment may have to roll.
        if count == DELETED_AT_ONCE || stay_remote {
            self.queue.push(slot);
        }
        count
    }
}

/// Frees the deleted records of the first segment if space is short. Without room in the journal, the next round does.
fn free_front(slot: LogSlot, resources: &mut Resources, truncations: &Truncations) {
    let is_due = resources.space.level() != SpaceLevel::Plenty && !truncations.is_running(slot);
    if let Some(deletion) = resources.partitions.get(slot).filter(|_| is_due).and_then(front_deletion) {
        let _ = change(resources, slot, deletion);
    }
}

/// The end and the number of the segments that retention does not keep, among those that end at or before `limit`.
fn expired_before(log: &Partition, limit: Offset, now: WallMillis) -> Option<(Offset, usize)> {
    let end = LogEnd { size: log.size(), end: log.end(), high_watermark: limit };
    retained_from(log.segments(), log.config(), now, end)
}

/// The change that the total retention asks for, and the number of segments or extents that it deletes.
fn total_change(log: &Partition, now: WallMillis, level: SpaceLevel) -> Option<(JournalChange<'static>, usize)> {
    let of_extents = || (level == SpaceLevel::Exhausted).then(|| retained_extents_from(log, now)).flatten();
    let (wanted, count) = expired_before(log, log.high_watermark(), now).or_else(of_extents)?;
    let to = wanted.min(log.durable_end());
    (to > log.log_start()).then_some((JournalChange::LogStartMoved { to }, count))
}

/// The same for the local retention. As in Kafka, the active segment rolls when its turn to be deleted has come.
fn local_change(
    log: &Partition,
    now: WallMillis,
    early_roll_bytes: Option<u64>,
) -> Option<(JournalChange<'static>, usize)> {
    if log.segments().nth(1).is_some() {
        let (to, count) = expired_before(log, log.deletable_end()?, now)?;
        return (to > log.local_start()).then_some((JournalChange::LocalStartMoved { to }, count));
    }
    let keeps_nothing = log.config().retention_bytes == Some(0) && log.size() > 0 && log.high_watermark() == log.end();
    let needs_space = early_roll_bytes.is_some_and(|bytes| log.size() >= bytes);
    let rolls = keeps_nothing || needs_space || expired_before(log, log.high_watermark(), now).is_some();
    rolls.then_some((JournalChange::Rolled, 0))
}
