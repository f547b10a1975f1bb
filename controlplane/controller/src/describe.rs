//! Responses that only read a published image. Every node answers these requests, whether it is the controller or not.

use crate::error::ApiError;
use crate::requests::refusal;
use crate::security::requester::{Requester, check_config_right};
use crate::security::{acls, client_quotas, scram, tokens};
use crate::topic_names::check_topic_name;
use access::{AclOperation, Rights};
use base::NodeId;
use image::{MetadataImage, Resource, resource_type};
use settings::{BrokerSettings, ConfigEntry, ConfigSource};
use settings_status::SettingStatus;
use std::collections::HashSet;
use wire::messages::describe_cluster_response::DescribeClusterBroker;
use wire::messages::describe_configs_request::DescribeConfigsResource;
use wire::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};
use wire::messages::list_config_resources_response::ConfigResource;
use wire::messages::{
    DescribeClusterRequest, DescribeClusterResponse, DescribeConfigsRequest, DescribeConfigsResponse,
    ListConfigResourcesRequest, ListConfigResourcesResponse, RegisterControllerRecord,
};
use wire::{ApiKey, ErrorCode, KafkaString, RequestKind, ResponseKind};

/// The size limit of a DescribeConfigs response, which has to fit into the queue to the data plane. All settings of
/// 25,000 topics fit.
const DESCRIBED_BYTES_MAX: usize = 400_000_000;
/// The estimated size of a setting without its values: its name and its documentation.
const SETTING_BYTES: usize = 400;
/// What a setting counts that was read but is not in the response. This limits the work for one request.
const READ_SETTING_BYTES: usize = 100;

/// Kafka's DYNAMIC_BROKER_LOGGER_CONFIG.
const LOGGER_SOURCE: i8 = 6;

/// What the responses are made from: the image that this node has published, and its settings in force.
#[derive(Clone, Copy, Debug)]
pub struct ReadContext<'a> {
    pub image: &'a MetadataImage,
    pub settings: &'a BrokerSettings,
    pub node: NodeId,
    /// The listener that received the request.
    pub listener: &'a str,
    /// The loggers of this node, each with its level.
    pub loggers: &'a [(String, &'static str)],
}

fn too_many_settings() -> ApiError {
    ApiError::new(
        ErrorCode::InvalidRequest,
        "One answer cannot hold so many settings: ask for fewer resources at a time",
    )
}

