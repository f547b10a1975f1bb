//! ApiVersions (KIP-35, KIP-511, KIP-584, KIP-1242): the APIs that this node serves, and the features of the cluster.

use crate::cluster::client_view::ClientView;
use crate::route;
use wire::messages::api_versions_response::{ApiVersion, FinalizedFeatureKey, SupportedFeatureKey};
use wire::messages::{ApiVersionsRequest, ApiVersionsResponse};
use wire::{ApiKey, ErrorCode, KafkaString};

/// Each feature with its lowest and highest supported level.
pub const SUPPORTED_FEATURES: &[(&str, i16, i16)] = &[
    ("group.version", 0, 1),
    ("transaction.version", 0, 2),
    ("eligible.leader.replicas.version", 0, 1),
    ("metadata.version", 7, 33),
    ("share.version", 0, 2),
    ("streams.version", 0, 1),
    ("kraft.version", 0, 1),
];

/// From this version on, clients accept a feature whose lowest level is 0.
const ZERO_LEVELS_SINCE: i16 = 4;

/// A version of a forwarded request that the controllers of Kafka 3.9 lack.
struct NewerVersion {
    api: ApiKey,
    version: i16,
    /// From this `metadata.version` on, every controller has it.
    level: i16,
}

const NEWER_VERSIONS: [NewerVersion; 4] = [
    NewerVersion { api: ApiKey::UpdateFeatures, version: 2, level: 22 }, // 4.0-IV0
    NewerVersion { api: ApiKey::AlterPartitionReassignments, version: 1, level: 26 }, // 4.1-IV0
    NewerVersion { api: ApiKey::AddRaftVoter, version: 1, level: 28 },   // 4.2-IV0
    NewerVersion { api: ApiKey::UnregisterController, version: 0, level: 31 }, // 4.4-IV0
];

/// The response to an unsupported version of ApiVersions. It has to be encoded as version 0, and names the supported
/// versions of ApiVersions.
pub fn unsupported_version() -> ApiVersionsResponse {
    ApiVersionsResponse {
        error_code: ErrorCode::UnsupportedVersion.code(),
        api_keys: vec![entry(ApiKey::ApiVersions)],
        ..ApiVersionsResponse::default()
    }
}

pub fn answer(cluster: ClientView<'_>, request: &ApiVersionsRequest, version: i16) -> ApiVersionsResponse {
    let named = |text: &str| {
        !text.is_empty()
            && text.bytes().all(|c| c.is_ascii_alphanumeric() || matches!(c, b'-' | b'.'))
            && text.starts_with(|c: char| c.is_ascii_alphanumeric())
            && text.ends_with(|c: char| c.is_ascii_alphanumeric())
    };
    if version >= 3 && !(named(&request.client_software_name) && named(&request.client_software_version)) {
        return ApiVersionsResponse { error_code: ErrorCode::InvalidRequest.code(), ..Default::default() };
    }
    if let Err(error) = check_destination(cluster, request) {
        return ApiVersionsResponse { error_code: error.code(), ..Default::default() };
    }
    let supported_features = SUPPORTED_FEATURES
        .iter()
        .filter(|(_, min, _)| *min > 0 || version >= ZERO_LEVELS_SINCE)
        .map(|(name, min, max)| SupportedFeatureKey {
            name: KafkaString::from_static(name),
            min_version: *min,
            max_version: *max,
            ..Default::default()
        })
        .collect();
    let (epoch, levels) = cluster.view.features();
    let finalized_features = levels
        .iter()
        .filter(|(_, level)| *level > 0)
        .map(|(name, level)| FinalizedFeatureKey {
            name: KafkaString::from(name.as_str()),
            max_version_level: *level,
            min_version_level: *level,
            ..Default::default()
        })
        .collect();
    ApiVersionsResponse {
        api_keys: route::served().filter_map(|api| usable_entry(cluster, api)).collect(),
        supported_features,
        finalized_features_epoch: epoch,
        finalized_features,
        ..Default::default()
    }
}

/// Adds the APIs of client telemetry to a response without an error. Clients push metrics only to a node that has them.
pub fn advertise_telemetry(cluster: ClientView<'_>, response: &mut ApiVersionsResponse) {
    if response.error_code == ErrorCode::None.code() {
        response.api_keys = route::served_with_telemetry().filter_map(|api| usable_entry(cluster, api)).collect();
    }
}

