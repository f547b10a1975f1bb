//! Runs clusters of real processes of Pollux and Apache Kafka through faults, and measures them. `bin/cluster.rs` has
//! the command line.

pub mod admin_tools;
mod as_broker;
pub mod changes;
mod command_line;
pub mod commands;
pub mod failover;
pub mod faults;
pub mod groups;
mod leaders;
mod load;
pub mod mixed;
pub(crate) mod roles;
pub mod share;
mod side_by_side;
pub mod throughput;
pub mod tier;
pub mod tier_replicas;

pub use as_broker::for_conformance;
use harness::cluster::{self as member, self as network, self as nodes};
pub use member::Product;
pub use network::Addressing;
pub use nodes::{Cluster, ClusterOptions, NodePlan, Quorum, Roles};
pub use side_by_side::SideBySide;
