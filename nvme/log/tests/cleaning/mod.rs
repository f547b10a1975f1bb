//! The tests of the cleaner. `kafka.rs` compares it with Apache Kafka's cleaner. `simulation.rs` compares it with the
//! model of `model.rs` under faults and power cuts. `scheduling.rs` tests the choice of a log and the limits of a pass.

mod full_namespace;
pub mod harness;
mod history;
mod kafka;
mod kafka_log;
mod marker_kinds;
mod model;
mod modelled_node;
mod readers;
mod scheduling;
mod seeds;
mod simulation;
mod workload;
