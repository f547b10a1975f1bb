//! An extent of a partition: its sparse index, and how far its blocks were written.
//!
//! All positions count from the start of the extent, except `position` and `end`, which count from the start of the
//! log. Blocks get their data in order and once (nvme/README.md#write-once-blocks). Behind the data, a sealed extent
//! has index blocks.

mod given_up;
mod index;

pub use index::{OpenStretch, STRETCH_MAX, STRETCH_TARGET, blocks_for, entries_for};

use super::layout::entry_list::EntryList;
use super::layout::tail::Tail;
use crate::api::{IndexRead, LogSlot, ReadPlan, Stretch};
use crate::journal::commit_effects::{FreedExtent, ReaderLeases};
use crate::read::read_cache::ReadCache;
use crate::write::sum::Sum;
use base::{BLOCK_SIZE, BlockRange, Monotonic, Offset, PartitionId, WallMillis};
use batch::{BatchHeader, NO_TIMESTAMP};
use index::IndexWrite;
use nvme_format::blob::{ExtentState, GivenUp, IndexPlace};
use nvme_format::index::{IndexEntry, encode_blocks, index_blocks};
use nvme_format::record::{ExtentTaken, JournalChange};
use nvme_format::{BlockMap, crc};
use std::ops::Range;

const BLOCK: u64 = BLOCK_SIZE as u64;
/// Most bytes that one copy-out writes.
const COPY_OUT_MAX: u64 = 512 * 1024;
/// An extent takes no further batch when its blocks lie in so many ranges.
const RANGES_MAX: usize = 256;

#[derive(Clone, Debug)]
pub struct Extent {
    /// What a checkpoint stores of the extent. Its `submitted` counts all whole blocks that were given to the device.
    state: ExtentState,
    open: Option<OpenStretch>,
    index_write: IndexWrite,
    in_flight: Vec<(u64, u64)>,
    /// Direct writes beyond `submitted` that a recovery found on the device.
    direct: Vec<(u64, u64)>,
    leases: ReaderLeases,
    /// Until then, a reader may ask for bytes of the extent by their position.
    located_until: Monotonic,
    /// Start value for the CRCs of stretches.
    seed: u32,
}

/// A write of whole blocks that came with an append (nvme/README.md#write-once-blocks).
pub struct DirectWrite {
    pub range: Range<u64>,
    /// The sum of the batch's bytes in the range.
    pub written: Sum,
    /// The extent's index entries from this one on are new: those of the batch, and of the stretch that it ended.
    pub first_entry: usize,
}

impl Extent {
    pub fn new(partition: PartitionId, taken: &ExtentTaken) -> Extent {
        let ExtentTaken { ref blocks, tenancy, position, base_offset } = *taken;
        let state = ExtentState {
            blocks: blocks.clone(),
            tenancy,
            position,
            base_offset,
            len: 0,
            submitted: 0,
            sealed: false,
            largest_timestamp: NO_TIMESTAMP.0,
            offset_of_largest: base_offset,
            entries: Vec::new(),
            index: None,
            given_up: Vec::new(),
        };
        Extent::from_state(partition, state)
    }

    pub fn state(&self) -> &ExtentState {
        &self.state
    }

    pub fn position(&self) -> u64 {
        self.state.position.0
    }

    pub fn end(&self) -> u64 {
        self.state.position.0 + self.state.len
    }

    /// Returns the offset that an index entry states relative to the extent's base offset.
    pub fn offset_at(&self, relative: u32) -> Offset {
        Offset(self.state.base_offset.0 + i64::from(relative))
    }

    /// The largest timestamp, and the base offset of the first batch that has it.
    pub fn largest(&self) -> (WallMillis, Offset) {
        (WallMillis(self.state.largest_timestamp), self.state.offset_of_largest)
    }

    fn set_largest(&mut self, (timestamp, offset): (WallMillis, Offset)) {
        (self.state.largest_timestamp, self.state.offset_of_largest) = (timestamp.0, offset);
    }

    pub fn open_stretch(&self) -> Option<OpenStretch> {
        self.open
    }

    pub fn into_freed(self) -> FreedExtent {
        FreedExtent::new(self.state.blocks, Some(self.state.tenancy), self.leases)
    }

