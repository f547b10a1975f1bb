//! The group coordinator: classic groups, consumer groups, streams groups, and their committed offsets.
//!
//! `state` has the data. `classic`, `consumer` and `streams` have the operations of each kind, and `modern` what the
//! last two share. The files in this folder serve all kinds.

mod classic;
mod classic_requests;
mod clean_up;
mod commit_offsets;
mod consumer;
mod events;
mod fetch_offsets;
mod list_groups;
mod modern;
mod operation;
mod restore;
mod settings;
mod state;
mod state_machine;
mod streams;
mod transactional_offsets;

pub(crate) use classic::join::JoinAttempt;
pub(crate) use classic_requests::{heartbeat, join, leave, sync};
pub(crate) use clean_up::delete_topic;
pub(crate) use commit_offsets::{CommitRequest, commit_offsets, delete_offsets};
pub(crate) use consumer::describe::describe_consumer_group;
pub(crate) use consumer::heartbeat::{check_consumer_heartbeat, consumer_heartbeat};
pub(crate) use events::on_job_done;
pub(crate) use fetch_offsets::{fetch_offsets, no_offset};
pub(crate) use list_groups::{GroupFilter, count_groups, delete_groups, describe_groups, list_groups};
pub(crate) use modern::refusal::Refusal;
pub(crate) use operation::{GroupContext, GroupOutcome, Sender, join_error, sync_error};
pub(crate) use settings::GroupSettings;
pub(crate) use state::groups::Groups;
pub use state::members_memory::MEMBERS_BYTES_MAX;
pub(crate) use state::members_memory::MembersMemory;
pub(crate) use streams::describe::describe_streams_group;
pub(crate) use streams::heartbeat::streams_heartbeat;
pub(crate) use streams::request::check_streams_heartbeat;
pub(crate) use transactional_offsets::{TransactionalCommit, commit_transactional_offsets, end_transaction};
