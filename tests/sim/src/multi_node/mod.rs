//! A whole cluster under faults: several machines with both real planes, the network between them, and clients that
//! find their brokers as Kafka's do. CLUSTER.md lists the faults and the checks.

mod campaign;
mod checks;
mod clock;
pub(crate) mod fabric;
mod faults;
mod machine;
pub(crate) mod probe;
mod scenario;
pub(crate) mod security;
mod simulation;
mod sockets;
mod transport;
mod world;

pub use crate::dns::host_name;
pub use campaign::ClusterCampaign;
pub use checks::{DOOMED, FLEETING, Log, LogMarks, SharedLedger, TierTask, Topic};
pub use clock::true_wall;
pub use fabric::{CONTROLLER_PORT, Host};
pub use faults::{Faults, fault_names};
pub use machine::Machine;
pub use scenario::{CONTROLLER_LISTENER, ClusterScenario, directory_of, node_ids};
pub use simulation::{ClusterOutcome, audit_cluster, end_workload, run_cluster_seed, run_world, set_up_cluster};
pub use workloads::Shared;
pub use world::{World, index_of};

/// For tests that script a cluster. As unit tests, they would have the whole node compiled a second time.
pub mod cluster_parts {
    pub use super::fabric::{BROKER_PORT, Cut, Host};
    pub use super::scenario::ClusterScenario;
    pub use super::world::World;
}
