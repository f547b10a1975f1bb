//! The state of a partition in a checkpoint: its blob, and the lists that the blob's pages hold. It contains everything
//! that a recovery needs to know about the partition, so recovery does not read extents.

use crate::block_map::BlockMap;
use crate::codec::{FieldReader, Malformed, Sink, Stored, encode_count, stored};
use crate::index::IndexEntry;
use crate::pages::{StateList, StatePage, fill};
use arrayvec::ArrayVec;
use base::{LeaderEpoch, Offset, PartitionId, Position, ProducerEpoch, ProducerId, Sequence, Tenancy, WallMillis};

pub(crate) const MAGIC: u32 = u32::from_le_bytes(*b"PXPB");
/// The version of the layout. `older.rs` reads the earlier ones.
pub(crate) const VERSION: u16 = 5;
/// The same layout, followed by the local start. Only a log with remote records has it, so no blob grows in an upgrade.
pub(crate) const VERSION_TIERED: u16 = 6;
/// Number of batches per producer whose duplicates are recognised, as in Kafka.
pub const PRODUCER_BATCHES: usize = 5;
/// Size of a batch header in Kafka's format, and where it has two of its fields.
pub const BATCH_HEADER: usize = 61;
const LENGTH_AT: usize = 8;
const LAST_OFFSET_DELTA_AT: usize = 23;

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
    pub batches: ArrayVec<ProducerBatch, PRODUCER_BATCHES>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredProducer {
    pub state: ProducerState,
    /// When the first batch of its open transaction was appended, by the clock of this node.
    pub began: Option<WallMillis>,
}

/// The state of a producer at a segment's base or at a mark, which a later batch has replaced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EarlierState {
    pub replaced_at: Offset,
    pub state: ProducerState,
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

/// A transaction that has ended, while its marker may be above the high watermark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EndedTransaction {
    pub first: Offset,
    pub marker: Offset,
}

/// An offset within a segment for which the history has the state of all producers. A truncation starts from it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HistoryMark {
    pub offset: Offset,
    pub position: Position,
    /// Largest timestamp and its offset in the segment up to here.
    pub largest_timestamp: WallMillis,
    pub offset_of_largest: Offset,
}

/// Place of the index blocks of a full extent. `block` counts from the start of the extent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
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
    pub blocks: BlockMap,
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

/// A cleaned part of a compacted log: what one pass of the cleaner has written (nvme/COMPACTION.md). Its
/// positions count all bytes that the passes over this partition have written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CleanedLog {
    /// The first offset of the next part.
    pub end: Offset,
    pub end_position: Position,
    /// The records that the pass has left. Retention may have deleted some since.
    pub records: u64,
    /// A segment may be empty.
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
    /// The records from the log start up to this offset are only in an object store.
    pub local_start: Offset,
    pub end: Offset,
    pub end_position: Position,
    pub high_watermark: Offset,
    pub epochs: Vec<EpochStart>,
    pub segments: Vec<Segment>,
    pub extents: Vec<ExtentState>,
    /// In the order of their ids.
    pub producers: Vec<StoredProducer>,
    pub history: Vec<EarlierState>,
    /// The history is complete for the segment bases and marks from this offset on.
    pub history_from: Offset,
    pub marks: Vec<HistoryMark>,
    pub aborted: Vec<AbortedRange>,
    pub ended: Vec<EndedTransaction>,
    /// The first offset whose keys no pass of the cleaner has read.
    pub dirty_offset: Option<Offset>,
    /// In the order of their offsets. `segments` and `extents` hold the offsets after these parts.
    pub cleaned: Vec<CleanedLog>,
    /// The position at which the cleaner writes next.
    pub cleaned_end: Position,
    /// Records from this offset on may be lost. The partition refuses appends until the operator accepts the loss.
    pub suspect: Option<Offset>,
    /// Sorted by list. `history` and `aborted` never have the items of their pages.
    pub pages: Vec<StatePage>,
    /// Only the first part can be the rest of a batch.
    pub tail: Vec<TailPart>,
    pub tail_bytes: Vec<u8>,
}

