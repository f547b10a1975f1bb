//! Finds batches by offset and by timestamp: in memory, on the device, or behind a read that has to come first.

use crate::api::{FoundSpan, Located, LogPosition, LogSlot, Part, ReadPlan, Stretch};
use crate::partition::Partition;
use crate::partition::extent::Extent;
use crate::partition::layout::entry_list::EntryList;
use crate::partition::layout::log_bytes::LogBytes;
use crate::partition::layout::part::PlacedPart;
use crate::partition::layout::segments::largest_of;
use crate::partition::layout::tail::TailPiece;
use crate::read::read_cache::ReadCache;
use crate::resources::Resources;
use arena::BufferRef;
use base::{Monotonic, Offset, WallMillis};
use batch::{BatchHeader, BatchView, Batches};
use nvme_format::index::IndexEntry;
use std::ops::Range;

/// The parts that hold consecutive batches, and where these lie in the log.
type FoundBatches = (Vec<Part>, FoundSpan);

/// Finds the batches of `offsets`, which must not begin below `first`, and gives the reader leases on their extents.
pub fn locate(
    slot: LogSlot,
    offsets: Range<Offset>,
    max_bytes: usize,
    first: impl FnOnce(&Partition) -> Offset,
    leases_expire: Monotonic,
    resources: &mut Resources,
) -> Located {
    let Some(log) = SearchedLog::new(slot, resources) else { return Located::OutOfRange };
    let end = log.partition.end();
    if offsets.start < first(log.partition) || offsets.start > end {
        return Located::OutOfRange;
    }
    let offsets = offsets.start..offsets.end.min(end);
    if offsets.is_empty() {
        return Located::Nothing;
    }
    let parts = resources.memory.take_spare_parts();
    let log = SearchedLog::new(slot, resources).expect("it was just found");
    match log.find_in_any_part(offsets, max_bytes, parts) {
        Err(read) => Located::NeedsRead(read),
        Ok((parts, ..)) if parts.is_empty() => Located::Nothing,
        Ok((parts, span)) => {
            resources.memory.note_use();
            give_leases(parts.iter(), leases_expire, resources);
            note_located(slot, (span.position, parts.iter().map(Part::len).sum()), leases_expire, resources);
            Located::Found(parts, span)
        }
    }
}

/// A reader may ask for these bytes by their position until then, also after a pass of the cleaner has replaced them.
pub(super) fn note_located(
    slot: LogSlot,
    (from, len): (LogPosition, usize),
    until: Monotonic,
    resources: &mut Resources,
) {
    let (part, from) = from.split();
    if let Some(log) =
        resources.partitions.get_mut(slot).and_then(|partition| partition.parts_mut().bytes_at_mut(part, from))
    {
        log.extents_at_mut(from..from + len as u64).for_each(|extent| extent.note_located(until));
    }
}

pub(super) fn give_leases<'a>(parts: impl Iterator<Item = &'a Part>, expire: Monotonic, resources: &mut Resources) {
    for part in parts {
        let Part::Device(stretch) = part else { continue };
        let partition = resources.partitions.get_mut(stretch.slot);
        if let Some(extent) = partition.and_then(|partition| partition.parts_mut().extent_mut(stretch.tenancy)) {
            extent.leases_mut().add(expire);
        }
    }
}

/// Ends the lease of a stretch that was located.
pub fn give_back_lease(stretch: &Stretch, resources: &mut Resources) {
    let partition = resources.partitions.get_mut(stretch.slot);
    match partition.and_then(|partition| partition.parts_mut().extent_mut(stretch.tenancy)) {
        Some(extent) => extent.leases_mut().give_back(),
        None => resources.space.quarantine_mut().give_back_lease(stretch.tenancy),
    }
}

/// A part of a partition's log, and the cache with the indexes of its extents.
#[derive(Clone, Copy)]
pub struct SearchedLog<'a> {
    slot: LogSlot,
    partition: &'a Partition,
    placed: PlacedPart<'a>,
    cache: &'a ReadCache,
}

impl<'a> SearchedLog<'a> {
    /// Returns the appended part.
    pub fn new(slot: LogSlot, resources: &'a Resources) -> Option<SearchedLog<'a>> {
        let (partition, cache) = (resources.partitions.get(slot)?, &resources.read_cache);
        Some(SearchedLog { slot, partition, placed: partition.parts().appended(), cache })
    }

    /// The parts that have this offset or higher ones.
    fn parts_from(self, from: Offset) -> impl Iterator<Item = SearchedLog<'a>> {
        self.partition.parts().iter_from(from).map(move |placed| SearchedLog { placed, ..self })
    }

