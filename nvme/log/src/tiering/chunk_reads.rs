//! Reads whole stretches for copies, at background priority, and compares their checksums. Nothing enters the caches of
//! records. A request usually ends within a stretch, so the next request shares that chunk.

use crate::api::ReadError;
use crate::device::device_requests::{CopyRead, DeviceRequests, Purpose};
use crate::read::chunks::ReadChunk;
use arena::{Buffer, BufferRef};
use base::{Monotonic, Offset, SortedMap, Tenancy};
use nvme_format::{BlockMap, crc};
use nvme_plan::{Class, Completion, DeviceError, Operation};
use std::cell::RefCell;
use std::collections::VecDeque;
use std::ops::Range;
use std::rc::Rc;

/// Most chunks that wait for the next request of their copy.
const UNFINISHED_MAX: usize = 16;

/// Consecutive stretches of an extent.
pub struct Chunk {
    layout: ReadChunk,
    /// The result of each request to the device, once it has come.
    pieces: RefCell<Vec<Option<Result<BufferRef, ReadError>>>>,
}

/// Some bytes of a chunk.
pub struct ChunkBytes {
    chunk: Rc<Chunk>,
    range: Range<usize>,
}

#[derive(Default)]
pub struct ChunkReads {
    in_flight: SortedMap<u64, Rc<Chunk>>,
    next_number: u64,
    /// The bytes of chunks that nobody has asked for, by their extent and their position in it.
    unfinished: VecDeque<((Tenancy, u64), ChunkBytes)>,
}

impl Chunk {
    /// Returns `None` if the blocks fail a checksum.
    pub fn from_blocks(layout: &ReadChunk, blocks: BufferRef) -> Option<Rc<Chunk>> {
        let chunk = Chunk { layout: layout.clone(), pieces: RefCell::new(vec![Some(Ok(blocks))]) };
        chunk.verify().is_ok().then(|| Rc::new(chunk))
    }

    fn is_read(&self) -> bool {
        self.pieces.borrow().iter().all(Option::is_some)
    }

    /// Calls `visit` with each piece that has some of these bytes, and with their range in it.
    fn visit(&self, bytes: &Range<usize>, mut visit: impl FnMut(&BufferRef, Range<usize>)) -> Result<(), ReadError> {
        let mut at = 0;
        for piece in self.pieces.borrow().iter() {
            let piece = piece.as_ref().expect("the chunk is read").as_ref().map_err(|error| *error)?;
            let within = bytes.start.saturating_sub(at)..bytes.end.saturating_sub(at).min(piece.len());
            if !within.is_empty() {
                visit(piece, within);
            }
            at += piece.len();
        }
        Ok(())
    }

    fn verify(&self) -> Result<(), ReadError> {
        self.layout.checks.iter().try_for_each(|stretch| {
            let mut sum = self.layout.seed;
            self.visit(&stretch.bytes, |piece, within| sum = crc::append_bytes(sum, &piece[within]))?;
            if sum == stretch.crc { Ok(()) } else { Err(ReadError::Corrupt) }
        })
    }
}

impl ChunkBytes {
    /// Bytes of a log's tail, which need no check.
    pub fn from_memory(bytes: BufferRef) -> ChunkBytes {
        let range = 0..bytes.len();
        let layout = ReadChunk { wanted: range.clone(), from: Offset::ZERO, seed: 0, checks: Vec::new() };
        ChunkBytes { chunk: Chunk::from_blocks(&layout, bytes).expect("there is no checksum"), range }
    }

    pub fn len(&self) -> usize {
        self.range.len()
    }

    pub fn is_read(&self) -> bool {
        self.chunk.is_read()
    }

    /// About the offset at which the bytes begin.
    pub fn offset(&self) -> Offset {
        self.chunk.layout.from
    }

    pub fn add_to(&self, buffers: &mut Vec<BufferRef>) -> Result<(), ReadError> {
        self.chunk.visit(&self.range, |piece, within| buffers.push(piece.slice(within)))
    }
}

impl ChunkReads {
    pub fn in_flight(&self) -> usize {
        self.in_flight.len()
    }

    /// Asks the device for these blocks of an extent.
    pub fn read(
        &mut self,
        tenancy: Tenancy,
        blocks: &BlockMap,
        layout: ReadChunk,
        mut into: Buffer,
        deadline: Monotonic,
        requests: &mut DeviceRequests,
    ) -> Rc<Chunk> {
        self.next_number += 1;
        let mut pieces = Vec::new();
        let mut done = 0;
        while done < blocks.count() {
            let range = blocks.range_at(done, requests.transfer_max());
            let purpose = Purpose::CopyRead(CopyRead { tenancy, chunk: self.next_number, piece: pieces.len() });
            requests.read(Class::Background, Some(deadline), purpose, range, into.split_to(range.bytes() as usize));
            pieces.push(None);
            done += range.count;
        }
        let chunk = Rc::new(Chunk { layout, pieces: RefCell::new(pieces) });
        self.in_flight.insert(self.next_number, chunk.clone());
        chunk
    }

    pub fn on_read(&mut self, read: CopyRead, completion: Completion) {
        let chunk = &self.in_flight[&read.chunk];
        chunk.pieces.borrow_mut()[read.piece] = Some(match (completion.result, completion.operation) {
            (Ok(()), Some(Operation::Read { into, .. })) => Ok(into.freeze()),
            (result, _) => Err(ReadError::Device(result.err().unwrap_or(DeviceError::Gone))),
        });
        if !chunk.is_read() {
            return;
        }
        if let Err(error) = chunk.verify() {
            chunk.pieces.replace(vec![Some(Err(error))]);
            self.unfinished.retain(|(_, rest)| !Rc::ptr_eq(&rest.chunk, chunk));
        }
        self.in_flight.remove(&read.chunk);
    }

    /// Returns the wanted bytes of a new chunk, which begin at this position of the extent.
    pub fn take_new(&mut self, tenancy: Tenancy, position: u64, chunk: Rc<Chunk>) -> ChunkBytes {
        let wanted = chunk.layout.wanted.clone();
        let end = chunk.layout.checks.last().expect("a chunk of the device has a stretch").bytes.end;
        self.keep_rest(tenancy, position, ChunkBytes { chunk, range: wanted.start..end }, wanted.len())
    }

    /// Returns at most `len_max` bytes from this position of the extent, if an earlier request has left them.
    pub fn take_unfinished(&mut self, tenancy: Tenancy, position: u64, len_max: usize) -> Option<ChunkBytes> {
        let index = self.unfinished.iter().position(|(place, _)| *place == (tenancy, position))?;
        let (_, bytes) = self.unfinished.remove(index)?;
        Some(self.keep_rest(tenancy, position, bytes, len_max))
    }

    fn keep_rest(&mut self, tenancy: Tenancy, position: u64, mut bytes: ChunkBytes, len_max: usize) -> ChunkBytes {
        if len_max < bytes.len() {
            let rest = ChunkBytes { chunk: bytes.chunk.clone(), range: bytes.range.start + len_max..bytes.range.end };
            bytes.range.end = rest.range.start;
            self.unfinished.truncate(UNFINISHED_MAX - 1);
            self.unfinished.push_front(((tenancy, position + len_max as u64), rest));
        }
        bytes
    }

    pub fn drop_unfinished(&mut self) {
        self.unfinished.clear();
    }
}
