//! The records of a journal commit: changes of partitions and shards, in the order in which they were made.
//!
//! Each change gives a partition a new version, and its record contains the versions before and after. So a replay
//! notices a missing change, and skips changes that a newer checkpoint contains.

pub use crate::blob::BATCH_HEADER;
pub use crate::blob::Version;
use crate::blob::{AbortedRange, CleanedLog, EpochStart, GivenUp, ProducerState};
use crate::block_map::BlockMap;
use crate::codec::{FieldReader, Length, Malformed, Sink, Stored, encode_count, stored};
use crate::index::IndexEntry;
use crate::older::{self, FixedExtent};
use base::{
    Block, LeaderEpoch, Offset, PartitionId, Position, ProducerEpoch, ProducerId, ShardId, Tenancy, Uuid, WallMillis,
};

/// The partition that a record changes, and its versions before and after.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Link {
    pub partition: PartitionId,
    /// Zero if the record creates the partition.
    pub previous: Version,
    pub version: Version,
}

/// Fields of both kinds of appends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppendFacts {
    /// The first batch starts a new segment.
    pub rolls: bool,
    pub previous_end: Offset,
    pub appended_at: WallMillis,
    /// Position of the first batch in the partition's log.
    pub position: Position,
    pub tenancy: Tenancy,
}

/// An append whose full blocks were written to the extent before this record. The rest, less than a block, is in
/// `remainder`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AppendDirect<'a> {
    /// First block of the write to the extent.
    pub direct_block: Block,
    /// Position, length and CRC of the write to the extent. It may begin before the first batch, with the rest of an
    /// earlier one.
    pub direct_from: Position,
    pub direct_len: u64,
    pub direct_crc: u32,
    /// Index entries of the stretches that this append completed.
    pub entries: Vec<IndexEntry>,
    /// The headers of all batches, 61 bytes each.
    pub headers: &'a [u8],
    /// The bytes behind the last full block.
    pub remainder: &'a [u8],
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExtentTaken {
    pub blocks: BlockMap,
    pub tenancy: Tenancy,
    /// Position and offset in the partition's log at which the extent starts.
    pub position: Position,
    pub base_offset: Offset,
}

/// A truncation. It removes everything from offset `to` on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Truncated {
    pub to: Offset,
    pub position: Position,
    /// Index entries of the last remaining extent. The last entry may be shorter than before, with a new CRC.
    pub entries: Vec<IndexEntry>,
    /// Largest timestamp and its offset, in the last remaining extent and in the last remaining segment.
    pub extent_largest: (WallMillis, Offset),
    pub segment_largest: (WallMillis, Offset),
    /// Earlier states of the producers that the truncation changes.
    pub producers: Vec<ProducerState>,
}

/// Removes all records. The log goes on at `at`, after records that are only in an object store (dataplane/TIERED.md).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Continued {
    pub log_start: Offset,
    pub at: Offset,
    pub epochs: Vec<EpochStart>,
    pub producers: Vec<ProducerState>,
}

/// A step of the cleaner. `log` replaces the records from `from` up to its end (nvme/COMPACTION.md).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CleanerStep {
    /// The end of the step before. `None` in the first step of a pass, which begins a new cleaned part.
    pub from: Option<Offset>,
    /// Its first segment replaces the last one of the step before, if both have the same base.
    pub log: CleanedLog,
    /// The position of the first batch that stays, in its part of the log.
    pub cut: Position,
    /// The pass has read the keys of the records below this offset.
    pub keys_read_until: Offset,
    /// Of the aborted transactions whose markers lie in the step and below `keys_read_until`, only these remain.
    pub aborted_kept: Vec<AbortedRange>,
}