    fn bytes(self) -> &'a LogBytes {
        self.placed.part.bytes()
    }

    /// The offsets of this part's segments. Its first extent may also hold batches below them, which are deleted or
    /// replaced.
    fn offsets(self) -> Range<Offset> {
        self.placed.part.base()..self.placed.end.unwrap_or(self.partition.end())
    }

    /// As `find_batches`, in the first part that has any of the batches. `list` is an empty list for the result.
    fn find_in_any_part(
        self,
        offsets: Range<Offset>,
        max_bytes: usize,
        mut list: Vec<Part>,
    ) -> Result<FoundBatches, ReadPlan> {
        let mut from = offsets.start;
        for part in self.parts_from(from) {
            let found = part.find_into(from..offsets.end, max_bytes, std::mem::take(&mut list))?;
            match part.placed.end.filter(|end| found.0.is_empty() && *end < offsets.end) {
                Some(end) => from = end,
                None => return Ok(found),
            }
        }
        unreachable!("the appended part has no end")
    }

    pub fn partition(self) -> &'a Partition {
        self.partition
    }

    /// Returns all index entries of an extent, or the read that has to come first.
    pub fn entries(self, extent: &'a Extent) -> Result<EntryList<'a>, ReadPlan> {
        extent.entries(self.cache).ok_or_else(|| extent.index_read(self.slot))
    }

    /// Finds the batches from the one that contains `offsets.start`, all below `offsets.end`, of at most `max_bytes`.
    /// The first batch is returned whole, however large it is.
    pub fn find_batches(self, offsets: Range<Offset>, max_bytes: usize) -> Result<FoundBatches, ReadPlan> {
        self.find_into(offsets, max_bytes, Vec::new())
    }

    fn find_into(self, offsets: Range<Offset>, max_bytes: usize, parts: Vec<Part>) -> Result<FoundBatches, ReadPlan> {
        debug_assert!(parts.is_empty());
        let (log, from, upper) = (self.bytes(), offsets.start, offsets.end);
        let mut search = Search {
            source: self,
            log,
            from,
            upper,
            max_bytes,
            parts,
            start: None,
            first_len: 0,
            bytes: 0,
            next: from,
        };
        search.run()?;
        let position = LogPosition::new(self.placed.kind, search.start.unwrap_or(0));
        Ok((search.parts, FoundSpan { position, next: search.next, first_batch_max: search.first_len }))
    }

    /// `find_batches` asks first for a stretch whose last read has failed. Only the first stretch of a large batch has a
    /// header, so this replaces the read of a later one.
    pub fn at_start_of_batch(self, read: ReadPlan) -> ReadPlan {
        let ReadPlan::Stretch(stretch) = &read else { return read };
        let first = self.bytes().extent(stretch.tenancy).and_then(|extent| {
            let entries = self.entries(extent).ok()?;
            let offset = entries.last_with(|entry| entry.position <= stretch.position)?.offset;
            Some(extent.stretch(self.slot, entries.get(entries.partition_point(|entry| entry.offset < offset))?))
        });
        ReadPlan::Stretch(first.expect("`find_batches` has found the stretch in this index"))
    }

    /// Returns the offset from which a search has to look for the first batch whose largest timestamp is `at` or later.
    /// `None` if all batches are older.
    pub fn locate_time(self, at: WallMillis) -> Result<Option<Offset>, ReadPlan> {
        self.parts_from(Offset::ZERO).find_map(|part| part.locate_time_in_part(at).transpose()).transpose()
    }

    fn locate_time_in_part(self, at: WallMillis) -> Result<Option<Offset>, ReadPlan> {
        let log = self.bytes();
        let local_start = self.partition.local_start().max(self.offsets().start);
        let first = log.index_of(local_start).unwrap_or(0);
        for (number, extent) in log.extents().iter().enumerate().skip(first) {
            if extent.largest().0 < at || extent.state().len == 0 {
                continue;
            }
            let entries = self.entries(extent)?;
            let reached = entries.partition_point(|entry| entry.largest_timestamp < at.0);
            let base = match (entries.get(reached), extent.open_stretch()) {
                (Some(entry), _) => extent.offset_at(entry.offset),
                (None, Some(open)) => open.base,
                (None, None) => extent.state().base_offset,
            };
            let next = log.extents().get(number + 1).map_or(self.offsets().end, |next| next.state().base_offset);
            // The timestamp may be that of a deleted record. Then the rest of the extent has to be searched.
            if next > local_start {
                return Ok(Some(base.max(local_start)));
            }
        }
        Ok(None)
    }

    /// Returns the largest timestamp of the batches below `upper`, and the base offset of the first batch that has it.
    pub fn largest_timestamp(self, upper: Offset) -> Result<Option<(WallMillis, Offset)>, ReadPlan> {
        let mut found = Vec::new();
        for part in self.parts_from(Offset(i64::MIN)) {
            let (largest, next) = part.placed.part.segments().largest_below(upper);
            found.extend(largest);
            let Some(next) = next else { continue };
            // The largest timestamp of this segment is not below `upper`, so its extents have to be looked at.
            if next.base < upper {
                found.append(&mut part.largest_in_extents(next.base, upper)?);
            }
            break;
        }
        Ok(largest_of(found.into_iter().filter(|(time, at)| time.0 >= 0 && *at < upper)))
    }

    /// Returns timestamps of batches with their base offsets. The largest one between `from` and `upper` is among them.
    fn largest_in_extents(self, from: Offset, upper: Offset) -> Result<Vec<(WallMillis, Offset)>, ReadPlan> {
        let (log, mut found) = (self.bytes(), Vec::new());
        let first = log.index_of(from).unwrap_or(0);
        for extent in log.extents().range(first..).take_while(|extent| extent.state().base_offset < upper) {
            if extent.largest().1 < upper {
                found.push(extent.largest());
                continue;
            }
            let entries = self.entries(extent)?;
            let largest = |entry: &IndexEntry| extent.offset_at(entry.offset_of_largest);
            let count = entries.partition_point(|entry| largest(entry) < upper);
            let last = count.checked_sub(1).and_then(|index| entries.get(index));
            found.extend(last.map(|entry| (WallMillis(entry.largest_timestamp), largest(entry))));
            // Some batches of the next stretch may lie below `upper`, too.
            let position = extent.position() + last.map_or(0, IndexEntry::end);
            let next = entries.get(count);
            if next.is_some_and(|entry| extent.offset_at(entry.offset) >= upper) {
                continue;
            }
            let time_of = |header: BatchHeader| (header.max_timestamp, header.base_offset);
            match next.filter(|_| log.tail().index_at(position).is_none()) {
                Some(entry) if extent.is_given_up(u64::from(entry.position)) => {}
                Some(entry) => {
                    let stretch = extent.stretch(self.slot, entry);
                    let bytes = self.cache.stretch(&stretch).ok_or(ReadPlan::Stretch(stretch))?;
                    found.extend(Batches::new(bytes).map_while(Result::ok).map(|view| time_of(view.header())));
                }
                None => {
                    // The batches from `position` on are in memory.
                    let pieces = log.tail().pieces_from(log.tail().index_behind(position));
                    let whole = pieces.take_while(|piece| piece.last < upper).filter(|piece| !piece.is_rest);
                    found.extend(whole.filter_map(|piece| header_of(piece.ready()?)).map(time_of));
                }
            }
        }
        found.retain(|(_, at)| *at >= self.offsets().start);
        Ok(found)
    }
}

