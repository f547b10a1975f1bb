//! A modern group of any kind.

use super::kind::{Change, GroupKind, ModernMember, TargetEpoch};
use super::slot::Slot;
use super::tally::Direction;
use crate::group::state::members_memory::{MembersMemory, MemoryReservation};
use crate::job::JobId;
use base::{Monotonic, SortedMap, SortedSet};
use std::collections::VecDeque;
use std::ops::Bound;
use std::sync::Arc;
use wire::KafkaString;

/// The estimated memory of a group without its id and its members.
const GROUP_BYTES: usize = 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ModernState {
    Empty,
    /// The topics of a streams group do not fit its topology.
    NotReady,
    /// The target assignment is older than the group epoch.
    Assigning,
    /// A member has not reached its target.
    Reconciling,
    Stable,
}

impl ModernState {
    /// Kafka's name of the state.
    pub fn name(self) -> &'static str {
        match self {
            ModernState::Empty => "Empty",
            ModernState::NotReady => "NotReady",
            ModernState::Assigning => "Assigning",
            ModernState::Reconciling => "Reconciling",
            ModernState::Stable => "Stable",
        }
    }
}

/// How far the next target assignment is.
#[derive(Debug)]
pub(crate) enum Assigning<I> {
    Idle,
    /// There was no memory for the last result. The next job starts after this time.
    Postponed(Monotonic),
    Computing(JobId),
    /// These parts are still to be written.
    Writing(NewTarget<I>),
}

/// The result of an assignor. Each part is written in one event and one batch.
#[derive(Clone, Debug)]
pub(crate) struct NewTarget<I> {
    /// The group epoch at the start of the job.
    pub epoch: i32,
    /// How many more items the group has than before.
    pub growth: usize,
    pub parts: VecDeque<Vec<TargetChange<I>>>,
}

#[derive(Clone, Debug)]
pub(crate) struct TargetChange<I> {
    pub member: KafkaString,
    /// A static member may get another member id while the job runs.
    pub instance: Option<KafkaString>,
    pub items: Arc<[I]>,
}

#[derive(Debug)]
pub(crate) struct ModernGroup<K: GroupKind> {
    id: KafkaString,
    metadata: Slot<K::Metadata>,
    target_epoch: Slot<TargetEpoch>,
    members: SortedMap<KafkaString, Box<ModernMember<K>>>,
    kind: K,
    /// Each group.instance.id with its member id.
    instances: SortedSet<(KafkaString, KafkaString)>,
    /// The number of members that have reached their target.
    reconciled: usize,
    assigning: Assigning<K::Item>,
    reservation: MemoryReservation,
}

impl<K: GroupKind> ModernGroup<K> {
    pub fn new(id: KafkaString, memory: &MembersMemory) -> Self {
        ModernGroup {
            reservation: memory.reserve(GROUP_BYTES + id.len()),
            id,
            metadata: Slot::empty(),
            target_epoch: Slot::empty(),
            members: SortedMap::new(),
            kind: K::default(),
            instances: SortedSet::new(),
            reconciled: 0,
            assigning: Assigning::Idle,
        }
    }

    /// Returns the undo.
    pub fn apply(&mut self, change: Change<K>) -> Change<K> {
        self.reservation.grow(change.bytes().unwrap_or(0));
        let undo = match change {
            Change::Metadata(value) => Change::Metadata(self.metadata.swap(value)),
            Change::TargetEpoch(value) => {
                let old = self.target_epoch.swap(value);
                self.reconciled = self.members().filter(|member| self.is_reconciled(member)).count();
                Change::TargetEpoch(old)
            }
            Change::Profile(id, value) => {
                let old = self.change_member(&id, K::count_profile, |member| member.profile.swap(value));
                Change::Profile(id, old)
            }
            Change::Target(id, value) => {
                let old = self.change_member(&id, |_, _, _| {}, |member| member.target.swap(value));
                Change::Target(id, old)
            }
            Change::Current(id, value) => {
                let old = self.change_member(&id, K::count_held, |member| member.current.swap(value));
                Change::Current(id, old)
            }
            Change::Own(change) => Change::Own(self.kind.apply_own(change)),
        };
        self.reservation.shrink(undo.bytes().unwrap_or(0));
        debug_assert!(self.reconciled <= self.members.len());
        undo
    }

