//! What the control plane is started with, the events that it handles, and what it returns for each.

use crate::jobs::{ControlPlaneJob, ControlPlaneJobResult};
use crate::network::events::{ControllerAnswer, NetworkEvent, NetworkWork};
use base::NodeId;
use bytes::Bytes;
use inquiry::{Inquiry, LogLevels};
use link::{ToControlPlane, ToDataplane};
use settings::BrokerSettings;
use tier_link::ControlToTier;
use tier_manager::TierEvent;
use wire::{ApiKey, ErrorSet, UnknownTags};

/// The file that `DiskWork::StoreRun` replaces. It is in the same directory as `meta.properties`.
pub const RUN_FILE: &str = "dataplane-run";

#[derive(Clone, Debug)]
pub struct ControlPlaneOptions {
    pub node: NodeId,
    /// The settings from the configuration file, without those that are stored in the cluster.
    pub settings: BrokerSettings,
}

#[derive(Clone, Debug)]
pub enum ControlPlaneEvent {
    /// A message from the data plane. Its `Hello` opens a connection.
    Message(ToControlPlane),
    /// The connection to the data plane is closed.
    LinkLost,
    /// The quorum's disk work is done.
    Quorum(quorum::QuorumEvent),
    /// The result of `DiskWork::StoreRun`.
    RunStored(Result<(), String>),
    /// Something has happened on a connection with another node.
    Network(NetworkEvent),
    /// Something has happened on the connection to the tier process.
    Tier(TierEvent),
    /// The result of one of `ControlPlaneOutputs::jobs`.
    JobDone(ControlPlaneJobResult),
    /// Begins to measure the lag of all groups, for `ControlPlane::lag_report`.
    MeasureLag { series_max: usize },
    /// The encoded answer to one of `ControlPlaneOutputs::inquiries`.
    InquiryAnswered { id: u64, answer: UnknownTags },
    /// Stop cleanly. `ControlPlaneOutputs::exit` is set when this is done.
    Stop,
    /// A deadline has passed.
    Time,
}

/// Jobs and `StoreRun` are done one after another in the order of the outputs. Reads may overtake them. An event
/// reports each result.
#[derive(Clone, Debug)]
pub enum DiskWork {
    Job(quorum::DiskJob),
    Read(quorum::DiskRead),
    /// Replace `RUN_FILE` with these bytes.
    StoreRun(Bytes),
}

/// Why the control plane ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ExitReason {
    Stopped,
    /// An error after which it could no longer keep its guarantees. The text describes the error.
    Fault(String),
    /// The node must not serve in this cluster, also after a restart. The text says what the operator has to do.
    Refused(String),
}

#[derive(Clone, Debug, Default)]
pub struct ControlPlaneOutputs {
    pub messages: Vec<ToDataplane>,
    pub disk: Vec<DiskWork>,
    pub network: Vec<NetworkWork>,
    /// For the tier process. It is empty from `TierEvent::Lost` to the next `TierEvent::Connected`.
    pub tier: Vec<ControlToTier>,
    /// Computations to run beside the event loop. They may end in any order.
    pub jobs: Vec<ControlPlaneJob>,
    /// For the metrics: the errors of each response in `messages` that has some.
    pub errors: Vec<(ApiKey, ErrorSet)>,
    /// For the metrics: the responses in `network`.
    pub controller_answers: Vec<ControllerAnswer>,
    /// Each needs a `ControlPlaneEvent::InquiryAnswered` with its id. The rights are checked.
    pub inquiries: Vec<(u64, Inquiry)>,
    /// All processes of the node have to use these from now on.
    pub log_levels: Option<LogLevels>,
    /// Send `messages`, and then close the connection to the data plane for this reason.
    pub disconnect: Option<String>,
    /// The control plane has ended and ignores further events.
    pub exit: Option<ExitReason>,
}
