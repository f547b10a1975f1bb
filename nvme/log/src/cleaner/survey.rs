//! Looks for the log that is to be cleaned next, and remembers the logs that could not be cleaned.

use crate::api::{LogSlot, SpaceLevel};
use crate::cleaning::{CleanerSurvey, PassError, PassReport};
use crate::deletion::truncations::Truncations;
use crate::partition::Partition;
use crate::partition::cleanable::{RATIO_WHEN_SHORT, WORTHWHILE_BYTES};
use crate::resources::Resources;
use crate::space::reserves::CompactedBytes;
use crate::write::changes::change;
use base::{Monotonic, Now, SortedMap};
use nvme_format::record::JournalChange;
use std::time::Duration;

/// A turn looks at no further log after so many logs and segments (dataplane/README.md rule 1).
const STEPS_A_TURN: usize = 2048;
/// What a compacted log counts for.
const LOG_STEPS: usize = 8;
/// Time until a pass is tried again that has failed. It doubles with each failure. Kafka tries only after a restart.
const RETRY_FIRST: Duration = Duration::from_secs(60);
const RETRY_MAX: Duration = Duration::from_secs(3600);
/// Space may be free at any moment, and producers fill it again. So a pass that found none is tried again after a
/// second, or after so many times the time that it took.
const RETRY_FOR_SPACE: Duration = Duration::from_secs(1);
const RETRY_FOR_SPACE_FACTOR: u32 = 10;
/// A log rests after a pass that has freed less than 1/64 of it. In an exhausted namespace, one dirty byte usually makes a
/// log due. A log that rests must be as dirty as a namespace that is only short of space requires.
const FREED_PART_MIN: u64 = 64;
/// The rest lasts this many times as long as the pass.
const REST_FACTOR: u32 = 3;

pub struct Surveyor {
    /// Most bytes of old copies on this core. With more, a log that has an old copy gets no pass.
    old_copies_max: u64,
    running: Option<Progress>,
    uncleanable: SortedMap<LogSlot, Retry>,
    /// The logs that rest, and until when.
    resting: SortedMap<LogSlot, Monotonic>,
}

#[derive(Default)]
struct Progress {
    /// The next log to look at. `None` stands for the first.
    next: Option<LogSlot>,
    found: CleanerSurvey,
    compacted: CompactedBytes,
}

#[derive(Clone, Copy)]
struct Retry {
    at: Monotonic,
    delay: Duration,
}

impl Surveyor {
    pub fn new(old_copies_max: u64) -> Surveyor {
        Surveyor { old_copies_max, running: None, uncleanable: SortedMap::new(), resting: SortedMap::new() }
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
    pub fn poll(
        &mut self,
        now: Now,
        resources: &mut Resources,
        in_pass: Option<LogSlot>,
        truncations: &Truncations,
    ) -> Option<CleanerSurvey> {
        let mut progress = self.running.take()?;
        let mut steps = 0;
        loop {
            let mut partitions = resources.partitions.iter_from(progress.next).map(|(slot, _)| slot);
            let (Some(slot), next) = (partitions.next(), partitions.next()) else { break };
            drop(partitions);
            steps += self.look_at(
                now,
                slot,
                in_pass == Some(slot) || truncations.is_running(slot),
                &mut progress,
                resources,
            );
            progress.next = next;
            if next.is_none() {
                break;
            }
            if steps >= STEPS_A_TURN {
                self.running = Some(progress);
                return None;
            }
        }
        let is_compacted = |partition: &Partition| partition.config().compaction.is_some();
        self.uncleanable.retain(|slot, _| resources.partitions.get(*slot).is_some_and(is_compacted));
        self.resting.retain(|_, until| *until > now.monotonic);
        resources.space.reserves_mut().set_compacted(progress.compacted);
        Some(progress.found)
    }

    /// `is_busy`: a pass or a truncation works on the log. Returns the steps that the log counts for.
    fn look_at(
        &mut self,
        now: Now,
        slot: LogSlot,
        is_busy: bool,
        progress: &mut Progress,
        resources: &mut Resources,
    ) -> usize {
        let rests = self.resting.get(&slot).is_some_and(|until| *until > now.monotonic);
        let level = resources.space.level().min(if rests { SpaceLevel::Short } else { SpaceLevel::Exhausted });
        let partition = resources.partitions.get(slot).expect("the survey has found it");
        let Some(config) = partition.config().compaction else { return 1 };
        if !is_busy && needs_roll(partition, level) {
            // Without room in the journal, the next survey tries again.
            let _ = change(resources, slot, JournalChange::Rolled);
        }
        let Resources { partitions, replaced, .. } = &*resources;
        let partition = partitions.get(slot).expect("the survey has found it");
        let Progress { found, compacted, .. } = progress;
        *compacted =
            compacted.max(CompactedBytes { largest_log: partition.size(), largest_extent: partition.largest_extent() });
        let Some(range) = partition.cleanable(now.wall) else { return 1 };
        let has_to_wait =
            is_busy || (replaced.old_copy_bytes() > self.old_copies_max && replaced.has_old_copy_of(slot));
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
        let is_due =
            range.is_due(&config, level) && !has_to_wait && retry.is_none_or(|retry| retry.at <= now.monotonic);
        if is_due && found.dirtiest.is_none_or(|(_, highest)| ratio > highest) {
            found.dirtiest = Some((partition.id(), ratio));
        }
        LOG_STEPS + range.steps
    }

    pub fn on_cleaned(&mut self, now: Monotonic, slot: LogSlot, report: &PassReport) {
        self.uncleanable.remove(&slot);
        if report.bytes_before.saturating_sub(report.bytes_after) < report.bytes_before / FREED_PART_MIN {
            self.resting.insert(slot, now + report.took * REST_FACTOR);
        }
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

/// The cleaner leaves the active segment alone, and `segment.bytes` may be larger than the namespace. So a namespace that
/// is short of space ends that segment early.
fn needs_roll(partition: &Partition, level: SpaceLevel) -> bool {
    let active = partition.bytes().end() - partition.parts().appended_segments().active().position.0;
    let is_worthwhile = active > 0 && partition.size() >= WORTHWHILE_BYTES && partition.suspect_from().is_none();
    match level {
        SpaceLevel::Plenty => false,
        SpaceLevel::Short => is_worthwhile && active as f64 > partition.size() as f64 * RATIO_WHEN_SHORT,
        SpaceLevel::Exhausted => is_worthwhile,
    }
}
