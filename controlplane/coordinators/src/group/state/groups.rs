//! All groups of a shard, with their offsets.

use super::any_group::{Group, StoredKind};
use super::classic_group::ClassicGroup;
use super::members_memory::MembersMemory;
use super::modern::{Change, Consumer, ModernGroup, Share, Streams};
use super::offsets::{CommittedOffsets, EndedTransaction, ReplacedOffsets, ReplacedPending};
use super::records::{Commit, GroupRecord};
use super::waiting::Waiting;
use crate::runtime::{AppliedRecord, EncodedRecord};
use base::{DeletionClock, Now, Offset, SortedMap, SortedSet, WallMillis};
use mistakes::Mistake;
use wire::KafkaString;
use wire::messages::GroupMetadataValue;

/// What takes a record back.
#[derive(Debug)]
pub(crate) enum GroupUndo {
    Nothing,
    Commit { replaced: ReplacedOffsets, created_group: bool },
    PendingCommit { replaced: ReplacedPending, created_group: bool },
    Marker(EndedTransaction),
    GroupCreated(KafkaString),
    GroupRemoved(Box<ClassicGroup>),
    Consumer(KafkaString, Change<Consumer>),
    Streams(KafkaString, Change<Streams>),
    Share(KafkaString, Change<Share>),
}

/// What has changed back after a refused append. Timers and waiting requests have to follow.
#[derive(Debug, Default)]
pub(crate) struct Undone {
    /// Each group with the members whose records were undone.
    pub groups: SortedMap<KafkaString, SortedSet<KafkaString>>,
    /// Classic groups that an undo has removed.
    pub displaced: Vec<ClassicGroup>,
}

#[derive(Debug)]
pub(crate) struct Groups {
    memory: MembersMemory,
    groups: SortedMap<KafkaString, Group>,
    offsets: CommittedOffsets,
    /// Decides when offsets expire, even if the clock of the node is set forward.
    clock: DeletionClock,
    waiting: Waiting,
    /// The records that the running operation has written.
    written: Vec<AppliedRecord<GroupUndo>>,
    undone: Undone,
}

impl Groups {
    pub fn new(memory: MembersMemory) -> Groups {
        Groups {
            memory,
            groups: SortedMap::new(),
            offsets: CommittedOffsets::default(),
            clock: DeletionClock::default(),
            waiting: Waiting::default(),
            written: Vec::new(),
            undone: Undone::default(),
        }
    }

    pub fn memory(&self) -> &MembersMemory {
        &self.memory
    }

    pub fn offsets(&self) -> &CommittedOffsets {
        &self.offsets
    }

    pub fn offsets_mut(&mut self) -> &mut CommittedOffsets {
        &mut self.offsets
    }

    pub fn waiting(&mut self) -> &mut Waiting {
        &mut self.waiting
    }

    /// The time by which offsets expire.
    pub fn deletion_time(&mut self, now: Now) -> WallMillis {
        self.clock.look(now)
    }

    pub fn get(&self, id: &str) -> Option<&Group> {
        self.groups.get(id)
    }

    pub fn classic(&self, id: &str) -> Option<&ClassicGroup> {
        if let Group::Classic(group) = self.groups.get(id)? { Some(group) } else { None }
    }

    pub fn classic_mut(&mut self, id: &str) -> Option<&mut ClassicGroup> {
        if let Group::Classic(group) = self.groups.get_mut(id)? { Some(group) } else { None }
    }

    pub fn modern<K: StoredKind>(&self, id: &str) -> Option<&ModernGroup<K>> {
        K::of(self.groups.get(id)?)
    }

    pub fn modern_mut<K: StoredKind>(&mut self, id: &str) -> Option<&mut ModernGroup<K>> {
        K::of_mut(self.groups.get_mut(id)?)
    }

    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Group> {
        self.groups.values()
    }

    /// The groups in the order of their ids, from this id on.
    pub fn iter_from(&self, id: KafkaString) -> impl Iterator<Item = &Group> {
        self.groups.range(id..).map(|(_, group)| group)
    }

    /// Creates a classic group without members. False if a group with this id exists.
    fn create_classic(&mut self, id: &KafkaString, now: WallMillis) -> bool {
        let is_new = !self.groups.contains_key(id);
        if is_new {
            self.insert_classic(ClassicGroup::new(id.clone(), now, &self.memory));
        }
        is_new
    }