impl ReadContext<'_> {
    pub const APIS: [ApiKey; 6] = [
        ApiKey::DescribeConfigs,
        ApiKey::ListConfigResources,
        ApiKey::DescribeAcls,
        ApiKey::DescribeUserScramCredentials,
        ApiKey::DescribeClientQuotas,
        ApiKey::DescribeDelegationToken,
    ];

    /// Checks the rights for a request of one of the `APIS`, and answers it.
    pub fn answer(&self, version: i16, request: &RequestKind, requester: &Requester) -> ResponseKind {
        use RequestKind as Kind;
        let ReadContext { image, settings, .. } = self;
        // Of these APIs, Kafka explains a denial only in DescribeAcls.
        let is_explained = request.api() == ApiKey::DescribeAcls;
        let denial = |error: ApiError| if is_explained { error } else { ApiError::code_only(error.code) };
        let response = requester.check_cluster(request.api()).map_err(denial).and_then(|()| {
            Ok(match request {
                Kind::DescribeConfigs(r) => self.describe_configs(r, &requester.rights).into(),
                Kind::ListConfigResources(r) => self.list_config_resources(version, r).into(),
                Kind::DescribeAcls(r) => acls::describe(image, settings, r)?.into(),
                Kind::DescribeUserScramCredentials(r) => scram::describe(image, r).into(),
                Kind::DescribeClientQuotas(r) => client_quotas::describe(image, r)?.into(),
                Kind::DescribeDelegationToken(r) => tokens::describe(image, settings, version, r, requester)?.into(),
                other => unreachable!("{} is none of the APIS", other.api()),
            })
        });
        response.unwrap_or_else(|error| refusal(version, request, &error))
    }

    pub fn describe_configs(&self, request: &DescribeConfigsRequest, rights: &Rights) -> DescribeConfigsResponse {
        self.describe_within(DESCRIBED_BYTES_MAX, request, rights)
    }

    fn describe_within(
        &self,
        bytes_max: usize,
        request: &DescribeConfigsRequest,
        rights: &Rights,
    ) -> DescribeConfigsResponse {
        let mut left = bytes_max;
        let result = |resource: &DescribeConfigsResource| {
            let described = if left > 0 { self.described(resource, rights) } else { Err(too_many_settings()) };
            let (configs, error) = match described {
                Ok(entries) => (entries, None),
                Err(error) => (Vec::new(), Some(error)),
            };
            let requested: HashSet<&str> =
                resource.configuration_keys.iter().flatten().map(|name| name.as_str()).collect();
            let is_requested = |entry: &ConfigEntry| requested.is_empty() || requested.contains(&*entry.name);
            let read_bytes = configs.len().max(1) * READ_SETTING_BYTES;
            let configs: Vec<ConfigEntry> = configs.into_iter().filter(is_requested).collect();
            let bytes: usize = configs.iter().map(|entry| SETTING_BYTES + value_bytes(entry)).sum();
            left = left.saturating_sub(read_bytes.max(bytes));
            let describe = |entry| match resource.resource_type {
                resource_type::BROKER_LOGGER => described_logger(entry),
                _ => described_entry(entry, request),
            };
            DescribeConfigsResult {
                error_code: error.as_ref().map_or(0, ApiError::code),
                // Without an error, Kafka sends an empty message and not null.
                error_message: error.map_or(Some(KafkaString::default()), |error| error.message()),
                resource_type: resource.resource_type,
                resource_name: resource.resource_name.clone(),
                configs: configs.into_iter().map(describe).collect(),
                unknown_tags: Default::default(),
            }
        };
        DescribeConfigsResponse { results: request.resources.iter().map(result).collect(), ..Default::default() }
    }

    fn described(&self, resource: &DescribeConfigsResource, rights: &Rights) -> Result<Vec<ConfigEntry>, ApiError> {
        let invalid = |message: String| Err(ApiError::new(ErrorCode::InvalidRequest, message));
        let name = resource.resource_name.as_str();
        check_config_right(rights, AclOperation::DescribeConfigs, resource.resource_type, name)?;
        let stored = || {
            let key = Resource { resource_type: resource.resource_type, name: resource.resource_name.clone() };
            self.image.overrides(&key).cloned().unwrap_or_default()
        };
        match resource.resource_type {
            resource_type::TOPIC => {
                check_topic_name(name)?;
                if self.image.topics.id(name).is_none() {
                    return Err(ApiError::new(ErrorCode::UnknownTopicOrPartition, ""));
                }
                let is_named =
                    |name: &str| resource.configuration_keys.iter().flatten().any(|key| key.as_str() == name);
                Ok(settings::describe_topic_with(&stored(), self.settings, is_named))
            }
            resource_type::BROKER if name.is_empty() => Ok(settings::describe_cluster_default(self.settings)),
            resource_type::BROKER => match name.parse::<i32>() {
                Err(_) => invalid(format!("Broker id must be an integer, but it is: {name}")),
                Ok(id) if id != self.node.0 => invalid(format!(
                    "Unexpected broker id, expected {} or empty string, but received {name}",
                    self.node
                )),
                Ok(_) => Ok(settings::describe_broker(self.settings)),
            },
            resource_type::CLIENT_METRICS if name.is_empty() => {
                invalid("Client metrics subscription name must not be empty".to_owned())
            }
            resource_type::CLIENT_METRICS => Ok(settings::describe_client_metrics(&stored())),
            resource_type::GROUP if name.is_empty() => invalid("Group name must not be empty".to_owned()),
            resource_type::GROUP => Ok(settings::describe_group(&stored(), self.settings)),
            resource_type::BROKER_LOGGER => match name.parse::<i32>() {
                _ if name.is_empty() => invalid("Broker id must not be empty".to_owned()),
                Err(_) => invalid(format!("Broker id must be an integer, but it is: {name}")),
                Ok(id) if id != self.node.0 => {
                    invalid(format!("Unexpected broker id, expected {} but received {name}", self.node))
                }
                Ok(_) => Ok(self.loggers.iter().map(|(name, level)| logger_entry(name, level)).collect()),
            },
            _ => invalid("Unsupported resource type: UNKNOWN".to_owned()),
        }
    }

    pub fn list_config_resources(
        &self,
        version: i16,
        request: &ListConfigResourcesRequest,
    ) -> ListConfigResourcesResponse {
        let all: &[i8] = if version == 0 { &[resource_type::CLIENT_METRICS] } else { &resource_type::ALL };
        let requested = if request.resource_types.is_empty() { all } else { &request.resource_types };
        if requested.iter().any(|kind| !all.contains(kind)) {
            return ListConfigResourcesResponse {
                error_code: ErrorCode::UnsupportedVersion.code(),
                ..Default::default()
            };
        }
        let configured = |kind: i8| {
            let keys = self.image.configs.keys();
            keys.filter(move |resource| resource.resource_type == kind).map(|resource| resource.name.clone())
        };
        let mut config_resources = Vec::new();
        for kind in resource_type::ALL.into_iter().rev().filter(|kind| requested.contains(kind)) {
            let names: Vec<KafkaString> = match kind {
                resource_type::GROUP | resource_type::CLIENT_METRICS => configured(kind).collect(),
                resource_type::TOPIC => self.image.topics.names().map(|(name, _)| name.clone()).collect(),
                _ => {
                    // The brokers that the client can reach through the same listener.
                    let brokers = self.image.cluster.brokers.values();
                    let reachable = brokers.filter(|broker| broker.endpoints.iter().any(|e| e.name == self.listener));
                    reachable.map(|broker| broker.id.to_string().into()).collect()
                }
            };
            config_resources.extend(names.into_iter().map(|resource_name| ConfigResource {
                resource_name,
                resource_type: kind,
                unknown_tags: Default::default(),
            }));
        }
        ListConfigResourcesResponse { config_resources, ..Default::default() }
    }

    /// The response to DescribeCluster on a controller's listener, which names the controllers (KIP-919). Version 0 has
    /// no field for the endpoint type, so a wrong type is reported as INVALID_REQUEST.
    pub fn describe_controllers(
        &self,
        cluster_id: &str,
        leader: Option<NodeId>,
        version: i16,
        request: &DescribeClusterRequest,
    ) -> DescribeClusterResponse {
        const BROKERS: i8 = 1;
        const CONTROLLERS: i8 = 2;
        let refuse = |code: ErrorCode, message: String| DescribeClusterResponse {
            error_code: if version == 0 { ErrorCode::InvalidRequest } else { code }.code(),
            error_message: Some(message.into()),
            ..Default::default()
        };
        match request.endpoint_type {
            CONTROLLERS => {}
            BROKERS => {
                let message =
                    "The request was sent to an endpoint of type CONTROLLER, but we wanted an endpoint of type BROKER";
                return refuse(ErrorCode::MismatchedEndpointType, message.to_owned());
            }
            other => {
                return refuse(ErrorCode::UnsupportedEndpointType, format!("Unsupported endpoint type {other}"));
            }
        }
        let reachable = |controller: &RegisterControllerRecord| {
            let endpoint = controller.end_points.iter().find(|e| e.name == self.listener)?;
            Some(DescribeClusterBroker {
                broker_id: controller.controller_id,
                host: endpoint.host.clone(),
                port: i32::from(endpoint.port),
                rack: None,
                ..Default::default()
            })
        };
        let brokers: Vec<DescribeClusterBroker> =
            self.image.cluster.controllers.values().filter_map(|controller| reachable(controller)).collect();
        let known = leader.filter(|leader| brokers.iter().any(|broker| broker.broker_id == leader.0));
        DescribeClusterResponse {
            endpoint_type: CONTROLLERS,
            cluster_id: cluster_id.into(),
            controller_id: known.map_or(-1, |leader| leader.0),
            brokers,
            ..Default::default()
        }
    }
}

