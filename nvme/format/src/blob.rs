//! The blob of a partition in a checkpoint. It contains everything that a recovery needs to know about the partition,
//! so recovery does not read extents. The directory that names a blob contains its CRC.

use crate::codec::{FieldReader, Length, Malformed, Sink, Stored, encode_count, stored};
use crate::extent::ExtentAddress;
use crate::index::IndexEntry;
use base::{LeaderEpoch, Offset, PartitionId, Position, ProducerEpoch, ProducerId, Sequence, Tenancy, WallMillis};

const MAGIC: u32 = u32::from_le_bytes(*b"PXPB");
/// Version of a blob whose extents are all readable.
const VERSION: u16 = 1;
/// Version of a blob in which an operator has given up bytes. Each extent lists them.
const VERSION_GIVEN_UP: u16 = 2;
/// Version of a blob whose log has a cleaned part. Each extent lists given-up bytes here, too.
const VERSION_CLEANED: u16 = 3;
/// Version of a blob whose log has open transactions. It may have a cleaned part, and each extent lists given-up bytes.
const VERSION_BEGUN: u16 = 4;
/// Number of batches per producer whose duplicates are recognised, as in Kafka.
pub const PRODUCER_BATCHES: usize = 5;

/// The number of a partition's last change. A shard never uses a number twice.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Version(pub u64);

/// A segment: the records from its base offset to the next segment's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Segment {
    pub base: Offset,
    pub position: Position,
    pub largest_timestamp: WallMillis,
    pub offset_of_largest: Offset,
    /// Largest timestamp of the first batch. The age of the segment counts from it.
    pub rolls_from: Option<WallMillis>,
    /// Time of the last append.
    pub modified: WallMillis,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochStart {
    pub epoch: LeaderEpoch,
    pub offset: Offset,
}

/// A batch of a producer, to recognise duplicates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerBatch {
    pub first_sequence: Sequence,
    pub last_sequence: Sequence,
    pub base_offset: Offset,
    pub last_offset: Offset,
    pub timestamp: WallMillis,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProducerState {
    pub id: ProducerId,
    pub epoch: ProducerEpoch,
    pub coordinator_epoch: i32,
    pub last_timestamp: WallMillis,
    /// Offset of the producer's last record or marker. A truncation at or below it changes this state.
    pub last_offset: Offset,
    /// First offset of the producer's open transaction.
    pub transaction: Option<Offset>,
    /// The last few batches, oldest first.
    pub batches: Vec<ProducerBatch>,
}

/// An aborted transaction, as in Kafka's transaction index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortedRange {
    pub producer: ProducerId,
    pub first: Offset,
    /// Offset of the marker.
    pub last: Offset,
    /// Last stable offset when the marker was appended.
    pub last_stable: Offset,
}

/// When the first batch of an open transaction was appended, by the clock of this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BegunTransaction {
    pub first: Offset,
    pub at: WallMillis,
}

/// A transaction that has ended, while its marker may be above the high watermark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EndedTransaction {
    pub first: Offset,
    pub marker: Offset,
}

/// The state of all producers at an offset. A truncation starts from it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProducerSnapshot {
    pub offset: Offset,
    pub position: Position,
    /// Largest timestamp and its offset in the segment up to here.
    pub largest_timestamp: WallMillis,
    pub offset_of_largest: Offset,
    pub producers: Vec<ProducerState>,
}

/// Place of the index blocks of a full extent. `block` counts from the start of the extent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IndexPlace {
    pub block: u32,
    pub entries: u32,
}

/// Bytes of an extent that an operator gave up because they cannot be read. They are whole stretches and whole batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GivenUp {
    /// Range in the extent in bytes.
    pub from: u32,
    pub to: u32,
    pub first: Offset,
    pub next: Offset,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExtentState {
    pub address: ExtentAddress,
    pub tenancy: Tenancy,
    pub position: Position,
    pub base_offset: Offset,
    /// Bytes of batches in the extent.
    pub len: u64,
    /// Bytes from the start of the extent that were sent to the device. They are whole blocks.
    pub submitted: u64,
    pub sealed: bool,
    /// Largest timestamp and its offset in the whole extent.
    pub largest_timestamp: i64,
    pub offset_of_largest: Offset,
    /// Index entries that are in no index block.
    pub entries: Vec<IndexEntry>,
    /// Place of the index blocks, whose entries come before `entries`.
    pub index: Option<IndexPlace>,
    /// Sorted by position.
    pub given_up: Vec<GivenUp>,
}

