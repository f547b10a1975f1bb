//! The work of an opening that grows with the journal. It comes in one job for each lane, and any thread with a queue
//! of the device can run a job.

use super::journal_copy::JournalCopy;
use super::lane_replay::{LaneReplay, ReplayInput, ReplayedLane};
use super::report::OpenError;
use crate::device::io_batch::IoBatch;
use arena::Arena;
use base::LaneId;
use nvme_plan::{Completion, Geometry, Plan};
use std::sync::Arc;

/// The arena of a thread that runs jobs needs so many bytes.
pub const LANE_JOB_BYTES: usize = 8 << 20;

pub struct LaneJob {
    lane: LaneId,
    work: Work,
}

enum Work {
    Replay(Arc<ReplayInput>),
    Copy(Box<JournalCopy>),
}

/// A job on the thread that runs it.
pub struct LaneRun {
    lane: LaneId,
    io: IoBatch,
    state: State,
}

enum State {
    Replay(Box<LaneReplay>),
    Copy(Box<JournalCopy>),
}

/// What a job has found, for `Opening::on_job_done`.
pub struct LaneResult {
    pub(super) lane: LaneId,
    pub(super) read_bytes: u64,
    /// `None` after a copy.
    pub(super) replayed: Result<Option<Box<ReplayedLane>>, OpenError>,
}

impl LaneJob {
    pub(super) fn replay(lane: LaneId, input: Arc<ReplayInput>) -> LaneJob {
        LaneJob { lane, work: Work::Replay(input) }
    }

    pub(super) fn copy(lane: LaneId, copy: JournalCopy) -> LaneJob {
        LaneJob { lane, work: Work::Copy(Box::new(copy)) }
    }

    pub fn begin(self, geometry: &Geometry, arena: Arena) -> LaneRun {
        let state = match self.work {
            Work::Replay(input) => State::Replay(Box::new(LaneReplay::new(input, self.lane))),
            Work::Copy(copy) => State::Copy(copy),
        };
        LaneRun { lane: self.lane, io: IoBatch::new(arena, geometry), state }
    }
}

impl LaneRun {
    /// Continues as far as possible without waiting for the device. Returns the result at the end.
    pub fn poll(&mut self, plan: &mut Plan) -> Option<LaneResult> {
        let replayed = self.advance(plan).transpose()?;
        Some(LaneResult { lane: self.lane, read_bytes: self.io.read_bytes(), replayed })
    }

    /// Returns `None` while the device works.
    fn advance(&mut self, plan: &mut Plan) -> Result<Option<Option<Box<ReplayedLane>>>, OpenError> {
        while self.io.poll(plan).map_err(OpenError::Device)? {
            let ended = match &mut self.state {
                State::Replay(replay) => replay.advance(&mut self.io)?.map(|lane| Some(Box::new(lane))),
                State::Copy(copy) => (!copy.advance(&mut self.io)?).then_some(None),
            };
            if ended.is_some() {
                return Ok(ended);
            }
        }
        Ok(None)
    }

    pub fn on_completion(&mut self, completion: Completion) {
        self.io.on_completion(completion);
    }

    /// The bytes that the job has asked the device for so far.
    pub fn read_bytes(&self) -> u64 {
        self.io.read_bytes()
    }
}

impl LaneResult {
    /// After a failure, the queue of the device may still have requests of the job.
    pub fn has_failed(&self) -> bool {
        self.replayed.is_err()
    }
}
