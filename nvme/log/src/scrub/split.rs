//! Splits a damaged stretch into its intact batches and the damaged ones.
//!
//! The CRC of a batch proves its length, but neither its base offset nor its leader epoch. And a record may contain the
//! image of a batch. So a batch counts as intact only in an unbroken chain of batches and offsets from the start of the
//! stretch, or in such a chain to its end. Each batch of a chain has the epoch that the log lists for its offset.

use base::{BLOCK_SIZE, Offset, SortedMap};
use batch::{BATCH_HEADER_SIZE, BatchHeader, CRC_COVERS_FROM};
use nvme_format::blob::EpochStart;
use nvme_format::crc;
use nvme_format::index::IndexEntry;
use std::ops::Range;

/// The search for intact batches checks at most so many times the bytes of the stretch, however many images it has.
const SEARCH_EFFORT: usize = 8;

/// A stretch of whole batches whose CRC is wrong.
#[derive(Clone, Copy, Debug)]
pub struct DamagedStretch<'a> {
    /// Blocks that the device cannot read may have any contents.
    pub bytes: &'a [u8],
    pub entry: IndexEntry,
    /// The entry before it in the index.
    pub previous: Option<IndexEntry>,
    /// The base offset of the extent, and the start value for its CRCs.
    pub extent_base: Offset,
    pub seed: u32,
    /// The base offset of the next stretch, or else the end of the extent's offsets.
    pub next: Offset,
    /// Offsets may be missing between two batches, as after a compaction.
    pub has_gaps: bool,
    /// The leader epochs of the log, in order.
    pub epochs: &'a [EpochStart],
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SplitStretch {
    /// One to three entries that replace that of the stretch. The damaged one has the CRC of the bytes that were written.
    /// So it fails until the device returns those again.
    pub entries: Vec<IndexEntry>,
    /// The offsets of the damaged batches.
    pub damaged: Range<Offset>,
}

/// A batch with a right CRC, and its position in the stretch.
#[derive(Clone, Copy)]
struct Found {
    at: usize,
    header: BatchHeader,
}

impl Found {
    fn end(&self) -> usize {
        self.at + self.header.size as usize
    }
}

pub(super) fn header_at(bytes: &[u8], at: usize) -> Option<BatchHeader> {
    let header = BatchHeader::from_bytes(bytes.get(at..)?.first_chunk()?).ok()?;
    (header.size as usize >= BATCH_HEADER_SIZE && header.last_offset_delta >= 0).then_some(header)
}

/// A split knows neither the timestamps of the damaged batches, nor a gap before them. Returns the right entry for a
/// stretch of whole batches that is intact again, if it differs.
pub(super) fn corrected_entry(entry: IndexEntry, bytes: &[u8], extent_base: Offset) -> Option<IndexEntry> {
    let mut right = IndexEntry { offset: (header_at(bytes, 0)?.base_offset.0 - extent_base.0) as u32, ..entry };
    let mut at = 0;
    while let Some(header) = header_at(bytes, at) {
        if header.max_timestamp.0 > right.largest_timestamp {
            right.largest_timestamp = header.max_timestamp.0;
            right.offset_of_largest = (header.base_offset.0 - extent_base.0) as u32;
        }
        at += header.size as usize;
    }
    (right != entry).then_some(right)
}

/// Puts `parts` in the place of the entry at their position. No later entry keeps a lower largest timestamp.
pub(super) fn replace_entry(entries: &mut Vec<IndexEntry>, parts: &[IndexEntry]) {
    let index = entries.partition_point(|entry| entry.position < parts[0].position);
    let last = parts[parts.len() - 1];
    for later in entries[index + 1..].iter_mut().take_while(|later| later.largest_timestamp <= last.largest_timestamp) {
        later.largest_timestamp = last.largest_timestamp;
        later.offset_of_largest = last.offset_of_largest;
    }
    entries.splice(index..=index, parts.iter().copied());
}

