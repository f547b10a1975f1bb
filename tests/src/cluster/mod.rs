//! Runs clusters of real processes of Pollux and Apache Kafka through faults, and measures them. `bin/cluster.rs` has
//! the command line.

pub mod admin_tools;
mod as_broker;
pub mod backup;
pub mod changes;
pub(crate) mod command_line;
pub mod commands;
pub mod failover;
pub mod faults;
pub mod groups;
mod leaders;
mod load;
pub mod maintenance;
pub mod mixed;
mod replicas;
pub(crate) mod roles;
pub mod shapes;
pub mod share;
mod shared;
mod side_by_side;
pub mod throughput;
pub mod tier;
pub mod tier_replicas;
pub mod with_kafka;

pub use as_broker::for_conformance;
pub use harness::cluster::{Addressing, Cluster, ClusterOptions, DriveKind, NodePlan, Product, Quorum, Roles};
pub use shared::{Prepared, SharedCluster};
pub use side_by_side::SideBySide;
