//! Which segments of a compacted log a pass may clean, and whether a pass is due. The rules are Kafka's.

use super::producers::Transactions;
use super::segments::{millis, newest_time};
use crate::config::CompactionConfig;
use base::{Offset, WallMillis};
use nvme_format::blob::Segment;
use std::ops::Range;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CleanableRange {
    /// The first offset whose keys no pass has read.
    pub first_dirty: Offset,
    /// The base offset of the first segment that is active, has an offset that is not stable, or is younger than
    /// `min.compaction.lag.ms`.
    pub first_uncleanable: Offset,
    /// Bytes of the segments with offsets below `first_dirty`.
    pub clean_bytes: u64,
    /// Bytes of the segments from the one with `first_dirty` up to `first_uncleanable`.
    pub dirty_bytes: u64,
    /// A dirty segment that is not active began more than `max.compaction.lag.ms` ago, or the dirty segments hold many
    /// aborted transactions.
    pub is_overdue: bool,
}

impl CleanableRange {
    /// `segments` are all segments of a log with their sizes. `offsets` run from its first dirty offset to its last
    /// stable offset.
    pub(super) fn new<'a>(
        segments: impl Iterator<Item = (&'a Segment, u64)>,
        offsets: Range<Offset>,
        (config, transactions): (&CompactionConfig, &Transactions),
        now: WallMillis,
    ) -> CleanableRange {
        let (first_dirty, mut first_uncleanable) = (offsets.start, None);
        let (mut clean_bytes, mut dirty_bytes, mut is_overdue) = (0, 0, false);
        let young_behind = now.0.saturating_sub(millis(config.min_lag));
        let overdue_before = config.max_lag.map_or(0, |lag| now.0.saturating_sub(millis(lag)));
        let mut segments = segments.peekable();
        while let Some((segment, bytes)) = segments.next() {
            clean_bytes += if segment.base < first_dirty { bytes } else { 0 };
            let Some(next) = segments.peek().map(|(next, _)| next.base) else {
                first_uncleanable.get_or_insert(segment.base);
                break;
            };
            if next <= first_dirty {
                continue;
            }
            is_overdue |= segment.rolls_from.is_some_and(|first| (1..overdue_before).contains(&first.0));
            if next > offsets.end || (!config.min_lag.is_zero() && newest_time(segment).0 > young_behind) {
                first_uncleanable.get_or_insert(segment.base);
            }
            dirty_bytes += if first_uncleanable.is_none() { bytes } else { 0 };
        }
        let first_uncleanable = first_uncleanable.expect("a log has an active segment");
        is_overdue |= transactions.has_many_aborted(first_dirty..first_uncleanable);
        CleanableRange { first_dirty, first_uncleanable, clean_bytes, dirty_bytes, is_overdue }
    }

    /// The dirty share of the bytes that a pass would read, from 0 to 1.
    pub fn dirty_ratio(&self) -> f64 {
        self.dirty_bytes as f64 / (self.clean_bytes + self.dirty_bytes).max(1) as f64
    }

    pub(crate) fn is_due(&self, config: &CompactionConfig) -> bool {
        self.dirty_bytes > 0 && (self.is_overdue || self.dirty_ratio() > config.min_dirty_ratio)
    }
}
