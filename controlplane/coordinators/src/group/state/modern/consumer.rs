//! What a consumer group has besides its members: resolved patterns, and tallies of subscriptions and partitions.

use super::assignment::{CurrentAssignment, sorted_set};
use super::kind::{FIRST_EPOCH, GroupKind, ModernMember, NAME_BYTES, names_bytes};
use super::slot::Unset;
use super::tally::{Direction, PartitionTally, Tally, TopicTally};
use crate::messages::TopicLookup;
use assignors::PartitionAssignor;
use base::{PartitionId, PartitionIndex, SortedMap, TopicId, Uuid};
use std::sync::Arc;
use wire::messages::{
    ConsumerGroupMemberMetadataValue, ConsumerGroupMetadataValue, ConsumerGroupRegularExpressionValue,
};
use wire::{ErrorCode, KafkaString};

/// Its topic names are sorted.
pub(crate) type ConsumerProfile = ConsumerGroupMemberMetadataValue;
/// The sorted topics that a pattern has matched, with the metadata offset and the time of the search.
pub(crate) type Resolution = ConsumerGroupRegularExpressionValue;

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum ConsumerChange {
    Pattern(KafkaString, Option<Arc<Resolution>>),
    /// Kafka before 4.1 stored the subscribed topics. Nothing reads that record, but it needs a tombstone.
    LegacyTopics {
        exists: bool,
    },
}

/// Why a job has not resolved a pattern.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct PatternFailure {
    pub pattern: KafkaString,
    pub error: ErrorCode,
    pub message: Option<KafkaString>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Consumer {
    resolutions: SortedMap<KafkaString, Arc<Resolution>>,
    has_legacy_topics: bool,
    /// The topics that members name, and those that patterns have matched.
    topics: TopicTally,
    patterns: Tally<KafkaString>,
    assignors: Tally<KafkaString>,
    classic_members: Tally<()>,
    classic_protocols: Tally<KafkaString>,
    held: PartitionTally,
    /// The latest one, until a member has got it.
    failure: Option<PatternFailure>,
}

impl Consumer {
    pub fn resolution(&self, pattern: &str) -> Option<&Arc<Resolution>> {
        self.resolutions.get(pattern)
    }

    pub fn resolution_for(&self, profile: &ConsumerProfile) -> Option<&Arc<Resolution>> {
        self.resolution(pattern_of(profile)?)
    }

    pub fn uses_pattern(&self, pattern: &str) -> bool {
        self.patterns.of(pattern) > 0
    }

    pub fn note_failure(&mut self, failure: PatternFailure) {
        self.failure = Some(failure);
    }

    pub fn take_failure(&mut self, pattern: &str) -> Option<PatternFailure> {
        self.failure.take_if(|failure| failure.pattern == *pattern)
    }

    pub fn subscribes(&self, profile: &ConsumerProfile, topic: &KafkaString) -> bool {
        profile.subscribed_topic_names.binary_search(topic).is_ok()
            || self.resolution_for(profile).is_some_and(|resolution| resolution.topics.binary_search(topic).is_ok())
    }

    pub fn holders(&self, partition: &PartitionId) -> usize {
        self.held.of(partition)
    }

    pub fn classic_members(&self) -> usize {
        self.classic_members.of(&())
    }

    pub fn all_classic_members_support(&self, protocol: &str) -> bool {
        self.classic_protocols.of(protocol) == self.classic_members()
    }

    /// The assignor that most members ask for. As in Kafka, `uniform` wins a tie.
    pub fn preferred_assignor(&self) -> Option<PartitionAssignor> {
        let votes = |assignor: &PartitionAssignor| self.assignors.of(assignor.name());
        [PartitionAssignor::Range, PartitionAssignor::Uniform].into_iter().filter(|it| votes(it) > 0).max_by_key(votes)
    }

    pub fn topics_hash(&mut self, topics: &dyn TopicLookup) -> i64 {
        self.topics.hash(topics)
    }

    fn swap_resolution(&mut self, pattern: &KafkaString, new: Option<Arc<Resolution>>) -> Option<Arc<Resolution>> {
        let old = self.resolutions.remove(pattern);
        if old.as_ref().map(|old| &old.topics) != new.as_ref().map(|new| &new.topics) {
            new.iter().for_each(|new| self.topics.count(&new.topics, Direction::Add));
            old.iter().for_each(|old| self.topics.count(&old.topics, Direction::Remove));
        }
        self.resolutions.extend(new.map(|new| (pattern.clone(), new)));
        old
    }
}

impl GroupKind for Consumer {
    const NAME: &'static str = "consumer";
    const ITEMS: &'static str = "partitions";

    type Item = PartitionId;
    type Metadata = ConsumerGroupMetadataValue;
    type Profile = ConsumerProfile;
    type OwnChange = ConsumerChange;
    type Report = ();

    fn epoch(metadata: &ConsumerGroupMetadataValue) -> i32 {
        metadata.epoch
    }

