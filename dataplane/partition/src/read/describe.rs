//! Questions that are answered at once: the ends of leader epochs, the states of producers, and the sizes of logs.

use crate::copying::futures::FutureReplicas;
use crate::effects::Context;
use crate::partition_table::PartitionTable;
use crate::replica::epochs::end_of;
use base::{LeaderEpoch, PartitionId};
use handoff::{
    DescribeLogs, DescribeProducers, DescribeProducersEntry, DescribedProducers, DriveFacts, EpochEnd, EpochEnds,
    EpochEndsEntry, LogFacts, Outcome, PRODUCERS_AN_OUTCOME, PartitionError, ProducerFacts,
};
use nvme_log::{LogSlot, ProducerState, Store};

/// Stands for the coordinator epoch of a producer that no coordinator has written a marker for.
const NO_COORDINATOR: i32 = -1;

pub(crate) fn on_epoch_ends(context: &mut Context<'_>, table: &PartitionTable, command: EpochEnds) {
    let EpochEnds { request_id, entries } = command;
    let entries = entries.into_iter().map(|entry| (entry.index, epoch_end(context.store, table, &entry))).collect();
    context.effects.answer(request_id.core, Outcome::EpochEnds { request_id, entries });
}

fn epoch_end(store: &Store, table: &PartitionTable, entry: &EpochEndsEntry) -> Result<EpochEnd, PartitionError> {
    let (_, replica) = table.leader(entry.partition, entry.current_epoch)?;
    if entry.epoch < LeaderEpoch(0) {
        return Ok(EpochEnd { epoch: None, end: None });
    }
    let log = store.partition(replica.log());
    let found = end_of(log.epochs().starts(), log.end(), entry.epoch);
    Ok(EpochEnd { epoch: found.map(|(epoch, _)| epoch), end: found.map(|(_, end)| end) })
}

/// A follower answers too, so that an operator can compare the replicas.
pub(crate) fn on_describe_producers(context: &mut Context<'_>, table: &PartitionTable, command: DescribeProducers) {
    let DescribeProducers { request_id, entries } = command;
    let mut room = PRODUCERS_AN_OUTCOME;
    let mut describe = |entry: &DescribeProducersEntry| {
        let replica = table.replica(entry.partition).ok_or(PartitionError::Unknown)?;
        if replica.has_failed() {
            return Err(PartitionError::Storage);
        }
        let mut states = context.store.partition(replica.log()).producers().iter_from(entry.from);
        let producers: Vec<ProducerFacts> = states.by_ref().take(room).map(producer_facts).collect();
        room -= producers.len();
        Ok(DescribedProducers { producers, next: states.next().map(|state| state.id) })
    };
    let entries = entries.iter().map(|entry| (entry.index, describe(entry))).collect();
    context.effects.answer(request_id.core, Outcome::ProducersDescribed { request_id, entries });
}

/// Describes the logs of this core, also of partitions that are not assigned.
pub(crate) fn on_describe_logs(
    context: &mut Context<'_>,
    table: &PartitionTable,
    futures: &FutureReplicas,
    drive: DriveFacts,
    command: DescribeLogs,
) {
    let Context { store, effects, .. } = context;
    let DescribeLogs { request_id, lists_futures, partitions } = command;
    let current = partitions.into_iter().filter(|partition| !futures.contains(*partition));
    let found = current.filter_map(|partition| Some((partition, store.find(partition)?)));
    let mut logs = Vec::from_iter(found.map(|(partition, log)| log_facts(store, table, partition, log)));
    if lists_futures {
        logs.extend(futures.describe(store));
    }
    let drive = DriveFacts { has_failed: store.stop_reason().is_some(), ..drive };
    effects.answer(request_id.core, Outcome::LogsDescribed { request_id, logs, drive });
}

fn log_facts(store: &Store, table: &PartitionTable, partition: PartitionId, log: LogSlot) -> LogFacts {
    let follower = table.replica(partition).filter(|replica| !replica.leadership().is_leader());
    let lag = follower.map_or(0, |_| store.partition(log).high_watermark().0 - store.partition(log).end().0);
    let evictable = store.partition(log).evictable_bytes();
    let stored = store.partition(log);
    LogFacts {
        partition,
        size: stored.size(),
        evictable,
        lag: lag.max(0).unsigned_abs(),
        end: stored.end(),
        future: false,
    }
}

fn producer_facts(state: &ProducerState) -> ProducerFacts {
    ProducerFacts {
        id: state.id,
        epoch: state.epoch,
        last_sequence: state.batches.last().map(|batch| batch.last_sequence),
        last_timestamp: state.last_timestamp.0,
        coordinator_epoch: (state.coordinator_epoch != NO_COORDINATOR).then_some(state.coordinator_epoch),
        transaction_start: state.transaction,
    }
}
