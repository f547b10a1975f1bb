//! The rights that each API needs, on brokers and on controllers. `Rights` refuses a check that is not named here, and
//! `controlplane/pollux/docs/apis.md` shows this table.

use crate::acl::terms::{AclOperation, AclResourceType};
use wire::ApiKey;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RightCheck {
    pub operation: AclOperation,
    pub resource_type: AclResourceType,
    /// When the right matters. Empty if every request needs it.
    pub condition: &'static str,
}

macro_rules! table {
    ($($($api:ident)|+ => [$($operation:ident $kind:ident $($condition:literal)?),*])*) => {
        /// Empty if everybody may use the API.
        pub fn checks_of(api: ApiKey) -> &'static [RightCheck] {
            match api {
                $($(ApiKey::$api)|+ => &[$(RightCheck {
                    operation: AclOperation::$operation,
                    resource_type: AclResourceType::$kind,
                    condition: concat!("" $(, $condition)?),
                }),*],)*
            }
        }
    };
}

table! {
    ApiVersions | SaslHandshake | SaslAuthenticate | GetTelemetrySubscriptions | PushTelemetry => []

    // Records
    Produce => [Write Topic, Write TransactionalId "in a transaction", Alter Cluster "to restore"]
    Fetch => [Read Topic "as a consumer", ClusterAction Cluster "as a follower"]
    ListOffsets | DescribeTopicPartitions => [Describe Topic]
    OffsetForLeaderEpoch => [Describe Topic, ClusterAction Cluster "instead"]
    DeleteRecords => [Delete Topic]
    DescribeProducers => [Read Topic]

    // Topics and settings
    Metadata => [
        Describe Topic,
        Create Topic "to create it on use",
        Create Cluster "instead",
        Describe Cluster "for its authorized operations"
    ]
    CreateTopics => [Create Topic, Create Cluster "instead", DescribeConfigs Topic "to see its settings"]
    DeleteTopics => [Describe Topic, Delete Topic, Delete Cluster "instead of both"]
    CreatePartitions => [Alter Topic]
    DescribeConfigs => [
        DescribeConfigs Topic "for a topic",
        DescribeConfigs Group "for a group",
        DescribeConfigs Cluster "otherwise",
        Describe Cluster "for an inquiry about the node's status",
        AlterConfigs Cluster "for an inquiry about its log"
    ]
    AlterConfigs => [AlterConfigs Topic "for a topic", AlterConfigs Group "for a group", AlterConfigs Cluster "otherwise"]
    IncrementalAlterConfigs => [
        AlterConfigs Topic "for a topic",
        AlterConfigs Group "for a group",
        ClusterAction Cluster "for a controller's loggers",
        AlterConfigs Cluster "otherwise"
    ]
    ListConfigResources | DescribeClientQuotas => [DescribeConfigs Cluster]
    AlterClientQuotas => [AlterConfigs Cluster]

    // Groups
    FindCoordinator => [
        Describe Group "for a group",
        Describe TransactionalId "for a transaction",
        ClusterAction Cluster "for a share partition"
    ]
    JoinGroup | SyncGroup | Heartbeat | LeaveGroup | StreamsGroupTopologyDescriptionUpdate => [Read Group]
    ConsumerGroupHeartbeat => [Read Group, Describe Topic]
    StreamsGroupHeartbeat => [
        Read Group,
        Describe Topic,
        Create Topic "for a missing internal topic",
        Create Cluster "instead"
    ]
    ConsumerGroupDescribe | StreamsGroupDescribe => [Describe Group, Describe Topic]
    OffsetCommit => [Read Group, Read Topic]
    OffsetFetch => [Describe Group, Describe Topic]
    OffsetDelete => [Delete Group, Read Topic]
    DescribeGroups => [Describe Group]
    ListGroups => [Describe Group, Describe Cluster "instead"]
    DeleteGroups => [Delete Group]

    // Share groups
    ShareGroupHeartbeat => [Read Group, Describe Topic]
    ShareFetch | ShareAcknowledge | AlterShareGroupOffsets => [Read Group, Read Topic]
    ShareGroupDescribe | DescribeShareGroupOffsets => [Describe Group, Describe Topic]
    DeleteShareGroupOffsets => [Delete Group, Read Topic]
    InitializeShareGroupState | ReadShareGroupState | WriteShareGroupState | DeleteShareGroupState
        | ReadShareGroupStateSummary
        => [ClusterAction Cluster]

    // Transactions
    InitProducerId => [
        Write TransactionalId "with a transactional id",
        IdempotentWrite Cluster "without a transactional id",
        Write Topic "instead, on any topic"
    ]
    AddPartitionsToTxn => [Write TransactionalId, Write Topic, ClusterAction Cluster "instead, from version 4 on"]
    AddOffsetsToTxn => [Write TransactionalId, Read Group]
    TxnOffsetCommit => [Write TransactionalId, Read Group, Read Topic]
    EndTxn => [Write TransactionalId]
    WriteTxnMarkers => [ClusterAction Cluster, Alter Cluster "instead"]
    DescribeTransactions => [Describe TransactionalId, Describe Topic "to see its partitions"]
    ListTransactions => [Describe TransactionalId]

    // Delegation tokens. A token itself says who may renew it or end it.
    CreateDelegationToken => [CreateTokens User "for another owner"]
    RenewDelegationToken | ExpireDelegationToken => []
    DescribeDelegationToken => [Describe DelegationToken "for a token of others", DescribeTokens User "instead"]

    // The cluster
    DescribeCluster => [Describe Cluster "for its authorized operations", Alter Cluster "on a controller"]
    DescribeAcls | DescribeLogDirs | DescribeQuorum | DescribeUserScramCredentials | ListPartitionReassignments
        => [Describe Cluster]
    CreateAcls | DeleteAcls | AlterUserScramCredentials | AlterPartitionReassignments | ElectLeaders | UpdateFeatures
        | AlterReplicaLogDirs | UnregisterBroker | UnregisterController | AddRaftVoter | RemoveRaftVoter
        => [Alter Cluster]

    // Between nodes
    Vote | BeginQuorumEpoch | EndQuorumEpoch | FetchSnapshot | UpdateRaftVoter | Envelope | AlterPartition
        | BrokerRegistration | BrokerHeartbeat | ControllerRegistration | AllocateProducerIds | AssignReplicasToDirs
        => [ClusterAction Cluster]
}

/// The rights of an API for the manual, in the words of `kafka-acls.sh`.
pub fn rights_text(api: ApiKey) -> String {
    let text = |RightCheck { operation, resource_type, condition }: &RightCheck| {
        format!("{operation:?} on {resource_type:?} {condition}").trim_end().to_owned()
    };
    let texts: Vec<String> = checks_of(api).iter().map(text).collect();
    if texts.is_empty() { "none".to_owned() } else { texts.join("; ") }
}
