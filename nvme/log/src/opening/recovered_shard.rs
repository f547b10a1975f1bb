//! What the new run takes over from a shard, when the journal of its lane is replayed.

use crate::checkpoint::checkpoint_storage::StoredState;
use crate::checkpoint::checkpointer::NewestRoot;
use crate::checkpoint::saved_view::SavedView;
use crate::damage::unknown_loss::loss_guard;
use crate::numbers::Numbers;
use crate::partition::parcel::PartitionParcel;
use crate::partition::{Partition, changes, recovery};
use base::{BlockRange, Offset, PartitionId, ShardId, SortedMap};
use nvme_format::decisions::Continuity;
use nvme_format::directory::{ScrubPlace, ViewPlace};
use nvme_format::record::JournalChange;

pub type RecoveredShards = SortedMap<ShardId, RecoveredShard>;

/// `P` is a partition, or its parcel from the thread that has replayed it.
pub struct RecoveredShard<P = Partition> {
    pub id: ShardId,
    pub numbers: Numbers,
    /// `None` if the shard has no readable checkpoint.
    pub newest: Option<NewestRoot>,
    pub partitions: SortedMap<PartitionId, (P, StoredState)>,
    /// The blocks that the checkpoint takes.
    pub storage: Vec<BlockRange>,
    /// Blocks that keep their contents until the opening is complete.
    pub held: Vec<BlockRange>,
    pub view: Option<SavedView>,
    /// Where the checkpoint has that view, if the next one can keep it there.
    pub view_place: Option<ViewPlace>,
    pub scrub: Option<ScrubPlace>,
}

impl RecoveredShard<PartitionParcel> {
    pub fn open(self) -> RecoveredShard {
        let RecoveredShard { id, numbers, newest, partitions, storage, held, view, view_place, scrub } = self;
        let partitions =
            partitions.into_iter().map(|(key, (parcel, stored))| (key, (parcel.open(id), stored))).collect();
        RecoveredShard { id, numbers, newest, partitions, storage, held, view, view_place, scrub }
    }
}

impl RecoveredShard {
    pub fn has_loss_guard(&self) -> bool {
        self.partitions.contains_key(&loss_guard(self.id))
    }

    pub fn partitions(&self) -> impl Iterator<Item = &Partition> {
        self.partitions.values().map(|(partition, _)| partition)
    }
}

/// The shard has no checkpoint. The journal alone lacks what only checkpoints store, such as large truncations.
pub fn suspect_all(shard: &mut RecoveredShard) {
    for (partition, _) in shard.partitions.values_mut() {
        recovery::note_continuity(partition, Continuity::SuspectFromStart);
    }
}

/// Another shard has had a damaged copy of the partition, which may have had more records.
pub fn suspect_from_end(shard: &mut RecoveredShard, id: PartitionId) {
    if let Some((partition, _)) = shard.partitions.get_mut(&id).filter(|(it, _)| it.suspect_from().is_none()) {
        recovery::note_continuity(partition, Continuity::SuspectFromEnd);
    }
}

/// Takes a partition out of the shard. Its extents are free at once, so the opening may overwrite them.
pub fn remove_partition(shard: &mut RecoveredShard, id: PartitionId) -> Option<Partition> {
    shard.partitions.remove(&id).map(|(partition, _)| partition)
}

/// Adds a partition without records in the place of a removed one. It keeps only the newest leader epoch.
pub fn insert_emptied(shard: &mut RecoveredShard, removed: &Partition) {
    let id = removed.id();
    let mut partition = Partition::new(id, shard.id, shard.numbers.take_version(), removed.created_at());
    if let Some(newest) = removed.epochs().latest() {
        let started = JournalChange::EpochStarted { epoch: newest.epoch, offset: Offset::ZERO };
        changes::make(&mut partition, shard.numbers.take_version(), &started);
    }
    shard.partitions.insert(id, (partition, StoredState { id, copies: Vec::new(), pages: Vec::new() }));
}
