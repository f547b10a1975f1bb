//! The cluster's metadata as clients see it: brokers, topics, leaders, settings and features, and the core of each
//! partition. It also has the ACLs, credentials and quotas.
//!
//! Core 0 makes each new `View` from messages of the control plane, and sends it to all cores. A view never changes,
//! and sessions answer from it. This crate knows neither sockets nor the log. Invariant: a view has all changes up to
//! its metadata offset, and this offset never falls. Tests: beside the code.
#![forbid(unsafe_code)]

mod builder;
mod deleted_topics;
mod partition_list;
mod save_schedule;
mod saved;
mod security;
mod snapshot;
mod view_updater;

pub use builder::{MetadataError, ViewBuilder};
pub use saved::{SavedViewError, decode_view, encode_view};
pub use snapshot::{Topic, View};
pub use view_updater::{AssignmentSetId, ViewUpdate, ViewUpdateResult, ViewUpdater};
