//! DescribeCluster (KIP-700, KIP-919, KIP-1073).

use super::operations;
use crate::cluster::client_view::ClientView;
use access::Rights;
use wire::messages::describe_cluster_response::DescribeClusterBroker;
use wire::messages::{DescribeClusterRequest, DescribeClusterResponse};
use wire::{ErrorCode, KafkaString};

/// The endpoint type of brokers. That of controllers is 2.
const BROKERS: i8 = 1;

pub fn answer(
    cluster: ClientView<'_>,
    rights: &Rights,
    request: &DescribeClusterRequest,
    version: i16,
) -> DescribeClusterResponse {
    if version >= 1 && request.endpoint_type != BROKERS {
        let known = request.endpoint_type == 2;
        let error = if known { ErrorCode::MismatchedEndpointType } else { ErrorCode::UnsupportedEndpointType };
        let message = if known {
            "The request was sent to an endpoint of type BROKER, but we wanted an endpoint of type CONTROLLER"
        } else {
            "Unsupported endpoint type"
        };
        return DescribeClusterResponse {
            error_code: error.code(),
            error_message: Some(KafkaString::from_static(message)),
            ..Default::default()
        };
    }
    let fenced_too = version >= 2 && request.include_fenced_brokers;
    let brokers = cluster.view.brokers().filter(|broker| fenced_too || !broker.fenced).filter_map(|broker| {
        cluster.endpoint_of(broker).map(|endpoint| DescribeClusterBroker {
            broker_id: endpoint.node.0,
            host: endpoint.host,
            port: endpoint.port,
            rack: endpoint.rack,
            is_fenced: broker.fenced,
            ..Default::default()
        })
    });
    DescribeClusterResponse {
        endpoint_type: BROKERS,
        cluster_id: KafkaString::from(cluster.cluster_id),
        controller_id: cluster.controller_id(),
        brokers: brokers.collect(),
        cluster_authorized_operations: operations::of_cluster(rights, request.include_cluster_authorized_operations),
        ..Default::default()
    }
}