    /// A member exists while it has a record. `count` keeps the tallies that the change affects.
    fn change_member<T>(
        &mut self,
        id: &KafkaString,
        count: fn(&mut K, &ModernMember<K>, Direction),
        change: impl FnOnce(&mut ModernMember<K>) -> T,
    ) -> T {
        let target_epoch = self.target_epoch.epoch;
        let reconciled =
            |it: &ModernMember<K>| usize::from(it.has_records() && it.current.is_reconciled_to(target_epoch));
        let member = self.members.entry(id.clone()).or_insert_with(|| Box::new(ModernMember::new(id.clone())));
        let instance = member.instance().cloned();
        count(&mut self.kind, member, Direction::Remove);
        self.reconciled -= reconciled(member);
        let old = change(member);
        count(&mut self.kind, member, Direction::Add);
        self.reconciled += reconciled(member);
        if instance.as_ref() != member.instance() {
            if let Some(instance) = instance {
                self.instances.remove(&(instance, id.clone()));
            }
            self.instances.extend(member.instance().map(|instance| (instance.clone(), member.id.clone())));
        }
        if !member.has_records() {
            self.members.remove(id);
        }
        old
    }

    /// A group exists while it has a record.
    pub fn has_records(&self) -> bool {
        self.metadata.has_record()
            || self.target_epoch.has_record()
            || !self.members.is_empty()
            || self.kind.own_tombstones().next().is_some()
    }

    /// The records that delete the group. Kafka loads them only in this order.
    pub fn tombstones(&self) -> Vec<Change<K>> {
        let ids = || self.members.keys().cloned();
        let mut changes: Vec<Change<K>> = ids().map(|id| Change::Current(id, None)).collect();
        changes.extend(ids().map(|id| Change::Target(id, None)));
        changes.push(Change::TargetEpoch(None));
        changes.extend(ids().map(|id| Change::Profile(id, None)));
        changes.extend(self.kind.own_tombstones().map(Change::Own));
        changes.push(Change::Metadata(None));
        changes
    }

    pub fn id(&self) -> &KafkaString {
        &self.id
    }

    pub fn metadata(&self) -> &Slot<K::Metadata> {
        &self.metadata
    }

    pub fn epoch(&self) -> i32 {
        K::epoch(&self.metadata)
    }

    pub fn target_epoch(&self) -> TargetEpoch {
        *self.target_epoch
    }

    pub fn kind(&self) -> &K {
        &self.kind
    }

    /// For caches, and for the state that no record stores.
    pub fn kind_mut(&mut self) -> &mut K {
        &mut self.kind
    }

    pub fn is_assigning(&self) -> bool {
        !matches!(self.assigning, Assigning::Idle)
    }

    pub fn assigning(&mut self) -> &mut Assigning<K::Item> {
        &mut self.assigning
    }

    pub fn members(&self) -> impl ExactSizeIterator<Item = &ModernMember<K>> {
        self.members.values().map(Box::as_ref)
    }

    /// In the order of their ids.
    pub fn members_from(&self, id: &str) -> impl Iterator<Item = &ModernMember<K>> {
        self.members.range::<str, _>((Bound::Included(id), Bound::Unbounded)).map(|(_, member)| member.as_ref())
    }

    pub fn member(&self, id: &str) -> Option<&ModernMember<K>> {
        self.members.get(id).map(Box::as_ref)
    }

    pub fn report_of(&mut self, member: &str) -> Option<&mut K::Report> {
        self.members.get_mut(member).map(|member| &mut member.report)
    }

    pub fn static_member(&self, instance: &KafkaString) -> Option<&ModernMember<K>> {
        let (found, id) = self.instances.range((instance.clone(), KafkaString::default())..).next()?;
        self.member(id).filter(|_| found == instance)
    }

    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    pub fn is_reconciled(&self, member: &ModernMember<K>) -> bool {
        member.current.is_reconciled_to(self.target_epoch.epoch)
    }

    pub fn state(&self) -> ModernState {
        if self.is_empty() {
            ModernState::Empty
        } else if !K::REVOKES {
            ModernState::Stable
        } else if !self.kind.is_ready(&self.metadata) {
            ModernState::NotReady
        } else if self.epoch() > self.target_epoch.epoch {
            ModernState::Assigning
        } else if self.reconciled < self.members.len() {
            ModernState::Reconciling
        } else {
            ModernState::Stable
        }
    }
}
