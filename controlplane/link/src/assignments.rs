//! The partitions that the control plane assigns to a node. The data plane deletes a partition only when a removal
//! names it, never because an image lacks it (controlplane/README.md rule 2).

use base::{LeaderEpoch, NodeId, PartitionEpoch, PartitionId, Uuid};
use serde::{Deserialize, Serialize};

/// The state of the metadata log that a message is made from. The data plane refuses messages of another cluster, and
/// messages that are older than what it has applied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Provenance {
    pub cluster_id: String,
    pub quorum_epoch: i32,
    /// Offset of the last metadata record that the message includes.
    pub metadata_offset: i64,
    /// The message includes all records below the quorum's high watermark that the control plane knew.
    pub caught_up: bool,
}

/// Part of an image (all assignments) or of a delta (those that changed).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AssignmentsPart {
    pub provenance: Provenance,
    /// True in each part of an image. A stored partition that an image does not name is *stray*: kept, but not served.
    pub is_whole: bool,
    /// The data plane applies all parts together when it has the last one.
    pub last: bool,
    pub assignments: Vec<PartitionAssignment>,
    pub removals: Vec<PartitionRemoval>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PartitionAssignment {
    pub partition: PartitionId,
    pub topic_name: String,
    /// Metadata offset of the record that created the partition. A removal must not be older. With several drives, it
    /// is the offset of the assignment, so that it tells the newer of two copies.
    pub created_at: i64,
    /// The drive of the replica, on a node with several. A replica that the data plane serves on a working drive stays
    /// there, because its move may have ended meanwhile. On a failed drive, the assignment has no effect.
    pub directory: Option<Uuid>,
    pub leader: Option<NodeId>,
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: PartitionEpoch,
    pub replicas: Vec<NodeId>,
    pub isr: Vec<NodeId>,
    /// An unclean election chose the leader, and the partition is still recovering (KIP-966).
    pub recovering: bool,
    /// The settings of the topic that differ from the broker's, by their Kafka names.
    pub config: Vec<(String, String)>,
}

/// Tells the data plane to delete a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionRemoval {
    pub partition: PartitionId,
    /// Metadata offset of the record that removed the partition. A removal from before its creation is refused.
    pub removed_at: i64,
}
