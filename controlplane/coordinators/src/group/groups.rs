//! All groups of a shard, with their offsets.

use super::classic_group::ClassicGroup;
use super::members_memory::MembersMemory;
use super::offsets::CommittedOffsets;
use base::{DeletionClock, Now, WallMillis};
use std::collections::{BTreeMap, BTreeSet};
use wire::KafkaString;
use wire::messages::GroupMetadataValue;

#[derive(Debug)]
pub(crate) struct Groups {
    memory: MembersMemory,
    classic: BTreeMap<KafkaString, ClassicGroup>,
    /// Groups of the consumer, share and streams protocols, which this node does not serve yet.
    others: BTreeSet<KafkaString>,
    offsets: CommittedOffsets,
    /// Decides when offsets expire, even if the clock of the node is set forward.
    clock: DeletionClock,
}

impl Groups {
    pub fn new(memory: MembersMemory) -> Groups {
        let (classic, others, offsets) = (BTreeMap::new(), BTreeSet::new(), CommittedOffsets::default());
        Groups { memory, classic, others, offsets, clock: DeletionClock::default() }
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

    /// The time by which offsets expire.
    pub fn deletion_time(&mut self, now: Now) -> WallMillis {
        self.clock.look(now)
    }

    pub fn get(&self, id: &str) -> Option<&ClassicGroup> {
        self.classic.get(id)
    }

    pub fn get_mut(&mut self, id: &str) -> Option<&mut ClassicGroup> {
        self.classic.get_mut(id)
    }

    /// Whether a group of another protocol has this id.
    pub fn is_of_other_type(&self, id: &str) -> bool {
        self.others.contains(id)
    }

    pub fn iter(&self) -> impl Iterator<Item = &ClassicGroup> {
        self.classic.values()
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut ClassicGroup> {
        self.classic.values_mut()
    }

    pub fn get_or_create(&mut self, id: &KafkaString, now: WallMillis) -> &mut ClassicGroup {
        self.classic.entry(id.clone()).or_insert_with(|| ClassicGroup::new(id.clone(), now, &self.memory))
    }

    /// Creates a group without members, which only has offsets. False if a group with this id exists.
    pub fn create_for_offsets(&mut self, id: &KafkaString, now: WallMillis) -> bool {
        let is_new = !self.classic.contains_key(id) && !self.others.contains(id);
        if is_new {
            self.get_or_create(id, now);
        }
        is_new
    }

    /// Creates the groups that have offsets but no record. This waits for the end of the log, so that the groups do not
    /// depend on offsets that were deleted later: compaction removes those (controlplane/README.md rule 18).
    pub fn create_for_loaded_offsets(&mut self, now: WallMillis) {
        let ids: Vec<KafkaString> = self.offsets.groups().cloned().collect();
        for id in ids {
            self.create_for_offsets(&id, now);
        }
    }

    /// Loads a classic group from its record. It replaces the group that has this id.
    pub fn load_classic(&mut self, id: KafkaString, record: GroupMetadataValue) {
        self.others.remove(&id);
        // The old group returns its memory first.
        self.classic.remove(&id);
        self.classic.insert(id.clone(), ClassicGroup::from_record(id, record, &self.memory));
    }

    /// Notes that a group of another protocol exists, or that it was deleted.
    pub fn load_other(&mut self, id: KafkaString, exists: bool) {
        if exists {
            self.classic.remove(&id);
            self.others.insert(id);
        } else {
            self.others.remove(&id);
        }
    }

    pub fn remove(&mut self, id: &str) -> Option<ClassicGroup> {
        self.classic.remove(id)
    }

    /// Removes a group that was created for an offset whose append was refused, unless it has been used since.
    pub fn remove_if_unused(&mut self, id: &str) {
        if self.classic.get(id).is_some_and(ClassicGroup::is_unused) {
            self.classic.remove(id);
        }
    }

    /// Restores a removed group. If a new group got its id meanwhile, the new one stays: the removed one had no
    /// members.
    pub fn restore(&mut self, group: ClassicGroup) {
        self.classic.entry(group.id().clone()).or_insert(group);
    }
}
