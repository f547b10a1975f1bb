//! The operations on streams groups (KIP-1071). Their members run the tasks of one topology.

pub(super) mod assignment;
pub(super) mod describe;
pub(super) mod heartbeat;
pub(super) mod request;
pub(super) mod response;
