//! A remote segment, and the state that is stored beside its batches.

use base::{LeaderEpoch, NodeId, Offset, PartitionId, ProducerEpoch, ProducerId, Sequence, Uuid};
use link::EpochOffset;
use serde::{Deserialize, Serialize};

/// The leader epoch of all records that `pollux tier restore` writes.
pub const RESTORED_EPOCH: LeaderEpoch = LeaderEpoch(0);

/// Each attempt to copy a segment has a new id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SegmentId(pub Uuid);

/// What `__remote_log_metadata` says about a segment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoteSegment {
    pub id: SegmentId,
    pub topic_name: String,
    pub partition: PartitionId,
    pub base: Offset,
    /// The offset after the segment. Kafka's records have the offset before this one.
    pub end: Offset,
    pub bytes: u32,
    pub largest_timestamp: i64,
    /// The leader epochs of its records. The first one usually begins at `base`, and else at the log start.
    pub epochs: Vec<EpochOffset>,
    /// False only if the transaction index is empty.
    pub may_have_aborts: bool,
    /// The broker that made the copy, and when it began.
    pub broker: NodeId,
    pub copied_at: i64,
    pub origin: SegmentOrigin,
}

/// Who wrote the objects. Pollux notes that in the custom metadata of Kafka's records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SegmentOrigin {
    /// A plugin of Apache Kafka. The objects have no checksums of ours.
    Kafka,
    /// A broker of Pollux. Missing checksums count as damage.
    Pollux,
    /// `pollux tier restore`. An empty leader adopts the restored segments when the last one is finished.
    Restored { is_last: bool },
}

/// An entry of Kafka's producer snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotProducer {
    pub id: ProducerId,
    pub epoch: ProducerEpoch,
    pub last_batch: Option<SnapshotBatch>,
    pub last_timestamp: i64,
    pub coordinator_epoch: i32,
    /// The first offset of the open transaction.
    pub transaction: Option<Offset>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotBatch {
    pub last_sequence: Sequence,
    pub last_offset: Offset,
    pub offset_delta: i32,
}

/// An entry of Kafka's transaction index. It belongs to the segment that has its marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IndexedAbort {
    pub producer: ProducerId,
    pub first: Offset,
    pub marker: Offset,
    /// The last stable offset after the marker.
    pub last_stable: Offset,
}
