//! The answers of the core that owns the partitions. Entries come in any order, with their index in the request.

use crate::command::{Command, ProduceEntry};
use crate::entry::{EntryIndex, PendingRequestId, Produced};
use crate::error::*;
use crate::fetched::{FetchedPartition, FetchedRecords, StoredRange};
use crate::follower_round::{FollowerCommand, WatchedChange};
use crate::leading::FollowerSessionId;
use crate::share::{AcquiredRange, ShareConsumer, ShareError, ShareSupply};
use arena::Parcel;
use base::{CoreId, LeaderEpoch, Monotonic, Offset, PartitionId, ProducerEpoch, ProducerId, Sequence};
use std::sync::Arc;

#[derive(Debug)]
pub enum Outcome {
    /// An answer for some entries of a Produce command, as soon as they are done.
    Produced {
        request_id: PendingRequestId,
        last: bool,
        entries: Vec<Produced>,
        /// The emptied list of the command.
        spent: Vec<ProduceEntry>,
    },
    Fetched {
        request_id: PendingRequestId,
        entries: Vec<FetchedPartition>,
        /// Serves a later command.
        spent: Option<Box<FollowerCommand>>,
    },
    /// News for a waiting fetch: there are more bytes, or the answer for a partition has changed. A command can cause
    /// several.
    FetchProgress {
        request_id: PendingRequestId,
        entries: Vec<FetchProgress>,
    },
    /// The answer to a Fetch command is slow to come, because it needs remote records.
    FetchDelayed {
        request_id: PendingRequestId,
        since: Monotonic,
    },
    /// Partitions that the session of a follower watches have changed. This answers no command.
    FollowerNews {
        session: FollowerSessionId,
        entries: Vec<WatchedChange>,
    },
    /// Partitions for which fetches of this core wait have published other offsets. This answers no command.
    PartitionNews(Vec<PartitionChange>),
    /// The core has taken a part out of a command, because its partition moves. That part has an outcome of its own.
    Divided {
        request_id: PendingRequestId,
    },
    /// The command, or such a part, has to go to the new core of its partition.
    Rerouted {
        to: CoreId,
        command: Box<Command>,
    },
    Window {
        request_id: PendingRequestId,
        result: Result<WindowRead, FetchError>,
    },
    OffsetsListed {
        request_id: PendingRequestId,
        entries: Vec<(EntryIndex, Result<ListedOffset, ListOffsetsError>)>,
    },
    EpochEnds {
        request_id: PendingRequestId,
        entries: Vec<(EntryIndex, Result<EpochEnd, PartitionError>)>,
    },
    RecordsDeleted {
        request_id: PendingRequestId,
        entries: Vec<(EntryIndex, Result<Offset, DeleteRecordsError>)>,
    },
    ProducersDescribed {
        request_id: PendingRequestId,
        entries: Vec<(EntryIndex, Result<DescribedProducers, PartitionError>)>,
    },
    /// Sizes of partitions, and of the drive of the answering core.
    LogsDescribed {
        request_id: PendingRequestId,
        logs: Vec<LogFacts>,
        drive: DriveFacts,
    },
    /// The offset of the first appended record, once all records are below the high watermark.
    InternalAppended {
        id: u64,
        result: Result<Offset, InternalAppendError>,
    },
    InternalRead {
        id: u64,
        result: Result<InternalSlice, InternalReadError>,
    },
    /// One result for each partition of the command. A marker without an error is below the high watermark.
    MarkersWritten {
        id: u64,
        results: Vec<(PartitionId, Result<(), ProduceError>)>,
    },
    EndsListed {
        id: u64,
        ends: Vec<(PartitionId, Result<Offset, ListOffsetsError>)>,
    },
    Share(Arc<ShareConsumer>, ShareOutcome),
}

