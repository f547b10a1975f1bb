//! Cuts the bytes of the tier process into frames. A payload is received into the buffer from which a client gets it.

use arena::{Arena, Buffer, BufferRef};
use base::CoreId;
use link::LinkFrameError;
use tier_link::TierToCore;
use tier_link::frame::{PAYLOAD_BYTES_MAX, PREFIX_BYTES, decode_message, decode_prefix};

/// The memory for remote records on one core. They never take memory from producers or from the log.
const ARENA_BYTES: usize = 16 << 20;
/// Bytes that are received before the lengths of a frame are known. Only these bytes of a payload are copied.
const HEAD_BYTES: usize = 1 << 10;

pub(super) struct FrameReader {
    arena: Arena,
    /// The first bytes of the next frame.
    pending: Vec<u8>,
    /// The bytes that `pending` is known to lack.
    missing: usize,
    arriving: Option<ArrivingPayload>,
}

struct ArrivingPayload {
    message: TierToCore,
    buffer: Buffer,
    filled: usize,
}

impl FrameReader {
    pub(super) fn new(core: CoreId) -> FrameReader {
        FrameReader { arena: Arena::heap(core, ARENA_BYTES), pending: Vec::new(), missing: 0, arriving: None }
    }

    /// Forgets the incomplete frame of a connection that has ended.
    pub(super) fn clear(&mut self) {
        self.pending = Vec::new();
        self.missing = 0;
        self.arriving = None;
    }

    /// Receives once, and delivers the frames that are complete. Returns whether the socket may have more bytes.
    pub(super) fn receive(
        &mut self,
        socket: &mut dyn FnMut(&mut [u8]) -> usize,
        deliver: &mut dyn FnMut(TierToCore, BufferRef),
    ) -> Result<bool, LinkFrameError> {
        if let Some(arriving) = &mut self.arriving {
            arriving.filled += socket(&mut arriving.buffer[arriving.filled..]);
            let Some(whole) = self.arriving.take_if(|it| it.filled == it.buffer.len()) else { return Ok(false) };
            deliver(whole.message, whole.buffer.freeze());
            return Ok(true);
        }
        let before = self.pending.len();
        let asked = self.missing.clamp(HEAD_BYTES, PAYLOAD_BYTES_MAX);
        self.pending.resize(before + asked, 0);
        let count = socket(&mut self.pending[before..]);
        self.pending.truncate(before + count);
        let mut used = 0;
        while let Some(length) = self.cut_frame(used, deliver)? {
            used += length;
        }
        self.pending.drain(..used);
        Ok(count == asked)
    }

    /// Takes the frame at this position of `pending`. Returns the bytes used, or none if the frame needs more.
    fn cut_frame(
        &mut self,
        at: usize,
        deliver: &mut dyn FnMut(TierToCore, BufferRef),
    ) -> Result<Option<usize>, LinkFrameError> {
        self.missing = 0;
        let Some((prefix, rest)) = self.pending[at..].split_first_chunk() else { return Ok(None) };
        let lengths = decode_prefix(*prefix)?;
        let Some((message, rest)) = rest.split_at_checked(lengths.message) else {
            self.missing = lengths.message - rest.len();
            return Ok(None);
        };
        let filled = rest.len().min(lengths.payload);
        if filled == lengths.payload {
            deliver(decode_message(message)?, rest[..filled].to_vec().into());
        } else {
            self.arena.poll_returns(usize::MAX);
            // Without room, the payload goes through the heap. A pause would also hold up the copies of segments.
            let Some(mut buffer) = self.arena.try_allocate(lengths.payload) else {
                self.missing = lengths.payload - filled;
                return Ok(None);
            };
            buffer[..filled].copy_from_slice(rest);
            self.arriving = Some(ArrivingPayload { message: decode_message(message)?, buffer, filled });
        }
        Ok(Some(PREFIX_BYTES + lengths.message + filled))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read;
    use tier_link::RemoteAnswer;
    use tier_link::frame::encode_head;

    #[test]
    fn frames_arrive_whole_in_pieces_of_any_length_and_with_a_full_arena() {
        let frames = [0, 5, 3000, 0, PAYLOAD_BYTES_MAX, 1].map(|length| {
            let message = TierToCore::Answer { id: length as u64, result: Ok(RemoteAnswer::Bytes) };
            (message, (0..length).map(|at| (at % 251) as u8).collect::<Vec<u8>>())
        });
        let mut bytes = Vec::new();
        for (message, payload) in &frames {
            encode_head(message, payload.len(), &mut bytes);
            bytes.extend(payload);
        }
        for (piece, is_full) in [(3, false), (1500, false), (u64::MAX, false), (9000, true)] {
            let mut reader = FrameReader::new(CoreId(0));
            let _taken = is_full.then(|| reader.arena.try_allocate(ARENA_BYTES).unwrap());
            let mut rest = &bytes[..];
            let mut got = Vec::new();
            while !rest.is_empty() {
                let mut socket = |into: &mut [u8]| (&mut rest).take(piece).read(into).unwrap();
                reader.receive(&mut socket, &mut |message, payload| got.push((message, payload))).unwrap();
            }
            assert_eq!(got[4].1.is_in_arena(), !is_full);
            assert!(got.into_iter().map(|(message, payload)| (message, payload.to_vec())).eq(frames.clone()));
        }
    }
}
