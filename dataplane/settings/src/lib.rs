//! All settings of Apache Kafka 4.4 and of Pollux: name, type, default, check, synonyms, and what Pollux does with
//! each. The facts about Kafka's settings are in `table/`, where `compare/Extract.java` has written them from Kafka's
//! classes. `table/status.txt` says what Pollux does.
//!
//! The executable reads its configuration file with this crate. The view and the controller use it for DescribeConfigs
//! and AlterConfigs. All others read the plain structs `TopicSettings` and `BrokerValues`. The crate does not know
//! messages, nor who uses a setting.
//!
//! Invariants: Kafka accepts every value that is accepted here, and errors have Kafka's texts. Names are looked
//! up only when settings change, never on the data path.
//!
//! Tests are beside the code. `tests/golden.rs` compares with answers of a running Kafka, `tests/compare.rs` with its
//! classes.
#![forbid(unsafe_code)]

mod alter;
mod broker;
mod catalog;
mod check;
mod cleaner;
mod config;
mod config_file;
mod consistency;
mod describe;
mod java;
mod kind;
mod listeners;
mod markdown;
mod pollux_settings;
mod port_device;
mod ports;
mod reconfigure;
mod resource;
mod status;
mod topic;
mod topic_defaults;
mod validate;
mod value;

pub use alter::{
    AlterOperation, ConfigChange, apply_changes, check_broker_change, controller_refusal, ensure_well_formed,
    replacement,
};
pub use base::{Durability, TimestampType};
pub use broker::{BrokerSettings, BrokerValues};
pub use catalog::{Catalog, DefaultValue, Setting, Synonym};
pub use check::Check;
pub use cleaner::CleanerSettings;
pub use config::{Cores, IoEngine, NodeConfig, NodeOptions};
pub use config::{DataOptions, NetworkOptions, SyncMethod};
pub use config_file::{ConfigError, ConfigPlace};
pub use describe::{
    ConfigEntry, ConfigSynonym, describe_broker, describe_client_metrics, describe_cluster_default,
    describe_created_topic, describe_group, describe_topic,
};
pub use kind::{ConfigSource, ConfigType, Importance, Mutability, Scope};
pub use listeners::{Listener, ListenerOnPort};
pub use markdown::{pollux_settings_markdown, settings_markdown};
pub use port_device::PortDeviceName;
pub use ports::PortSettings;
pub use resource::{validate_client_metrics, validate_group_overrides};
pub use status::SettingStatus;
pub use topic::{CleanupPolicy, CompressionType, RetentionLimit, ThrottledReplicas, TopicSettings};
pub use topic::{invalid_topic_overrides, topic_override};
pub use validate::validate_topic_overrides;
pub use value::{ConfigRefusal, IgnoredSetting, InvalidSetting, RefusalKind, SettingTexts, Value};
