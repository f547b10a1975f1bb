//! The launcher of all system tests and measurements. It starts, stops and kills nodes and clusters of Pollux and
//! Apache Kafka, and provides the networks and stores around them.
//!
//! It knows a node only by its processes, its settings, its log and its listeners. It ends only processes that it has
//! started, and every wait has a deadline.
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
pub use host::{java, network_namespace, process, usage, wiring};
pub use node::broker::{
    BaseSettings, BrokerOptions, BrokerProcess, NODE_PATIENCE, ProcessesToKill, TargetFault, common_settings,
    wait_until_ready,
};
pub use node::{metric, reference, secured_run, subject};
pub use requests::topics;
pub use stores::{memory_file, nvme_target, seaweed, tier_directory};
