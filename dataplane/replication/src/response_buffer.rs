//! The memory for the responses of one leader. It lies outside the budget of the clients, and holds one response.

use bytes::{Bytes, BytesMut};

const SIZE_BYTES: usize = 4;
/// Bytes that one turn receives from one leader.
const RECEIVED_AT_ONCE: usize = 512 << 10;
/// The size of a new buffer.
const BYTES_MIN: usize = 64 << 10;
/// A buffer is freed after so many responses in a row that have used less than an eighth of it.
const SMALL_RESPONSES_MAX: u32 = 32;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum FrameError {
    #[error(
        "it announces a response of {size} bytes, and this node takes {limit}; check its security protocol, or raise \
         socket.request.max.bytes"
    )]
    TooLarge { size: usize, limit: usize },
    #[error("it sent bytes that were not asked for; check that a Kafka broker listens there")]
    Unasked,
}

#[derive(Default)]
pub(crate) struct ResponseBuffer {
    bytes: BytesMut,
    filled: usize,
    /// The whole buffer, while its response is in use.
    lent: Option<Bytes>,
    small_responses: u32,
    last_response_bytes: usize,
    /// The `max_bytes` of the last Fetch.
    limit: usize,
}

impl ResponseBuffer {
    /// The length of the response with its size field, once that has arrived.
    fn frame_len(&self) -> Option<usize> {
        self.bytes[..self.filled].first_chunk().map(|size| SIZE_BYTES + u32::from_be_bytes(*size) as usize)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.filled == 0
    }

    pub(crate) fn last_response_bytes(&self) -> usize {
        self.last_response_bytes
    }

    /// Frees a buffer that a lower limit makes too large. With an unchanged limit it stays, for batches above the limit.
    pub(crate) fn set_limit(&mut self, limit: usize) {
        if limit < std::mem::replace(&mut self.limit, limit) {
            self.lent.take_if(|whole| whole.len() > limit + BYTES_MIN);
        }
    }

    /// Where the next bytes go. The buffer grows with the bytes that arrive, not with the size that a peer announces.
    pub(crate) fn room(&mut self) -> &mut [u8] {
        if let Some(lent) = self.lent.take() {
            self.bytes = lent.try_into_mut().unwrap_or_default();
        }
        let most = self.filled + RECEIVED_AT_ONCE;
        // A receive call that leaves a byte free shows that the socket is empty, which saves another call.
        let needed = self.frame_len().map_or(BYTES_MIN, |len| len + 1).min(most);
        if self.bytes.len() < needed {
            self.bytes.resize(needed, 0);
        }
        let end = self.bytes.len().min(most);
        &mut self.bytes[self.filled..end]
    }

    /// `count` bytes were received into `room`. Returns the response without its size field when it is complete.
    pub(crate) fn on_received(&mut self, count: usize, limit: usize) -> Result<Option<Bytes>, FrameError> {
        self.filled += count;
        match self.frame_len() {
            Some(len) if len - SIZE_BYTES > limit => Err(FrameError::TooLarge { size: len - SIZE_BYTES, limit }),
            Some(len) if len < self.filled => Err(FrameError::Unasked),
            Some(len) if len == self.filled => Ok(Some(self.lend(len))),
            _ => Ok(None),
        }
    }

    fn lend(&mut self, len: usize) -> Bytes {
        // After `split`, the buffer keeps one reference count for good. Otherwise each `slice` would allocate a new one.
        let whole = std::mem::take(&mut self.bytes).split().freeze();
        let response = whole.slice(SIZE_BYTES..len);
        let is_small = whole.len() > BYTES_MIN && len < whole.len() / 8;
        self.small_responses = if is_small { self.small_responses + 1 } else { 0 };
        self.lent = (self.small_responses < SMALL_RESPONSES_MAX).then_some(whole);
        self.filled = 0;
        self.last_response_bytes = response.len();
        response
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: usize = 4 << 20;

    fn frame(len: usize) -> Vec<u8> {
        (len as u32).to_be_bytes().into_iter().chain((0..len).map(|at| at as u8)).collect()
    }

    fn receive(buffer: &mut ResponseBuffer, mut bytes: &[u8], piece: usize) -> Result<Bytes, FrameError> {
        loop {
            let room = buffer.room();
            let count = room.len().min(piece).min(bytes.len());
            assert!(count > 0);
            room[..count].copy_from_slice(&bytes[..count]);
            bytes = &bytes[count..];
            if let Some(response) = buffer.on_received(count, LIMIT)? {
                return Ok(response);
            }
        }
    }

    #[test]
    fn the_memory_of_a_large_response_is_used_again_and_then_freed() {
        let mut buffer = ResponseBuffer::default();
        let large = frame(1 << 20);
        assert!(receive(&mut buffer, &large, usize::MAX).unwrap() == large[SIZE_BYTES..]);
        for _ in 0..SMALL_RESPONSES_MAX {
            assert_eq!(buffer.room().len(), RECEIVED_AT_ONCE);
            assert_eq!(receive(&mut buffer, &frame(3), 1).unwrap(), [0, 1, 2][..]);
        }
        assert_eq!(buffer.room().len(), BYTES_MIN);
    }

    #[test]
    fn a_batch_above_the_limit_arrives_and_only_a_lower_limit_frees_its_memory() {
        let mut buffer = ResponseBuffer::default();
        let large = frame(1 << 20);
        buffer.set_limit(200_000);
        for (limit, room) in [(200_000, RECEIVED_AT_ONCE), (100_000, BYTES_MIN)] {
            assert!(receive(&mut buffer, &large, usize::MAX).unwrap() == large[SIZE_BYTES..]);
            assert_eq!(buffer.last_response_bytes(), 1 << 20);
            buffer.set_limit(limit);
            assert_eq!(buffer.room().len(), room);
        }
    }

    #[test]
    fn a_huge_size_and_surplus_bytes_are_refused() {
        let refusal = |bytes: &[u8]| receive(&mut ResponseBuffer::default(), bytes, usize::MAX).unwrap_err();
        assert_eq!(refusal(&[0xFF; 4]), FrameError::TooLarge { size: u32::MAX as usize, limit: LIMIT });
        assert_eq!(refusal(&[frame(3), frame(3)].concat()), FrameError::Unasked);
    }
}
