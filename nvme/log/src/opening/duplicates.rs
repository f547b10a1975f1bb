//! A partition can be in two shards. It may have been moving to another core
//! (dataplane/DRIVES.md#the-log-during-a-move). Or it was deleted and then created on another core, and damage has
//! taken its deletion.

use super::recovered_shard::{RecoveredShards, remove_partition, suspect_from_end};
use crate::partition::Partition;
use base::{PartitionId, ShardId, SortedMap, SortedSet};

/// Leaves one copy of each partition, and returns where the others were. `is_damaged`: some journal lacks commits.
pub fn remove_older_copies(shards: &mut RecoveredShards, is_damaged: bool) -> Vec<(ShardId, PartitionId)> {
    let mut newest: SortedMap<PartitionId, &Partition> = SortedMap::new();
    let (mut older, mut doubtful) = (Vec::new(), Vec::new());
    for partition in shards.values().flat_map(|shard| shard.partitions()) {
        let Some(other) = newest.insert(partition.id(), partition) else { continue };
        let (kept, dropped) =
            if is_newer(other, partition, is_damaged) { (other, partition) } else { (partition, other) };
        newest.insert(kept.id(), kept);
        older.push((dropped.shard(), dropped.id()));
        if may_be_later(dropped, kept) {
            doubtful.push(kept.id());
        }
    }
    for (shard, id) in &older {
        remove_partition(shards.get_mut(shard).expect("the copy is from this shard"), *id);
    }
    for id in doubtful {
        shards.values_mut().for_each(|shard| suspect_from_end(shard, id));
    }
    older
}

/// Whether a damaged copy may have had later records than the kept one. A copy without a readable blob does not know when
/// it was created.
fn may_be_later(dropped: &Partition, kept: &Partition) -> bool {
    let is_later = match dropped.created_at() {
        same if same == kept.created_at() => dropped.version() > kept.version(),
        other => other == 0 && dropped.extents().next().is_none(),
    };
    is_later && dropped.suspect_from().is_some()
}

/// A move raises the version. Of two suspect copies that no move relates, the deleted one may stay
/// (nvme/RECOVERY.md#a-corrupt-journal).
fn is_newer(one: &Partition, other: &Partition, is_damaged: bool) -> bool {
    let tenancies = |partition: &Partition| SortedSet::from_iter(partition.extents().map(|it| it.state().tenancy));
    let lower = if one.version() < other.version() { one } else { other };
    let may_have_moved = || tenancies(lower).is_empty() || !tenancies(one).is_disjoint(&tenancies(other));
    if one.created_at() == other.created_at() && (!is_damaged || may_have_moved()) {
        return one.version() > other.version();
    }
    // A deleted copy has no record after the damage, so it is always suspect.
    let rank =
        |partition: &Partition| (partition.created_at(), partition.suspect_from().is_none(), partition.version());
    rank(one) > rank(other)
}