/// The cleaned part of a compacted log: what the last pass of the cleaner has written (nvme/COMPACTION.md). Its
/// positions count all bytes that the passes over this partition have written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CleanedLog {
    /// The first offset of the appended part, which follows.
    pub end: Offset,
    pub end_position: Position,
    /// The records that the pass has left. Retention may have deleted some since.
    pub records: u64,
    /// A segment may be empty. There are none if retention has deleted them all.
    pub segments: Vec<Segment>,
    /// They are sealed and contiguous, and the last one ends at `end_position`.
    pub extents: Vec<ExtentState>,
}

/// A batch, or the rest of one, at the end of the log. It may not be in any readable block yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TailPart {
    pub position: Position,
    pub base: Offset,
    pub last: Offset,
    /// The part is the rest of a batch, without its start.
    pub is_rest: bool,
    pub len: u32,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionBlob {
    pub id: PartitionId,
    pub version: Version,
    pub created_at: i64,
    pub log_start: Offset,
    pub end: Offset,
    pub end_position: Position,
    pub high_watermark: Offset,
    pub epochs: Vec<EpochStart>,
    pub segments: Vec<Segment>,
    pub extents: Vec<ExtentState>,
    pub producers: Vec<ProducerState>,
    pub snapshots: Vec<ProducerSnapshot>,
    pub aborted: Vec<AbortedRange>,
    pub begun: Vec<BegunTransaction>,
    pub ended: Vec<EndedTransaction>,
    /// The first offset whose keys no pass of the cleaner has read.
    pub dirty_offset: Option<Offset>,
    /// `segments` and `extents` hold the offsets behind this part.
    pub cleaned: Option<CleanedLog>,
    /// Size of the largest batch so far. The size of the next extent depends on it.
    pub largest_batch: u32,
    /// Records from this offset on may be lost. The partition refuses appends until the operator accepts the loss.
    pub suspect: Option<Offset>,
    pub tail: Vec<TailPart>,
    pub tail_bytes: Vec<u8>,
}

stored! {
    Version { 0 };
    Segment { base, position, largest_timestamp, offset_of_largest, rolls_from, modified };
    EpochStart { epoch, offset };
    ProducerBatch { first_sequence, last_sequence, base_offset, last_offset, timestamp };
    AbortedRange { producer, first, last, last_stable };
    BegunTransaction { first, at };
    EndedTransaction { first, marker };
    ProducerSnapshot { offset, position, largest_timestamp, offset_of_largest, producers };
    IndexPlace { block, entries };
    GivenUp { from, to, first, next } if |given_up| given_up.from < given_up.to;
    TailPart { position, base, last, is_rest, len };
}

impl Stored<'_> for ProducerState {
    fn encode(&self, sink: &mut impl Sink) {
        self.id.encode(sink);
        self.epoch.encode(sink);
        self.coordinator_epoch.encode(sink);
        self.last_timestamp.encode(sink);
        self.last_offset.encode(sink);
        self.transaction.encode(sink);
        (self.batches.len() as u8).encode(sink);
        self.batches.iter().for_each(|batch| batch.encode(sink));
    }

    fn decode(reader: &mut FieldReader<'_>) -> Result<ProducerState, Malformed> {
        let mut state = ProducerState {
            id: reader.read()?,
            epoch: reader.read()?,
            coordinator_epoch: reader.read()?,
            last_timestamp: reader.read()?,
            last_offset: reader.read()?,
            transaction: reader.read()?,
            batches: Vec::new(),
        };
        let count: u8 = reader.read()?;
        if usize::from(count) > PRODUCER_BATCHES {
            return Err(Malformed);
        }
        state.batches = (0..count).map(|_| reader.read()).collect::<Result<_, _>>()?;
        Ok(state)
    }
}

