//! Commands from the core of a connection to the core that owns partitions. A request has one command at a time at each
//! core, except on the spread path of Produce. Entries keep the order of the request.

use crate::entry::{EntryIndex, PendingRequestId, Produced};
use crate::fetched::{FetchEntry, StoredRange};
use crate::follower_round::FollowerCommand;
use crate::refused_batch::RefusedBatch;
use crate::share::{ShareAcquire, ShareCommand};
use arena::Parcel;
use base::{LeaderEpoch, Monotonic, NodeId, Offset, PartitionId, ProducerEpoch, ProducerId};
use std::sync::Arc;
use std::time::Duration;

#[derive(Debug)]
pub enum Command {
    Produce(Produce),
    /// Goes to every core. The outcome is `Outcome::Produced` without entries.
    NoteRefusals(NoteRefusals),
    Fetch(Fetch),
    /// Reads more bytes of a response whose stored ranges the session has.
    ReadWindow(ReadWindow),
    /// The request does not wait any longer, so its partitions forget it. This command has no outcome. An earlier
    /// command of the request still has one.
    Cancel(PendingRequestId),
    /// Goes to the own core, which notes it in the shared `FetchTimes`: a follower has sent a Fetch. That also counts
    /// for the partitions that its session only watches. This command has no outcome.
    FollowerAlive {
        node: NodeId,
        max_wait: Duration,
    },
    ListOffsets(ListOffsets),
    EpochEnds(EpochEnds),
    DeleteRecords(DeleteRecords),
    DescribeProducers(DescribeProducers),
    DescribeLogs(DescribeLogs),
    Share(ShareCommand),
    ShareAcquire(ShareAcquire),
    /// A request of a coordinator, which runs in the control plane.
    Internal(Internal),
}

impl Command {
    /// The first wanted one of the partitions that `divide` looks for.
    pub fn find_partition(&self, is_wanted: impl Fn(&PartitionId) -> bool) -> Option<PartitionId> {
        match self {
            Command::Produce(it) => it.entries.iter().map(|entry| entry.partition).find(is_wanted),
            Command::Fetch(it) => it.entries.iter().map(|entry| entry.partition).find(is_wanted),
            Command::ListOffsets(it) => it.entries.iter().map(|entry| entry.partition).find(is_wanted),
            Command::EpochEnds(it) => it.entries.iter().map(|entry| entry.partition).find(is_wanted),
            Command::DeleteRecords(it) => it.entries.iter().map(|entry| entry.partition).find(is_wanted),
            Command::DescribeProducers(it) => it.entries.iter().map(|entry| entry.partition).find(is_wanted),
            Command::ReadWindow(it) => it.ranges.first().map(|range| range.partition).filter(is_wanted),
            Command::DescribeLogs(DescribeLogs { partitions, .. })
            | Command::Internal(
                Internal::WriteMarkers(WriteMarkers { partitions, .. }) | Internal::ListEnds { partitions, .. },
            ) => partitions.iter().copied().find(is_wanted),
            Command::Internal(
                Internal::Append(InternalAppend { partition, .. })
                | Internal::Read(InternalRead { partition, .. })
                | Internal::Prune { partition, .. },
            ) => Some(*partition).filter(is_wanted),
            Command::NoteRefusals(_)
            | Command::Cancel(_)
            | Command::FollowerAlive { .. }
            | Command::Share(_)
            | Command::ShareAcquire(_) => None,
        }
    }

    /// The request of a client whose partitions the command names. `None` for a coordinator.
    pub fn request_id(&self) -> Option<PendingRequestId> {
        match self {
            Command::Produce(Produce { request_id, .. })
            | Command::Fetch(Fetch { request_id, .. })
            | Command::ReadWindow(ReadWindow { request_id, .. })
            | Command::ListOffsets(ListOffsets { request_id, .. })
            | Command::EpochEnds(EpochEnds { request_id, .. })
            | Command::DeleteRecords(DeleteRecords { request_id, .. })
            | Command::DescribeProducers(DescribeProducers { request_id, .. })
            | Command::DescribeLogs(DescribeLogs { request_id, .. }) => Some(*request_id),
            _ => None,
        }
    }

    /// Whether the command may change a log.
    pub fn changes_logs(&self) -> bool {
        use Internal::{Append, Prune, WriteMarkers};
        matches!(
            self,
            Command::Produce(_)
                | Command::DeleteRecords(_)
                | Command::Internal(Append(_) | WriteMarkers(_) | Prune { .. })
        )
    }
}

