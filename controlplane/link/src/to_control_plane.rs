//! Messages from the data plane to the control plane.

use crate::Vitals;
use crate::drives::{Drive, DriveState, MoveReport};
use crate::isr::IsrProposal;
use crate::repair::ReplicaReport;
use crate::share::ShareToControlPlane;
use crate::tier::TierToControlPlane;
use crate::topic_usage::UsagePage;
use crate::transactions::VerificationMessage;
use base::{ConnectionId, LeaderEpoch, ListenerId, NodeId, Offset, PartitionId, Uuid};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ToControlPlane {
    Hello(Box<DataplaneHello>),
    /// The partitions that the data plane stores, at most `IMAGE_ITEMS_MAX` in one message.
    StoredPartitions {
        partitions: Vec<StoredPartition>,
        last: bool,
    },
    /// A client's request that the control plane has to answer.
    Forward(Box<ForwardedRequest>),
    /// Announces a request whose body is too large for one message. The body in `request` is empty. Its `body_bytes`
    /// bytes follow as `BodyPart` when `ToDataplane::SendBody` asks for them.
    ForwardLarge {
        request: Box<ForwardedRequest>,
        body_bytes: u32,
    },
    /// The next part of a large request's body. The request is complete when all its bytes have come.
    BodyPart {
        id: u64,
        bytes: Bytes,
    },
    /// The body will not come, because the client has closed its connection.
    BodyCancelled {
        id: u64,
    },
    /// A client's connection is closed. Answers to it are dropped. Its group members stay until their session timeouts.
    ConnectionClosed(ConnectionId),
    /// A client's Metadata request named topics that do not exist and may be created on use. The data plane has
    /// checked that the client may create them.
    AutoCreateTopics {
        topics: Vec<String>,
        principal: String,
        token_authenticated: bool,
        client_host: String,
        client_id: Option<String>,
    },
    /// Assignments up to this metadata offset are in force on every core. The journal has them before any later append.
    /// A power cut before the next commit may lose the creation of an empty partition. The next image creates it again.
    AssignmentsApplied {
        metadata_offset: i64,
    },
    /// Clients now see the view up to this metadata offset.
    ViewApplied {
        metadata_offset: i64,
    },
    InternalAppended {
        id: u64,
        result: Result<Offset, InternalAppendRefusal>,
    },
    /// The next part of a slice that is too large for one message. `InternalRead` brings the last part.
    InternalReadPart {
        id: u64,
        bytes: Bytes,
    },
    InternalRead {
        id: u64,
        result: Result<InternalSliceMessage, InternalReadRefusal>,
    },
    /// The data plane has few producer ids left.
    RequestProducerIds,
    /// Leaders ask the controller to change their in-sync replicas. Answered by `ToDataplane::IsrAnswers`.
    ProposeIsr(Vec<IsrProposal>),
    /// A drive has failed, and its partitions are offline.
    DirectoryFailed {
        directory: Uuid,
        reason: String,
    },
    /// Answer to `ToDataplane::Stop`: all records are durable.
    Stopped,
    /// Answer to `ToDataplane::Ping`, with the number of the ping.
    Pong(u64),
    /// Answer to `ToDataplane::DrainSockets`, with its number. The data plane has forwarded all requests that had
    /// arrived when it was asked, as far as it had credit and memory.
    SocketsDrained(u64),
    /// Answered by `ToDataplane::TransactionVerified`.
    VerifyTransaction(Box<VerificationMessage>),
    /// Answers `ToDataplane::WriteMarkers` for some of its partitions. Each partition gets exactly one of Kafka's error
    /// codes. NONE means that its marker is below the high watermark.
    MarkersWritten {
        id: u64,
        error_codes: Vec<(PartitionId, i16)>,
    },
    Share(ShareToControlPlane),
    /// Answer to `ToDataplane::ReadUsage`.
    Usage(Box<UsagePage>),
    Tier(TierToControlPlane),
    /// At most `IMAGE_ITEMS_MAX` in one message. They concern the copies on one drive.
    ReplicaReports {
        directory: Uuid,
        reports: Vec<ReplicaReport>,
    },
    MoveEnded(Box<MoveReport>),
    /// Sent when they change. A connection begins with the default.
    Vitals(Box<Vitals>),
    /// The new epoch of this drive is durable.
    DriveEpochRaised {
        directory: Uuid,
        epoch: u64,
    },
}

