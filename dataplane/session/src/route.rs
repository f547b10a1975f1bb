//! The APIs and versions that this node serves, and which part of the node answers each. As in Kafka, a request of any
//! other API ends its connection. `controlplane/pollux/docs/apis.md` has the same table.

use wire::ApiKey;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    /// The core of the connection, from the view. Some of these requests go on to the control plane.
    View,
    /// The cores of the partitions.
    Partitions,
    ControlPlane,
}

const TABLE: &[(ApiKey, Route)] = &[
    (ApiKey::Produce, Route::Partitions),
    (ApiKey::Fetch, Route::Partitions),
    (ApiKey::ListOffsets, Route::Partitions),
    (ApiKey::Metadata, Route::View),
    (ApiKey::OffsetCommit, Route::ControlPlane),
    (ApiKey::OffsetFetch, Route::ControlPlane),
    (ApiKey::FindCoordinator, Route::View),
    (ApiKey::JoinGroup, Route::ControlPlane),
    (ApiKey::Heartbeat, Route::ControlPlane),
    (ApiKey::LeaveGroup, Route::ControlPlane),
    (ApiKey::SyncGroup, Route::ControlPlane),
    (ApiKey::DescribeGroups, Route::ControlPlane),
    (ApiKey::ListGroups, Route::ControlPlane),
    (ApiKey::SaslHandshake, Route::View),
    (ApiKey::ApiVersions, Route::View),
    (ApiKey::CreateTopics, Route::ControlPlane),
    (ApiKey::DeleteTopics, Route::ControlPlane),
    (ApiKey::DeleteRecords, Route::Partitions),
    (ApiKey::InitProducerId, Route::View),
    (ApiKey::OffsetForLeaderEpoch, Route::Partitions),
    (ApiKey::AddPartitionsToTxn, Route::ControlPlane),
    (ApiKey::AddOffsetsToTxn, Route::ControlPlane),
    (ApiKey::EndTxn, Route::ControlPlane),
    (ApiKey::WriteTxnMarkers, Route::ControlPlane),
    (ApiKey::TxnOffsetCommit, Route::ControlPlane),
    (ApiKey::DescribeAcls, Route::ControlPlane),
    (ApiKey::CreateAcls, Route::ControlPlane),
    (ApiKey::DeleteAcls, Route::ControlPlane),
    (ApiKey::DescribeConfigs, Route::ControlPlane),
    (ApiKey::AlterConfigs, Route::ControlPlane),
    (ApiKey::AlterReplicaLogDirs, Route::ControlPlane),
    (ApiKey::DescribeLogDirs, Route::Partitions),
    (ApiKey::SaslAuthenticate, Route::View),
    (ApiKey::CreatePartitions, Route::ControlPlane),
    (ApiKey::CreateDelegationToken, Route::ControlPlane),
    (ApiKey::RenewDelegationToken, Route::ControlPlane),
    (ApiKey::ExpireDelegationToken, Route::ControlPlane),
    (ApiKey::DescribeDelegationToken, Route::ControlPlane),
    (ApiKey::DeleteGroups, Route::ControlPlane),
    (ApiKey::ElectLeaders, Route::ControlPlane),
    (ApiKey::IncrementalAlterConfigs, Route::ControlPlane),
    (ApiKey::AlterPartitionReassignments, Route::ControlPlane),
    (ApiKey::ListPartitionReassignments, Route::ControlPlane),
    (ApiKey::OffsetDelete, Route::ControlPlane),
    (ApiKey::DescribeClientQuotas, Route::ControlPlane),
    (ApiKey::AlterClientQuotas, Route::ControlPlane),
    (ApiKey::DescribeUserScramCredentials, Route::ControlPlane),
    (ApiKey::AlterUserScramCredentials, Route::ControlPlane),
    (ApiKey::DescribeQuorum, Route::ControlPlane),
    (ApiKey::UpdateFeatures, Route::ControlPlane),
    (ApiKey::DescribeCluster, Route::View),
    (ApiKey::DescribeProducers, Route::Partitions),
    (ApiKey::UnregisterBroker, Route::ControlPlane),
    (ApiKey::DescribeTransactions, Route::ControlPlane),
    (ApiKey::ListTransactions, Route::ControlPlane),
    (ApiKey::ConsumerGroupHeartbeat, Route::ControlPlane),
    (ApiKey::ConsumerGroupDescribe, Route::ControlPlane),
    (ApiKey::GetTelemetrySubscriptions, Route::ControlPlane),
    (ApiKey::PushTelemetry, Route::ControlPlane),
    (ApiKey::ListConfigResources, Route::ControlPlane),
    (ApiKey::DescribeTopicPartitions, Route::View),
    (ApiKey::ShareGroupHeartbeat, Route::ControlPlane),
    (ApiKey::ShareGroupDescribe, Route::ControlPlane),
    (ApiKey::ShareFetch, Route::Partitions),
    (ApiKey::ShareAcknowledge, Route::Partitions),
    (ApiKey::AddRaftVoter, Route::ControlPlane),
    (ApiKey::RemoveRaftVoter, Route::ControlPlane),
    (ApiKey::InitializeShareGroupState, Route::ControlPlane),
    (ApiKey::ReadShareGroupState, Route::ControlPlane),
    (ApiKey::WriteShareGroupState, Route::ControlPlane),
    (ApiKey::DeleteShareGroupState, Route::ControlPlane),
    (ApiKey::ReadShareGroupStateSummary, Route::ControlPlane),
    (ApiKey::StreamsGroupHeartbeat, Route::ControlPlane),
    (ApiKey::StreamsGroupDescribe, Route::ControlPlane),
    (ApiKey::DescribeShareGroupOffsets, Route::ControlPlane),
    (ApiKey::AlterShareGroupOffsets, Route::ControlPlane),
    (ApiKey::DeleteShareGroupOffsets, Route::ControlPlane),
    (ApiKey::StreamsGroupTopologyDescriptionUpdate, Route::ControlPlane),
    (ApiKey::UnregisterController, Route::ControlPlane),
];