    fn instance(profile: &ConsumerProfile) -> Option<&KafkaString> {
        profile.instance_id.as_ref()
    }

    fn rebalance_timeout_ms(profile: &ConsumerProfile) -> i32 {
        profile.rebalance_timeout_ms
    }

    fn classic_session_timeout_ms(profile: &ConsumerProfile) -> Option<i32> {
        profile.classic_member_metadata.as_ref().map(|classic| classic.session_timeout_ms)
    }

    fn profile_bytes(profile: &ConsumerProfile) -> usize {
        let optional = [&profile.instance_id, &profile.rack_id, &profile.subscribed_topic_regex];
        let strings = optional.into_iter().flatten().chain([&profile.client_id, &profile.client_host]);
        let protocols = profile.classic_member_metadata.iter().flat_map(|classic| &classic.supported_protocols);
        strings.map(|text| text.len()).sum::<usize>()
            + names_bytes(&profile.subscribed_topic_names)
            + protocols.map(|protocol| 2 * NAME_BYTES + protocol.name.len() + protocol.metadata.len()).sum::<usize>()
    }

    fn count_profile(&mut self, member: &ModernMember<Consumer>, direction: Direction) {
        let profile = &member.profile;
        self.topics.count(&profile.subscribed_topic_names, direction);
        if let Some(pattern) = pattern_of(profile) {
            self.patterns.count(pattern, direction);
        }
        if let Some(assignor) = &profile.server_assignor {
            self.assignors.count(assignor, direction);
        }
        if let Some(classic) = &profile.classic_member_metadata {
            self.classic_members.count(&(), direction);
            for name in sorted_set(classic.supported_protocols.iter().map(|protocol| &protocol.name)) {
                self.classic_protocols.count(name, direction);
            }
        }
    }

    fn count_held(&mut self, member: &ModernMember<Consumer>, direction: Direction) {
        self.held.count(member.current.held_items(), direction);
    }

    fn apply_own(&mut self, change: ConsumerChange) -> ConsumerChange {
        match change {
            ConsumerChange::Pattern(pattern, resolution) => {
                let old = self.swap_resolution(&pattern, resolution);
                ConsumerChange::Pattern(pattern, old)
            }
            ConsumerChange::LegacyTopics { exists } => {
                ConsumerChange::LegacyTopics { exists: std::mem::replace(&mut self.has_legacy_topics, exists) }
            }
        }
    }

    fn own_bytes(change: &ConsumerChange) -> Option<usize> {
        match change {
            ConsumerChange::Pattern(pattern, value) => value.as_ref().map(|it| pattern.len() + names_bytes(&it.topics)),
            ConsumerChange::LegacyTopics { exists } => exists.then_some(0),
        }
    }

    fn own_tombstones(&self) -> impl Iterator<Item = ConsumerChange> {
        let patterns = self.resolutions.keys().map(|pattern| ConsumerChange::Pattern(pattern.clone(), None));
        patterns.chain(self.has_legacy_topics.then_some(ConsumerChange::LegacyTopics { exists: false }))
    }

    fn covers(current: &CurrentAssignment<PartitionId>, partition: &PartitionId) -> bool {
        current.held(partition).is_some()
    }

    fn is_ready(&self, _: &ConsumerGroupMetadataValue) -> bool {
        true
    }

    fn reads(&self, topic: &str) -> bool {
        self.topics.contains(topic)
    }

    fn item_of(&self, _: &str, partition: PartitionId) -> Option<PartitionId> {
        Some(partition)
    }
}

impl Unset for ConsumerGroupMetadataValue {
    fn unset() -> Self {
        ConsumerGroupMetadataValue { epoch: FIRST_EPOCH, ..Default::default() }
    }
}

impl Unset for ConsumerProfile {
    fn unset() -> Self {
        ConsumerProfile {
            instance_id: None,
            rack_id: None,
            server_assignor: None,
            classic_member_metadata: None,
            ..Default::default()
        }
    }
}

/// The empty pattern means that the member has none.
pub(crate) fn pattern_of(profile: &ConsumerProfile) -> Option<&KafkaString> {
    profile.subscribed_topic_regex.as_ref().filter(|pattern| !pattern.is_empty())
}

pub(crate) fn partitions_of(topic: Uuid, indexes: &[i32]) -> impl ExactSizeIterator<Item = PartitionId> {
    indexes.iter().map(move |index| PartitionId { topic: TopicId(topic), index: PartitionIndex(*index) })
}

/// Sorted partitions in the form that messages have.
pub(crate) fn by_topic<'a>(
    partitions: impl Iterator<Item = &'a PartitionId>,
) -> impl Iterator<Item = (TopicId, Vec<i32>)> {
    let mut topics: Vec<(TopicId, Vec<i32>)> = Vec::new();
    for partition in partitions {
        match topics.last_mut().filter(|(topic, _)| *topic == partition.topic) {
            Some((_, indexes)) => indexes.push(partition.index.0),
            None => topics.push((partition.topic, vec![partition.index.0])),
        }
    }
    topics.into_iter()
}
