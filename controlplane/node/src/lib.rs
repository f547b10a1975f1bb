//! The whole control plane without I/O: each event and the time go in, and messages, disk work, jobs and the next
//! deadline come out. `ControlPlane` composes the components of this crate with `quorum`, `controller` and
//! `coordinators`.
//!
//! `daemon` calls it and connects it to the sockets and the files. This crate knows neither sockets nor files nor
//! clocks.
//!
//! Invariants: a client's response leaves only when its records are committed and the data plane has applied them. A
//! partition never keeps its leader epoch over a restart of the data plane (controlplane/README.md rule 3). A group's
//! timer fires only after the requests that had arrived before (controlplane/README.md rule 15).
//!
//! Tests: next to each component, and `tests/` for the whole node with a disk in memory and a simulated data plane.
#![forbid(unsafe_code)]

mod admin;
mod balancing;
mod broker;
mod client_telemetry;
mod control_plane;
mod coordination;
mod dataplane;
mod dead_letters;
mod drives;
mod events;
mod health;
mod inquiries;
mod jobs;
mod joining;
mod metadata;
mod network;
mod observation;
mod recovery;
mod security;
mod shutdown;
mod status;
mod surroundings;
mod tier;

pub use admin::config_changes::StoreCheck;
pub use broker::custody::RepairStatistics;
pub use broker::life_cycle::BrokerPhase;
pub use broker::run_record::{kept_strays, run_file_for_new_quorum, run_file_without_strays};
pub use control_plane::ControlPlane;
pub use coordinators::{GroupStatistics, LagReport, LoadTimes, TransactionStatistics};
pub use dataplane::link_end::LinkOffsets;
pub use dead_letters::DeadLetterStatistics;
pub use drives::DriveStatus;
pub use events::{ControlPlaneEvent, ControlPlaneOptions, ControlPlaneOutputs, DiskWork, ExitReason, RUN_FILE};
pub use health::readiness::Unready;
pub use health::{DATAPLANE_HANG_MAX, HealthStatus};
pub use image::MetadataImage;
pub use image::cluster::DIRECTORY_REFILLING;
pub use image::{Credentials, TopicsImage};
pub use jobs::{ControlPlaneJob, ControlPlaneJobResult, JobPool};
pub use metadata::initial::{InitialFeatures, InitialMetadata, InitialUser};
pub use metadata::start_error::ControlPlaneStartError;
pub use metadata::startup::{InitialVoter, format_member_steps, format_steps};
pub use metadata::stored_image::stored_image;
pub use network::events::{ControllerAnswer, NetworkEvent, NetworkWork, PeerKind, SocketId};
pub use observation::ControlPlaneView;
pub use recovery::plan::{LoweredMinIsr, PartitionAtRisk, PartitionFate, RecoveryPlan};
pub use recovery::surviving_log::{LogSummary, SurvivingLog};
pub use recovery::ticket::RecoveryTicket;
pub use recovery::{RecoveryRefusal, RecoveryRequest, recover_quorum};
pub use status::ControlPlaneStatus;
pub use telemetry::TelemetrySnapshot;
pub use tier_manager::{TierCounters, TierEvent, TierStatus, TopicTierStatus};
