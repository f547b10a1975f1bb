//! One shard during recovery: first as its checkpoint has it, then with the changes from the journal.

use super::journal_copy::{ExtentStart, UnwrittenExtent};
use super::journal_scan::{Commit, JournalDamage};
use super::lost_pages::PageSubstitute;
use super::recovered_shard::RecoveredShard;
use crate::checkpoint::checkpoint_storage::StoredState;
use crate::checkpoint::checkpointer::NewestRoot;
use crate::checkpoint::saved_view::SavedView;
use crate::damage::unknown_loss::loss_guard;
use crate::journal::commit_effects::FreedExtent;
use crate::numbers::Numbers;
use crate::partition::extent::Extent;
use crate::partition::layout::log_bytes::LogBytes;
use crate::partition::layout::tail::TailBytes;
use crate::partition::parcel::PartitionParcel;
use crate::partition::recovery;
use crate::partition::stored::from_blob;
use crate::partition::{Partition, changes};
use crate::write::sum::Sum;
use arena::BufferRef;
use base::{BlockRange, IdMap, Offset, PartitionId, ShardId, SortedMap, SortedSet, Tenancy};
use batch::{BatchHeader, Batches};
use nvme_format::checkpoint::Checkpoint;
use nvme_format::decisions::*;
use nvme_format::directory::{ScrubPlace, ViewPlace};
use nvme_format::record::*;
use nvme_format::root::Root;

/// First version and tenancy of a shard whose root is lost. They are far above any that the shard can have used.
const NUMBERS_AFTER_LOSS: u64 = 1 << 44;

pub type ReplayedShards = SortedMap<ShardId, ReplayedShard>;

#[derive(Default)]
pub struct ReplayedShard {
    id: ShardId,
    /// The root of the checkpoint from which the shard is recovered.
    root: Option<Root>,
    /// The root of the checkpoint before it, if that could be used instead.
    previous_root: Option<Root>,
    numbers: Numbers,
    partitions: SortedMap<PartitionId, ReplayedPartition>,
    /// Partitions whose blobs cannot be read, and the highest offset that the journal mentions for each.
    unreadable: SortedMap<PartitionId, Offset>,
    /// The same for partitions that the journal changes, although neither the checkpoint nor a creation has made them.
    uncreated: SortedMap<PartitionId, Offset>,
    /// The blocks that the checkpoint takes.
    storage: Vec<BlockRange>,
    /// Blocks that the replayed changes freed, and those of the previous checkpoint while it may still be needed. They keep
    /// their contents until the opening is complete.
    held: Vec<BlockRange>,
    view: Option<SavedView>,
    /// Where the checkpoint has that view, if the next one can keep it there.
    view_place: Option<ViewPlace>,
    /// Parts of a view from the journal of an older format, until the last part completes it.
    view_parts: Option<(i64, Vec<u8>)>,
    scrub: Option<ScrubPlace>,
    /// The journal confirms that the checkpoint up to this sequence was flushed.
    flushed: Option<u64>,
    /// Partitions that have changed since the last `drop_batches`.
    with_batches: SortedSet<PartitionId>,
    /// What each extent had when the replay first met it.
    starts: IdMap<Tenancy, ExtentStart>,
}

/// The blocks of the checkpoint that a root names.
pub fn blocks_of(root: &Root, checkpoint: &Checkpoint) -> Vec<BlockRange> {
    root.directory.iter().chain(checkpoint.places()).flat_map(|place| place.blocks.ranges()).collect()
}

struct ReplayedPartition {
    partition: Partition,
    stored: StoredState,
    suspicion: Suspicion,
    /// The journal lacks a change of this partition that a later change needs.
    gap: bool,
    /// A change after so many damages of the journal continues the changes before them. If these are all damages, no
    /// change of this partition is missing.
    bridged: usize,
}

impl ReplayedShard {
    /// A shard without a readable checkpoint.
    pub fn after_loss(id: ShardId) -> ReplayedShard {
        ReplayedShard { id, numbers: Numbers::new(NUMBERS_AFTER_LOSS, NUMBERS_AFTER_LOSS), ..ReplayedShard::default() }
    }

