//! The records of consumer groups in Kafka's schemas.

use super::assignment::{CurrentAssignment, Held, MemberState, sorted_set, with_epochs};
use super::consumer::{Consumer, ConsumerChange, ConsumerProfile, Resolution, by_topic, partitions_of};
use super::kind::{Change, TargetEpoch};
use base::{PartitionId, WallMillis};
use std::sync::Arc;
use wire::messages::consumer_group_current_member_assignment_value::TopicPartitions;
use wire::messages::consumer_group_target_assignment_member_value::TopicPartition;
use wire::messages::{
    ConsumerGroupCurrentMemberAssignmentKey, ConsumerGroupCurrentMemberAssignmentValue, ConsumerGroupMemberMetadataKey,
    ConsumerGroupMetadataKey, ConsumerGroupPartitionMetadataKey, ConsumerGroupRegularExpressionKey,
    ConsumerGroupTargetAssignmentMemberKey, ConsumerGroupTargetAssignmentMemberValue,
    ConsumerGroupTargetAssignmentMetadataKey, ConsumerGroupTargetAssignmentMetadataValue,
};
use wire::{GroupRecordKey as Key, GroupRecordValue as Value, KafkaString};

const FIRST_STATE_CODE: i8 = 0;

pub(crate) fn encode_consumer(group_id: KafkaString, change: &Change<Consumer>) -> (Key, Option<Value>) {
    match change.clone() {
        Change::Metadata(value) => (ConsumerGroupMetadataKey { group_id }.into(), value.map(Value::from)),
        Change::TargetEpoch(target) => {
            let value = target.map(|target| ConsumerGroupTargetAssignmentMetadataValue {
                assignment_epoch: target.epoch,
                assignment_timestamp: target.computed_at.0,
                ..Default::default()
            });
            (ConsumerGroupTargetAssignmentMetadataKey { group_id }.into(), value.map(Value::from))
        }
        Change::Profile(member_id, profile) => {
            let key = ConsumerGroupMemberMetadataKey { group_id, member_id };
            (key.into(), profile.map(|profile| Arc::unwrap_or_clone(profile).into()))
        }
        Change::Target(member_id, target) => {
            let key = ConsumerGroupTargetAssignmentMemberKey { group_id, member_id };
            (key.into(), target.map(|target| target_value(&target).into()))
        }
        Change::Current(member_id, current) => {
            let key = ConsumerGroupCurrentMemberAssignmentKey { group_id, member_id };
            (key.into(), current.map(|current| current_value(&current).into()))
        }
        Change::Own(ConsumerChange::Pattern(regular_expression, resolution)) => {
            let key = ConsumerGroupRegularExpressionKey { group_id, regular_expression };
            (key.into(), resolution.map(|resolution| Arc::unwrap_or_clone(resolution).into()))
        }
        Change::Own(ConsumerChange::LegacyTopics { exists }) => {
            assert!(!exists, "only the tombstone of this record is written");
            (ConsumerGroupPartitionMetadataKey { group_id }.into(), None)
        }
    }
}

fn target_value(target: &[PartitionId]) -> ConsumerGroupTargetAssignmentMemberValue {
    let topics = by_topic(target.iter());
    let topics =
        topics.map(|(topic, partitions)| TopicPartition { topic_id: topic.0, partitions, ..Default::default() });
    ConsumerGroupTargetAssignmentMemberValue { topic_partitions: topics.collect(), ..Default::default() }
}

fn current_value(current: &CurrentAssignment<PartitionId>) -> ConsumerGroupCurrentMemberAssignmentValue {
    let topic = |run: &[Held<PartitionId>]| TopicPartitions {
        topic_id: run[0].item.topic.0,
        partitions: run.iter().map(|held| held.item.index.0).collect(),
        assignment_epochs: Some(run.iter().map(|held| held.since).collect()),
        ..Default::default()
    };
    let topics = |list: &[Held<PartitionId>]| list.chunk_by(|a, b| a.item.topic == b.item.topic).map(topic).collect();
    ConsumerGroupCurrentMemberAssignmentValue {
        member_epoch: current.epoch,
        previous_member_epoch: current.previous_epoch,
        state: current.state.code(FIRST_STATE_CODE),
        assigned_partitions: topics(&current.assigned),
        partitions_pending_revocation: topics(&current.revoking),
        ..Default::default()
    }
}