    pub fn leases(&self) -> ReaderLeases {
        self.leases
    }

    pub fn leases_mut(&mut self) -> &mut ReaderLeases {
        &mut self.leases
    }

    pub fn note_located(&mut self, until: Monotonic) {
        self.located_until = until;
    }

    pub fn located_until(&self) -> Monotonic {
        self.located_until
    }

    /// Gives the extent another position in the log.
    pub fn move_to(&mut self, position: u64) {
        self.state.position.0 = position;
    }

    /// Returns all index entries, or `None` if some are in index blocks that have to be read first.
    pub fn entries<'a>(&'a self, cache: &'a ReadCache) -> Option<EntryList<'a>> {
        let head = match self.state.index {
            None => &[][..],
            Some(place) => &cache.index(self.state.tenancy)?[..place.entries as usize],
        };
        Some(EntryList::new(head, &self.state.entries))
    }

    /// The read of the index blocks, for an extent whose `entries` are `None`.
    pub fn index_read(&self, slot: LogSlot) -> ReadPlan {
        let place = self.state.index.expect("entries outside memory are in index blocks");
        ReadPlan::Index(IndexRead { slot, tenancy: self.state.tenancy, place })
    }

    pub fn stretch(&self, slot: LogSlot, entry: &IndexEntry) -> Stretch {
        Stretch {
            slot,
            tenancy: self.state.tenancy,
            position: entry.position,
            length: entry.length,
            crc: entry.crc,
            seed: self.seed,
        }
    }

    pub fn seed(&self) -> u32 {
        self.seed
    }

    /// Returns whether the batch may follow in this extent, which is to have at most `len_max` bytes.
    pub fn takes(&self, header: &BatchHeader, len_max: u64) -> bool {
        let relative = header.next_offset().0.saturating_sub(self.state.base_offset.0);
        let has_room =
            self.state.len + u64::from(header.size) <= len_max && self.state.blocks.ranges().len() < RANGES_MAX;
        !self.state.sealed && (self.state.len == 0 || (has_room && u32::try_from(relative).is_ok()))
    }

    /// The blocks that the extent lacks for a batch of `len` bytes, and for the index that it will then have.
    pub fn blocks_lacking(&self, len: u64) -> u64 {
        blocks_for(self.state.len + len, self.state.entries.len() + entries_for(len))
            .saturating_sub(self.state.blocks.count().into())
    }

    /// The blocks at the end that neither the batches nor the index need.
    pub fn unused_blocks(&self) -> u32 {
        let entries = self.state.entries.len() + usize::from(self.open.is_some());
        let index = if self.index_write == IndexWrite::NotYet { index_blocks(entries) } else { 0 };
        let used = (self.index_start().max(self.state.len).div_ceil(BLOCK) + index).max(1);
        self.state.blocks.count().saturating_sub(used as u32)
    }