stored! {
    Version { 0 };
    Segment { base, position, largest_timestamp, offset_of_largest, rolls_from, modified };
    EpochStart { epoch, offset };
    ProducerBatch { first_sequence, last_sequence, base_offset, last_offset, timestamp };
    ProducerState { id, epoch, coordinator_epoch, last_timestamp, last_offset, transaction, batches };
    StoredProducer { state, began };
    EarlierState { replaced_at, state };
    HistoryMark { offset, position, largest_timestamp, offset_of_largest };
    AbortedRange { producer, first, last, last_stable };
    EndedTransaction { first, marker };
    IndexPlace { block, entries };
    GivenUp { from, to, first, next } if |given_up| given_up.from < given_up.to;
    TailPart { position, base, last, is_rest, len };
    ExtentState {
        blocks, tenancy, position, base_offset, len, submitted, sealed, largest_timestamp, offset_of_largest, entries,
        index, given_up,
    } if ExtentState::is_sound;
    CleanedLog { end, end_position, records, segments, extents };
}

impl Stored<'_> for ArrayVec<ProducerBatch, PRODUCER_BATCHES> {
    fn encode(&self, sink: &mut impl Sink) {
        (self.len() as u8).encode(sink);
        self.iter().for_each(|batch| batch.encode(sink));
    }

    fn decode(reader: &mut FieldReader<'_>) -> Result<Self, Malformed> {
        let count: u8 = reader.read()?;
        if usize::from(count) > PRODUCER_BATCHES {
            return Err(Malformed);
        }
        (0..count).map(|_| reader.read()).collect()
    }
}

impl ExtentState {
    pub(crate) fn is_sound(&self) -> bool {
        let size = self.blocks.bytes();
        let in_order = self.given_up.windows(2).all(|pair| pair[0].to <= pair[1].from);
        let inside = self.given_up.last().is_none_or(|last| u64::from(last.to) <= self.len);
        let has_index = self.index.is_none_or(|place| place.end() <= u64::from(self.blocks.count()));
        self.len <= size && self.submitted <= size && in_order && inside && has_index
    }
}

impl IndexPlace {
    /// The number of the first block after the index.
    pub fn end(self) -> u64 {
        u64::from(self.block) + crate::index::index_blocks(self.entries as usize)
    }
}

impl CleanedLog {
    pub(crate) fn is_sound(&self) -> bool {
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
    /// The extents of the cleaned parts, and then those of the appended part.
    pub fn all_extents(&self) -> impl Iterator<Item = &ExtentState> {
        self.cleaned.iter().flat_map(|cleaned| &cleaned.extents).chain(&self.extents)
    }

    /// Encodes a blob whose lists have only the items that are in none of its pages.
    pub fn encode(&self) -> Vec<u8> {
        let mut entries = Vec::new();
        self.pages.iter().for_each(|page| page.encode(&mut entries));
        self.encode_with(&entries)
    }

    /// As `encode`, if the caller has encoded each of the `pages` into `entries`.
    pub fn encode_with(&self, entries: &[u8]) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(512 + self.tail_bytes.len() + entries.len());
        let is_tiered = self.local_start > self.log_start;
        (MAGIC, if is_tiered { VERSION_TIERED } else { VERSION }).encode(&mut bytes);
        self.id.encode(&mut bytes);
        self.version.encode(&mut bytes);
        self.created_at.encode(&mut bytes);
        self.log_start.encode(&mut bytes);
        self.end.encode(&mut bytes);
        self.end_position.encode(&mut bytes);
        self.high_watermark.encode(&mut bytes);
        self.epochs.encode(&mut bytes);
        self.segments.encode(&mut bytes);
        self.extents.encode(&mut bytes);
        self.producers.encode(&mut bytes);
        self.history.encode(&mut bytes);
        self.history_from.encode(&mut bytes);
        self.marks.encode(&mut bytes);
        self.aborted.encode(&mut bytes);
        self.ended.encode(&mut bytes);
        self.dirty_offset.encode(&mut bytes);
        self.cleaned.encode(&mut bytes);
        self.cleaned_end.encode(&mut bytes);
        self.suspect.encode(&mut bytes);
        encode_count(self.pages.len(), &mut bytes);
        bytes.put(entries);
        self.tail.first().copied().filter(|first| first.is_rest).encode(&mut bytes);
        self.tail_bytes.as_slice().encode(&mut bytes);
        if is_tiered {
            self.local_start.encode(&mut bytes);
        }
        bytes
    }