fn value_bytes(entry: &ConfigEntry) -> usize {
    let synonyms = entry.synonyms.iter().map(|synonym| &synonym.value);
    synonyms.chain([&entry.value]).flatten().map(String::len).sum()
}

fn logger_entry(name: &str, level: &str) -> ConfigEntry {
    ConfigEntry {
        name: name.to_owned().into(),
        value: Some(level.to_owned()),
        source: ConfigSource::DynamicBroker,
        read_only: false,
        sensitive: false,
        kind: None,
        synonyms: Vec::new(),
        setting: None,
    }
}

fn described_logger(entry: ConfigEntry) -> DescribeConfigsResourceResult {
    DescribeConfigsResourceResult {
        name: entry.name.as_ref().into(),
        value: entry.value.map(Into::into),
        config_source: LOGGER_SOURCE,
        ..Default::default()
    }
}

fn described_entry(entry: ConfigEntry, request: &DescribeConfigsRequest) -> DescribeConfigsResourceResult {
    let documentation = entry
        .setting
        .filter(|_| request.include_documentation)
        .map(|setting| SettingStatus::of(setting).documentation());
    let config_type = entry.kind_code();
    let synonym = |synonym: settings::ConfigSynonym| DescribeConfigsSynonym {
        name: synonym.name.as_ref().into(),
        value: synonym.value.map(Into::into),
        source: synonym.source.code(),
        unknown_tags: Default::default(),
    };
    DescribeConfigsResourceResult {
        name: entry.name.as_ref().into(),
        value: entry.value.map(Into::into),
        read_only: entry.read_only,
        config_source: entry.source.code(),
        is_sensitive: entry.sensitive,
        synonyms: if request.include_synonyms { entry.synonyms.into_iter().map(synonym).collect() } else { Vec::new() },
        config_type,
        documentation: documentation.map(Into::into),
        unknown_tags: Default::default(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use settings::SettingTexts;

    #[test]
    fn a_response_has_a_size_limit() {
        let file = [
            ("node.id", "1"),
            ("process.roles", "controller"),
            ("controller.quorum.voters", "1@localhost:19099"),
            ("listeners", "CONTROLLER://localhost:19099"),
            ("controller.listener.names", "CONTROLLER"),
        ];
        let file: SettingTexts = file.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let (image, settings) = (MetadataImage::default(), BrokerSettings::from_file(&file).expect("valid settings"));
        let reading =
            ReadContext { image: &image, settings: &settings, node: NodeId(1), listener: "PLAINTEXT", loggers: &[] };
        let broker = DescribeConfigsResource {
            resource_type: resource_type::BROKER,
            resource_name: "1".into(),
            ..Default::default()
        };
        let request = DescribeConfigsRequest { resources: vec![broker; 3], ..Default::default() };
        let rights = Requester::own(ApiKey::DescribeConfigs).rights;
        let results = reading.describe_within(1, &request, &rights).results;
        let codes: Vec<i16> = results.iter().map(|result| result.error_code).collect();
        assert_eq!(codes, [0, ErrorCode::InvalidRequest.code(), ErrorCode::InvalidRequest.code()]);
        assert!(!results[0].configs.is_empty() && results[1].configs.is_empty());
        // Settings that are read but not requested count, too.
        let keys = Some(vec!["no.such.setting".into()]);
        let broker = DescribeConfigsResource { configuration_keys: keys, ..request.resources[0].clone() };
        let request = DescribeConfigsRequest { resources: vec![broker; 3], ..Default::default() };
        let results = reading.describe_within(READ_SETTING_BYTES * 2, &request, &rights).results;
        let codes: Vec<i16> = results.iter().map(|result| result.error_code).collect();
        assert_eq!(codes, [0, ErrorCode::InvalidRequest.code(), ErrorCode::InvalidRequest.code()]);
    }
}
