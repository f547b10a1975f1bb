//! The bytes of a partition's log: its extents on the device, and the newest bytes in memory. Positions count from the
//! start of the log, except within an `Extent`.

use crate::journal::commit_effects::FreedExtent;
use crate::lists::{PageSink, Paging};
use crate::partition::extent::{DirectWrite, Extent};
use crate::partition::layout::extent_list::ExtentList;
use crate::partition::layout::tail::{Tail, TailBytes, TailPiece};
use crate::write::sum::Sum;
use arena::BufferRef;
use base::{BLOCK_SIZE, Offset, PartitionId, Position, Tenancy};
use batch::BatchHeader;
use nvme_format::Malformed;
use nvme_format::blob::{ExtentState, PartitionBlob, TailPart};
use nvme_format::pages::{StateList, StatePage};
use nvme_format::record::{AppendDirect, ExtentTaken, Truncated};
use std::ops::Range;

#[derive(Debug, Default)]
pub struct LogBytes {
    partition: PartitionId,
    extents: ExtentList,
    tail: Tail,
    end: u64,
    /// Extents that end below this position need no more writes. A log of 1 TB has 16,000 extents, so a copy-out must
    /// not look at all of them.
    complete_below: u64,
    /// All bytes of the tail below this position are known to be readable from the device. So most evictions need no
    /// search.
    readable_below: u64,
}

/// The next write that brings bytes from memory to their extent.
#[derive(Debug, PartialEq, Eq)]
pub enum CopyOutStep {
    /// Whole blocks of batches.
    Data { tenancy: Tenancy, range: Range<u64> },
    /// The index blocks of a sealed extent.
    Index { tenancy: Tenancy },
    /// Nothing can be written before more is appended or a commit is closed.
    Nothing,
}

/// The result of an attempt to drop bytes from memory.
#[derive(Debug, PartialEq, Eq)]
pub enum TailEviction {
    /// The arena does not have them any more.
    Dropped,
    /// The bytes can only be dropped when they have been copied out.
    NeedsCopyOut,
    /// The bytes are in the commit that is being built.
    Stays,
}

impl LogBytes {
    /// Returns a log without bytes, whose first byte will have this position.
    pub fn new(partition: PartitionId, end: u64) -> LogBytes {
        LogBytes { partition, end, ..LogBytes::default() }
    }

    /// Returns a log whose last extent ends at `end`, without bytes in memory. `pages` are all pages of the blob.
    pub fn from_extents(
        partition: PartitionId,
        end: u64,
        extents: Vec<ExtentState>,
        list: StateList,
        pages: &[StatePage],
    ) -> LogBytes {
        let extents = ExtentList::from_blob(partition, extents, list, pages);
        let incomplete = extents.iter().find(|extent| !extent.is_complete());
        LogBytes {
            partition,
            complete_below: incomplete.map_or(end, Extent::position),
            extents,
            end,
            tail: Tail::default(),
            readable_below: 0,
        }
    }

    pub fn end(&self) -> u64 {
        self.end
    }

    pub fn tail(&self) -> &Tail {
        &self.tail
    }

    /// The commit with the newest batches is closed. `bytes_at` returns the bytes of a range of it.
    pub fn on_commit_closed(&mut self, bytes_at: impl FnMut(Range<usize>) -> BufferRef) {
        self.tail.on_commit_closed(bytes_at);
    }

    pub fn extents(&self) -> &ExtentList {
        &self.extents
    }

    pub fn active_extent(&self) -> Option<&Extent> {
        self.extents.back().filter(|extent| !extent.state().sealed)
    }

    pub fn extent(&self, tenancy: Tenancy) -> Option<&Extent> {
        self.extents.get(self.extents.index_of(tenancy)?)
    }

    /// For changes of what no page stores.
    pub fn extent_mut(&mut self, tenancy: Tenancy) -> Option<&mut Extent> {
        let index = self.extents.index_of(tenancy)?;
        self.extents.range_mut(index..index + 1).next()
    }

    /// Changes the stored state of an extent. Returns the bytes by which a blob may have grown.
    pub fn change_extent(&mut self, tenancy: Tenancy, change: impl FnOnce(&mut Extent)) -> u64 {
        let Some(index) = self.extents.index_of(tenancy) else { return 0 };
        self.complete_below = self.complete_below.min(self.extents[index].position());
        self.readable_below = 0;
        change(self.extent_mut(tenancy).expect("it has an index"));
        self.extents.forget_page(index)
    }

    /// The extent that holds the byte at `position`. Most searches are for the last one.
    #[inline]
    pub fn extent_at(&self, position: u64) -> Option<&Extent> {
        match self.extents.back() {
            Some(last) if last.position() <= position => (position < last.end()).then_some(last),
            _ => self.extents.get(self.index_after(position)).filter(|extent| extent.position() <= position),
        }
    }

