//! Reads consecutive records of a log. First the store has to locate them, for which it may need an index from the
//! device. Then some of the records are in memory, and the others are read from the device.

use crate::effects::Context;
use crate::remote::calls::{Caller, Reply, TierRequest};
use crate::tokens::ReadOwner;
use arena::BufferRef;
use handoff::{FetchError, PartitionError};
use nvme_log::{Part, ReadError, ReadPlan, Stretch};
use std::collections::VecDeque;

/// How often records are located before their request is refused. The store may have to read several indexes, and may
/// move records while they are being read.
const LOCATES_MAX: u32 = 16;

/// Whole batches are read in steps if more of their bytes are on the device. All of them at once might not fit into the
/// store's memory. A coordinator's usual read is shorter.
const AT_ONCE_BYTES_MAX: usize = 6 << 20;
/// Bytes of one such step.
const STEP_BYTES: usize = 512 << 10;

/// What a request gets from its reads. None while it waits for them.
pub(crate) type Progress<T, E = FetchError> = Result<Option<T>, E>;

/// The read of one entry of a request.
#[derive(Debug)]
pub(crate) struct LogRead {
    owner: ReadOwner,
    state: State,
    /// Counted for requests that have a limit.
    locates: u32,
    /// Set while the located pieces are read in steps.
    steps: Option<Steps>,
}

/// Each piece of a read in steps is copied out of the store's memory when it arrives.
#[derive(Debug)]
struct Steps {
    /// The stretches of later steps, each with the number of its piece.
    unread: VecDeque<(usize, Stretch)>,
    /// Reads of the present step that the device has not completed.
    in_flight: usize,
}

#[derive(Debug, Default)]
enum State {
    #[default]
    ToLocate,
    /// The store reads an index, and has to locate the records again after that.
    ReadingIndex,
    /// The reply of the tier process. None until it has come.
    Remote(Option<Box<Reply>>),
    /// The located pieces in the order of the log. None while the device reads a piece.
    Located(Vec<Option<Result<BufferRef, ReadError>>>),
}

impl LogRead {
    pub(crate) fn new(owner: ReadOwner) -> LogRead {
        LogRead { owner, state: State::ToLocate, locates: 0, steps: None }
    }

    pub(crate) fn owner(&self) -> ReadOwner {
        self.owner
    }

    /// True if the request has to locate the records, for the first time or again.
    pub(crate) fn is_to_locate(&self) -> bool {
        matches!(self.state, State::ToLocate)
    }

    /// Counts an attempt to locate the records. Fails after `LOCATES_MAX`.
    pub(crate) fn count_locate(&mut self) -> Result<(), PartitionError> {
        self.locates += 1;
        if self.locates > LOCATES_MAX { Err(PartitionError::Busy) } else { Ok(()) }
    }

    pub(crate) fn read_index(&mut self, context: &mut Context<'_>, plan: ReadPlan) {
        context.effects.await_read(context.store.read(plan), self.owner, None);
        self.state = State::ReadingIndex;
    }

    pub(crate) fn ask_tier(&mut self, context: &mut Context<'_>, request: TierRequest) {
        context.effects.ask_tier(context.now, Caller::Read(self.owner), request);
        self.await_tier();
    }

    pub(crate) fn await_tier(&mut self) {
        self.state = State::Remote(None);
    }

    pub(crate) fn on_tier_reply(&mut self, reply: Reply) {
        assert!(matches!(self.state, State::Remote(None)), "the request has waited for this reply");
        self.state = State::Remote(Some(Box::new(reply)));
    }

    pub(crate) fn take_tier_reply(&mut self) -> Option<Reply> {
        let State::Remote(reply) = &mut self.state else { return None };
        let reply = reply.take()?;
        self.state = State::ToLocate;
        Some(*reply)
    }

    /// Reads the parts that are not in memory.
    pub(crate) fn read_parts(&mut self, context: &mut Context<'_>, parts: Vec<Part>) {
        let piece = |(number, part)| match part {
            Part::Memory(bytes) => Some(Ok(bytes)),
            Part::Device(stretch) => context.store.take_cached(stretch).map(Ok).or_else(|| {
                context.effects.await_read(context.store.read_leased(stretch), self.owner, Some(number));
                None
            }),
        };
        self.state = State::Located(parts.into_iter().enumerate().map(piece).collect());
    }

