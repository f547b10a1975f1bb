//! Looks for the log that is to be cleaned next, and remembers the logs that could not be cleaned.

use crate::api::LogSlot;
use crate::cleaning::{LogSurvey, PassError};
use crate::partition::Partition;
use crate::resources::Resources;
use base::{Monotonic, Now};
use std::collections::BTreeMap;
use std::time::Duration;

/// A turn looks at no further log after so many logs and segments (dataplane/README.md rule 1).
const STEPS_A_TURN: usize = 2048;
/// Time until a pass is tried again that has failed. It doubles with each failure. Kafka tries only after a restart.
const RETRY_FIRST: Duration = Duration::from_secs(60);
const RETRY_MAX: Duration = Duration::from_secs(3600);
/// Space may be free at any moment, and producers fill it again. So a pass that found none is tried again after a
/// second, or after so many times the time that it took.
const RETRY_FOR_SPACE: Duration = Duration::from_secs(1);
const RETRY_FOR_SPACE_FACTOR: u32 = 10;

pub struct Surveyor {
    /// Most bytes of replaced extents that wait for readers. With more, no log gets a further copy that may have to
    /// wait.
    replaced_max: u64,
    running: Option<Progress>,
    uncleanable: BTreeMap<LogSlot, Retry>,
}

#[derive(Default)]
struct Progress {
    /// The next log to look at. `None` stands for the first.
    next: Option<LogSlot>,
    found: LogSurvey,
}

#[derive(Clone, Copy)]
struct Retry {
    at: Monotonic,
    delay: Duration,
}

impl Surveyor {
    pub fn new(replaced_max: u64) -> Surveyor {
        Surveyor { replaced_max, running: None, uncleanable: BTreeMap::new() }
    }

    /// Ends the survey without a result. Returns whether one was under way.
    pub fn cancel(&mut self) -> bool {
        self.running.take().is_some()
    }

    /// Begins a survey, unless one is under way.
    pub fn begin(&mut self) {
        self.running.get_or_insert_default();
    }

    pub fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// Looks at some logs, and returns the result after the last one. A pass over `in_pass` is under way.
    pub fn poll(&mut self, now: Now, resources: &Resources, in_pass: Option<LogSlot>) -> Option<LogSurvey> {
        let Progress { next, mut found } = self.running.take()?;
        let Resources { partitions, replaced, .. } = resources;
        let mut steps = 0;
        for (slot, partition) in partitions.iter_from(next) {
            if steps >= STEPS_A_TURN {
                self.running = Some(Progress { next: Some(slot), found });
                return None;
            }
            steps += 1;
            if partition.config().compaction.is_some() {
                steps += partition.parts().segment_count();
                let has_to_wait =
                    in_pass == Some(slot) || (replaced.bytes() > self.replaced_max && replaced.has_copy_of(slot));
                self.look_at(now, (slot, partition), has_to_wait, &mut found);
            }
        }
        let is_compacted = |partition: &Partition| partition.config().compaction.is_some();
        self.uncleanable.retain(|slot, _| partitions.get(*slot).is_some_and(is_compacted));
        Some(found)
    }

    fn look_at(
        &mut self,
        now: Now,
        (slot, partition): (LogSlot, &Partition),
        has_to_wait: bool,
        found: &mut LogSurvey,
    ) {
        let (Some(range), Some(config)) = (partition.cleanable(now.wall), &partition.config().compaction) else {
            return;
        };
        if range.dirty_bytes == 0 {
            // Retention or an operator has deleted whatever made a pass fail.
            self.uncleanable.remove(&slot);
        }
        let (ratio, retry) = (range.dirty_ratio(), self.uncleanable.get(&slot));
        if retry.is_some() {
            found.uncleanable_partitions += 1;
            found.uncleanable_bytes += range.dirty_bytes;
        } else {
            found.max_dirty_ratio = found.max_dirty_ratio.max(ratio);
        }
        let is_due = range.is_due(config) && !has_to_wait && retry.is_none_or(|retry| retry.at <= now.monotonic);
        if is_due && found.dirtiest.is_none_or(|(_, highest)| ratio > highest) {
            found.dirtiest = Some((partition.id(), ratio));
        }
    }

    pub fn on_cleaned(&mut self, slot: LogSlot) {
        self.uncleanable.remove(&slot);
    }

    /// A pass has failed after it had run for the time `took`.
    pub fn on_failed(&mut self, now: Monotonic, slot: LogSlot, error: &PassError, took: Duration) {
        let delay = match (error, self.uncleanable.get(&slot)) {
            (PassError::Interrupted, _) => return,
            (PassError::NoSpace, _) => (took * RETRY_FOR_SPACE_FACTOR).clamp(RETRY_FOR_SPACE, RETRY_MAX),
            (_, Some(retry)) => (retry.delay * 2).clamp(RETRY_FIRST, RETRY_MAX),
            (_, None) => RETRY_FIRST,
        };
        self.uncleanable.insert(slot, Retry { at: now + delay, delay });
    }
}
