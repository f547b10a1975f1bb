//! IncrementalAlterConfigs, and the older AlterConfigs, which replaces all values of a resource.

use crate::cluster_state::ClusterState;
use crate::error::{ApiError, ApiResult};
use crate::records::{clear_elr, config};
use crate::request_context::Decision;
use crate::security::requester::{Requester, check_config_right};
use crate::topic_names::check_topic_name;
use access::AclOperation;
use base::NodeId;
use image::{MetadataRecord, Resource, resource_type};
use settings::{AlterOperation, ConfigChange, Scope, SettingTexts};
use std::collections::{HashMap, HashSet};
use wire::messages::alter_configs_response::AlterConfigsResourceResponse as LegacyResult;
use wire::messages::incremental_alter_configs_request::AlterableConfig;
use wire::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use wire::messages::{
    AlterConfigsRequest, AlterConfigsResponse, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};
use wire::{ErrorCode, KafkaString, MetadataRecordKind};

const CORDON: &str = "cordoned.log.dirs";

/// New values by name. `None` removes a value.
type Changes = Vec<(String, Option<String>)>;
type Results = Vec<AlterConfigsResourceResponse>;

pub(super) fn alter(
    state: &ClusterState<'_>,
    requester: &Requester,
    request: &IncrementalAlterConfigsRequest,
) -> ApiResult<Decision> {
    let operation = |config: &AlterableConfig| AlterOperation::from_code(config.config_operation);
    if request.resources.iter().flat_map(|resource| &resource.configs).any(|config| operation(config).is_none()) {
        // Kafka fails the whole request, without a message.
        return Err(ApiError::code_only(ErrorCode::UnknownServerError));
    }
    let named = request.resources.iter().map(|r| (r.resource_type, &r.resource_name, &r.configs));
    let (records, responses) = alter_resources(state, named, |resource, configs| {
        let changes = configs.iter().map(|config| ConfigChange {
            name: &config.name,
            operation: operation(config).expect("all operations of the request are known"),
            value: config.value.as_deref(),
        });
        alter_resource(state, requester, resource, &changes.collect::<Vec<_>>())
    })?;
    let response = IncrementalAlterConfigsResponse { responses, ..Default::default() };
    Ok(Decision::atomic(records, response)?.validate_only(request.validate_only))
}

/// The response if the request fails as a whole.
pub(super) fn refusal(request: &IncrementalAlterConfigsRequest, error: &ApiError) -> IncrementalAlterConfigsResponse {
    let refused = request.resources.iter().map(|r| result(r.resource_type, &r.resource_name, error));
    IncrementalAlterConfigsResponse { responses: refused.collect(), ..Default::default() }
}

pub(super) fn replace(
    state: &ClusterState<'_>,
    requester: &Requester,
    request: &AlterConfigsRequest,
) -> ApiResult<Decision> {
    let named = request.resources.iter().map(|r| (r.resource_type, &r.resource_name, &r.configs));
    let (records, results) = alter_resources(state, named, |resource, configs| {
        let given: Vec<(&str, Option<&str>)> = configs.iter().map(|c| (c.name.as_str(), c.value.as_deref())).collect();
        alter_resource(state, requester, resource, &settings::replacement(&state.stored_config(resource), &given))
    })?;
    Ok(Decision::atomic(records, legacy_response(results.into_iter()))?.validate_only(request.validate_only))
}

/// The response if the request fails as a whole.
pub(super) fn legacy_refusal(request: &AlterConfigsRequest, error: &ApiError) -> AlterConfigsResponse {
    legacy_response(request.resources.iter().map(|r| result(r.resource_type, &r.resource_name, error)))
}

fn legacy_response(results: impl Iterator<Item = AlterConfigsResourceResponse>) -> AlterConfigsResponse {
    let legacy = |result| {
        let AlterConfigsResourceResponse { error_code, error_message, resource_type, resource_name, unknown_tags } =
            result;
        LegacyResult { error_code, error_message, resource_type, resource_name, unknown_tags }
    };
    AlterConfigsResponse { responses: results.map(legacy).collect(), ..Default::default() }
}

fn result(resource_type: i8, name: &KafkaString, error: &ApiError) -> AlterConfigsResourceResponse {
    AlterConfigsResourceResponse {
        error_code: error.code(),
        error_message: error.message(),
        resource_type,
        resource_name: name.clone(),
        unknown_tags: Default::default(),
    }
}

