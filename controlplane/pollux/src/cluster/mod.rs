//! Formats and starts the nodes of a cluster.

pub mod initial_controller;
pub mod initial_features;
pub mod joining;
pub mod launcher;
mod local_nodes;
pub mod marks;
pub mod membership;
pub mod unformatted;
