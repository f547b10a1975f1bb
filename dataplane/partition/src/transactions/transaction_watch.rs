//! Measures the open transactions of a core for the metrics, so that an operator sees one that hangs. Only partitions
//! that had a transaction in the last round are looked at. Without any, no timer runs.

use crate::effects::{Context, Effects, Timer, TransactionGauges};
use crate::partition_table::PartitionTable;
use crate::replica::Replica;
use base::{Monotonic, PartitionId, SortedSet};
use nvme_log::Store;
use std::ops::Bound;
use std::time::Duration;

/// The time between two rounds.
const INTERVAL: Duration = Duration::from_millis(500);
/// Partitions that one turn looks at. Each takes less than a microsecond.
const LOOKS_PER_TURN: usize = 128;
/// Kafka calls a transaction late when its producer has not written for so much longer than any transaction may take.
const LATE_AFTER_MS: i64 = 5 * 60 * 1000;

#[derive(Debug, Default)]
pub(crate) struct TransactionWatch {
    watched: SortedSet<PartitionId>,
    /// The last partition that the present round has looked at, and what the round has found.
    round: Option<(PartitionId, TransactionGauges)>,
    has_timer: bool,
}

impl TransactionWatch {
    /// The partition has an open transaction.
    pub(crate) fn watch(&mut self, now: Monotonic, effects: &mut Effects, partition: PartitionId) {
        self.watched.insert(partition);
        if !std::mem::replace(&mut self.has_timer, true) {
            effects.set_timer(now + INTERVAL, Timer::WatchTransactions);
        }
    }

    /// Begins a round or continues it. `timeout_max_ms` is `transaction.max.timeout.ms`.
    pub(crate) fn look_at_some(&mut self, context: &mut Context<'_>, table: &PartitionTable, timeout_max_ms: i32) {
        let Context { now, store, effects } = context;
        let late_before = now.wall.0.saturating_sub(i64::from(timeout_max_ms) + LATE_AFTER_MS);
        let (from, mut gauges) = match self.round.take() {
            Some((last, gauges)) => (Bound::Excluded(last), gauges),
            None => (Bound::Unbounded, TransactionGauges::default()),
        };
        let next: Vec<_> = self.watched.range((from, Bound::Unbounded)).take(LOOKS_PER_TURN).copied().collect();
        for id in &next {
            let leader = table.replica(*id).filter(|replica| replica.leadership().is_leader());
            if !leader.is_some_and(|replica| measure(store, replica, late_before, &mut gauges)) {
                self.watched.remove(id);
            }
        }
        if let Some(last) = next.get(LOOKS_PER_TURN - 1) {
            self.round = Some((*last, gauges));
            return effects.set_timer_for_next_turn(*now, Timer::WatchTransactions);
        }
        effects.transaction_counts().gauges = Some(gauges);
        self.has_timer = !self.watched.is_empty();
        if self.has_timer {
            effects.set_timer(now.monotonic + INTERVAL, Timer::WatchTransactions);
        }
    }
}

/// Adds the open transactions of a partition to the gauges. Returns whether it has any.
fn measure(store: &Store, replica: &Replica, late_before: i64, gauges: &mut TransactionGauges) -> bool {
    let log = store.partition(replica.log());
    let Some(oldest) = log.producers().oldest_open() else { return false };
    // The client sets the timestamp of a batch, so it only stands in where the time of the append is unknown.
    let began = oldest.transaction.and_then(|first| log.transactions().began_at(first));
    let began = began.unwrap_or(oldest.last_timestamp);
    let lag = replica.high_watermark().0 - replica.last_stable_offset(store).0;
    gauges.open += log.producers().open_count() as u64;
    gauges.oldest_began = Some(gauges.oldest_began.map_or(began, |other| other.min(began)));
    gauges.stable_lag_max = gauges.stable_lag_max.max(lag.unsigned_abs());
    gauges.late_partitions += u64::from((1..late_before).contains(&oldest.last_timestamp.0));
    true
}
