//! Starts, stops and kills nodes of Apache Kafka and Pollux for tests.
#![forbid(unsafe_code)]

mod broker;
mod error;
pub mod java;
pub mod memory_file;
pub mod metric;
pub mod network_namespace;
pub mod nvme_target;
pub mod process;
pub mod reference;
pub mod seaweed;
pub mod secured_run;
pub mod subject;
pub mod tier_directory;
pub mod usage;
pub mod wait;
pub mod wiring;

pub use broker::{
    BaseSettings, BrokerOptions, BrokerProcess, NODE_PATIENCE, ProcessesToKill, TargetFault, common_settings,
    free_ports, scratch_folder, scratch_folder_in, wait_until_ready,
};
pub use error::{Fault, Result, succeeded};
