//! All settings of Apache Kafka 4.4 and of Pollux: name, type, default, check and synonyms. The facts about Kafka's
//! settings are in `table/`, where `compare/Extract.java` has written them from Kafka's classes. The crate in `status/`
//! says what Pollux does with each.
//!
//! The executable reads its configuration with `input` and `node`. The view and the controller use `requests` for
//! DescribeConfigs and AlterConfigs. All others read the plain structs `TopicSettings` and `BrokerValues`. The crate
//! does not know messages, nor who uses a setting.
//!
//! Invariants: Kafka accepts every value that is stored here, and errors have Kafka's texts. Names are looked
//! up only when settings change, never on the data path.
//!
//! Tests are beside the code. `tests/golden.rs` compares with answers of a running Kafka, `tests/compare.rs` with its
//! classes.
#![forbid(unsafe_code)]

mod broker;
mod broker_values;
mod catalog;
mod check;
mod cleaner;
mod config;
mod consistency;
mod groups;
mod input;
mod java;
mod kind;
mod node;
mod offset_reset;
mod policy;
mod pollux_settings;
mod requests;
mod security;
mod tier;
mod topic;
mod topic_defaults;
mod value;
mod values_by_name;

pub use base::{Durability, TimestampType};
pub use broker::BrokerSettings;
pub use broker_values::BrokerValues;
pub use catalog::{Catalog, DefaultValue, Setting, Synonym};
pub use check::Check;
pub use cleaner::CleanerSettings;
pub use config::{ConfigFile, ConfigSources, NodeConfig};
pub use consistency::MISSING_VALUE;
pub use groups::protocols::{ConsumerGroupSettings, GroupProtocols, ShareGroupSettings, StreamsGroupSettings};
pub use groups::share::{DeliverySettings, ShareDelivery};
pub use input::bitnami::BITNAMI_PREFIX;
pub use input::command_line::override_has_secret;
pub use input::environment::process_variables;
pub use input::findings::ConfigError;
pub use input::java_properties::{JavaProperty, MalformedEscape, java_properties};
pub use input::spelling::nearest_name;
pub use input::text::read_settings_file;
pub use input::tier_names::url_may_have_secret;
pub use input::written::without_quotes;
pub use kind::{ConfigSource, ConfigType, Importance, Mutability, Scope};
pub use node::applied_users::{applied_user, applied_user_setting};
pub use node::balancing::BalanceSettings;
pub use node::binding::BindAddresses;
pub use node::budgets::NetworkOptions;
pub use node::cluster::{ClusterSettings, ControllerListener, HostAndPort, is_loopback};
pub use node::cluster_id::GivenClusterId;
pub use node::data_directory::{
    DEFAULT_DATA_DIRECTORY, DRIVE_MARK, HostPaths, PathContents, StoredDrives, StoredNode, absolute,
};
pub use node::drives::{DRIVES_MAX, DriveNames, ensure_distinct_devices, ensure_distinct_drives, numbered_drive};
pub use node::listener_list::{Listener, ListenerOnPort};
pub use node::maintenance::{
    DELETION_PAUSED, MAINTENANCE_TAG, is_maintenance_setting, maintenance_mark, node_in_maintenance, reordering_mark,
};
pub use node::options::{AuditLog, Cores, DataOptions, IoEngine, NodeOptions, SyncMethod};
pub use node::port_device::PortDeviceName;
pub use node::ports::{Bonding, PortSettings};
pub use node::replication::ReplicationSettings;
pub use node::unserved::{unserved_dynamic_settings, unserved_topic_settings};
pub use offset_reset::ShareOffsetReset;
pub use policy::{PolicyViolation, TopicBounds};
pub use pollux_settings::{POLLUX_SETTINGS, PORT_SETTINGS, TIER_SETTINGS};
pub use requests::alter::{
    AlterOperation, ConfigChange, apply_changes, check_broker_change, controller_refusal, ensure_well_formed,
    replacement,
};
pub use requests::client_metrics::{ClientSelector, MetricsSubscription, validate_client_metrics};
pub use requests::describe::{
    ConfigEntry, ConfigSynonym, describe_broker, describe_client_metrics, describe_cluster_default,
    describe_created_topic, describe_group, describe_topic, describe_topic_with,
};
pub use requests::resource::validate_group_overrides;
pub use requests::validate::validate_topic_overrides;
pub use security::authorizer::AuthorizerSettings;
pub use security::java_options::JavaOptions;
pub use security::java_pattern::JavaPattern;
pub use security::java_proxy::JavaProxy;
pub use security::names::{is_secret_setting, is_security_setting};
pub use security::properties::SecurityProperties;
pub use security::protocol::SecurityProtocol;
pub use security::providers::ConfigProviders;
pub use tier::budgets::{TierMetadataTopic, TierQuota, TierSettings};
pub use tier::location::{Cloud, StoreLayout, StoreLocation, StoreRoot};
pub use tier::store::{StoreCredentials, StoreSettings};
pub use topic::{CleanupPolicy, CompressionType, RestoreState, RetentionLimit, ThrottledReplicas, TopicSettings};
pub use topic::{invalid_topic_overrides, topic_override};
pub use value::{ConfigRefusal, IgnoredSetting, InvalidSetting, RefusalKind, SettingTexts, Value};
