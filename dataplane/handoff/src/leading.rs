//! What cores tell each other about the followers of partitions that this node leads (dataplane/REPLICATION.md).

use base::health::FailoverState;
use base::{BrokerEpoch, CoreId, LeaderEpoch, Monotonic, NodeId, Offset, PartitionEpoch, PartitionId};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The fetch session of a follower: the core of its connection, and its slot there (a `base::SlotToken`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FollowerSessionId {
    pub core: CoreId,
    pub slot: u64,
}

/// One request of such a session. Later requests compare as greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FollowerRound {
    pub began: Monotonic,
    pub session: FollowerSessionId,
}

/// What a follower's Fetch says beyond that of a consumer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FollowerFetch {
    /// `None` before Fetch version 15 (KIP-903).
    pub broker_epoch: Option<BrokerEpoch>,
    /// How long the request may wait. The follower sends no other one meanwhile.
    pub max_wait: Duration,
    /// If set, a partition without records for the follower tells the session of its next change.
    pub round: Option<FollowerRound>,
}

/// The offsets that a Fetch response has for each partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeaderOffsets {
    pub high_watermark: Offset,
    pub last_stable_offset: Offset,
    pub log_start: Offset,
}

/// What has happened to a partition that a follower's session watches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FollowerNews {
    /// The session has to ask for the partition again, for example because it has new records. This ends the watch.
    AskAgain,
    Offsets(LeaderOffsets),
}

/// The in-sync replicas that a leader asks the controller for (AlterPartition, KIP-497).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProposedIsr {
    pub partition: PartitionId,
    pub leader_epoch: LeaderEpoch,
    /// The state that the proposal changes.
    pub partition_epoch: PartitionEpoch,
    /// Each with the broker epoch of its last Fetch, if that is known.
    pub members: Vec<(NodeId, Option<BrokerEpoch>)>,
}

/// The controller's answer to the proposal with these epochs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IsrDecision {
    pub partition: PartitionId,
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: PartitionEpoch,
    pub verdict: IsrVerdict,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum IsrVerdict {
    Committed {
        partition_epoch: PartitionEpoch,
        isr: Vec<NodeId>,
    },
    /// The partition has not changed.
    Refused,
    /// The partition has changed, perhaps by an earlier attempt of this proposal. The next assignment tells how.
    Superseded,
    /// The proposal may or may not be committed, and has to be sent again.
    Unknown,
}

/// A registered broker, as the metadata describes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BrokerStanding {
    pub node: NodeId,
    pub epoch: BrokerEpoch,
    pub is_fenced: bool,
    /// The broker is in controlled shutdown.
    pub is_stopping: bool,
}

/// When a broker has fetched last, on any core of this node. All cores share it, so that a Fetch needs no message to
/// each of them. Both times only rise, and 0 stands for none.
#[derive(Debug, Default)]
pub struct FetchTimes {
    last: AtomicU64,
    due: AtomicU64,
}

impl FetchTimes {
    /// A Fetch has arrived `now`, and the next one should come by `due`.
    pub fn note(&self, now: Monotonic, due: Monotonic) {
        self.last.fetch_max(now.0 + 1, Ordering::Relaxed);
        self.due.fetch_max(due.0 + 1, Ordering::Relaxed);
    }

    pub fn last(&self) -> Option<Monotonic> {
        self.last.load(Ordering::Relaxed).checked_sub(1).map(Monotonic)
    }

    pub fn due(&self) -> Option<Monotonic> {
        self.due.load(Ordering::Relaxed).checked_sub(1).map(Monotonic)
    }
}

/// From core 0 to the partitions of a core.
#[derive(Clone, Debug)]
pub enum ClusterNews {
    /// All brokers, whenever one of them changes.
    Brokers(Arc<[(BrokerStanding, Arc<FetchTimes>)]>),
    /// A control plane has connected, and knows no earlier proposal. Links are numbered from 1.
    LinkUp(u64),
    /// The controller has accepted a heartbeat. A node without a cluster never gets this.
    SessionRenewed,
    IsrDecisions(Vec<IsrDecision>),
    Failover(Arc<FailoverState>),
}
