//! CreateTopics.

use super::configs::changed_configs;
use super::new_partitions::{
    check_partitions_count, chosen_partition, partition_records, place_replicas, placed_partitions, unable_to_replicate,
};
use crate::cluster_state::ClusterState;
use crate::error::{ApiError, ApiResult};
use crate::options::RECORDS_MAX;
use crate::records::{clear_elr, config};
use crate::request_context::{ActiveController, Decision};
use crate::topic_names::check_topic_name;
use access::{AclOperation, AclResource};
use base::{SortedMap, TopicId};
use image::{MetadataRecord, PartitionRegistration, Resource, resource_type};
use settings::{AlterOperation, ConfigChange, ConfigEntry, SettingTexts};
use wire::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use wire::messages::create_topics_response::{CreatableTopicConfigs, CreatableTopicResult};
use wire::messages::{CreateTopicsRequest, CreateTopicsResponse, TopicRecord};
use wire::{ErrorCode, KafkaString};

/// The quorum's own log. Clients cannot create a topic of this name.
const METADATA_TOPIC: &str = "__cluster_metadata";

pub(super) fn decide(controller: &mut ActiveController<'_>, request: &CreateTopicsRequest) -> ApiResult<Decision> {
    let mut counts: SortedMap<&KafkaString, usize> = SortedMap::new();
    for topic in &request.topics {
        *counts.entry(&topic.name).or_default() += 1;
    }
    let is_valid = |topic: &&CreatableTopic| counts[&topic.name] == 1 && topic.name != METADATA_TOPIC;
    let rights = &controller.requester.rights;
    let may_create_all = rights.allows_quietly(AclOperation::Create, AclResource::Cluster);
    let may_create = |name| may_create_all || rights.allows(AclOperation::Create, AclResource::Topic(name));
    let (topics, denied): (Vec<_>, Vec<_>) =
        request.topics.iter().filter(is_valid).partition(|topic| may_create(&topic.name));
    let count = |topic: &&CreatableTopic| match topic.num_partitions {
        _ if !topic.assignments.is_empty() => topic.assignments.len() as i64,
        -1 => i64::from(controller.state.options.settings.typed().num_partitions),
        count => i64::from(count.max(0)),
    };
    check_partitions_count(topics.iter().map(count).sum(), "partitions")?;
    let (mut records, mut results) = (Vec::new(), Vec::new());
    for topic in topics {
        let created = create_topic(controller, topic, &mut records);
        results.push(created.unwrap_or_else(|error| refused(&topic.name, &error)));
        if records.len() > RECORDS_MAX {
            // `Decision::atomic` refuses the request below. The other topics would only cost time.
            break;
        }
    }
    let duplicate = ApiError::new(ErrorCode::InvalidRequest, "Duplicate topic name.");
    results.extend(counts.iter().filter(|(_, count)| **count > 1).map(|(name, _)| refused(name, &duplicate)));
    if counts.get(&KafkaString::from_static(METADATA_TOPIC)) == Some(&1) {
        let message = format!("Creation of internal topic {METADATA_TOPIC} is prohibited.");
        results.push(refused(METADATA_TOPIC, &ApiError::new(ErrorCode::InvalidRequest, message)));
    }
    let denial = ApiError::new(ErrorCode::TopicAuthorizationFailed, "Authorization failed.");
    results.extend(denied.iter().map(|topic| refused(&topic.name, &denial)));
    let response = CreateTopicsResponse {
        topics: results,
        throttle_time_ms: controller.mutations.throttle_ms(),
        ..Default::default()
    };
    Ok(Decision::atomic(records, response)?.validate_only(request.validate_only))
}

/// The response if the request fails as a whole.
pub(super) fn refusal(request: &CreateTopicsRequest, error: &ApiError) -> CreateTopicsResponse {
    CreateTopicsResponse {
        topics: request.topics.iter().map(|topic| refused(&topic.name, error)).collect(),
        ..Default::default()
    }
}

fn refused(name: &str, error: &ApiError) -> CreatableTopicResult {
    CreatableTopicResult {
        name: name.into(),
        error_code: error.code(),
        error_message: error.message(),
        configs: Some(Vec::new()),
        ..Default::default()
    }
}

fn create_topic(
    controller: &mut ActiveController<'_>,
    topic: &CreatableTopic,
    records: &mut Vec<MetadataRecord>,
) -> ApiResult<CreatableTopicResult> {
    let state = controller.state;
    check_new_name(&state, &topic.name)?;
    let configs = requested_configs(&state, topic)?;
    let partitions = if topic.assignments.is_empty() {
        place_partitions(controller, topic)?
    } else {
        chosen_partitions(&state, topic)?
    };
    state.rules.enforce(&topic.name, |policy| {
        policy.check_name(&topic.name)?;
        policy.check_partitions(None, partitions.len())?;
        policy.check_replicas(None, partitions.first().map_or(0, |partition| partition.replicas.len()))?;
        configs.iter().try_for_each(|(name, value)| policy.check_setting(name, value))
    })?;
    controller.mutations.charge(partitions.len())?;
    let id = TopicId(controller.choices.topic_id());
    let record = TopicRecord { name: topic.name.detached(), topic_id: id.0, unknown_tags: Default::default() };
    records.push(MetadataRecord::v0(record));
    records.extend(configs.iter().map(|(name, value)| config(resource_type::TOPIC, &topic.name, name, Some(value))));
    if state.elr_enabled() && configs.contains_key("min.insync.replicas") {
        records.push(clear_elr(&topic.name));
    }
    records.extend(partition_records(&state, id, 0, &partitions));
    if !controller.requester.rights.allows_quietly(AclOperation::DescribeConfigs, AclResource::Topic(&topic.name)) {
        let topic_config_error_code = ErrorCode::TopicAuthorizationFailed.code();
        let bare = refused(&topic.name, &ApiError::NONE);
        return Ok(CreatableTopicResult { topic_id: id.0, topic_config_error_code, ..bare });
    }
    let described = settings::describe_created_topic(&configs, state.settings);
    Ok(CreatableTopicResult {
        name: topic.name.clone(),
        topic_id: id.0,
        error_message: None,
        num_partitions: partitions.len() as i32,
        replication_factor: partitions.first().map_or(-1, |partition| partition.replicas.len() as i16),
        configs: Some(described.into_iter().map(described_config).collect()),
        ..Default::default()
    })
}

