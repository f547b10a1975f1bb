//! DeleteTopics.

use crate::cluster_state::ClusterState;
use crate::error::{ApiError, ApiResult};
use crate::request_context::{ActiveController, Decision};
use access::{AclOperation, AclResource, Rights};
use base::{SortedMap, TopicId, Uuid};
use image::MetadataRecord;
use wire::messages::delete_topics_response::DeletableTopicResult;
use wire::messages::{DeleteTopicsRequest, DeleteTopicsResponse, RemoveTopicRecord};
use wire::{ErrorCode, KafkaString};

pub(super) fn decide(controller: &mut ActiveController<'_>, request: &DeleteTopicsRequest) -> ApiResult<Decision> {
    if !controller.state.options.settings.typed().delete_topic_enable {
        return Err(deletion_disabled(controller.version));
    }
    let (topics, mut responses) = find_topics(&controller.state, &controller.requester.rights, request);
    let mut records = Vec::new();
    for (id, name) in topics {
        let partitions = controller.state.image.topics.get(id).map_or(0, |topic| topic.partitions.len());
        if let Err(error) = controller.mutations.charge(partitions) {
            responses.push(result(Some(name), id.0, &error));
            continue;
        }
        records.push(MetadataRecord::v0(RemoveTopicRecord { topic_id: id.0, unknown_tags: Default::default() }));
        responses.push(result(Some(name), id.0, &ApiError::NONE));
    }
    Decision::atomic(
        records,
        DeleteTopicsResponse { responses, throttle_time_ms: controller.mutations.throttle_ms(), ..Default::default() },
    )
}

/// The response if the request fails as a whole.
pub(super) fn refusal(request: &DeleteTopicsRequest, error: &ApiError) -> DeleteTopicsResponse {
    let by_name = request.topic_names.iter().map(|name| (Some(name.clone()), Uuid::ZERO));
    let topics = by_name.chain(request.topics.iter().map(|t| (t.name.clone(), t.topic_id)));
    let refused = |(name, id)| DeletableTopicResult { error_message: None, ..result(name, id, error) };
    DeleteTopicsResponse { responses: topics.map(refused).collect(), ..Default::default() }
}

fn deletion_disabled(version: i16) -> ApiError {
    if version < 3 {
        let message = "This version does not support topic deletion.";
        return ApiError::new(ErrorCode::InvalidRequest, message);
    }
    ApiError::code_only(ErrorCode::TopicDeletionDisabled)
}

/// The topics to delete, and the results for those that the request names wrongly or may not delete.
fn find_topics(
    state: &ClusterState<'_>,
    rights: &Rights,
    request: &DeleteTopicsRequest,
) -> (SortedMap<TopicId, KafkaString>, Vec<DeletableTopicResult>) {
    let invalid = |message: &str| ApiError::new(ErrorCode::InvalidRequest, message);
    let mut responses = Vec::new();
    // How often the request names each topic.
    let (mut names, mut ids) = (SortedMap::<&KafkaString, usize>::new(), SortedMap::<TopicId, usize>::new());
    request.topic_names.iter().for_each(|name| *names.entry(name).or_default() += 1);
    for topic in &request.topics {
        match (&topic.name, topic.topic_id) {
            (None, Uuid::ZERO) => {
                responses.push(result(None, Uuid::ZERO, &invalid("Neither topic name nor id were specified.")));
            }
            (None, id) => *ids.entry(TopicId(id)).or_default() += 1,
            (Some(name), Uuid::ZERO) => *names.entry(name).or_default() += 1,
            (Some(name), id) => {
                let error = invalid("You may not specify both topic name and topic id.");
                responses.push(result(Some(name.clone()), id, &error));
            }
        }
    }
    let (once, repeated): (Vec<_>, Vec<_>) = names.into_iter().partition(|(_, count)| *count == 1);
    let duplicate = |name: &KafkaString| result(Some(name.clone()), Uuid::ZERO, &invalid("Duplicate topic name."));
    responses.extend(repeated.into_iter().map(|(name, _)| duplicate(name)));
    let repeated = ids.iter().filter(|(_, count)| **count > 1);
    responses.extend(repeated.map(|(id, _)| result(None, id.0, &invalid("Duplicate topic id."))));
    let may_delete_all = rights.allows_quietly(AclOperation::Delete, AclResource::Cluster);
    let may = |operation, name: &str| may_delete_all || rights.allows(operation, AclResource::Topic(name));
    let denial = ApiError::with_default_message(ErrorCode::TopicAuthorizationFailed);
    let mut found: SortedMap<TopicId, KafkaString> = SortedMap::new();
    for (id, _) in ids.iter().filter(|(_, count)| **count == 1) {
        match state.image.topics.get(*id) {
            None => responses.push(result(None, id.0, &ApiError::with_default_message(ErrorCode::UnknownTopicId))),
            Some(topic) if !may(AclOperation::Delete, &topic.name) => {
                let name = may(AclOperation::Describe, &topic.name).then(|| topic.name.clone());
                responses.push(result(name, id.0, &denial));
            }
            Some(topic) => drop(found.insert(*id, topic.name.clone())),
        }
    }
    for (name, _) in once {
        let (id, error) = match state.image.topics.id(name) {
            _ if !may(AclOperation::Describe, name) => (Uuid::ZERO, denial.clone()),
            None => (Uuid::ZERO, ApiError::with_default_message(ErrorCode::UnknownTopicOrPartition)),
            Some(_) if !may(AclOperation::Delete, name) => (Uuid::ZERO, denial.clone()),
            Some(id) if ids.contains_key(&id) => {
                found.remove(&id);
                (id.0, invalid("The provided topic name maps to an ID that was already supplied."))
            }
            Some(id) => {
                found.insert(id, name.clone());
                continue;
            }
        };
        responses.push(result(Some(name.clone()), id, &error));
    }
    (found, responses)
}

fn result(name: Option<KafkaString>, id: Uuid, error: &ApiError) -> DeletableTopicResult {
    DeletableTopicResult {
        name,
        topic_id: id,
        error_code: error.code(),
        error_message: error.message(),
        unknown_tags: Default::default(),
    }
}
