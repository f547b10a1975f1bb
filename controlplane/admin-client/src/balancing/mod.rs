//! Moves replicas between brokers, and between their drives. The crate `balancer` decides, and this module talks to the cluster.

pub(crate) mod cordons;
pub(crate) mod drives;
pub(crate) mod execution;
mod log_dirs;
mod newest;
mod observation;
mod stored;
pub(crate) mod survey;
