//! The bytes of a connection that the peer has not acknowledged. Long pieces stay where their owner has them, usually
//! in the memory of the log. If their acknowledgment is late, they are copied, so that no peer can hold that memory.

use arena::BufferRef;
use arrayvec::ArrayVec;
use base::Monotonic;
use packet::{OutgoingFrame, PayloadPiece};
use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

/// Shared bytes are copied when they have been unacknowledged for this long.
const COPY_AFTER: Duration = Duration::from_millis(200);
/// Bytes that one call of `copy_late` copies, if the pieces are shorter. The next call continues.
const COPY_BYTES_PER_CALL: usize = 256 << 10;
/// Shorter pieces are copied at once. That bounds the number of pieces.
const SHARED_BYTES_MIN: usize = 256;
/// Room that stays allocated in an empty buffer: bytes for short responses, and pieces.
const SHORT_BYTES_KEPT: usize = 1 << 10;
const PIECES_KEPT: usize = 4;
/// A broker's buffer keeps so many times as much. There are few of them, and their rounds must not allocate.
const BROKER_FACTOR: usize = 128;

/// The payload of one frame.
pub(crate) type Payload<'a> = ArrayVec<PayloadPiece<'a>, { OutgoingFrame::PIECES_MAX }>;

#[derive(Debug)]
enum Bytes {
    Shared {
        buffer: BufferRef,
        since: Monotonic,
    },
    /// A copy of bytes that were shared.
    Late(Box<[u8]>),
    /// They lie in `SendBuffer::short`. So many bytes were put there before them.
    Short {
        after: u64,
    },
}

#[derive(Debug)]
struct Piece {
    positions: Range<u64>,
    bytes: Bytes,
}

#[derive(Debug, Default)]
pub(crate) struct SendBuffer {
    /// In order and without gaps. The first one may begin with acknowledged bytes.
    pieces: VecDeque<Piece>,
    /// The unacknowledged positions.
    positions: Range<u64>,
    /// The bytes of all short pieces. This memory is used again, so a short response allocates nothing.
    short: Vec<u8>,
    /// Bytes that were removed from the front of `short`, and the acknowledged ones that are still there.
    short_removed: u64,
    short_acknowledged: usize,
    /// No shared piece is late before this time.
    copy_at: Option<Monotonic>,
    is_to_broker: bool,
}

impl SendBuffer {
    pub(crate) fn set_broker(&mut self) {
        self.is_to_broker = true;
    }

    /// The position after the last byte.
    pub(crate) fn end(&self) -> u64 {
        self.positions.end
    }

    pub(crate) fn len(&self) -> u64 {
        self.positions.end - self.positions.start
    }

    pub(crate) fn push(&mut self, now: Monotonic, buffer: BufferRef) {
        if buffer.len() < SHARED_BYTES_MIN {
            return self.push_copy(&buffer);
        }
        self.copy_at.get_or_insert(now + COPY_AFTER);
        let positions = self.extend(buffer.len());
        self.pieces.push_back(Piece { positions, bytes: Bytes::Shared { buffer, since: now } });
    }

    pub(crate) fn push_copy(&mut self, bytes: &[u8]) {
        let (positions, after) = (self.extend(bytes.len()), self.short_removed + self.short.len() as u64);
        self.short.extend_from_slice(bytes);
        match self.pieces.back_mut() {
            Some(Piece { positions: last, bytes: Bytes::Short { .. } }) => last.end = positions.end,
            _ if positions.is_empty() => {}
            _ => self.pieces.push_back(Piece { positions, bytes: Bytes::Short { after } }),
        }
    }

    fn extend(&mut self, len: usize) -> Range<u64> {
        let start = self.positions.end;
        self.positions.end += len as u64;
        start..self.positions.end
    }

