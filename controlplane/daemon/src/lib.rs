//! The control plane's process around `node`. One thread has the sockets, timers and signals, another the files.
//! Further threads run the coordinators' jobs. The process also answers HTTP requests for metrics and readiness.
//!
//! `pollux` calls `format_control_plane` and `run_control_plane`. This crate does not know what messages and records
//! mean, and knows nothing of the data plane but its socket and its counters. Invariants: disk work is done in the
//! order of the requests. A message of one connection is never answered on another. Tests: next to the code, and
//! `tests/`, which runs the process with real sockets and files.
#![forbid(unsafe_code)]

mod certificates;
mod clock;
mod directory;
mod disk_thread;
mod error;
mod http;
mod inquiries;
mod job_threads;
mod joined_mark;
mod link_client;
mod metrics;
mod network;
mod process;
mod prometheus;
mod reading_mark;
mod recovery;
mod tier_client;

pub use directory::{
    AssignedReplica, LoggedTopics, assigned_replicas, formatted_ids, formatted_node, is_sole_voter, logged_topics,
    may_have_several_drives, registered_hosts, reserved_bytes,
};
pub use disk_thread::{forget_run, has_run, run_file};
pub use error::DaemonError;
pub use http::metrics_server::MetricsListener;
pub use http::proxy::MetricsProxy;
pub use http::tool_metrics::serve_tool_metrics;
pub use inquiries::LogAccess;
pub use joined_mark::{was_joined, write_joined_mark};
pub use node::DATAPLANE_HANG_MAX;
pub use node::{
    InitialFeatures, InitialMetadata, InitialUser, InitialVoter, LogSummary, LoweredMinIsr, PartitionAtRisk,
    PartitionFate, RecoveryPlan, RecoveryRequest, RecoveryTicket, SurvivingLog,
};
pub use process::{
    DaemonOptions, LoopReport, check_control_plane, format_cluster_member, format_control_plane, run_control_plane,
};
pub use reading_mark::{has_reading_mark, write_reading_mark};
pub use recovery::exchange::has_unfinished_recovery;
pub use recovery::{
    NewQuorumFiles, StoppedMetadata, awaits_recovered_metadata, former_cluster_ids, read_surviving_log,
};
