//! Reads the layouts of media formats 1 to 3. The first opening of such a namespace writes everything anew, so nothing
//! else knows them.

use crate::blob::*;
use crate::block_map::{BLOCKS_MAX, BlockMap};
use crate::codec::{FieldReader, Malformed, Sink, Stored, encode_count, stored};
use crate::place::BlobPlace;
use base::{BLOCK_SIZE, Block, BlockRange, Offset, Position, SortedMap, SortedSet, WallMillis};

/// The layouts of a blob. Each has what those before it have.
pub(crate) const BLOB_PLAIN: u16 = 1;
/// Each extent lists the bytes that an operator has given up.
const BLOB_GIVEN_UP: u16 = 2;
/// The log has a cleaned part.
const BLOB_CLEANED: u16 = 3;
/// The log has open transactions, and may have a cleaned part.
pub(crate) const BLOB_BEGUN: u16 = 4;

/// An extent had `UNIT_BLOCKS` times two to the power of its order.
const UNIT_BLOCKS: u32 = 16;
const ORDER_MAX: u8 = 10;

/// The state of all producers at an offset.
struct Snapshot {
    mark: HistoryMark,
    producers: Vec<ProducerState>,
}

stored! { Snapshot { mark, producers }; }

/// An extent of one range, whose size is a power of two.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FixedExtent {
    start: Block,
    order: u8,
}

stored! { FixedExtent { start, order } if |extent| extent.start.0 < BLOCKS_MAX && extent.order <= ORDER_MAX; }

impl FixedExtent {
    pub fn blocks(self) -> BlockMap {
        BlockRange::new(self.start, UNIT_BLOCKS << self.order).into()
    }
}

pub(crate) fn extent_blocks(reader: &mut FieldReader<'_>) -> Result<BlockMap, Malformed> {
    reader.read().map(FixedExtent::blocks)
}

pub(crate) fn blob_place(reader: &mut FieldReader<'_>) -> Result<BlobPlace, Malformed> {
    let (block, at) = reader.read()?;
    let (len, crc) = reader.read()?;
    contiguous(block, at, len, crc)
}

pub(crate) fn directory_place(reader: &mut FieldReader<'_>) -> Result<Option<BlobPlace>, Malformed> {
    let block = reader.read()?;
    let (len, crc) = reader.read()?;
    (len > 0).then(|| contiguous(block, 0, len, crc)).transpose()
}

fn contiguous(block: Block, at: u16, len: u32, crc: u32) -> Result<BlobPlace, Malformed> {
    if block.0 >= BLOCKS_MAX || usize::from(at) >= BLOCK_SIZE || len == 0 {
        return Err(Malformed);
    }
    let count = (u64::from(at) + u64::from(len)).div_ceil(BLOCK_SIZE as u64) as u32;
    Ok(BlobPlace { blocks: BlockRange::new(block, count).into(), at, len, crc })
}

fn extents(layout: u16, reader: &mut FieldReader<'_>) -> Result<Vec<ExtentState>, Malformed> {
    let count: u32 = reader.read()?;
    let extent = |_| {
        let state = ExtentState {
            blocks: extent_blocks(reader)?,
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
            given_up: if layout >= BLOB_GIVEN_UP { reader.read()? } else { Vec::new() },
        };
        if state.is_sound() { Ok(state) } else { Err(Malformed) }
    };
    (0..count).map(extent).collect()
}

pub(crate) fn cleaned_log(reader: &mut FieldReader<'_>) -> Result<CleanedLog, Malformed> {
    let log = CleanedLog {
        end: reader.read()?,
        end_position: reader.read()?,
        records: reader.read()?,
        segments: reader.read()?,
        extents: extents(BLOB_CLEANED, reader)?,
    };
    if log.is_sound() { Ok(log) } else { Err(Malformed) }
}

