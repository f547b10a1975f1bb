//! The records of share groups in Kafka's schemas.

use super::assignment::{CurrentAssignment, Held, MemberState, sorted_set};
use super::consumer::{by_topic, partitions_of};
use super::kind::{Change, TargetEpoch};
use super::share::{Share, ShareProfile, SharedTopic, SharedTopics};
use base::{PartitionId, SortedSet, TopicId, Uuid, WallMillis};
use std::sync::Arc;
use wire::messages::share_group_current_member_assignment_value::TopicPartitions;
use wire::messages::share_group_state_partition_metadata_value::{TopicInfo, TopicPartitionsInfo};
use wire::messages::share_group_target_assignment_member_value::TopicPartition;
use wire::messages::{
    ShareGroupCurrentMemberAssignmentKey, ShareGroupCurrentMemberAssignmentValue, ShareGroupMemberMetadataKey,
    ShareGroupMetadataKey, ShareGroupStatePartitionMetadataKey, ShareGroupStatePartitionMetadataValue,
    ShareGroupTargetAssignmentMemberKey, ShareGroupTargetAssignmentMemberValue, ShareGroupTargetAssignmentMetadataKey,
    ShareGroupTargetAssignmentMetadataValue,
};
use wire::{GroupRecordKey as Key, GroupRecordValue as Value, KafkaString};

const FIRST_STATE_CODE: i8 = 0;

pub(crate) fn encode_share(group_id: KafkaString, change: &Change<Share>) -> (Key, Option<Value>) {
    match change.clone() {
        Change::Metadata(value) => (ShareGroupMetadataKey { group_id }.into(), value.map(Value::from)),
        Change::TargetEpoch(target) => {
            let value = target.map(|target| ShareGroupTargetAssignmentMetadataValue {
                assignment_epoch: target.epoch,
                assignment_timestamp: target.computed_at.0,
                ..Default::default()
            });
            (ShareGroupTargetAssignmentMetadataKey { group_id }.into(), value.map(Value::from))
        }
        Change::Profile(member_id, profile) => {
            let key = ShareGroupMemberMetadataKey { group_id, member_id };
            (key.into(), profile.map(|profile| Arc::unwrap_or_clone(profile).into()))
        }
        Change::Target(member_id, target) => {
            (ShareGroupTargetAssignmentMemberKey { group_id, member_id }.into(), target.as_deref().map(target_value))
        }
        Change::Current(member_id, current) => {
            (ShareGroupCurrentMemberAssignmentKey { group_id, member_id }.into(), current.as_deref().map(current_value))
        }
        Change::Own(topics) => {
            (ShareGroupStatePartitionMetadataKey { group_id }.into(), topics.as_deref().map(topics_value))
        }
    }
}

fn target_value(target: &[PartitionId]) -> Value {
    let topic = |(TopicId(topic_id), partitions)| TopicPartition { topic_id, partitions, ..Default::default() };
    let topic_partitions = by_topic(target.iter()).map(topic).collect();
    ShareGroupTargetAssignmentMemberValue { topic_partitions, ..Default::default() }.into()
}

fn current_value(current: &CurrentAssignment<PartitionId>) -> Value {
    let topic = |(TopicId(topic_id), partitions)| TopicPartitions { topic_id, partitions, ..Default::default() };
    Value::from(ShareGroupCurrentMemberAssignmentValue {
        member_epoch: current.epoch,
        previous_member_epoch: current.previous_epoch,
        state: current.state.code(FIRST_STATE_CODE),
        assigned_partitions: by_topic(current.assigned_items()).map(topic).collect(),
        ..Default::default()
    })
}

fn topics_value(topics: &SharedTopics) -> Value {
    let mut value = ShareGroupStatePartitionMetadataValue::default();
    for (&TopicId(topic_id), topic) in topics {
        let listed = |indexes: &SortedSet<i32>| {
            (!indexes.is_empty()).then(|| TopicPartitionsInfo {
                topic_id,
                topic_name: topic.name.clone(),
                partitions: indexes.iter().copied().collect(),
                ..Default::default()
            })
        };
        value.initializing_topics.extend(listed(&topic.initializing));
        value.initialized_topics.extend(listed(&topic.initialized));
        if topic.is_deleting {
            value.deleting_topics.push(TopicInfo { topic_id, topic_name: topic.name.clone(), ..Default::default() });
        }
    }
    value.into()
}

