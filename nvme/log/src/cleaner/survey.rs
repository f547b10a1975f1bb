//! Looks for the log that is to be cleaned next, and remembers the logs that could not be cleaned.

use crate::api::LogSlot;
use crate::cleaning::LogSurvey;
use crate::partition::Partition;
use crate::partition_table::PartitionTable;
use base::{Monotonic, Now};
use std::collections::BTreeMap;
use std::time::Duration;

/// A turn looks at no further log after so many logs and segments (dataplane/README.md rule 1).
const STEPS_A_TURN: usize = 2048;
/// Time until a pass is tried again that has failed. It doubles with each failure. Kafka tries only after a restart.
const RETRY_FIRST: Duration = Duration::from_secs(60);
const RETRY_MAX: Duration = Duration::from_secs(3600);

#[derive(Default)]
pub struct Surveyor {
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
    /// Begins a survey, unless one is under way.
    pub fn begin(&mut self) {
        self.running.get_or_insert_default();
    }

    pub fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// Looks at some logs, and returns the result after the last one. A pass over `in_pass` is under way.
    pub fn poll(&mut self, now: Now, partitions: &PartitionTable, in_pass: Option<LogSlot>) -> Option<LogSurvey> {
        let Progress { next, mut found } = self.running.take()?;
        let mut steps = 0;
        for (slot, partition) in partitions.iter_from(next) {
            if steps >= STEPS_A_TURN {
                self.running = Some(Progress { next: Some(slot), found });
                return None;
            }
            steps += 1;
            if partition.config().compaction.is_some() {
                steps += partition.parts().segment_count();
                self.look_at(now, (slot, partition), in_pass == Some(slot), &mut found);
            }
        }
        let is_compacted = |partition: &Partition| partition.config().compaction.is_some();
        self.uncleanable.retain(|slot, _| partitions.get(*slot).is_some_and(is_compacted));
        Some(found)
    }

    fn look_at(&mut self, now: Now, (slot, partition): (LogSlot, &Partition), is_in_pass: bool, found: &mut LogSurvey) {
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
        let is_due = range.is_due(config) && !is_in_pass && retry.is_none_or(|retry| retry.at <= now.monotonic);
        if is_due && found.dirtiest.is_none_or(|(_, highest)| ratio > highest) {
            found.dirtiest = Some((partition.id(), ratio));
        }
    }

    pub fn on_cleaned(&mut self, slot: LogSlot) {
        self.uncleanable.remove(&slot);
    }

    pub fn on_failed(&mut self, now: Monotonic, slot: LogSlot) {
        let delay = self.uncleanable.get(&slot).map_or(RETRY_FIRST, |retry| (retry.delay * 2).min(RETRY_MAX));
        self.uncleanable.insert(slot, Retry { at: now + delay, delay });
    }
}
