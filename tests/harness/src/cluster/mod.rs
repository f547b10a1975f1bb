//! Clusters whose members run any release of Pollux or Apache Kafka.

mod drives;
mod guest;
mod member;
mod network;
mod nodes;
mod plan;

pub use drives::{DriveFault, DriveKind, Drives};
pub use member::{KILLED, Member};
pub use network::{Addressing, Link, Network, all_cuts};
pub use nodes::{Cluster, ClusterOptions, RECOVERY, VOTERS, describe_quorum_request, eventually};
pub use plan::{Listeners, NodePlan, Product, Quorum, Release, Roles};
