//! Formats and starts the nodes of a cluster, and replaces their devices.

pub mod id_inquiry;
pub mod ignored_id;
pub mod initial_controller;
pub mod joining;
pub mod launcher;
mod local_nodes;
pub mod marks;
pub mod membership;
pub mod namespace_id;
pub mod replace_device;
pub mod unformatted;
