//! What differs between the kinds of modern groups, and the members and records that all kinds have.

use super::assignment::CurrentAssignment;
use super::slot::{Slot, Unset};
use super::tally::Direction;
use base::{PartitionId, WallMillis};
use std::fmt::Debug;
use std::sync::Arc;
use wire::KafkaString;

/// The epoch of a new group, and of its empty target assignment.
pub(super) const FIRST_EPOCH: i32 = 1;
/// The estimated memory of a string in a list and in a tally, without its text.
pub(super) const NAME_BYTES: usize = 96;

pub(super) fn names_bytes(names: &[KafkaString]) -> usize {
    names.iter().map(|name| NAME_BYTES + name.len()).sum()
}

/// A value of this type has the records that only this kind has, and tallies over the members.
pub(crate) trait GroupKind: Clone + Debug + Default + PartialEq + 'static {
    /// The type and the protocol type in ListGroups.
    const NAME: &'static str;
    /// What messages call the items.
    const ITEMS: &'static str;
    /// A member has to give up an item before another one gets it. Otherwise a group with members is always stable.
    const REVOKES: bool = true;

    /// What members are assigned.
    type Item: Clone + Debug + Ord + Send + Sync;
    /// The value of the record with the group epoch.
    type Metadata: Clone + Debug + PartialEq + Unset;
    /// The value of the record with what a member says about itself.
    type Profile: Debug + PartialEq + Unset;
    /// A record that only this kind has.
    type OwnChange: Clone + Debug + PartialEq;
    /// What a member reports, and no record stores.
    type Report: Debug + Default;

    fn epoch(metadata: &Self::Metadata) -> i32;
    fn instance(profile: &Self::Profile) -> Option<&KafkaString>;
    fn rebalance_timeout_ms(profile: &Self::Profile) -> i32;
    /// Only members of the classic protocol choose their session timeout.
    fn classic_session_timeout_ms(profile: &Self::Profile) -> Option<i32>;
    /// The estimated memory of the strings and lists.
    fn profile_bytes(profile: &Self::Profile) -> usize;

    /// Keeps the tallies that depend on a member's profile.
    fn count_profile(&mut self, member: &ModernMember<Self>, direction: Direction);
    /// Keeps the tallies that depend on a member's current assignment.
    fn count_held(&mut self, member: &ModernMember<Self>, direction: Direction);

    /// Returns the undo.
    fn apply_own(&mut self, change: Self::OwnChange) -> Self::OwnChange;
    /// The estimated memory of the value. `None` for a tombstone.
    fn own_bytes(change: &Self::OwnChange) -> Option<usize>;
    /// One for each own record.
    fn own_tombstones(&self) -> impl Iterator<Item = Self::OwnChange>;

    /// Whether a member with this assignment may own the item.
    fn covers(current: &CurrentAssignment<Self::Item>, item: &Self::Item) -> bool;
    /// Whether the group can get an assignment.
    fn is_ready(&self, metadata: &Self::Metadata) -> bool;
    fn reads(&self, topic: &str) -> bool;
    /// The item whose holder reads this partition of this topic.
    fn item_of(&self, topic: &str, partition: PartitionId) -> Option<Self::Item>;
}

/// The group epoch for which the target assignment was computed, and when.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TargetEpoch {
    pub epoch: i32,
    /// Zero if the next assignment need not wait for the assignment interval.
    pub computed_at: WallMillis,
}

impl TargetEpoch {
    pub fn without_time(epoch: i32) -> TargetEpoch {
        TargetEpoch { epoch, computed_at: WallMillis(0) }
    }
}

impl Unset for TargetEpoch {
    fn unset() -> Self {
        TargetEpoch::without_time(FIRST_EPOCH)
    }
}

/// A record of a modern group. The strings are member ids, and `None` is a tombstone.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Change<K: GroupKind> {
    Metadata(Option<K::Metadata>),
    TargetEpoch(Option<TargetEpoch>),
    Profile(KafkaString, Option<Arc<K::Profile>>),
    /// The sorted items that the member is to get.
    Target(KafkaString, Option<Arc<[K::Item]>>),
    Current(KafkaString, Option<Arc<CurrentAssignment<K::Item>>>),
    Own(K::OwnChange),
}

impl<K: GroupKind> Change<K> {
    /// The estimated memory of a member with its timers, without its strings and items.
    const MEMBER_BYTES: usize = 1024;
    /// The estimated memory of a held item, with its tallies.
    const HELD_BYTES: usize = 128;
    /// The estimated memory of an item that is in a target and held.
    pub const ITEM_BYTES: usize = size_of::<K::Item>() + Self::HELD_BYTES;

    pub fn member(&self) -> Option<&KafkaString> {
        match self {
            Change::Profile(member, _) | Change::Target(member, _) | Change::Current(member, _) => Some(member),
            Change::Metadata(_) | Change::TargetEpoch(_) | Change::Own(_) => None,
        }
    }

    /// The estimated memory of the value. `None` for a tombstone.
    pub fn bytes(&self) -> Option<usize> {
        match self {
            Change::Metadata(value) => value.as_ref().map(|_| 0),
            Change::TargetEpoch(value) => value.map(|_| 0),
            Change::Profile(id, value) => value.as_ref().map(|it| Self::MEMBER_BYTES + id.len() + K::profile_bytes(it)),
            Change::Target(_, value) => value.as_deref().map(size_of_val),
            Change::Current(_, value) => value.as_ref().map(|it| it.held_items().count() * Self::HELD_BYTES),
            Change::Own(change) => K::own_bytes(change),
        }
    }
}

/// Jobs share the values. Only `ModernGroup` changes a member.
#[derive(Debug)]
pub(crate) struct ModernMember<K: GroupKind> {
    pub id: KafkaString,
    pub profile: Slot<Arc<K::Profile>>,
    pub target: Slot<Arc<[K::Item]>>,
    pub current: Slot<Arc<CurrentAssignment<K::Item>>>,
    pub report: K::Report,
}

impl<K: GroupKind> ModernMember<K> {
    pub(super) fn new(id: KafkaString) -> Self {
        let report = K::Report::default();
        ModernMember { id, profile: Slot::empty(), target: Slot::empty(), current: Slot::empty(), report }
    }

    pub(super) fn has_records(&self) -> bool {
        self.profile.has_record() || self.target.has_record() || self.current.has_record()
    }

    pub fn instance(&self) -> Option<&KafkaString> {
        K::instance(&self.profile)
    }

    pub fn is_classic(&self) -> bool {
        K::classic_session_timeout_ms(&self.profile).is_some()
    }
}
