//! A replica's log as the manager sees it. Each record has 100 bytes.

use crate::records::epochs;
use base::Offset;
use link::{EpochOffset, LocalSegment, LogSurvey, SURVEY_SEGMENTS_MAX, TierStep};

pub const RECORD_BYTES: u64 = 100;

#[derive(Clone, Debug)]
pub struct ModelLog {
    pub log_start: i64,
    /// The bases of the local segments. The last segment is active.
    pub bases: Vec<i64>,
    pub end: i64,
    pub open_transaction: Option<i64>,
    pub tiered_end: Option<i64>,
    pub epochs: Vec<(i32, i64)>,
    /// Of all records.
    pub timestamp: i64,
    pub refuses_moves: bool,
    pub is_space_short: bool,
}

impl ModelLog {
    /// Segments of ten records under the epoch 0.
    pub fn new(local_start: i64, end: i64, timestamp: i64) -> ModelLog {
        ModelLog {
            log_start: 0,
            bases: (local_start..=end).step_by(10).collect(),
            end,
            open_transaction: None,
            tiered_end: None,
            epochs: vec![(0, 0)],
            timestamp,
            refuses_moves: false,
            is_space_short: false,
        }
    }

    pub fn carry_out(&mut self, step: &TierStep) -> Option<LogSurvey> {
        match *step {
            TierStep::Survey => {}
            TierStep::Tiered { end, .. } if end.0 <= self.log_start => self.tiered_end = None,
            TierStep::Tiered { end, last_epoch } => {
                assert_eq!(self.epochs.iter().rfind(|(_, start)| *start < end.0).unwrap().0, last_epoch.0);
                self.tiered_end = Some(end.0);
            }
            TierStep::MoveLogStart { .. } if self.refuses_moves => return None,
            TierStep::MoveLogStart { to } => self.log_start = to.0,
            TierStep::Adopt { log_start, end } => {
                assert_eq!(self.end, 0);
                *self = ModelLog { log_start: log_start.0, ..ModelLog::new(end.0, end.0, self.timestamp) };
            }
        }
        self.bases.drain(..self.bases.partition_point(|base| *base <= self.log_start).saturating_sub(1));
        Some(self.survey())
    }

    fn survey(&self) -> LogSurvey {
        let bytes = |from: i64, to: i64| (to - from) as u64 * RECORD_BYTES;
        let untiered = self.bases.windows(2).filter(|pair| Some(pair[1]) > self.tiered_end).map(|pair| LocalSegment {
            base: Offset(pair[0]),
            end: Offset(pair[1]),
            bytes: bytes(pair[0], pair[1]),
            largest_timestamp: self.timestamp,
            modified: self.timestamp,
            may_have_aborts: false,
        });
        let rolled_bytes = untiered.clone().map(|segment| segment.bytes).sum();
        let first_epoch = self.epochs.partition_point(|(_, start)| *start <= self.log_start) - 1;
        let mut epochs: Vec<EpochOffset> = epochs(&self.epochs[first_epoch..]);
        epochs[0].offset = Offset(self.log_start);
        LogSurvey {
            log_start: Offset(self.log_start),
            local_start: Offset(self.bases[0].max(self.log_start)),
            tiered_end: self.tiered_end.map(Offset),
            last_stable_offset: Offset(self.open_transaction.unwrap_or(self.end)),
            end: Offset(self.end),
            epochs,
            local_bytes: bytes(self.bases[0], self.end),
            untiered_bytes: rolled_bytes + bytes(*self.bases.last().unwrap(), self.end),
            untiered_base: untiered.clone().next().map_or(Offset(*self.bases.last().unwrap()), |first| first.base),
            rolled_count: untiered.clone().count() as u64,
            rolled: untiered.take(SURVEY_SEGMENTS_MAX).collect(),
            rolled_bytes,
            is_space_short: self.is_space_short,
        }
    }
}
