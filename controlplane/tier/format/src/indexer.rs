//! Builds the offset index, the time index and the checksums of a log in one pass.

use crate::checksums::BLOCK_BYTES;
use crate::error::{ObjectError, damaged, ensure};
use crate::indexes::TIME_ENTRY_BYTES;
use base::{Offset, WallMillis, crc32c};
use batch::{BATCH_HEADER_SIZE, BatchHeader, NO_TIMESTAMP};
use bytes::BufMut;
use std::ops::Range;
use tier_link::RemoteSegment;

/// Kafka's default of `segment.index.bytes`. Entries lie further apart than the topic asks if they would exceed it.
const INDEX_BYTES_MAX: usize = 10 << 20;

/// What `side_objects` needs to know about a log.
#[derive(Debug, Default)]
pub struct IndexedLog {
    pub(crate) offset_index: Vec<u8>,
    pub(crate) time_index: Vec<u8>,
    pub(crate) block_crcs: Vec<u32>,
}

/// Takes a log in pieces of any size. It checks lengths and offsets, but trusts its caller with the CRCs of batches.
pub struct Indexer {
    offsets: Range<Offset>,
    log_bytes: usize,
    interval: usize,
    /// The position of the next piece.
    position: usize,
    /// The position of the first batch whose header is not complete yet, and the bytes of that header so far.
    next_batch: usize,
    header: Vec<u8>,
    next_offset: Offset,
    indexed_position: usize,
    indexed_timestamp: WallMillis,
    largest_timestamp: WallMillis,
    /// The last offset of the first batch with the largest timestamp.
    largest_at: Offset,
    log: IndexedLog,
}

impl Indexer {
    /// `interval` is the topic's `index.interval.bytes`.
    pub fn new(segment: &RemoteSegment, interval: u32) -> Indexer {
        let log_bytes = segment.bytes as usize;
        Indexer {
            offsets: segment.base..segment.end,
            log_bytes,
            interval: (interval as usize).max(log_bytes / (INDEX_BYTES_MAX / TIME_ENTRY_BYTES)),
            position: 0,
            next_batch: 0,
            header: Vec::with_capacity(BATCH_HEADER_SIZE),
            next_offset: segment.base,
            indexed_position: 0,
            indexed_timestamp: NO_TIMESTAMP,
            largest_timestamp: NO_TIMESTAMP,
            largest_at: segment.base,
            log: IndexedLog { block_crcs: vec![0; log_bytes.div_ceil(BLOCK_BYTES as usize)], ..IndexedLog::default() },
        }
    }

    /// After an error, the indexer must not be used again.
    pub fn push(&mut self, piece: &[u8]) -> Result<(), ObjectError> {
        let end = self.position + piece.len();
        ensure(end <= self.log_bytes, "the log is longer than its metadata says")?;
        self.add_to_checksums(piece);
        while self.next_batch + self.header.len() < end {
            let rest = &piece[self.next_batch + self.header.len() - self.position..];
            self.header.extend_from_slice(&rest[..rest.len().min(BATCH_HEADER_SIZE - self.header.len())]);
            let Some(whole) = self.header.first_chunk() else { break };
            let header = BatchHeader::from_bytes(whole)
                .map_err(|error| damaged(format!("there is no batch at position {}: {error}", self.next_batch)))?;
            self.header.clear();
            self.add_batch(&header)?;
        }
        self.position = end;
        Ok(())
    }

    pub fn finish(mut self) -> Result<IndexedLog, ObjectError> {
        ensure(self.position == self.log_bytes, "the log is shorter than its metadata says")?;
        ensure(self.next_batch == self.log_bytes, "the log ends within a batch")?;
        self.add_time_entry();
        Ok(self.log)
    }

    fn add_to_checksums(&mut self, mut piece: &[u8]) {
        const BLOCK: usize = BLOCK_BYTES as usize;
        let mut position = self.position;
        while !piece.is_empty() {
            let (within, rest) = piece.split_at(piece.len().min(BLOCK - position % BLOCK));
            let crc = &mut self.log.block_crcs[position / BLOCK];
            *crc = crc32c::append_bytes(*crc, within);
            position += within.len();
            piece = rest;
        }
    }

    fn add_batch(&mut self, header: &BatchHeader) -> Result<(), ObjectError> {
        let first = header.base_offset;
        let last = Offset(first.0.saturating_add(header.last_offset_delta.into()));
        if first < self.next_offset || last < first || last >= self.offsets.end {
            return Err(damaged(format!(
                "the batch at position {} has the offsets {first} to {last}, which do not lie from {} to before {}",
                self.next_batch, self.next_offset, self.offsets.end
            )));
        }
        if header.max_timestamp > self.largest_timestamp {
            self.largest_timestamp = header.max_timestamp;
            self.largest_at = last;
        }
        if self.next_batch - self.indexed_position > self.interval
            && let Some(relative) = self.relative(last)
        {
            self.log.offset_index.put_i32(relative);
            self.log.offset_index.put_u32(self.next_batch as u32);
            self.indexed_position = self.next_batch;
            self.add_time_entry();
        }
        self.next_offset = last.plus(1);
        self.next_batch += header.size as usize;
        Ok(())
    }

    fn add_time_entry(&mut self) {
        if self.largest_timestamp > self.indexed_timestamp {
            // An offset that is too low only makes a search begin earlier.
            let relative = self.relative(self.largest_at).unwrap_or(i32::MAX);
            self.log.time_index.put_i64(self.largest_timestamp.0);
            self.log.time_index.put_i32(relative);
            self.indexed_timestamp = self.largest_timestamp;
        }
    }

    fn relative(&self, offset: Offset) -> Option<i32> {
        offset.0.abs_diff(self.offsets.start.0).try_into().ok()
    }
}