/// Alters each resource of a request. The results of resources that are named wrongly come first.
fn alter_resources<'a, T>(
    state: &ClusterState<'_>,
    named: impl Iterator<Item = (i8, &'a KafkaString, T)>,
    alter: impl Fn(&Resource, T) -> ApiResult<Vec<MetadataRecord>>,
) -> ApiResult<(Vec<MetadataRecord>, Results)> {
    let (valid, mut results) = check_resources(named);
    let mut records = Vec::new();
    for (resource, configs) in valid {
        let altered = alter(&resource, configs);
        let error = altered.map(|more| records.extend(more)).err().unwrap_or(ApiError::NONE);
        results.push(result(resource.resource_type, &resource.name, &error));
    }
    if state.elr_enabled() {
        records.extend(records.iter().filter_map(clear_elr_after).collect::<Vec<_>>());
    }
    Ok((records, results))
}

/// Separates the resources to alter from those of unknown type and those that are named more than once.
fn check_resources<'a, T>(named: impl Iterator<Item = (i8, &'a KafkaString, T)>) -> (Vec<(Resource, T)>, Results) {
    let (mut valid, mut refused) = (Vec::<Option<(Resource, T)>>::new(), Results::new());
    let mut positions: HashMap<Resource, usize> = HashMap::new();
    for (resource_type, name, configs) in named {
        let resource = Resource { resource_type, name: name.detached() };
        if !resource_type::ALL.contains(&resource_type) {
            let message = format!("Unknown resource type {resource_type}.");
            refused.push(result(resource_type, name, &ApiError::new(ErrorCode::UnsupportedVersion, message)));
        } else if let Some(at) = positions.get(&resource) {
            if valid[*at].take().is_some() {
                let error = ApiError::new(ErrorCode::InvalidRequest, "Duplicate resource.");
                refused.push(result(resource_type, name, &error));
            }
        } else {
            positions.insert(resource.clone(), valid.len());
            valid.push(Some((resource, configs)));
        }
    }
    (valid.into_iter().flatten().collect(), refused)
}

/// The record that empties the ELRs of topics if this one changes their min.insync.replicas.
fn clear_elr_after(record: &MetadataRecord) -> Option<MetadataRecord> {
    match &record.kind {
        MetadataRecordKind::Config(r) if r.name == "min.insync.replicas" => {
            let is_topic = r.resource_type == resource_type::TOPIC;
            Some(clear_elr(if is_topic { &r.resource_name } else { "" }))
        }
        _ => None,
    }
}

fn alter_resource(
    state: &ClusterState<'_>,
    requester: &Requester,
    resource: &Resource,
    changes: &[ConfigChange<'_>],
) -> ApiResult<Vec<MetadataRecord>> {
    // A resource without a scope is refused for everybody.
    if scope(resource).is_some() {
        check_config_right(&requester.rights, AclOperation::AlterConfigs, resource.resource_type, &resource.name)?;
    }
    let new = changed_configs(state, resource, &effective_changes(changes))?;
    if resource.resource_type == resource_type::BROKER
        && let Some((_, directories)) = new.iter().find(|(name, _)| name == CORDON)
    {
        check_cordon(state, requester, resource, directories.as_deref())?;
    }
    check_exists(state, resource)?;
    if resource.resource_type == resource_type::TOPIC {
        let mut set = new.iter().filter_map(|(name, value)| Some((name, value.as_deref()?)));
        state
            .rules
            .enforce(&resource.name, |policy| set.try_for_each(|(name, text)| policy.check_setting(name, text)))?;
    }
    let record = |(name, value): &(String, Option<String>)| {
        config(resource.resource_type, &resource.name, name, value.as_deref())
    };
    Ok(new.iter().map(record).collect())
}

/// As in Kafka's controller, the last change of a name counts, and setting null deletes. A broker refuses both forms.
fn effective_changes<'a>(changes: &[ConfigChange<'a>]) -> Vec<ConfigChange<'a>> {
    let mut names = HashSet::new();
    let mut effective = Vec::new();
    for change in changes.iter().rev().filter(|change| names.insert(change.name)) {
        let sets_null = change.operation == AlterOperation::Set && change.value.is_none();
        let operation = if sets_null { AlterOperation::Delete } else { change.operation };
        effective.push(ConfigChange { operation, ..*change });
    }
    effective.reverse();
    effective
}

/// Only a broker knows its directories. So a request that no broker has checked may end a cordon, but not begin one.
/// Unlike Kafka, this works at each metadata version, because the plans of `pollux cluster` obey the stored value.
fn check_cordon(
    state: &ClusterState<'_>,
    requester: &Requester,
    broker: &Resource,
    directories: Option<&str>,
) -> ApiResult<()> {
    let stored = state.stored_config(broker);
    let current = stored.get(CORDON);
    let cordoned: HashSet<&str> = current.into_iter().flat_map(|list| list.split(',')).map(str::trim).collect();
    let wanted = directories.unwrap_or_default().trim();
    if requester.is_forwarded || wanted.is_empty() || wanted.split(',').all(|one| cordoned.contains(one.trim())) {
        return Ok(());
    }
    let message = format!("A controller can only remove entries from {CORDON}. To add one, ask the broker itself.");
    Err(ApiError::new(ErrorCode::InvalidConfig, message))
}