struct Search<'a> {
    source: SearchedLog<'a>,
    log: &'a LogBytes,
    from: Offset,
    upper: Offset,
    max_bytes: usize,
    parts: Vec<Part>,
    /// Position of the first byte that was found.
    start: Option<u64>,
    /// Bytes of the whole batches that were added first: one batch, or those of one stretch.
    first_len: usize,
    bytes: usize,
    /// All batches that were found lie below this offset.
    next: Offset,
}

impl<'a> Search<'a> {
    fn run(&mut self) -> Result<(), ReadPlan> {
        let tail = self.log.tail();
        if let Some(index) = tail.index_of(self.from) {
            let piece = tail.pieces_from(index).next().expect("the index of a piece");
            // A batch before the first piece may also contain the offset.
            let is_certain = piece.base <= self.from || index > 0;
            if !piece.is_rest && is_certain {
                self.add_from_memory(index);
                return Ok(());
            }
        }
        self.search_extents()
    }

    fn is_full(&self, len: usize) -> bool {
        self.bytes > 0 && self.bytes + len > self.max_bytes
    }

    fn push(&mut self, position: u64, part: Part) {
        self.count(position, part.len());
        self.parts.push(part);
    }

    /// Counts `len` bytes of whole batches that begin at `position`.
    fn count(&mut self, position: u64, len: usize) {
        if self.start.is_none() {
            self.start = Some(position);
            self.first_len = len;
        }
        self.bytes += len;
    }

