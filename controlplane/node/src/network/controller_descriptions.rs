//! What every controller, active or not, says about itself and the quorum: ApiVersions and DescribeCluster (KIP-919).

use crate::metadata::features::supported_features;
use crate::metadata::pipeline::MetadataPipeline;
use crate::network::voters::request::VOTER_APIS;
use access::{AclOperation, AclResource, Rights};
use base::SortedMap;
use controller::CONTROLLER_APIS;
use image::FEATURE_KRAFT;
use wire::messages::api_versions_response::{ApiVersion, FinalizedFeatureKey, SupportedFeatureKey};
use wire::messages::describe_cluster_response::DescribeClusterBroker;
use wire::messages::{ApiVersionsResponse, DescribeClusterRequest, DescribeClusterResponse};
use wire::{ApiKey, ErrorCode, KafkaString};

pub(crate) const QUORUM_APIS: [ApiKey; 5] =
    [ApiKey::Fetch, ApiKey::Vote, ApiKey::BeginQuorumEpoch, ApiKey::EndQuorumEpoch, ApiKey::FetchSnapshot];
const OTHER_APIS: [ApiKey; 8] = [
    ApiKey::ApiVersions,
    ApiKey::DescribeConfigs,
    ApiKey::DescribeQuorum,
    ApiKey::Envelope,
    ApiKey::DescribeCluster,
    ApiKey::DescribeAcls,
    ApiKey::SaslHandshake,
    ApiKey::SaslAuthenticate,
];

/// From this version of ApiVersions on, clients accept a feature whose lowest level is 0.
const ZERO_LEVELS_SINCE: i16 = 4;
/// The endpoint types of DescribeCluster.
const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;

pub(crate) fn is_served(api: ApiKey) -> bool {
    [&QUORUM_APIS[..], &OTHER_APIS, &CONTROLLER_APIS, &VOTER_APIS].iter().any(|apis| apis.contains(&api))
}

fn versions_of(api: ApiKey) -> ApiVersion {
    let versions = api.stable_versions();
    ApiVersion { api_key: api.code(), min_version: versions.min, max_version: versions.max, ..Default::default() }
}

/// The response to a version of ApiVersions that is too new. It has to be encoded as version 0.
pub(crate) fn unsupported_api_versions() -> ApiVersionsResponse {
    let api_keys = vec![versions_of(ApiKey::ApiVersions)];
    ApiVersionsResponse { error_code: ErrorCode::UnsupportedVersion.code(), api_keys, ..Default::default() }
}

pub(crate) fn api_versions(metadata: &MetadataPipeline, version: i16) -> ApiVersionsResponse {
    let supported = supported_features().into_iter().filter(|(_, range)| range.min > 0 || version >= ZERO_LEVELS_SINCE);
    let supported = supported.map(|(name, range)| SupportedFeatureKey {
        name: name.into(),
        min_version: range.min,
        max_version: range.max,
        ..Default::default()
    });
    let image = metadata.image();
    let mut levels: Vec<(KafkaString, i16)> = vec![(FEATURE_KRAFT.into(), metadata.quorum().kraft_version())];
    levels.extend(image.features.all_levels());
    let finalized = levels.into_iter().filter(|(_, level)| *level > 0).map(|(name, level)| FinalizedFeatureKey {
        name,
        max_version_level: level,
        min_version_level: level,
        ..Default::default()
    });
    ApiVersionsResponse {
        api_keys: ApiKey::ALL.iter().copied().filter(|api| is_served(*api)).map(versions_of).collect(),
        supported_features: supported.collect(),
        finalized_features_epoch: image.provenance.offset,
        finalized_features: finalized.collect(),
        ..Default::default()
    }
}

/// Lists the voters and the other registered controllers, with their addresses on the listener that got the request.
pub(crate) fn describe_cluster(
    metadata: &MetadataPipeline,
    version: i16,
    request: &DescribeClusterRequest,
    rights: &Rights,
    listener: &str,
) -> DescribeClusterResponse {
    if request.endpoint_type != CONTROLLERS {
        let error = match request.endpoint_type {
            _ if version == 0 => ErrorCode::InvalidRequest,
            BROKERS => ErrorCode::MismatchedEndpointType,
            _ => ErrorCode::UnsupportedEndpointType,
        };
        let error_message = Some("This is a controller listener. Connect to the listener of a broker.".into());
        return DescribeClusterResponse { error_code: error.code(), error_message, ..Default::default() };
    }
    let registered = metadata.image().cluster.controllers.iter().filter_map(|(id, registration)| {
        let endpoint = registration.end_points.iter().find(|endpoint| endpoint.name == listener)?;
        Some((*id, (&endpoint.host, endpoint.port)))
    });
    let mut addresses: SortedMap<_, _> = registered.collect();
    for voter in metadata.quorum().voters().iter() {
        addresses.extend(voter.endpoint(listener).map(|endpoint| (voter.key.id, (&endpoint.host, endpoint.port))));
    }
    let controllers = addresses.into_iter().map(|(id, (host, port))| DescribeClusterBroker {
        broker_id: id.0,
        host: host.clone(),
        port: port.into(),
        ..Default::default()
    });
    let cluster_authorized_operations = match request.include_cluster_authorized_operations {
        true if rights.allows(AclOperation::Describe, AclResource::Cluster) => {
            rights.authorized_operations(AclResource::Cluster)
        }
        true => 0,
        false => i32::MIN,
    };
    DescribeClusterResponse {
        cluster_authorized_operations,
        endpoint_type: CONTROLLERS,
        cluster_id: metadata.cluster_id().into(),
        controller_id: metadata.quorum().leader().map_or(-1, |leader| leader.0),
        brokers: controllers.collect(),
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use access::{Authorizer, Caller};
    use controller::Requester;

    #[test]
    fn only_these_apis_need_no_right_on_the_cluster() {
        let passes = |api: &ApiKey| {
            let caller = Caller { principal: base::Principal::anonymous(), address: [10, 0, 0, 1].into() };
            let rights = Authorizer::standard([], false).rights(*api, caller);
            let requester = Requester { rights, mutation_quota: None, has_authenticated: true, is_forwarded: false };
            requester.check_cluster(*api).is_ok()
        };
        let passing = ApiKey::ALL.iter().copied().filter(|api| is_served(*api)).filter(passes);
        let with_own_checks = "Fetch SaslHandshake ApiVersions CreateTopics DeleteTopics DescribeConfigs AlterConfigs \
            SaslAuthenticate CreatePartitions CreateDelegationToken RenewDelegationToken ExpireDelegationToken \
            IncrementalAlterConfigs DescribeCluster";
        assert_eq!(passing.map(ApiKey::name).collect::<Vec<_>>().join(" "), with_own_checks);
    }
}
