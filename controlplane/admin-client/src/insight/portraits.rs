//! What each node says about its software, certificates and settings. Apache Kafka tells a part of it.

use super::loggers::{LOGGER_RESOURCE, lacks_loggers, loggers_of};
use super::{INQUIRY_VERSION, answer_in, request_of};
use crate::features::ALL_FEATURES_VERSION;
use base::SortedMap;
use client::connection::{Connection, api_versions_request};
use client::{ClientResult as Result, Cluster, ErrorKind, Target};
use inquiry::{Inquiry, InquiryAnswer, ListenerCertificate, NodeReport, OverriddenSetting, ROOT_LOGGER, SettingLayer};
use serde::Serialize;
use wire::messages::describe_configs_request::DescribeConfigsResource;
use wire::messages::describe_configs_response::DescribeConfigsResourceResult;
use wire::messages::{ApiVersionsResponse, DescribeConfigsRequest, DescribeConfigsResponse};

const BROKER_RESOURCE: i8 = 4;
const METADATA_VERSION: &str = "metadata.version";
/// The releases of Apache Kafka, each with the highest level of `metadata.version` that it supports.
const KAFKA_RELEASES: [(i16, &str); 15] = [
    (1, "3.0"),
    (2, "3.1"),
    (3, "3.2"),
    (7, "3.3"),
    (8, "3.4"),
    (11, "3.5"),
    (14, "3.6"),
    (19, "3.7"),
    (20, "3.8"),
    (21, "3.9"),
    (25, "4.0"),
    (27, "4.1"),
    (29, "4.2"),
    (30, "4.3"),
    (33, "4.4"),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum NodeProduct {
    Pollux,
    /// Apache Kafka with KRaft, or a product that is built on it.
    Kafka,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Portrait {
    pub product: Option<NodeProduct>,
    /// Of a node without inquiries, it has only what the connection shows. Unknown texts are empty.
    pub report: NodeReport,
    /// The node has failed to give the report that it has.
    pub is_incomplete: bool,
    pub overridden: Vec<OverriddenSetting>,
    /// The settings that say how to connect to the controllers.
    pub security_settings: SortedMap<String, String>,
}

impl Portrait {
    /// A node that has stayed silent about the inquiry runs Apache Kafka, if it has described its loggers.
    pub(super) fn add_response(&mut self, response: &DescribeConfigsResponse) {
        let of_kind = |kind| response.results.iter().find(|result| result.resource_type == kind);
        let loggers = of_kind(LOGGER_RESOURCE);
        self.product = match InquiryAnswer::from_tags(&response.unknown_tags) {
            Some(InquiryAnswer::Status(report)) => {
                self.report = *report;
                Some(NodeProduct::Pollux)
            }
            Some(answer) => {
                self.is_incomplete = matches!(answer, InquiryAnswer::Failed(_));
                Some(NodeProduct::Pollux)
            }
            None if loggers.is_some_and(lacks_loggers) => Some(NodeProduct::Pollux),
            None if loggers.is_some_and(|result| result.error_code == 0) => Some(NodeProduct::Kafka),
            None => self.product,
        };
        for entry in of_kind(BROKER_RESOURCE).iter().flat_map(|result| &result.configs) {
            self.overridden.extend(overridden(entry));
            if says_how_to_connect(&entry.name) {
                self.security_settings.extend(entry.value.as_deref().map(|it| (entry.name.to_string(), it.to_owned())));
            }
        }
    }

    /// For a node that seems to run Apache Kafka. Other products have loggers too, but no `metadata.version`.
    pub(super) fn add_kafka_release(&mut self, versions: &ApiVersionsResponse) {
        let feature = versions.supported_features.iter().find(|feature| feature.name == METADATA_VERSION);
        self.product = feature.map(|_| NodeProduct::Kafka);
        self.report.version = feature.map(|feature| kafka_release(feature.max_version)).unwrap_or_default();
    }

    pub(super) fn add_shown_certificates(&mut self, connection: &Connection) {
        if !self.report.certificates.is_empty() {
            return;
        }
        let shown = connection.peer_certificates().filter_map(|der| tls::Certificate::parse(der).ok());
        self.report.certificates.extend(shown.map(|certificate| ListenerCertificate {
            listener: String::new(),
            trusted: false,
            subject: certificate.subject(),
            expires_at: certificate.expires_at(),
        }));
    }
}

pub(super) fn says_how_to_connect(setting: &str) -> bool {
    setting == "listener.security.protocol.map" || setting.ends_with("ssl.client.auth")
}

fn overridden(entry: &DescribeConfigsResourceResult) -> Option<OverriddenSetting> {
    let synonyms = entry.synonyms.iter().filter(|_| !entry.is_sensitive);
    let layers = synonyms.map(|it| SettingLayer { name: &it.name, value: it.value.as_deref(), source: it.source });
    OverriddenSetting::among(&layers.collect::<Vec<_>>())
}

fn kafka_release(highest_level: i16) -> String {
    let (_, newest) = KAFKA_RELEASES[KAFKA_RELEASES.len() - 1];
    let known = KAFKA_RELEASES.iter().find(|(level, _)| *level >= highest_level);
    known.map_or_else(|| format!(">{newest}"), |(_, release)| (*release).to_owned())
}

pub(super) fn status_request(node: i32, may_read_settings: bool) -> DescribeConfigsRequest {
    let mut request = DescribeConfigsRequest { include_synonyms: true, ..request_of(Inquiry::Status) };
    // A request without the right would leave a denial in the audit log at each check.
    if may_read_settings {
        let root = DescribeConfigsResource { configuration_keys: Some(vec![ROOT_LOGGER.into()]), ..loggers_of(node) };
        request.resources = vec![root, DescribeConfigsResource { resource_type: BROKER_RESOURCE, ..loggers_of(node) }];
    }
    request
}

/// Asks each broker once.
pub(crate) fn portray_brokers(
    cluster: &mut Cluster,
    nodes: &[i32],
    may_read_settings: bool,
) -> SortedMap<i32, Portrait> {
    let requests = nodes.iter().map(|node| (*node, status_request(*node, may_read_settings))).collect();
    let mut portraits: SortedMap<i32, Portrait> = SortedMap::new();
    for (node, response) in cluster.call_each(INQUIRY_VERSION, &requests) {
        let portrait = portraits.entry(node).or_default();
        portrait.is_incomplete = response.as_ref().is_err_and(|error| error.kind() != ErrorKind::Unsupported);
        let Ok(response) = response else { continue };
        portrait.add_response(&response);
        if let Ok(session) = cluster.session(Target::Node(node)) {
            portrait.add_shown_certificates(session.connection());
        }
    }
    let of_kafka = portraits.iter().filter(|(_, portrait)| portrait.product == Some(NodeProduct::Kafka));
    let requests = of_kafka.map(|(node, _)| (*node, api_versions_request())).collect();
    for (node, response) in cluster.call_each(ALL_FEATURES_VERSION, &requests) {
        if let (Some(portrait), Ok(versions)) = (portraits.get_mut(&node), response) {
            portrait.add_kafka_release(&versions);
        }
    }
    portraits
}

/// The controllers that have registered and not been unregistered, as a broker of Pollux knows them. No request of
/// Kafka's tells them to a client.
pub fn registered_controllers(cluster: &mut Cluster, broker: i32) -> Result<Vec<i32>> {
    cluster.retry(|cluster| {
        let response = cluster.call(Target::Node(broker), INQUIRY_VERSION, &request_of(Inquiry::Status))?;
        let pick = |answer| if let InquiryAnswer::Status(report) = answer { Some(report.controllers) } else { None };
        answer_in(&response, broker, "controllers", pick)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use wire::messages::describe_configs_response::DescribeConfigsResult;

    #[test]
    fn the_highest_metadata_version_names_the_release() {
        assert_eq!([19, 21, 25, 33, 34].map(kafka_release), ["3.7", "3.9", "4.0", "4.4", ">4.4"]);
    }

    #[test]
    fn without_an_answer_only_the_loggers_tell_the_product() {
        let product = |error_code, message: &str| {
            let error_message = Some(message.into());
            let result = DescribeConfigsResult {
                resource_type: LOGGER_RESOURCE,
                error_code,
                error_message,
                ..Default::default()
            };
            let mut portrait = Portrait::default();
            portrait.add_response(&DescribeConfigsResponse { results: vec![result], ..Default::default() });
            portrait.product
        };
        assert_eq!(product(0, ""), Some(NodeProduct::Kafka));
        assert_eq!(product(42, "Unsupported resource type: BROKER_LOGGER"), Some(NodeProduct::Pollux));
        assert_eq!(product(42, "Unexpected broker id"), None);
        assert_eq!(product(7, ""), None, "a node of Pollux whose control plane is down");
    }
}
