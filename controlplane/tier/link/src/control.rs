//! The messages between the control plane and the tier process. They have no payload.

use crate::segment::{RemoteSegment, SegmentId};
use base::{LeaderEpoch, PartitionId};
use link::EpochOffset;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ControlToTier {
    /// The tasks of an earlier connection end without an answer. The lists of segments stay.
    Hello {
        protocol_version: u16,
        cluster_id: String,
    },
    Limits(TierLimits),
    Segments(SegmentsPart),
    /// The node has no tiered replica of this partition any more.
    Forget(PartitionId),
    /// Each partition of the node has had a whole list on this connection. All other lists are outdated.
    AllListed,
    /// Writes the objects of a segment whose COPY_SEGMENT_STARTED is committed.
    Copy {
        task: u64,
        order: Box<CopyOrder>,
    },
    /// Removes the objects of a segment. Missing ones are no error.
    Delete {
        task: u64,
        segment: Box<RemoteSegment>,
    },
    /// Ends a task early. It still gets its answer.
    Cancel {
        task: u64,
    },
    /// Answered by `TierToControl::Statistics`.
    ReadStatistics,
    /// Asks the store for an object that does not exist. `TierToControl::Probed` answers all probes that wait.
    Probe,
}

/// The settings of the tier process that can change at run time. The control plane limits copies and deletions itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TierLimits {
    /// `remote.log.reader.threads`
    pub downloads: u32,
    /// `remote.log.reader.max.pending.tasks`
    pub waiting_reads: u32,
    /// `remote.log.index.file.cache.total.size.bytes`
    pub index_cache_bytes: u64,
    /// `remote.log.manager.fetch.max.bytes.per.second`, and the windows over which it is measured.
    pub fetch_bytes_per_second: Option<u64>,
    pub fetch_windows: u32,
    pub fetch_window_seconds: u32,
}

/// Part of the list of a partition's finished segments, or of a change to it. The list has the segments of all lines of
/// leader epochs, and they may overlap.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SegmentsPart {
    pub partition: PartitionId,
    /// True in each part of a whole list, which replaces the old one when its last part has come.
    pub is_whole: bool,
    pub last: bool,
    pub added: Vec<RemoteSegment>,
    pub removed: Vec<SegmentId>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyOrder {
    pub segment: RemoteSegment,
    /// The core gives the bytes only while it leads under this epoch.
    pub leader_epoch: LeaderEpoch,
    /// The epochs from the log start to the end of the segment.
    pub epochs: Vec<EpochOffset>,
    /// `index.interval.bytes` of the topic.
    pub index_interval: u32,
    /// The partitions of the topic, which a restore needs.
    pub partition_count: u32,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TierToControl {
    /// The end of a copy or a deletion. An error says what failed, for the log.
    Done {
        task: u64,
        result: Result<(), String>,
    },
    Statistics(ReadStatistics),
    /// An error says why the store does not work.
    Probed(Result<(), String>),
}

/// Totals since the tier process started, and the present sizes of its caches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadStatistics {
    pub reads: u64,
    pub read_bytes: u64,
    pub read_errors: u64,
    pub throttled_reads: u64,
    pub damaged_objects: u64,
    pub downloads: u64,
    pub downloaded_bytes: u64,
    pub waiting_reads: u64,
    /// The partitions whose reads keep failing now.
    pub failing_partitions: u64,
    pub cache_bytes: u64,
    pub index_cache_bytes: u64,
}
