//! Moves replicas between brokers. The crate `balancer` decides, and this module talks to the cluster.

pub(crate) mod execution;
mod newest;
mod observation;
mod stored;
pub(crate) mod survey;
