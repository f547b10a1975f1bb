//! AlterShareGroupOffsets and DeleteShareGroupOffsets. The group stores its intent, the share coordinators change the
//! state, and then the group stores the result.

use super::flows::Flow;
use super::life_cycle::{initialize, undeleted};
use super::terms::{ShareError, StateTasks, TaskResults, check_request_size, partition_id};
use crate::group::{begin_offsets_change, begin_offsets_deletion, end_offsets_deletion};
use crate::modern_requests::Access;
use crate::response::WaitingClient;
use access::{AclOperation, AclResource};
use base::{ColdSort, SortedMap, SortedSet, TopicId, Uuid};
use wire::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition as AlteredPartition, AlterShareGroupOffsetsResponseTopic as AlteredTopic,
};
use wire::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic as DeletedTopic;
use wire::messages::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsResponse,
};
use wire::{ErrorCode, KafkaString};

fn check(access: &Access, operation: AclOperation, group: &str, entries: usize) -> Result<(), ShareError> {
    access.check(operation, group)?;
    if group.is_empty() { Err(ErrorCode::InvalidGroupId.into()) } else { check_request_size(entries) }
}

fn may_read(access: &Access, topic: &str) -> bool {
    access.rights().allows(AclOperation::Read, AclResource::Topic(topic))
}

pub(super) fn alter_offsets(
    flow: &mut Flow<'_, '_>,
    client: WaitingClient,
    access: &Access,
    request: &AlterShareGroupOffsetsRequest,
) {
    let id = &request.group_id;
    let entries = request.topics.iter().map(|topic| 1 + topic.partitions.len()).sum();
    if let Err(error) = check(access, AclOperation::Read, id, entries) {
        return flow.turn().respond(client, altered(Vec::new(), Err(error)));
    }
    let topics = flow.turn().context.topics;
    let mut starts = SortedMap::new();
    let mut refused = Vec::new();
    let mut accepted = Vec::new();
    for topic in &request.topics {
        let is_allowed = may_read(access, &topic.topic_name);
        let topic_id = topics.id(&topic.topic_name).map_or(Uuid::ZERO, |id| id.0);
        let mut result = AlteredTopic { topic_name: topic.topic_name.clone(), topic_id, ..Default::default() };
        for partition in &topic.partitions {
            let error = if !is_allowed {
                ErrorCode::TopicAuthorizationFailed
            } else if topics.has_partition(&topic.topic_name, partition.partition_index) {
                starts.insert(partition_id(topic_id, partition.partition_index), partition.start_offset);
                ErrorCode::None
            } else {
                ErrorCode::UnknownTopicOrPartition
            };
            result.partitions.push(altered_partition(partition.partition_index, &error.into()));
        }
        if is_allowed && !topic_id.is_zero() {
            accepted.push(result);
        } else if !result.partitions.is_empty() {
            refused.push(result);
        }
    }
    let all = refused.into_iter().chain(accepted).collect();
    let respond = move |flow: &mut Flow<'_, '_>, results| flow.turn().respond(client, altered(all, results));
    flow.in_group(
        id,
        |context, groups| begin_offsets_change(context, groups, id, starts),
        |flow, begun| match begun {
            Ok(Some(initialization)) => initialize(flow, initialization, respond),
            other => respond(flow, other.map(|_| TaskResults::new())),
        },
    );
}

fn altered_partition(partition_index: i32, error: &ShareError) -> AlteredPartition {
    AlteredPartition { partition_index, error_code: error.code(), error_message: error.text(), ..Default::default() }
}

fn altered(
    mut responses: Vec<AlteredTopic>,
    results: Result<TaskResults, ShareError>,
) -> AlterShareGroupOffsetsResponse {
    let results = match results {
        Ok(results) => results,
        Err(error) => {
            let error_message = error.text();
            return AlterShareGroupOffsetsResponse { error_code: error.code(), error_message, ..Default::default() };
        }
    };
    for topic in &mut responses {
        for partition in &mut topic.partitions {
            if let Some(Err(error)) = results.get(&partition_id(topic.topic_id, partition.partition_index)) {
                *partition = altered_partition(partition.partition_index, error);
            }
        }
    }
    AlterShareGroupOffsetsResponse { responses, ..Default::default() }
}