    /// The shard as a checkpoint has it.
    pub fn from_checkpoint(
        root: Root,
        checkpoint: Checkpoint,
        is_of_older_format: bool,
        substitutes: &[PageSubstitute],
    ) -> ReplayedShard {
        let storage = blocks_of(&root, &checkpoint);
        let Checkpoint { directory, blobs, view } = checkpoint;
        let view = directory.view.as_ref().zip(view);
        let mut shard = ReplayedShard {
            id: root.shard,
            numbers: Numbers::new(root.next_version, root.next_tenancy),
            storage,
            view_place: directory.view.clone().filter(|_| view.is_some() && !is_of_older_format),
            view: view.map(|(place, bytes)| SavedView { metadata_offset: place.metadata_offset, bytes }),
            scrub: directory.scrub,
            root: Some(root),
            ..ReplayedShard::default()
        };
        for (mut entry, mut blob) in directory.entries.into_iter().zip(blobs) {
            let mut is_outdated = is_of_older_format;
            for substitute in substitutes {
                is_outdated |= blob.as_mut().is_ok_and(|blob| substitute.apply(blob));
            }
            if is_outdated {
                // So the opening writes the blob again.
                entry.copies.clear();
            }
            let pages = blob.iter().flat_map(|blob| &blob.pages).map(|page| page.place.clone()).collect();
            let loaded = blob.ok().and_then(|blob| {
                let len = if is_outdated { blob.encode().len() as u32 } else { entry.copies[0].len };
                from_blob(blob, shard.id, len).ok()
            });
            let Some(partition) = loaded else {
                shard.unreadable.insert(entry.id, Offset::ZERO);
                continue;
            };
            let suspicion = if partition.suspect_from().is_some() { Suspicion::Open } else { Suspicion::None };
            let stored = StoredState { id: entry.id, copies: entry.copies, pages };
            shard
                .partitions
                .insert(entry.id, ReplayedPartition { partition, stored, suspicion, gap: false, bridged: 0 });
        }
        shard
    }

    /// Returns whether the checkpoint has a partition whose state cannot be read.
    pub fn has_unreadable(&self) -> bool {
        !self.unreadable.is_empty()
    }

