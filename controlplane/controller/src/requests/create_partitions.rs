//! CreatePartitions: more partitions for existing topics.

use super::new_partitions::{
    check_partitions_count, chosen_partition, partition_records, place_replicas, placed_partitions,
};
use crate::error::{ApiError, ApiResult};
use crate::request_context::{ActiveController, Decision};
use access::{AclOperation, AclResource};
use base::{PartitionIndex, SortedMap, SortedSet};
use image::MetadataRecord;
use wire::ErrorCode;
use wire::messages::create_partitions_request::{CreatePartitionsAssignment, CreatePartitionsTopic};
use wire::messages::create_partitions_response::CreatePartitionsTopicResult;
use wire::messages::{CreatePartitionsRequest, CreatePartitionsResponse};

pub(super) fn decide(controller: &mut ActiveController<'_>, request: &CreatePartitionsRequest) -> ApiResult<Decision> {
    let mut seen = SortedSet::new();
    let repeated = request.topics.iter().filter(|topic| !seen.insert(topic.name.as_str()));
    let repeated: SortedMap<&str, &CreatePartitionsTopic> =
        repeated.map(|topic| (topic.name.as_str(), topic)).collect();
    let duplicate = ApiError::new(ErrorCode::InvalidRequest, "Duplicate topic name.");
    let mut results: Vec<CreatePartitionsTopicResult> =
        repeated.values().map(|topic| result(topic, &duplicate)).collect();
    let mut topics: Vec<&CreatePartitionsTopic> =
        request.topics.iter().filter(|topic| !repeated.contains_key(topic.name.as_str())).collect();
    let rights = &controller.requester.rights;
    let denied = topics.extract_if(.., |topic| !rights.allows(AclOperation::Alter, AclResource::Topic(&topic.name)));
    results.extend(denied.map(|topic| result(topic, &ApiError::code_only(ErrorCode::TopicAuthorizationFailed))));
    let added = |topic: &&CreatePartitionsTopic| {
        let present = controller.state.image.topics.named(&topic.name)?.partitions.len() as i64;
        Some((i64::from(topic.count) - present).max(0))
    };
    check_partitions_count(topics.iter().filter_map(added).sum(), "additional partitions")?;
    let mut records = Vec::new();
    for topic in topics {
        let added = add_partitions(controller, topic);
        let error = added.map(|added| records.extend(added)).err().unwrap_or(ApiError::NONE);
        results.push(result(topic, &error));
    }
    let response = CreatePartitionsResponse {
        results,
        throttle_time_ms: controller.mutations.throttle_ms(),
        ..Default::default()
    };
    Ok(Decision::atomic(records, response)?.validate_only(request.validate_only))
}

/// The response if the request fails as a whole.
pub(super) fn refusal(request: &CreatePartitionsRequest, error: &ApiError) -> CreatePartitionsResponse {
    CreatePartitionsResponse {
        results: request.topics.iter().map(|topic| result(topic, error)).collect(),
        ..Default::default()
    }
}

fn result(topic: &CreatePartitionsTopic, error: &ApiError) -> CreatePartitionsTopicResult {
    CreatePartitionsTopicResult {
        name: topic.name.clone(),
        error_code: error.code(),
        error_message: error.message(),
        unknown_tags: Default::default(),
    }
}

fn add_partitions(
    controller: &mut ActiveController<'_>,
    request: &CreatePartitionsTopic,
) -> ApiResult<Vec<MetadataRecord>> {
    let state = controller.state;
    let invalid = |message: String| Err(ApiError::new(ErrorCode::InvalidPartitions, message));
    let Some(topic) = state.image.topics.named(&request.name) else {
        return Err(ApiError::code_only(ErrorCode::UnknownTopicOrPartition));
    };
    let present = topic.partitions.len();
    let (name, count) = (&request.name, request.count);
    if i64::from(count) == present as i64 {
        return invalid(format!("Topic already has {present} partition(s)."));
    }
    if i64::from(count) < present as i64 {
        return invalid(format!(
            "The topic {name} currently has {present} partition(s); {count} would not be an increase."
        ));
    }
    if *name == tier_link::TIER_TOPIC {
        return invalid(format!(
            "The topic {name} must keep its {present} partition(s), or the brokers would not find remote segments."
        ));
    }
    state.rules.enforce(name, |policy| policy.check_partitions(Some(present), count as usize))?;
    let added = count as usize - present;
    let factor = topic.partition(PartitionIndex(0)).map_or(1, |partition| partition.replicas.len());
    let partitions = match &request.assignments {
        Some(chosen) if chosen.len() != added => {
            let chosen = chosen.len();
            return Err(ApiError::new(
                ErrorCode::InvalidReplicaAssignment,
                format!(
                    "Attempted to add {added} additional partition(s), but only {chosen} assignment(s) were specified."
                ),
            ));
        }
        Some(chosen) => {
            controller.mutations.charge(added)?;
            let partition = |(assignment, index): (&CreatePartitionsAssignment, i32)| {
                chosen_partition(&state, index, &assignment.broker_ids, Some(factor))
            };
            chosen.iter().zip(present as i32..).map(partition).collect::<ApiResult<_>>()?
        }
        None => {
            controller.mutations.charge(added)?;
            placed_partitions(&state, &place_replicas(controller, added, factor)?)?
        }
    };
    Ok(partition_records(&state, topic.id, present, &partitions))
}
