//! How a leader changes the in-sync replicas of its partitions: Kafka's AlterPartition (KIP-497, KIP-903).

use base::{BrokerEpoch, LeaderEpoch, NodeId, PartitionEpoch, PartitionId};
use serde::{Deserialize, Serialize};

/// The ISR that a leader wants. It also says that the leader has recovered from an unclean election.
///
/// The control plane repeats a proposal until the controller answers it, or until a later proposal for the partition
/// replaces it. The control plane forgets its proposals when the link is lost.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IsrProposal {
    pub partition: PartitionId,
    pub leader_epoch: LeaderEpoch,
    /// The state that the proposal changes.
    pub partition_epoch: PartitionEpoch,
    pub members: Vec<IsrMember>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IsrMember {
    pub node: NodeId,
    /// From the member's last Fetch. `None` if it is unknown. The control plane fills in the leader's own epoch.
    pub broker_epoch: Option<BrokerEpoch>,
}

/// The controller's answer. Partition and epochs are those of the proposal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IsrAnswer {
    pub partition: PartitionId,
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: PartitionEpoch,
    pub outcome: IsrOutcome,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IsrOutcome {
    /// The metadata log has this state.
    Committed { partition_epoch: PartitionEpoch, isr: Vec<NodeId> },
    /// Kafka's error code for the partition. With INVALID_UPDATE_VERSION or FENCED_LEADER_EPOCH, an earlier attempt may
    /// have succeeded: only the next assignment tells.
    Refused { error_code: i16 },
}
