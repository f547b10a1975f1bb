//! A partition that was deleted and then created on another core is in two shards if damage has taken its deletion.

use super::recovered_shard::RecoveredShards;
use base::{PartitionId, ShardId};

/// The order of the fields is the order of the copies: those of one partition are neighbours, and the last one stays.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct PartitionCopy {
    id: PartitionId,
    created_at: i64,
    /// A deleted copy has no record after the damage, so it is always suspect.
    is_proven: bool,
    shard: ShardId,
}

/// Leaves one copy of each partition. If both are suspect, it may be the deleted one (nvme/DECAY.md#the-journal).
pub fn remove_deleted_copies(shards: &mut RecoveredShards) {
    let mut copies = Vec::new();
    for (shard, recovered) in shards.iter() {
        copies.extend(recovered.partitions().map(|partition| PartitionCopy {
            id: partition.id(),
            created_at: partition.created_at(),
            is_proven: partition.suspect_from().is_none(),
            shard: *shard,
        }));
    }
    copies.sort_unstable();
    for (copy, next) in copies.iter().zip(copies.iter().skip(1)) {
        if copy.id == next.id {
            shards.get_mut(&copy.shard).expect("the copy is from this shard").remove(copy.id);
        }
    }
}
