//! The operations on share groups (KIP-932). Their members share partitions, so nobody has to revoke any.

pub(super) mod assignment;
pub(super) mod describe;
pub(super) mod heartbeat;
pub(super) mod partitions;