/// The data plane's first message on every connection.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DataplaneHello {
    pub protocol_version: u16,
    pub software_version: String,
    pub cluster_id: String,
    pub node_id: NodeId,
    /// In the order of their `DriveIndex`.
    pub drives: Vec<Drive>,
    /// A random id of this run of the data plane. Each run leads its partitions under new leader epochs.
    pub run_id: Uuid,
    /// The kernel's boot id of the host.
    pub boot_id: String,
    /// The last run ended with a clean stop.
    pub clean_stop: bool,
    /// Recovery found damage, so acknowledged records of the last run may be lost.
    pub damaged: bool,
    /// `durability = "cache"`: a power cut may lose acknowledged records.
    pub durability_cache: bool,
    /// The metadata offset of the assignments that this run has applied.
    pub assignments_offset: Option<i64>,
    /// The metadata offset of the view, or the one that created the newest stored partition if that is later.
    pub view_offset: Option<i64>,
    /// The listeners with the port numbers that the kernel has given them.
    pub listeners: Vec<BoundListener>,
    /// Producer ids that are left. A restarted control plane then allocates no more than needed.
    pub producer_ids_in_hand: u32,
    pub cores: u16,
}

impl DataplaneHello {
    pub fn has_drive(&self, id: Uuid) -> bool {
        self.drives.iter().any(|drive| drive.id == id)
    }

    pub fn working_drives(&self) -> impl Iterator<Item = Uuid> {
        self.drives.iter().filter(|drive| drive.state == DriveState::Working).map(|drive| drive.id)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BoundListener {
    pub id: ListenerId,
    pub name: String,
    /// The host and port that clients get from Metadata.
    pub advertised_host: String,
    pub advertised_port: u16,
    /// Kafka's number of the security protocol (0 PLAINTEXT, 1 SSL, 2 SASL_PLAINTEXT, 3 SASL_SSL).
    pub security_protocol: i16,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StoredPartition {
    pub partition: PartitionId,
    pub directory: Uuid,
    /// This run has had an assignment for this copy. A node with several drives may store further copies.
    pub is_served: bool,
    pub created_at: i64,
    pub leader_epoch: Option<LeaderEpoch>,
    pub log_start: Offset,
    pub end: Offset,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ForwardedRequest {
    /// Chosen by the data plane and unique in its run. The answer has the same id.
    pub id: u64,
    pub connection: ConnectionId,
    pub listener: ListenerId,
    pub listener_name: String,
    pub principal: String,
    /// The client has logged in with a delegation token.
    pub token_authenticated: bool,
    pub client_host: String,
    /// `None` for a process of this host that connected to a path.
    pub client_port: Option<u16>,
    pub api_key: i16,
    pub api_version: i16,
    pub correlation_id: i32,
    pub client_id: Option<String>,
    /// From the client's ApiVersions request (KIP-511).
    pub client_software_name: String,
    pub client_software_version: String,
    /// The request without its header.
    pub body: Bytes,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum InternalAppendRefusal {
    /// The records were not appended and will not be. The message is for the log.
    Refused { error_code: i16, message: String },
    /// The node leads the partition under another epoch, or not at all. The records were not appended.
    OtherEpoch { current: Option<LeaderEpoch> },
    /// The records may or may not be in the log.
    Unknown,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum InternalReadRefusal {
    OtherEpoch { current: Option<LeaderEpoch> },
    OutOfRange { log_start: Offset },
    Failed { message: String },
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct InternalSliceMessage {
    /// Whole record batches.
    pub batches: Bytes,
    pub log_start: Offset,
    /// The coordinator has loaded the partition when it has read up to this offset.
    pub high_watermark: Offset,
    /// Where the next read continues.
    pub next: Offset,
}
