//! The schedule of the *review*: a pass over all partitions of a core, for what changes by time alone. It also counts
//! the gauges. A core that leads no partition with followers runs none.

use crate::effects::{Effects, LeaderMetrics, Timer};
use crate::partition_table::{Partition, PartitionTable};
use crate::tokens::PartitionToken;
use base::{Monotonic, TimerToken};
use std::time::Duration;

/// The longest pause between two passes.
const INTERVAL_MAX: Duration = Duration::from_millis(500);
/// Partitions that one turn looks at.
const REVIEWED_PER_TURN: usize = 256;

#[derive(Debug)]
pub(crate) struct Review {
    interval: Duration,
    timer: Option<TimerToken>,
    /// The slot of the table at which the running pass goes on. 0 between passes.
    next_slot: usize,
    /// Something has changed that the running pass may have missed.
    repeats: bool,
    has_found_any: bool,
    /// The gauges of the running pass.
    counted: LeaderMetrics,
}

impl Review {
    pub(crate) fn new(lag_max: Duration) -> Review {
        Review {
            interval: (lag_max / 2).clamp(Duration::from_millis(1), INTERVAL_MAX),
            timer: None,
            next_slot: 0,
            repeats: false,
            has_found_any: false,
            counted: LeaderMetrics::default(),
        }
    }

    /// The core leads a partition with followers.
    pub(crate) fn keep_running(&mut self, now: Monotonic, effects: &mut Effects) {
        self.has_found_any = true;
        self.timer.get_or_insert_with(|| effects.set_timer(now + self.interval, Timer::Review));
    }

    /// Has all partitions looked at without a pause.
    pub(crate) fn hasten(&mut self, effects: &mut Effects) {
        if self.next_slot > 0 {
            self.repeats = true;
        } else if self.timer.is_some() {
            effects.cancel_timer(self.timer);
            self.timer = Some(effects.set_timer(Monotonic::ZERO, Timer::Review));
        }
    }

    /// The timer has fired. Returns the next partitions with followers. `end_turn` has to follow.
    pub(crate) fn begin_turn(&mut self, table: &PartitionTable) -> Vec<PartitionToken> {
        let mut rest = table.iter_from(self.next_slot);
        let some = rest.by_ref().take(REVIEWED_PER_TURN);
        let led = some.filter(|(_, one)| one.replica.leadership().has_followers() && !one.replica.has_failed());
        let led = led.map(|(token, _)| token).collect();
        self.next_slot = rest.next().map_or(0, |(token, _)| token.0.index());
        led
    }

    pub(crate) fn count(&mut self, partition: &Partition) {
        let replica = &partition.replica;
        self.has_found_any = true;
        self.counted.under_replicated += u64::from(replica.leadership().is_under_replicated());
        self.counted.under_min_isr += u64::from(!replica.has_min_isr());
        self.counted.cut_off += u64::from(replica.leadership().is_cut_off());
        self.counted.waiting_batches += partition.acknowledgements.awaiting_followers() as u64;
    }

    /// Returns the gauges if the pass is complete.
    pub(crate) fn end_turn(&mut self, now: Monotonic, effects: &mut Effects) -> Option<LeaderMetrics> {
        let is_complete = self.next_slot == 0;
        let pauses = is_complete && !std::mem::take(&mut self.repeats);
        let goes_on = !pauses || std::mem::take(&mut self.has_found_any);
        let pause = if pauses { self.interval } else { Duration::from_nanos(1) };
        self.timer = goes_on.then(|| effects.set_timer(now + pause, Timer::Review));
        is_complete.then(|| std::mem::take(&mut self.counted))
    }
}