/// Kafka's `acks`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acks {
    None,
    Leader,
    All,
}

impl Acks {
    /// `None` if Kafka does not know the number.
    pub fn from_number(number: i16) -> Option<Acks> {
        match number {
            0 => Some(Acks::None),
            1 => Some(Acks::Leader),
            -1 => Some(Acks::All),
            _ => None,
        }
    }
}

#[derive(Debug)]
pub struct Produce {
    pub request_id: PendingRequestId,
    pub acks: Acks,
    /// The answers have to have the `BatchTimes`.
    pub is_sampled: bool,
    /// The API version of the request. Zstandard needs 7 or later.
    pub version: i16,
    /// How long the answer may wait for replicas.
    pub deadline: Monotonic,
    /// The transactional id of a request that has transactional batches.
    pub transactional_id: Option<Arc<str>>,
    pub entries: Vec<ProduceEntry>,
    /// An empty list for the outcome. Both lists come back with it, and serve later commands without an allocation.
    pub answers: Vec<Produced>,
}

#[derive(Debug)]
pub struct ProduceEntry {
    pub index: EntryIndex,
    pub partition: PartitionId,
    /// The records as they were received. `None` if the request had null.
    pub records: Option<Parcel>,
    /// Set for a restoring append: the log end offset that its sender expects.
    pub restore_at: Option<Offset>,
}

/// The session has refused these batches of a Produce request, because their partitions were not ready.
#[derive(Debug)]
pub struct NoteRefusals {
    pub request_id: PendingRequestId,
    pub batches: Arc<[RefusedBatch]>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Isolation {
    ReadUncommitted,
    ReadCommitted,
}

/// Who reads. A consumer reads up to the high watermark or the last stable offset, and a follower all records of
/// closed journal commits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReaderKind {
    Consumer(Isolation),
    Follower(NodeId),
    /// Kafka's debugging consumer (replica id -2). It reads all durable records.
    Debugging,
}

/// Which replica may answer a Fetch (KIP-392).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReadFrom {
    Leader,
    AnyReplica,
    /// The same, but a leader sends the reader to a follower on one of these brokers if it can.
    Nearest(Arc<Vec<NodeId>>),
}

#[derive(Debug)]
pub struct Fetch {
    pub request_id: PendingRequestId,
    pub reader: ReaderKind,
    pub read_from: ReadFrom,
    pub follower: Option<Box<FollowerCommand>>,
    /// What earlier commands have left of the response's limit. No core knows what the others find, so the session cuts
    /// the answers to this limit and to those of the entries.
    pub bytes_max: u32,
    /// Bytes that the outcome may have in memory. It describes the rest as stored ranges.
    pub ready_max: u32,
    /// Stored ranges that the outcome may have. Beyond these, each entry has one range for all its records.
    pub ranges_max: u32,
    /// The earlier entries have records. A first batch above the limits is then not returned.
    pub has_bytes: bool,
    /// Waits for records if this core has fewer than `bytes_min` bytes and no entry has an error or a divergence. Each
    /// entry then reports new records with `Outcome::FetchProgress`, until this core has reported `bytes_min` bytes or
    /// urgent news. `Cancel` ends the wait.
    pub wait: bool,
    /// `fetch.min.bytes` of the request. A core that has as many bytes does not wait, and needs no `Cancel`.
    pub bytes_min: u32,
    /// From `Outcome::FetchDelayed`. All commands of a request share one wait for remote records.
    pub delayed_since: Option<Monotonic>,
    pub entries: Vec<FetchEntry>,
}

/// What records of a partition count towards `fetch.min.bytes`: as in Kafka, at most the limit of their entry. The core
/// and the session must count alike, or a fetch would wait for news that the core does not send.
pub fn counted_bytes(bytes: u32, limit: Option<u32>) -> u32 {
    bytes.min(limit.unwrap_or(0).max(1))
}

