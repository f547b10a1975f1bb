//! The drives of a node (controlplane/pollux/docs/drives.md).
//!
//! A node whose only drive is its data directory has the files of `device` and `namespace_id`. Every other node has a
//! `DriveList`. Invariants: the list has a drive before any record is stored on it, and only a drive that the list calls
//! new is formatted without a command of the operator.

pub mod commands;
pub mod configured;
pub mod creation;
pub mod for_tools;
pub mod list;
pub mod namespace_id;
pub mod preconditions;
pub mod survey;
