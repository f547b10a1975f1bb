//! `compare workloads`: keys, many partitions, compression and consumers that are behind, against Apache Kafka with its
//! defaults and against Pollux with each durability. `perf/WORKLOADS.md#workloads-against-kafka` has the method.

mod brokers;
mod catalog;
mod catching_up;
mod clients;
mod figures;
mod handshakes;
mod run;
mod table;

pub use run::WorkloadsArguments;
