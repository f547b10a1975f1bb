//! The rules of a cluster. `Observer` checks the nodes from inside, after each of their turns. The workloads check what
//! the clients are told. `audit_replicas` reads the devices at the end.

mod audit;
mod copies;
pub mod early_steps;
mod metadata;
mod observer;
mod refills;
mod replicas;

pub use audit::audit_replicas;
pub use copies::TierTask;
pub use metadata::{BALLAST, CommittedMetadata};
pub use observer::{Moment, Observer};
pub use replicas::LogMarks;
