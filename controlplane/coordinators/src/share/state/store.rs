//! The share partitions of a shard. Only records change them.

use super::records::{Snapshot, StateChange, StateRecord};
use crate::group::{MembersMemory, MemoryReservation};
use crate::share::batches::combine;
use crate::share::terms::{NO_START, Progress, ShareKey};
use base::{Offset, SortedMap};

/// The estimated memory of a share partition without its group id and its batches.
const PARTITION_BYTES: usize = 256;

#[derive(Debug, Default)]
pub(crate) struct StoredPartition {
    /// The last snapshot, with all later updates.
    pub latest: Snapshot,
    /// A load needs the records from here on.
    pub snapshot_offset: Offset,
    /// Since the last snapshot.
    pub updates: u32,
    /// Leaders with a lower epoch are fenced. An initialization resets only the epoch in the snapshot.
    pub highest_leader_epoch: i32,
}

pub(crate) struct StateUndo {
    key: ShareKey,
    stored: Option<StoredPartition>,
    last_offset: Offset,
}

#[derive(Debug)]
pub(crate) struct ShareStates {
    partitions: SortedMap<ShareKey, StoredPartition>,
    last_offset: Offset,
    reservation: MemoryReservation,
}

impl ShareStates {
    pub fn new(memory: &MembersMemory) -> ShareStates {
        ShareStates { partitions: SortedMap::new(), last_offset: Offset::ZERO, reservation: memory.reserve(0) }
    }

    pub fn memory(&self) -> &MembersMemory {
        self.reservation.memory()
    }

    pub fn count(&self) -> usize {
        self.partitions.len()
    }

    pub fn get(&self, key: &ShareKey) -> Option<&StoredPartition> {
        self.partitions.get(key)
    }

    pub fn iter_from(&self, key: ShareKey) -> impl Iterator<Item = (&ShareKey, &StoredPartition)> {
        self.partitions.range(key..)
    }

    /// A load needs no record before this offset.
    pub fn first_needed(&self) -> Offset {
        self.partitions.values().map(|stored| stored.snapshot_offset).min().unwrap_or(self.last_offset)
    }

    /// Whether each last snapshot was written only to allow pruning.
    pub fn are_all_cold(&self) -> bool {
        self.partitions.values().all(|stored| stored.latest.created_at != stored.latest.written_at)
    }

    pub fn apply_record(&mut self, offset: Offset, StateRecord { key, change }: StateRecord) -> StateUndo {
        // A pruned log may begin with updates. A snapshot or a tombstone follows them.
        let unknown = StoredPartition { snapshot_offset: offset, ..Default::default() };
        let old = self.get(&key).unwrap_or(&unknown);
        let new = match change {
            StateChange::Snapshot(latest) => Some(StoredPartition {
                highest_leader_epoch: old.highest_leader_epoch.max(latest.progress.leader_epoch),
                latest,
                snapshot_offset: offset,
                updates: 0,
            }),
            StateChange::Update { progress, .. } => Some(StoredPartition {
                highest_leader_epoch: old.highest_leader_epoch.max(progress.leader_epoch),
                latest: Snapshot { progress: updated(&old.latest.progress, &progress), ..old.latest },
                snapshot_offset: old.snapshot_offset,
                updates: old.updates.saturating_add(1),
            }),
            StateChange::Tombstone => None,
        };
        StateUndo { stored: self.swap(&key, new), key, last_offset: std::mem::replace(&mut self.last_offset, offset) }
    }

    pub fn undo_record(&mut self, undo: StateUndo) {
        self.swap(&undo.key, undo.stored);
        self.last_offset = undo.last_offset;
    }

    fn swap(&mut self, key: &ShareKey, new: Option<StoredPartition>) -> Option<StoredPartition> {
        let bytes =
            |it: &StoredPartition| PARTITION_BYTES + key.group.len() + size_of_val(&*it.latest.progress.batches);
        self.reservation.grow(new.as_ref().map_or(0, bytes));
        let old = match new {
            Some(new) => self.partitions.insert(key.clone(), new),
            None => self.partitions.remove(key),
        };
        self.reservation.shrink(old.as_ref().map_or(0, bytes));
        old
    }
}

/// Older versions of Kafka write -1 for a value that stays.
pub(super) fn updated(old: &Progress, update: &Progress) -> Progress {
    let start = if update.start == NO_START { old.start } else { update.start };
    Progress {
        state_epoch: old.state_epoch,
        leader_epoch: if update.leader_epoch == -1 { old.leader_epoch } else { update.leader_epoch },
        start,
        complete_count: update.complete_count,
        batches: combine(&old.batches, &update.batches, start),
    }
}