/// The new values of a resource. They are checked together with the values that stay.
pub(super) fn changed_configs(
    state: &ClusterState<'_>,
    resource: &Resource,
    changes: &[ConfigChange<'_>],
) -> ApiResult<Changes> {
    let Some(scope) = scope(resource) else {
        // Each node changes its loggers itself.
        let message = "Unknown resource type BROKER_LOGGER";
        return Err(ApiError::new(ErrorCode::InvalidRequest, message));
    };
    // Kafka's controller does not know the types of the other scopes' settings, so it treats none of them as a list.
    let edits_list =
        |change: &&ConfigChange<'_>| matches!(change.operation, AlterOperation::Append | AlterOperation::Subtract);
    if matches!(scope, Scope::Group | Scope::ClientMetrics)
        && let Some(ConfigChange { name, operation, .. }) = changes.iter().find(edits_list)
    {
        let verb = if *operation == AlterOperation::Append { "APPEND" } else { "SUBTRACT" };
        let message = format!("Can't {verb} to key {name} because its type is not LIST.");
        return Err(ApiError::new(ErrorCode::InvalidConfig, message));
    }
    let stored = state.stored_config(resource);
    let new = settings::apply_changes(scope, &stored, changes)?;
    if scope == Scope::Broker {
        for (name, value) in &new {
            let cluster = resource.name.is_empty();
            let refusal = settings::controller_refusal(cluster, name, value.as_deref(), state.elr_enabled());
            refusal.map_or(Ok(()), |refusal| Err(ApiError::from(refusal)))?;
        }
    }
    let mut all = stored.clone();
    for (name, value) in &new {
        match value {
            Some(value) => all.insert(name.clone(), value.clone()),
            None => all.remove(name),
        };
    }
    check_configs(state, scope, resource, &all, &stored)?;
    Ok(new)
}

fn scope(resource: &Resource) -> Option<Scope> {
    Some(match resource.resource_type {
        resource_type::TOPIC => Scope::Topic,
        resource_type::BROKER => Scope::Broker,
        resource_type::GROUP => Scope::Group,
        resource_type::CLIENT_METRICS => Scope::ClientMetrics,
        _ => return None,
    })
}

fn check_configs(
    state: &ClusterState<'_>,
    scope: Scope,
    resource: &Resource,
    all: &SettingTexts,
    stored: &SettingTexts,
) -> ApiResult<()> {
    let invalid = |message: &str| Err(ApiError::new(ErrorCode::InvalidRequest, message));
    let options = state.options;
    let name = resource.name.as_str();
    match scope {
        Scope::Topic if name.is_empty() => return invalid("Default topic resources are not allowed."),
        Scope::Topic => {
            check_topic_name(name)?;
            settings::validate_topic_overrides(all, stored, &options.settings)?;
        }
        Scope::Broker if name.is_empty() => {}
        Scope::Broker => match name.parse::<i32>() {
            Err(_) => return invalid("Unable to parse broker name as a base 10 number."),
            Ok(id) if id < 0 => return invalid("Invalid negative broker ID."),
            Ok(_) => {}
        },
        Scope::Group if name.is_empty() => return invalid("Default group resources are not allowed."),
        Scope::Group => settings::validate_group_overrides(all, &options.settings)?,
        Scope::ClientMetrics if name.is_empty() => return invalid("Subscription name can't be empty"),
        Scope::ClientMetrics => settings::validate_client_metrics(all)?,
    }
    Ok(())
}

/// Topics and nodes must exist before they are configured. Groups and client metrics subscriptions need not.
fn check_exists(state: &ClusterState<'_>, resource: &Resource) -> ApiResult<()> {
    match resource.resource_type {
        resource_type::TOPIC if state.image.topics.id(&resource.name).is_none() => Err(ApiError::new(
            ErrorCode::UnknownTopicOrPartition,
            format!("The topic '{}' does not exist.", resource.name),
        )),
        resource_type::BROKER if !resource.name.is_empty() => {
            let id = NodeId(resource.name.parse().unwrap_or(-1));
            let cluster = &state.image.cluster;
            let exists = cluster.broker(id).is_some()
                || cluster.controllers.contains(&id)
                || state.options.quorum_nodes.contains(&id);
            if exists {
                return Ok(());
            }
            Err(ApiError::new(ErrorCode::BrokerIdNotRegistered, format!("No node with id {id} found.")))
        }
        _ => Ok(()),
    }
}
