//! The types in the interface of `Store`.

use crate::cleaning::{CleanerSurvey, PassError, PassReport};
use arena::BufferRef;
use base::{BlockRange, CoreId, LeaderEpoch, Offset, PartitionId, ProducerId, SlotToken, Tenancy, WallMillis};
use nvme_format::BlockMap;
use nvme_format::blob::{AbortedRange, IndexPlace, ProducerState};
use nvme_plan::DeviceError;
use std::ops::Range;
use std::time::Duration;

/// Names a partition in its store. The slot of a deleted partition never names another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogSlot(pub(crate) SlotToken);

impl LogSlot {
    /// A small number. No two open partitions have the same.
    pub fn index(self) -> usize {
        self.0.index()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendMode {
    /// The store writes the next offset and the leader epoch into the batch.
    Leader { epoch: LeaderEpoch },
    /// The bytes stay as they are. Their first offset is the end of the log, or lies behind it.
    Follower,
    /// As for a follower, but the store writes the leader epoch into the batch.
    Restore { epoch: LeaderEpoch },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Appended {
    pub first: Offset,
    pub last: Offset,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AppendError {
    #[error("there is no such partition here")]
    Unknown,
    /// Nothing was appended. `LogEvent::Room` tells when to try again.
    #[error("the journal, the memory or the device cannot take more for the moment")]
    Pressure,
    #[error("the namespace is full")]
    Full,
    #[error("the namespace has stopped")]
    Stopped,
    #[error("the batch is larger than {limit} bytes, which is the most that this namespace can store")]
    TooLarge { limit: u64 },
    #[error("the bytes are not complete record batches, or their offsets are already in the log")]
    Malformed,
    #[error("records of this partition may be lost: it refuses appends until `pollux repair --accept-loss`")]
    Suspect,
}

/// Why a change other than an append was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    #[error("there is no such partition here")]
    Unknown,
    #[error("the partition exists already")]
    Exists,
    /// Nothing was changed. `LogEvent::Room` tells when to try again.
    #[error("the journal, the memory or the device cannot take more for the moment")]
    Pressure,
    /// Nothing was changed. Only deletions or a growth of the namespace help. `LogEvent::Room` tells when to try again.
    #[error("the namespace is full")]
    Full,
    #[error("the namespace has stopped")]
    Stopped,
    #[error("the offset is outside the log")]
    OutOfRange,
    #[error("the leader epoch is not newer than the last one")]
    StaleEpoch,
}

/// The place of some batches on the device (see `stretch` in nvme/README.md#media-format). A response can carry it to
/// another core, and the store reads the bytes when the response needs them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Stretch {
    pub(crate) slot: LogSlot,
    pub(crate) tenancy: Tenancy,
    pub(crate) position: u32,
    pub(crate) length: u32,
    pub(crate) crc: u32,
    pub(crate) seed: u32,
}

impl Stretch {
    /// Length in bytes.
    pub fn len(&self) -> usize {
        self.length as usize
    }

    pub fn is_empty(&self) -> bool {
        self.length == 0
    }

    pub fn slot(&self) -> LogSlot {
        self.slot
    }

    /// Returns the stretch as plain numbers, for messages between cores.
    pub fn to_words(self) -> [u64; 5] {
        let range = u64::from(self.position) << 32 | u64::from(self.length);
        [self.slot.0.to_bits(), self.seed.into(), self.tenancy.0, range, self.crc.into()]
    }

    /// Returns `None` for numbers that cannot be those of a stretch.
    pub fn from_words(words: [u64; 5]) -> Option<Stretch> {
        let [slot, seed, tenancy, range, crc] = words;
        Some(Stretch {
            slot: LogSlot(SlotToken::from_bits(slot)),
            tenancy: Tenancy(tenancy),
            position: (range >> 32) as u32,
            length: range as u32,
            crc: crc.try_into().ok()?,
            seed: seed.try_into().ok()?,
        })
    }

    /// The positions of its bytes in the extent.
    pub(crate) fn bytes(&self) -> std::ops::Range<u64> {
        u64::from(self.position)..u64::from(self.position) + u64::from(self.length)
    }
}

/// Some of the batches that `Store::locate` has found.
#[derive(Clone, Debug)]
pub enum Part {
    Memory(BufferRef),
    /// The caller gets the bytes by `Store::read`, which also checks them.
    Device(Stretch),
}

impl Part {
    pub fn len(&self) -> usize {
        match self {
            Part::Memory(bytes) => bytes.len(),
            Part::Device(stretch) => stretch.len(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// Something to read from the device. When `Store::locate` returns a plan, the caller reads it, waits for
/// `LogEvent::ReadDone`, and calls `locate` again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ReadPlan {
    /// Batches.
    Stretch(Stretch),
    /// The index blocks of an extent.
    Index(IndexRead),
    /// The aborted transactions among the records from an offset on.
    Aborted(AbortedRead),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AbortedRead {
    pub(crate) slot: LogSlot,
    pub(crate) from: Offset,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct IndexRead {
    pub(crate) slot: LogSlot,
    pub(crate) tenancy: Tenancy,
    pub(crate) place: IndexPlace,
}

/// A position in bytes, counted from the first byte that was ever appended to the log. The bytes that the cleaner
/// writes count from `CLEANED_POSITIONS` on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogPosition(pub u64);

const CLEANED_POSITIONS: u64 = 1 << 63;

impl LogPosition {
    pub(crate) fn new(part: LogPart, position: u64) -> LogPosition {
        LogPosition(if part == LogPart::Cleaned { CLEANED_POSITIONS + position } else { position })
    }

    /// Returns the part, and the position in it.
    pub(crate) fn split(self) -> (LogPart, u64) {
        self.0.checked_sub(CLEANED_POSITIONS).map_or((LogPart::Appended, self.0), |within| (LogPart::Cleaned, within))
    }
}

/// The two kinds of parts of a compacted log. Each kind counts its positions by itself (nvme/COMPACTION.md). Other logs
/// have only an appended part.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum LogPart {
    Cleaned,
    Appended,
}

/// The result of `Store::relocate`.
#[derive(Clone, Debug)]
pub enum Relocated {
    /// The parts that hold the bytes, each with the range that is wanted.
    Found(Vec<(Part, std::ops::Range<usize>)>),
    NeedsRead(ReadPlan),
    /// The bytes were deleted or truncated.
    Gone,
}

#[derive(Clone, Debug)]
pub enum Located {
    /// There is no batch between the offset and the upper bound.
    Nothing,
    /// The offset lies before the local start, or after the end.
    OutOfRange,
    /// Whole batches in order. The first one contains the offset.
    Found(Vec<Part>, FoundSpan),
    NeedsRead(ReadPlan),
}

/// What is known of located batches without a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FoundSpan {
    /// The position of the first batch.
    pub position: LogPosition,
    /// An offset after the last batch.
    pub next: Offset,
    /// The length of the first batch. If the first part holds several batches, this is the length of that part.
    pub first_batch_max: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReadTicket(pub u64);

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    #[error("stored data failed its checksum")]
    Corrupt,
    #[error("the data was deleted before it was read")]
    Gone,
    #[error("{0}")]
    Device(DeviceError),
    #[error("there is no memory for the read at the moment")]
    NoMemory,
    #[error("the namespace has stopped")]
    Stopped,
}

impl ReadError {
    /// Returns whether the blocks themselves may be the cause.
    pub(crate) fn may_be_damage(self) -> bool {
        matches!(self, ReadError::Corrupt | ReadError::Device(_)) && self != ReadError::Device(DeviceError::Gone)
    }
}

/// The next step that mends a damaged or suspect log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remedy {
    /// The log is whole, as far as the store knows.
    Nothing,
    /// The store writes a patch. `LogEvent::DamageChanged` follows.
    Wait,
    /// `LogRepairs::patch` needs so many bytes of another replica's batches, from this offset on.
    Fetch { from: Offset, bytes: usize },
    /// No patch can work. `LogRepairs::drop_damaged` would remove at least the records from this offset on.
    Drop { from: Offset },
}

/// What the copy of a rolled segment reads (dataplane/TIERED.md).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SegmentRequest {
    /// Bytes, whatever the borders of the batches. The position counts from the start of the segment.
    Bytes { position: u64, length: usize },
    /// The producers as they were at the end of the segment, in the order of their ids.
    Producers { from: ProducerId, count_max: usize },
    /// The aborted transactions whose markers lie in the segment, from this marker on.
    Aborted { from: Offset, count_max: usize },
}

/// `next` says where the next page begins. A page may be short or empty even if it is not the last.
#[derive(Clone, Debug)]
pub enum SegmentAnswer {
    Bytes(Vec<BufferRef>),
    Producers { states: Vec<ProducerState>, next: Option<ProducerId> },
    Aborted { ranges: Vec<AbortedRange>, next: Option<Offset> },
}

/// Why a truncation has not reached its offset. The log is valid, and may be shorter than before.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TruncateError {
    #[error(transparent)]
    Read(ReadError),
    /// `LogEvent::Room` tells when to try again.
    #[error(
        "the namespace has no room for the state that the truncation changes; delete records, or enlarge data.size"
    )]
    Full,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TruncateOutcome {
    Done,
    /// It takes several turns. `LogEvent::Truncated` follows. Until then, the partition refuses appends.
    Reading,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum PressureLevel {
    #[default]
    None,
    /// Three quarters of the journal are in use. The node stops reading from producers.
    StopReading,
    /// Appends are refused.
    Refusing,
}

/// Why a namespace has stopped (nvme/README.md rule 6). Only a restart of the dataplane helps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StopReason {
    #[error("a write to the journal, or the flush behind it, failed: {0}")]
    Commit(DeviceError),
    #[error("a data write failed: {0}")]
    Data(DeviceError),
    #[error("a flush failed: {0}")]
    Flush(DeviceError),
    #[error("a write of a checkpoint failed: {0}")]
    Checkpoint(DeviceError),
    #[error("a write of the superblock failed: {0}")]
    Superblock(DeviceError),
    /// The device has ended the use of the namespace, whichever requests were in flight.
    #[error("{0}")]
    Device(DeviceError),
}

impl StopReason {
    pub fn error(self) -> DeviceError {
        use StopReason::*;
        let (Commit(error) | Data(error) | Flush(error) | Checkpoint(error) | Superblock(error) | Device(error)) = self;
        error
    }
}

/// What a block holds, if not records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum BlockClass {
    Superblock,
    Root,
    Directory,
    Blob,
    Page,
    Index,
}

