//! Requests that change settings: IncrementalAlterConfigs and AlterConfigs. As in Kafka, the broker that gets such a
//! request checks the resources first. Those that it does not refuse go to the controller.

use controller::ReadContext;
use image::{Resource, resource_type};
use settings::{AlterOperation, ConfigChange};
use std::collections::HashMap;
use wire::messages::alter_configs_request::AlterConfigsResource as LegacyResource;
use wire::messages::alter_configs_response::AlterConfigsResourceResponse as LegacyResult;
use wire::messages::incremental_alter_configs_request::AlterConfigsResource;
use wire::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use wire::messages::{
    AlterConfigsRequest, AlterConfigsResponse, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};
use wire::{ApiKey, ErrorCode, KafkaString, ResponseKind};

/// Type and name of a resource.
type ResourceKey = (i8, KafkaString);

/// The resources of a request in their order. Those that this broker has refused have an error message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ScreenedResources {
    resources: Vec<(ResourceKey, Option<String>)>,
}

impl ScreenedResources {
    /// Checks a request, and removes the resources that this broker refuses.
    pub fn screen_incremental(
        request: &mut IncrementalAlterConfigsRequest,
        context: &ReadContext<'_>,
    ) -> ScreenedResources {
        let key = |r: &AlterConfigsResource| (r.resource_type, r.resource_name.clone());
        ScreenedResources::screen(&mut request.resources, key, |resource| {
            let changes = resource.configs.iter().map(|config| {
                let operation = AlterOperation::from_code(config.config_operation)?;
                Some(ConfigChange { name: &config.name, operation, value: config.value.as_deref() })
            });
            // The controller fails the whole request if it has an unknown operation.
            let Some(changes) = changes.collect::<Option<Vec<_>>>() else { return Ok(()) };
            check(resource.resource_type, &resource.resource_name, &changes, context)
        })
    }

    /// As `screen_incremental`, for the older request, which replaces all settings of a resource.
    pub fn screen_replacing(request: &mut AlterConfigsRequest, context: &ReadContext<'_>) -> ScreenedResources {
        let key = |r: &LegacyResource| (r.resource_type, r.resource_name.clone());
        ScreenedResources::screen(&mut request.resources, key, |resource| {
            let (resource_type, name) = (resource.resource_type, &resource.resource_name);
            let stored = context.image.overrides(&Resource { resource_type, name: name.clone() });
            let stored = stored.cloned().unwrap_or_default();
            let given = resource.configs.iter().map(|config| (config.name.as_str(), config.value.as_deref()));
            check(resource_type, name, &settings::replacement(&stored, &given.collect::<Vec<_>>()), context)
        })
    }

    /// The response if nothing is left for the controller.
    pub fn response_if_all_refused(&self, api: ApiKey) -> Option<ResponseKind> {
        let are_all_refused = self.resources.iter().all(|(_, refusal)| refusal.is_some());
        are_all_refused.then(|| match api {
            ApiKey::AlterConfigs => self.complete(AlterConfigsResponse::default().into()),
            _ => self.complete(IncrementalAlterConfigsResponse::default().into()),
        })
    }

    /// Adds the refused resources to the controller's response.
    pub fn complete(&self, response: ResponseKind) -> ResponseKind {
        let code = ErrorCode::InvalidRequest.code();
        match response {
            ResponseKind::IncrementalAlterConfigs(response) => {
                let refused = |(kind, name): &ResourceKey, why: &str| AlterConfigsResourceResponse {
                    error_code: code,
                    error_message: Some(why.into()),
                    resource_type: *kind,
                    resource_name: name.clone(),
                    ..Default::default()
                };
                let name = |answer: &AlterConfigsResourceResponse| (answer.resource_type, answer.resource_name.clone());
                let responses = self.merged(response.responses, name, refused);
                IncrementalAlterConfigsResponse { responses, ..Default::default() }.into()
            }
            ResponseKind::AlterConfigs(response) => {
                let refused = |(kind, name): &ResourceKey, why: &str| LegacyResult {
                    error_code: code,
                    error_message: Some(why.into()),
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

    fn screen<R>(
        requested: &mut Vec<R>,
        key: impl Fn(&R) -> ResourceKey,
        check: impl Fn(&R) -> Result<(), String>,
    ) -> ScreenedResources {
        let mut counts: HashMap<ResourceKey, u32> = HashMap::new();
        requested.iter().for_each(|resource| *counts.entry(key(resource)).or_default() += 1);
        let mut resources = Vec::new();
        requested.retain(|resource| {
            let is_repeated = counts[&key(resource)] > 1;
            let repeated = is_repeated.then(|| "Each resource must appear at most once.".to_owned());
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
        refused: impl Fn(&ResourceKey, &str) -> R,
    ) -> Vec<R> {
        let mut results: HashMap<ResourceKey, R> = results.into_iter().map(|result| (key(&result), result)).collect();
        let result = |(key, refusal): &(ResourceKey, Option<String>)| match refusal {
            Some(message) => Some(refused(key, message)),
            None => results.remove(key),
        };
        self.resources.iter().filter_map(result).collect()
    }
}

/// Returns Kafka's error message if this broker refuses to change the settings of a resource.
fn check(kind: i8, name: &str, changes: &[ConfigChange<'_>], context: &ReadContext<'_>) -> Result<(), String> {
    settings::ensure_well_formed(changes).map_err(|refusal| refusal.message)?;
    if matches!(kind, resource_type::BROKER | resource_type::BROKER_LOGGER) && !name.is_empty() {
        match name.parse::<i32>() {
            Err(_) => return Err(format!("Node id must be an integer, but it is: {name}")),
            Ok(id) if id != context.node.0 => {
                return Err(format!("Unexpected broker id, expected {}, but received {name}", context.node));
            }
            Ok(_) => {}
        }
    }
    match kind {
        resource_type::BROKER => settings::check_broker_change(context.settings, !name.is_empty(), changes)
            .map_err(|refusal| refusal.message),
        // Pollux has no loggers that can be set.
        resource_type::BROKER_LOGGER => {
            changes.first().map_or(Ok(()), |change| Err(format!("Logger {} does not exist!", change.name)))
        }
        resource_type::TOPIC | resource_type::CLIENT_METRICS | resource_type::GROUP => Ok(()),
        _ => Err(format!("Unknown resource type {kind}")),
    }
}
