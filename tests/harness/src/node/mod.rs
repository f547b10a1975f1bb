//! A single node of Pollux or Apache Kafka.

pub mod broker;
pub(crate) mod log_dirs;
pub mod metric;
pub mod node_process;
mod overrides;
pub mod reference;
pub mod secured_run;
pub mod subject;
pub mod verdict;