#[derive(Debug)]
pub enum LogEvent {
    /// All records below the offset are durable.
    Durable { slot: LogSlot, up_to: Offset },
    /// A journal commit is durable. For metrics. `bytes` are its own blocks, and `shared` those that it has written again.
    Committed { bytes: usize, shared: usize, took: Duration },
    /// The namespace has stopped. Whether the records from `from` on are stored shows only when it is opened again.
    AppendFailed { slot: LogSlot, from: Offset },
    /// The end of a read that `Store::read` began.
    ReadDone { ticket: ReadTicket, result: Result<BufferRef, ReadError> },
    /// The end of a read that `Store::read_segment` began.
    SegmentRead { ticket: ReadTicket, result: Result<SegmentAnswer, ReadError> },
    /// Retention has deleted segments. That need not be durable yet.
    Expired { slot: LogSlot, records: ExpiredRecords },
    /// So many copied segments were deleted early, because space is short. For metrics.
    Evicted { segments: u64 },
    /// Batches from about this offset on cannot be read. Reported once, until a read of them succeeds.
    Unreadable { partition: PartitionId, from: Offset, error: ReadError },
    /// The scrub has found that the batches with these offsets cannot be read. Each cycle reports them again, and a
    /// failed read may.
    Damaged { partition: PartitionId, offsets: std::ops::Range<Offset> },
    /// `Store::damaged_offsets` or `Store::remedy` has changed. The partition may have been deleted since.
    DamageChanged { slot: LogSlot },
    /// The scrub has found damaged blocks, and their contents are stored again.
    Repaired { class: BlockClass },
    /// The scrub has found damaged blocks that it cannot repair.
    Unrepaired { class: BlockClass },
    /// The scrub has read so many more bytes. For metrics.
    Scrubbed { bytes: u64 },
    /// The scrub has read all that this core had stored when the cycle began.
    ScrubEnded { began: WallMillis },
    /// The log start was moved, by retention or by `Store::set_log_start`, and that is durable.
    LogStartMoved { slot: LogSlot, to: Offset },
    /// Readers see another log start, which is not durable yet.
    LogStartStaged { slot: LogSlot },
    /// The end of a truncation for which `Store::truncate` returned `Reading`.
    Truncated { slot: LogSlot, result: Result<Offset, TruncateError> },
    /// The end of `Store::survey_logs`.
    Surveyed(CleanerSurvey),
    /// The end of a pass that `Store::clean` began. With `Ok`, the cleaned log is durable.
    Cleaned { partition: PartitionId, result: Result<PassReport, PassError> },
    /// The deletion of the partition is durable.
    Deleted { partition: PartitionId },
    /// The view that `Store::save_view` got is durable.
    ViewSaved { metadata_offset: i64 },
    /// A write or flush has failed, here or on another core. Nothing more is written.
    NamespaceStopped { reason: StopReason },
    /// The use of the journal has reached another level.
    Pressure { level: PressureLevel },
    /// Callers that were refused with `Pressure` or `Full` can try again.
    Room,
    /// The clean stop is complete.
    Stopped,
}