    fn insert_classic(&mut self, group: ClassicGroup) {
        let before = self.groups.insert(group.id().clone(), Group::Classic(Box::new(group)));
        assert!(before.is_none(), "the id is free");
    }

    /// Creates the groups that have offsets but no record. This waits for the end of the log, so that the groups do not
    /// depend on offsets that were deleted later: compaction removes those (controlplane/README.md rule 18).
    pub fn create_for_loaded_offsets(&mut self, now: WallMillis) {
        let ids: Vec<KafkaString> = self.offsets.groups().cloned().collect();
        for id in ids {
            self.create_classic(&id, now);
        }
    }

    /// Loads a classic group from its record. It replaces the group of any kind that has this id.
    pub fn load_classic(&mut self, id: KafkaString, record: GroupMetadataValue) {
        // The old group returns its memory first.
        self.groups.remove(&id);
        self.insert_classic(ClassicGroup::from_record(id, record, &self.memory));
    }

    fn remove_classic(&mut self, id: &str) -> Option<Box<ClassicGroup>> {
        self.classic(id)?;
        if let Group::Classic(group) = self.groups.remove(id)? { Some(group) } else { None }
    }

    /// The record will have this offset in the log.
    pub fn apply_record(&mut self, offset: Offset, record: GroupRecord) -> GroupUndo {
        match record {
            GroupRecord::Commit(key, commit) => {
                let created_group =
                    commit.as_ref().is_some_and(|commit| self.create_classic(&key.group, commit.committed_at));
                let commit = commit.map(|commit| Commit { record: offset, ..commit });
                GroupUndo::Commit { replaced: self.offsets.apply(key, commit), created_group }
            }
            GroupRecord::PendingCommit(producer, key, commit) => {
                let created_group = self.create_classic(&key.group, commit.committed_at);
                if Mistake::OffsetsBeforeMarker.is_made() {
                    self.offsets.apply(key.clone(), Some(Commit { record: offset, ..commit.clone() }));
                }
                let replaced = self.offsets.put_pending(producer, key, Commit { record: offset, ..commit });
                GroupUndo::PendingCommit { replaced, created_group }
            }
            GroupRecord::Marker(producer, end) => {
                self.offsets.end_transaction(producer, end.committed).map_or(GroupUndo::Nothing, GroupUndo::Marker)
            }
            other => self.apply_to_group(other),
        }
    }

    fn apply_to_group(&mut self, record: GroupRecord) -> GroupUndo {
        let undo = match record {
            // The operation has already changed the classic group. Its effect does the rest.
            GroupRecord::Group(_, Some(_)) => None,
            GroupRecord::Group(id, None) => self.remove_classic(&id).map(GroupUndo::GroupRemoved),
            GroupRecord::Consumer(id, change) => self.apply_change(&id, change).map(|it| GroupUndo::Consumer(id, it)),
            GroupRecord::Streams(id, change) => self.apply_change(&id, change).map(|it| GroupUndo::Streams(id, it)),
            GroupRecord::Share(id, change) => self.apply_change(&id, change).map(|it| GroupUndo::Share(id, it)),
            GroupRecord::Commit(..) | GroupRecord::PendingCommit(..) | GroupRecord::Marker(..) => {
                unreachable!("a record about offsets needs its position in the log")
            }
        };
        undo.unwrap_or(GroupUndo::Nothing)
    }

    /// Returns the undo. A value replaces a group of another kind, because that group was deleted before: compaction
    /// may have removed its tombstones. A tombstone leaves such a group alone.
    fn apply_change<K: StoredKind>(&mut self, id: &KafkaString, change: Change<K>) -> Option<Change<K>> {
        let Some(group) = self.modern_mut::<K>(id) else {
            let is_tombstone = change.bytes().is_none();
            if is_tombstone {
                return None;
            }
            self.groups.insert(id.clone(), K::wrap(ModernGroup::new(id.clone(), &self.memory)));
            return self.apply_change(id, change);
        };
        let undo = group.apply(change);
        if !group.has_records() {
            self.groups.remove(id);
        }
        Some(undo)
    }

