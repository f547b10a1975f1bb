//! One shard during recovery: first as its checkpoint has it, then with the changes from the journal.

use super::journal_scan::Commit;
use crate::checkpoint::checkpoint_storage::CheckpointStorage;
use crate::journal::commit_effects::FreedExtent;
use crate::journal::view_snapshot::{SavedView, ViewSnapshot};
use crate::partition::Partition;
use crate::partition::tail::TailBytes;
use crate::seed::ShardSeed;
use crate::write::sum::Sum;
use arena::BufferRef;
use base::{Offset, PartitionId, ShardId, Tenancy};
use batch::{BatchHeader, Batches};
use nvme_format::blob::PartitionBlob;
use nvme_format::decisions::*;
use nvme_format::directory::{BlobPlace, Directory};
use nvme_format::record::*;
use nvme_format::region::RegionMap;
use nvme_format::root::Root;
use nvme_format::{ExtentAddress, Malformed, SlabId};
use std::collections::{BTreeMap, BTreeSet};

/// Versions and tenancies that an opening leaves out, so that none of a lost commit is used again.
const NUMBERS_SKIPPED: u64 = 1 << 20;
/// First version and tenancy of a shard whose root is lost. They are far above any that the shard can have used.
const NUMBERS_AFTER_LOSS: u64 = 1 << 44;

pub type RecoveredShards = BTreeMap<ShardId, RecoveredShard>;

#[derive(Default)]
pub struct RecoveredShard {
    id: ShardId,
    /// The root of the checkpoint from which the shard is recovered.
    root: Option<Root>,
    /// The root of the checkpoint before it, if that could be used instead.
    previous_root: Option<Root>,
    next_version: u64,
    next_tenancy: u64,
    slabs: BTreeSet<SlabId>,
    partitions: BTreeMap<PartitionId, RecoveredPartition>,
    /// Partitions whose blobs cannot be read, and the highest offset that the journal mentions for each.
    unreadable: BTreeMap<PartitionId, Offset>,
    /// Extents that the checkpoint takes.
    storage: BTreeSet<ExtentAddress>,
    /// Extents of the previous checkpoint, while it may still be needed.
    previous_storage: Vec<ExtentAddress>,
    /// Extents that the replayed changes freed. They keep their contents until the opening is complete.
    freed: Vec<ExtentAddress>,
    view: Option<SavedView>,
    view_place: Option<BlobPlace>,
    /// Parts of a metadata snapshot from the journal, until the last part completes it.
    view_parts: Option<(i64, Vec<u8>)>,
    /// The journal confirms that the checkpoint up to this sequence was flushed.
    flushed: Option<u64>,
}

struct RecoveredPartition {
    partition: Partition,
    suspicion: Suspicion,
    /// The journal lacks a change of this partition that a later change needs.
    gap: bool,
    /// The first change after the last damage of the journal continues the changes before the damage. So no change of
    /// this partition is missing.
    bridged: bool,
}

impl RecoveredShard {
    /// The shard of a namespace that was never opened.
    pub fn new(id: ShardId) -> RecoveredShard {
        RecoveredShard { id, ..RecoveredShard::default() }
    }

    /// A shard without a readable checkpoint.
    pub fn after_loss(id: ShardId) -> RecoveredShard {
        let (next_version, next_tenancy) = (NUMBERS_AFTER_LOSS, NUMBERS_AFTER_LOSS);
        RecoveredShard { next_version, next_tenancy, ..RecoveredShard::new(id) }
    }

    /// The shard as a checkpoint has it, without its partitions.
    pub fn from_checkpoint(root: Root, directory: &Directory) -> RecoveredShard {
        RecoveredShard {
            root: Some(root),
            next_version: root.next_version,
            next_tenancy: root.next_tenancy,
            slabs: directory.slabs.iter().copied().collect(),
            storage: directory.storage.iter().copied().collect(),
            ..RecoveredShard::new(root.shard)
        }
    }

