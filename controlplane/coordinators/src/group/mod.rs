//! The group coordinator: classic groups and committed offsets.

mod classic_group;
mod clean_up;
mod commit_offsets;
mod fetch_offsets;
mod group_state;
mod groups;
mod join;
mod leave;
mod list_groups;
mod member;
mod member_totals;
mod members_memory;
mod offsets;
mod operation;
mod rebalance;
mod records;
mod settings;
mod state_machine;
mod static_members;
mod sync;
mod transactional_offsets;

pub(crate) use clean_up::delete_topic;
pub(crate) use commit_offsets::{CommitRequest, commit_offsets, delete_offsets};
pub(crate) use fetch_offsets::{fetch_offsets, no_offset};
pub(crate) use groups::Groups;
pub(crate) use join::{JoinAttempt, join};
pub(crate) use leave::{heartbeat, leave};
pub(crate) use list_groups::{GroupFilter, delete_groups, describe_groups, list_groups};
pub use members_memory::MEMBERS_BYTES_MAX;
pub(crate) use members_memory::MembersMemory;
pub(crate) use operation::{GroupContext, GroupOutcome, join_error, sync_error};
pub(crate) use settings::GroupSettings;
pub(crate) use sync::sync;
pub(crate) use transactional_offsets::{TransactionalCommit, commit_transactional_offsets, end_transaction};
