//! The schedule of the *review*: a pass over the unsettled partitions of a core, for what changes by time alone. It also
//! counts the gauges. A partition is *settled* while all its replicas are in sync and have all records, so idle
//! partitions cost nothing. It is *parked* while its ISR is large enough, and lacks only brokers that may not join it.
//! Then it costs nothing either. A node without a cluster runs no review.

use crate::effects::{Effects, LeaderMetrics, Timer};
use crate::partition_table::{Partition, PartitionTable};
use crate::replica::peers::Peers;
use crate::tokens::PartitionToken;
use base::{Monotonic, SortedMap, TimerToken};
use nvme_log::Store;
use std::time::Duration;

/// The longest pause between two passes, unless very many partitions are unsettled.
const INTERVAL_MAX: Duration = Duration::from_millis(500);
/// The pause is at least so long for each unsettled partition. That keeps the passes to a small share of the core's time.
const PAUSE_PER_PARTITION: Duration = Duration::from_micros(20);
/// Partitions that one turn looks at.
const REVIEWED_PER_TURN: usize = 256;

#[derive(Debug)]
pub(crate) struct Review {
    interval: Duration,
    timer: Option<TimerToken>,
    /// The next turn of the review is due no later than this.
    turn_due: Monotonic,
    /// The slot of the table at which the running pass goes on. 0 between passes.
    next_slot: usize,
    /// Something has changed that the running pass may have missed.
    repeats: bool,
    /// By their slot in the table.
    unsettled: SortedMap<usize, PartitionToken>,
    parked: SortedMap<usize, PartitionToken>,
    /// The next pass also looks at the parked partitions.
    includes_parked: bool,
    /// The gauges of the running pass.
    counted: LeaderMetrics,
}

impl Review {
    pub(crate) fn new(lag_max: Duration) -> Review {
        Review {
            interval: (lag_max / 2).clamp(Duration::from_millis(1), INTERVAL_MAX),
            timer: None,
            turn_due: Monotonic::ZERO,
            next_slot: 0,
            repeats: false,
            unsettled: SortedMap::new(),
            parked: SortedMap::new(),
            includes_parked: false,
            counted: LeaderMetrics::default(),
        }
    }

    /// Has a partition looked at until it is settled.
    pub(crate) fn add(&mut self, now: Monotonic, effects: &mut Effects, token: PartitionToken) {
        let slot = token.0.index();
        if self.parked.remove(&slot).is_some() && slot < self.next_slot {
            self.counted.under_replicated += 1;
        }
        self.unsettled.insert(slot, token);
        self.keep_running(now, effects);
    }

    /// The partition is not parked any more.
    pub(crate) fn forget(&mut self, token: PartitionToken) {
        self.parked.remove(&token.0.index());
    }

    /// The set of brokers that may join an ISR has changed.
    pub(crate) fn include_parked(&mut self) {
        self.includes_parked = true;
    }

    pub(crate) fn keep_running(&mut self, now: Monotonic, effects: &mut Effects) {
        self.timer.get_or_insert_with(|| effects.set_timer(now + self.interval, Timer::Review));
    }

    /// Whether the timer has fired so late that the core must have stood still.
    pub(crate) fn is_late(&self, now: Monotonic) -> bool {
        now.since(self.turn_due) > INTERVAL_MAX / 2
    }

    /// Begins the next pass without a pause.
    pub(crate) fn hasten(&mut self, effects: &mut Effects) {
        if self.next_slot > 0 {
            self.repeats = true;
        } else if self.timer.is_some() {
            effects.cancel_timer(self.timer);
            self.timer = Some(effects.set_timer(Monotonic::ZERO, Timer::Review));
        }
    }

    /// Returns the next partitions to review, after the timer has fired. Each has followers. Settled partitions are
    /// included only if `all` is set. The caller calls `count` for each, and then `end_turn`.
    pub(crate) fn begin_turn(&mut self, table: &PartitionTable, all: bool) -> Vec<PartitionToken> {
        if self.next_slot == 0 && std::mem::take(&mut self.includes_parked) {
            self.unsettled.append(&mut self.parked);
        }
        let mut tokens: Vec<PartitionToken> = if all {
            table.iter_from(self.next_slot).map(|(token, _)| token).take(REVIEWED_PER_TURN + 1).collect()
        } else {
            self.unsettled.range(self.next_slot..).map(|(_, token)| *token).take(REVIEWED_PER_TURN + 1).collect()
        };
        self.next_slot = tokens.get(REVIEWED_PER_TURN).map_or(0, |next| next.0.index());
        tokens.truncate(REVIEWED_PER_TURN);
        tokens.retain(|token| {
            self.unsettled.remove(&token.0.index());
            self.forget(*token);
            table.get(*token).is_some_and(|one| one.replica.leadership().has_followers() && !one.replica.has_failed())
        });
        tokens
    }

    pub(crate) fn count(&mut self, store: &Store, token: PartitionToken, partition: &Partition, peers: &Peers) {
        let replica = &partition.replica;
        let leadership = replica.leadership();
        let in_sync_to_keep = base::health::in_sync_to_keep(replica.min_insync_replicas() as usize);
        let is_barred =
            |node| !peers.is_unfenced(node) || (peers.is_ill(node) && leadership.isr().len() >= in_sync_to_keep);
        if replica.has_min_isr() && leadership.is_settled(store.partition(replica.log()).end(), is_barred) {
            if leadership.is_under_replicated() {
                self.parked.insert(token.0.index(), token);
            }
            return;
        }
        self.unsettled.insert(token.0.index(), token);
        self.counted.under_replicated += u64::from(leadership.is_under_replicated());
        self.counted.under_min_isr += u64::from(!replica.has_min_isr());
        self.counted.cut_off += u64::from(leadership.is_cut_off());
        self.counted.waiting_batches += partition.acknowledgements.awaiting_followers() as u64;
    }

    /// Returns the gauges if the pass is complete. With `has_session`, passes go on in any case, to notice its end.
    pub(crate) fn end_turn(
        &mut self,
        now: Monotonic,
        effects: &mut Effects,
        has_session: bool,
    ) -> Option<LeaderMetrics> {
        let interval = self.interval.max(PAUSE_PER_PARTITION * self.unsettled.len() as u32);
        self.turn_due = now + interval;
        let is_complete = self.next_slot == 0;
        let pauses = is_complete && !std::mem::take(&mut self.repeats);
        let goes_on = !pauses || has_session || !self.unsettled.is_empty() || !self.parked.is_empty();
        let pause = if pauses { interval } else { Duration::from_nanos(1) };
        self.timer = goes_on.then(|| effects.set_timer(now + pause, Timer::Review));
        let counted = is_complete.then(|| std::mem::take(&mut self.counted))?;
        Some(LeaderMetrics { under_replicated: counted.under_replicated + self.parked.len() as u64, ..counted })
    }
}