    /// Takes back a record whose append was refused, and notes it for `take_undone`.
    pub fn undo_refused(&mut self, undo: GroupUndo) {
        let affected = match &undo {
            GroupUndo::GroupRemoved(group) => Some((group.id(), None)),
            GroupUndo::Consumer(group, change) => Some((group, change.member())),
            GroupUndo::Streams(group, change) => Some((group, change.member())),
            GroupUndo::Share(group, change) => Some((group, change.member())),
            _ => None,
        };
        if let Some((group, member)) = affected {
            self.undone.groups.entry(group.clone()).or_default().extend(member.cloned());
        }
        if let GroupUndo::Consumer(id, _) | GroupUndo::Streams(id, _) | GroupUndo::Share(id, _) = &undo {
            self.displace_classic(id);
        }
        self.undo_record(undo);
    }

    fn displace_classic(&mut self, id: &str) {
        let removed = self.remove_classic(id);
        self.undone.displaced.extend(removed.map(|group| *group));
    }

    pub fn take_undone(&mut self) -> Undone {
        std::mem::take(&mut self.undone)
    }

    fn undo_record(&mut self, undo: GroupUndo) {
        match undo {
            GroupUndo::Nothing => {}
            GroupUndo::Commit { replaced, created_group } => {
                if created_group {
                    self.remove_if_unused(&replaced.key().group);
                }
                self.offsets.undo(replaced);
            }
            GroupUndo::PendingCommit { replaced, created_group } => {
                if created_group {
                    self.remove_if_unused(&replaced.key().group);
                }
                self.offsets.undo_pending(replaced);
            }
            GroupUndo::GroupCreated(id) => self.displace_classic(&id),
            GroupUndo::Marker(ended) => self.offsets.reopen(ended),
            // If a commit has created a group with this id, and members have joined it, that group stays.
            GroupUndo::GroupRemoved(group) => {
                self.groups.entry(group.id().clone()).or_insert(Group::Classic(group));
            }
            GroupUndo::Consumer(id, change) => drop(self.apply_change(&id, change)),
            GroupUndo::Streams(id, change) => drop(self.apply_change(&id, change)),
            GroupUndo::Share(id, change) => drop(self.apply_change(&id, change)),
        }
    }

    /// Removes a group that was created for an offset whose append was refused, unless it has been used since.
    fn remove_if_unused(&mut self, id: &str) {
        if self.classic(id).is_some_and(ClassicGroup::is_unused) {
            self.groups.remove(id);
        }
    }

    /// Applies a record about a group at once. The runtime appends it when the operation has ended.
    pub fn write(&mut self, record: GroupRecord) {
        let encoded = record.encode();
        let undo = self.apply_to_group(record);
        self.written.push(AppliedRecord { encoded, undo });
    }

    /// Adds a classic group with its first record.
    pub fn write_classic(&mut self, group: ClassicGroup, record: &GroupRecord) {
        self.written
            .push(AppliedRecord { encoded: record.encode(), undo: GroupUndo::GroupCreated(group.id().clone()) });
        self.insert_classic(group);
    }

    /// The classic group whose tombstone the running operation has written. An undo would restore it.
    pub fn deleted_classic(&mut self) -> Option<&mut ClassicGroup> {
        self.written.iter_mut().find_map(|record| match &mut record.undo {
            GroupUndo::GroupRemoved(group) => Some(&mut **group),
            _ => None,
        })
    }

    /// Writes the tombstones of the group with this id, if there is one.
    pub fn write_tombstones(&mut self, id: &str) {
        for record in self.get(id).map(Group::tombstones).unwrap_or_default() {
            self.write(record);
        }
    }

    /// The records that the running operation has written.
    pub fn written(&self) -> impl Iterator<Item = &EncodedRecord> {
        self.written.iter().filter_map(|record| record.encoded.as_ref().ok())
    }

    pub fn written_count(&self) -> usize {
        self.written.len()
    }

    /// Takes back what the running operation has written after its first `count` records.
    pub fn truncate_written(&mut self, count: usize) {
        for record in self.written.split_off(count).into_iter().rev() {
            self.undo_record(record.undo);
        }
    }

    pub fn take_written(&mut self) -> Vec<AppliedRecord<GroupUndo>> {
        std::mem::take(&mut self.written)
    }
}
