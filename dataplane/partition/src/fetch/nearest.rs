//! Which replica serves a consumer (KIP-392, dataplane/FETCH.md#reading-from-a-follower).

use crate::partition_table::{Partition, PartitionTable};
use crate::replica::Replica;
use crate::tokens::PartitionToken;
use base::{LeaderEpoch, NodeId, Offset, PartitionId};
use handoff::{PartitionError, ReaderKind};
use nvme_log::Store;

/// The replica that may answer a request. `reader` is `None` if only the leader may.
#[inline]
pub(crate) fn serving_replica<'a>(
    store: &Store,
    table: &'a PartitionTable,
    id: PartitionId,
    clients_epoch: Option<LeaderEpoch>,
    reader: Option<ReaderKind>,
) -> Result<(PartitionToken, &'a Replica), PartitionError> {
    let token = table.token(id).ok_or(PartitionError::Unknown)?;
    let partition = table.get(token).ok_or(PartitionError::Unknown)?;
    match partition.replica.check_leader(clients_epoch) {
        Err(PartitionError::NotLeader) if reader.is_some_and(|reader| follower_serves(store, partition, reader)) => {}
        checked => checked?,
    }
    Ok((token, &partition.replica))
}

#[inline(never)]
pub(crate) fn follower_serves(store: &Store, partition: &Partition, reader: ReaderKind) -> bool {
    let Partition { replica, following, .. } = partition;
    let is_allowed = match reader {
        ReaderKind::Consumer(_) => following.serves_consumers(store.partition(replica.log()).cuts()),
        ReaderKind::Debugging => following.has_leader(),
        ReaderKind::Follower(_) => false,
    };
    is_allowed && replica.is_whole() && !store.is_truncating(replica.log())
}

/// Among the in-sync followers on `brokers` that have the offset, the one with the most records.
#[inline(never)]
pub(crate) fn preferred_replica(replica: &Replica, brokers: &[NodeId], offset: Offset) -> Option<NodeId> {
    let leadership = replica.leadership();
    let near = leadership.followers()?.all().iter().filter(|one| brokers.contains(&one.node()));
    let in_sync = near.filter(|one| leadership.isr().contains(&one.node()));
    let able = in_sync.filter(|one| one.log_start() <= Some(offset) && Some(offset) <= one.end());
    // The order of the replicas decides between equal ones, so the brokers of a rack share its consumers.
    let (_, node) = able.map(|one| (one.end(), one.node())).max_by_key(|(end, _)| *end)?;
    Some(node)
}
