//! Formats and starts the nodes of a cluster.

pub mod launcher;
pub mod local_nodes;
pub mod membership;
