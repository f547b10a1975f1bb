//! Finds the brokers of a cluster, and keeps the connections to them.

pub(crate) mod admin;
pub(crate) mod background;
pub(crate) mod cluster;
pub(crate) mod group;
pub(crate) mod links;
pub(crate) mod routes;