fn check_new_name(state: &ClusterState<'_>, name: &KafkaString) -> ApiResult<()> {
    // In Kafka's order: a topic that exists is reported as existing, whatever else is wrong with its name.
    if state.image.topics.id(name).is_some() {
        return Err(ApiError::new(ErrorCode::TopicAlreadyExists, format!("Topic '{name}' already exists.")));
    }
    if let Some(other) = state.index.colliding_topic(name) {
        let message = format!("Topic '{name}' collides with existing topic: {other}");
        return Err(ApiError::new(ErrorCode::InvalidTopicException, message));
    }
    check_topic_name(name)
}

fn requested_configs(state: &ClusterState<'_>, topic: &CreatableTopic) -> ApiResult<SettingTexts> {
    let nulls = topic.configs.iter().filter(|config| config.value.is_none());
    let nulls: Vec<&str> = nulls.map(|config| config.name.as_str()).collect();
    if !nulls.is_empty() {
        let message = format!("Null value not supported for topic configs: {}", nulls.join(","));
        return Err(ApiError::new(ErrorCode::InvalidConfig, message));
    }
    // Kafka reads the list into a map, so the last value of a name counts.
    let given: SortedMap<&str, &str> =
        topic.configs.iter().filter_map(|c| Some((c.name.as_str(), c.value.as_deref()?))).collect();
    let changes: Vec<ConfigChange<'_>> = given
        .iter()
        .map(|(name, value)| ConfigChange { name, operation: AlterOperation::Set, value: Some(value) })
        .collect();
    if changes.is_empty() {
        return Ok(SettingTexts::new());
    }
    let new = changed_configs(state, &Resource::topic(topic.name.clone()), &changes)?;
    Ok(new.into_iter().filter_map(|(name, value)| Some((name, value?))).collect())
}

fn described_config(entry: ConfigEntry) -> CreatableTopicConfigs {
    CreatableTopicConfigs {
        name: entry.name.as_ref().into(),
        value: entry.value.map(Into::into),
        read_only: entry.read_only,
        config_source: entry.source.code(),
        is_sensitive: entry.sensitive,
        unknown_tags: Default::default(),
    }
}

/// The partitions of a topic for which the controller chooses the replicas.
fn place_partitions(
    controller: &mut ActiveController<'_>,
    topic: &CreatableTopic,
) -> ApiResult<Vec<PartitionRegistration>> {
    let defaults = controller.state.options.settings.typed();
    let replicas = match topic.replication_factor {
        -1 => defaults.default_replication_factor,
        factor if factor < 1 => {
            let message = "Replication factor must be larger than 0, or -1 to use the default value.";
            return Err(ApiError::new(ErrorCode::InvalidReplicationFactor, message));
        }
        factor => i32::from(factor),
    };
    let partitions = match topic.num_partitions {
        -1 => defaults.num_partitions,
        count if count < 1 => {
            let message = "Number of partitions was set to an invalid non-positive value.";
            return Err(ApiError::new(ErrorCode::InvalidPartitions, message));
        }
        count => count,
    };
    let replicas = replicas.max(0) as usize;
    let placed = place_replicas(controller, partitions as usize, replicas);
    let unable = |error: ApiError| unable_to_replicate(replicas, error.message.as_deref().unwrap_or_default());
    placed_partitions(&controller.state, &placed.map_err(unable)?)
}

/// The partitions of a topic for which the client chose the replicas.
fn chosen_partitions(state: &ClusterState<'_>, topic: &CreatableTopic) -> ApiResult<Vec<PartitionRegistration>> {
    let invalid = |message: String| Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, message));
    let given = [("replication factor", i32::from(topic.replication_factor)), ("numPartitions", topic.num_partitions)];
    if let Some((what, _)) = given.into_iter().find(|(_, value)| *value != -1) {
        let message = format!("A manual partition assignment was specified, but {what} was not set to -1.");
        return Err(ApiError::new(ErrorCode::InvalidRequest, message));
    }
    let mut partitions: SortedMap<i32, PartitionRegistration> = SortedMap::new();
    let mut factor = None;
    for CreatableReplicaAssignment { partition_index, broker_ids, .. } in &topic.assignments {
        if partitions.contains_key(partition_index) {
            return invalid(format!("Found multiple manual partition assignments for partition {partition_index}"));
        }
        partitions.insert(*partition_index, chosen_partition(state, *partition_index, broker_ids, factor)?);
        factor = Some(broker_ids.len());
    }
    if partitions.keys().enumerate().any(|(at, index)| at as i32 != *index) {
        return invalid("partitions should be a consecutive 0-based integer sequence".to_owned());
    }
    Ok(partitions.into_values().collect())
}