    /// Adds a partition of the checkpoint.
    pub fn load_partition(&mut self, id: PartitionId, blob: &[u8], place: BlobPlace) -> Result<(), Malformed> {
        let partition = Partition::from_blob(PartitionBlob::decode(blob)?, self.id, Some(place))?;
        if partition.id() != id {
            return Err(Malformed);
        }
        let suspicion = if partition.suspect_from().is_some() { Suspicion::Open } else { Suspicion::None };
        self.partitions.insert(id, RecoveredPartition { partition, suspicion, gap: false, bridged: false });
        Ok(())
    }

    /// Notes that the checkpoint has this partition, but its blob cannot be read.
    pub fn note_unreadable(&mut self, id: PartitionId) {
        self.unreadable.insert(id, Offset::ZERO);
    }

    /// Adds the metadata snapshot of the checkpoint.
    pub fn load_view(&mut self, bytes: &[u8], place: BlobPlace) -> Result<(), Malformed> {
        let (offset, rest) = bytes.split_first_chunk::<8>().ok_or(Malformed)?;
        self.view = Some(SavedView { metadata_offset: i64::from_le_bytes(*offset), bytes: rest.to_vec() });
        self.view_place = Some(place);
        Ok(())
    }

    pub fn root(&self) -> Option<&Root> {
        self.root.as_ref()
    }

    pub fn previous_root(&self) -> Option<&Root> {
        self.previous_root.as_ref()
    }

    pub fn set_previous_root(&mut self, root: Option<Root>) {
        self.previous_root = root;
    }

    /// Applies a record from the journal. `behind_damage`: no damage of the journal follows its commit.
    pub fn replay(&mut self, record: &JournalRecord<'_>, commit: &Commit, behind_damage: bool) {
        if commit.sequence() < self.replay_from() {
            return;
        }
        match record {
            JournalRecord::SlabTaken { slab } => {
                self.slabs.insert(*slab);
            }
            JournalRecord::SlabReleased { slab } => {
                self.slabs.remove(slab);
            }
            JournalRecord::CheckpointPublished { sequence, .. } => self.flushed = self.flushed.max(Some(*sequence)),
            JournalRecord::ViewPart { metadata_offset, total, at, bytes } => {
                self.add_view_part(*metadata_offset, *total, *at, bytes);
            }
            JournalRecord::Partition(link, change) => self.replay_change(link, change, commit, behind_damage),
        }
    }

    /// Ends the replay: decides which partitions are suspect. `last_damage` is the first commit behind the last damage
    /// of the shard's lane.
    pub fn finish_replay(&mut self, last_damage: Option<u64>) {
        let replay_from = self.replay_from();
        for recovered in self.partitions.values_mut() {
            let damage = match last_damage {
                None => DamageReach::NoDamage,
                Some(resumed_at) if resumed_at <= replay_from => DamageReach::BeforeCheckpoint,
                Some(_) if recovered.bridged => DamageReach::Bridged,
                Some(_) => DamageReach::Unknown,
            };
            let (suspicion, gap) = (recovered.suspicion, recovered.gap);
            let continuity = judge_partition(PartitionFinding::Recovered { suspicion, gap, damage });
            recovered.partition.note_continuity(continuity);
        }
        for (id, end) in std::mem::take(&mut self.unreadable) {
            let version = Version(self.next_version);
            self.next_version += 1;
            let mut partition = Partition::new(id, self.id, version, 0);
            partition.change(version, &JournalChange::Restarted { at: end });
            partition.note_continuity(judge_partition(PartitionFinding::Unreadable));
            self.insert(partition, false);
        }
    }

    /// Compares the newest checkpoint that was flushed, according to the journal, with the checkpoint in use.
    pub fn flushed_checkpoint(&self) -> FlushedCheckpoint {
        match self.flushed {
            Some(sequence) if sequence >= self.replay_from() => FlushedCheckpoint::Newer,
            Some(sequence) if sequence + 1 == self.replay_from() => FlushedCheckpoint::Same,
            _ => FlushedCheckpoint::Older,
        }
    }

