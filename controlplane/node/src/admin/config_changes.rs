//! Requests that change settings: IncrementalAlterConfigs and AlterConfigs. As in Kafka, the broker that gets such a
//! request checks the resources first. It changes its loggers itself. The other resources go to the controller,
//! unless it refuses them.

use crate::inquiries::loggers::Loggers;
use access::AclOperation;
use controller::{ApiError, ReadContext, Requester};
use image::{Resource, resource_type};
use settings::{AlterOperation, BrokerSettings, ConfigChange, Scope, SecurityProperties};
use std::collections::HashMap;
use wire::messages::alter_configs_request::AlterConfigsResource as LegacyResource;
use wire::messages::alter_configs_response::AlterConfigsResourceResponse as LegacyResult;
use wire::messages::incremental_alter_configs_request::AlterConfigsResource;
use wire::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use wire::messages::{
    AlterConfigsRequest, AlterConfigsResponse, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};
use wire::{ApiKey, KafkaString, ResponseKind};

/// Says why a listener cannot go from the first TLS settings to the second. It reads their key and trust stores.
pub type StoreCheck = fn(&SecurityProperties, &SecurityProperties) -> Result<(), String>;

/// What the checks of one request need.
pub(crate) struct Screen<'a> {
    pub reading: ReadContext<'a>,
    pub requester: &'a Requester,
    pub store_check: StoreCheck,
}

/// Type and name of a resource.
type ResourceKey = (i8, KafkaString);

/// The resources of a request in their order. Those that this broker has refused or changed have their result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ScreenedResources {
    resources: Vec<(ResourceKey, Option<ApiError>)>,
}

impl ScreenedResources {
    /// Checks a request, and removes the resources that this broker refuses, and its loggers.
    pub fn screen_incremental(
        request: &mut IncrementalAlterConfigsRequest,
        screen: &Screen<'_>,
        loggers: &mut Loggers,
    ) -> ScreenedResources {
        let key = |r: &AlterConfigsResource| (r.resource_type, r.resource_name.clone());
        ScreenedResources::screen(&mut request.resources, key, |resource| {
            if resource.resource_type == resource_type::BROKER_LOGGER {
                screen.check_loggers(resource)?;
                loggers.alter(resource, request.validate_only, screen.requester.rights.caller())?;
                return Err(ApiError::NONE);
            }
            let changes = resource.configs.iter().map(|config| {
                let operation = AlterOperation::from_code(config.config_operation)?;
                Some(ConfigChange { name: &config.name, operation, value: config.value.as_deref() })
            });
            // The controller fails the whole request if it has an unknown operation.
            let Some(changes) = changes.collect::<Option<Vec<_>>>() else { return Ok(()) };
            screen.check(resource.resource_type, &resource.resource_name, &changes)
        })
    }

    /// As `screen_incremental`, for the older request, which replaces all settings of a resource.
    pub fn screen_replacing(request: &mut AlterConfigsRequest, screen: &Screen<'_>) -> ScreenedResources {
        let key = |r: &LegacyResource| (r.resource_type, r.resource_name.clone());
        ScreenedResources::screen(&mut request.resources, key, |resource| {
            let (resource_type, name) = (resource.resource_type, &resource.resource_name);
            if resource_type == resource_type::BROKER_LOGGER {
                return Err(unknown_type(resource_type));
            }
            let stored = screen.reading.image.overrides(&Resource { resource_type, name: name.clone() });
            let stored = stored.cloned().unwrap_or_default();
            let given = resource.configs.iter().map(|config| (config.name.as_str(), config.value.as_deref()));
            screen.check(resource_type, name, &settings::replacement(&stored, &given.collect::<Vec<_>>()))
        })
    }

    /// The response if nothing is left for the controller.
    pub fn response_if_all_answered(&self, api: ApiKey) -> Option<ResponseKind> {
        let are_all_answered = self.resources.iter().all(|(_, refusal)| refusal.is_some());
        are_all_answered.then(|| match api {
            ApiKey::AlterConfigs => self.complete(AlterConfigsResponse::default().into()),
            _ => self.complete(IncrementalAlterConfigsResponse::default().into()),
        })
    }

    /// Adds the refused resources to the controller's response.
    pub fn complete(&self, response: ResponseKind) -> ResponseKind {
        match response {
            ResponseKind::IncrementalAlterConfigs(response) => {
                let refused = |(kind, name): &ResourceKey, why: &ApiError| AlterConfigsResourceResponse {
                    error_code: why.code(),
                    error_message: why.message(),
                    resource_type: *kind,
                    resource_name: name.clone(),
                    ..Default::default()
                };
                let name = |answer: &AlterConfigsResourceResponse| (answer.resource_type, answer.resource_name.clone());
                let responses = self.merged(response.responses, name, refused);
                IncrementalAlterConfigsResponse { responses, ..Default::default() }.into()
            }
            ResponseKind::AlterConfigs(response) => {
                let refused = |(kind, name): &ResourceKey, why: &ApiError| LegacyResult {
                    error_code: why.code(),
                    error_message: why.message(),
                    resource_type: *kind,
                    resource_name: name.clone(),
                    ..Default::default()
                };
                let name = |answer: &LegacyResult| (answer.resource_type, answer.resource_name.clone());
                let responses = self.merged(response.responses, name, refused);
                AlterConfigsResponse { responses, ..Default::default() }.into()
            }
            other => other,
        }
    }

