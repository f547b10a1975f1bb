//! Messages from the control plane to the data plane.

use crate::assignments::AssignmentsPart;
use crate::drives::MoveOrder;
use crate::isr::IsrAnswer;
use crate::repair::RepairOrder;
use crate::share::ShareToDataplane;
use crate::tier::TierCall;
use crate::topic_usage::UsageCursor;
use crate::transactions::MarkersMessage;
use crate::view::ViewPart;
use base::health::FailoverState;
use base::{CoreId, LeaderEpoch, NodeId, Offset, PartitionId, Uuid};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::time::Duration;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ToDataplane {
    Hello(ControlPlaneHello),
    /// Part of an image or delta of the partitions that this node stores.
    Assignments(Box<AssignmentsPart>),
    /// Part of the metadata that the data plane needs to answer clients: of a whole image, or of the changes to it.
    View(Box<ViewPart>),
    /// The response to a forwarded request, with its header. `None` closes the client's connection. A throttle time in
    /// the response to a mutation mutes the connection.
    Answer {
        id: u64,
        response: Option<Bytes>,
    },
    /// The next part of a response that is too large for one message. `Answer` brings the last part.
    AnswerPart {
        id: u64,
        bytes: Bytes,
    },
    /// Asks for the body that `ToControlPlane::ForwardLarge` has announced.
    SendBody {
        id: u64,
    },
    /// The forwarded request no longer uses credit. A group has taken it in, and the answer waits for other members.
    ReleaseCredit {
        id: u64,
    },
    /// The next part of an append that is too large for one message. `InternalAppend` brings the last part.
    InternalAppendPart {
        id: u64,
        bytes: Bytes,
    },
    InternalAppend(InternalAppendMessage),
    InternalRead(InternalReadMessage),
    /// A block of producer ids. The data plane gives them to idempotent producers.
    ProducerIds {
        first: i64,
        count: u32,
    },
    /// Refuse produce requests, make all records durable, and answer with `ToControlPlane::Stopped`.
    Stop,
    /// Core 0 answers with `ToControlPlane::Pong`, and begins a round of `Vitals`.
    Ping(u64),
    /// Read what clients have sent so far, forward their requests, and then answer with
    /// `ToControlPlane::SocketsDrained` and this number. A newer number replaces an unanswered one.
    DrainSockets(u64),
    /// Answers `ToControlPlane::VerifyTransaction` with one of Kafka's error codes for each partition, in their order.
    /// They are the codes of AddPartitionsToTxn. NONE means that the coordinator has stored the partition as a part of
    /// the transaction.
    TransactionVerified {
        id: u64,
        error_codes: Vec<i16>,
    },
    /// Answered by `ToControlPlane::MarkersWritten`.
    WriteMarkers(Box<MarkersMessage>),
    /// Answers proposals of `ToControlPlane::ProposeIsr`, at most `IMAGE_ITEMS_MAX` in one message.
    IsrAnswers(Vec<IsrAnswer>),
    /// The controller has accepted a heartbeat, and the broker is not fenced. A node without peers does not send this.
    SessionRenewed,
    /// The control plane has worked for so long on a forwarded request. That counts towards the client's quota. It comes
    /// before `Answer` and `ReleaseCredit`.
    RequestTime {
        id: u64,
        took: Duration,
    },
    Share(ShareToDataplane),
    /// Answered by `ToControlPlane::Usage`.
    ReadUsage {
        core: CoreId,
        from: UsageCursor,
    },
    /// The response to a forwarded request has these errors. The data plane counts them with those of its own
    /// responses, so that a restart of one process does not reset a part of a counter.
    CountErrors {
        api_key: i16,
        error_codes: Vec<i16>,
    },
    Tier(TierCall),
    /// At most `IMAGE_ITEMS_MAX` in one message.
    RepairOrders(Vec<RepairOrder>),
    /// At most `IMAGE_ITEMS_MAX` in one message.
    MoveOrders(Vec<MoveOrder>),
    /// Sent when it changes. A connection begins with the default.
    Failover(FailoverState),
    /// Each working drive raises its epoch to this broker epoch or beyond, and once more at a clean stop.
    RaiseDriveEpochs(u64),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ControlPlaneHello {
    pub protocol_version: u16,
    pub cluster_id: String,
    pub node_id: NodeId,
    /// The incarnation id under which this broker is registered.
    pub incarnation: Uuid,
}

/// A coordinator appends record batches to a partition of an internal topic.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct InternalAppendMessage {
    pub id: u64,
    pub partition: PartitionId,
    /// The append is refused if the partition has another leader epoch.
    pub expected_epoch: LeaderEpoch,
    pub batches: Bytes,
}

/// A coordinator loads a partition of an internal topic.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct InternalReadMessage {
    pub id: u64,
    pub partition: PartitionId,
    pub expected_epoch: LeaderEpoch,
    pub offset: Offset,
    pub bytes_max: u32,
}
