//! The clients of the single node, and their connections.

pub(crate) mod abusive_client;
pub(crate) mod admin;
pub(crate) mod caller;
pub(crate) mod client_network;
pub(crate) mod consumer;
pub(crate) mod context;
pub(crate) mod producer;