impl Outcome {
    /// The id of the command, if a coordinator has asked for it.
    pub fn internal_id(&self) -> Option<u64> {
        match self {
            Outcome::InternalAppended { id, .. }
            | Outcome::InternalRead { id, .. }
            | Outcome::MarkersWritten { id, .. }
            | Outcome::EndsListed { id, .. } => Some(*id),
            _ => None,
        }
    }
}

#[derive(Debug)]
pub enum ShareOutcome {
    Acknowledged(PartitionId, Result<(), ShareError>),
    Watched(Vec<(EntryIndex, ShareSupply)>),
    /// News about a watched share partition. This answers no command.
    Supply(EntryIndex, ShareSupply),
    /// Records and errors end the watch of the share partition. Otherwise its supply counts as 0 bytes.
    Acquired(EntryIndex, Result<Option<Box<AcquiredRecords>>, ShareError>),
}

#[derive(Debug)]
pub struct AcquiredRecords {
    pub ranges: Vec<AcquiredRange>,
    /// The batches that have these records.
    pub stored: StoredRange,
    /// The first bytes of `stored`.
    pub ready: Vec<Parcel>,
}

/// News about one partition of a waiting fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchProgress {
    pub index: EntryIndex,
    /// Bytes from the fetch offset on, counted up to the limit of the entry.
    pub readable: u32,
    /// The fetch must be answered now, for example because another node leads the partition.
    pub urgent: bool,
}

#[derive(Debug)]
pub struct WindowRead {
    /// The bytes, each piece with the range that names exactly it.
    pub pieces: Vec<(Parcel, StoredRange)>,
    /// The ranges that are still to be read after this window.
    pub rest: Vec<StoredRange>,
}

/// Without an offset, the log has no record at or after the time. The response then has -1 for offset and timestamp,
/// and no error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListedOffset {
    pub offset: Option<Offset>,
    pub timestamp: Option<i64>,
    pub epoch: Option<LeaderEpoch>,
}

/// The end offset of a leader epoch (OffsetForLeaderEpoch, KIP-101). If one is `None`, both are -1 in the response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochEnd {
    pub epoch: Option<LeaderEpoch>,
    pub end: Option<Offset>,
}

/// Most producers in one `Outcome::ProducersDescribed`, so that a partition with millions of them causes no long turn.
pub const PRODUCERS_AN_OUTCOME: usize = 2048;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedProducers {
    /// In the order of their ids.
    pub producers: Vec<ProducerFacts>,
    /// The first producer that had no room in the outcome.
    pub next: Option<ProducerId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerFacts {
    pub id: ProducerId,
    pub epoch: ProducerEpoch,
    pub last_sequence: Option<Sequence>,
    pub last_timestamp: i64,
    pub coordinator_epoch: Option<i32>,
    pub transaction_start: Option<Offset>,
}

/// Only the first core of a drive knows its bytes. The others say 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DriveFacts {
    pub index: base::DriveIndex,
    pub has_failed: bool,
    pub total: u64,
    /// The bytes that are free for records.
    pub usable: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogFacts {
    pub partition: PartitionId,
    /// Bytes of all record batches.
    pub size: u64,
    /// The part of `size` that the object store has too, in whole segments.
    pub evictable: u64,
    /// How many records the log end is behind the high watermark. 0 for leaders and future replicas.
    pub lag: u64,
    pub end: Offset,
    pub future: bool,
}

#[derive(Debug)]
pub struct InternalSlice {
    pub pieces: Vec<Parcel>,
    /// The high watermark up to which the coordinator has to load. While followers lag, the present one is lower.
    pub high_watermark: Offset,
    pub log_start: Offset,
    /// The offset after the last record of the slice.
    pub next: Offset,
}

/// The published offsets of a partition have changed.
#[derive(Debug)]
pub struct PartitionChange {
    pub partition: PartitionId,
    /// The new records and their first offset, if they are few and in memory. They are the answer for every consumer
    /// that waits at this offset, under either isolation level.
    pub records: Option<(Offset, FetchedRecords)>,
}
