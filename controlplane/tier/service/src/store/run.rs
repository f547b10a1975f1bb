//! Consecutive bytes of a segment, as slices of cached chunks.

use super::chunk::ChunkHandle;
use bytes::Bytes;
use std::collections::VecDeque;
use std::ops::Range;

struct Piece {
    position: u64,
    bytes: Bytes,
    /// Keeps the chunk in the cache, which counts its memory.
    chunk: ChunkHandle,
}

pub(crate) struct Run {
    pieces: VecDeque<Piece>,
    end: u64,
}

impl Run {
    pub fn at(position: u64) -> Run {
        Run { pieces: VecDeque::new(), end: position }
    }

    pub fn end(&self) -> u64 {
        self.end
    }

    /// The memory that the run keeps from eviction.
    pub fn held_bytes(&self) -> u64 {
        self.pieces.iter().map(|piece| piece.chunk.range.end - piece.chunk.range.start).sum()
    }

    pub(super) fn push(&mut self, bytes: Bytes, chunk: ChunkHandle) {
        let position = self.end;
        self.end += bytes.len() as u64;
        self.pieces.push_back(Piece { position, bytes, chunk });
    }

    pub fn release_before(&mut self, position: u64) {
        while self.pieces.pop_front_if(|piece| piece.position + piece.bytes.len() as u64 <= position).is_some() {}
        self.end = self.end.max(position);
    }

    fn parts(&self, range: Range<u64>) -> impl Iterator<Item = (&Bytes, Range<usize>)> {
        let start = self.pieces.front().map_or(self.end, |piece| piece.position);
        assert!(range.is_empty() || (start <= range.start && range.end <= self.end), "only loaded bytes are read");
        let first = self.pieces.partition_point(|piece| piece.position + piece.bytes.len() as u64 <= range.start);
        self.pieces.range(first..).map_while(move |piece| {
            let start = range.start.saturating_sub(piece.position) as usize;
            let end = (range.end.saturating_sub(piece.position) as usize).min(piece.bytes.len());
            (start < end).then_some((&piece.bytes, start..end))
        })
    }

    pub fn slices(&self, range: Range<u64>) -> impl Iterator<Item = &[u8]> {
        self.parts(range).map(|(bytes, part)| &bytes[part])
    }

    pub fn pieces(&self, range: Range<u64>) -> Vec<Bytes> {
        self.parts(range).map(|(bytes, part)| bytes.slice(part)).collect()
    }

    /// Copies the bytes only if they lie in several chunks.
    pub fn joined(&self, range: Range<u64>) -> Bytes {
        match self.pieces(range).as_slice() {
            [only] => only.clone(),
            several => several.concat().into(),
        }
    }

    pub fn copy_to(&self, position: u64, mut out: &mut [u8]) {
        for slice in self.slices(position..position + out.len() as u64) {
            let (head, rest) = out.split_at_mut(slice.len());
            head.copy_from_slice(slice);
            out = rest;
        }
    }
}
