//! Removes the records of an import that did not end (nvme/README.md rule 18).

use super::recovered_shard::{RecoveredShards, insert_emptied, remove_partition};
use base::{PartitionId, PartitionIndex};
use nvme_format::Superblock;

/// An empty partition that exists only while records are imported into another one, the target. It has the target's
/// topic, and a negative index that no partition of Kafka can have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ImportGuard {
    id: PartitionId,
    /// Names the run that imports. An older release ignores the guard, and may append records to the target. So a guard
    /// counts only in the first opening after its own run.
    created_at: i64,
}

impl ImportGuard {
    /// `created_at` of a target that the import has to create, because the namespace does not have it.
    pub const NEW_TARGET: i64 = -1;

    /// `superblock` is that of the run that imports.
    pub fn new(target: PartitionId, superblock: &Superblock) -> ImportGuard {
        assert!(!is_guard(target), "the index of a partition is not negative");
        ImportGuard { id: counterpart(target), created_at: superblock.first_sequence as i64 }
    }

    pub fn id(&self) -> PartitionId {
        self.id
    }

    pub fn created_at(&self) -> i64 {
        self.created_at
    }
}

fn is_guard(id: PartitionId) -> bool {
    id.index.0 < 0
}

/// The guard of a target, or the target of a guard.
fn counterpart(id: PartitionId) -> PartitionId {
    PartitionId { topic: id.topic, index: PartitionIndex(!id.index.0) }
}

/// Removes all guards, and what their imports have stored. Returns the targets. `superblock` is that of the last run.
///
/// Nothing of this is final before the opening ends. If it crashes, the next one finds the same guards.
pub(super) fn undo_imports(shards: &mut RecoveredShards, superblock: &Superblock) -> Vec<PartitionId> {
    let guards: Vec<PartitionId> =
        shards.values().flat_map(|shard| shard.partitions()).map(|it| it.id()).filter(|id| is_guard(*id)).collect();
    let mut targets = Vec::new();
    for id in guards {
        let target = counterpart(id);
        let guard = shards.values_mut().find_map(|shard| remove_partition(shard, id));
        if guard.is_none_or(|guard| guard.created_at() != ImportGuard::new(target, superblock).created_at) {
            continue;
        }
        for shard in shards.values_mut() {
            if let Some(removed) =
                remove_partition(shard, target).filter(|it| it.created_at() != ImportGuard::NEW_TARGET)
            {
                insert_emptied(shard, &removed);
            }
        }
        targets.push(target);
    }
    targets
}
