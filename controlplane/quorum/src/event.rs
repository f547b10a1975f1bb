//! What goes into the quorum, and what comes out of it.

use crate::ids::SnapshotId;
use crate::message::{Destination, IncomingRequestId, QuorumRequest, Reply, RequestId};
use crate::records::CommittedBatch;
use crate::storage::disk::{DiskJob, DiskRead, Ticket};
use base::{LeaderEpoch, NodeId, Offset};
use bytes::Bytes;

/// Something that happened outside the quorum.
#[derive(Clone, Debug)]
pub enum QuorumEvent {
    /// A disk job has ended: all its steps are done, or one failed. The jobs of a lane end in the order in which they
    /// came.
    DiskDone { ticket: Ticket, result: Result<(), DiskFailed> },
    /// A read has ended. It returns fewer bytes than requested if the file ends before.
    ReadDone { ticket: Ticket, result: Result<Bytes, DiskFailed> },
    /// Another replica sent a request. The response has the same id in `QuorumOutputs::replies`, now or later.
    IncomingRequest { id: IncomingRequestId, request: QuorumRequest },
    /// Another replica answered a request of this one.
    Reply { id: RequestId, reply: Reply },
    /// A request of this replica will get no valid response, for example because the connection was lost.
    NoReply { id: RequestId },
    /// The node has signs that this leader is gone, and repeats the event while they last. A voter asks for pre-votes
    /// before its fetch timeout, and an observer asks the other voters for the next leader.
    LeaderSuspected { leader: NodeId },
    /// The disk hangs. A leader resigns, because it can append nothing.
    Resign,
    /// The node is shutting down. A leader resigns. `Quorum::is_stopped` says when the process may end.
    Stop,
}

/// The text of an I/O error.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct DiskFailed(pub String);

/// Why this node has to stop. If it went on, it could break a promise to other replicas.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum QuorumFault {
    #[error("writing or syncing the metadata log failed: {0}")]
    Disk(DiskFailed),
    #[error("the metadata log cannot be read: {0}")]
    Unreadable(String),
    #[error("the leader asks to cut the metadata log at {asked}, but it is committed up to {high_watermark}")]
    CutBelowWatermark { asked: Offset, high_watermark: Offset },
    #[error("the leader sent invalid data for the metadata log: {0}")]
    BadReplication(String),
}

/// News for the state machines that are built from the log: the controller, and the metadata image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Delivery {
    /// The batches of a snapshot follow, up to `SnapshotEnd`. They replace all earlier state.
    SnapshotBegin {
        id: SnapshotId,
    },
    SnapshotBatch(CommittedBatch),
    SnapshotEnd {
        id: SnapshotId,
    },
    /// The next committed batch. Offsets have no gap.
    Committed(CommittedBatch),
    Leadership(Leadership),
    /// The snapshot from `Quorum::finish_snapshot` is durable.
    SnapshotWritten {
        id: SnapshotId,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Leadership {
    /// This replica leads. All batches before `start`, where the epoch begins, have been delivered.
    Leader { epoch: LeaderEpoch, start: Offset },
    /// This replica no longer leads. Records that it appended may be lost, unless they have been delivered.
    Resigned { epoch: LeaderEpoch },
    /// Another replica leads, or the leader is not known.
    Follower { epoch: LeaderEpoch, leader: Option<NodeId> },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SentRequest {
    pub id: RequestId,
    pub to: Destination,
    pub request: QuorumRequest,
}

/// What the caller has to do.
#[derive(Clone, Debug, Default)]
pub struct QuorumOutputs {
    pub jobs: Vec<DiskJob>,
    pub reads: Vec<DiskRead>,
    pub requests: Vec<SentRequest>,
    pub replies: Vec<(IncomingRequestId, Reply)>,
    pub deliveries: Vec<Delivery>,
    /// Set at most once. There are no outputs after it.
    pub fault: Option<QuorumFault>,
}