    /// The index of the first extent that ends after `position`.
    fn index_after(&self, position: u64) -> usize {
        match self.extents.back() {
            Some(last) if last.position() <= position => self.extents.len() - usize::from(position < last.end()),
            _ => self.extents.partition_point(|extent| extent.end() <= position),
        }
    }

    /// The index of the extent that holds the batch with this offset.
    pub fn index_of(&self, offset: Offset) -> Option<usize> {
        self.extents.partition_point(|extent| extent.state().base_offset <= offset).checked_sub(1)
    }

    /// The extent that a truncation at `position` cuts in two.
    pub fn extent_cut_at(&self, position: u64) -> Option<&Extent> {
        self.extent_at(position).filter(|extent| extent.position() < position)
    }

    fn indexes_at(&self, positions: Range<u64>) -> Range<usize> {
        let first = self.index_after(positions.start);
        first..self.extents.partition_point(|extent| extent.position() < positions.end).max(first)
    }

    /// The extents that hold bytes at these positions.
    pub fn extents_at(&self, positions: Range<u64>) -> impl Iterator<Item = &Extent> {
        self.extents.range(self.indexes_at(positions))
    }

    /// As `extents_at`, for changes of what no page stores.
    pub fn extents_at_mut(&mut self, positions: Range<u64>) -> impl Iterator<Item = &mut Extent> {
        let first = self.index_after(positions.start);
        let len = self.extents.len();
        self.extents.range_mut(first..len).take_while(move |extent| extent.position() < positions.end)
    }

    /// The extents that `delete_before` would free.
    pub fn extents_before(&self, start: u64) -> impl Iterator<Item = &Extent> {
        self.extents.iter().take_while(move |extent| extent.state().sealed && extent.end() <= start)
    }

    /// Adds a sealed extent at the end.
    pub fn adopt(&mut self, extent: Extent) {
        assert_eq!(extent.position(), self.end, "the extents of a log are contiguous");
        self.end = extent.end();
        self.extents.push_back(extent);
    }

    /// Moves the sealed extents of another part of the log to the end of this one.
    pub fn adopt_all(&mut self, other: &mut LogBytes) {
        for mut extent in other.extents.take_back(0) {
            extent.move_to(self.end);
            self.adopt(extent);
        }
    }

    pub fn store_next(&mut self, sink: PageSink<'_>) -> Paging {
        self.extents.store_next(sink)
    }

    /// Seals the active extent. The next batches go to this one.
    pub fn take_extent(&mut self, taken: &ExtentTaken) {
        self.seal(taken.base_offset);
        self.extents.push_back(Extent::new(self.partition, taken));
    }

    pub fn seal(&mut self, next_base: Offset) {
        if let Some(last) = self.extents.back_mut() {
            last.seal(next_base);
        }
    }

    fn last_extent(&mut self) -> &mut Extent {
        self.extents.back_mut().expect("an extent was taken for the batch")
    }

    /// Appends a batch whose end has this sum to the active extent, and returns that extent. `bytes` and `place` are the
    /// same bytes.
    pub fn append(&mut self, header: &BatchHeader, (bytes, sum): (&[u8], Sum), place: TailBytes) -> &Extent {
        self.push_batch(header, place);
        let extent = self.last_extent();
        extent.append(header, bytes, sum);
        extent
    }

    /// As `append`, for a batch whose whole blocks the caller writes now.
    pub fn append_direct(&mut self, header: &BatchHeader, bytes: BufferRef, sum: Sum) -> DirectWrite {
        let write = self.last_extent().append_direct(header, &bytes, sum);
        self.push_batch(header, TailBytes::Ready(bytes));
        write
    }

    fn push_batch(&mut self, header: &BatchHeader, bytes: TailBytes) {
        let (base, last) = (header.base_offset, header.last_offset());
        self.tail.push(TailPiece { position: self.end, base, last, is_rest: false, len: header.size, bytes });
        self.end += u64::from(header.size);
    }

    /// Adds the entries of a replayed direct write to the active extent. `replay_batch` follows for each batch. Returns
    /// false if the write does not fit the extent.
    pub fn replay_direct(&mut self, headers: &[BatchHeader], done: &AppendDirect<'_>) -> bool {
        let len: u64 = headers.iter().map(|header| u64::from(header.size)).sum();
        let (from, direct_end, end) = (done.direct_from.0, done.direct_from.0 + done.direct_len, self.end + len);
        let Some(extent) = self.extents.back_mut() else { return false };
        let start = extent.position();
        if direct_end + done.remainder.len() as u64 != end
            || from < start
            || end - start > extent.state().blocks.bytes()
        {
            return false;
        }
        extent.replay_direct(headers, &done.entries, len, from - start..direct_end - start);
        true
    }

