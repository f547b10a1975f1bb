//! The drives of a node, and moves of replicas between them (dataplane/DRIVES.md).

use base::{CoreId, PartitionId, Uuid};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// One namespace, which Kafka calls a log directory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Drive {
    /// Its directory id.
    pub id: Uuid,
    /// The path by which clients and settings name it.
    pub name: String,
    pub cores: Vec<CoreId>,
    pub state: DriveState,
    /// Acknowledged records of the last run may be lost on this drive. Only a node with several drives sets this, in
    /// place of `DataplaneHello::damaged`.
    pub is_damaged: bool,
    /// This is the first run since the drive was formatted.
    pub is_new: bool,
    /// The durable epoch in its superblock (dataplane/DRIVES.md#older-copies).
    pub epoch: u64,
    /// Differs for a copy in another file or on another device. Empty if the device has nothing of that kind.
    pub identity: String,
    pub space: DriveSpace,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum DriveState {
    #[default]
    Working,
    /// It has failed in this run. Its cores still report the partitions that it had.
    Failed,
    /// This run could not open it, so nobody knows its partitions.
    Absent,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DriveSpace {
    pub capacity: u64,
    /// The bytes that are free for records.
    pub usable: u64,
}

/// The part of `Vitals` that concerns one drive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DriveVitals {
    /// Rounds for which clients have waited for one request to the drive.
    pub rounds: u32,
    /// The time of a journal commit that has ended in this round.
    pub commit_time: Option<Duration>,
    pub is_full: bool,
    pub space: DriveSpace,
}

/// Says which copy of a replica the node has beside the current one. It replaces all earlier orders for the partition.
/// The control plane begins a move only while the metadata names the drive of the current copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveOrder {
    pub partition: PartitionId,
    /// The drive of the future replica. All other copies but the current one are deleted.
    pub to: Option<Uuid>,
    /// A new future replica counts as created at this metadata offset.
    pub metadata_offset: i64,
}

/// The end of a move that no order has cancelled.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveReport {
    pub partition: PartitionId,
    pub to: Uuid,
    /// `None` if the replica is on that drive now, and durably deleted on the old one.
    pub failure: Option<String>,
}
