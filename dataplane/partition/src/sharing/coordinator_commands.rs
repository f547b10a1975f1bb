//! What the coordinators ask of logs for share groups: high watermarks for the lag, and the pruning of the state topic.

use crate::effects::Effects;
use crate::partition_table::PartitionTable;
use base::{LeaderEpoch, Offset, PartitionId};
use handoff::{ListOffsetsError, Outcome};
use nvme_log::Store;

pub(crate) fn on_list_ends(effects: &mut Effects, table: &PartitionTable, id: u64, partitions: Vec<PartitionId>) {
    let end_of = |partition| match table.leader(partition, None).map_err(ListOffsetsError::Partition)? {
        (_, replica) if replica.leadership().is_watermark_uncertain() => Err(ListOffsetsError::OffsetNotAvailable),
        (_, replica) => Ok(replica.high_watermark()),
    };
    let ends = partitions.into_iter().map(|partition| (partition, end_of(partition))).collect();
    effects.answer_coordinator(Outcome::EndsListed { id, ends });
}

/// A refusal needs no answer, because the share coordinator prunes again after its interval.
pub(crate) fn on_prune(
    store: &mut Store,
    table: &PartitionTable,
    partition: PartitionId,
    epoch: LeaderEpoch,
    before: Offset,
) {
    let Ok((_, replica)) = table.leader(partition, Some(epoch)) else { return };
    let is_in_log = store.partition(replica.log()).log_start() < before && before <= replica.high_watermark();
    if is_in_log
        && replica.config().deletes_records()
        && let Err(error) = store.set_log_start(replica.log(), before)
    {
        tracing::debug!(%partition, ?error, "the state of share groups is pruned later");
    }
}