    /// The change that gives the unused blocks back, if there are any.
    pub fn shrinkage(&self) -> Option<JournalChange<'static>> {
        let (tenancy, unused) = (self.state.tenancy, self.unused_blocks());
        (unused > 0).then(|| JournalChange::ExtentShrunk { tenancy, blocks: self.state.blocks.count() - unused })
    }

    pub fn grow(&mut self, blocks: &BlockMap) {
        blocks.ranges().for_each(|range| self.state.blocks.push(range));
    }

    /// The new block has the contents that the block with this number should have.
    pub fn replace_block(&mut self, number: u32, block: BlockRange) {
        assert!(number > 0 && block.count == 1, "the checksums depend on the place of the first block");
        assert!(u64::from(number + 1) * BLOCK <= self.written(), "no write to the old block follows");
        let later = self.state.blocks.split_off(number).split_off(1);
        self.state.blocks.push(block);
        self.grow(&later);
    }

    /// Keeps so many blocks, and returns the others.
    pub fn shrink(&mut self, blocks: u32) -> FreedExtent {
        let kept = u64::from(blocks) * BLOCK;
        assert!(blocks > 0 && kept >= self.state.len.max(self.state.submitted), "only unused blocks are given back");
        FreedExtent::new(self.state.blocks.split_off(blocks), None, ReaderLeases::default())
    }

    fn relative(&self, offset: Offset) -> u32 {
        let relative = offset.0 - self.state.base_offset.0;
        u32::try_from(relative)
            .unwrap_or_else(|_| panic!("offset {offset} in an extent from {}", self.state.base_offset))
    }

    fn note_header(&mut self, header: &BatchHeader) {
        if self.state.len == 0 {
            // The batch for which the extent was taken may have been lost with the power.
            self.state.base_offset = header.base_offset;
            self.set_largest((NO_TIMESTAMP, header.base_offset));
        }
        if header.max_timestamp.0 > self.state.largest_timestamp {
            self.set_largest((header.max_timestamp, header.base_offset));
        }
    }

    fn push_entry(&mut self, base: Offset, start: u64, len: u64, crc: u32) {
        let entry = IndexEntry {
            offset: self.relative(base),
            position: start as u32,
            length: len as u32,
            crc,
            largest_timestamp: self.state.largest_timestamp,
            offset_of_largest: self.relative(self.state.offset_of_largest),
        };
        self.state.entries.push(entry);
    }

    fn close_stretch(&mut self) {
        if let Some(open) = self.open.take() {
            self.push_entry(open.base, open.start, self.state.len - open.start, open.crc);
        }
    }

    /// Adds a batch to the index. `sum` is that of its last bytes, or of all. The bytes are copied out later.
    #[inline]
    pub fn append(&mut self, header: &BatchHeader, bytes: &[u8], sum: Sum) {
        let len = bytes.len() as u64;
        if len > STRETCH_MAX {
            let whole = Sum::of(&bytes[..bytes.len() - sum.len()]).then(sum);
            self.append_in_pieces(header, bytes, whole, u64::MAX);
            return;
        }
        if self.open.as_ref().is_some_and(|open| self.state.len - open.start + len > STRETCH_MAX) {
            self.close_stretch();
        }
        self.note_header(header);
        let (start, seed) = (self.state.len, self.seed);
        let open = self.open.get_or_insert(OpenStretch { start, base: header.base_offset, crc: seed });
        open.crc = sum.crc_as_end_of(bytes, open.crc);
        let opened = open.start;
        self.state.len += len;
        debug_assert!(self.state.len <= self.state.blocks.bytes(), "the extent has grown for the batch");
        if self.state.len - opened >= STRETCH_TARGET {
            self.close_stretch();
        }
    }

    /// Adds a batch whose whole blocks are written now, together with all bytes before it that were not written yet.
    /// The bytes behind the last whole block get a stretch of their own, since they stay in memory.
    pub fn append_direct(&mut self, header: &BatchHeader, bytes: &[u8], sum: Sum) -> DirectWrite {
        let batch_end = self.state.len + sum.len() as u64;
        let end = batch_end / BLOCK * BLOCK;
        let (range, before) = (self.state.submitted..end, self.state.entries.len());
        let written = if end < batch_end || sum.len() as u64 > STRETCH_MAX {
            self.append_in_pieces(header, bytes, sum, end)
        } else {
            self.append(header, bytes, sum);
            self.close_stretch();
            sum
        };
        DirectWrite { range, written, first_entry: before }
    }

    /// Adds a batch as stretches of its own, one of which ends at `cut`. Less than a block lies behind `cut`. Returns
    /// the sum of the bytes before it.
    fn append_in_pieces(&mut self, header: &BatchHeader, bytes: &[u8], whole: Sum, cut: u64) -> Sum {
        self.close_stretch();
        self.note_header(header);
        let first = self.state.entries.len();
        // The first piece is not read. Its sum follows from those of the batch and of the other pieces.
        let (mut middle, mut last) = (Sum::default(), Sum::default());
        let mut rest = bytes;
        while !rest.is_empty() {
            let until_cut = cut.checked_sub(self.state.len).filter(|len| *len > 0).unwrap_or(u64::MAX);
            let (piece, after) = rest.split_at((rest.len() as u64).min(STRETCH_MAX).min(until_cut) as usize);
            if self.state.entries.len() > first {
                (middle, last) = (middle.then(last), Sum::of(piece));
            }
            let crc = last.crc_behind(self.seed);
            self.push_entry(header.base_offset, self.state.len, piece.len() as u64, crc);
            self.state.len += piece.len() as u64;
            rest = after;
        }
        let first_sum = whole.without_end(middle.then(last));
        self.state.entries[first].crc = first_sum.crc_behind(self.seed);
        if cut < self.state.len { first_sum.then(middle) } else { whole }
    }

    /// Adds batches that a recovery found on the device: the range of a direct write, and index entries.
    pub fn replay_direct(&mut self, headers: &[BatchHeader], entries: &[IndexEntry], len: u64, range: Range<u64>) {
        self.open = None;
        headers.iter().for_each(|header| self.note_header(header));
        self.state.entries.extend_from_slice(entries);
        self.state.len += len;
        match self.direct.last_mut() {
            Some((_, end)) if *end == range.start => *end = range.end,
            _ => self.direct.push((range.start, range.end)),
        }
        self.skip_direct();
    }

    /// Ends the extent. Later appends take another.
    pub fn seal(&mut self, next_base: Offset) {
        self.close_stretch();
        self.state.sealed = true;
        // An extent that stayed empty may have been taken for a batch behind a gap of offsets. Base offsets must rise.
        self.state.base_offset = self.state.base_offset.min(next_base);
    }

    /// End of the data that may be written: whole blocks, and for a sealed extent everything, filled up with zeroes.
    fn writable_until(&self) -> u64 {
        if self.state.sealed { self.state.len.next_multiple_of(BLOCK) } else { self.state.len / BLOCK * BLOCK }
    }

    /// Bytes that were appended but not given to the device.
    pub fn unsubmitted(&self) -> u64 {
        self.state.len - self.state.submitted
    }

    /// Notes that the next contiguous blocks are given to the device, at most `count_max`. Returns them, and their range
    /// within the extent. No block is written twice in a tenancy, so `from` must be where the last range ended.
    pub fn submit(&mut self, from: u64, count_max: u32) -> (BlockRange, Range<u64>) {
        assert!(from == self.state.submitted && from.is_multiple_of(BLOCK), "an extent block written twice");
        assert!(self.in_flight.last().is_none_or(|(_, end)| *end <= from), "overlapping writes in flight");
        let blocks = self.state.blocks.range_at((from / BLOCK) as u32, count_max);
        let to = from + blocks.bytes();
        self.in_flight.push((from, to));
        self.state.submitted = to;
        self.skip_direct();
        (blocks, from..to)
    }

    pub fn on_written(&mut self, from: u64, to: u64) {
        self.in_flight.retain(|range| *range != (from, to));
    }

    fn skip_direct(&mut self) {
        while let Some((from, to)) = self.direct.first().copied()
            && from <= self.state.submitted
        {
            self.state.submitted = self.state.submitted.max(to);
            self.direct.remove(0);
        }
    }

    /// The whole blocks that a recovery has to write from the journal: all but those of direct writes.
    pub fn unwritten(&self) -> impl Iterator<Item = Range<u64>> {
        let (mut from, until) = (self.state.submitted, self.writable_until());
        let gaps = self.direct.iter().copied().chain([(until, until)]).map(move |(start, end)| {
            let gap = from..start.min(until);
            from = from.max(end);
            gap
        });
        gaps.filter(|gap| !gap.is_empty())
    }

    /// Everything below is on the device, though perhaps not flushed.
    pub fn written(&self) -> u64 {
        self.in_flight.first().map_or(self.state.submitted, |(from, _)| *from)
    }

    /// What has to be written before a checkpoint of this moment is valid: everything below this position.
    pub fn write_wanted(&self) -> Option<u64> {
        let until = self.writable_until();
        (self.written() < until).then_some(until)
    }

    pub fn is_submitted(&self) -> bool {
        self.state.submitted >= self.writable_until()
    }

    /// A copy-out writes batches from memory to their extent. Returns the range of the next copy-out, or `None` if
    /// less than a block is ready. Bytes in the commit that is being built are not ready. `len_max` is a multiple of the block.
    pub fn next_copy_out(&self, tail: &Tail, len_max: u64) -> Option<Range<u64>> {
        let from = self.state.submitted;
        let (start, len_max) = (self.position() + from, len_max.min(COPY_OUT_MAX));
        let ready = tail.ready_until(start, start + len_max).saturating_sub(self.position()).min(self.state.len);
        let mut to = ready / BLOCK * BLOCK;
        if self.state.sealed && ready == self.state.len {
            to = self.writable_until();
        }
        to = to.min(from + len_max);
        if let Some((direct, _)) = self.direct.first() {
            to = to.min(*direct);
        }
        if to > from {
            return Some(from..to);
        }
        // Without these bytes the copy-out would wait for ever, and so would the journal.
        let position = self.state.position.0 + from;
        assert!(
            from >= self.state.len || tail.at_position(position).is_some(),
            "the bytes from position {position} on are neither on the device nor in memory"
        );
        None
    }

    /// End of the bytes that can be read from the device: those of closed stretches that are written completely.
    pub fn readable(&self) -> u64 {
        self.closed_until(self.written())
    }

    /// The last bytes of an active extent, which cannot be read from the device even when all whole blocks are written.
    pub fn tail_len(&self) -> u64 {
        let whole = self.writable_until();
        if let Some(open) = self.open.as_ref().filter(|open| open.start <= whole) {
            // Each append asks, and a look at the index would be a cache miss.
            debug_assert_eq!(open.start, self.state.entries.last().map_or(0, IndexEntry::end));
            return self.state.len - open.start;
        }
        let last = self.state.entries.iter().rev().find(|entry| entry.end() <= whole);
        self.state.len - last.map_or(0, IndexEntry::end)
    }

    fn closed_until(&self, written: u64) -> u64 {
        let closed = self.open.as_ref().map_or(self.state.len, |open| open.start);
        if closed <= written {
            return closed;
        }
        let count = self.state.entries.partition_point(|entry| entry.end() <= written);
        let first = self.state.entries.first().map(|entry| u64::from(entry.position));
        match count.checked_sub(1) {
            Some(last) => self.state.entries[last].end(),
            // The write of the index has overtaken one of the data, and only the index knows where stretches end.
            None if self.state.index.is_some() && first.is_none_or(|first| first > written) => 0,
            None => first.unwrap_or(closed.min(written)),
        }
    }

    /// Returns whether all data and the index are written. Only a truncation changes that.
    pub fn is_complete(&self) -> bool {
        self.state.sealed && self.is_submitted() && self.in_flight.is_empty() && !self.needs_index()
    }

    pub fn needs_index(&self) -> bool {
        self.state.sealed && self.index_write == IndexWrite::NotYet && !self.state.entries.is_empty()
    }

    /// Returns the size of the index blocks, if the extent has room for them.
    pub fn index_len(&mut self) -> Option<u64> {
        let len = index_blocks(self.state.entries.len()) * BLOCK;
        if self.state.index.is_some() || self.index_start() + len > self.state.blocks.bytes() {
            self.index_write = IndexWrite::NoRoom;
            return None;
        }
        Some(len)
    }

    /// The index blocks lie behind everything that was written, also before a truncation. That includes direct writes
    /// which only the journal names: should this recovery be cut short, the next one still compares them with the
    /// journal.
    pub fn index_start(&self) -> u64 {
        let direct = self.direct.iter().map(|(_, to)| *to).max().unwrap_or(0);
        self.writable_until().max(self.state.submitted).max(direct)
    }

    /// Fills the index blocks, which the caller writes to the place that this returns.
    pub fn write_index(&mut self, blocks: &mut [u8]) -> IndexPlace {
        encode_blocks(self.state.blocks.start(), self.state.tenancy, &self.state.entries, blocks);
        self.state.submitted = self.index_start();
        self.index_write = IndexWrite::InFlight;
        IndexPlace { block: (self.state.submitted / BLOCK) as u32, entries: self.state.entries.len() as u32 }
    }

    /// Some index blocks are written. Returns the entries after the last ones, unless the extent was changed meanwhile.
    pub fn on_index_written(&mut self, place: IndexPlace) -> Option<Vec<IndexEntry>> {
        if self.in_flight.last().is_some_and(|(from, _)| *from >= u64::from(place.block) * BLOCK) {
            return None;
        }
        if self.index_write == IndexWrite::Void {
            self.index_write = IndexWrite::NotYet;
        }
        if self.index_write != IndexWrite::InFlight {
            return None;
        }
        self.index_write = IndexWrite::Done;
        self.state.index = Some(place);
        Some(std::mem::take(&mut self.state.entries))
    }

    /// Replaces the index. That of a sealed extent is written again where there is room for it.
    pub fn reindex(&mut self, entries: &[IndexEntry]) {
        debug_assert!(entries.windows(2).all(|pair| pair[0].end() == u64::from(pair[1].position)));
        if let Some(last) = entries.last().filter(|last| last.largest_timestamp > self.state.largest_timestamp) {
            self.set_largest((WallMillis(last.largest_timestamp), self.offset_at(last.offset_of_largest)));
        }
        self.state.entries = entries.to_vec();
        self.state.index = None;
        self.index_write = match self.index_write {
            IndexWrite::InFlight | IndexWrite::Void => IndexWrite::Void,
            IndexWrite::NotYet | IndexWrite::Done | IndexWrite::NoRoom => IndexWrite::NotYet,
        };
    }

    /// Removes the bytes from `len` on, and seals the extent. `entries` is its new index.
    pub fn truncate(&mut self, len: u64, entries: &[IndexEntry], largest: (WallMillis, Offset)) {
        self.open = None;
        self.state.sealed = true;
        self.state.len = len;
        self.set_largest(largest);
        self.reindex(entries);
        self.state.given_up.retain(|range| u64::from(range.from) < len);
        if let Some(last) = self.state.given_up.last_mut() {
            last.to = last.to.min(len as u32);
        }
        self.forget_lost_index();
    }

    pub fn to_state(&self) -> ExtentState {
        ExtentState { submitted: self.writable_until(), ..self.state.clone() }
    }

    pub fn from_state(partition: PartitionId, state: ExtentState) -> Extent {
        let seed = crc::stretch_seed(partition, state.blocks.start(), state.tenancy);
        let (open, leases, index_write) = (None, ReaderLeases::default(), IndexWrite::NotYet);
        let (in_flight, direct, located_until) = (Vec::new(), Vec::new(), Monotonic::ZERO);
        let mut extent = Extent { state, open, index_write, in_flight, direct, leases, located_until, seed };
        if let Some(place) = extent.state.index {
            extent.state.submitted = extent.state.submitted.max(place.end() * BLOCK);
            extent.index_write = IndexWrite::Done;
        }
        extent.forget_lost_index();
        extent
    }

    /// End of the last index entry.
    pub fn indexed_until(&self) -> u64 {
        self.state.entries.last().map_or(0, IndexEntry::end)
    }

    /// Adds a batch to the open stretch of a loaded extent again. The stretch begins behind the last index entry.
    pub fn reopen(&mut self, base: Offset, bytes: &[u8]) {
        let (start, crc) = (self.indexed_until(), self.seed);
        let open = self.open.get_or_insert(OpenStretch { start, base, crc });
        open.crc = crc::append_bytes(open.crc, bytes);
    }
}

