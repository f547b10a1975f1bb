//! A pack holds chunks of many partitions. A chunk is a run of batches of one partition, as the broker has sent them.

use super::envelope::{Magic, seal, sealed_size, unseal};
use crate::error::{BackupError, Result};
use base::ColdSort;
use batch::BatchView;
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
    chunks.cold_sort_by_key(|chunk| chunk.copy);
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

    /// The runs of intact batches in a chunk that is damaged or cut short. `bytes` are as for `chunk`.
    pub fn intact_parts(&self, bytes: &Bytes, position: u64) -> Vec<Chunk> {
        let place = |at: u64| bytes.len().min((at - position) as usize);
        let batches = bytes.slice(place(self.place.start)..place(self.place.end));
        let mut runs: Vec<(Range<usize>, Range<i64>)> = Vec::new();
        let mut at = 0;
        while at < batches.len() {
            let floor = runs.last().map(|(_, offsets)| offsets.end);
            let Some(batch) = self.intact_batch(&batches[at..], floor) else {
                at += 1;
                continue;
            };
            let end = batch.next_offset().0;
            match runs.last_mut().filter(|(run, _)| run.end == at) {
                Some((run, offsets)) => {
                    run.end += batch.size();
                    offsets.end = end;
                }
                None if at == 0 => runs.push((0..batch.size(), self.offsets.start..end)),
                None => runs.push((at..at + batch.size(), batch.base_offset().0..end)),
            }
            at += batch.size();
        }
        runs.into_iter().map(|(run, offsets)| Chunk { copy: self.copy, offsets, batches: batches.slice(run) }).collect()
    }

    /// The checksum of a batch does not cover its offset. So the batch has to adjoin the one before, which ends at
    /// `floor`, or the one after.
    fn intact_batch<'a>(&self, bytes: &'a [u8], floor: Option<i64>) -> Option<BatchView<'a>> {
        let (batch, rest) = BatchView::parse(bytes).ok()?;
        let base = Some(batch.base_offset().0).filter(|base| (floor.unwrap_or(0)..self.offsets.end).contains(base))?;
        batch.check().ok()?;
        let end = batch.next_offset().0;
        let next = BatchView::parse(rest).map_or(self.offsets.end, |(next, _)| next.base_offset().0);
        let adjoins = base == floor.unwrap_or(self.offsets.start) || end == next;
        (adjoins && self.offsets.start < end && end <= self.offsets.end).then_some(batch)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::Offset;
    use batch::restore::empty_batch_at;

    #[test]
    fn one_damaged_byte_costs_at_most_its_batch_and_moves_none() {
        let batches: Vec<_> = (100..108).map(|offset| empty_batch_at(Offset(offset)).to_vec()).collect();
        let pack =
            encode_pack("k", vec![Chunk { copy: 1, offsets: 100..108, batches: batches.concat().into() }]).concat();
        let entry = decode_index("k", &pack).unwrap().remove(0);
        for (at, bit) in (entry.place.start as usize..pack.len()).flat_map(|at| [1, 2, 128].map(|bit| (at, bit))) {
            let mut damaged = pack.clone();
            damaged[at] ^= bit;
            let parts = entry.intact_parts(&damaged.into(), 0);
            let kept: Vec<i64> = parts.iter().flat_map(|part| part.offsets.clone()).collect();
            let hit = 100 + ((at - entry.place.start as usize) / batches[0].len()) as i64;
            let others = Vec::from_iter(kept.iter().copied().filter(|offset| *offset != hit));
            assert_eq!(others, Vec::from_iter((100..108).filter(|offset| *offset != hit)), "{at} {bit}");
            let found = parts.iter().flat_map(|part| batch::Batches::new(&part.batches));
            assert_eq!(Vec::from_iter(found.map(|batch| batch.unwrap().base_offset().0)), kept, "{at} {bit}");
        }
        let cut = Bytes::copy_from_slice(&pack[..pack.len() - 1]);
        assert_eq!(Vec::from_iter(entry.intact_parts(&cut, 0).into_iter().map(|part| part.offsets.end)), [107]);
    }
}
