//! A shard without a checkpoint has lost partitions whose ids nobody knows (nvme/RECOVERY.md#lost-checkpoints). So each
//! core gets a *loss guard*: an empty partition that the owner of the store does not see. A partition that is created
//! beside a guard is suspect, also in a replay.

use base::{PartitionId, PartitionIndex, ShardId};

/// No partition of Kafka has this id. Every opening removes such partitions, and that of a member makes new ones.
pub fn loss_guard(shard: ShardId) -> PartitionId {
    PartitionId { index: PartitionIndex(-1 - i32::from(shard.0)), ..PartitionId::default() }
}

pub fn is_loss_guard(id: PartitionId) -> bool {
    id.index.0 < 0 && id.topic == PartitionId::default().topic
}
