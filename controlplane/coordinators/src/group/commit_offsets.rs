//! OffsetCommit and OffsetDelete.

use super::classic::rebalance::restart_session;
use super::modern::commits::{Committer, check_committer};
use super::operation::{GroupContext, GroupOutcome};
use super::state::any_group::Group;
use super::state::classic_group::ClassicGroup;
use super::state::group_state::GroupState;
use super::state::groups::Groups;
use super::state::records::{Commit, CommitKey, GroupRecord};
use crate::response::{Reply, WaitingClient};
use base::{LeaderEpoch, Offset, PartitionId, PartitionIndex, TopicId, Uuid, WallMillis};
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use wire::messages::offset_commit_request::OffsetCommitRequestPartition;
use wire::messages::offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic};
use wire::messages::offset_delete_response::{OffsetDeleteResponsePartition, OffsetDeleteResponseTopic};
use wire::messages::{OffsetCommitRequest, OffsetCommitResponse, OffsetDeleteRequest, OffsetDeleteResponse};
use wire::{ErrorCode, KafkaString};

/// From this version on, a commit of a group that does not exist gets GROUP_ID_NOT_FOUND.
const GROUP_ID_NOT_FOUND_SINCE: i16 = 9;

/// From this version on, a commit may have a member epoch in place of a generation.
const MEMBER_EPOCH_SINCE: i16 = 9;

/// A checked OffsetCommit: its topics exist, and have both their names and their ids.
#[derive(Clone, Debug)]
pub(crate) struct CommitRequest {
    pub client: WaitingClient,
    pub request: OffsetCommitRequest,
    /// Results for partitions that do not exist.
    pub refused: Vec<OffsetCommitResponseTopic>,
}

pub(crate) fn commit_offsets(context: &mut GroupContext<'_>, groups: &Groups, commit: CommitRequest) -> GroupOutcome {
    let CommitRequest { client, request, refused: mut results } = commit;
    let allowed = check_commit(context, groups, &request, client.version);
    let mut records = Vec::new();
    let expires_at = (request.retention_time_ms != -1)
        .then(|| WallMillis(context.now.wall.0.saturating_add(request.retention_time_ms)));
    let group = request.group_id.detached();
    for topic in &request.topics {
        let name = topic.name.detached();
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for partition in &topic.partitions {
            let error = match allowed {
                Err(error) => error,
                Ok(()) if is_metadata_too_large(context, partition) => ErrorCode::OffsetMetadataTooLarge,
                Ok(()) => {
                    let key = CommitKey {
                        group: group.clone(),
                        topic: name.clone(),
                        partition: PartitionIndex(partition.partition_index),
                    };
                    let commit = new_commit(partition, TopicId(topic.topic_id), context.now.wall, expires_at);
                    records.push(GroupRecord::Commit(key, Some(commit)));
                    ErrorCode::None
                }
            };
            partitions.push(OffsetCommitResponsePartition {
                partition_index: partition.partition_index,
                error_code: error.code(),
                ..Default::default()
            });
        }
        let (name, topic_id) = (topic.name.clone(), topic.topic_id);
        results.push(OffsetCommitResponseTopic { name, topic_id, partitions, ..Default::default() });
    }
    let topics = merge_topics(results, |topic| (topic.name.clone(), topic.topic_id, &mut topic.partitions));
    let response = OffsetCommitResponse { topics, ..Default::default() };
    GroupOutcome::records(records).with_reply(Reply::whole(client, response))
}

/// As in Kafka, offset.metadata.max.bytes limits the number of UTF-16 units.
pub(super) fn is_metadata_too_large(context: &GroupContext<'_>, partition: &OffsetCommitRequestPartition) -> bool {
    let units = partition.committed_metadata.as_ref().map_or(0, |metadata| metadata.encode_utf16().count());
    units > context.settings.offset_metadata_units_max
}

/// Whether this member may commit offsets.
fn check_commit(
    context: &mut GroupContext<'_>,
    groups: &Groups,
    request: &OffsetCommitRequest,
    version: i16,
) -> Result<(), ErrorCode> {
    let generation = request.generation_id_or_member_epoch;
    let is_classic_only = version < MEMBER_EPOCH_SINCE;
    let committer = Committer { member: &request.member_id, epoch: generation, is_classic_only };
    let partitions = request.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|one| (topic.name.as_str(), partition_id(topic.topic_id, one.partition_index)))
    });
    match groups.get(&request.group_id) {
        None => check_without_group(generation, version >= GROUP_ID_NOT_FOUND_SINCE),
        Some(Group::Share(_)) => Err(ErrorCode::GroupIdNotFound),
        Some(Group::Classic(group)) => check_classic_commit(context, group, request),
        Some(Group::Consumer(group)) => check_committer(group, &committer, partitions),
        Some(Group::Streams(group)) => check_committer(group, &committer, partitions),
    }
}

pub(super) fn partition_id(topic: Uuid, index: i32) -> PartitionId {
    PartitionId { topic: TopicId(topic), index: PartitionIndex(index) }
}