/// From version 5 on, a client may say which broker it expects at this address. Another one may have taken it over.
fn check_destination(cluster: ClientView<'_>, request: &ApiVersionsRequest) -> Result<(), ErrorCode> {
    match (request.cluster_id.as_deref(), request.node_id) {
        (None, -1) => Ok(()),
        (None, _) | (_, -1) => Err(ErrorCode::InvalidRequest),
        (Some(id), node) if id == cluster.cluster_id && node == cluster.node.0 => Ok(()),
        _ => Err(ErrorCode::RebootstrapRequired),
    }
}

/// A request goes to the controller in the client's version. So clients must not choose one that it may lack.
fn usable_entry(cluster: ClientView<'_>, api: ApiKey) -> Option<ApiVersion> {
    let (_, levels) = cluster.view.features();
    let is_below = |needed: i16| levels.iter().any(|(name, level)| name == "metadata.version" && *level < needed);
    let mut usable = entry(api);
    if let Some(newer) = NEWER_VERSIONS.iter().find(|newer| newer.api == api && is_below(newer.level)) {
        usable.max_version = newer.version - 1;
    }
    (usable.min_version <= usable.max_version).then_some(usable)
}

fn entry(api: ApiKey) -> ApiVersion {
    let versions = api.advertised_versions();
    ApiVersion { api_key: api.code(), min_version: versions.min, max_version: versions.max, ..Default::default() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::test_view;
    use base::NodeId;

    #[test]
    fn a_cluster_of_kafka_3_9_gets_only_the_forwarded_versions_of_its_controllers() {
        let apis = [ApiKey::UpdateFeatures, ApiKey::AlterPartitionReassignments, ApiKey::UnregisterController];
        for (level, expected) in [(21, [Some(1), Some(0), None]), (33, [Some(2), Some(1), Some(0)])] {
            let levels = vec![("metadata.version".to_owned(), level)];
            let view = test_view::view(vec![link::ViewChange::Features { epoch: 1, levels }]);
            let cluster = ClientView { view: &view, node: NodeId(1), cluster_id: "c", listener_name: "PLAINTEXT" };
            assert_eq!(apis.map(|api| usable_entry(cluster, api).map(|usable| usable.max_version)), expected);
        }
    }

    #[test]
    fn a_client_has_to_name_its_software() {
        let view = test_view::view(vec![]);
        let cluster = ClientView { view: &view, node: NodeId(1), cluster_id: "c", listener_name: "PLAINTEXT" };
        let mut request = ApiVersionsRequest {
            client_software_name: KafkaString::from_static("a-b.c"),
            client_software_version: KafkaString::from_static("1.0"),
            ..Default::default()
        };
        assert_eq!(answer(cluster, &request, 3).error_code, 0);
        for bad in ["", "-a", "a b", "a-"] {
            request.client_software_name = KafkaString::from(bad);
            assert_eq!(answer(cluster, &request, 3).error_code, ErrorCode::InvalidRequest.code(), "{bad}");
            assert_eq!(answer(cluster, &request, 2).error_code, 0, "older requests have no name");
        }
    }

    #[test]
    fn a_client_that_expects_another_broker_has_to_bootstrap_again() {
        let view = test_view::view(vec![]);
        let cluster = ClientView { view: &view, node: NodeId(1), cluster_id: "c", listener_name: "PLAINTEXT" };
        for (cluster_id, node_id, error) in [
            (None, -1, ErrorCode::None),
            (Some("c"), 1, ErrorCode::None),
            (Some("c"), 2, ErrorCode::RebootstrapRequired),
            (Some("d"), 1, ErrorCode::RebootstrapRequired),
            (Some("c"), -1, ErrorCode::InvalidRequest),
            (None, 1, ErrorCode::InvalidRequest),
        ] {
            let request = ApiVersionsRequest {
                client_software_name: KafkaString::from_static("a"),
                client_software_version: KafkaString::from_static("1"),
                cluster_id: cluster_id.map(KafkaString::from_static),
                node_id,
                ..Default::default()
            };
            assert_eq!(answer(cluster, &request, 5).error_code, error.code(), "{request:?}");
        }
    }

    #[test]
    fn features_with_lowest_level_zero_are_sent_from_version_four_on() {
        let view = test_view::view(vec![]);
        let cluster = ClientView { view: &view, node: NodeId(1), cluster_id: "c", listener_name: "PLAINTEXT" };
        let request = ApiVersionsRequest {
            client_software_name: KafkaString::from_static("a"),
            client_software_version: KafkaString::from_static("1"),
            ..Default::default()
        };
        assert_eq!(answer(cluster, &request, 3).supported_features.len(), 1);
        assert_eq!(answer(cluster, &request, 4).supported_features.len(), SUPPORTED_FEATURES.len());
    }
}