/// The APIs that every node serves, in the order of their keys.
pub fn served() -> impl Iterator<Item = ApiKey> {
    served_with_telemetry().filter(|api| !is_telemetry(*api))
}

/// The APIs of a node that has `client_telemetry` set, in the order of their keys.
pub(crate) fn served_with_telemetry() -> impl Iterator<Item = ApiKey> {
    TABLE.iter().map(|(api, _)| *api)
}

pub fn is_telemetry(api: ApiKey) -> bool {
    matches!(api, ApiKey::GetTelemetrySubscriptions | ApiKey::PushTelemetry)
}

pub fn route(api: ApiKey) -> Option<Route> {
    TABLE.iter().find(|(served, _)| *served == api).map(|(_, route)| *route)
}

/// Whether a request of this API may go to the control plane, and so begins only with credit of the link.
/// InitProducerId is left out, because producers without a transactional id must not wait for the control plane.
pub(crate) fn may_go_up(api: ApiKey) -> bool {
    api == ApiKey::FindCoordinator || route(api) == Some(Route::ControlPlane)
}

pub fn supports(api: ApiKey, version: i16) -> bool {
    route(api).is_some() && api.stable_versions().contains(version)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_is_sorted_and_has_only_apis_of_brokers() {
        let served: Vec<i16> = served_with_telemetry().map(ApiKey::code).collect();
        assert!(served.is_sorted());
        assert!(TABLE.iter().all(|(api, _)| api.info().on_broker));
    }

    #[test]
    fn old_versions_of_produce_are_advertised_but_not_served() {
        assert_eq!(ApiKey::Produce.advertised_versions().min, 0);
        assert!(!supports(ApiKey::Produce, 2));
        assert!(supports(ApiKey::Produce, 3));
        assert!(!supports(ApiKey::AlterReplicaLogDirs, 0));
    }
}