    /// Adds the pieces of the tail from this index on.
    fn add_from_memory(&mut self, index: usize) {
        for piece in self.log.tail().pieces_from(index) {
            let Some(bytes) = piece.ready() else { return };
            if piece.is_rest || piece.last >= self.upper || self.is_full(bytes.len()) {
                return;
            }
            self.push(piece.position, Part::Memory(bytes.clone()));
            self.next = piece.last.plus(1);
        }
    }

    /// Adds the wanted pieces of the tail from this position on.
    fn add_from_position(&mut self, position: u64) {
        if let Some(first) = self.log.tail().index_at(position) {
            let skipped = self.log.tail().pieces_from(first).take_while(|piece| piece.last < self.from);
            self.add_from_memory(first + skipped.count());
        }
    }

    fn search_extents(&mut self) -> Result<(), ReadPlan> {
        let first = self.log.index_of(self.from).unwrap_or(0);
        for (number, extent) in self.log.extents().range(first..).enumerate() {
            if extent.is_lost() && !self.parts.is_empty() {
                return Ok(());
            }
            let entries = match self.source.entries(extent) {
                Ok(entries) => entries,
                Err(read) if self.parts.is_empty() => return Err(read),
                // Two indexes that displace each other in the cache must not keep a response from being sent.
                Err(_) => return Ok(()),
            };
            let index = if number == 0 { self.start_in(extent, entries) } else { 0 };
            if !self.search_extent(extent, entries, index)? {
                return Ok(());
            }
        }
        Ok(())
    }

    /// The first index entry of the batches that may contain the offset.
    fn start_in(&self, extent: &Extent, entries: EntryList<'_>) -> usize {
        let found = entries.last_with(|entry| extent.offset_at(entry.offset) <= self.from);
        found.map_or(0, |found| entries.partition_point(|entry| entry.offset < found.offset))
    }

    /// Adds batches from an index entry on. Returns whether to go on in the next extent. The entries of one large batch
    /// have the same offset, and are handled together.
    fn search_extent(&mut self, extent: &Extent, entries: EntryList<'_>, mut index: usize) -> Result<bool, ReadPlan> {
        while let Some(first) = entries.get(index).copied() {
            let end = entries.end_of_group(index);
            let base = extent.offset_at(first.offset);
            if base >= self.upper {
                return Ok(false);
            }
            if extent.is_given_up(u64::from(first.position)) {
                if !self.parts.is_empty() {
                    // The parts of a response are consecutive in the log.
                    return Ok(false);
                }
                index = end;
                continue;
            }
            let next = entries.get(end).map(|entry| extent.offset_at(entry.offset));
            let mut next = next.unwrap_or_else(|| self.end_of_entries(extent));
            let last = *entries.get(end - 1).expect("the group is not empty");
            let len = (last.end() - u64::from(first.position)) as usize;
            let is_large = end - index > 1;
            let is_first = self.parts.is_empty();
            if is_first && is_large && (base < self.from || next > self.upper) {
                // Either offset may lie in a gap behind the batch.
                next = self.large_header(extent, &first)?.map_or(next, |header| header.next_offset());
                if next <= self.from {
                    index = end;
                    continue;
                }
            }
            if let Some(plan) = self.unreadable_stretch(extent, entries, index..end) {
                // What comes before is returned first. Only a response that would begin here waits for the next
                // attempt.
                return if is_first { Err(plan) } else { Ok(false) };
            }
            let starts_here = base >= self.from || is_large;
            let fits = next <= self.upper && (len <= self.max_bytes || is_large);
            if is_first && !(starts_here && fits) {
                if (is_large && next > self.upper) || !self.add_some(extent, &first)? {
                    return Ok(false);
                }
            } else if next > self.upper || self.is_full(len) || !self.add_all(extent, entries, index..end) {
                return Ok(false);
            } else {
                self.next = next;
            }
            index = end;
        }
        let Some(open) = extent.open_stretch() else { return Ok(true) };
        // All batches behind the last index entry are in memory.
        self.add_from_position(extent.position() + open.start);
        Ok(false)
    }

    /// The first of the stretches whose last read failed.
    fn unreadable_stretch(&self, extent: &Extent, entries: EntryList<'_>, group: Range<usize>) -> Option<ReadPlan> {
        let mut group = group.filter_map(|index| entries.get(index));
        let failed =
            group.find(|entry| self.source.cache.failed_at(extent.state().tenancy, entry.position).is_some())?;
        Some(ReadPlan::Stretch(extent.stretch(self.source.slot, failed)))
    }

