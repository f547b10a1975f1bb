//! Deletes copied segments before their local retention has passed, when space is short. The oldest ones go first.

use crate::api::{LogEvent, LogSlot, SpaceLevel};
use crate::deletion::truncations::Truncations;
use crate::partition::Partition;
use crate::resources::Resources;
use crate::write::changes::change;
use base::{Monotonic, Now, SortedMap, SortedSet, WallMillis};
use nvme_format::record::JournalChange;
use std::time::Duration;

/// The time between two rounds. It lets the freed blocks reach the pool, whose level says whether more are needed.
const PAUSE: Duration = Duration::from_millis(50);
const SEGMENTS_A_TURN: usize = 16;

#[derive(Default)]
pub struct Eviction {
    /// The logs with copied local records, by the last append to their first segment when they were noted.
    by_age: SortedSet<(WallMillis, LogSlot)>,
    ages: SortedMap<LogSlot, WallMillis>,
    /// The present round has passed all of `by_age` before this key.
    cursor: Option<(WallMillis, LogSlot)>,
    /// The bytes that the present round has deleted.
    evicted: u64,
    due: Monotonic,
}

/// Returns `None` if the log has no copied local record.
fn age_of(log: &Partition) -> Option<WallMillis> {
    log.tiered_end().filter(|end| *end > log.local_start()).and(log.segments().next()).map(|(first, _)| first.modified)
}

impl Eviction {
    /// The tiered end or the first segment of a log has changed.
    pub fn note(&mut self, slot: LogSlot, log: &Partition) {
        self.forget(slot);
        if let Some(age) = age_of(log) {
            self.ages.insert(slot, age);
            self.by_age.insert((age, slot));
        }
    }

    pub fn forget(&mut self, slot: LogSlot) {
        if let Some(age) = self.ages.remove(&slot) {
            self.by_age.remove(&(age, slot));
        }
    }

    pub fn next_deadline(&self, level: SpaceLevel) -> Option<Monotonic> {
        (level != SpaceLevel::Plenty && !self.by_age.is_empty()).then_some(self.due)
    }

    pub fn poll(&mut self, now: Now, truncations: &Truncations, resources: &mut Resources) {
        if self.next_deadline(resources.space.level()).is_none_or(|due| now.monotonic < due) {
            return;
        }
        self.cursor = self.cursor.or(self.by_age.first().copied());
        let mut segments = 0;
        for _ in 0..SEGMENTS_A_TURN {
            let Some(key @ (_, slot)) = self.cursor else { break };
            let bytes = evict_first(key, truncations, resources);
            segments += u64::from(bytes.is_some());
            self.evicted += bytes.unwrap_or(0);
            resources.partitions.get(slot).into_iter().for_each(|log| self.note(slot, log));
            let next = self.by_age.range(key..).find(|next| bytes.is_some() || **next != key);
            self.cursor = next.copied().filter(|_| self.evicted < resources.space.limits().eviction_bytes());
        }
        if self.cursor.is_none() {
            self.evicted = 0;
            self.due = now.monotonic + PAUSE;
        }
        resources.events.extend((segments > 0).then_some(LogEvent::Evicted { segments }));
    }
}

/// Deletes the first segment of a log if it is copied and still has this age. Returns its size.
fn evict_first(
    (age, slot): (WallMillis, LogSlot),
    truncations: &Truncations,
    resources: &mut Resources,
) -> Option<u64> {
    let log = resources.partitions.get(slot).filter(|log| age_of(log) == Some(age) && !truncations.is_running(slot))?;
    let (_, bytes) = log.segments().next()?;
    let to = log.segments().nth(1)?.0.base;
    let is_copied = to <= log.deletable_end()? && to > log.local_start();
    (is_copied && change(resources, slot, JournalChange::LocalStartMoved { to }).is_ok()).then_some(bytes)
}
