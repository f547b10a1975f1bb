//! What a share group has besides its members: the list of its share partitions, and a tally of subscriptions.

use super::assignment::CurrentAssignment;
use super::kind::{FIRST_EPOCH, GroupKind, ModernMember, NAME_BYTES, names_bytes};
use super::slot::Unset;
use super::tally::{Direction, TopicTally};
use crate::messages::TopicLookup;
use base::{Monotonic, PartitionId, SortedMap, SortedSet, TopicId};
use std::sync::Arc;
use wire::KafkaString;
use wire::messages::{ShareGroupMemberMetadataValue, ShareGroupMetadataValue};

/// The estimated memory of a partition in a set.
const INDEX_BYTES: usize = 12;

/// Its topic names are sorted.
pub(crate) type ShareProfile = ShareGroupMemberMetadataValue;

/// The partitions of a topic for which a share coordinator may have state of the group.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct SharedTopic {
    pub name: KafkaString,
    pub initializing: SortedSet<i32>,
    /// Only these are assigned. While its offset is altered, a partition is in both sets.
    pub initialized: SortedSet<i32>,
    pub is_deleting: bool,
}

/// The value of the record ShareGroupStatePartitionMetadata.
pub(crate) type SharedTopics = SortedMap<TopicId, SharedTopic>;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Share {
    shared: Option<Arc<SharedTopics>>,
    subscribed: TopicTally,
    /// The target of this epoch is known to have all initialized partitions.
    complete_target: Option<i32>,
    /// When the last initialization began. After a load, this is the first time that anybody asks.
    initializing_since: Option<Monotonic>,
    /// Until then, calls that delete state may be under way.
    deleting_until: Monotonic,
}

impl Share {
    pub fn shared(&self) -> Option<&SharedTopics> {
        self.shared.as_deref()
    }

    pub fn subscribed(&self) -> impl Iterator<Item = &KafkaString> {
        self.subscribed.names()
    }

    pub fn topics_hash(&mut self, topics: &dyn TopicLookup) -> i64 {
        self.subscribed.hash(topics)
    }

    pub fn is_target_complete(&self, epoch: i32) -> bool {
        self.complete_target == Some(epoch)
    }

    pub fn note_complete_target(&mut self, epoch: i32) {
        self.complete_target = Some(epoch);
    }

    pub fn initializing_since(&mut self, now: Monotonic) -> Monotonic {
        *self.initializing_since.get_or_insert(now)
    }

    pub fn note_initialization(&mut self, now: Monotonic) {
        self.initializing_since = Some(now);
    }

    pub fn note_deletion(&mut self, until: Monotonic) {
        self.deleting_until = until;
    }

    /// Whether a call may be under way that would delete new state of this topic.
    pub fn is_deleting(&self, topic: TopicId, now: Monotonic) -> bool {
        now < self.deleting_until && self.shared().and_then(|it| it.get(&topic)).is_some_and(|it| it.is_deleting)
    }
}

impl GroupKind for Share {
    const NAME: &'static str = "share";
    const ITEMS: &'static str = "partitions";
    const REVOKES: bool = false;

    type Item = PartitionId;
    type Metadata = ShareGroupMetadataValue;
    type Profile = ShareProfile;
    type OwnChange = Option<Arc<SharedTopics>>;
    type Report = ();

    fn epoch(metadata: &ShareGroupMetadataValue) -> i32 {
        metadata.epoch
    }

    fn instance(_: &ShareProfile) -> Option<&KafkaString> {
        None
    }

    fn rebalance_timeout_ms(_: &ShareProfile) -> i32 {
        unreachable!("a member of a share group revokes nothing")
    }

    fn classic_session_timeout_ms(_: &ShareProfile) -> Option<i32> {
        None
    }

    fn profile_bytes(profile: &ShareProfile) -> usize {
        let strings = profile.rack_id.iter().chain([&profile.client_id, &profile.client_host]);
        strings.map(|text| text.len()).sum::<usize>() + names_bytes(&profile.subscribed_topic_names)
    }

    fn count_profile(&mut self, member: &ModernMember<Share>, direction: Direction) {
        self.subscribed.count(&member.profile.subscribed_topic_names, direction);
    }

    fn count_held(&mut self, _: &ModernMember<Share>, _: Direction) {}

    fn apply_own(&mut self, change: Self::OwnChange) -> Self::OwnChange {
        self.complete_target = None;
        std::mem::replace(&mut self.shared, change)
    }

    fn own_bytes(change: &Self::OwnChange) -> Option<usize> {
        let bytes = |it: &SharedTopic| {
            2 * NAME_BYTES + it.name.len() + INDEX_BYTES * (it.initializing.len() + it.initialized.len())
        };
        change.as_ref().map(|topics| topics.values().map(bytes).sum())
    }

    fn own_tombstones(&self) -> impl Iterator<Item = Self::OwnChange> {
        self.shared.iter().map(|_| None)
    }

    fn covers(_: &CurrentAssignment<PartitionId>, _: &PartitionId) -> bool {
        true
    }

    fn is_ready(&self, _: &ShareGroupMetadataValue) -> bool {
        true
    }

    fn reads(&self, topic: &str) -> bool {
        self.subscribed.contains(topic)
    }

    fn item_of(&self, _: &str, partition: PartitionId) -> Option<PartitionId> {
        Some(partition)
    }
}

impl Unset for ShareGroupMetadataValue {
    fn unset() -> Self {
        ShareGroupMetadataValue { epoch: FIRST_EPOCH, ..Default::default() }
    }
}

impl Unset for ShareProfile {
    fn unset() -> Self {
        ShareProfile { rack_id: None, ..Default::default() }
    }
}
