//! Kafka's controller: turns requests, broker heartbeats and timers into metadata records and responses.
//!
//! `node` calls it, appends the records to the quorum's log, and sends each response once its records are committed.
//! The controller knows no sockets, files or voting, and gets time and random numbers as arguments. Invariant: its
//! state always equals a replay of the metadata log (controlplane/README.md rules 10 to 12).
//!
//! `requests` and `security` have one function per API. They read `ClusterState`, and `Controller` applies the records
//! that they return. Tests: in the modules, and in `tests/`, which compares responses and records with those of Kafka's
//! controller.
#![forbid(unsafe_code)]

mod broker_sessions;
mod cluster_state;
mod controller;
mod describe;
mod effective_settings;
mod error;
mod event_records;
mod first_records;
mod handover;
mod index;
mod indexed_image;
mod maintenance;
mod operator_rules;
mod options;
mod partition_change;
mod placement;
mod records;
mod replica_moves;
mod request_context;
mod requests;
mod schedule;
mod security;
mod state_history;
mod topic_names;

pub use controller::{Controller, ControllerOutcome, MetadataAppend};
pub use describe::ReadContext;
pub use effective_settings::{allows_unclean_election, effective_broker_settings, min_isr};
pub use error::ApiError;
pub use first_records::bootstrap_records;
pub use indexed_image::IndexedImage;
pub use options::{ControllerOptions, RECORDS_MAX, SWEEP_MAX};
pub use placement::Choices;
pub use request_context::RequestContext;
pub use requests::{CONTROLLER_APIS, error_response, refusal, timeout_response};
pub use security::acl_filter::is_malformed;
pub use security::requester::Requester;
pub use security::tokens::token_refusal;
