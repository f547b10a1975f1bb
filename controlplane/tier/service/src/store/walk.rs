//! Goes through the batches of a segment.
//!
//! Our checksums have verified each byte that comes from the cache. In Kafka's objects, the walk verifies each batch
//! that it passes. The CRC leaves out base offset and leader epoch, so these are compared with the neighbouring batches
//! and with the metadata.

use super::cache::Rank;
use super::chunk::ChunkHandle;
use super::downloads::ANSWER_BYTES_MAX;
use super::error::{Result, SegmentError};
use super::run::Run;
use super::view::SegmentView;
use crate::epochs::epoch_at;
use crate::runtime::{Permit, give_turn};
use base::crc32c::append_bytes;
use base::{LeaderEpoch, Offset};
use batch::{BATCH_HEADER_SIZE, BatchHeader, CRC_COVERS_FROM};
use bytes::Bytes;
use std::fmt::Display;

const HEADER_BYTES: u64 = BATCH_HEADER_SIZE as u64;
/// A walk that skips batches lets other tasks run after so many bytes.
const TURN_BYTES: u64 = 1 << 20;
/// Batches that Kafka has converted from an old format have no epoch.
const NO_EPOCH: LeaderEpoch = LeaderEpoch(-1);

/// The border between two batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    pub position: u64,
    /// The records before the position have lower offsets, and no others.
    pub offset: Offset,
}

pub(crate) struct BatchWalk {
    view: SegmentView,
    place: Place,
    run: Run,
    expected: Vec<ChunkHandle>,
    large_batch: Option<Permit>,
    turn_start: u64,
}

impl BatchWalk {
    pub fn new(view: &SegmentView, place: Place) -> BatchWalk {
        let run = Run::at(place.position);
        BatchWalk {
            view: view.clone(),
            place,
            run,
            expected: Vec::new(),
            large_batch: None,
            turn_start: place.position,
        }
    }

    pub fn from_start(view: &SegmentView) -> BatchWalk {
        BatchWalk::new(view, Place { position: 0, offset: view.segment.base })
    }

    /// Begins at an entry of the offset index. `None` if the batch there does not confirm the entry.
    pub(super) async fn from_entry(view: &SegmentView, last: Offset, position: u64) -> Result<Option<BatchWalk>> {
        let mut walk = BatchWalk::new(view, Place { position, offset: view.segment.base });
        if position + HEADER_BYTES > view.log_bytes() {
            return Ok(None);
        }
        view.load(&mut walk.run, position + HEADER_BYTES).await?;
        let Ok(header) = walk.parse_header(&walk.run, position) else { return Ok(None) };
        let start = Place { position, offset: header.base_offset };
        walk.place = start;
        if !view.has_checksums() {
            walk.take(&header).await?;
            // Older versions of Kafka write one entry for several batches, with the last offset of all.
            if header.last_offset() != last && walk.base_at(walk.place.position).await? != header.next_offset() {
                return Ok(None);
            }
            walk.place = start;
        }
        Ok(Some(walk))
    }

    pub fn place(&self) -> Place {
        self.place
    }

    /// The batches that were taken since the last `release` are verified. Other bytes of the run may not be.
    pub fn into_run(self) -> Run {
        self.run
    }

    /// Begins the downloads up to `end`, so that they run side by side.
    pub fn expect(&mut self, end: u64) {
        self.expected = self.view.request_range(self.run.end()..end).unwrap_or_default();
    }

    /// The header of the next batch. It is verified only after `take` or `skip`.
    pub async fn peek(&mut self) -> Result<Option<BatchHeader>> {
        let position = self.place.position;
        if position == self.view.log_bytes() {
            return Ok(None);
        }
        if self.run.end() < position + HEADER_BYTES {
            self.view.load(&mut self.run, position + HEADER_BYTES).await?;
        }
        self.parse_header(&self.run, position).map(Some).map_err(|reason| self.damaged(position, 0, reason))
    }

    fn parse_header(&self, run: &Run, position: u64) -> std::result::Result<BatchHeader, String> {
        let mut bytes = [0; BATCH_HEADER_SIZE];
        run.copy_to(position, &mut bytes);
        let header = BatchHeader::from_bytes(&bytes).map_err(|error| error.to_string())?;
        let first = header.base_offset;
        if first < self.place.offset || !(first..self.view.segment.end).contains(&header.last_offset()) {
            return Err(format!("its offsets {first} to {} are out of order", header.last_offset()));
        }
        if position + u64::from(header.size) > self.view.log_bytes() {
            return Err("it reaches beyond the end of the segment".into());
        }
        Ok(header)
    }