impl ExtentState {
    fn encode(&self, layout: u16, sink: &mut impl Sink) {
        self.address.encode(sink);
        self.tenancy.encode(sink);
        self.position.encode(sink);
        self.base_offset.encode(sink);
        self.len.encode(sink);
        self.submitted.encode(sink);
        self.sealed.encode(sink);
        self.largest_timestamp.encode(sink);
        self.offset_of_largest.encode(sink);
        self.entries.encode(sink);
        self.index.encode(sink);
        if layout >= VERSION_GIVEN_UP {
            self.given_up.encode(sink);
        }
    }

    fn decode(layout: u16, reader: &mut FieldReader<'_>) -> Result<ExtentState, Malformed> {
        let state = ExtentState {
            address: reader.read()?,
            tenancy: reader.read()?,
            position: reader.read()?,
            base_offset: reader.read()?,
            len: reader.read()?,
            submitted: reader.read()?,
            sealed: reader.read()?,
            largest_timestamp: reader.read()?,
            offset_of_largest: reader.read()?,
            entries: reader.read()?,
            index: reader.read()?,
            given_up: if layout >= VERSION_GIVEN_UP { reader.read()? } else { Vec::new() },
        };
        let size = state.address.order.bytes();
        let in_order = state.given_up.windows(2).all(|pair| pair[0].to <= pair[1].from);
        let inside = state.given_up.last().is_none_or(|last| u64::from(last.to) <= state.len);
        let sound = state.len <= size && state.submitted <= size && in_order && inside;
        if sound { Ok(state) } else { Err(Malformed) }
    }
}

impl Stored<'_> for CleanedLog {
    fn encode(&self, sink: &mut impl Sink) {
        (self.end, self.end_position).encode(sink);
        self.records.encode(sink);
        self.segments.encode(sink);
        encode_count(self.extents.len(), sink);
        self.extents.iter().for_each(|extent| extent.encode(VERSION_CLEANED, sink));
    }

    fn decode(reader: &mut FieldReader<'_>) -> Result<CleanedLog, Malformed> {
        let log = CleanedLog {
            end: reader.read()?,
            end_position: reader.read()?,
            records: reader.read()?,
            segments: reader.read()?,
            extents: (0..reader.read::<u32>()?)
                .map(|_| ExtentState::decode(VERSION_CLEANED, reader))
                .collect::<Result<_, _>>()?,
        };
        if log.is_sound() { Ok(log) } else { Err(Malformed) }
    }
}

impl CleanedLog {
    fn is_sound(&self) -> bool {
        let starts = self.extents.iter().map(|extent| extent.position.0).chain([self.end_position.0]);
        let ends_at = |(extent, end): (&ExtentState, u64)| extent.position.0.checked_add(extent.len) == Some(end);
        let bases = self.segments.iter().map(|segment| segment.base).chain([self.end]);
        let positions = self.segments.iter().map(|segment| segment.position.0).chain([self.end_position.0]);
        self.extents.iter().all(|extent| extent.sealed)
            && self.extents.iter().zip(starts.skip(1)).all(ends_at)
            && bases.is_sorted_by(|a, b| a < b)
            && positions.is_sorted()
    }
}

impl PartitionBlob {
    /// The extents of the cleaned part, and then those of the appended part.
    pub fn all_extents(&self) -> impl Iterator<Item = &ExtentState> {
        self.cleaned.iter().flat_map(|cleaned| &cleaned.extents).chain(&self.extents)
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(512 + self.tail_bytes.len());
        let layout = self.layout();
        (MAGIC, layout).encode(&mut bytes);
        self.id.encode(&mut bytes);
        self.version.encode(&mut bytes);
        self.created_at.encode(&mut bytes);
        self.log_start.encode(&mut bytes);
        self.end.encode(&mut bytes);
        self.end_position.encode(&mut bytes);
        self.high_watermark.encode(&mut bytes);
        self.epochs.encode(&mut bytes);
        self.segments.encode(&mut bytes);
        encode_count(self.extents.len(), &mut bytes);
        self.extents.iter().for_each(|extent| extent.encode(layout, &mut bytes));
        self.producers.encode(&mut bytes);
        self.snapshots.encode(&mut bytes);
        self.aborted.encode(&mut bytes);
        self.ended.encode(&mut bytes);
        self.dirty_offset.encode(&mut bytes);
        self.largest_batch.encode(&mut bytes);
        self.suspect.encode(&mut bytes);
        self.tail.encode(&mut bytes);
        self.tail_bytes.as_slice().encode(&mut bytes);
        if layout == VERSION_BEGUN {
            self.cleaned.is_some().encode(&mut bytes);
        }
        self.cleaned.iter().for_each(|cleaned| cleaned.encode(&mut bytes));
        if layout == VERSION_BEGUN {
            self.begun.encode(&mut bytes);
        }
        bytes
    }

