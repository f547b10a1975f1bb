//! A whole cluster under faults: several machines with both real planes, the network between them, and clients that
//! find their brokers as Kafka's do. tests/sim/README.md lists the faults and the checks.

mod checks;
mod clock;
pub(crate) mod fabric;
mod faults;
mod machine;
pub(crate) mod probe;
mod scenario;
pub(crate) mod security;
mod sockets;
mod transport;
mod world;

pub use crate::dns::host_name;
pub use checks::{BALLAST, LogMarks, TierTask, audit_replicas};
pub use clock::true_wall;
pub use fabric::{CONTROLLER_PORT, RETRANSMISSION_MAX, Weather};
pub use faults::{Fault, Faults, fault_names};
pub use machine::Machine;
pub use scenario::{CONTROLLER_LISTENER, ClusterScenario, Restart, node_ids};
pub use world::{Roster, World, index_of};

/// For tests that script a cluster. As unit tests, they would have the whole node compiled a second time.
pub mod cluster_parts {
    pub use super::fabric::{BROKER_PORT, Cut, Host};
    pub use super::scenario::ClusterScenario;
    pub use super::world::World;
}