/// A whole pass of the cleaner, in media formats 2 and 3. `log` replaces all records below its end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cleaned {
    pub log: CleanedLog,
    /// The pass has read the keys of the records below this offset.
    pub dirty_offset: Offset,
    /// The partition forgets the aborted transactions whose markers lie below `dirty_offset`, except those with these
    /// markers. The offsets rise.
    pub aborted_kept: Vec<Offset>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TransactionEnded {
    pub producer: ProducerId,
    pub epoch: ProducerEpoch,
    pub coordinator_epoch: i32,
    /// Offset of the marker.
    pub marker: Offset,
    pub aborted: bool,
    pub timestamp: WallMillis,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MoveState {
    Future,
    Current,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JournalChange<'a> {
    /// Whole batches, byte for byte as the client gets them.
    AppendInline {
        facts: AppendFacts,
        batches: &'a [u8],
    },
    AppendDirect {
        facts: AppendFacts,
        done: AppendDirect<'a>,
    },
    /// Offset of the creation in the metadata log. A deletion with a lower offset meant an earlier partition of the
    /// same name.
    Created {
        created_at: i64,
    },
    Deleted,
    ExtentTaken(ExtentTaken),
    /// The extent gets further blocks at its end.
    ExtentGrown {
        tenancy: Tenancy,
        blocks: BlockMap,
    },
    /// The extent keeps so many blocks. The others were never written.
    ExtentShrunk {
        tenancy: Tenancy,
        blocks: u32,
    },
    /// The extent has a new index, because the old one or a stretch is damaged.
    Reindexed {
        tenancy: Tenancy,
        entries: Vec<IndexEntry>,
    },
    /// An empty segment begins at the end of the log.
    Rolled,
    Truncated(Truncated),
    LogStartMoved {
        to: Offset,
    },
    /// Removes all records. The log goes on at this offset.
    Restarted {
        at: Offset,
    },
    /// The epoch -1 removes the epoch that starts at the offset, and adds none.
    EpochStarted {
        epoch: LeaderEpoch,
        offset: Offset,
    },
    HighWatermark {
        offset: Offset,
    },
    TransactionEnded(TransactionEnded),
    DirtyOffset {
        offset: Offset,
    },
    /// The formats up to 3 have this record, but no release writes it. A replay keeps the extent.
    ExtentFreed {
        extent: FixedExtent,
        tenancy: Tenancy,
    },
    Moved {
        namespace: Uuid,
        state: MoveState,
    },
    /// The operator accepted the loss of the records behind `end`.
    LossAccepted {
        end: Offset,
    },
    /// The operator gave up bytes of an extent that cannot be read. The log goes on behind them.
    GivenUp {
        tenancy: Tenancy,
        ranges: Vec<GivenUp>,
    },
    Cleaned(Cleaned),
    CleanerStep(CleanerStep),
    /// The appended part is empty, and the extents of the cleaned parts take its place. A truncation into them follows.
    Rejoined,
    /// Removes the local segments before this offset, and keeps the log start.
    LocalStartMoved {
        to: Offset,
    },
    Continued(Continued),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JournalRecord<'a> {
    Partition(Link, JournalChange<'a>),
    /// Up to media format 3, a shard owned slabs. A replay ignores these two records.
    SlabTaken {
        slab: u32,
    },
    SlabReleased {
        slab: u32,
    },
    /// Up to media format 3, a part of the saved view. The last part makes the view valid.
    ViewPart {
        metadata_offset: i64,
        total: u32,
        at: u32,
        bytes: &'a [u8],
    },
    CheckpointPublished {
        sequence: u64,
        root: u8,
    },
}

/// A record and its shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JournalRecordView<'a> {
    pub shard: ShardId,
    pub record: JournalRecord<'a>,
}

/// Every record starts at a multiple of this.
pub const RECORD_ALIGN: usize = 8;
/// Size of kind, flags, shard and length.
const HEAD: usize = 8;
/// Size of partition, previous version and version.
const LINK: usize = 36;
/// Size of the encoded `AppendFacts`.
const FACTS: usize = 33;
/// Size of the numbers and counts in `AppendDirect`, with the padding of its record.
const DIRECT_FIELDS: usize = 48;
/// Distance from the start of an inline append to its batches. The store copies the batches there and changes their
/// offsets in place.
pub const INLINE_BATCHES_AT: usize = HEAD + LINK + FACTS + 4;

const APPEND_INLINE: u8 = 1;
/// Up to media format 3, an extent had a fixed size.
const OLDER_EXTENT_TAKEN: u8 = 5;
const SLAB_TAKEN: u8 = 32;
const SLAB_RELEASED: u8 = 33;
const VIEW_PART: u8 = 34;
const CHECKPOINT_PUBLISHED: u8 = 35;

/// Encodes and decodes the changes. Lists the number of each in the journal, its name, and its fields in the order in
/// which they are stored.
macro_rules! stored_changes {
    ($($kind:tt $name:literal $change:ident $(($value:ident))? $({ $($field:ident),* })?;)*) => {
        impl<'a> JournalChange<'a> {
            /// Returns the name for dumps.
            pub fn name(&self) -> &'static str {
                match self {
                    $(JournalChange::$change { .. } => $name,)*
                }
            }

            /// Returns the size of the change in its record.
            pub fn encoded_len(&self) -> usize {
                let mut length = Length(0);
                self.encode(&mut length);
                length.0
            }

            fn kind(&self) -> u8 {
                match self {
                    $(JournalChange::$change { .. } => $kind,)*
                }
            }

            fn encode(&self, sink: &mut impl Sink) {
                match self {
                    $(JournalChange::$change $(($value))? $({ $($field),* })? => {
                        $($value.encode(sink);)?
                        $($($field.encode(sink);)*)?
                    })*
                }
            }

            fn decode(kind: u8, reader: &mut FieldReader<'a>) -> Result<JournalChange<'a>, Malformed> {
                Ok(match kind {
                    $($kind => {
                        $(let $value = reader.read()?;)?
                        $($(let $field = reader.read()?;)*)?
                        JournalChange::$change $(($value))? $({ $($field),* })?
                    })*
                    OLDER_EXTENT_TAKEN => JournalChange::ExtentTaken(older_extent_taken(reader)?),
                    _ => return Err(Malformed),
                })
            }
        }
    };
}

stored_changes! {
    APPEND_INLINE "append-inline" AppendInline { facts, batches };
    2 "append-direct" AppendDirect { facts, done };
    3 "created" Created { created_at };
    4 "deleted" Deleted;
    6 "extent-freed" ExtentFreed { extent, tenancy };
    7 "truncated" Truncated(truncated);
    8 "log-start-moved" LogStartMoved { to };
    9 "restarted" Restarted { at };
    10 "epoch-started" EpochStarted { epoch, offset };
    11 "high-watermark" HighWatermark { offset };
    13 "transaction-ended" TransactionEnded(ended);
    15 "dirty-offset" DirtyOffset { offset };
    16 "moved" Moved { namespace, state };
    17 "loss-accepted" LossAccepted { end };
    18 "given-up" GivenUp { tenancy, ranges };
    19 "cleaned" Cleaned(cleaned);
    20 "rejoined" Rejoined;
    21 "extent-taken" ExtentTaken(taken);
    22 "extent-grown" ExtentGrown { tenancy, blocks };
    23 "extent-shrunk" ExtentShrunk { tenancy, blocks };
    24 "cleaned" CleanerStep(step);
    25 "reindexed" Reindexed { tenancy, entries };
    26 "rolled" Rolled;
    27 "local-start-moved" LocalStartMoved { to };
    28 "continued" Continued(continued);
}

stored! {
    #[inline(always)]
    Link { partition, previous, version } if |link| link.previous < link.version;
    #[inline(always)]
    AppendFacts { rolls, previous_end, appended_at, position, tenancy };
    AppendDirect<'a> { direct_block, direct_from, direct_len, direct_crc, entries, headers, remainder }
        if |done| done.headers.len().is_multiple_of(BATCH_HEADER) && done.direct_block.0 < 1 << 48;
    ExtentTaken { blocks, tenancy, position, base_offset };
    Truncated { to, position, entries, extent_largest, segment_largest, producers };
    Continued { log_start, at, epochs, producers } if |continued| continued.log_start <= continued.at;
    CleanerStep { from, log, cut, keys_read_until, aborted_kept }
        if |step| step.log.is_sound() && !step.log.segments.is_empty();
    TransactionEnded { producer, epoch, coordinator_epoch, marker, aborted, timestamp };
}

fn older_extent_taken(reader: &mut FieldReader<'_>) -> Result<ExtentTaken, Malformed> {
    let blocks = older::extent_blocks(reader)?;
    let taken = ExtentTaken { blocks, tenancy: reader.read()?, position: reader.read()?, base_offset: reader.read()? };
    let _reserved: Option<u64> = reader.read()?;
    Ok(taken)
}

impl Stored<'_> for Cleaned {
    fn encode(&self, sink: &mut impl Sink) {
        older::encode_cleaned_log(&self.log, sink);
        self.dirty_offset.encode(sink);
        self.aborted_kept.encode(sink);
    }

    fn decode(reader: &mut FieldReader<'_>) -> Result<Cleaned, Malformed> {
        Ok(Cleaned { log: older::cleaned_log(reader)?, dirty_offset: reader.read()?, aborted_kept: reader.read()? })
    }
}

