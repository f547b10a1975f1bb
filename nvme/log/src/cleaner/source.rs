//! Reads the segments of one scan from the first byte to the last: from memory what is there, and the rest from the
//! device. It reads several stretches at once, and past the cache for consumers.

use crate::api::{LogPart, LogSlot, ReadError};
use crate::cleaning::PassError;
use crate::device::device_requests::{CleanerRead, Purpose};
use crate::partition::Partition;
use crate::partition::extent::Extent;
use crate::partition::layout::part::PlacedPart;
use crate::read::chunks::{ReadChunk, from_memory, on_device};
use crate::read::read_cache::ReadCache;
use crate::read::read_scheduler::ReadScheduler;
use crate::read::wanted_read::LEFT_TO_APPENDS;
use crate::read::wanted_read::Reader;
use crate::resources::Resources;
use arena::{BufferRef, Parcel};
use base::{BLOCK_SIZE, Monotonic, Offset, Tenancy};
use nvme_format::index::IndexEntry;
use nvme_plan::{Class, Completion, DeviceError, Operation};
use std::collections::VecDeque;
use std::ops::Range;

/// The result of an attempt to read on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadStep {
    /// So many bytes were taken from memory, or the device was asked for them.
    Began(usize),
    /// The scan is read to its end, or an index has to come first.
    Nothing,
    NoMemory,
}

pub struct Source {
    slot: LogSlot,
    /// The positions that were not asked for yet.
    unread: VecDeque<(LogPart, Range<u64>)>,
    /// The chunks that the worker has not got, in order. Each has a piece for each range of its blocks, which is `None`
    /// while the device reads it.
    chunks: VecDeque<(Vec<Option<Parcel>>, ReadChunk)>,
    /// Number of the first of `chunks`.
    first_number: u64,
    /// Reads of chunks that the device has not answered.
    in_flight: usize,
    /// The index of the extent with this base offset is being read.
    awaited_index: Option<Offset>,
    /// The extent whose index the pass has brought into the cache. The pass takes it out again before it reads the next
    /// one, so that it does not displace the indexes of consumers.
    own_index: Option<Tenancy>,
    /// The last read found no memory.
    lacks_memory: bool,
}

impl Source {
    pub fn new(slot: LogSlot) -> Source {
        let (unread, chunks) = (VecDeque::new(), VecDeque::new());
        Source {
            slot,
            unread,
            chunks,
            first_number: 0,
            in_flight: 0,
            awaited_index: None,
            own_index: None,
            lacks_memory: false,
        }
    }

