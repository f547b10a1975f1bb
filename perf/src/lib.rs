//! Runs nodes of Apache Kafka and Pollux, sends them records with `pollux perf` or with Kafka's own tool, and measures
//! the CPU time and memory that they use.
//!
//! The executables in `src/bin` use this crate, and `tests` uses its loads. It knows a broker only by its process, its
//! settings and its listener, and sends the same records to both. Tests are beside the modules, and in `tests/`.
#![forbid(unsafe_code)]

pub mod awake_cores;
pub mod committed;
pub mod compare;
pub mod cpu_time;
pub mod direct_reader;
pub mod floor;
pub mod loads;
mod minimal_broker;
pub mod perf_report;
pub mod producer_test;
pub mod restarts;
pub mod unreading;
pub mod workloads;

pub use harness::{topics, usage as process};
pub use perf_tool::client;

/// The resident memory that all processes of an idle node may have, with the built-in settings and one data core.
pub const IDLE_MIB_MAX: u64 = 64;
