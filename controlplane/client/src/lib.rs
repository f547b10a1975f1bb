//! A blocking client for any broker that speaks Kafka's protocol (README.md).
//!
//! The commands and `admin_client` use `Cluster`. `pollux perf` and the tests use `connection`. Invariants:
//! every call has a deadline, no error shows a secret, and a request that may have changed something is repeated only
//! if that is harmless. Tests: beside the code, and those of the commands, which run against Pollux and Apache Kafka.
#![forbid(unsafe_code)]

mod cluster;
mod config;
pub mod connection;
mod error;
mod position;
pub mod records;

pub use cluster::fan_out::{PerKey, Question, ask_all_brokers, ask_coordinators};
pub use cluster::metadata::{Broker, Metadata, PartitionMetadata, TopicMetadata, TopicPartition};
pub use cluster::offsets::{
    LeaderEpochEnd, LedPartitions, Location, OffsetSpec, PerPartition, ask_leaders, available_offsets, epoch_ends,
    locate_position, offsets_at, partition_offsets,
};
pub use cluster::session::{Sent, Session};
pub use cluster::{Cluster, CoordinatorType, Target};
pub use config::ClientConfig;
pub use config::address::Address;
pub use config::options::{ConnectionOptions, parse_duration, read_password, read_password_file};
pub use config::properties::Properties;
pub use config::visitors::{AnonymousConfig, VisitorLogin};
pub use error::{ClientError, ErrorKind, Result as ClientResult, Subject, check, check_in_group, only_entry};
pub use position::SeekPosition;
pub use sasl::ScramMechanism;
