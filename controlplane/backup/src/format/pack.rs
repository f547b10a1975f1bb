//! A pack holds chunks of many partitions. A chunk is a run of batches of one partition, as the broker has sent them.

use super::envelope::{Magic, seal, sealed_size, unseal};
use crate::error::{BackupError, Result};
use bytes::{Buf, BufMut, Bytes};
use checksum::crc32c;
use std::ops::Range;

const MAGIC: &Magic = b"POLLUXPK";
const ENTRY_BYTES: usize = 32;

pub(crate) struct Chunk {
    /// Names the partition: see `Partition::copy`.
    pub copy: u64,
    /// The chunk has all that the log had at these offsets. Its first batch may begin before them.
    pub offsets: Range<i64>,
    pub batches: Bytes,
}

/// What the index of a pack says about one chunk.
pub(crate) struct Entry {
    pub copy: u64,
    pub offsets: Range<i64>,
    /// Where its batches are in the pack.
    pub place: Range<u64>,
    crc: u32,
}

/// The pieces of the object.
pub(crate) fn encode_pack(key: &str, chunks: Vec<Chunk>) -> Vec<Bytes> {
    let mut index = Vec::with_capacity(chunks.len() * ENTRY_BYTES);
    for chunk in &chunks {
        index.put_u64(chunk.copy);
        index.put_i64(chunk.offsets.start);
        index.put_i64(chunk.offsets.end);
        index.put_u32(u32::try_from(chunk.batches.len()).expect("a response is smaller than 2 GiB"));
        index.put_u32(crc32c(&chunk.batches));
    }
    std::iter::once(seal(MAGIC, key, &index).into()).chain(chunks.into_iter().map(|chunk| chunk.batches)).collect()
}

/// How many bytes `decode_index` needs. `start` are the first bytes of the pack.
pub(crate) fn index_size(key: &str, start: &[u8]) -> Result<usize> {
    sealed_size(MAGIC, key, start)
}

pub(crate) fn decode_index(key: &str, start: &[u8]) -> Result<Vec<Entry>> {
    let (entries, rest) = unseal(MAGIC, key, start)?.as_chunks::<ENTRY_BYTES>();
    if !rest.is_empty() {
        return Err(BackupError::damaged(key, "its index ends within an entry"));
    }
    let mut position = index_size(key, start)? as u64;
    let entries = entries.iter().map(|entry| {
        let mut entry = &entry[..];
        let copy = entry.get_u64();
        let offsets = entry.get_i64()..entry.get_i64();
        let place = position..position + u64::from(entry.get_u32());
        position = place.end;
        Entry { copy, offsets, place, crc: entry.get_u32() }
    });
    Ok(entries.collect())
}

/// All chunks of a whole pack.
pub(crate) fn decode_pack(key: &str, bytes: &Bytes) -> Result<Vec<Chunk>> {
    decode_index(key, bytes)?.iter().map(|entry| entry.chunk(key, bytes, 0)).collect()
}

/// Makes one chunk of those that continue each other. The chunks of each partition keep their order.
pub(crate) fn join_chunks(mut chunks: Vec<Chunk>) -> Vec<Chunk> {
    chunks.sort_by_key(|chunk| chunk.copy);
    let runs = chunks.chunk_by(|one, next| one.copy == next.copy && one.offsets.end == next.offsets.start);
    let join = |run: &[Chunk]| Chunk {
        copy: run[0].copy,
        offsets: run[0].offsets.start..run[run.len() - 1].offsets.end,
        batches: run.iter().map(|chunk| &chunk.batches[..]).collect::<Vec<_>>().concat().into(),
    };
    runs.map(join).collect()
}

impl Entry {
    /// `bytes` are those of the pack from `position` on.
    pub fn chunk(&self, key: &str, bytes: &Bytes, position: u64) -> Result<Chunk> {
        let place = (self.place.start - position) as usize..(self.place.end - position) as usize;
        if place.end > bytes.len() {
            return Err(BackupError::damaged(key, "it is cut short"));
        }
        let batches = bytes.slice(place);
        if crc32c(&batches) != self.crc {
            return Err(BackupError::damaged(key, "the checksum of its records is wrong"));
        }
        Ok(Chunk { copy: self.copy, offsets: self.offsets.clone(), batches })
    }
}
