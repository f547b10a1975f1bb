//! A whole cluster under faults: several machines with both real planes, the network between them, and clients that
//! find their brokers as Kafka's do. CLUSTER.md lists the faults and the checks.

#[cfg(test)]
mod acknowledgement_tests;
mod campaign;
mod checks;
mod clients;
mod clock;
mod fabric;
mod faults;
mod machine;
mod scenario;
mod simulation;
mod sockets;
mod world;

pub use campaign::ClusterCampaign;
pub use simulation::{ClusterOutcome, run_cluster_seed};
