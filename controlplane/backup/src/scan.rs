//! Reads the chunks of chosen partitions of a point, pack after pack, and checks that none is missing.

use crate::error::{BackupError, Result};
use crate::format::keys::point_key;
use crate::format::pack::{Chunk, Entry, decode_index, index_size};
use crate::format::point::{Partition, Point};
use crate::store::{Reading, Store};
use base::SortedMap;
use std::collections::VecDeque;

/// The first read of a pack. It has the index of up to 2,000 chunks.
const FIRST_READ_BYTES: u64 = 64 << 10;
/// So many reads of indexes are under way, and at most so many of records.
const READS_AHEAD: usize = 8;
const BYTES_AHEAD: u64 = 32 << 20;

/// A partition whose offsets are wanted from `next` on.
pub(crate) struct Cursor<'a> {
    pub partition: &'a Partition,
    pub next: i64,
}

/// Gets the index of a cursor with each chunk of its partition, in the order of the offsets.
pub(crate) type Visitor<'a> = dyn FnMut(usize, Chunk) -> Result<()> + 'a;

/// The wanted chunks of one pack, while they are read.
struct Records {
    entries: Vec<Entry>,
    position: u64,
    bytes: u64,
    reading: Reading,
}

struct Scan<'a, 'p> {
    store: &'a Store,
    cursors: &'a mut [Cursor<'p>],
    /// The index of the cursor for each copy.
    copies: SortedMap<u64, usize>,
    records: VecDeque<Records>,
    at_gap: AtGap,
}

/// What a cursor does at a chunk that is missing or damaged.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum AtGap {
    Stop,
    /// The visitor gets the next intact batches, whose offsets show the gap.
    GoOn,
}

impl Cursor<'_> {
    pub fn is_done(&self) -> bool {
        self.next >= self.partition.log.end
    }
}

/// Returns an error for each damaged object. A cursor stops before the first chunk that is missing or damaged, so the
/// caller must ask each cursor whether it is done.
pub(crate) fn scan(
    store: &Store,
    point: &Point,
    cursors: &mut [Cursor<'_>],
    visit: &mut Visitor<'_>,
) -> Result<Vec<BackupError>> {
    scan_with(store, point, cursors, AtGap::Stop, visit)
}

pub(crate) fn scan_with(
    store: &Store,
    point: &Point,
    cursors: &mut [Cursor<'_>],
    at_gap: AtGap,
    visit: &mut Visitor<'_>,
) -> Result<Vec<BackupError>> {
    let ranges = pack_ranges(cursors);
    let mut packs = ranges.iter().flat_map(|(series, (first, last))| (*first..=*last).map(move |pack| (*series, pack)));
    let copies = cursors.iter().enumerate().map(|(index, cursor)| (cursor.partition.copy, index)).collect();
    let mut scan = Scan { store, cursors, copies, records: VecDeque::new(), at_gap };
    let mut indexes = VecDeque::new();
    let mut damages = Vec::new();
    loop {
        for (series, pack) in packs.by_ref().take(READS_AHEAD - indexes.len()) {
            let key = point.pack_key(series, pack);
            let key = key.ok_or_else(|| BackupError::damaged(&point_key(point.number), "it names an unknown pack"))?;
            indexes.push_back(store.start_reading(&key, Some(0..FIRST_READ_BYTES)));
        }
        let ahead: u64 = scan.records.iter().map(|records| records.bytes).sum();
        let has_room = scan.records.len() < READS_AHEAD && ahead < BYTES_AHEAD;
        let outcome = match indexes.pop_front_if(|_| has_room) {
            Some(reading) => scan.request_records(reading),
            None if scan.records.is_empty() => return Ok(damages),
            None => scan.deliver(visit)?,
        };
        match outcome {
            Err(damage @ BackupError::Damaged { .. }) => damages.push(damage),
            other => other?,
        }
    }
}

/// The first and the last pack to read, for each series.
fn pack_ranges<'p>(cursors: &[Cursor<'p>]) -> SortedMap<&'p str, (u64, u64)> {
    let mut ranges = SortedMap::new();
    for cursor in cursors.iter().filter(|cursor| !cursor.is_done()) {
        if let Some((first, last)) = cursor.partition.marks.packs_from(cursor.next) {
            let range = ranges.entry(cursor.partition.series.as_str()).or_insert((first, last));
            *range = (range.0.min(first), range.1.max(last));
        }
    }
    ranges
}

impl Scan<'_, '_> {
    fn request_records(&mut self, reading: Reading) -> Result<()> {
        let key = reading.key.clone();
        let mut start = self.store.finish_reading(reading)?;
        let size = index_size(&key, &start)?;
        if size > start.len() && start.len() as u64 == FIRST_READ_BYTES {
            start = self.store.read(&key, Some(0..size as u64))?;
        }
        let mut entries = decode_index(&key, &start)?;
        entries.retain(|entry| self.cursor_of(entry).is_some());
        if let Some((first, last)) = entries.first().zip(entries.last()) {
            let position = first.place.start;
            let end = last.place.end;
            let reading = self.store.start_reading(&key, Some(position..end));
            self.records.push_back(Records { entries, position, bytes: end - position, reading });
        }
        Ok(())
    }

    /// Hands out the chunks of the next pack. The outer error is the visitor's, and the inner one is the pack's.
    fn deliver(&mut self, visit: &mut Visitor<'_>) -> Result<Result<()>> {
        let Records { entries, position, reading, .. } = self.records.pop_front().expect("a read is under way");
        let key = reading.key.clone();
        let bytes = match self.store.finish_reading(reading) {
            Ok(bytes) => bytes,
            Err(error) => return Ok(Err(error)),
        };
        let mut outcome = Ok(());
        for entry in &entries {
            let goes_on = self.at_gap == AtGap::GoOn;
            let chunks = entry.chunk(&key, &bytes, position).map(|chunk| vec![chunk]).unwrap_or_else(|damage| {
                outcome = Err(damage);
                if goes_on { entry.intact_parts(&bytes, position) } else { Vec::new() }
            });
            let Some(index) = self.cursor_of(entry) else { continue };
            for chunk in chunks {
                let next = &mut self.cursors[index].next;
                if *next < chunk.offsets.end && (goes_on || chunk.offsets.start <= *next) {
                    *next = chunk.offsets.end;
                    visit(index, chunk)?;
                }
            }
        }
        Ok(outcome)
    }

    /// The cursor that still wants this chunk.
    fn cursor_of(&self, entry: &Entry) -> Option<usize> {
        let index = *self.copies.get(&entry.copy)?;
        let cursor = &self.cursors[index];
        (cursor.next < entry.offsets.end && entry.offsets.end <= cursor.partition.log.end).then_some(index)
    }
}