    /// Adds the unacknowledged bytes at these positions to `payload`, as far as it has room for pieces. Returns the
    /// position after the last one.
    pub(crate) fn gather<'a>(&'a self, positions: Range<u64>, payload: &mut Payload<'a>) -> u64 {
        let mut at = positions.start;
        let mut index = self.pieces.partition_point(|piece| piece.positions.end <= at);
        while at < positions.end && !payload.is_full() {
            let Piece { positions: own, bytes } = &self.pieces[index];
            let end = own.end.min(positions.end);
            let from = |first: u64| first as usize..(first + end - at) as usize;
            payload.push(match bytes {
                Bytes::Shared { buffer, .. } => PayloadPiece::Shared(buffer, from(at - own.start)),
                Bytes::Late(bytes) => PayloadPiece::Borrowed(&bytes[from(at - own.start)]),
                Bytes::Short { after } => {
                    PayloadPiece::Borrowed(&self.short[from(after + (at - own.start) - self.short_removed)])
                }
            });
            (at, index) = (end, index + 1);
        }
        at
    }

    /// Drops the bytes before the position.
    pub(crate) fn acknowledge(&mut self, position: u64) {
        let end = position.min(self.positions.end);
        while self.positions.start < end {
            let first = &self.pieces[0];
            let step = first.positions.end.min(end);
            if matches!(first.bytes, Bytes::Short { .. }) {
                self.short_acknowledged += (step - self.positions.start) as usize;
            }
            if step == first.positions.end {
                self.pieces.pop_front();
            }
            self.positions.start = step;
        }
        // So each byte is moved once on average.
        if 2 * self.short_acknowledged >= self.short.len() {
            self.short.drain(..self.short_acknowledged);
            self.short_removed += std::mem::take(&mut self.short_acknowledged) as u64;
        }
        if self.pieces.is_empty() {
            self.copy_at = None;
            self.short.shrink_to(self.kept(SHORT_BYTES_KEPT));
            self.pieces.shrink_to(self.kept(PIECES_KEPT));
        } else if self.copy_at.is_none() {
            self.free_acknowledged();
        }
    }

    /// Frees memory of which most is acknowledged. The send budget counts only unacknowledged bytes, and a peer can
    /// withhold its last acknowledgment for ever. While shared pieces are not late, this waits for `copy_late`.
    fn free_acknowledged(&mut self) {
        if let Some(Piece { positions, bytes: Bytes::Late(copy) }) = self.pieces.front_mut() {
            let acknowledged = (self.positions.start - positions.start) as usize;
            if 2 * acknowledged >= copy.len() {
                (positions.start, *copy) = (self.positions.start, copy[acknowledged..].into());
            }
        }
        if self.short.capacity() > 4 * self.short.len().max(self.kept(SHORT_BYTES_KEPT)) {
            self.short.shrink_to(2 * self.short.len());
        }
        if self.pieces.capacity() > 4 * self.pieces.len().max(self.kept(PIECES_KEPT)) {
            self.pieces.shrink_to(2 * self.pieces.len());
        }
    }

    fn kept(&self, of_client: usize) -> usize {
        if self.is_to_broker { BROKER_FACTOR * of_client } else { of_client }
    }

    /// When to call `copy_late`.
    pub(crate) fn deadline(&self) -> Option<Monotonic> {
        self.copy_at
    }

    /// Replaces late shared pieces with copies. Returns the bytes copied.
    pub(crate) fn copy_late(&mut self, now: Monotonic) -> usize {
        if self.copy_at.take_if(|at| *at <= now).is_none() {
            return 0;
        }
        let mut copied = 0;
        for Piece { positions, bytes } in &mut self.pieces {
            let Bytes::Shared { buffer, since } = bytes else { continue };
            if now < *since + COPY_AFTER || copied >= COPY_BYTES_PER_CALL {
                self.copy_at = Some(*since + COPY_AFTER);
                break;
            }
            let acknowledged = self.positions.start.saturating_sub(positions.start);
            let copy = Box::<[u8]>::from(&buffer[acknowledged as usize..]);
            copied += copy.len();
            (positions.start, *bytes) = (positions.start + acknowledged, Bytes::Late(copy));
        }
        self.free_acknowledged();
        copied
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use arena::Arena;
    use base::{CoreId, Random};

    fn unacknowledged(buffer: &SendBuffer) -> Vec<u8> {
        let (mut bytes, mut at) = (Vec::new(), buffer.positions.start);
        while at < buffer.end() {
            let mut payload = Payload::new();
            at = buffer.gather(at..buffer.end().min(at + 999), &mut payload);
            payload.iter().for_each(|piece| bytes.extend(piece.bytes()));
        }
        bytes
    }

    #[test]
    fn the_bytes_stay_the_same_and_no_shared_memory_is_held_for_longer_than_200_ms() {
        let (mut random, arena) = (Random::from_seed(1), Arena::heap(CoreId(0), 4 << 20));
        let (mut buffer, mut model, mut now) = (SendBuffer::default(), Vec::new(), Monotonic::ZERO);
        for _ in 0..3000 {
            let mut bytes = vec![0; random.below(1000) as usize];
            random.fill(&mut bytes);
            model.extend(&bytes);
            if random.chance(1, 2) {
                buffer.push_copy(&bytes);
            } else {
                buffer.push(now, arena.copy(&bytes).unwrap());
            }
            if random.chance(1, 4) {
                let count = random.below(buffer.len() + 100).min(buffer.len());
                buffer.acknowledge(buffer.positions.start + count);
                model.drain(..count as usize);
            }
            if random.chance(1, 10) {
                now = now + COPY_AFTER;
                buffer.copy_late(now);
                assert_eq!((arena.used_bytes(), buffer.deadline()), (0, None));
            }
            assert_eq!(unacknowledged(&buffer), model);
            assert!(buffer.short.len() <= 2 * model.len());
        }
    }

    #[test]
    fn a_peer_that_withholds_the_last_acknowledgment_holds_little_memory() {
        let (arena, bytes) = (Arena::heap(CoreId(0), 4 << 20), Vec::from_iter((0..1 << 20).map(|at: u32| at as u8)));
        let mut buffers: [SendBuffer; 3] = Default::default();
        buffers[0].push_copy(&bytes);
        buffers[1].push(Monotonic::ZERO, arena.copy(&bytes).unwrap());
        bytes.chunks(256).for_each(|part| buffers[2].push(Monotonic::ZERO, BufferRef::from_vec(part.to_vec())));
        let heap_bytes = buffers.map(|mut buffer| {
            while buffer.copy_late(Monotonic::ZERO + COPY_AFTER) > 0 {}
            (0..buffer.end()).step_by(1024).for_each(|position| buffer.acknowledge(position + 1000));
            assert_eq!(unacknowledged(&buffer), bytes[bytes.len() - 24..]);
            let late = if let Bytes::Late(copy) = &buffer.pieces[0].bytes { copy.len() } else { 0 };
            late + buffer.short.capacity() + buffer.pieces.capacity() * size_of::<Piece>()
        });
        assert!(heap_bytes.iter().all(|bytes| *bytes < 8 << 10), "{heap_bytes:?}");
    }
}
