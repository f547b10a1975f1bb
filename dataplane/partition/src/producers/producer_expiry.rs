//! Forgets producers that have not written for `producer.id.expiration.ms`. Every
//! `producer.id.expiration.check.interval.ms`, all partitions are checked, some in each turn.

use crate::effects::{Context, Effects, Timer};
use crate::partition_table::PartitionTable;
use crate::tokens::PartitionToken;
use crate::transactions::guards::Guards;
use base::{DeletionClock, Now, WallMillis};
use settings::BrokerSettings;
use std::time::Duration;

/// Partitions whose producers are checked in one turn.
const CHECKS_PER_TURN: usize = 32;

pub(crate) struct ProducerExpiry {
    clock: DeletionClock,
    /// Partitions that the present round has not checked yet.
    unchecked: Vec<PartitionToken>,
}

impl ProducerExpiry {
    pub(crate) fn new(now: Now, broker: &BrokerSettings, effects: &mut Effects) -> ProducerExpiry {
        effects.set_timer(now.monotonic + check_interval(broker), Timer::ExpireProducers);
        ProducerExpiry { clock: DeletionClock::at(now), unchecked: Vec::new() }
    }

    /// Begins a round or continues it, and sets the timer for the next call.
    pub(crate) fn check_some(
        &mut self,
        context: &mut Context<'_>,
        table: &PartitionTable,
        guards: &mut Guards,
        broker: &BrokerSettings,
    ) {
        let Context { now, store, effects } = context;
        if self.unchecked.is_empty() {
            self.unchecked = table.tokens();
        }
        let age = i64::from(broker.typed().producer_id_expiration_ms);
        guards.expire(now.monotonic, Duration::from_millis(age.unsigned_abs()));
        // Kafka forgets a producer that is as old as the limit. The store forgets those that are older than the time it
        // is given.
        let before = WallMillis(self.clock.look(*now).0.saturating_sub(age).saturating_add(1));
        for token in self.unchecked.split_off(self.unchecked.len().saturating_sub(CHECKS_PER_TURN)) {
            if let Some(partition) = table.get(token) {
                store.expire_producers(*now, partition.replica.log(), before);
            }
        }
        if self.unchecked.is_empty() {
            effects.set_timer(now.monotonic + check_interval(broker), Timer::ExpireProducers);
        } else {
            effects.set_timer_for_next_turn(*now, Timer::ExpireProducers);
        }
    }
}

fn check_interval(broker: &BrokerSettings) -> Duration {
    Duration::from_millis(broker.typed().producer_id_expiration_check_interval_ms.max(1).unsigned_abs().into())
}
