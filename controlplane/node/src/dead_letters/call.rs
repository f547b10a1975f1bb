//! One call of a share partition: the offsets that still need letters, and what to read and build for the next ones.

use super::letter_job::{LETTERS_MAX, LetterJob, LetterLimits, LetterSummary, SourceRecords};
use super::problem::Problem;
use super::progress::{CallProgress, FailedCalls};
use super::route::{LetterRoute, LetterSource, former_leader};
use base::{Monotonic, Offset, WallMillis};
use link::{DeadLetterRange, InternalReadMessage, InternalReadRefusal, InternalSliceMessage};
use std::collections::VecDeque;
use wire::ErrorCode;

/// The most bytes of a batch with several letters, and of a read with several batches.
const BATCH_BYTES_MAX: usize = 1 << 20;
/// A read asks for this much for each offset after its first. It always returns one whole batch.
const READ_BYTES_AN_OFFSET: usize = 16 << 10;
/// After this many failed reads in a row, letters are written without their records. A damaged batch must not stop the
/// share partition for ever.
const FAILED_READS_MAX: u32 = 5;

pub(super) struct LetterCall {
    id: u64,
    source: LetterSource,
    open: VecDeque<DeadLetterRange>,
    progress: CallProgress,
    limits: LetterLimits,
}

impl LetterCall {
    pub fn are_valid(ranges: &[DeadLetterRange]) -> bool {
        ranges.iter().all(|range| Offset::ZERO <= range.first && range.first <= range.last && range.last.0 < i64::MAX)
            && ranges.is_sorted_by(|range, next| range.last < next.first)
    }

    pub fn new(id: u64, source: LetterSource, ranges: Vec<DeadLetterRange>, mut progress: CallProgress) -> LetterCall {
        debug_assert!(LetterCall::are_valid(&ranges));
        let limits = LetterLimits { batch_bytes: BATCH_BYTES_MAX, letter_bytes: usize::MAX };
        LetterCall { id, source, open: progress.resume(ranges), progress, limits }
    }

    pub fn id(&self) -> u64 {
        self.id
    }

    pub fn source(&self) -> &LetterSource {
        &self.source
    }

    pub fn is_finished(&self) -> bool {
        self.open.is_empty()
    }

    pub fn open_offsets(&self) -> u64 {
        self.open.iter().map(|range| range.last.0.abs_diff(range.first.0) + 1).sum()
    }

    pub fn next_read(&self, round: u64, route: &LetterRoute) -> InternalReadMessage {
        let offset = self.open[0].first;
        let further_offsets = self.open[self.open.len() - 1].last.0.abs_diff(offset.0) as usize;
        let bytes = further_offsets.saturating_mul(READ_BYTES_AN_OFFSET).min(self.limits_for(route).batch_bytes);
        InternalReadMessage {
            id: round,
            partition: self.source.partition,
            expected_epoch: self.source.leader_epoch,
            offset,
            bytes_max: bytes.max(1) as u32,
        }
    }

    /// Takes the answer to `next_read`.
    pub fn on_read(
        &mut self,
        result: Result<InternalSliceMessage, InternalReadRefusal>,
    ) -> Result<SourceRecords, Problem> {
        let DeadLetterRange { first, last, .. } = self.open[0];
        let failed_reads = self.progress.count_read(matches!(result, Err(InternalReadRefusal::Failed { .. })));
        match result {
            Ok(slice) if first < slice.next => Ok(SourceRecords { batches: slice.batches, end: slice.next }),
            Ok(slice) if first < slice.high_watermark => Err(Problem::temporary(
                ErrorCode::OffsetNotAvailable,
                "the source waits for its followers or for tiered storage",
            )),
            Err(InternalReadRefusal::OutOfRange { log_start }) if first < log_start => {
                Ok(SourceRecords::missing_before(log_start))
            }
            // The log ends before the offset, for example after an unclean election.
            Ok(_) | Err(InternalReadRefusal::OutOfRange { .. }) => Ok(SourceRecords::NONE),
            Err(InternalReadRefusal::OtherEpoch { .. }) => Err(former_leader()),
            Err(InternalReadRefusal::Failed { message }) if failed_reads < FAILED_READS_MAX => {
                Err(Problem::temporary(ErrorCode::KafkaStorageError, &format!("the records cannot be read: {message}")))
            }
            Err(InternalReadRefusal::Failed { .. }) => Ok(SourceRecords::missing_before(last.plus(1))),
        }
    }

    pub fn next_job(&self, round: u64, route: &LetterRoute, records: SourceRecords, now: WallMillis) -> LetterJob {
        debug_assert!(self.open[0].first < records.end);
        LetterJob {
            round,
            source: self.source.clone(),
            route: route.clone(),
            ranges: self.open.iter().take(LETTERS_MAX).copied().collect(),
            records,
            limits: self.limits_for(route),
            timestamp: now,
        }
    }

    /// The leader has found a batch too large: it has a lower limit than this node, or compression has enlarged the
    /// batch. Lowers the limits for the rest of the call. Returns false if there is no smaller batch.
    pub fn shrink(&mut self, refused: &LetterSummary) -> bool {
        if refused.letters > 1 {
            self.limits.batch_bytes = refused.bytes / 2;
        } else {
            self.limits.letter_bytes = refused.bytes - 1;
        }
        refused.letters > 1 || refused.copies > 0
    }

    pub fn finish_before(&mut self, end: Offset) {
        while let Some(range) = self.open.pop_front_if(|range| range.first < end) {
            self.progress.finish(range.first..end.min(range.last.plus(1)));
            if end <= range.last {
                self.open.push_front(DeadLetterRange { first: end, ..range });
            }
        }
    }

    /// Leaves the progress for the next call of the share partition.
    pub fn suspend(self, failed: &mut FailedCalls, now: Monotonic) {
        failed.remember(self.source, self.progress, now);
    }

    fn limits_for(&self, route: &LetterRoute) -> LetterLimits {
        let letter_bytes = self.limits.letter_bytes.min(route.batch_bytes_max);
        LetterLimits { batch_bytes: self.limits.batch_bytes.min(letter_bytes), letter_bytes }
    }
}
