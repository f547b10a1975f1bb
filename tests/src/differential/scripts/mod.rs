//! One script per API. A script gets its names from `Script::name`, so that versions do not affect each other.

mod cluster;
mod fixtures;
mod groups;
mod records;
mod topics;
mod transactional_offsets;
mod transactional_records;
mod transactions;

use super::scenarios;
use super::script::Script;
use super::secured::without_security;
use crate::Result;
use serde_json::Value;
use wire::ApiKey;

pub type Run = fn(&mut Script<'_>) -> Result<()>;

/// Removes differences between brokers that are allowed in this API.
pub type Edit = fn(&Script<'_>, &mut Value);

const SCRIPTS: &[(ApiKey, Run)] = &[
    (ApiKey::Produce, records::produce),
    (ApiKey::Fetch, records::fetch),
    (ApiKey::ListOffsets, records::list_offsets),
    (ApiKey::Metadata, topics::metadata),
    (ApiKey::OffsetCommit, groups::offset_commit),
    (ApiKey::OffsetFetch, groups::offset_fetch),
    (ApiKey::FindCoordinator, groups::find_coordinator),
    (ApiKey::JoinGroup, groups::join_group),
    (ApiKey::Heartbeat, groups::heartbeat),
    (ApiKey::LeaveGroup, groups::leave_group),
    (ApiKey::SyncGroup, groups::sync_group),
    (ApiKey::DescribeGroups, groups::describe_groups),
    (ApiKey::ListGroups, groups::list_groups),
    (ApiKey::ApiVersions, cluster::api_versions),
    (ApiKey::CreateTopics, topics::create_topics),
    (ApiKey::DeleteTopics, topics::delete_topics),
    (ApiKey::DeleteRecords, records::delete_records),
    (ApiKey::InitProducerId, records::init_producer_id),
    (ApiKey::OffsetForLeaderEpoch, records::offset_for_leader_epoch),
    (ApiKey::AddPartitionsToTxn, transactions::add_partitions_to_txn),
    (ApiKey::AddOffsetsToTxn, transactions::add_offsets_to_txn),
    (ApiKey::EndTxn, transactions::end_txn),
    (ApiKey::WriteTxnMarkers, transactional_records::write_txn_markers),
    (ApiKey::TxnOffsetCommit, transactional_offsets::txn_offset_commit),
    (ApiKey::DescribeConfigs, cluster::describe_configs),
    (ApiKey::AlterConfigs, cluster::alter_configs),
    (ApiKey::AlterReplicaLogDirs, topics::alter_replica_log_dirs),
    (ApiKey::DescribeLogDirs, topics::describe_log_dirs),
    (ApiKey::CreatePartitions, topics::create_partitions),
    (ApiKey::DeleteGroups, groups::delete_groups),
    (ApiKey::ElectLeaders, topics::elect_leaders),
    (ApiKey::IncrementalAlterConfigs, cluster::incremental_alter_configs),
    (ApiKey::AlterPartitionReassignments, topics::alter_partition_reassignments),
    (ApiKey::ListPartitionReassignments, topics::list_partition_reassignments),
    (ApiKey::OffsetDelete, groups::offset_delete),
    (ApiKey::DescribeQuorum, cluster::describe_quorum),
    (ApiKey::UpdateFeatures, cluster::update_features),
    (ApiKey::DescribeCluster, cluster::describe_cluster),
    (ApiKey::DescribeProducers, records::describe_producers),
    (ApiKey::UnregisterBroker, cluster::unregister_broker),
    (ApiKey::UnregisterController, cluster::unregister_controller),
    (ApiKey::AddRaftVoter, cluster::add_raft_voter),
    (ApiKey::RemoveRaftVoter, cluster::remove_raft_voter),
    (ApiKey::DescribeTransactions, transactions::describe),
    (ApiKey::ListTransactions, transactions::list),
    (ApiKey::ListConfigResources, cluster::list_config_resources),
    (ApiKey::DescribeTopicPartitions, topics::describe_topic_partitions),
    (ApiKey::ConsumerGroupHeartbeat, |s| {
        scenarios::script(s, ApiKey::ConsumerGroupHeartbeat, "consumer/heartbeat.txt")
    }),
    (ApiKey::ConsumerGroupDescribe, |s| scenarios::script(s, ApiKey::ConsumerGroupDescribe, "consumer/describe.txt")),
    (ApiKey::StreamsGroupHeartbeat, |s| scenarios::script(s, ApiKey::StreamsGroupHeartbeat, "streams/heartbeat.txt")),
    (ApiKey::StreamsGroupDescribe, |s| scenarios::script(s, ApiKey::StreamsGroupDescribe, "streams/describe.txt")),
    (ApiKey::StreamsGroupTopologyDescriptionUpdate, |s| {
        scenarios::script(s, ApiKey::StreamsGroupTopologyDescriptionUpdate, "streams/description-update.txt")
    }),
    (ApiKey::ShareGroupHeartbeat, |s| scenarios::script(s, ApiKey::ShareGroupHeartbeat, "share/groups/heartbeat.txt")),
    (ApiKey::ShareGroupDescribe, |s| scenarios::script(s, ApiKey::ShareGroupDescribe, "share/groups/describe.txt")),
    (ApiKey::ShareFetch, |s| scenarios::script(s, ApiKey::ShareFetch, "share/sessions/fetch.txt")),
    (ApiKey::ShareAcknowledge, |s| scenarios::script(s, ApiKey::ShareAcknowledge, "share/sessions/acknowledge.txt")),
    (ApiKey::InitializeShareGroupState, |s| {
        scenarios::script(s, ApiKey::InitializeShareGroupState, "share/state/initialize.txt")
    }),
    (ApiKey::ReadShareGroupState, |s| scenarios::script(s, ApiKey::ReadShareGroupState, "share/state/read.txt")),
    (ApiKey::WriteShareGroupState, |s| scenarios::script(s, ApiKey::WriteShareGroupState, "share/state/write.txt")),
    (ApiKey::DeleteShareGroupState, |s| scenarios::script(s, ApiKey::DeleteShareGroupState, "share/state/delete.txt")),
    (ApiKey::ReadShareGroupStateSummary, |s| {
        scenarios::script(s, ApiKey::ReadShareGroupStateSummary, "share/state/summary.txt")
    }),
    (ApiKey::DescribeShareGroupOffsets, |s| {
        scenarios::script(s, ApiKey::DescribeShareGroupOffsets, "share/offsets/describe.txt")
    }),
    (ApiKey::AlterShareGroupOffsets, |s| {
        scenarios::script(s, ApiKey::AlterShareGroupOffsets, "share/offsets/alter.txt")
    }),
    (ApiKey::DeleteShareGroupOffsets, |s| {
        scenarios::script(s, ApiKey::DeleteShareGroupOffsets, "share/offsets/delete.txt")
    }),
    (ApiKey::SaslHandshake, |s| without_security(s, ApiKey::SaslHandshake)),
    (ApiKey::SaslAuthenticate, |s| without_security(s, ApiKey::SaslAuthenticate)),
    (ApiKey::DescribeAcls, |s| without_security(s, ApiKey::DescribeAcls)),
    (ApiKey::CreateAcls, |s| without_security(s, ApiKey::CreateAcls)),
    (ApiKey::DeleteAcls, |s| without_security(s, ApiKey::DeleteAcls)),
    (ApiKey::CreateDelegationToken, |s| without_security(s, ApiKey::CreateDelegationToken)),
    (ApiKey::RenewDelegationToken, |s| without_security(s, ApiKey::RenewDelegationToken)),
    (ApiKey::ExpireDelegationToken, |s| without_security(s, ApiKey::ExpireDelegationToken)),
    (ApiKey::DescribeDelegationToken, |s| without_security(s, ApiKey::DescribeDelegationToken)),
    (ApiKey::DescribeClientQuotas, |s| without_security(s, ApiKey::DescribeClientQuotas)),
    (ApiKey::AlterClientQuotas, |s| without_security(s, ApiKey::AlterClientQuotas)),
    (ApiKey::DescribeUserScramCredentials, |s| without_security(s, ApiKey::DescribeUserScramCredentials)),
    (ApiKey::AlterUserScramCredentials, |s| without_security(s, ApiKey::AlterUserScramCredentials)),
];

const EDITS: &[(ApiKey, Edit)] = &[
    (ApiKey::ApiVersions, cluster::only_served),
    (ApiKey::DescribeQuorum, cluster::hide_progress),
    (ApiKey::JoinGroup, groups::hide_leader),
    (ApiKey::ListGroups, groups::only_own),
    (ApiKey::ListTransactions, transactions::only_own),
];

/// Scripts that follow the script of their API, and add transactions to it.
const WITH_TRANSACTIONS: &[(ApiKey, Run)] = &[
    (ApiKey::Produce, transactional_records::produce),
    (ApiKey::Fetch, transactional_records::fetch),
    (ApiKey::ListOffsets, transactional_records::list_offsets),
    (ApiKey::OffsetFetch, transactional_offsets::offset_fetch),
    (ApiKey::InitProducerId, transactions::init_producer_id),
    (ApiKey::DeleteGroups, transactional_offsets::delete_groups),
    (ApiKey::OffsetDelete, transactional_offsets::offset_delete),
    (ApiKey::DescribeProducers, transactional_records::describe_producers),
];

/// Runs the second script of an API, if it has one.
pub(super) fn add_transactions(api: ApiKey, s: &mut Script<'_>) -> Result<()> {
    WITH_TRANSACTIONS.iter().filter(|(name, _)| *name == api).try_for_each(|(_, run)| run(s))
}

pub fn find(api: ApiKey) -> Option<(Run, Option<Edit>)> {
    let edit = EDITS.iter().find(|(name, _)| *name == api).map(|(_, edit)| *edit);
    SCRIPTS.iter().find(|(name, _)| *name == api).map(|(_, run)| (*run, edit))
}

/// The APIs that have a script.
pub fn apis() -> impl Iterator<Item = ApiKey> {
    SCRIPTS.iter().map(|(api, _)| *api)
}
