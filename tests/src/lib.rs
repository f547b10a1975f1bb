//! Tests a node from outside: starts, kills and compares nodes of Apache Kafka and Pollux.
//!
//! The executables in `src/bin` use this crate. It knows a broker only by its process, its settings and its listener.
//! What Apache Kafka answers in the same run is the expected result. A case that cannot run says so and is counted.
//! Only processes that were started here are killed, and every wait has a deadline. `../README.md` says which program
//! tests what.
#![forbid(unsafe_code)]

pub mod abuse;
pub mod applications;
pub mod cases;
#[cfg(test)]
mod ci_skips;
pub mod cluster;
pub mod commands;
mod compacted;
pub mod crash;
pub mod differential;
mod driver;
mod drives;
pub mod guest;
pub mod jvm;
pub mod outage;
pub mod raw;
pub mod raw_share;
pub mod recovery;
pub mod secured;
pub mod tools;
pub mod tools_edges;
mod tools_groups;
mod tools_transactions;
pub mod topics;
mod transactional;

pub use harness::{self as node, Fault, Result, metric, process, reference, subject, wait};