impl Stored<'_> for MoveState {
    fn encode(&self, sink: &mut impl Sink) {
        (*self == MoveState::Current).encode(sink);
    }

    fn decode(reader: &mut FieldReader<'_>) -> Result<MoveState, Malformed> {
        Ok(if reader.read()? { MoveState::Current } else { MoveState::Future })
    }
}

impl<'a> AppendDirect<'a> {
    /// Iterates over the headers.
    pub fn headers(&self) -> impl Iterator<Item = &'a [u8; BATCH_HEADER]> + use<'a> {
        self.headers.as_chunks::<BATCH_HEADER>().0.iter()
    }
}

impl<'a> JournalRecordView<'a> {
    fn kind(&self) -> u8 {
        match &self.record {
            JournalRecord::Partition(_, change) => change.kind(),
            JournalRecord::SlabTaken { .. } => SLAB_TAKEN,
            JournalRecord::SlabReleased { .. } => SLAB_RELEASED,
            JournalRecord::ViewPart { .. } => VIEW_PART,
            JournalRecord::CheckpointPublished { .. } => CHECKPOINT_PUBLISHED,
        }
    }

    fn encode_body(&self, sink: &mut impl Sink) {
        match &self.record {
            JournalRecord::Partition(link, change) => {
                link.encode(sink);
                change.encode(sink);
            }
            JournalRecord::SlabTaken { slab } | JournalRecord::SlabReleased { slab } => slab.encode(sink),
            JournalRecord::ViewPart { metadata_offset, total, at, bytes } => {
                metadata_offset.encode(sink);
                (*total, *at).encode(sink);
                bytes.encode(sink);
            }
            JournalRecord::CheckpointPublished { sequence, root } => (*sequence, *root).encode(sink),
        }
    }

