//! The launcher of all system tests and measurements. It starts, stops and kills nodes and clusters of Pollux and
//! Apache Kafka, and provides the networks and stores around them.
//!
//! [`subject::Pollux`], [`reference::Kafka`] and [`cluster::Cluster`] configure nodes. Each running node is a
//! [`NodeProcess`], which fails the test after a panic, an unplanned restart or a bad exit status. tests/README.md says
//! how a test plans an end.
//!
//! The harness knows a node only by its processes, settings, log and listeners. It ends only what it has started.
#![forbid(unsafe_code)]

pub mod cluster;
mod error;
mod host;
mod node;
mod requests;
mod stores;
pub mod wait;

pub use error::{Fault, Result, Skip, succeeded};
pub use host::ports::free_ports;
pub use host::scratch::{scratch_folder, scratch_folder_in};
pub use host::{delayed_calls, java, kdc, network_namespace, process, usage, wiring};
pub use node::broker::{
    BaseSettings, BrokerOptions, BrokerProcess, NODE_PATIENCE, ProcessesToKill, TargetFault, common_settings,
};
pub use node::node_process::NodeProcess;
pub use node::verdict::{EXIT_DEVICE_LOST, EXIT_FAILURE, EXIT_TEMPORARY};
pub use node::{metric, reference, secured_run, subject};
pub use requests::{produce, topics};
pub use stores::{loop_disk, memory_disk, memory_file, nvme_target, seaweed, throttle, tier_directory};
