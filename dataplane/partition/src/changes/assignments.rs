//! The assignments of this node: which partitions it has, in which role and with which settings.

use base::{LeaderEpoch, NodeId, Offset, PartitionEpoch, PartitionId};

/// A partition that this node has a replica of, as the metadata log describes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaAssignment {
    pub partition: PartitionId,
    pub topic_name: String,
    /// Metadata offset of the record that created the partition. A removal is valid only if its own offset is higher.
    pub created_at: i64,
    pub leader: Option<NodeId>,
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: PartitionEpoch,
    pub replicas: Vec<NodeId>,
    pub isr: Vec<NodeId>,
    /// The leader was elected from outside the ISR, and has not yet reported its recovery (KIP-704).
    pub recovering: bool,
    /// Settings that the topic sets itself, by Kafka's names. The broker's settings apply to all others.
    pub config: Vec<(String, String)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaRemoval {
    pub partition: PartitionId,
    /// Metadata offset of the record that removed the partition.
    pub removed_at: i64,
}

/// Why an assignment or a removal was not applied, or only in part.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AssignmentError {
    /// A newer assignment of the partition was applied before.
    Old,
    /// The partition was created after the removal.
    CreatedLater,
    /// The namespace has stopped.
    Stopped,
    /// The namespace has no room for the partition. The assignment is applied again when space becomes free.
    Full,
    /// Records from this offset on may be lost. The partition serves nobody until it is repaired.
    Suspect { from: Offset },
    /// An earlier run of this node led under this epoch. The node leads the partition when it gets a new epoch
    /// (controlplane/README.md rule 3).
    EpochOfEarlierRun { epoch: LeaderEpoch },
}