    /// As `read_parts`, for a reader that needs whole batches of any size at once.
    pub(crate) fn read_batches(&mut self, context: &mut Context<'_>, parts: Vec<Part>) {
        let on_device: usize = parts.iter().filter(|part| matches!(part, Part::Device(_))).map(Part::len).sum();
        if on_device <= AT_ONCE_BYTES_MAX {
            return self.read_parts(context, parts);
        }
        let mut unread = VecDeque::new();
        let piece = |(number, part)| match part {
            Part::Memory(bytes) => Some(Ok(bytes)),
            Part::Device(stretch) => {
                unread.push_back((number, stretch));
                None
            }
        };
        self.state = State::Located(parts.into_iter().enumerate().map(piece).collect());
        self.steps = Some(Steps { unread, in_flight: 0 });
    }

    /// Whether the pieces are read in steps, each of which `read_next_step` has to begin.
    pub(crate) fn has_steps(&self) -> bool {
        self.steps.is_some()
    }

    /// Returns true if the last step is complete, so that the request can go on.
    pub(crate) fn end_steps(&mut self) -> bool {
        self.steps.take_if(|steps| steps.in_flight == 0 && steps.unread.is_empty()).is_some()
    }

    /// Begins the next step, unless the device still works on one.
    pub(crate) fn read_next_step(&mut self, context: &mut Context<'_>) {
        let Some(steps) = self.steps.as_mut().filter(|steps| steps.in_flight == 0) else { return };
        let mut bytes = 0;
        while bytes < STEP_BYTES
            && let Some((number, stretch)) = steps.unread.pop_front()
        {
            bytes += stretch.len();
            steps.in_flight += 1;
            context.effects.await_read(context.store.read_leased(stretch), self.owner, Some(number));
        }
    }

    /// The device has read a piece, or the index if `piece` is none. Returns true if the request can go on.
    pub(crate) fn on_read(&mut self, piece: Option<usize>, result: Result<BufferRef, ReadError>) -> bool {
        match (&mut self.state, piece, result) {
            (State::Located(pieces), Some(piece), result) => {
                let keep = |bytes: BufferRef| if self.steps.is_some() { bytes.to_vec().into() } else { bytes };
                let earlier = pieces[piece].replace(result.map(keep));
                assert!(earlier.is_none(), "each piece is read once");
                if let Some(steps) = &mut self.steps {
                    steps.in_flight -= 1;
                    return steps.in_flight == 0;
                }
            }
            (State::ReadingIndex, None, Ok(_) | Err(ReadError::Gone)) => self.state = State::ToLocate,
            (State::ReadingIndex, None, Err(error)) => self.state = State::Located(vec![Some(Err(error))]),
            _ => unreachable!("the request has waited for this read"),
        }
        !self.is_waiting()
    }

    fn is_waiting(&self) -> bool {
        match &self.state {
            State::ToLocate => false,
            State::ReadingIndex => true,
            State::Remote(reply) => reply.is_none(),
            State::Located(pieces) => pieces.iter().any(Option::is_none),
        }
    }

    /// Takes the bytes before the first piece that could not be read, and the error of that piece. `Gone` means that
    /// the records have to be located again, because the store has moved or deleted them. None while the device reads.
    pub(crate) fn take(&mut self) -> Option<(Vec<BufferRef>, Option<ReadError>)> {
        if self.is_waiting() {
            return None;
        }
        let State::Located(pieces) = std::mem::take(&mut self.state) else {
            return Some((Vec::new(), Some(ReadError::Gone)));
        };
        let mut failure = None;
        let until_failure = |piece: Result<BufferRef, ReadError>| piece.map_err(|error| failure = Some(error)).ok();
        let bytes = pieces.into_iter().flatten().map_while(until_failure).collect();
        Some((bytes, failure))
    }
}
