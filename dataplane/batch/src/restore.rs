//! The check of a restoring append: batches from another log, which keep their offsets
//! (dataplane/PRODUCE.md#restoring-appends). They may have been compacted, so offsets have gaps, and batches may be empty.
//! The rules of a topic for new records do not apply.

use crate::builder::empty_batch;
use crate::checked_batch::CheckedBatch;
use crate::compression::{Codec, Strictness};
use crate::header::{Attributes, BATCH_HEADER_SIZE, BatchError, BatchHeader, BatchView, Batches, NO_TIMESTAMP};
use crate::record_summary::walk_record_summaries;
use crate::stream::{InflateLimits, StreamError, Walk};
use base::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, Work};
use bytes::Bytes;

/// The highest end of a restored log. It leaves as many offsets for later appends, so that none of them overflows.
const RESTORED_END_MAX: Offset = Offset(1 << 62);
/// The most uncompressed bytes that a loop checks itself. That takes up to 40 us.
const INLINE_BYTES_MAX: usize = 16 * 1024;

/// Why none of the batches is appended.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the batch at byte {position} cannot be restored: {flaw}")]
pub struct RestoreRefusal {
    pub position: usize,
    pub flaw: Flaw,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Flaw {
    #[error(transparent)]
    Corrupt(BatchError),
    #[error("its base offset {base} lies before {end}, where the log ends by then")]
    Overlaps { base: Offset, end: Offset },
    #[error("its offsets reach beyond {RESTORED_END_MAX}")]
    OffsetTooHigh,
    #[error("it has a producer id, a producer epoch or a sequence")]
    Producer,
    #[error("it is transactional, or a control batch")]
    Transactional,
    #[error("record {index} has the offset delta {offset_delta}, which does not ascend within the batch")]
    OffsetDelta { index: u32, offset_delta: i32 },
    #[error(transparent)]
    Records(StreamError),
}

/// Batches that have passed the check, and are not appended yet.
#[derive(Debug)]
pub struct RestoredBatches {
    bytes: Bytes,
    position: usize,
}

impl RestoredBatches {
    /// `None` if all batches were removed.
    pub fn first(&self) -> Option<CheckedBatch<'_>> {
        let (view, _) = BatchView::parse(&self.bytes[self.position..]).ok()?;
        Some(CheckedBatch::new(view.header(), view.bytes()))
    }

    pub fn remove_first(&mut self) {
        self.position += BatchView::parse(&self.bytes[self.position..]).map_or(0, |(view, _)| view.size());
    }
}

/// A job that checks all batches of one restoring append.
pub struct RestoreCheck {
    bytes: Bytes,
    log_end: Offset,
    limits: InflateLimits,
    result: Option<Result<(), RestoreRefusal>>,
}

impl RestoreCheck {
    /// The batches are to follow `log_end`. One of them may inflate to `inflate_max` bytes.
    pub fn new(bytes: Bytes, log_end: Offset, inflate_max: usize) -> RestoreCheck {
        let limits = InflateLimits { batch_bytes_max: inflate_max, record_bytes_max: u32::MAX };
        RestoreCheck { bytes, log_end, limits, result: None }
    }

    /// Whether the check is so short that it needs no helper thread.
    pub fn suits_loop(&self) -> bool {
        self.bytes.len() <= INLINE_BYTES_MAX
            && Batches::new(&self.bytes).flatten().all(|view| view.codec() == Ok(Codec::None))
    }

    /// Runs the check, unless a helper thread has done so.
    pub fn finish(mut self) -> Result<RestoredBatches, RestoreRefusal> {
        self.result.take().unwrap_or_else(|| self.check_all())?;
        Ok(RestoredBatches { bytes: self.bytes, position: 0 })
    }

    fn check_all(&self) -> Result<(), RestoreRefusal> {
        let mut position = 0;
        let mut end = self.log_end;
        loop {
            let view = check_first(&self.bytes[position..], end, self.limits);
            let view = view.map_err(|flaw| RestoreRefusal { position, flaw })?;
            position += view.size();
            end = view.next_offset();
            if position == self.bytes.len() {
                return Ok(());
            }
        }
    }
}

impl Work for RestoreCheck {
    fn run(&mut self) {
        self.result = Some(self.check_all());
    }
}

/// A batch without records and timestamps, which takes this one offset.
pub fn empty_batch_at(offset: Offset) -> [u8; BATCH_HEADER_SIZE] {
    empty_batch(&BatchHeader {
        base_offset: offset,
        size: BATCH_HEADER_SIZE as u32,
        partition_leader_epoch: LeaderEpoch(-1),
        crc: 0,
        attributes: Attributes::default(),
        last_offset_delta: 0,
        base_timestamp: NO_TIMESTAMP,
        max_timestamp: NO_TIMESTAMP,
        producer_id: ProducerId(-1),
        producer_epoch: ProducerEpoch(-1),
        base_sequence: Sequence(-1),
        records_count: 0,
    })
}

/// Checks the first batch of `bytes`, for a log that ends at `end`.
fn check_first(bytes: &[u8], end: Offset, limits: InflateLimits) -> Result<BatchView<'_>, Flaw> {
    let (view, _) = BatchView::parse(bytes).map_err(Flaw::Corrupt)?;
    view.check_crc().map_err(Flaw::Corrupt)?;
    let header = view.header();
    if header.base_offset < end {
        return Err(Flaw::Overlaps { base: header.base_offset, end });
    }
    if header.base_offset.0.saturating_add(header.last_offset_delta.into()) >= RESTORED_END_MAX.0 {
        return Err(Flaw::OffsetTooHigh);
    }
    view.check_counts().map_err(Flaw::Corrupt)?;
    if header.attributes.is_transactional() || header.attributes.is_control() {
        return Err(Flaw::Transactional);
    }
    if header.producer_id.0 != -1 || header.producer_epoch.0 != -1 || header.base_sequence.0 != -1 {
        return Err(Flaw::Producer);
    }
    check_records(&view, limits)?;
    Ok(view)
}

/// The check is lenient, because it has to pass every batch that a log may hold and that compaction can read.
fn check_records(view: &BatchView<'_>, limits: InflateLimits) -> Result<(), Flaw> {
    let last_offset_delta = view.last_offset_delta();
    let mut previous = -1;
    let mut misnumbered = None;
    let walked = walk_record_summaries(view, limits, Strictness::Lenient, |index, record| {
        let offset_delta = record.offset_delta;
        if offset_delta <= previous || offset_delta > last_offset_delta {
            misnumbered = Some(Flaw::OffsetDelta { index, offset_delta });
            return Walk::Stop;
        }
        previous = offset_delta;
        Walk::Continue
    });
    walked.map_err(Flaw::Records)?;
    misnumbered.map_or(Ok(()), Err)
}
