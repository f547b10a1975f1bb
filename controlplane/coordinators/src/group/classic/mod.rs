//! The operations on classic groups, whose leader assigns the partitions.

pub(super) mod join;
pub(super) mod leave;
pub(super) mod rebalance;
pub(super) mod static_members;
pub(super) mod sync;