/// The bytes that an operator has given up.
impl Extent {
    /// Returns whether the byte at `position` was given up.
    pub fn is_given_up(&self, position: u64) -> bool {
        self.given_up_at(position).is_some()
    }

    /// Returns the range that was given up with the byte at `position`.
    pub fn given_up_at(&self, position: u64) -> Option<&GivenUp> {
        given_up::find(&self.state.given_up, position)
    }

    /// A truncation has ended the log at `end`. The offsets from there on will belong to new records.
    pub fn end_given_up_at(&mut self, end: Offset) {
        if let Some(last) = self.state.given_up.last_mut() {
            last.next = last.next.min(end);
        }
    }

    /// Returns whether all bytes were given up.
    pub fn is_lost(&self) -> bool {
        self.state.given_up.first().is_some_and(|range| range.from == 0 && u64::from(range.to) == self.state.len)
    }

    /// Gives up ranges that cannot be read.
    pub fn give_up(&mut self, ranges: &[GivenUp]) {
        for range in ranges.iter().filter(|range| u64::from(range.to) <= self.state.len) {
            given_up::add(&mut self.state.given_up, *range);
        }
        self.forget_lost_index();
    }

    /// The index of a lost extent is not needed. It may be the reason for the loss, so nothing must try to read it.
    fn forget_lost_index(&mut self) {
        if self.state.sealed && self.is_lost() {
            self.state.entries.clear();
            self.state.index = None;
            self.index_write = IndexWrite::NoRoom;
        }
    }
}