    /// Adds a batch of a replayed direct write. `remainder` holds the bytes behind `direct_end`, which are not on the
    /// device.
    pub fn replay_batch(&mut self, header: &BatchHeader, direct_end: u64, remainder: &BufferRef) {
        let (from, to) = (self.end, self.end + u64::from(header.size));
        let start = from.max(direct_end);
        if start < to {
            let bytes = remainder.slice((start - direct_end) as usize..(to - direct_end) as usize);
            self.tail.push(TailPiece {
                position: start,
                base: header.base_offset,
                last: header.last_offset(),
                is_rest: start > from,
                len: (to - start) as u32,
                bytes: TailBytes::Ready(bytes),
            });
        }
        self.end = to;
    }

    /// Frees the extents that end at or below the first segment, whose position is `start`.
    pub fn delete_before(&mut self, start: u64) -> Vec<FreedExtent> {
        let freed = self.extents.take_front(self.extents_before(start).count());
        // Older bytes of the first extent may share a block with bytes that are yet to be written.
        self.tail.drop_below(self.extents.front().map_or(self.end, Extent::position));
        freed.into_iter().map(Extent::into_freed).collect()
    }

    pub fn delete_all(&mut self) -> Vec<FreedExtent> {
        self.tail = Tail::default();
        self.readable_below = 0;
        self.extents.take_back(0).into_iter().map(Extent::into_freed).collect()
    }

    pub fn truncate(&mut self, truncated: &Truncated) -> Vec<FreedExtent> {
        let at = truncated.position.0;
        let freed = self.extents.take_back(self.extents.partition_point(|extent| extent.position() < at));
        match self.extents.back_mut() {
            Some(extent) if extent.end() > at => {
                extent.truncate(at - extent.position(), &truncated.entries, truncated.extent_largest);
            }
            Some(extent) => extent.seal(truncated.to),
            None => {}
        }
        if let Some(extent) = self.extents.back_mut() {
            extent.end_given_up_at(truncated.to);
        }
        self.tail.truncate(at);
        self.end = at;
        self.complete_below = self.complete_below.min(at);
        self.readable_below = 0;
        freed.into_iter().map(Extent::into_freed).collect()
    }

    /// The extents that may need writes, and the one before them.
    fn incomplete_extents(&self) -> impl Iterator<Item = &Extent> {
        self.extents.range(self.extents.partition_point(|extent| extent.end() < self.complete_below)..)
    }

    /// Returns the next copy-out, with at most so many bytes of batches. They are whole blocks.
    pub fn next_copy_out(&mut self, len_max: u64) -> CopyOutStep {
        let complete = self.incomplete_extents().take_while(|extent| extent.is_complete()).last();
        self.complete_below = complete.map_or(self.complete_below, Extent::end);
        for extent in self.incomplete_extents() {
            let tenancy = extent.state().tenancy;
            if !extent.is_submitted() {
                let range = extent.next_copy_out(&self.tail, len_max);
                return range.map_or(CopyOutStep::Nothing, |range| CopyOutStep::Data { tenancy, range });
            }
            if extent.needs_index() {
                return CopyOutStep::Index { tenancy };
            }
        }
        CopyOutStep::Nothing
    }

    /// Fills the buffer with the bytes of an extent from `from` on, and with zeroes behind its end.
    pub fn copy(&self, tenancy: Tenancy, from: u64, buffer: &mut [u8]) {
        let extent = self.extent(tenancy).expect("an extent of this log");
        let (data, rest) = buffer.split_at_mut(buffer.len().min((extent.state().len - from) as usize));
        rest.fill(0);
        assert!(self.tail.copy(extent.position() + from, data, &[]), "bytes that are not on the device are in memory");
    }

    /// Returns whether everything below `position` is on the device.
    #[inline]
    pub fn is_written(&self, position: u64) -> bool {
        self.extent_at(position - 1).is_none_or(|extent| extent.position() + extent.written() >= position)
    }

    /// Returns whether all whole blocks below `end` are written, and the partial block after them has to wait for more bytes.
    pub fn has_whole_blocks_written(&self, end: u64) -> bool {
        let Some(extent) = self.extent_at(end - 1) else { return true };
        let block = BLOCK_SIZE as u64;
        !extent.state().sealed && extent.written() >= (end - extent.position()) / block * block
    }