    /// An error of `check` is the final result of a resource, also `ApiError::NONE`.
    fn screen<R>(
        requested: &mut Vec<R>,
        key: impl Fn(&R) -> ResourceKey,
        mut check: impl FnMut(&R) -> Result<(), ApiError>,
    ) -> ScreenedResources {
        let mut counts: HashMap<ResourceKey, u32> = HashMap::new();
        requested.iter().for_each(|resource| *counts.entry(key(resource)).or_default() += 1);
        let mut resources = Vec::new();
        requested.retain(|resource| {
            let is_repeated = counts[&key(resource)] > 1;
            let repeated = is_repeated.then(|| ApiError::invalid("Each resource must appear at most once."));
            let refusal = repeated.or_else(|| check(resource).err());
            let is_accepted = refusal.is_none();
            resources.push((key(resource), refusal));
            is_accepted
        });
        ScreenedResources { resources }
    }

    /// Merges the controller's results, which are in another order, into the order of the request.
    fn merged<R>(
        &self,
        results: Vec<R>,
        key: impl Fn(&R) -> ResourceKey,
        refused: impl Fn(&ResourceKey, &ApiError) -> R,
    ) -> Vec<R> {
        let mut results: HashMap<ResourceKey, R> = results.into_iter().map(|result| (key(&result), result)).collect();
        let result = |(key, refusal): &(ResourceKey, Option<ApiError>)| match refusal {
            Some(error) => Some(refused(key, error)),
            None => results.remove(key),
        };
        self.resources.iter().filter_map(result).collect()
    }
}

impl Screen<'_> {
    /// The right comes before the checks that read this broker's settings and files.
    fn check(&self, kind: i8, name: &str, changes: &[ConfigChange<'_>]) -> Result<(), ApiError> {
        settings::ensure_well_formed(changes).map_err(|refusal| ApiError::invalid(refusal.message))?;
        match kind {
            resource_type::BROKER => {
                self.check_right()?;
                self.check_node(name).map_err(ApiError::invalid)?;
                self.check_own(name, changes).map_err(ApiError::invalid)
            }
            resource_type::TOPIC | resource_type::CLIENT_METRICS | resource_type::GROUP => Ok(()),
            _ => Err(unknown_type(kind)),
        }
    }

    fn check_loggers(&self, resource: &AlterConfigsResource) -> Result<(), ApiError> {
        let changes = resource.configs.iter().map(|config| ConfigChange {
            name: &config.name,
            // `Loggers` refuses an unknown operation.
            operation: AlterOperation::from_code(config.config_operation).unwrap_or(AlterOperation::Set),
            value: config.value.as_deref(),
        });
        settings::ensure_well_formed(&changes.collect::<Vec<_>>())?;
        self.check_right()
    }

    fn check_right(&self) -> Result<(), ApiError> {
        self.requester.require(AclOperation::AlterConfigs).map_err(|error| ApiError::code_only(error.code))
    }

    /// The name of a resource must be empty, or this broker's id.
    fn check_node(&self, name: &str) -> Result<(), String> {
        let node = self.reading.node;
        match name.parse::<i32>() {
            _ if name.is_empty() => Ok(()),
            Err(_) => Err(format!("Node id must be an integer, but it is: {name}")),
            Ok(id) if id != node.0 => Err(format!("Unexpected broker id, expected {node}, but received {name}")),
            Ok(_) => Ok(()),
        }
    }

    /// Returns Kafka's error message if this broker refuses to change its settings.
    fn check_own(&self, name: &str, changes: &[ConfigChange<'_>]) -> Result<(), String> {
        settings::check_broker_change(self.reading.settings, !name.is_empty(), changes)
            .map_err(|refusal| refusal.message)?;
        self.check_stores(!name.is_empty(), changes)
    }

    /// Checks each listener with TLS for which a change names a setting. The value may stay the same, because that is
    /// how Kafka's operators announce a new file under the old name.
    fn check_stores(&self, is_own: bool, changes: &[ConfigChange<'_>]) -> Result<(), String> {
        let current = self.reading.settings;
        for (listener, _) in current.list("listeners").iter().filter_map(|listener| listener.split_once("://")) {
            let prefix = format!("listener.name.{}.", listener.to_lowercase());
            let is_named =
                changes.iter().any(|it| it.name.to_lowercase().trim_start_matches(&prefix).starts_with("ssl."));
            if is_named && current.security_protocol(listener).has_tls() {
                let proposed = changed(current, is_own, changes)?;
                (self.store_check)(&current.security_properties(listener), &proposed.security_properties(listener))
                    .map_err(|error| format!("The listener {listener} cannot use these settings: {error}"))?;
            }
        }
        Ok(())
    }
}

/// The settings after a change of the broker's own, or of the cluster's defaults.
fn changed(current: &BrokerSettings, is_own: bool, changes: &[ConfigChange<'_>]) -> Result<BrokerSettings, String> {
    let mut cluster = current.cluster_defaults().clone();
    let mut own = current.own().clone();
    let layer = if is_own { &mut own } else { &mut cluster };
    for (name, value) in settings::apply_changes(Scope::Broker, layer, changes).map_err(|refusal| refusal.message)? {
        match value {
            Some(value) => layer.insert(name, value),
            None => layer.remove(&name),
        };
    }
    Ok(current.with_dynamic(&cluster, &own).0)
}

fn unknown_type(kind: i8) -> ApiError {
    ApiError::invalid(format!("Unknown resource type {kind}"))
}