    /// Returns whether a partition still has the extent with this tenancy.
    pub fn has_extent(&self, partition: PartitionId, tenancy: Tenancy) -> bool {
        self.partitions.get(&partition).is_some_and(|recovered| recovered.partition.bytes().extent(tenancy).is_some())
    }

    pub fn partition_ids(&self) -> impl Iterator<Item = PartitionId> {
        self.partitions.keys().copied()
    }

    /// Takes a partition out of the shard. Its extents are free at once, so the opening may overwrite them.
    pub fn remove(&mut self, id: PartitionId) -> Option<Partition> {
        self.partitions.remove(&id).map(|recovered| recovered.partition)
    }

    /// Adds a partition without records in the place of a removed one. It keeps only the newest leader epoch.
    pub fn insert_emptied(&mut self, removed: &Partition) {
        let mut partition = Partition::new(removed.id(), self.id, Version(self.next_version), removed.created_at());
        if let Some(newest) = removed.epochs().latest() {
            let started = JournalChange::EpochStarted { epoch: newest.epoch, offset: Offset::ZERO };
            partition.change(Version(self.next_version + 1), &started);
        }
        self.next_version += 2;
        self.insert(partition, false);
    }

    pub fn partition_count(&self) -> usize {
        self.partitions.len()
    }

    /// Returns whether the shard has partitions, but neither a slab nor a metadata snapshot.
    pub fn has_only_partitions(&self) -> bool {
        self.slabs.is_empty() && self.view.is_none() && !self.partitions.is_empty()
    }

    /// Gives all partitions to another shard.
    pub fn move_partitions(&mut self, target: &mut RecoveredShard) {
        target.next_version = target.next_version.max(self.next_version);
        for RecoveredPartition { mut partition, .. } in std::mem::take(&mut self.partitions).into_values() {
            partition.move_to(target.id);
            target.insert(partition, false);
        }
    }

    pub fn slabs(&self) -> &BTreeSet<SlabId> {
        &self.slabs
    }

    pub fn release_slab(&mut self, slab: SlabId) {
        self.slabs.remove(&slab);
    }

    pub fn has_data_in(&self, slab: SlabId, map: RegionMap) -> bool {
        self.extents().any(|extent| map.slab_of(extent.start) == Some(slab))
    }

    /// Claims the slabs in which the shard has data, in case the record that it took one was lost. Slabs behind the end
    /// of the namespace do not count.
    pub fn claim_used_slabs(&mut self, map: RegionMap, blocks: u64) {
        let used: Vec<SlabId> = self.extents().filter_map(|extent| map.slab_of(extent.start)).collect();
        self.slabs.extend(used);
        self.slabs.retain(|slab| slab.0 < map.slabs_within(blocks));
    }

    /// Keeps the extents of the previous checkpoint until the opening has ended.
    pub fn keep_previous(&mut self, storage: Vec<ExtentAddress>) {
        self.previous_storage = storage;
    }

    /// Returns the shard for its store, the partitions, and the extents that the previous checkpoint alone takes.
    pub fn into_seed(mut self, map: RegionMap) -> (ShardSeed, Vec<Partition>, Vec<ExtentAddress>) {
        let mut taken: Vec<ExtentAddress> = self.extents().collect();
        let mut hold_unused = |extents: Vec<ExtentAddress>| {
            let mut held: Vec<ExtentAddress> = Vec::new();
            for extent in extents {
                let owned = map.slab_of(extent.start).is_some_and(|slab| self.slabs.contains(&slab));
                if owned && !taken.iter().any(|other| other.whole().overlaps(extent.whole())) {
                    taken.push(extent);
                    held.push(extent);
                }
            }
            held
        };
        let previous = hold_unused(std::mem::take(&mut self.previous_storage));
        let freed = hold_unused(std::mem::take(&mut self.freed));
        let (checkpoint, root_slot) = self.root.map_or((0, 1), |root| (root.checkpoint, root.slot));
        let seed = ShardSeed {
            id: self.id,
            next_version: self.next_version + NUMBERS_SKIPPED,
            next_tenancy: self.next_tenancy + NUMBERS_SKIPPED,
            slabs: self.slabs.into_iter().collect(),
            checkpoints: CheckpointStorage::new(self.id, self.storage, checkpoint, root_slot),
            view: ViewSnapshot::new(self.view, self.view_place),
            partitions: Vec::new(),
            held: [freed, previous.clone()].concat(),
        };
        (seed, self.partitions.into_values().map(|recovered| recovered.partition).collect(), previous)
    }