/// Returns the group id and the change. If the key is that of another kind of group, the value stays where it is.
pub(crate) fn decode_consumer(key: &Key, value: &mut Option<Value>) -> Option<(KafkaString, Change<Consumer>)> {
    let (group, tombstone) = match key {
        Key::ConsumerGroupMetadata(key) => (&key.group_id, Change::Metadata(None)),
        Key::ConsumerGroupTargetAssignmentMetadata(key) => (&key.group_id, Change::TargetEpoch(None)),
        Key::ConsumerGroupMemberMetadata(key) => (&key.group_id, Change::Profile(key.member_id.clone(), None)),
        Key::ConsumerGroupTargetAssignmentMember(key) => (&key.group_id, Change::Target(key.member_id.clone(), None)),
        Key::ConsumerGroupCurrentMemberAssignment(key) => (&key.group_id, Change::Current(key.member_id.clone(), None)),
        Key::ConsumerGroupRegularExpression(key) => {
            (&key.group_id, Change::Own(ConsumerChange::Pattern(key.regular_expression.clone(), None)))
        }
        Key::ConsumerGroupPartitionMetadata(key) => {
            (&key.group_id, Change::Own(ConsumerChange::LegacyTopics { exists: false }))
        }
        _ => return None,
    };
    let Some(value) = value.take() else { return Some((group.clone(), tombstone)) };
    Some((group.clone(), with_value(tombstone, value)))
}

fn with_value(tombstone: Change<Consumer>, value: Value) -> Change<Consumer> {
    match (tombstone, value) {
        (_, Value::ConsumerGroupMetadata(value)) => Change::Metadata(Some(value)),
        (_, Value::ConsumerGroupTargetAssignmentMetadata(value)) => {
            let computed_at = WallMillis(value.assignment_timestamp);
            Change::TargetEpoch(Some(TargetEpoch { epoch: value.assignment_epoch, computed_at }))
        }
        (_, Value::ConsumerGroupPartitionMetadata(_)) => Change::Own(ConsumerChange::LegacyTopics { exists: true }),
        (Change::Profile(member, _), Value::ConsumerGroupMemberMetadata(value)) => {
            let profile = ConsumerProfile {
                subscribed_topic_names: sorted_set(value.subscribed_topic_names),
                // A record without this tagged field is decoded with an empty one.
                classic_member_metadata: value.classic_member_metadata.filter(|it| !it.supported_protocols.is_empty()),
                ..value
            };
            Change::Profile(member, Some(Arc::new(profile)))
        }
        (Change::Target(member, _), Value::ConsumerGroupTargetAssignmentMember(value)) => {
            let partitions = value.topic_partitions.iter().flat_map(|it| partitions_of(it.topic_id, &it.partitions));
            Change::Target(member, Some(sorted_set(partitions).into()))
        }
        (Change::Current(member, _), Value::ConsumerGroupCurrentMemberAssignment(value)) => {
            let current = CurrentAssignment {
                epoch: value.member_epoch,
                previous_epoch: value.previous_member_epoch,
                state: MemberState::from_code(value.state, FIRST_STATE_CODE),
                assigned: held_partitions(&value.assigned_partitions, value.member_epoch),
                revoking: held_partitions(&value.partitions_pending_revocation, value.member_epoch),
            };
            Change::Current(member, Some(Arc::new(current)))
        }
        (Change::Own(ConsumerChange::Pattern(pattern, _)), Value::ConsumerGroupRegularExpression(value)) => {
            let resolution = Resolution { topics: sorted_set(value.topics), ..value };
            Change::Own(ConsumerChange::Pattern(pattern, Some(Arc::new(resolution))))
        }
        _ => unreachable!("a value is decoded as the type of its key"),
    }
}

fn held_partitions(topics: &[TopicPartitions], member_epoch: i32) -> Vec<Held<PartitionId>> {
    sorted_set(topics.iter().flat_map(|topic| {
        with_epochs(partitions_of(topic.topic_id, &topic.partitions), topic.assignment_epochs.as_deref(), member_epoch)
    }))
}