    /// Encodes the blob, and tries to stay within `limit` bytes. It leaves out the oldest snapshots first, and then the
    /// producers that were idle longest. Records and open transactions always stay, so the result may still be too
    /// long. Returns the bytes and the number of producers that were left out.
    pub fn encode_within(mut self, limit: usize) -> (Vec<u8>, usize) {
        let whole = self.encode();
        let mut excess = whole.len().saturating_sub(limit);
        if excess == 0 {
            return (whole, 0);
        }
        self.snapshots.retain(|snapshot| !leave_out(snapshot, &mut excess));
        let producers = self.producers.len();
        self.producers.sort_unstable_by_key(|state| state.last_offset);
        self.producers.retain(|state| state.transaction.is_some() || !leave_out(state, &mut excess));
        self.producers.sort_unstable_by_key(|state| state.id);
        (self.encode(), producers - self.producers.len())
    }

    pub fn decode(bytes: &[u8]) -> Result<PartitionBlob, Malformed> {
        let mut reader = FieldReader::new(bytes);
        let (magic, layout): (u32, u16) = reader.read()?;
        if magic != MAGIC || !(VERSION..=VERSION_BEGUN).contains(&layout) {
            return Err(Malformed);
        }
        let blob = PartitionBlob {
            id: reader.read()?,
            version: reader.read()?,
            created_at: reader.read()?,
            log_start: reader.read()?,
            end: reader.read()?,
            end_position: reader.read()?,
            high_watermark: reader.read()?,
            epochs: reader.read()?,
            segments: reader.read()?,
            extents: (0..reader.read::<u32>()?)
                .map(|_| ExtentState::decode(layout, &mut reader))
                .collect::<Result<_, _>>()?,
            producers: reader.read()?,
            snapshots: reader.read()?,
            aborted: reader.read()?,
            ended: reader.read()?,
            dirty_offset: reader.read()?,
            largest_batch: reader.read()?,
            suspect: reader.read()?,
            tail: reader.read()?,
            tail_bytes: reader.read::<&[u8]>()?.to_vec(),
            cleaned: match layout {
                VERSION_CLEANED => Some(reader.read()?),
                VERSION_BEGUN if reader.read()? => Some(reader.read()?),
                _ => None,
            },
            begun: if layout == VERSION_BEGUN { reader.read()? } else { Vec::new() },
        };
        let sound = reader.rest().is_empty() && blob.layout() == layout && blob.is_sound();
        if sound { Ok(blob) } else { Err(Malformed) }
    }

    /// Returns the version of the layout: the oldest one that can hold the blob.
    fn layout(&self) -> u16 {
        if !self.begun.is_empty() {
            return VERSION_BEGUN;
        }
        if self.cleaned.is_some() {
            return VERSION_CLEANED;
        }
        let whole = self.extents.iter().all(|extent| extent.given_up.is_empty());
        if whole { VERSION } else { VERSION_GIVEN_UP }
    }

    /// Checks that the parts of the tail are contiguous, end at the end of the log, and match `tail_bytes`.
    fn is_sound(&self) -> bool {
        let mut at = self.tail.first().map_or(self.end_position.0, |part| part.position.0);
        for part in &self.tail {
            if part.position.0 != at {
                return false;
            }
            at = at.saturating_add(u64::from(part.len));
        }
        let bytes: u64 = self.tail.iter().map(|part| u64::from(part.len)).sum();
        at == self.end_position.0 && bytes == self.tail_bytes.len() as u64 && self.log_start <= self.end
    }
}

/// `excess` is the number of bytes by which a blob is too long. Returns true if `part` must be left out for that
/// reason, and reduces `excess` by the length of `part`.
fn leave_out<'a>(part: &impl Stored<'a>, excess: &mut usize) -> bool {
    let (is_too_long, mut length) = (*excess > 0, Length(0));
    part.encode(&mut length);
    *excess = excess.saturating_sub(length.0);
    is_too_long
}
