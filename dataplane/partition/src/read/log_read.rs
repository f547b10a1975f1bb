//! Reads consecutive records of a log. First the store has to locate them, for which it may need an index from the
//! device. Then some of the records are in memory, and the others are read from the device.

use crate::effects::{Context, ReadOwner};
use arena::BufferRef;
use handoff::{FetchError, PartitionError};
use nvme_log::{Part, ReadError, ReadPlan};

/// How often records are located before their request is refused. The store may have to read several indexes, and may
/// move records while they are being read.
const LOCATES_MAX: u32 = 16;

/// What a request gets from its reads. None while it waits for them.
pub(crate) type Progress<T, E = FetchError> = Result<Option<T>, E>;

/// The read of one entry of a request.
#[derive(Debug)]
pub(crate) struct LogRead {
    owner: ReadOwner,
    state: State,
    /// Counted for requests that have a limit.
    locates: u32,
}

#[derive(Debug, Default)]
enum State {
    #[default]
    ToLocate,
    /// The store reads an index, and has to locate the records again after that.
    ReadingIndex,
    /// The located pieces in the order of the log. None while the device reads a piece.
    Located(Vec<Option<Result<BufferRef, ReadError>>>),
}

impl LogRead {
    pub(crate) fn new(owner: ReadOwner) -> LogRead {
        LogRead { owner, state: State::ToLocate, locates: 0 }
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

    /// Reads the parts that are not in memory.
    pub(crate) fn read_parts(&mut self, context: &mut Context<'_>, parts: Vec<Part>) {
        let piece = |(number, part)| match part {
            Part::Memory(bytes) => Some(Ok(bytes)),
            Part::Device(stretch) => {
                context.effects.await_read(context.store.read_leased(stretch), self.owner, Some(number));
                None
            }
        };
        self.state = State::Located(parts.into_iter().enumerate().map(piece).collect());
    }

    /// The device has read a piece, or the index if `piece` is none. Returns true if the request can go on.
    pub(crate) fn on_read(&mut self, piece: Option<usize>, result: Result<BufferRef, ReadError>) -> bool {
        match (&mut self.state, piece, result) {
            (State::Located(pieces), Some(piece), result) => {
                let earlier = pieces[piece].replace(result);
                assert!(earlier.is_none(), "each piece is read once");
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
