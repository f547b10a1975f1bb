//! Finds the next chunk of a scan that reads a log by position, several stretches at once.

use super::read_cache::ReadCache;
use crate::partition::extent::Extent;
use crate::partition::layout::log_bytes::LogBytes;
use arena::BufferRef;
use base::{BLOCK_SIZE, Offset};
use nvme_format::BlockMap;
use std::ops::Range;

const BLOCK: u64 = BLOCK_SIZE as u64;

/// What the bytes of one read contain.
#[derive(Clone)]
pub struct ReadChunk {
    /// The bytes that continue the scan. They may begin and end within a batch.
    pub wanted: Range<usize>,
    /// About the offset at which they begin, for error messages.
    pub from: Offset,
    /// The start value for the CRCs of the stretches.
    pub seed: u32,
    /// Empty for bytes from memory.
    pub checks: Vec<StretchCheck>,
}

#[derive(Clone)]
pub struct StretchCheck {
    pub bytes: Range<usize>,
    pub crc: u32,
    pub base: Offset,
}

/// Returns a copy of the first of these bytes, as far as they are in memory.
pub fn from_memory(log: &LogBytes, positions: Range<u64>) -> Option<BufferRef> {
    let mut copy = Vec::new();
    for piece in log.tail().pieces_from(log.tail().index_at(positions.start)?) {
        let at = positions.start + copy.len() as u64;
        let Some(bytes) = piece.ready().filter(|_| piece.position <= at && at < positions.end) else { break };
        copy.reserve((positions.end - at) as usize);
        copy.extend_from_slice(
            &bytes[(at - piece.position) as usize..(positions.end.min(piece.end()) - piece.position) as usize],
        );
    }
    (!copy.is_empty()).then(|| BufferRef::from_vec(copy))
}

/// Returns the blocks with the first stretches of these bytes, or `None` if the index has to be read first.
pub fn on_device(
    extent: &Extent,
    positions: Range<u64>,
    len_max: usize,
    cache: &ReadCache,
) -> Option<(BlockMap, ReadChunk)> {
    let entries = extent.entries(cache)?;
    let wanted = positions.start - extent.position()..positions.end - extent.position();
    let index = entries.partition_point(|entry| entry.end() <= wanted.start);
    let first = entries.get(index).filter(|first| first.end() <= extent.written());
    let first = first.expect("bytes that are not in memory are on the device");
    let start = u64::from(first.position) / BLOCK * BLOCK;
    let end_max = (start + len_max as u64).min(extent.written()).max(first.end());
    let mut checks = Vec::new();
    let mut end = start;
    for entry in (index..).map_while(|index| entries.get(index)) {
        if entry.end() > end_max || u64::from(entry.position) >= wanted.end {
            break;
        }
        let bytes = (u64::from(entry.position) - start) as usize..(entry.end() - start) as usize;
        checks.push(StretchCheck { bytes, crc: entry.crc, base: extent.offset_at(entry.offset) });
        end = entry.end();
    }
    let wanted = (wanted.start - start) as usize..(wanted.end.min(end) - start) as usize;
    let chunk = ReadChunk { wanted, from: extent.offset_at(first.offset), seed: extent.seed(), checks };
    Some((extent.state().blocks.holding(start..end), chunk))
}
