//! What the two planes tell each other about tiered partitions (controlplane/tier/README.md).

use base::{LeaderEpoch, Offset, PartitionId};
use serde::{Deserialize, Serialize};

/// The most segments in one `LogSurvey`.
pub const SURVEY_SEGMENTS_MAX: usize = 64;

/// The first offset of a leader epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EpochOffset {
    pub epoch: LeaderEpoch,
    pub offset: Offset,
}

/// The replica carries out the step, and answers with `TierToControlPlane::Surveyed`. Each call gets one answer, unless
/// the link is lost.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TierCall {
    pub id: u64,
    pub partition: PartitionId,
    /// The call is refused if the replica has another leader epoch.
    pub leader_epoch: LeaderEpoch,
    pub step: TierStep,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TierStep {
    /// Changes nothing.
    Survey,
    /// Finished copies hold all local records before `end`, so the replica may delete these. The replica ignores this
    /// step unless its record before `end` has the epoch `last_epoch`. The end may fall. One at or before the log start
    /// says that nothing is copied.
    Tiered { end: Offset, last_epoch: LeaderEpoch },
    /// The leader raises its log start, at most to the high watermark. It answers when that is durable.
    MoveLogStart { to: Offset },
    /// A leader whose log is empty at 0 or at `log_start` continues after restored segments, which have the leader epoch
    /// 0. It answers when that is durable.
    Adopt { log_start: Offset, end: Offset },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TierToControlPlane {
    /// `None` if the replica is missing, has another leader epoch, or cannot carry out the step now.
    Surveyed { id: u64, survey: Option<Box<LogSurvey>> },
}

/// The state of one replica's log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogSurvey {
    /// The durable log start. No crash lowers it, so the objects of earlier offsets may be deleted.
    pub log_start: Offset,
    pub local_start: Offset,
    /// The end that `TierStep::Tiered` has set. `None` after a restart, or after a truncation below that end.
    pub tiered_end: Option<Offset>,
    pub last_stable_offset: Offset,
    pub end: Offset,
    /// The leader epochs from the log start on.
    pub epochs: Vec<EpochOffset>,
    pub local_bytes: u64,
    /// Bytes of all local segments that end after `tiered_end`, with the active one.
    pub untiered_bytes: u64,
    /// The base of the first of them. It lies before `tiered_end` if another replica has made the copies.
    pub untiered_base: Offset,
    /// The oldest rolled segments that end after `tiered_end`, also those after the last stable offset.
    pub rolled: Vec<LocalSegment>,
    /// The number and the bytes of all such segments.
    pub rolled_count: u64,
    pub rolled_bytes: u64,
    /// The namespace needs room, which only copies can make.
    pub is_space_short: bool,
}

/// A rolled segment. Times are milliseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalSegment {
    pub base: Offset,
    /// The base of the next segment.
    pub end: Offset,
    pub bytes: u64,
    /// The time that retention uses: the largest timestamp, or `modified` if no record has one.
    pub largest_timestamp: i64,
    /// The time of the last append, by the clock of this node.
    pub modified: i64,
    /// False only if the segment has no marker that aborts a transaction.
    pub may_have_aborts: bool,
}
