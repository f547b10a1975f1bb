//! The whole control plane without I/O: each event and the time go in, and messages, disk work and the next deadline
//! come out. `ControlPlane` composes the components of this crate with `quorum`, `controller` and `coordinators`.
//!
//! `daemon` calls it and connects it to the socket and the files. This crate knows neither sockets nor files nor
//! clocks.
//!
//! Invariants: a client's response leaves only when its records are committed and the data plane has applied them. A
//! partition never keeps its leader epoch over a restart of the data plane (controlplane/README.md rule 3). A group's
//! timer fires only after the requests that had arrived before (controlplane/README.md rule 15).
//!
//! Tests: next to each component, and `tests/` for the whole node with a disk in memory and a simulated data plane.
#![forbid(unsafe_code)]

mod broker;
mod broker_requests;
mod client_request;
mod config_changes;
mod control_plane;
mod coordination;
mod coordinator_topic;
mod dataplane_link;
mod effective_settings;
mod events;
mod features;
mod find_coordinator;
mod large_requests;
mod metadata_pipeline;
mod metadata_startup;
mod network;
mod pending_responses;
mod refusal_log;
mod registration_decision;
mod request_barrier;
mod run_record;
mod shutdown;
mod status;
mod stored_image;
mod stray_partitions;
mod topic_creation;
mod unserved_tail;

pub use broker::BrokerPhase;
pub use control_plane::ControlPlane;
pub use dataplane_link::LinkOffsets;
pub use events::{ControlPlaneEvent, ControlPlaneOptions, ControlPlaneOutputs, DiskWork, ExitReason, RUN_FILE};
pub use metadata_startup::{ControlPlaneStartError, InitialVoter, format_member_steps, format_steps};
pub use network::events::{NetworkEvent, NetworkWork, SocketId};
pub use status::ControlPlaneStatus;
pub use stored_image::stored_image;