/// What retention has deleted from one log at once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExpiredRecords {
    pub offsets: std::ops::Range<Offset>,
    /// The bytes that have left the namespace.
    pub bytes: u64,
    /// The object store still has the records.
    pub stay_remote: bool,
}

/// How much free space the namespace has (nvme/SPACE.md#when-space-runs-short).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SpaceLevel {
    Plenty,
    Short,
    /// Appends are refused, or will be soon.
    Exhausted,
}

/// The space of a whole namespace, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NamespaceSpace {
    /// For a file, the size to which it can grow.
    pub capacity: u64,
    /// What is neither in use nor kept in reserve.
    pub free: u64,
    /// The records that fit into the free space.
    pub usable: u64,
}

/// A message from a store to the slab pool. Cores count within the drive, and all other numbers count blocks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SlabPoolRequest {
    /// The core gets up to `wanted` blocks, and at least `needed`. If the pool has fewer, the core gets only what it
    /// lacks `for_reserves`.
    Blocks { core: CoreId, for_reserves: u64, needed: u64, wanted: u64 },
    /// The core does not need these free blocks. The `uncleared` ones among them may hold deleted records.
    Released { core: CoreId, blocks: BlockMap, uncleared: Box<[Range<u64>]> },
    /// The blocks of `SlabPoolReply::Clear` are clear. `is_busy`: clients append.
    Cleared { is_busy: bool },
    /// The free blocks of the core beyond its reserves, and how many its partitions may yet take beside their records.
    Spare { core: CoreId, blocks: i64, overhead: u64 },
    /// The ring of this core needs no more zeroes. Its share of the write rate is free.
    RingWritten,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SlabPoolReply {
    /// The answer to `SlabPoolRequest::Blocks`. `is_refused`: the pool does not have what was needed.
    /// The `uncleared` blocks may hold deleted records.
    Blocks { blocks: BlockMap, uncleared: Box<[Range<u64>]>, is_refused: bool },
    /// The pool lends free blocks that may hold deleted records, for the core to clear them.
    Clear(BlockRange),
    /// All cores hear of each change.
    Level(SpaceLevel),
}