    /// First commit that the checkpoint does not contain.
    fn replay_from(&self) -> u64 {
        self.root.map_or(0, |root| root.next_sequence)
    }

    fn insert(&mut self, partition: Partition, bridged: bool) {
        let (id, suspicion) = (partition.id(), Suspicion::None);
        self.partitions.insert(id, RecoveredPartition { partition, suspicion, gap: false, bridged });
    }

    /// Returns all extents of the partitions and of the checkpoint.
    fn extents(&self) -> impl Iterator<Item = ExtentAddress> {
        let extents = self.partitions.values().flat_map(|recovered| recovered.partition.extents());
        extents.map(|extent| extent.state().address).chain(self.storage.iter().copied())
    }

    fn add_view_part(&mut self, metadata_offset: i64, total: u32, at: u32, bytes: &[u8]) {
        if at == 0 {
            self.view_parts = Some((metadata_offset, Vec::new()));
        }
        let Some((offset, parts)) = &mut self.view_parts else { return };
        if *offset != metadata_offset || parts.len() != at as usize {
            self.view_parts = None;
            return;
        }
        parts.extend_from_slice(bytes);
        if parts.len() == total as usize
            && let Some((metadata_offset, bytes)) = self.view_parts.take()
            && self.view.as_ref().is_none_or(|view| view.metadata_offset <= metadata_offset)
        {
            self.view = Some(SavedView { metadata_offset, bytes });
            self.view_place = None;
        }
    }

    fn replay_change(&mut self, link: &Link, change: &JournalChange<'_>, commit: &Commit, behind_damage: bool) {
        self.next_version = self.next_version.max(link.version.0 + 1);
        let newest_tenancy = match change {
            JournalChange::ExtentTaken(taken) => Some(taken.tenancy),
            JournalChange::Cleaned(cleaned) => cleaned.log.extents.last().map(|extent| extent.tenancy),
            _ => None,
        };
        if let Some(tenancy) = newest_tenancy {
            // The upper 16 bits are the shard's number.
            self.next_tenancy = self.next_tenancy.max((tenancy.0 & ((1 << 48) - 1)) + 1);
        }
        if let Some(end) = self.unreadable.get_mut(&link.partition) {
            *end = (*end).max(end_shown_by(change));
            if matches!(change, JournalChange::Deleted) {
                self.unreadable.remove(&link.partition);
            }
            return;
        }
        let kind = match change {
            JournalChange::Created { .. } => RecordKind::Creation,
            JournalChange::Deleted => RecordKind::Deletion,
            _ => RecordKind::Other,
        };
        let Some(recovered) = self.partitions.get_mut(&link.partition) else {
            if judge_record(RecordOrder::NoPartition, kind) == RecordDecision::Apply {
                let mut partition = Partition::new(link.partition, self.id, link.version, 0);
                partition.change(link.version, change);
                self.insert(partition, behind_damage);
            }
            return;
        };
        match judge_record(order_of(&recovered.partition, link), kind) {
            RecordDecision::Skip => {}
            RecordDecision::NoteGap => recovered.gap = true,
            RecordDecision::Apply => match apply(&mut recovered.partition, link.version, change, commit.bytes()) {
                None => recovered.gap = true,
                Some(freed) => {
                    self.freed.extend(freed.iter().map(|freed| freed.address));
                    recovered.bridged |= behind_damage;
                    match change {
                        JournalChange::LossAccepted { .. } => recovered.suspicion = Suspicion::Accepted,
                        JournalChange::Deleted => drop(self.partitions.remove(&link.partition)),
                        _ => {}
                    }
                }
            },
        }
    }
}