/// Reads stored ranges in order, up to `bytes_max` bytes.
#[derive(Debug)]
pub struct ReadWindow {
    pub request_id: PendingRequestId,
    pub ranges: Vec<StoredRange>,
    pub bytes_max: u32,
    /// An empty list for the outcome.
    pub pieces: Vec<(Parcel, StoredRange)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetQuery {
    /// -1
    Latest,
    /// -2
    Earliest,
    /// -3 (KIP-734)
    MaxTimestamp,
    /// -4 (KIP-405). The same as `Earliest` without tiered storage.
    EarliestLocal,
    /// -5 (KIP-1005)
    LatestTiered,
    /// -6 (KIP-1023)
    EarliestPendingUpload,
    At(i64),
}

#[derive(Debug)]
pub struct ListOffsets {
    pub request_id: PendingRequestId,
    pub reader: ReaderKind,
    pub version: i16,
    pub time: SearchTime,
    pub entries: Vec<ListOffsetsEntry>,
}

/// How long a ListOffsets request may wait for tiered storage.
#[derive(Clone, Copy, Debug)]
pub struct SearchTime {
    pub began: Monotonic,
    /// `None` stands for `remote.list.offsets.request.timeout.ms`.
    pub timeout: Option<Duration>,
}

impl SearchTime {
    pub fn since(began: Monotonic) -> SearchTime {
        SearchTime { began, timeout: None }
    }
}

#[derive(Clone, Debug)]
pub struct ListOffsetsEntry {
    pub index: EntryIndex,
    pub partition: PartitionId,
    pub current_epoch: Option<LeaderEpoch>,
    pub query: OffsetQuery,
}

#[derive(Debug)]
pub struct EpochEnds {
    pub request_id: PendingRequestId,
    pub entries: Vec<EpochEndsEntry>,
}

#[derive(Clone, Debug)]
pub struct EpochEndsEntry {
    pub index: EntryIndex,
    pub partition: PartitionId,
    pub current_epoch: Option<LeaderEpoch>,
    pub epoch: LeaderEpoch,
}

#[derive(Debug)]
pub struct DeleteRecords {
    pub request_id: PendingRequestId,
    pub deadline: Monotonic,
    pub entries: Vec<DeleteRecordsEntry>,
}

#[derive(Clone, Debug)]
pub struct DeleteRecordsEntry {
    pub index: EntryIndex,
    pub partition: PartitionId,
    /// `None` deletes up to the high watermark (-1 in the request).
    pub before: Option<Offset>,
}

/// The outcome has at most `PRODUCERS_AN_OUTCOME` producers. A further command asks for the next ones.
#[derive(Debug)]
pub struct DescribeProducers {
    pub request_id: PendingRequestId,
    pub entries: Vec<DescribeProducersEntry>,
}

#[derive(Clone, Copy, Debug)]
pub struct DescribeProducersEntry {
    pub index: EntryIndex,
    pub partition: PartitionId,
    /// The lowest id to describe.
    pub from: ProducerId,
}

/// Asks for the sizes of those partitions that this core owns.
#[derive(Debug)]
pub struct DescribeLogs {
    /// This is the first command of the request to the core. It also asks for all future replicas.
    pub lists_futures: bool,
    pub request_id: PendingRequestId,
    pub partitions: Vec<PartitionId>,
}

#[derive(Debug)]
pub enum Internal {
    Append(InternalAppend),
    Read(InternalRead),
    WriteMarkers(WriteMarkers),
    /// Asks for high watermarks.
    ListEnds {
        id: u64,
        partitions: Vec<PartitionId>,
    },
    /// Deletes the records before an offset. This command has no outcome.
    Prune {
        partition: PartitionId,
        expected_epoch: LeaderEpoch,
        before: Offset,
    },
}

/// Ends a producer's transaction in partitions of one core (KIP-98).
#[derive(Debug)]
pub struct WriteMarkers {
    pub id: u64,
    pub producer_id: ProducerId,
    pub producer_epoch: ProducerEpoch,
    /// False if the transaction is aborted.
    pub commits: bool,
    pub coordinator_epoch: i32,
    /// The transaction ended under transaction version 2, so `producer_epoch` is above that of its batches (KIP-1228).
    pub raises_epoch: bool,
    /// None of them twice.
    pub partitions: Vec<PartitionId>,
    pub deadline: Monotonic,
}

/// An append of a coordinator. It is refused if the partition has another leader epoch than when the coordinator loaded
/// it.
#[derive(Debug)]
pub struct InternalAppend {
    pub id: u64,
    pub partition: PartitionId,
    pub expected_epoch: LeaderEpoch,
    /// Record batches. The append sets their offsets and epoch.
    pub batches: Parcel,
    pub deadline: Monotonic,
}

/// A read of a coordinator that loads its partition. It ends at the current high watermark.
#[derive(Debug)]
pub struct InternalRead {
    pub id: u64,
    pub partition: PartitionId,
    pub expected_epoch: LeaderEpoch,
    pub offset: Offset,
    pub bytes_max: u32,
}