    /// Returns the bytes of a stretch from the cache, or the read that has to come first. `None` if the stretch is not
    /// on the device yet.
    fn cached(&self, extent: &Extent, entry: &IndexEntry) -> Result<Option<&'a BufferRef>, ReadPlan> {
        let stretch = extent.stretch(self.source.slot, entry);
        match self.source.cache.stretch(&stretch) {
            None if entry.end() <= extent.written() => Err(ReadPlan::Stretch(stretch)),
            cached => Ok(cached),
        }
    }

    /// Returns the header of the large batch that starts with this entry, unless it is neither written nor in memory.
    fn large_header(&self, extent: &Extent, entry: &IndexEntry) -> Result<Option<BatchHeader>, ReadPlan> {
        let piece = self.log.tail().at_position(extent.position() + u64::from(entry.position));
        let bytes = self.cached(extent, entry)?.or_else(|| piece.and_then(TailPiece::ready));
        Ok(bytes.and_then(|bytes| header_of(bytes)))
    }

    /// The offset behind the last index entry.
    fn end_of_entries(&self, extent: &Extent) -> Offset {
        if let Some(open) = extent.open_stretch() {
            return open.base;
        }
        let next = self.log.extents().partition_point(|other| other.position() <= extent.position());
        // The next extent may have been taken for a batch behind a gap, and that batch may have been lost.
        let end = self.source.offsets().end;
        self.log.extents().get(next).map_or(end, |next| next.state().base_offset.min(end))
    }

    /// Adds whole stretches. Those that cannot be read yet come from memory. Returns false if they are not there
    /// either.
    fn add_all(&mut self, extent: &Extent, entries: EntryList<'_>, group: Range<usize>) -> bool {
        let earlier = self.parts.len();
        let mut start = None;
        for entry in group.filter_map(|index| entries.get(index)) {
            let position = extent.position() + u64::from(entry.position);
            start.get_or_insert(position);
            if entry.end() <= extent.written() {
                self.parts.push(Part::Device(extent.stretch(self.source.slot, entry)));
            } else if let Some(pieces) = self.memory_range(position, entry.length) {
                self.parts.extend(pieces);
            } else {
                self.parts.truncate(earlier);
                return false;
            }
        }
        self.count(start.expect("the group is not empty"), self.parts[earlier..].iter().map(Part::len).sum());
        true
    }

    /// Returns the bytes from a position on, if all of them are in memory.
    fn memory_range(&self, from: u64, len: u32) -> Option<Vec<Part>> {
        let (mut at, end) = (from, from + u64::from(len));
        let mut parts = Vec::new();
        let mut pieces = self.log.tail().pieces_from(self.log.tail().index_at(at)?);
        while at < end {
            let piece = pieces.next().filter(|piece| piece.position <= at)?;
            let range = (at - piece.position) as usize..(end.min(piece.end()) - piece.position) as usize;
            parts.push(Part::Memory(piece.ready()?.slice(range)));
            at = piece.end();
        }
        Some(parts)
    }

    /// Adds those batches of a stretch that are wanted. Returns whether to go on behind it.
    fn add_some(&mut self, extent: &Extent, entry: &IndexEntry) -> Result<bool, ReadPlan> {
        let position = extent.position() + u64::from(entry.position);
        if let Some(bytes) = self.cached(extent, entry)? {
            return Ok(self.add_batches(position, bytes));
        }
        self.add_from_position(position);
        Ok(false)
    }

    fn add_batches(&mut self, position: u64, bytes: &BufferRef) -> bool {
        let (mut at, mut from, mut goes_on) = (0, None, true);
        while let Ok((view, _)) = BatchView::parse(&bytes[at..]) {
            let (last, size) = (view.header().last_offset(), view.size());
            let taken = from.map_or(0, |from: usize| at - from);
            if last >= self.from {
                if last >= self.upper || (taken > 0 && taken + size > self.max_bytes) {
                    goes_on = false;
                    break;
                }
                from.get_or_insert(at);
                self.next = last.plus(1);
            }
            at += size;
        }
        if let Some(from) = from {
            self.push(position + from as u64, Part::Memory(bytes.slice(from..at)));
        }
        goes_on && (self.parts.is_empty() || self.bytes < self.max_bytes)
    }
}

fn header_of(bytes: &[u8]) -> Option<BatchHeader> {
    BatchHeader::from_bytes(bytes.first_chunk()?).ok()
}
