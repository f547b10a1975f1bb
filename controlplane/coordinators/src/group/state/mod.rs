//! The state of the groups of a shard, and the records that store it. Nothing here sets a timer or answers a client.

pub(super) mod any_group;
pub(super) mod classic_group;
pub(super) mod group_state;
pub(super) mod groups;
pub(super) mod member;
mod member_totals;
pub(super) mod members_memory;
pub(super) mod modern;
pub(super) mod offsets;
pub(super) mod records;
pub(super) mod waiting;
