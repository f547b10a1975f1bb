//! Remembers what failed calls have achieved, so that their repetitions write no letter twice.

use super::route::LetterSource;
use base::{ColdSort, Monotonic, Offset, SortedMap, SortedSet};
use link::DeadLetterRange;
use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

/// A share partition that has not called again for this long is forgotten.
const KEPT_FOR: Duration = Duration::from_secs(300);
/// Beyond this number of share partitions, the oldest failure is forgotten. That can only cause duplicates.
const SOURCES_MAX: usize = 1024;

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct CallProgress {
    /// Offsets that need no further letter. The ranges do not overlap.
    finished: Vec<Range<Offset>>,
    /// Reads of the source partition that have failed in a row.
    failed_reads: u32,
}

impl CallProgress {
    pub fn finish(&mut self, offsets: Range<Offset>) {
        match self.finished.last_mut() {
            Some(last) if last.end == offsets.start => last.end = offsets.end,
            _ => self.finished.push(offsets),
        }
    }

    /// Returns how many reads have failed in a row.
    pub fn count_read(&mut self, has_failed: bool) -> u32 {
        self.failed_reads = if has_failed { self.failed_reads.saturating_add(1) } else { 0 };
        self.failed_reads
    }

    /// Returns the parts of a new call's ranges that are not finished. Forgets the offsets that the call does not name.
    pub fn resume(&mut self, ranges: Vec<DeadLetterRange>) -> VecDeque<DeadLetterRange> {
        let mut earlier = std::mem::take(&mut self.finished);
        earlier.cold_sort_by_key(|done| done.start);
        let mut open = VecDeque::new();
        for mut range in ranges {
            let end = range.last.plus(1);
            let from = earlier.partition_point(|done| done.end <= range.first);
            for done in earlier[from..].iter().take_while(|done| done.start < end) {
                if range.first < done.start {
                    open.push_back(DeadLetterRange { last: Offset(done.start.0 - 1), ..range });
                }
                self.finish(done.start.max(range.first)..done.end.min(end));
                range.first = done.end;
            }
            if range.first < end {
                open.push_back(range);
            }
        }
        open
    }
}

#[derive(Default)]
pub(super) struct FailedCalls {
    by_source: SortedMap<LetterSource, (Monotonic, CallProgress)>,
    by_end: SortedSet<(Monotonic, LetterSource)>,
}

impl FailedCalls {
    pub fn remember(&mut self, source: LetterSource, progress: CallProgress, now: Monotonic) {
        if progress == CallProgress::default() {
            return;
        }
        self.take(&source, now);
        self.by_end.insert((now + KEPT_FOR, source.clone()));
        self.by_source.insert(source, (now + KEPT_FOR, progress));
        self.forget_oldest(now);
    }

    pub fn take(&mut self, source: &LetterSource, now: Monotonic) -> CallProgress {
        self.forget_oldest(now);
        let Some((until, progress)) = self.by_source.remove(source) else { return CallProgress::default() };
        self.by_end.remove(&(until, source.clone()));
        progress
    }

    fn forget_oldest(&mut self, now: Monotonic) {
        while let Some((until, source)) = self.by_end.first()
            && (*until <= now || self.by_end.len() > SOURCES_MAX)
        {
            self.by_source.remove(source);
            self.by_end.pop_first();
        }
        debug_assert_eq!(self.by_source.len(), self.by_end.len());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::{LeaderEpoch, PartitionId};
    use link::DeadLetterCause;

    /// Each bit of the set stands for one offset.
    fn progress_of(set: u8) -> CallProgress {
        let mut progress = CallProgress::default();
        (0..8).filter(|bit| set >> bit & 1 == 1).for_each(|bit| progress.finish(Offset(bit)..Offset(bit + 1)));
        progress
    }

    fn ranges_of(set: u8) -> Vec<DeadLetterRange> {
        let range = |offsets: Range<Offset>| DeadLetterRange {
            first: offsets.start,
            last: Offset(offsets.end.0 - 1),
            delivery_count: 1,
            cause: DeadLetterCause::Rejected,
        };
        progress_of(set).finished.into_iter().map(range).collect()
    }

    #[test]
    fn a_call_resumes_with_exactly_the_offsets_that_are_not_finished() {
        for finished in 0..128 {
            for asked in 0..128 {
                let mut progress = progress_of(finished);
                progress.finished.reverse();
                assert_eq!(progress.resume(ranges_of(asked)), ranges_of(asked & !finished));
                assert_eq!(progress, progress_of(asked & finished));
            }
        }
    }

    #[test]
    fn failed_calls_are_bounded_in_time_and_number() {
        let source = |number: u64| LetterSource {
            group: number.to_string(),
            partition: PartitionId::default(),
            leader_epoch: LeaderEpoch(0),
        };
        let mut failed = FailedCalls::default();
        for number in 0..=SOURCES_MAX as u64 {
            failed.remember(source(number), progress_of(1), Monotonic(number));
        }
        assert_eq!(failed.take(&source(0), Monotonic(5000)), progress_of(0));
        assert_eq!(failed.take(&source(1), Monotonic(5000)), progress_of(1));
        assert_eq!(failed.take(&source(2), Monotonic(2) + KEPT_FOR), progress_of(0));
        assert_eq!(failed.take(&source(3), Monotonic(2) + KEPT_FOR), progress_of(1));
    }
}
