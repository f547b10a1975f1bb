//! What administrators read and change in a cluster of Pollux or Kafka: the counterpart of Kafka's `Admin`.
//!
//! The commands, the web console and the backup call it. It sends its requests through `client::Cluster`, and has the
//! same invariants. Tests: beside the code, and those of the commands, which run against Pollux and Apache Kafka.
#![forbid(unsafe_code)]

mod acl_selection;
mod acls;
mod auto_creation;
mod balancing;
mod batches;
mod drives;
mod elections;
mod features;
mod groups;
mod health;
mod hidden_topics;
mod insight;
mod maintenance;
mod nodes;
mod quorum;
mod quotas;
mod settings;
mod spelling;
mod spreading;
mod storage;
#[cfg(test)]
mod tests;
mod tier;
mod topic_acls;
mod topic_changes;
mod topics;
mod transactions;
mod trimming;
mod users;
mod voters;

pub use acl_selection::{AclMistake, AclSelection, CLUSTER_ACL_NAME, parse_principal, parse_token_owner};
pub use acls::{Acl, AclAction, Pattern, Permission, ResourceType, add_acls, list_acls, remove_acls};
pub use auto_creation::auto_create_topic;
pub use balancing::cordons::{set_cordon, set_drive_cordons};
pub use balancing::drives::{DriveExecution, ongoing_drive_moves};
pub use balancing::execution::{Execution, OngoingMove, ongoing_moves, remove_spent_throttles};
pub use balancing::survey::{PlacementSurvey, survey_placement};
pub use batches::{BatchFacts, fetch_batches};
pub use drives::{DriveList, IncomingReplica, NodeDrive, NodeDriveState, list_drives};
pub use elections::{LeaderElection, elect_leaders};
pub use features::{ClusterFeature, FeatureDirection, change_features, describe_features};
pub use groups::{
    Group, GroupKind, GroupOffset, GroupSummary, Member, NewOffset, OffsetMove, PartitionsByName, Seek, SeekPlan,
    SeekTarget, StoredOffset, StoredOffsets, Tasks, add_lags, apply_seek, delete_group, delete_group_offsets,
    describe_groups, describe_memberships, group_details, list_groups, plan_seek, store_offsets, stored_offsets,
    total_lag,
};
pub use health::{Health, check_all_nodes, check_health};
pub use hidden_topics::{count_hidden_topics, ensure_none_hidden, hidden_topics};
pub use insight::clients::{ClientSurvey, ConnectedClient, list_clients};
pub use insight::controllers::controller_settings;
pub use insight::loggers::{LoggerLevel, log_levels, set_log_level};
pub use insight::portraits::{NodeProduct, registered_controllers};
pub use insight::{node_log, node_metrics};
pub use maintenance::{
    MaintenanceEnd, MaintenanceStart, StopCheck, StopObstacle, check_stop, end_maintenance, forget_maintenance,
    nodes_in_maintenance, start_maintenance,
};
pub use nodes::{Node, NodeState, is_allowed_on_cluster, list_nodes};
pub use quorum::{ControllerQuorum, ControllerVoter};
pub use quotas::{EntityQuota, QuotaOwner, change_quota, list_quotas, set_quotas};
pub use settings::{
    Effect, SettingChange, SettingEntry, SettingsOwner, change_many_settings, change_settings, describe_many_settings,
    describe_settings, groups_with_settings, list_subscriptions,
};
pub use tier::{RemoteSizes, TierHistory, read_tier_metadata};
pub use topic_acls::{TopicAcls, new_readers};
pub use topic_changes::{
    CreatedTopic, NewTopic, create_many_topics, create_topic, raise_partition_count, remove_topic, trim_partitions,
    validate_topic,
};
pub use topics::{PartitionDescription, TopicDescription, TopicSummary, list_topics, topic_details};
pub use transactions::{
    OPEN_TRANSACTION_STATES, PartitionProducer, PartitionTransaction, Transaction, abort_in_partition,
    describe_producers, describe_transaction, fence_producer, list_transactions, match_with_coordinators,
    open_transactions, transactional_producers,
};
pub use trimming::{TrimPlan, apply_cuts};
pub use users::{User, UserCredential, delete_user, describe_user, list_users, set_password};
pub use voters::{
    ControllerEndpoint, NewVoter, QuorumMember, QuorumMembers, add_voter, fetching_nodes, quorum_members, remove_voter,
    unregister_broker, unregister_controller, upgrade_quorum,
};