/// Finds the batches of a stretch that the damage has not touched.
pub fn split_stretch(stretch: &DamagedStretch<'_>) -> SplitStretch {
    assert_eq!(stretch.bytes.len(), stretch.entry.length as usize, "the bytes are those of the entry");
    let mut front: Vec<Found> =
        std::iter::successors(stretch.batch_at(0), |last| stretch.batch_at(last.end())).collect();
    if front.last().is_some_and(|last| last.end() == stretch.bytes.len()) {
        let culprit = (0..front.len()).find(|index| stretch.has_damaged_head(&front, *index));
        return match culprit {
            Some(index) => stretch.split(&front[..index], front.get(index + 1)),
            None => stretch.split(&[], None),
        };
    }
    let mut next = stretch.base();
    let in_order = front.iter().take_while(|batch| {
        let follows = if batch.at == 0 { batch.header.base_offset == next } else { stretch.follows(next, batch) };
        let is_in_order = follows && (next.plus(1)..stretch.next).contains(&batch.header.next_offset());
        next = batch.header.next_offset();
        is_in_order && stretch.has_listed_epoch(&batch.header)
    });
    front.truncate(in_order.count());
    let back = stretch.first_after_damage(front.last());
    stretch.split(&front, back.as_ref())
}

impl DamagedStretch<'_> {
    fn base(&self) -> Offset {
        self.extent_base.plus(self.entry.offset.into())
    }

    fn relative(&self, offset: Offset) -> u32 {
        (offset.0 - self.extent_base.0) as u32
    }

    fn batch_at(&self, at: usize) -> Option<Found> {
        let batch = Found { at, header: header_at(self.bytes, at)? };
        (crc::crc32c(self.bytes.get(at + CRC_COVERS_FROM..batch.end())?) == batch.header.crc).then_some(batch)
    }

    fn has_listed_epoch(&self, header: &BatchHeader) -> bool {
        let begun = &self.epochs[..self.epochs.partition_point(|start| start.offset <= header.base_offset)];
        begun.last().is_none_or(|start| start.epoch == header.partition_leader_epoch)
    }

    fn follows(&self, next: Offset, batch: &Found) -> bool {
        self.may_follow(next, batch.header.base_offset)
    }

    fn may_follow(&self, next: Offset, base: Offset) -> bool {
        base == next || (self.has_gaps && base > next)
    }

    /// Returns whether the stretch has its CRC again when this batch gets the offset or the epoch that its neighbours suggest.
    fn has_damaged_head(&self, batches: &[Found], index: usize) -> bool {
        let Found { at, header } = batches[index];
        let before = index.checked_sub(1).map(|before| batches[before].header);
        let after = batches.get(index + 1).map(|after| after.header);
        let span = i64::from(header.last_offset_delta) + 1;
        let bases = [
            before.map_or(self.base(), |before| before.next_offset()),
            Offset(after.map_or(self.next, |after| after.base_offset).0.wrapping_sub(span)),
        ];
        let epochs = before.into_iter().chain(after).map(|other| other.partition_leader_epoch);
        let guesses = bases.into_iter().map(|base_offset| BatchHeader { base_offset, ..header });
        let guesses =
            guesses.chain(epochs.map(|partition_leader_epoch| BatchHeader { partition_leader_epoch, ..header }));
        guesses.filter(|guess| *guess != header).any(|guess| {
            let head = crc::append_bytes(crc::append_bytes(self.seed, &self.bytes[..at]), &guess.to_bytes());
            crc::append_bytes(head, &self.bytes[at + BATCH_HEADER_SIZE..]) == self.entry.crc
        })
    }

    /// Returns the first batch of the chain that ends with the stretch. The damage begins after `last_intact`.
    fn first_after_damage(&self, last_intact: Option<&Found>) -> Option<Found> {
        let at = last_intact.map_or(0, Found::end);
        let next = last_intact.map_or(self.base(), |last| last.header.next_offset());
        let damaged = header_at(self.bytes, at).filter(|header| self.may_follow(next, header.base_offset));
        // An image in the damaged batch can only claim offsets of that batch. One of the two counts may be damaged.
        let count = |header: BatchHeader| i64::from(header.records_count).min(i64::from(header.last_offset_delta) + 1);
        let floor = damaged.map(|header| next.plus(count(header).max(1) as u64)).filter(|floor| *floor <= self.next);
        let chains = self.chains_to_end(at + BATCH_HEADER_SIZE, floor.unwrap_or(next.plus(1)));
        match damaged.map(|header| at + header.size as usize) {
            Some(end) if end == self.bytes.len() => None,
            Some(end) if chains.contains_key(&end) => chains.get(&end).copied(),
            _ => chains.into_values().next(),
        }
    }

    /// Returns the batches from which an unbroken chain leads to the end of the stretch, by their positions.
    fn chains_to_end(&self, from: usize, floor: Offset) -> SortedMap<usize, Found> {
        let mut chains = SortedMap::<usize, Found>::new();
        let mut effort = SEARCH_EFFORT * self.bytes.len();
        for at in (from..self.bytes.len()).rev() {
            let Some(header) = header_at(self.bytes, at).filter(|it| (floor..self.next).contains(&it.base_offset))
            else {
                continue;
            };
            let end = at + header.size as usize;
            let after = chains.get(&end).map(|after| after.header.base_offset);
            let Some(after) = after.or((end == self.bytes.len()).then_some(self.next)) else { continue };
            // A bad block may end within the base offset. Then only the next batch can confirm that.
            let is_cut = (self.entry.position as usize + at) % BLOCK_SIZE + size_of::<Offset>() > BLOCK_SIZE;
            if header.next_offset() != after && (is_cut || !self.may_follow(header.next_offset(), after)) {
                continue;
            }
            let Some(left) = effort.checked_sub(header.size as usize) else { break };
            effort = left;
            chains.extend(self.batch_at(at).filter(|_| self.has_listed_epoch(&header)).map(|batch| (at, batch)));
        }
        chains
    }

    /// `front` are the intact batches before the damage, and `back` is the first one after it.
    fn split(&self, front: &[Found], back: Option<&Found>) -> SplitStretch {
        let from = front.last().map_or(0, Found::end);
        let to = back.map_or(self.bytes.len(), |back| back.at);
        let first = front.last().map_or(self.base(), |last| last.header.next_offset());
        let next = back.map_or(self.next, |back| back.header.base_offset);
        let mut before = IndexEntry {
            length: from as u32,
            crc: crc::append_bytes(self.seed, &self.bytes[..from]),
            largest_timestamp: self.previous.map_or(batch::NO_TIMESTAMP.0, |previous| previous.largest_timestamp),
            offset_of_largest: self.previous.map_or(0, |previous| previous.offset_of_largest),
            ..self.entry
        };
        for Found { header, .. } in front {
            if header.max_timestamp.0 > before.largest_timestamp {
                before.largest_timestamp = header.max_timestamp.0;
                before.offset_of_largest = self.relative(header.base_offset);
            }
        }
        let rest = &self.bytes[to..];
        let until_rest = crc::remove_end(self.entry.crc, crc::crc32c(rest), rest.len());
        let written = until_rest ^ crc::append_crc(before.crc, 0, to - from);
        let has_largest = back.is_none() || self.entry.offset_of_largest < self.relative(next);
        let damaged = IndexEntry {
            offset: self.relative(first),
            position: self.entry.position + from as u32,
            length: (to - from) as u32,
            crc: crc::append_crc(self.seed, written, to - from),
            ..if has_largest { self.entry } else { before }
        };
        let after = IndexEntry {
            offset: self.relative(next),
            position: self.entry.position + to as u32,
            length: rest.len() as u32,
            crc: crc::append_bytes(self.seed, rest),
            ..self.entry
        };
        let entries = [before, damaged, after].into_iter().filter(|entry| entry.length > 0).collect();
        SplitStretch { entries, damaged: first..next }
    }
}
