//! The background work of a store for tiered logs (dataplane/TIERED.md).

mod active_segments;
mod chunk_reads;
mod eviction;
mod past_producers;
mod segment_reads;

use crate::api::{LogSlot, SpaceLevel};
use crate::config::Tiering;
use crate::deletion::truncations::Truncations;
use crate::partition::Partition;
use crate::resources::Resources;
use crate::write::changes::change;
use active_segments::ActiveSegments;
use base::{Monotonic, Now, Offset};
use eviction::Eviction;
use nvme_format::record::JournalChange;
use segment_reads::SegmentReads;
use std::collections::VecDeque;
use std::time::Duration;

/// Time until the next attempt to move a log start that could not be changed.
const RETRY: Duration = Duration::from_millis(10);

pub struct TierWork {
    /// Until this is true, a turn does nothing for tiering.
    is_in_use: bool,
    reads: SegmentReads,
    eviction: Eviction,
    active: ActiveSegments,
    /// Logs whose tiering was switched off, with their local start at that time. It becomes their log start, even if
    /// tiering is on again.
    switched_off: VecDeque<(LogSlot, Offset)>,
    retry_at: Monotonic,
}

impl TierWork {
    pub fn new(read_deadline: Duration) -> TierWork {
        TierWork {
            is_in_use: false,
            reads: SegmentReads::new(read_deadline),
            eviction: Eviction::default(),
            active: ActiveSegments::default(),
            switched_off: VecDeque::new(),
            retry_at: Monotonic::ZERO,
        }
    }

    pub fn is_in_use(&self) -> bool {
        self.is_in_use
    }

    pub fn reads(&self) -> &SegmentReads {
        &self.reads
    }

    pub fn reads_mut(&mut self) -> &mut SegmentReads {
        self.is_in_use = true;
        &mut self.reads
    }

    pub fn eviction_mut(&mut self) -> &mut Eviction {
        &mut self.eviction
    }

    pub fn on_deleted(&mut self, slot: LogSlot) {
        self.eviction.forget(slot);
        self.active.forget(slot);
    }

    pub fn bound_active_segment(&mut self, slot: LogSlot, is_replicated: bool, resources: &mut Resources) {
        let is_copied = |log: &&Partition| log.config().tiering == Tiering::Copying && log.suspect_from().is_none();
        let Some(log) = resources.partitions.get(slot).filter(|log| is_replicated && is_copied(log)) else {
            return self.active.forget(slot);
        };
        let untiered = log.untiered();
        self.active.note(slot, untiered.bytes - untiered.rolled_bytes);
        if self.active.has_to_roll(slot, resources.space.limits().active_bytes())
            && change(resources, slot, JournalChange::Rolled).is_ok()
        {
            self.active.note(slot, 0);
        }
    }

    pub fn on_configured(&mut self, slot: LogSlot, log: &Partition) {
        if log.config().tiering != Tiering::Copying {
            self.active.forget(slot);
        }
        if log.config().tiering == Tiering::Off && log.has_remote_records() {
            self.switched_off.push_back((slot, log.local_start()));
        }
        self.is_in_use |= log.config().tiering.is_on() || !self.switched_off.is_empty();
    }

    /// Evicts segments, and gives up the remote offsets of one log without tiering.
    pub fn delete(&mut self, now: Now, truncations: &Truncations, resources: &mut Resources) {
        self.eviction.poll(now, truncations, resources);
        let Some((slot, to)) = self.switched_off.pop_front_if(|_| self.retry_at <= now.monotonic) else { return };
        let is_due = resources.partitions.get(slot).is_some_and(|log| log.log_start() < to && to <= log.local_start());
        if is_due
            && (truncations.is_running(slot) || change(resources, slot, JournalChange::LogStartMoved { to }).is_err())
        {
            self.switched_off.push_back((slot, to));
            self.retry_at = now.monotonic + RETRY;
        }
    }

    /// When `delete` has something to do.
    pub fn next_deletion(&self, level: SpaceLevel) -> Option<Monotonic> {
        Monotonic::earliest([self.eviction.next_deadline(level), self.switched_off.front().map(|_| self.retry_at)])
    }
}
