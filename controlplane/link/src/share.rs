//! What the two processes tell each other about share groups (KIP-932). The data plane has the share partitions. The
//! control plane carries their calls to the share coordinator, and writes their dead letters.

use base::{LeaderEpoch, Offset, PartitionId};
use serde::{Deserialize, Serialize};

/// Calls, answers or partitions in one message. Core 0 handles a message in one turn of its loop.
pub const SHARE_ITEMS_MAX: usize = 64;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ShareToControlPlane {
    /// Each call gets one answer, unless the link is lost.
    Calls(Vec<ShareCall>),
    /// Answers `ShareToDataplane::ListEnds` for some of its partitions. Each partition gets its high watermark or one
    /// of Kafka's error codes.
    EndsListed { id: u64, ends: Vec<(PartitionId, Result<Offset, i16>)> },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ShareToDataplane {
    Answers(Vec<ShareAnswer>),
    /// Asks for the high watermarks of partitions that this node leads. The lag of a share group needs them.
    ListEnds {
        id: u64,
        partitions: Vec<PartitionId>,
    },
    /// The share coordinator no longer needs the records before this offset. There is no answer. Nothing is deleted if
    /// the partition has another leader epoch.
    Prune {
        partition: PartitionId,
        expected_epoch: LeaderEpoch,
        before: Offset,
    },
}

/// A request of one share partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareCall {
    /// Chosen by the data plane and unique in its run.
    pub id: u64,
    pub group: String,
    pub partition: PartitionId,
    pub leader_epoch: LeaderEpoch,
    pub task: ShareTask,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ShareTask {
    /// ReadShareGroupState. A share partition has one read or write under way at most.
    Read,
    /// WriteShareGroupState. `state` has only the batches that changed.
    Write { state: ShareState, delivery_complete_count: i32 },
    /// Writes dead letters (KIP-1191). The ranges ascend. A share partition has one such call under way at most.
    /// After `Done`, it archives the records. After `Failed`, it calls again.
    DeadLetters(Vec<DeadLetterRange>),
}

/// The stored state of a share partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareState {
    pub state_epoch: i32,
    /// `None` until the first write, unless an operator has set it.
    pub start: Option<Offset>,
    pub batches: Vec<ShareStateBatch>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareStateBatch {
    pub first: Offset,
    pub last: Offset,
    /// Kafka's number: 0 available, 2 acknowledged, 3 archiving, 4 archived.
    pub delivery_state: i8,
    pub delivery_count: i16,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeadLetterRange {
    pub first: Offset,
    pub last: Offset,
    pub delivery_count: i16,
    pub cause: DeadLetterCause,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeadLetterCause {
    Rejected,
    DeliveryLimit,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareAnswer {
    /// The id of the call.
    pub id: u64,
    pub result: ShareResult,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ShareResult {
    /// The answer to a read.
    State(ShareState),
    /// The write is committed. Or the dead letters are committed, or can never be written.
    Done,
    /// Kafka's error code. A write that failed may still be stored.
    Failed { error_code: i16, message: Option<String> },
}