/// Returns an offset that the log had reached when the change was made.
fn end_shown_by(change: &JournalChange<'_>) -> Offset {
    match change {
        JournalChange::AppendInline { facts, batches } => {
            let ends = Batches::new(batches).map_while(Result::ok).map(|view| view.header().next_offset());
            ends.max().unwrap_or(facts.previous_end)
        }
        JournalChange::AppendDirect { facts, done } => {
            let headers = done.headers().map_while(|bytes| BatchHeader::from_bytes(bytes).ok());
            headers.map(|header| header.next_offset()).max().unwrap_or(facts.previous_end)
        }
        JournalChange::LogStartMoved { to: offset }
        | JournalChange::Restarted { at: offset }
        | JournalChange::EpochStarted { offset, .. }
        | JournalChange::HighWatermark { offset }
        | JournalChange::LossAccepted { end: offset } => *offset,
        JournalChange::Cleaned(cleaned) => cleaned.log.end,
        _ => Offset::ZERO,
    }
}

/// Compares a record from the journal with the last change of the partition.
fn order_of(partition: &Partition, link: &Link) -> RecordOrder {
    if link.version <= partition.version() {
        RecordOrder::Old
    } else if link.previous == partition.version() {
        RecordOrder::Next
    } else {
        RecordOrder::Gap
    }
}

/// Applies a record whose bytes lie in `commit`, and returns the extents that it freed. Returns `None` if the record is
/// an append that does not continue the log.
fn apply(
    partition: &mut Partition,
    version: Version,
    change: &JournalChange<'_>,
    commit: &BufferRef,
) -> Option<Vec<FreedExtent>> {
    let (continues, freed) = match change {
        JournalChange::AppendInline { facts, batches } => {
            (replay_inline(partition, facts, batches, commit), Vec::new())
        }
        JournalChange::AppendDirect { facts, done } => (replay_direct(partition, facts, done, commit), Vec::new()),
        other => (true, partition.change(version, other).1),
    };
    if !continues {
        return None;
    }
    partition.on_replayed(version);
    Some(freed)
}

fn replay_inline(partition: &mut Partition, facts: &AppendFacts, batches: &[u8], commit: &BufferRef) -> bool {
    let whole: usize = Batches::new(batches).map_while(Result::ok).map(|view| view.size()).sum();
    let active = partition.bytes().active_extent();
    let free = active.map_or(0, |extent| extent.state().address.order.bytes() - extent.state().len);
    if !partition.is_continued_by(facts) || whole != batches.len() || whole as u64 > free {
        return false;
    }
    let mut facts = *facts;
    for view in Batches::new(batches).map_while(Result::ok) {
        let summed = (view.bytes(), Sum::of(view.bytes()));
        partition.append(&view.header(), summed, TailBytes::Ready(view_of(commit, view.bytes())), &facts);
        facts.rolls = false;
    }
    true
}

fn replay_direct(partition: &mut Partition, facts: &AppendFacts, done: &AppendDirect<'_>, commit: &BufferRef) -> bool {
    let headers: Vec<BatchHeader> = done.headers().map_while(|bytes| BatchHeader::from_bytes(bytes).ok()).collect();
    headers.len() * BATCH_HEADER == done.headers.len()
        && partition.is_continued_by(facts)
        && partition.append_replayed(&headers, facts, done, &view_of(commit, done.remainder))
}

/// The bytes of `part`, which lies in the commit, without a copy.
fn view_of(commit: &BufferRef, part: &[u8]) -> BufferRef {
    let from = part.as_ptr() as usize - commit.as_ptr() as usize;
    commit.slice(from..from + part.len())
}
