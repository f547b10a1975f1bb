//! Finds the remote segment after which a follower continues, and loads its leader epochs and producers. Each answer of
//! the leader or the tier process leads to the next question. The log does not change before the last answer.

use crate::requests::{LeaderAnswer, LogBound, Question};
use crate::setback::Setback;
use base::{LeaderEpoch, Offset, ProducerId};
use partition::{FollowError, RemoteState};
use tier_link::{RemoteAnswer, RemoteError, RemoteRequest, SegmentId};

/// The most epochs without records that the search for a record's epoch passes. Kafka and Pollux keep one at most.
const EMPTY_EPOCHS_MAX: u8 = 16;

pub(crate) enum Next {
    AskLeader(Question),
    AskTier(RemoteRequest),
    /// The leader's log starts here, and has no remote records that the follower could skip.
    StartAt(Offset),
    ContinueAfter(RemoteState),
}

/// The answer that a load waits for.
enum Step {
    /// The first offset that the follower wants to fetch.
    Border(LogBound),
    /// It is asked after the border, so that it is not outdated if retention has just passed the border.
    LogStart,
    /// Where the epoch before `StateLoad::epoch` ends.
    EarlierEpoch {
        passed: u8,
    },
    Segment,
    /// Whether the leader has the records of the segment that lie after the border.
    Agreement(SegmentId),
    Producers {
        segment: SegmentId,
        from: ProducerId,
    },
}

pub(crate) struct StateLoad {
    step: Step,
    border: Offset,
    /// The newest epoch that the record before the border may have. From `Step::Segment` on, it has this one.
    epoch: LeaderEpoch,
    log_start: Offset,
    state: RemoteState,
    /// If the segment at the border is of no use, the load can still try the leader's newest remote segment.
    has_second_try: bool,
}

impl StateLoad {
    /// The caller asks the leader for `border`. `knows_last_tiered`: the leader answers `LogBound::LastTiered`.
    pub(crate) fn new(border: LogBound, knows_last_tiered: bool) -> StateLoad {
        StateLoad {
            step: Step::Border(border),
            border: Offset::ZERO,
            epoch: LeaderEpoch(0),
            log_start: Offset::ZERO,
            state: RemoteState::default(),
            has_second_try: knows_last_tiered,
        }
    }

    pub(crate) fn on_leader(&mut self, answer: LeaderAnswer) -> Result<Next, Setback> {
        let Some(offset) = answer.offset else {
            return match self.step {
                // The leader has uploaded all, or is new and does not know yet what is uploaded.
                Step::Border(LogBound::FirstPending) => Ok(self.ask_border(LogBound::LocalStart)),
                Step::Border(LogBound::LastTiered) => Err(Setback::Tier(RemoteError::NoSegment)),
                Step::Agreement(_) => self.try_last_segment(RemoteError::NoSegment),
                _ => Err(FollowError::Unfitting.into()),
            };
        };
        match self.step {
            Step::Border(bound) => {
                self.border = if bound == LogBound::LastTiered { offset.plus(1) } else { offset };
                self.epoch = answer.epoch;
                self.step = Step::LogStart;
                Ok(Next::AskLeader(Question::Offset(LogBound::Start)))
            }
            Step::LogStart if offset >= self.border => Ok(Next::StartAt(offset)),
            Step::LogStart => {
                self.log_start = offset;
                self.ask_earlier_epoch(0)
            }
            Step::EarlierEpoch { .. } if offset < self.border => Ok(self.ask_segment()),
            Step::EarlierEpoch { passed } => {
                self.epoch = answer.epoch;
                self.ask_earlier_epoch(passed + 1)
            }
            Step::Agreement(segment) if Some(answer.epoch) == self.state.last_epoch() && offset >= self.state.end() => {
                Ok(self.ask_producers(segment, ProducerId(0)))
            }
            Step::Agreement(_) => self.try_last_segment(RemoteError::NoSegment),
            Step::Segment | Step::Producers { .. } => unreachable!("these steps ask the tier process"),
        }
    }

    pub(crate) fn on_tier(&mut self, result: Result<RemoteAnswer, RemoteError>) -> Result<Next, Setback> {
        match result.and_then(|answer| self.take(answer).ok_or(RemoteError::Damaged)) {
            Err(RemoteError::Damaged) => self.try_last_segment(RemoteError::Damaged),
            other => other.map_err(Setback::Tier),
        }
    }

    /// `None` if the answer contradicts itself or its question.
    fn take(&mut self, answer: RemoteAnswer) -> Option<Next> {
        match (&self.step, answer) {
            (Step::Segment, RemoteAnswer::State { segment, end, epochs }) if end >= self.border => {
                let state = RemoteState::new(self.log_start, end, &epochs);
                self.state = state.filter(|state| state.epoch_before(self.border) == Some(self.epoch))?;
                if end == self.border {
                    return Some(self.ask_producers(segment, ProducerId(0)));
                }
                self.step = Step::Agreement(segment);
                Some(Next::AskLeader(Question::EpochEnd(self.state.last_epoch()?)))
            }
            (&Step::Producers { segment, from }, RemoteAnswer::Producers(page)) => {
                page.producers.iter().try_for_each(|producer| self.state.add_producer(producer))?;
                match page.next {
                    Some(next) => (next > from).then(|| self.ask_producers(segment, next)),
                    None => Some(Next::ContinueAfter(std::mem::take(&mut self.state))),
                }
            }
            _ => None,
        }
    }

    fn try_last_segment(&mut self, reason: RemoteError) -> Result<Next, Setback> {
        if !std::mem::take(&mut self.has_second_try) {
            return Err(Setback::Tier(reason));
        }
        Ok(self.ask_border(LogBound::LastTiered))
    }

    fn ask_border(&mut self, bound: LogBound) -> Next {
        self.step = Step::Border(bound);
        Next::AskLeader(Question::Offset(bound))
    }

    /// An epoch begins where the one before it ends. If that is before the border, it has the record before the border.
    fn ask_earlier_epoch(&mut self, passed: u8) -> Result<Next, Setback> {
        if self.epoch.0 < 0 || passed > EMPTY_EPOCHS_MAX {
            return Err(FollowError::Unfitting.into());
        }
        if self.epoch.0 == 0 {
            return Ok(self.ask_segment());
        }
        self.step = Step::EarlierEpoch { passed };
        Ok(Next::AskLeader(Question::EpochEnd(LeaderEpoch(self.epoch.0 - 1))))
    }

    fn ask_segment(&mut self) -> Next {
        self.step = Step::Segment;
        Next::AskTier(RemoteRequest::StateBefore { offset: self.border, epoch: self.epoch })
    }

    fn ask_producers(&mut self, segment: SegmentId, from: ProducerId) -> Next {
        self.step = Step::Producers { segment, from };
        Next::AskTier(RemoteRequest::Producers { segment, from })
    }
}
