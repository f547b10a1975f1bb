//! A blocking client for any broker that speaks Kafka's protocol (README.md).
//!
//! The everyday commands and the web console use `Cluster`. `pollux perf` and the tests use `connection`. Invariants:
//! every call has a deadline, no error shows a secret, and a request that may have changed something is repeated only
//! if that is harmless. Tests: beside the code, and those of the commands, which run against Pollux and Apache Kafka.
#![forbid(unsafe_code)]

mod admin;
mod balancing;
mod cluster;
mod config;
pub mod connection;
mod error;
mod groups;
mod position;
pub mod records;
mod spelling;
mod transactions;

pub use admin::acl_selection::{AclMistake, AclSelection, CLUSTER_ACL_NAME, parse_principal, parse_token_owner};
pub use admin::acls::{Acl, AclAction, Pattern, Permission, ResourceType, add_acls, list_acls, remove_acls};
pub use admin::auto_creation::auto_create_topic;
pub use admin::batches::{BatchFacts, fetch_batches};
pub use admin::drives::{DriveList, IncomingReplica, NodeDrive, NodeDriveState, list_drives};
pub use admin::elections::{LeaderElection, elect_leaders};
pub use admin::features::{ClusterFeature, FeatureDirection, change_features, describe_features};
pub use admin::health::{Health, check_all_nodes, check_health};
pub use admin::hidden_topics::{count_hidden_topics, ensure_none_hidden, hidden_topics};
pub use admin::insight::clients::{ClientSurvey, ConnectedClient, list_clients};
pub use admin::insight::controllers::controller_settings;
pub use admin::insight::loggers::{LoggerLevel, log_levels, set_log_level};
pub use admin::insight::portraits::{NodeProduct, registered_controllers};
pub use admin::insight::{node_log, node_metrics};
pub use admin::maintenance::{
    MaintenanceEnd, MaintenanceStart, StopCheck, StopObstacle, check_stop, end_maintenance, forget_maintenance,
    nodes_in_maintenance, start_maintenance,
};
pub use admin::nodes::{Node, NodeState, is_allowed_on_cluster, list_nodes};
pub use admin::quorum::{ControllerQuorum, ControllerVoter};
pub use admin::quotas::{EntityQuota, QuotaOwner, change_quota, list_quotas, set_quotas};
pub use admin::settings::{
    Effect, SettingChange, SettingEntry, SettingsOwner, change_many_settings, change_settings, describe_many_settings,
    describe_settings, groups_with_settings, list_subscriptions,
};
pub use admin::tier::{RemoteSizes, TierHistory, read_tier_metadata};
pub use admin::topic_acls::{TopicAcls, new_readers};
pub use admin::topic_changes::{
    CreatedTopic, NewTopic, create_many_topics, create_topic, raise_partition_count, remove_topic, trim_partitions,
    validate_topic,
};
pub use admin::topics::{PartitionDescription, TopicDescription, TopicSummary, list_topics, topic_details};
pub use admin::trimming::{TrimPlan, apply_cuts};
pub use admin::users::{User, UserCredential, delete_user, describe_user, list_users, set_password};
pub use admin::voters::{
    ControllerEndpoint, NewVoter, QuorumMember, QuorumMembers, add_voter, fetching_nodes, quorum_members, remove_voter,
    unregister_broker, unregister_controller, upgrade_quorum,
};
pub use balancing::cordons::{set_cordon, set_drive_cordons};
pub use balancing::drives::{DriveExecution, ongoing_drive_moves};
pub use balancing::execution::{Execution, OngoingMove, ongoing_moves, remove_spent_throttles};
pub use balancing::survey::{PlacementSurvey, survey_placement};
pub use cluster::fan_out::PerKey;
pub use cluster::metadata::{Broker, Metadata, PartitionMetadata, TopicMetadata, TopicPartition};
pub use cluster::offsets::{
    LeaderEpochEnd, Location, OffsetSpec, PerPartition, available_offsets, epoch_ends, locate_position, offsets_at,
    partition_offsets,
};
pub use cluster::session::{Sent, Session};
pub use cluster::{Cluster, CoordinatorType, Target};
pub use config::ClientConfig;
pub use config::address::Address;
pub use config::options::{ConnectionOptions, parse_duration, read_password, read_password_file};
pub use config::properties::Properties;
pub use config::visitors::{AnonymousConfig, VisitorLogin};
pub use error::{ClientError, ErrorKind, Result as ClientResult, Subject, check};
pub use groups::{
    Group, GroupKind, GroupOffset, GroupSummary, Member, NewOffset, OffsetMove, PartitionsByName, Seek, SeekPlan,
    SeekTarget, StoredOffset, StoredOffsets, Tasks, add_lags, apply_seek, delete_group, delete_group_offsets,
    describe_groups, describe_memberships, group_details, list_groups, plan_seek, store_offsets, stored_offsets,
    total_lag,
};
pub use position::SeekPosition;
pub use sasl::ScramMechanism;
pub use transactions::{
    OPEN_TRANSACTION_STATES, PartitionProducer, PartitionTransaction, Transaction, abort_in_partition,
    describe_producers, describe_transaction, fence_producer, list_transactions, match_with_coordinators,
    open_transactions, transactional_producers,
};
