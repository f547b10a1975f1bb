//! Builds the index of an extent again from its batches. It follows their lengths from the first byte on and never searches,
//! so it cannot take the image of a batch in a record for a batch.

use super::split::header_at;
use crate::partition::extent::{STRETCH_MAX, STRETCH_TARGET};
use base::Offset;
use batch::{BatchHeader, CRC_COVERS_FROM, NO_TIMESTAMP};
use nvme_format::blob::{ExtentState, GivenUp};
use nvme_format::crc;
use nvme_format::index::IndexEntry;
use std::ops::Range;

/// The chain of batches breaks at this position of the extent, so its index cannot be built.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("no batch of the extent begins at its position {0}")]
pub struct BrokenChain(pub u64);

pub struct IndexRebuild {
    base: Offset,
    end: Offset,
    len: u64,
    seed: u32,
    given_up: Vec<GivenUp>,
    /// The first byte that no entry has, and the lowest offset that the next batch may have.
    position: u64,
    next: Offset,
    entries: Vec<IndexEntry>,
    /// The last entry takes further batches.
    is_open: bool,
    large: Option<LargeBatch>,
}

/// A batch with several stretches, of which some were read.
struct LargeBatch {
    header: BatchHeader,
    end: u64,
    /// The CRC of its bytes so far, as the header computes it.
    crc: u32,
    first_entry: usize,
}

impl IndexRebuild {
    /// All offsets of the extent lie below `end`. `seed` is the start value for its CRCs.
    pub fn new(extent: &ExtentState, end: Offset, seed: u32) -> IndexRebuild {
        IndexRebuild {
            base: extent.base_offset,
            end,
            len: extent.len,
            seed,
            given_up: extent.given_up.clone(),
            position: 0,
            next: extent.base_offset,
            entries: Vec::new(),
            is_open: false,
            large: None,
        }
    }

    /// The bytes of the extent that `add` needs at least, or `None` if the index is complete.
    pub fn wanted(&mut self) -> Option<Range<u64>> {
        while let Some(lost) = self.given_up.iter().find(|lost| u64::from(lost.from) == self.position).copied() {
            while self.position < u64::from(lost.to) {
                self.push(lost.first, (u64::from(lost.to) - self.position).min(STRETCH_MAX), 0);
            }
            self.next = lost.next;
        }
        (self.position < self.len).then(|| self.position..self.readable_until().min(self.position + STRETCH_MAX))
    }

    /// The end of the bytes that follow without any that were given up.
    pub fn readable_until(&self) -> u64 {
        let lost = self.given_up.iter().map(|lost| u64::from(lost.from));
        lost.filter(|from| *from >= self.position).fold(self.len, u64::min)
    }

    /// Takes the wanted bytes, and any that follow them. A batch with a wrong CRC gets stretches of its own, which fail.
    pub fn add(&mut self, bytes: &[u8]) -> Result<(), BrokenChain> {
        let (start, until) = (self.position, self.readable_until());
        while self.position < until {
            let rest = &bytes[(self.position - start) as usize..];
            if (rest.len() as u64) < STRETCH_MAX.min(until - self.position) {
                break;
            }
            if self.large.is_some() {
                self.add_piece(rest, 0);
                continue;
            }
            let is_in_order = |header: &BatchHeader| {
                (self.next..self.end).contains(&header.base_offset)
                    && (self.position > 0 || header.base_offset == self.base)
                    && header.next_offset() <= self.end.min(self.base.plus(u32::MAX.into()))
                    && self.position + u64::from(header.size) <= until
            };
            let header = header_at(rest, 0).filter(is_in_order).ok_or(BrokenChain(self.position))?;
            self.next = header.next_offset();
            if u64::from(header.size) <= STRETCH_MAX {
                self.add_batch(&header, &rest[..header.size as usize]);
            } else {
                let end = self.position + u64::from(header.size);
                self.large = Some(LargeBatch { header, end, crc: 0, first_entry: self.entries.len() });
                self.add_piece(rest, CRC_COVERS_FROM);
            }
        }
        Ok(())
    }

    pub fn into_entries(self) -> Vec<IndexEntry> {
        assert_eq!(self.position, self.len, "the index is complete");
        self.entries
    }

    fn add_batch(&mut self, header: &BatchHeader, bytes: &[u8]) {
        let len = bytes.len() as u64;
        if crc::crc32c(&bytes[CRC_COVERS_FROM..]) != header.crc {
            return self.push(header.base_offset, len, !crc::append_bytes(self.seed, bytes));
        }
        match self.entries.last_mut().filter(|last| self.is_open && u64::from(last.length) + len <= STRETCH_MAX) {
            Some(open) => {
                open.length += len as u32;
                open.crc = crc::append_bytes(open.crc, bytes);
                self.position += len;
            }
            None => self.push(header.base_offset, len, crc::append_bytes(self.seed, bytes)),
        }
        self.note_timestamp(header, self.entries.len() - 1);
        self.is_open = self.entries.last().is_some_and(|last| u64::from(last.length) < STRETCH_TARGET);
    }

    /// The batch's CRC does not cover the first `uncovered` of these bytes.
    fn add_piece(&mut self, bytes: &[u8], uncovered: usize) {
        let mut large = self.large.take().expect("a large batch has begun");
        let piece = &bytes[..(large.end - self.position).min(STRETCH_MAX) as usize];
        large.crc = crc::append_bytes(large.crc, &piece[uncovered..]);
        self.push(large.header.base_offset, piece.len() as u64, crc::append_bytes(self.seed, piece));
        if self.position < large.end {
            self.large = Some(large);
        } else if large.crc == large.header.crc {
            self.note_timestamp(&large.header, large.first_entry);
        } else {
            self.entries[large.first_entry..].iter_mut().for_each(|entry| entry.crc = !entry.crc);
        }
    }

    /// Adds a stretch that takes no further batch.
    fn push(&mut self, base: Offset, len: u64, crc: u32) {
        let last = self.entries.last();
        self.entries.push(IndexEntry {
            offset: (base.0 - self.base.0) as u32,
            position: self.position as u32,
            length: len as u32,
            crc,
            largest_timestamp: last.map_or(NO_TIMESTAMP.0, |last| last.largest_timestamp),
            offset_of_largest: last.map_or(0, |last| last.offset_of_largest),
        });
        self.position += len;
        self.is_open = false;
    }

    fn note_timestamp(&mut self, header: &BatchHeader, first_entry: usize) {
        for entry in self.entries[first_entry..].iter_mut().filter(|it| header.max_timestamp.0 > it.largest_timestamp) {
            entry.largest_timestamp = header.max_timestamp.0;
            entry.offset_of_largest = (header.base_offset.0 - self.base.0) as u32;
        }
    }
}