    /// Drops a batch from memory if it can be read from the device. A batch in the last stretch cannot be read from there
    /// yet. It moves to the heap, because the arena is too small for the last stretches of all partitions. It stays on the
    /// heap until a later batch is evicted.
    #[inline]
    pub fn evict(&mut self, range: Range<u64>) -> TailEviction {
        if range.end <= self.readable_below {
            self.tail.drop_below(range.end);
            return TailEviction::Dropped;
        }
        if self.tail.first().is_none_or(|first| first.position > range.start) {
            return TailEviction::Dropped;
        }
        // Extents that were freed or truncated have taken the batch with them.
        if self.extent_at(range.end - 1).is_none() {
            return TailEviction::Dropped;
        }
        let unreadable = self.first_unreadable();
        let readable = unreadable.map_or(self.end, |extent| extent.position() + extent.readable());
        let needs_copy_out = unreadable.is_some_and(|extent| extent.write_wanted().is_some());
        self.readable_below = readable;
        if readable >= range.end {
            self.tail.drop_below(range.end);
            TailEviction::Dropped
        } else if needs_copy_out {
            TailEviction::NeedsCopyOut
        } else {
            // The last stretch stays open: a replay of the journal must build the same index.
            self.tail.start_at(readable);
            if self.tail.move_to_heap(range.end - 1) { TailEviction::Dropped } else { TailEviction::Stays }
        }
    }

    /// Drops the oldest of very many small batches from memory, as far as they can be read from the device.
    pub fn limit_tail(&mut self) {
        if let Some(until) = self.tail.surplus_until() {
            let readable = self.first_unreadable().map_or(until, |extent| extent.position() + extent.readable());
            self.tail.drop_below(until.min(readable));
        }
    }

    /// Keeps only the bytes that a checkpoint has to contain, in a buffer of their own. A recovery reads the others from
    /// the journal again.
    pub fn keep_checkpoint_tail(&mut self) {
        let (parts, bytes) = self.checkpoint_tail(&[]);
        self.tail = Tail::from_parts(&parts, bytes);
    }

    /// The first extent with bytes that only the tail holds. Later extents may be readable before it, since direct
    /// writes do not wait for copy-outs.
    fn first_unreadable(&self) -> Option<&Extent> {
        let from = self.tail.first()?.position;
        self.extents.range(self.index_after(from)..).find(|extent| extent.readable() < extent.state().len)
    }

    /// What has to be on the device before a checkpoint of this moment is valid: of each extent, the bytes below a
    /// position.
    pub fn writes_wanted(&self) -> Vec<(Tenancy, u64)> {
        self.incomplete_extents().filter_map(|extent| Some((extent.state().tenancy, extent.write_wanted()?))).collect()
    }

    /// The bytes that a checkpoint has to contain, because no extent will. `staged` is the buffer of the commit that is
    /// being built.
    pub fn checkpoint_tail(&self, staged: &[u8]) -> (Vec<TailPart>, Vec<u8>) {
        let from = self.end - self.active_extent().map_or(0, Extent::tail_len);
        let mut bytes = vec![0; (self.end - from) as usize];
        assert!(self.tail.copy(from, &mut bytes, staged), "bytes that are not on the device are in memory");
        let pieces = self.tail.index_at(from).into_iter().flat_map(|first| self.tail.pieces_from(first));
        let parts = pieces.map(|piece| {
            let start = piece.position.max(from);
            TailPart {
                position: Position(start),
                base: piece.base,
                last: piece.last,
                is_rest: piece.is_rest || start > piece.position,
                len: (piece.end() - start) as u32,
            }
        });
        (parts.collect(), bytes)
    }

    /// Takes the appended part's extents and its tail out of a blob that has the items of its pages.
    pub fn from_blob(blob: &mut PartitionBlob) -> Result<LogBytes, Malformed> {
        let is_followed =
            |pair: &[ExtentState]| pair[0].sealed && pair[0].position.0 + pair[0].len == pair[1].position.0;
        if !blob.extents.windows(2).all(is_followed) {
            return Err(Malformed);
        }
        let extents = std::mem::take(&mut blob.extents);
        let mut log = LogBytes::from_extents(blob.id, blob.end_position.0, extents, StateList::Extents, &blob.pages);
        log.tail = Tail::from_parts(&blob.tail, std::mem::take(&mut blob.tail_bytes));
        log.reopen_stretch()?;
        Ok(log)
    }

    /// Opens the last stretch of the active extent again: its batches are in memory.
    fn reopen_stretch(&mut self) -> Result<(), Malformed> {
        let Some(extent) = self.extents.back_mut().filter(|extent| !extent.state().sealed) else { return Ok(()) };
        if extent.end() != self.end {
            return Err(Malformed);
        }
        let mut at = extent.position() + extent.indexed_until();
        if at >= self.end {
            return Ok(());
        }
        let first = self.tail.index_at(at).ok_or(Malformed)?;
        for piece in self.tail.pieces_from(first) {
            if piece.position != at || piece.is_rest {
                return Err(Malformed);
            }
            extent.reopen(piece.base, piece.ready().ok_or(Malformed)?);
            at = piece.end();
        }
        if at == self.end { Ok(()) } else { Err(Malformed) }
    }
}