    /// The base offset of a later batch, or the end of the segment.
    async fn base_at(&self, position: u64) -> Result<Offset> {
        if position == self.view.log_bytes() {
            return Ok(self.view.segment.end);
        }
        let mut run = Run::at(position);
        self.view.load(&mut run, position + HEADER_BYTES).await?;
        Ok(self.parse_header(&run, position).map_err(|reason| self.damaged(position, 0, reason))?.base_offset)
    }

    /// Loads and verifies the batch that `peek` has returned, and moves after it.
    pub async fn take(&mut self, header: &BatchHeader) -> Result<()> {
        let size = u64::from(header.size);
        let end = self.place.position + size;
        // A gap comes from compaction or from a wrong base offset, and a wrong length could fill the memory. In both
        // cases the next batch tells.
        let is_doubtful = header.base_offset > self.place.offset || size > ANSWER_BYTES_MAX;
        if !self.view.has_checksums() && is_doubtful && self.base_at(end).await? < header.next_offset() {
            return Err(self.damaged(self.place.position, size, "its offsets overlap those of the next batch"));
        }
        if self.run.end() < end {
            if size > self.view.store.share().answer && self.large_batch.is_none() {
                self.large_batch = Some(self.view.store.large_batches.enqueue(size).granted().await);
                self.view = self.view.promised();
            }
            self.view.load(&mut self.run, end).await?;
        }
        if !self.view.has_checksums() {
            self.verify(header, end).map_err(|reason| self.damaged(self.place.position, size, reason))?;
        }
        self.place = Place { position: end, offset: header.next_offset() };
        Ok(())
    }

    fn verify(&self, header: &BatchHeader, end: u64) -> std::result::Result<(), &'static str> {
        if self.run.slices(self.place.position + CRC_COVERS_FROM as u64..end).fold(0, append_bytes) != header.crc {
            return Err("it fails its CRC");
        }
        let epoch = header.partition_leader_epoch;
        let listed = epoch_at(&self.view.segment.epochs, header.last_offset());
        if epoch != NO_EPOCH && listed.is_some_and(|listed| listed != epoch) {
            return Err("its leader epoch differs from the metadata");
        }
        Ok(())
    }

    /// The bytes of the batch that was taken last.
    pub fn taken(&self, header: &BatchHeader) -> Bytes {
        self.run.joined(self.place.position - u64::from(header.size)..self.place.position)
    }

    /// Takes all batches up to a position from a verified index, without a look at them.
    pub async fn take_until(&mut self, position: u64) -> Result<()> {
        assert!(self.view.has_checksums() && position >= self.place.position);
        self.view.load(&mut self.run, position + HEADER_BYTES).await?;
        let header = self.parse_header(&self.run, position).map_err(|reason| self.damaged(position, 0, reason))?;
        self.place = Place { position, offset: header.base_offset };
        Ok(())
    }

    /// Moves after the batch that `peek` has returned, and releases it.
    pub async fn skip(&mut self, header: &BatchHeader) -> Result<()> {
        if self.view.has_checksums() {
            self.place = Place { position: self.place.position + u64::from(header.size), offset: header.next_offset() };
        } else {
            self.take(header).await?;
        }
        self.release().await;
        Ok(())
    }

    pub async fn skip_to(&mut self, offset: Offset) -> Result<()> {
        while self.place.offset < offset
            && let Some(header) = self.peek().await?
            && header.next_offset() <= offset
        {
            self.skip(&header).await?;
        }
        Ok(())
    }

    /// Lets go of the batches so far. So a long scan does not evict the chunks of other readers.
    pub async fn release(&mut self) {
        let position = self.place.position;
        self.run.release_before(position);
        self.large_batch = None;
        if position >= self.turn_start + TURN_BYTES {
            self.view.leave(self.turn_start..position, Rank::Passed);
            self.view.prefetch(position..position + self.view.store.share().chunk);
            self.turn_start = position;
            give_turn().await;
        }
    }

    /// The cause may lie anywhere from the walk's place to the header after the batch.
    fn damaged(&self, position: u64, size: u64, reason: impl Display) -> SegmentError {
        let suspect = self.place.position..position + size + HEADER_BYTES;
        self.view.damaged_log(suspect, format!("the batch at position {position} is damaged: {reason}"))
    }
}