/// If the member may commit, its session starts anew.
fn check_classic_commit(
    context: &mut GroupContext<'_>,
    group: &ClassicGroup,
    request: &OffsetCommitRequest,
) -> Result<(), ErrorCode> {
    let generation = request.generation_id_or_member_epoch;
    let is_empty = group.state() == GroupState::Empty;
    if generation < 0 && is_empty {
        return Ok(());
    }
    if generation >= 0 || !request.member_id.is_empty() || request.group_instance_id.is_some() {
        group.validate(&request.member_id, request.group_instance_id.as_ref(), generation)?;
    } else if !is_empty {
        return Err(ErrorCode::UnknownMemberId);
    }
    match group.state() {
        // The member has no assignment yet. It would commit offsets of partitions that another member may have now.
        GroupState::CompletingRebalance => Err(ErrorCode::RebalanceInProgress),
        GroupState::Stable | GroupState::PreparingRebalance(_) => {
            restart_session(context, group, &request.member_id);
            Ok(())
        }
        GroupState::Empty => Ok(()),
    }
}

/// Checks a commit of offsets for a group id that no group has. `knows_not_found` is true if the client's
/// version of the request allows the error GROUP_ID_NOT_FOUND.
pub(super) fn check_without_group(generation: i32, knows_not_found: bool) -> Result<(), ErrorCode> {
    if generation < 0 {
        // The commit is from an administrator, or from a consumer that assigns partitions to itself.
        Ok(())
    } else if knows_not_found {
        Err(ErrorCode::GroupIdNotFound)
    } else {
        Err(ErrorCode::IllegalGeneration)
    }
}

pub(super) fn new_commit(
    partition: &OffsetCommitRequestPartition,
    topic: TopicId,
    now: WallMillis,
    expires_at: Option<WallMillis>,
) -> Commit {
    Commit {
        offset: partition.committed_offset,
        leader_epoch: (partition.committed_leader_epoch >= 0).then_some(LeaderEpoch(partition.committed_leader_epoch)),
        metadata: partition.committed_metadata.as_ref().map(KafkaString::detached).unwrap_or_default(),
        committed_at: now,
        expires_at,
        topic: (!topic.0.is_zero()).then_some(topic),
        // Set when the record is applied.
        record: Offset::ZERO,
    }
}

/// `results` already contains the results for partitions that do not exist.
pub(crate) fn delete_offsets(
    groups: &Groups,
    client: WaitingClient,
    request: &OffsetDeleteRequest,
    mut results: Vec<OffsetDeleteResponseTopic>,
) -> GroupOutcome {
    let group = match check_delete(groups, &request.group_id) {
        Ok(group) => group,
        Err(error) => {
            let response = OffsetDeleteResponse { error_code: error.code(), ..Default::default() };
            return GroupOutcome::reply(Reply::whole(client, response));
        }
    };
    let mut records = Vec::new();
    for topic in &request.topics {
        let is_subscribed = group.is_subscribed_to(&topic.name);
        let error = if is_subscribed { ErrorCode::GroupSubscribedToTopic } else { ErrorCode::None };
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for partition in &topic.partitions {
            let index = PartitionIndex(partition.partition_index);
            let offsets = groups.offsets();
            let has_offset = offsets.get(group.id(), &topic.name, index).is_some()
                || offsets.is_pending(group.id(), &topic.name, index);
            if !is_subscribed && has_offset {
                let key = CommitKey { group: group.id().clone(), topic: topic.name.detached(), partition: index };
                records.push(GroupRecord::Commit(key, None));
            }
            partitions.push(OffsetDeleteResponsePartition { partition_index: index.0, error_code: error.code() });
        }
        results.push(OffsetDeleteResponseTopic { name: topic.name.clone(), partitions });
    }
    // This API has no topic ids.
    let topics = merge_topics(results, |topic| (topic.name.clone(), Uuid::ZERO, &mut topic.partitions));
    let response = OffsetDeleteResponse { topics, ..Default::default() };
    GroupOutcome::records(records).with_reply(Reply::whole(client, response))
}

/// Offsets can be deleted while a group is empty. In a group of consumers, those of topics without a subscription can
/// always be deleted.
fn check_delete<'a>(groups: &'a Groups, id: &str) -> Result<&'a Group, ErrorCode> {
    let group = groups.get(id).ok_or(ErrorCode::GroupIdNotFound)?;
    match group {
        Group::Classic(classic) if !group.is_empty() && !classic.has_consumers() => Err(ErrorCode::NonEmptyGroup),
        Group::Share(_) => Err(ErrorCode::GroupIdNotFound),
        _ => Ok(group),
    }
}

/// If the request names a topic more than once, this puts the results of its partitions together. `parts` returns the
/// name, id and partitions of a topic.
pub(super) fn merge_topics<T, P>(topics: Vec<T>, parts: impl Fn(&mut T) -> (KafkaString, Uuid, &mut Vec<P>)) -> Vec<T> {
    let mut merged: Vec<T> = Vec::with_capacity(topics.len());
    let mut positions = HashMap::new();
    for mut topic in topics {
        let (name, id, partitions) = parts(&mut topic);
        match positions.entry((name, id)) {
            Entry::Occupied(position) => parts(&mut merged[*position.get()]).2.append(partitions),
            Entry::Vacant(position) => {
                position.insert(merged.len());
                merged.push(topic);
            }
        }
    }
    merged
}
