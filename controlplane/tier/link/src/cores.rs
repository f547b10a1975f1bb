//! The messages between a data core and the tier process. Both sides ask: the core for remote records, and the tier
//! process for the local ones that it copies. Record batches travel as the payload of a frame.

use crate::segment::{IndexedAbort, SegmentId, SnapshotProducer};
use base::{CoreId, LeaderEpoch, Offset, PartitionId, ProducerId};
use link::EpochOffset;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CoreToTier {
    Hello {
        protocol_version: u16,
        core: CoreId,
    },
    Request {
        id: u64,
        partition: PartitionId,
        request: RemoteRequest,
    },
    /// The core has stopped waiting for the answer to this request. The request's downloads go on.
    Abandon {
        id: u64,
    },
    Answer {
        id: u64,
        result: Result<LocalAnswer, LocalError>,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TierToCore {
    Request { id: u64, segment: CopySource, request: LocalRequest },
    Answer { id: u64, result: Result<RemoteAnswer, RemoteError> },
}

/// Offsets of a replica's log, with their leader epochs. A remote record counts only if it has the same epoch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lineage {
    pub from: Offset,
    /// The local start.
    pub end: Offset,
    /// The first one is the epoch of `from`.
    pub epochs: Vec<EpochOffset>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RemoteRequest {
    /// Answered by `Records`.
    Records(RecordsRequest),
    /// More bytes of an earlier `RemoteRecords`. Answered by `Bytes`, with all of them.
    Bytes { segment: SegmentId, position: u32, length: u32 },
    /// The first record with at least this timestamp. Answered by `Offset`.
    OffsetAt { lineage: Lineage, timestamp: i64 },
    /// The first record with the largest timestamp. Answered by `Offset`.
    LargestTimestamp { lineage: Lineage },
    /// The state from which a follower continues. Answered by `State`, for a segment that has the offset before
    /// `offset`, under the leader's epoch for that record.
    StateBefore { offset: Offset, epoch: LeaderEpoch },
    /// A page of the producer snapshot, in the order of the ids. Answered by `Producers`.
    Producers { segment: SegmentId, from: ProducerId },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordsRequest {
    pub lineage: Lineage,
    /// No batch at or after this offset is returned.
    pub visible_end: Offset,
    pub bytes_max: u32,
    /// The first batch is returned even if it is larger than `bytes_max`.
    pub at_least_one: bool,
    /// The payload has the first bytes of the records, at most so many.
    pub ready_max: u32,
    pub lists_aborted: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RemoteAnswer {
    Records(RemoteRecords),
    /// The lineage has no batch from its first offset on, because compaction has left a gap up to the local start.
    Gap,
    Bytes,
    Offset(Option<TimedOffset>),
    /// The segment may end after the offset that was asked for.
    State {
        segment: SegmentId,
        end: Offset,
        epochs: Vec<EpochOffset>,
    },
    Producers(ProducersPage),
}

/// Whole batches of one segment. All their bytes were verified, and are in the cache.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoteRecords {
    pub segment: SegmentId,
    pub position: u32,
    /// 0 if the first batch does not fit or is not visible.
    pub length: u32,
    pub first_batch: u32,
    /// The offset after the last batch.
    pub next: Offset,
    /// The aborted transactions in these records whose markers lie before the local start.
    pub aborted: Vec<IndexedAbort>,
    /// A transaction in these records may have its marker in the local log.
    pub may_end_locally: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimedOffset {
    pub offset: Offset,
    pub timestamp: i64,
    pub epoch: Option<LeaderEpoch>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProducersPage {
    pub producers: Vec<SnapshotProducer>,
    /// Where the next page begins.
    pub next: Option<ProducerId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RemoteError {
    /// The list of segments is not loaded, or ends before the offset. A later try may succeed.
    NotReady,
    /// No segment has the offset, but one has later offsets. Or the named segment was deleted.
    NoSegment,
    /// The quota of reads is used up, or too many reads wait.
    Throttled,
    /// The store has failed or has not answered in time. A later try may succeed.
    Unavailable,
    /// An object is missing, fails its checksum, or has a form that Pollux cannot read.
    Damaged,
}

/// A rolled segment of a leader's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopySource {
    pub partition: PartitionId,
    pub leader_epoch: LeaderEpoch,
    pub base: Offset,
    pub end: Offset,
}

/// The most `LocalRequest::Bytes` that the tier process has open at one core.
pub const LOCAL_READS_MAX: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LocalRequest {
    /// Goes to all cores. The one that has the segment answers `Present`.
    Probe,
    /// Bytes of the segment, whatever the borders of its batches. Answered by `Bytes`, with all of them.
    Bytes { position: u32, length: u32 },
    /// A page of the producers as they were at the end of the segment, in the order of their ids.
    Producers { from: ProducerId },
    /// A page of the aborted transactions whose markers lie in the segment, from this marker on.
    Aborted { from: Offset },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LocalAnswer {
    Present,
    Bytes,
    Producers(ProducersPage),
    Aborted { transactions: Vec<IndexedAbort>, next: Option<Offset> },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LocalError {
    /// The core does not lead the partition under that epoch.
    NotLeader,
    /// The log has no such segment below its last stable offset.
    Gone,
    /// A read of the device has failed.
    Storage,
}