/// Encodes a log that `cleaned_log` has decoded. A dump shows the length of its record.
pub(crate) fn encode_cleaned_log(log: &CleanedLog, sink: &mut impl Sink) {
    (log.end, log.end_position).encode(sink);
    log.records.encode(sink);
    log.segments.encode(sink);
    encode_count(log.extents.len(), sink);
    for extent in &log.extents {
        let order = (extent.blocks.count() / UNIT_BLOCKS).trailing_zeros() as u8;
        (extent.blocks.start(), order).encode(sink);
        extent.tenancy.encode(sink);
        extent.position.encode(sink);
        extent.base_offset.encode(sink);
        extent.len.encode(sink);
        extent.submitted.encode(sink);
        extent.sealed.encode(sink);
        extent.largest_timestamp.encode(sink);
        extent.offset_of_largest.encode(sink);
        extent.entries.encode(sink);
        extent.index.encode(sink);
        extent.given_up.encode(sink);
    }
}

/// Decodes what follows the version of a blob.
pub(crate) fn blob(layout: u16, reader: &mut FieldReader<'_>) -> Result<PartitionBlob, Malformed> {
    let id = reader.read()?;
    let version = reader.read()?;
    let created_at = reader.read()?;
    let log_start = reader.read()?;
    let end = reader.read()?;
    let end_position = reader.read()?;
    let high_watermark = reader.read()?;
    let epochs = reader.read()?;
    let segments: Vec<Segment> = reader.read()?;
    let extents = extents(layout, reader)?;
    let producers: Vec<ProducerState> = reader.read()?;
    let snapshots: Vec<Snapshot> = reader.read()?;
    let aborted = reader.read()?;
    let ended = reader.read()?;
    let dirty_offset = reader.read()?;
    let _largest_batch: u32 = reader.read()?;
    let suspect = reader.read()?;
    let tail = reader.read()?;
    let tail_bytes = reader.read::<&[u8]>()?.to_vec();
    let has_cleaned = layout == BLOB_CLEANED || (layout == BLOB_BEGUN && reader.read()?);
    let cleaned = has_cleaned.then(|| cleaned_log(reader)).transpose()?;
    let begun: Vec<(Offset, WallMillis)> = if layout == BLOB_BEGUN { reader.read()? } else { Vec::new() };
    let begun: SortedMap<Offset, WallMillis> = begun.into_iter().collect();
    let stored = |state: ProducerState| StoredProducer {
        began: state.transaction.and_then(|first| begun.get(&first).copied()),
        state,
    };
    let history_from = complete_from(&snapshots, &segments).unwrap_or(end);
    let is_in_segment = |mark: &HistoryMark| segments.binary_search_by_key(&mark.offset, |it| it.base).is_err();
    let marks = snapshots.iter().map(|snapshot| snapshot.mark).filter(is_in_segment).collect();
    Ok(PartitionBlob {
        id,
        version,
        created_at,
        log_start,
        local_start: log_start,
        end,
        end_position,
        high_watermark,
        epochs,
        segments,
        extents,
        history: history(&snapshots, &producers),
        producers: producers.into_iter().map(stored).collect(),
        history_from,
        marks,
        aborted,
        ended,
        dirty_offset,
        cleaned_end: cleaned.as_ref().map_or(Position(0), |log| log.end_position),
        cleaned: cleaned.into_iter().filter(|log| !log.segments.is_empty()).collect(),
        suspect,
        pages: Vec::new(),
        tail,
        tail_bytes,
    })
}

/// Returns the states that each snapshot has, and that the next one does not have.
fn history(snapshots: &[Snapshot], present: &[ProducerState]) -> Vec<EarlierState> {
    let nexts = snapshots.iter().skip(1).map(|next| next.producers.as_slice()).chain([present]);
    let mut history = Vec::new();
    for (snapshot, next) in snapshots.iter().zip(nexts) {
        let stays = |state: &ProducerState| {
            next.binary_search_by_key(&state.id, |other| other.id).is_ok_and(|index| next[index] == *state)
        };
        let replaced = snapshot.producers.iter().filter(|state| !stays(state));
        history.extend(replaced.map(|state| EarlierState { replaced_at: snapshot.mark.offset, state: state.clone() }));
    }
    history
}

/// Returns the offset of the first snapshot after which every segment's base has one too.
fn complete_from(snapshots: &[Snapshot], segments: &[Segment]) -> Option<Offset> {
    let offsets: SortedSet<Offset> = snapshots.iter().map(|snapshot| snapshot.mark.offset).collect();
    let missing = segments.iter().rev().find(|segment| !offsets.contains(&segment.base));
    offsets.into_iter().find(|offset| missing.is_none_or(|segment| *offset > segment.base))
}
