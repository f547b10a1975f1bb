//! Asks the tier process for the next windows of a response while the client takes the present one.

use crate::remote::calls::{CALL_TIME_MAX, CallError, CallLimit, Caller, Reply, TierCalls, TierRequest};
use crate::tokens::ReadOwner;
use arena::BufferRef;
use base::{Monotonic, PartitionId};
use std::time::Duration;
use tier_link::{RemoteAnswer, RemoteRequest, SegmentId};

/// The size of a session's window, so that one piece serves one window.
pub(crate) const PIECE_BYTES: u32 = 248 << 10;
/// How far one range is read ahead.
const AHEAD_BYTES: u32 = 4 * PIECE_BYTES;
/// Pieces of all readers on a core. They take half of its memory for remote records.
const PIECES_MAX: usize = 32;
/// After this time, the piece of a slow or vanished client makes room for others.
const KEPT_FOR: Duration = Duration::from_millis(250);

/// Bytes of a remote segment. They never change.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RemoteRange {
    pub partition: PartitionId,
    pub segment: SegmentId,
    pub position: u32,
    pub length: u32,
}

impl RemoteRange {
    pub(crate) fn first(self, bytes_max: u32) -> RemoteRange {
        RemoteRange { length: self.length.min(bytes_max), ..self }
    }

    pub(crate) fn after(self, bytes: u32) -> RemoteRange {
        RemoteRange { position: self.position + bytes, length: self.length - bytes, ..self }
    }

    pub(crate) fn request(self, limit: CallLimit) -> TierRequest {
        let RemoteRange { partition, segment, position, length } = self;
        TierRequest { partition, request: RemoteRequest::Bytes { segment, position, length }, limit }
    }

    /// The bytes in the reply to `request`.
    pub(crate) fn bytes_of(self, reply: Reply) -> Result<BufferRef, CallError> {
        match reply? {
            (RemoteAnswer::Bytes, bytes) if bytes.len() == self.length as usize => Ok(bytes),
            _ => Err(CallError::MALFORMED),
        }
    }

    /// How far into this range the other one begins. None if it begins outside.
    fn distance_to(self, other: RemoteRange) -> Option<u32> {
        let is_same = self.segment == other.segment && self.partition == other.partition;
        other.position.checked_sub(self.position).filter(|distance| is_same && *distance < self.length)
    }
}

#[derive(Debug)]
struct Piece {
    range: RemoteRange,
    state: PieceState,
}

#[derive(Debug)]
enum PieceState {
    Asked { id: u64, waiter: Option<(ReadOwner, RemoteRange)> },
    Arrived { bytes: BufferRef, at: Monotonic },
}

#[derive(Debug, Default)]
pub(crate) struct RemoteReadAhead {
    pieces: Vec<Piece>,
}

impl RemoteReadAhead {
    /// Reads the first bytes of `wanted`. Returns their range, and the bytes if they are here. Otherwise `owner` gets a
    /// reply.
    pub(crate) fn read(
        &mut self,
        now: Monotonic,
        calls: &mut TierCalls,
        owner: ReadOwner,
        wanted: RemoteRange,
    ) -> (RemoteRange, Option<BufferRef>) {
        let (range, index) = self.first_part(wanted);
        match index.map(|index| (index, &mut self.pieces[index].state)) {
            Some((index, PieceState::Arrived { .. })) => return (range, Some(self.take(index, range))),
            Some((_, PieceState::Asked { waiter: waiter @ None, .. })) => *waiter = Some((owner, range)),
            _ => _ = calls.ask(now, Caller::Read(owner), request_of(now, range)),
        }
        (range, None)
    }

    /// Asks for the first pieces of a range that a client will read soon, as far as there is room.
    pub(crate) fn prepare(&mut self, now: Monotonic, calls: &mut TierCalls, range: RemoteRange) {
        self.pieces.retain(|piece| !matches!(piece.state, PieceState::Arrived { at, .. } if at + KEPT_FOR <= now));
        let mut covered = 0;
        while covered < range.length.min(AHEAD_BYTES) && self.pieces.len() < PIECES_MAX {
            let (part, index) = self.first_part(range.after(covered));
            if index.is_none() {
                let id = calls.ask(now, Caller::ReadAhead, request_of(now, part));
                self.pieces.push(Piece { range: part, state: PieceState::Asked { id, waiter: None } });
            }
            covered += part.length;
        }
    }

    /// Returns the reader that waits for this piece, with its own reply.
    pub(crate) fn on_reply(&mut self, now: Monotonic, id: u64, reply: Reply) -> Option<(ReadOwner, Reply)> {
        let (index, waiter) = self.pieces.iter().enumerate().find_map(|(index, piece)| match piece.state {
            PieceState::Asked { id: asked, waiter } if asked == id => Some((index, waiter)),
            _ => None,
        })?;
        match self.pieces[index].range.bytes_of(reply) {
            Ok(bytes) => {
                self.pieces[index].state = PieceState::Arrived { bytes, at: now };
                waiter.map(|(owner, range)| (owner, Ok((RemoteAnswer::Bytes, self.take(index, range)))))
            }
            Err(error) => {
                self.pieces.swap_remove(index);
                waiter.map(|(owner, _)| (owner, Err(error)))
            }
        }
    }

    /// The first bytes of `wanted` that lie in one piece, with its index, or those before the next piece.
    fn first_part(&self, wanted: RemoteRange) -> (RemoteRange, Option<usize>) {
        let mut part = wanted.first(PIECE_BYTES);
        for (index, piece) in self.pieces.iter().enumerate() {
            if let Some(skipped) = piece.range.distance_to(wanted) {
                return (wanted.first(piece.range.length - skipped), Some(index));
            }
            part.length = part.distance_to(piece.range).unwrap_or(part.length);
        }
        (part, None)
    }

    /// A piece is dropped when its last byte is taken.
    fn take(&mut self, index: usize, part: RemoteRange) -> BufferRef {
        let Piece { range, state: PieceState::Arrived { bytes, .. } } = &self.pieces[index] else {
            unreachable!("the piece has arrived")
        };
        let from = (part.position - range.position) as usize;
        let taken = bytes.slice(from..from + part.length as usize);
        if from + taken.len() == bytes.len() {
            self.pieces.swap_remove(index);
        }
        taken
    }
}

/// The response has announced these bytes, so it waits for a tier process that restarts.
fn request_of(now: Monotonic, range: RemoteRange) -> TierRequest {
    range.request(CallLimit::with_retries(now + CALL_TIME_MAX))
}