    /// Begins a scan of the segments that have some of these offsets.
    pub fn begin(&mut self, partition: &Partition, offsets: Range<Offset>) {
        let positions = |placed: PlacedPart<'_>| {
            let start = placed.part.segments().containing(offsets.start).position.0;
            (placed.kind, start..placed.part.position_of(offsets.end))
        };
        self.begin_at(partition.parts().iter_from(offsets.start).map(positions));
    }

    /// Begins a scan of the bytes at these positions.
    pub fn begin_at(&mut self, positions: impl Iterator<Item = (LogPart, Range<u64>)>) {
        assert!(self.is_all_ready() && self.chunks.is_empty(), "the scan before has ended");
        self.unread.extend(positions.filter(|(_, positions)| !positions.is_empty()));
    }

    /// Asks for nothing more in this scan.
    pub fn skip_rest(&mut self) {
        self.unread.clear();
    }

    /// Returns whether `take_ready` would return all the rest of the scan.
    pub fn is_all_ready(&self) -> bool {
        self.unread.is_empty() && self.in_flight() == 0
    }

    /// Reads of chunks and of an index that have not ended.
    pub fn in_flight(&self) -> usize {
        self.in_flight + usize::from(self.awaited_index.is_some())
    }

    /// Bytes that were asked for, and that the worker has not got.
    pub fn bytes_ahead(&self) -> usize {
        self.chunks.iter().map(|(_, chunk)| chunk.wanted.len()).sum()
    }

    /// Returns whether `take_ready` has `wanted` bytes, or has some whose memory the next read waits for.
    pub fn has_ready(&self, wanted: usize) -> bool {
        let ready = self.chunks.iter().take_while(|(pieces, _)| pieces.iter().all(Option::is_some));
        ready.map(|(_, chunk)| chunk.wanted.len()).sum::<usize>() >= if self.lacks_memory { 1 } else { wanted }
    }

    pub fn take_ready(&mut self) -> Option<(Parcel, ReadChunk)> {
        let (pieces, chunk) = self.chunks.pop_front_if(|(pieces, _)| pieces.iter().all(Option::is_some))?;
        self.first_number += 1;
        let mut pieces: Vec<Parcel> = pieces.into_iter().flatten().collect();
        if pieces.len() > 1 {
            let joined = pieces.iter().map(|piece| &piece[..]).collect::<Vec<_>>().concat();
            pieces = vec![BufferRef::from_vec(joined).into_parcel()];
        }
        Some((pieces.pop()?, chunk))
    }

    /// Asks for the next chunk. It has at most `len_max` bytes, or else one stretch.
    pub fn read_next(
        &mut self,
        (len_max, deadline): (usize, Monotonic),
        resources: &mut Resources,
        reads: &mut ReadScheduler,
    ) -> ReadStep {
        let Some((part, positions)) = self.unread.front().cloned().filter(|_| self.awaited_index.is_none()) else {
            return ReadStep::Nothing;
        };
        let Resources { partitions, read_cache, memory, requests, .. } = resources;
        let log = partitions
            .get(self.slot)
            .and_then(|partition| partition.parts().bytes_at(part, positions.start))
            .expect("the log is unchanged");
        let extent = log.extent_at(positions.start).expect("an extent holds each byte of a segment");
        if let Some(lost) = extent.given_up_at(positions.start - extent.position()) {
            self.advance_to(extent.position() + u64::from(lost.to));
            return ReadStep::Began(0);
        }
        let lost = extent.state().given_up.iter().map(|lost| extent.position() + u64::from(lost.from));
        let end = lost.filter(|lost| *lost > positions.start).fold(positions.end.min(extent.end()), u64::min);
        let len_max = len_max.min(requests.transfer_max() as usize * BLOCK_SIZE);
        let (bytes, chunk, read) = match from_memory(log, positions.start..end.min(positions.start + len_max as u64)) {
            Some(bytes) => {
                let (len, from) = (bytes.len(), extent.state().base_offset);
                (vec![Some(bytes.into_parcel())], ReadChunk { wanted: 0..len, from, seed: 0, checks: Vec::new() }, len)
            }
            None => {
                let Some((blocks, chunk)) = on_device(extent, positions.start..end, len_max, read_cache) else {
                    return self.read_index(extent, read_cache, reads);
                };
                let into = memory.allocate_for_read(blocks.bytes() as usize, LEFT_TO_APPENDS);
                self.lacks_memory = into.is_none();
                let Some(mut into) = into else { return ReadStep::NoMemory };
                let number = self.first_number + self.chunks.len() as u64;
                for (index, range) in blocks.ranges().enumerate() {
                    let piece = CleanerRead { tenancy: extent.state().tenancy, chunk: number, piece: index };
                    let into = into.split_to(range.bytes() as usize);
                    requests.read(Class::Background, Some(deadline), Purpose::CleanerRead(piece), range, into);
                    self.in_flight += 1;
                }
                (blocks.ranges().map(|_| None).collect(), chunk, blocks.bytes() as usize)
            }
        };
        self.advance_to(positions.start + chunk.wanted.len() as u64);
        self.chunks.push_back((bytes, chunk));
        ReadStep::Began(read)
    }

    fn read_index(&mut self, extent: &Extent, cache: &mut ReadCache, reads: &mut ReadScheduler) -> ReadStep {
        self.awaited_index = Some(extent.state().base_offset);
        self.own_index.replace(extent.state().tenancy).into_iter().for_each(|old| cache.remove_index(old));
        reads.request(extent.index_read(self.slot), Reader::Cleaner);
        ReadStep::Began(extent.state().index.map_or(0, |place| place.entries as usize * size_of::<IndexEntry>()))
    }

    fn advance_to(&mut self, position: u64) {
        if let Some((_, positions)) = self.unread.front_mut() {
            positions.start = position;
        }
        self.unread.pop_front_if(|(_, positions)| positions.is_empty());
    }

    /// The device has answered a read.
    pub fn on_read(&mut self, read: CleanerRead, completion: Completion) -> Result<(), PassError> {
        self.in_flight -= 1;
        let (pieces, chunk) = &mut self.chunks[(read.chunk - self.first_number) as usize];
        match (completion.result, completion.operation) {
            (Ok(()), Some(Operation::Read { into, .. })) => pieces[read.piece] = Some(into.freeze().into_parcel()),
            (result, _) => {
                return Err(PassError::Unreadable {
                    from: chunk.from,
                    error: result.err().or(Some(DeviceError::Gone)),
                });
            }
        }
        Ok(())
    }

    /// Takes the result of the read of an index, if there is one.
    pub fn poll_index(&mut self, reads: &mut ReadScheduler) -> Result<(), PassError> {
        let Some(result) = reads.take_for_cleaner() else { return Ok(()) };
        let from = self.awaited_index.take().expect("the pass has asked for the index");
        bytes_of(result, from).map(drop)
    }
}

/// Returns the bytes of a read for the records from about this offset on. Without memory there are none, and the next
/// step asks again.
pub fn bytes_of(result: Result<BufferRef, ReadError>, from: Offset) -> Result<Option<BufferRef>, PassError> {
    match result {
        Ok(bytes) => Ok(Some(bytes)),
        Err(ReadError::NoMemory) => Ok(None),
        Err(ReadError::Gone | ReadError::Stopped) => Err(PassError::Interrupted),
        Err(ReadError::Corrupt) => Err(PassError::Unreadable { from, error: None }),
        Err(ReadError::Device(error)) => Err(PassError::Unreadable { from, error: Some(error) }),
    }
}