    fn has_loss_guard(&self) -> bool {
        let guard = loss_guard(self.id);
        self.partitions.contains_key(&guard) || self.unreadable.contains_key(&guard)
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

    /// Applies a record from the journal.
    pub fn replay(&mut self, record: &JournalRecord<'_>, commit: &Commit) {
        if commit.sequence() < self.replay_from() {
            return;
        }
        match record {
            JournalRecord::SlabTaken { .. } | JournalRecord::SlabReleased { .. } => {}
            JournalRecord::CheckpointPublished { sequence, .. } => self.flushed = self.flushed.max(Some(*sequence)),
            JournalRecord::ViewPart { metadata_offset, total, at, bytes } => {
                self.add_view_part(*metadata_offset, *total, *at, bytes);
            }
            JournalRecord::Partition(link, change) => self.replay_change(link, change, commit),
        }
    }

    /// Ends the replay: decides which partitions are suspect. `damages` are those of the shard's lane.
    pub fn finish_replay(&mut self, damages: &[JournalDamage]) {
        let last_damage = damages.last().map(|damage| damage.resumed_at);
        let replay_from = self.replay_from();
        let damage_reach = |is_bridged: bool| match last_damage {
            None => DamageReach::NoDamage,
            Some(resumed_at) if resumed_at <= replay_from => DamageReach::BeforeCheckpoint,
            Some(_) if is_bridged => DamageReach::Bridged,
            Some(_) => DamageReach::Unknown,
        };
        if may_have_lost_creation(damage_reach(false)) {
            // As with an unreadable blob, nothing is known of such a partition but its end.
            self.unreadable.append(&mut self.uncreated);
        }
        for recovered in self.partitions.values_mut() {
            let damage = damage_reach(recovered.bridged == damages.len());
            let (suspicion, gap) = (recovered.suspicion, recovered.gap);
            let continuity = judge_partition(PartitionFinding::Recovered { suspicion, gap, damage });
            recovery::note_continuity(&mut recovered.partition, continuity);
        }
        for (id, end) in std::mem::take(&mut self.unreadable) {
            let version = self.numbers.take_version();
            let mut partition = Partition::new(id, self.id, version, 0);
            changes::make(&mut partition, version, &JournalChange::Restarted { at: end });
            recovery::note_continuity(&mut partition, judge_partition(PartitionFinding::Unreadable));
            self.insert(partition, 0);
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

    /// Returns the extent with this tenancy, if its partition still has it.
    pub fn extent(&self, partition: PartitionId, tenancy: Tenancy) -> Option<&Extent> {
        self.partitions.get(&partition)?.partition.bytes().extent(tenancy)
    }

    /// Keeps the blocks of the previous checkpoint until the opening has ended.
    pub fn hold(&mut self, mut blocks: Vec<BlockRange>) {
        self.held.append(&mut blocks);
    }

    /// Drops the batches that the replay has brought, apart from the last ones of each partition. So the memory of a
    /// recovery does not grow with the journal.
    pub fn drop_batches(&mut self) {
        for id in std::mem::take(&mut self.with_batches) {
            let partition = self.partitions.get_mut(&id).map(|replayed| replayed.partition.parts_mut());
            partition.into_iter().flat_map(|parts| parts.all_bytes_mut()).for_each(LogBytes::keep_checkpoint_tail);
        }
    }

    /// Returns what the new run takes over, and the bytes that have to be copied from the journal to extents.
    pub fn finish(mut self) -> (RecoveredShard<PartitionParcel>, Vec<UnwrittenExtent>) {
        let (mut partitions, mut unwritten) = (SortedMap::new(), Vec::new());
        for (id, ReplayedPartition { partition, stored, .. }) in self.partitions {
            for extent in partition.extents().filter(|extent| extent.write_wanted().is_some()) {
                let start = self.starts.remove(&extent.state().tenancy).expect("the journal has changed the extent");
                unwritten.push(UnwrittenExtent::new(id, extent, start));
            }
            partitions.insert(id, (PartitionParcel::new(&partition), stored));
        }
        let newest = self.root.map(|root| NewestRoot { checkpoint: root.checkpoint, slot: root.slot });
        let ReplayedShard { id, numbers, storage, held, view, view_place, scrub, .. } = self;
        (RecoveredShard { id, numbers, newest, partitions, storage, held, view, view_place, scrub }, unwritten)
    }

    /// First commit that the checkpoint does not contain.
    fn replay_from(&self) -> u64 {
        self.root.as_ref().map_or(0, |root| root.next_sequence)
    }

    fn insert(&mut self, partition: Partition, bridged: usize) {
        let id = partition.id();
        let suspicion = if partition.suspect_from().is_some() { Suspicion::Open } else { Suspicion::None };
        let stored = StoredState { id, copies: Vec::new(), pages: Vec::new() };
        self.partitions.insert(id, ReplayedPartition { partition, stored, suspicion, gap: false, bridged });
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
        }
    }

    fn replay_change(&mut self, link: &Link, change: &JournalChange<'_>, commit: &Commit) {
        self.numbers.note_version(link.version);
        let newest_tenancy = match change {
            JournalChange::ExtentTaken(taken) => Some(taken.tenancy),
            JournalChange::Cleaned(Cleaned { log, .. }) | JournalChange::CleanerStep(CleanerStep { log, .. }) => {
                log.extents.last().map(|extent| extent.tenancy)
            }
            _ => None,
        };
        newest_tenancy.into_iter().for_each(|tenancy| self.numbers.note_tenancy(tenancy));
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
            let shown_end = self.uncreated.remove(&link.partition).unwrap_or(Offset::ZERO);
            match judge_record(RecordOrder::NoPartition, kind) {
                RecordDecision::Skip => {}
                RecordDecision::NoteGap => {
                    self.uncreated.insert(link.partition, shown_end.max(end_shown_by(change)));
                }
                RecordDecision::Apply => {
                    let mut partition = Partition::new(link.partition, self.id, link.version, 0);
                    changes::make(&mut partition, link.version, change);
                    if self.has_loss_guard() {
                        recovery::note_continuity(&mut partition, Continuity::SuspectFromStart);
                    }
                    self.insert(partition, commit.damages_before());
                }
            }
            return;
        };
        self.with_batches.insert(link.partition);
        let log = recovered.partition.bytes();
        if let Some(extent) = log.active_extent() {
            self.starts.entry(extent.state().tenancy).or_insert_with(|| ExtentStart::of(log, extent));
        }
        match judge_record(order_of(&recovered.partition, link), kind) {
            RecordDecision::Skip => {}
            RecordDecision::NoteGap => recovered.gap = true,
            RecordDecision::Apply => match apply(&mut recovered.partition, link.version, change, commit.bytes()) {
                None => recovered.gap = true,
                Some(freed) => {
                    self.held.extend(freed.iter().flat_map(|freed| freed.blocks.ranges()));
                    recovered.bridged = commit.damages_before();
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
        | JournalChange::LocalStartMoved { to: offset }
        | JournalChange::Continued(Continued { at: offset, .. })
        | JournalChange::EpochStarted { offset, .. }
        | JournalChange::HighWatermark { offset }
        | JournalChange::LossAccepted { end: offset } => *offset,
        JournalChange::Cleaned(Cleaned { log, .. }) | JournalChange::CleanerStep(CleanerStep { log, .. }) => log.end,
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
        other => (true, changes::make(partition, version, other).1),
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
    let free = active.map_or(0, |extent| extent.state().blocks.bytes() - extent.state().len);
    if !recovery::is_continued_by(partition, facts) || whole != batches.len() || whole as u64 > free {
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
        && recovery::is_continued_by(partition, facts)
        && recovery::append_replayed(partition, &headers, facts, done, &view_of(commit, done.remainder))
}

/// The bytes of `part`, which lies in the commit, without a copy.
fn view_of(commit: &BufferRef, part: &[u8]) -> BufferRef {
    let from = part.as_ptr() as usize - commit.as_ptr() as usize;
    commit.slice(from..from + part.len())
}