pub(super) fn delete_offsets(
    flow: &mut Flow<'_, '_>,
    client: WaitingClient,
    access: &Access,
    request: DeleteShareGroupOffsetsRequest,
) {
    let id = request.group_id;
    let mut deletion = OffsetsDeletion { client, group: id.clone(), denied: Vec::new(), wanted: Vec::new() };
    if let Err(error) = check(access, AclOperation::Delete, &id, request.topics.len()) {
        return deletion.respond(flow, Err(error));
    }
    for name in request.topics.into_iter().map(|topic| topic.topic_name) {
        if may_read(access, &name) {
            deletion.wanted.push((flow.turn().context.topics.id(&name), name));
        } else {
            deletion.denied.push(deleted_topic(name, Uuid::ZERO, &ErrorCode::TopicAuthorizationFailed.into()));
        }
    }
    let topics = deletion.wanted.iter().filter_map(|(topic, _)| *topic).collect();
    flow.in_group(
        &id,
        |context, groups| begin_offsets_deletion(context, groups, &id, topics),
        |flow, begun| match begun {
            Ok(Some(tasks)) => deletion.delete_state(flow, tasks),
            other => deletion.respond(flow, other.map(|_| Vec::new())),
        },
    );
}

struct OffsetsDeletion {
    client: WaitingClient,
    group: KafkaString,
    denied: Vec<DeletedTopic>,
    /// Each name with its id, if the topic exists.
    wanted: Vec<(Option<TopicId>, KafkaString)>,
}

impl OffsetsDeletion {
    fn delete_state(mut self, flow: &mut Flow<'_, '_>, tasks: StateTasks) {
        let id = self.group.clone();
        flow.call(&id.clone(), tasks, move |flow, results| {
            let mut deleted: SortedSet<TopicId> = results.keys().map(|partition| partition.topic).collect();
            let failures = undeleted(results);
            deleted.retain(|topic| !failures.contains_key(topic));
            let unknown = ErrorCode::UnknownTopicOrPartition;
            let result = |(topic, name): (Option<TopicId>, KafkaString)| match topic {
                Some(topic) if deleted.contains(&topic) => deleted_topic(name, topic.0, &ErrorCode::None.into()),
                Some(topic) if failures.contains_key(&topic) => deleted_topic(name, topic.0, &failures[&topic]),
                Some(_) => {
                    let error = ShareError::new(unknown, "There is no offset information to delete.");
                    deleted_topic(name, Uuid::ZERO, &error)
                }
                None => deleted_topic(name, Uuid::ZERO, &unknown.into()),
            };
            let mut topics: Vec<DeletedTopic> = self.wanted.drain(..).map(result).collect();
            topics.cold_sort_by_key(|topic| topic.error_code != 0);
            flow.in_group(
                &id,
                |context, groups| end_offsets_deletion(context, groups, &id, &deleted).map(|()| topics),
                |flow, topics| self.respond(flow, topics),
            );
        });
    }

    fn respond(self, flow: &mut Flow<'_, '_>, topics: Result<Vec<DeletedTopic>, ShareError>) {
        let mut response = DeleteShareGroupOffsetsResponse::default();
        match topics {
            Ok(topics) => response.responses = self.denied.into_iter().chain(topics).collect(),
            Err(error) => {
                response.error_code = error.code();
                response.error_message = error.text();
            }
        }
        flow.turn().respond(self.client, response);
    }
}

fn deleted_topic(topic_name: KafkaString, topic_id: Uuid, error: &ShareError) -> DeletedTopic {
    DeletedTopic { topic_name, topic_id, error_code: error.code(), error_message: error.text(), ..Default::default() }
}