/// Returns the group id and the change. If the key is that of another kind of group, the value stays where it is.
pub(crate) fn decode_share(key: &Key, value: &mut Option<Value>) -> Option<(KafkaString, Change<Share>)> {
    let (group, tombstone) = match key {
        Key::ShareGroupMetadata(key) => (&key.group_id, Change::Metadata(None)),
        Key::ShareGroupTargetAssignmentMetadata(key) => (&key.group_id, Change::TargetEpoch(None)),
        Key::ShareGroupMemberMetadata(key) => (&key.group_id, Change::Profile(key.member_id.clone(), None)),
        Key::ShareGroupTargetAssignmentMember(key) => (&key.group_id, Change::Target(key.member_id.clone(), None)),
        Key::ShareGroupCurrentMemberAssignment(key) => (&key.group_id, Change::Current(key.member_id.clone(), None)),
        Key::ShareGroupStatePartitionMetadata(key) => (&key.group_id, Change::Own(None)),
        _ => return None,
    };
    let Some(value) = value.take() else { return Some((group.clone(), tombstone)) };
    Some((group.clone(), with_value(tombstone, value)))
}

fn with_value(tombstone: Change<Share>, value: Value) -> Change<Share> {
    match (tombstone, value) {
        (_, Value::ShareGroupMetadata(value)) => Change::Metadata(Some(value)),
        (_, Value::ShareGroupTargetAssignmentMetadata(value)) => {
            let computed_at = WallMillis(value.assignment_timestamp);
            Change::TargetEpoch(Some(TargetEpoch { epoch: value.assignment_epoch, computed_at }))
        }
        (_, Value::ShareGroupStatePartitionMetadata(value)) => Change::Own(Some(Arc::new(shared_topics(value)))),
        (Change::Profile(member, _), Value::ShareGroupMemberMetadata(value)) => {
            let profile = ShareProfile { subscribed_topic_names: sorted_set(value.subscribed_topic_names), ..value };
            Change::Profile(member, Some(Arc::new(profile)))
        }
        (Change::Target(member, _), Value::ShareGroupTargetAssignmentMember(value)) => {
            let partitions = value.topic_partitions.iter().flat_map(|it| partitions_of(it.topic_id, &it.partitions));
            Change::Target(member, Some(sorted_set(partitions).into()))
        }
        (Change::Current(member, _), Value::ShareGroupCurrentMemberAssignment(value)) => {
            let partitions = value.assigned_partitions.iter().flat_map(|it| partitions_of(it.topic_id, &it.partitions));
            let current = CurrentAssignment {
                epoch: value.member_epoch,
                previous_epoch: value.previous_member_epoch,
                state: MemberState::from_code(value.state, FIRST_STATE_CODE),
                assigned: sorted_set(partitions.map(|item| Held { item, since: value.member_epoch })),
                revoking: Vec::new(),
            };
            Change::Current(member, Some(Arc::new(current)))
        }
        _ => unreachable!("a value is decoded as the type of its key"),
    }
}

fn shared_topics(value: ShareGroupStatePartitionMetadataValue) -> SharedTopics {
    fn entry(topics: &mut SharedTopics, id: Uuid, name: KafkaString) -> &mut SharedTopic {
        topics.entry(TopicId(id)).or_insert(SharedTopic { name, ..Default::default() })
    }
    let mut topics = SharedTopics::new();
    for topic in value.initializing_topics {
        entry(&mut topics, topic.topic_id, topic.topic_name).initializing.extend(topic.partitions);
    }
    for topic in value.initialized_topics {
        entry(&mut topics, topic.topic_id, topic.topic_name).initialized.extend(topic.partitions);
    }
    for topic in value.deleting_topics {
        entry(&mut topics, topic.topic_id, topic.topic_name).is_deleting = true;
    }
    topics
}