    /// Decodes what follows the version. `fill_lists` completes the blob.
    pub(crate) fn decode_fields(reader: &mut FieldReader<'_>) -> Result<PartitionBlob, Malformed> {
        let mut blob = PartitionBlob {
            id: reader.read()?,
            version: reader.read()?,
            created_at: reader.read()?,
            log_start: reader.read()?,
            local_start: Offset::ZERO,
            end: reader.read()?,
            end_position: reader.read()?,
            high_watermark: reader.read()?,
            epochs: reader.read()?,
            segments: reader.read()?,
            extents: reader.read()?,
            producers: reader.read()?,
            history: reader.read()?,
            history_from: reader.read()?,
            marks: reader.read()?,
            aborted: reader.read()?,
            ended: reader.read()?,
            dirty_offset: reader.read()?,
            cleaned: reader.read()?,
            cleaned_end: reader.read()?,
            suspect: reader.read()?,
            pages: reader.read()?,
            tail: reader.read::<Option<TailPart>>()?.into_iter().collect(),
            tail_bytes: reader.read::<&[u8]>()?.to_vec(),
        };
        if blob.tail.iter().any(|part| !part.is_rest) {
            return Err(Malformed);
        }
        blob.local_start = blob.log_start;
        blob.find_tail_batches()?;
        Ok(blob)
    }

    /// Adds the whole batches of `tail_bytes` to `tail`. Their headers tell their lengths and offsets.
    fn find_tail_batches(&mut self) -> Result<(), Malformed> {
        let start = self.end_position.0.checked_sub(self.tail_bytes.len() as u64).ok_or(Malformed)?;
        let mut at = self.tail.first().map_or(0, |rest| rest.len as usize);
        while at < self.tail_bytes.len() {
            let header: &[u8; BATCH_HEADER] = self.tail_bytes[at..].first_chunk().ok_or(Malformed)?;
            let field = |at: usize| u32::from_be_bytes([header[at], header[at + 1], header[at + 2], header[at + 3]]);
            let base = i64::from_be_bytes(*header.first_chunk().expect("a header is longer than its base offset"));
            let len = field(LENGTH_AT).checked_add(LENGTH_AT as u32 + 4).ok_or(Malformed)?;
            let last = base.checked_add((field(LAST_OFFSET_DELTA_AT) as i32).into()).ok_or(Malformed)?;
            let position = Position(start + at as u64);
            self.tail.push(TailPart { position, base: Offset(base), last: Offset(last), is_rest: false, len });
            at += len as usize;
        }
        Ok(())
    }

    /// The pages that `fill_lists` needs.
    pub fn pages_to_read(&self) -> impl Iterator<Item = &StatePage> {
        self.pages.iter().filter(|page| !page.list.is_read_on_demand())
    }

    /// Adds the items of `pages_to_read` to the lists. `contents` has the bytes of each of these pages.
    pub fn fill_lists(&mut self, contents: &[Vec<u8>]) -> Result<(), Malformed> {
        let to_read = self.pages.iter().filter(|page| !page.list.is_read_on_demand());
        let pages: Vec<(&StatePage, &[u8])> = to_read.zip(contents.iter().map(Vec::as_slice)).collect();
        for pages in pages.chunk_by(|one, next| one.0.list == next.0.list) {
            match pages[0].0.list {
                StateList::Epochs => fill(&mut self.epochs, pages)?,
                StateList::Segments => fill(&mut self.segments, pages)?,
                StateList::Extents => fill(&mut self.extents, pages)?,
                StateList::Ended => fill(&mut self.ended, pages)?,
                StateList::Producers => fill(&mut self.producers, pages)?,
                StateList::CleanedSegments(part) => {
                    fill(&mut self.cleaned.get_mut(part as usize).ok_or(Malformed)?.segments, pages)?;
                }
                StateList::CleanedExtents(part) => {
                    fill(&mut self.cleaned.get_mut(part as usize).ok_or(Malformed)?.extents, pages)?;
                }
                StateList::Aborted | StateList::History => unreachable!("these are read on demand"),
            }
        }
        if self.cleaned.iter().all(CleanedLog::is_sound) { Ok(()) } else { Err(Malformed) }
    }

    /// Checks that the parts of the tail are contiguous, end at the end of the log, and match `tail_bytes`.
    pub(crate) fn is_sound(&self) -> bool {
        let mut at = self.tail.first().map_or(self.end_position.0, |part| part.position.0);
        for part in &self.tail {
            if part.position.0 != at {
                return false;
            }
            at = at.saturating_add(u64::from(part.len));
        }
        let bytes: u64 = self.tail.iter().map(|part| u64::from(part.len)).sum();
        at == self.end_position.0
            && bytes == self.tail_bytes.len() as u64
            && self.local_start <= self.end
            && self.pages.is_sorted_by_key(|page| page.list)
    }
}
