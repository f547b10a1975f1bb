//! A whole cluster under faults: several machines with both real planes, the network between them, and clients that
//! find their brokers as Kafka's do. tests/sim/README.md lists the faults and the checks.

mod checks;
mod clock;
mod cuts;
pub(crate) mod fabric;
mod faults;
mod host;
mod machine;
pub(crate) mod probe;
pub(crate) mod rack;
mod scenario;
pub(crate) mod security;
mod sockets;
mod transport;
mod world;

pub use crate::dns::host_name;
pub use checks::early_steps::{EARLY_SHRINKS, early_step_names};
pub use checks::{BALLAST, LogMarks, TierTask, audit_replicas};
pub use clock::true_wall;
pub use cuts::Cut;
pub use fabric::{CONTROLLER_PORT, RETRANSMISSION_MAX, Weather};
pub use faults::{Fault, Faults, fault_names};
pub use machine::Machine;
pub use scenario::{CONTROLLER_LISTENER, ClusterScenario, Restart, node_ids};
pub(crate) use sockets::take_frame;
pub use world::{Roster, World, index_of};
