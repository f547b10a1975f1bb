//! Which segments of a compacted log a pass may clean, and whether a pass is due. While the namespace has plenty of
//! space, the rules are Kafka's.

use super::layout::parts::LogParts;
use super::layout::segments::{millis, newest_time};
use crate::api::SpaceLevel;
use crate::config::CompactionConfig;
use base::{Offset, WallMillis};
use std::ops::Range;

/// Most dirty segments whose times are looked at. A log with more is due, and its pass ends there.
const TIMED_SEGMENTS_MAX: usize = 32 * 1024;
/// While the namespace is short of space, a pass is due from this dirty share on.
pub const RATIO_WHEN_SHORT: f64 = 1.0 / 16.0;
/// A smaller log has nothing to give to a namespace that is short of space. One of this size takes four times as much,
/// because three checkpoints need room for its last stretch.
pub const WORTHWHILE_BYTES: u64 = 8 * 1024;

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
    /// A dirty segment that is not active began more than `max.compaction.lag.ms` ago.
    pub is_overdue: bool,
    /// The number of segments that were looked at.
    pub(crate) steps: usize,
}

impl CleanableRange {
    /// `offsets` run from the log's first dirty offset to its last stable offset.
    pub(super) fn new(log: &LogParts, offsets: Range<Offset>, config: &CompactionConfig, now: WallMillis) -> Self {
        let first_dirty = offsets.start;
        let dirty_from = log.segment_at(first_dirty).base;
        let active = log.appended_segments().active().base;
        let mut first_uncleanable = log.segment_at(offsets.end).base.max(dirty_from);
        let young_behind = now.0.saturating_sub(millis(config.min_lag));
        let overdue_before = config.max_lag.map_or(0, |lag| now.0.saturating_sub(millis(lag)));
        let (mut is_overdue, mut steps) = (false, 0);
        let has_lags = !config.min_lag.is_zero() || overdue_before > 1;
        for (segment, _) in log.segments_from(first_dirty).take_while(|(it, _)| has_lags && it.base < active) {
            steps += 1;
            let is_last = steps == TIMED_SEGMENTS_MAX;
            is_overdue |= is_last || segment.rolls_from.is_some_and(|first| (1..overdue_before).contains(&first.0));
            if !config.min_lag.is_zero() && (is_last || newest_time(segment).0 > young_behind) {
                first_uncleanable = first_uncleanable.min(segment.base);
            }
            if is_last {
                break;
            }
        }
        let clean_bytes = log.size_below(first_dirty);
        let dirty_bytes = log.size_below(first_uncleanable) - log.size_below(dirty_from);
        CleanableRange { first_dirty, first_uncleanable, clean_bytes, dirty_bytes, is_overdue, steps }
    }

    /// The dirty share of the bytes that a pass would read, from 0 to 1.
    pub fn dirty_ratio(&self) -> f64 {
        self.dirty_bytes as f64 / (self.clean_bytes + self.dirty_bytes).max(1) as f64
    }

    pub(crate) fn is_due(&self, config: &CompactionConfig, level: SpaceLevel) -> bool {
        let is_worthwhile = self.clean_bytes + self.dirty_bytes >= WORTHWHILE_BYTES;
        let ratio_max = match level {
            SpaceLevel::Short if is_worthwhile => config.min_dirty_ratio.min(RATIO_WHEN_SHORT),
            SpaceLevel::Exhausted if is_worthwhile => 0.0,
            _ => config.min_dirty_ratio,
        };
        self.dirty_bytes > 0 && (self.is_overdue || self.dirty_ratio() > ratio_max)
    }
}