    /// Returns the size of the record in a commit.
    pub fn encoded_len(&self) -> usize {
        let mut length = Length(HEAD);
        self.encode_body(&mut length);
        length.0.next_multiple_of(RECORD_ALIGN)
    }

    /// Writes exactly `encoded_len` bytes.
    pub fn encode(&self, sink: &mut impl Sink) {
        let mut length = Length(HEAD);
        self.encode_body(&mut length);
        encode_head(sink, self.kind(), self.shard, length.0);
        self.encode_body(sink);
        sink.put(&[0u8; RECORD_ALIGN][..length.0.next_multiple_of(RECORD_ALIGN) - length.0]);
    }

    pub fn decode(reader: &mut FieldReader<'a>) -> Result<JournalRecordView<'a>, Malformed> {
        let (kind, flags): (u8, u8) = reader.read()?;
        let (shard, length): (ShardId, u32) = reader.read()?;
        let length = length as usize;
        let body = reader.take(length.checked_sub(HEAD).ok_or(Malformed)?)?;
        reader.take(length.next_multiple_of(RECORD_ALIGN) - length)?;
        let mut body = FieldReader::new(body);
        let record = match kind {
            SLAB_TAKEN => JournalRecord::SlabTaken { slab: body.read()? },
            SLAB_RELEASED => JournalRecord::SlabReleased { slab: body.read()? },
            VIEW_PART => JournalRecord::ViewPart {
                metadata_offset: body.read()?,
                total: body.read()?,
                at: body.read()?,
                bytes: body.read()?,
            },
            CHECKPOINT_PUBLISHED => JournalRecord::CheckpointPublished { sequence: body.read()?, root: body.read()? },
            _ => JournalRecord::Partition(body.read()?, JournalChange::decode(kind, &mut body)?),
        };
        if flags == 0 && body.rest().is_empty() { Ok(JournalRecordView { shard, record }) } else { Err(Malformed) }
    }
}

#[inline(always)]
fn encode_head(sink: &mut impl Sink, kind: u8, shard: ShardId, length: usize) {
    let flags = 0u8;
    (kind, flags).encode(sink);
    shard.encode(sink);
    encode_count(length, sink);
}

/// Returns the size of an inline append with `batches` bytes of batches.
pub fn inline_len(batches: usize) -> usize {
    (INLINE_BATCHES_AT + batches + RECORD_ALIGN - 1) & !(RECORD_ALIGN - 1)
}

/// Returns the most that the record of a direct write takes, for one batch with so many index entries. Its remainder is
/// less than a block.
pub fn direct_len_max(entries: usize) -> usize {
    HEAD + LINK + FACTS + DIRECT_FIELDS + BATCH_HEADER + entries * size_of::<IndexEntry>() + base::BLOCK_SIZE
}

/// Writes everything of an inline append but its batches, which the caller then copies to `INLINE_BATCHES_AT`. The result
/// is the same as from `JournalRecordView::encode`.
#[inline]
pub fn encode_inline_around(into: &mut [u8], shard: ShardId, link: Link, facts: &AppendFacts, batches: usize) {
    let length = INLINE_BATCHES_AT + batches;
    // The padding lies in the last `RECORD_ALIGN` bytes. Zeroing all of them is one store instead of a call of memset.
    into[inline_len(batches) - RECORD_ALIGN..][..RECORD_ALIGN].fill(0);
    let mut sink = &mut into[..INLINE_BATCHES_AT];
    encode_head(&mut sink, APPEND_INLINE, shard, length);
    link.encode(&mut sink);
    facts.encode(&mut sink);
    encode_count(batches, &mut sink);
    assert!(sink.is_empty(), "the layout of an inline append");
}

#[cfg(test)]
mod tests;
