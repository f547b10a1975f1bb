//! Cuts a connection's bytes into request frames: a 4-byte size, then that many bytes.
//!
//! A frame that was received whole is a slice of the received buffer. If a frame arrived in part, the network receives
//! the rest into a buffer of its own. That begins with 16 KiB and grows with the bytes that really come. If an earlier
//! frame of the connection was about as large, the frame gets its whole buffer at once. The size is checked before any
//! memory is allocated.
//!
//! A large request to the control plane may wait for a long time. It gets memory outside the receive memory, which all
//! connections share, and is received only when there is memory for all of it.

use crate::connection::end_reason::EndReason;
use crate::limits::PARTIAL_FRAME_BYTES_FIRST;
use crate::route;
use arena::{Arena, Buffer, BufferRef};
use link::WHOLE_REQUEST_BYTES_MAX;
use std::collections::VecDeque;
use wire::ApiKey;

const SIZE_BYTES: usize = 4;
/// The buffer of a partial frame grows by this factor. Each growth copies the bytes that have arrived.
const GROWTH: usize = 4;
/// A frame gets its whole buffer at once if an earlier one was about as large, up to this size. That holds only while
/// half of the receive memory is free, so that clients that send nothing more cannot use it up.
const USUAL_BYTES_MAX: usize = 256 << 10;

/// What the connection has to do next to receive a request.
#[derive(Debug)]
pub enum ReceiveStep {
    /// A whole request: header and body, without the size.
    Frame(BufferRef),
    /// Receive the next bytes into this buffer, from position `filled` on. The whole frame has `size` bytes.
    FillBuffer { buffer: Buffer, filled: usize, size: usize },
    /// The receive memory is used up. Stop reading from the client, and call `next_step` again later.
    NoMemory,
    /// The frame is a large request to the control plane, and the memory for those is used up. Stop reading from the
    /// client, and call `next_step` again later.
    NoMemoryForLarge,
    /// Read on from the client.
    Incomplete,
}

/// The memory of a frame that has arrived in part. `size` is that of the whole frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FrameMemory {
    /// The receive memory, which all connections share.
    Shared,
    /// The memory for large requests to the control plane.
    Large { size: usize },
    /// The frame is too large for the receive memory, and has the core's one oversized buffer.
    Oversized { size: usize },
    /// Such a frame waits for that buffer.
    AwaitsOversized,
}

#[derive(Debug)]
pub struct FrameAssembler {
    frame_bytes_max: usize,
    /// A larger frame gets a buffer outside the receive memory, of which there is one at a time (dataplane/README.md
    /// rule 6).
    share_bytes: usize,
    /// Memory for all large requests to the control plane on this core.
    large_bytes_max: usize,
    /// The current frame is such a request.
    is_large: bool,
    /// Other connections wait for that memory, so a large request that begins now has to wait too.
    others_wait: bool,
    received: VecDeque<BufferRef>,
    /// `received` was copied out of the receive memory.
    is_copied: bool,
    /// The frame may get the buffer outside the receive memory, although it is not larger than `share_bytes`.
    is_privileged: bool,
    /// The bytes of the size field that have arrived.
    size_field: [u8; SIZE_BYTES],
    size_field_len: usize,
    state: State,
    /// The size of the last frame that had a buffer of its own, at most `USUAL_BYTES_MAX`.
    usual: usize,
}

#[derive(Debug)]
enum State {
    /// The size of the next frame has not arrived completely.
    Size,
    /// `received` has the first bytes of the frame.
    Body { size: usize },
    /// The network fills the buffer of the frame.
    Filling { size: usize },
    /// The buffer is full. It holds the whole frame, or has to grow.
    Growing { size: usize, buffer: Buffer },
}

impl FrameAssembler {
    pub fn new(frame_bytes_max: usize, share_bytes: usize, large_bytes_max: usize) -> FrameAssembler {
        FrameAssembler {
            frame_bytes_max,
            share_bytes,
            large_bytes_max,
            is_large: false,
            others_wait: false,
            received: VecDeque::new(),
            is_copied: false,
            is_privileged: false,
            size_field: [0; SIZE_BYTES],
            size_field_len: 0,
            state: State::Size,
            usual: 0,
        }
    }

    /// Whether no byte of the next frame has arrived.
    pub fn is_at_boundary(&self) -> bool {
        matches!(self.state, State::Size) && self.size_field_len == 0 && self.received.is_empty()
    }

    #[inline]
    pub fn push(&mut self, bytes: BufferRef) {
        assert!(!matches!(self.state, State::Filling { .. }), "the network fills the buffer first");
        if !bytes.is_empty() {
            self.is_copied = false;
            self.received.push_back(bytes);
        }
    }

    /// Whether `take_received` gives all bytes of the current frame: the network fills no buffer for it.
    pub fn may_move(&self) -> bool {
        matches!(self.state, State::Size | State::Body { .. })
    }

    /// Takes out all received bytes, for another core.
    pub fn take_received(&mut self) -> Vec<BufferRef> {
        let size_field = match self.state {
            State::Size => self.size_field[..self.size_field_len].to_vec(),
            State::Body { size } => (size as i32).to_be_bytes().to_vec(),
            State::Filling { .. } | State::Growing { .. } => panic!("a half received frame stays on its core"),
        };
        (self.state, self.size_field_len) = (State::Size, 0);
        let first = Some(BufferRef::from_vec(size_field)).filter(|bytes| !bytes.is_empty());
        first.into_iter().chain(self.received.drain(..)).collect()
    }

    fn waiting_bytes(&self) -> usize {
        self.received.iter().map(|piece| piece.len()).sum()
    }

    /// Copies the received bytes out of the receive memory, because the connection is not read for now. Returns their
    /// number.
    pub fn leave_receive_memory(&mut self) -> usize {
        let total = self.waiting_bytes();
        if total > 0 && !self.is_copied {
            let mut copy = Vec::with_capacity(total);
            self.received.iter().for_each(|piece| copy.extend_from_slice(piece));
            self.received = VecDeque::from([BufferRef::from_vec(copy)]);
        }
        self.is_copied = true;
        total
    }

    /// Lets the frame have the buffer outside the receive memory in the next `next_step`. If several frames each held a
    /// part of the receive memory and waited for more, none of them could ever go on.
    pub fn set_privileged(&mut self) {
        self.is_privileged = true;
    }

    pub fn set_others_wait(&mut self, others_wait: bool) {
        self.others_wait = others_wait;
    }

    /// Which memory the current frame has or needs.
    pub fn memory(&self) -> FrameMemory {
        match self.state {
            State::Size => FrameMemory::Shared,
            State::Body { size } | State::Filling { size } | State::Growing { size, .. } if self.is_large => {
                FrameMemory::Large { size }
            }
            State::Body { size } if size > self.share_bytes => FrameMemory::AwaitsOversized,
            State::Filling { size } | State::Growing { size, .. } if size > self.share_bytes => {
                FrameMemory::Oversized { size }
            }
            State::Body { .. } | State::Filling { .. } | State::Growing { .. } => FrameMemory::Shared,
        }
    }

    /// The network has filled the buffer.
    pub fn on_filled(&mut self, buffer: Buffer) {
        let State::Filling { size } = self.state else { panic!("the network had no buffer to fill") };
        self.state = State::Growing { size, buffer };
    }

    #[inline]
    pub fn next_step(&mut self, arena: &Arena) -> Result<ReceiveStep, EndReason> {
        let result = self.cut(arena);
        self.is_privileged = false;
        result
    }

    fn cut(&mut self, arena: &Arena) -> Result<ReceiveStep, EndReason> {
        loop {
            match std::mem::replace(&mut self.state, State::Size) {
                State::Size => match self.take_size()? {
                    Some(size) => self.state = State::Body { size },
                    None => return Ok(ReceiveStep::Incomplete),
                },
                State::Body { size } => {
                    if let Some(step) = self.take_body(arena, size) {
                        return Ok(step);
                    }
                }
                State::Growing { size, buffer } if buffer.len() >= size => {
                    assert_eq!(buffer.len(), size, "the buffer is no larger than the frame");
                    self.usual = size.min(USUAL_BYTES_MAX);
                    return Ok(ReceiveStep::Frame(buffer.freeze()));
                }
                State::Growing { size, buffer } => {
                    if let Some(step) = self.grow(arena, size, buffer) {
                        return Ok(step);
                    }
                }
                State::Filling { size } => {
                    self.state = State::Filling { size };
                    return Ok(ReceiveStep::Incomplete);
                }
            }
        }
    }

    fn take_size(&mut self) -> Result<Option<usize>, EndReason> {
        while self.size_field_len < SIZE_BYTES {
            let Some(piece) = self.received.front_mut() else { return Ok(None) };
            let count = piece.len().min(SIZE_BYTES - self.size_field_len);
            self.size_field[self.size_field_len..self.size_field_len + count].copy_from_slice(&piece[..count]);
            self.size_field_len += count;
            advance(&mut self.received, count);
        }
        let size = i32::from_be_bytes(self.size_field);
        self.size_field_len = 0;
        self.is_large = false;
        match usize::try_from(size) {
            Ok(bytes) if bytes > 0 && bytes <= self.frame_bytes_max => Ok(Some(bytes)),
            _ => Err(EndReason::InvalidRequestSize { size, max: self.frame_bytes_max }),
        }
    }

    fn take_body(&mut self, arena: &Arena, size: usize) -> Option<ReceiveStep> {
        if size > WHOLE_REQUEST_BYTES_MAX {
            let Some(api) = self.peek_api() else {
                self.state = State::Body { size };
                return Some(ReceiveStep::Incomplete);
            };
            self.is_large = ApiKey::from_code(api).is_some_and(route::may_go_up);
        }
        // A large request may wait for long, so it is copied out of the receive memory even if all of it has arrived.
        if let Some(first) = self.received.front_mut().filter(|first| !self.is_large && first.len() >= size) {
            let rest = first.len() - size;
            let frame = if rest == 0 { self.received.pop_front() } else { Some(first.split_to(size)) };
            return frame.map(ReceiveStep::Frame);
        }
        let have = self.waiting_bytes();
        // Outside the receive memory, the whole buffer is mapped at once. The system provides its pages as they fill.
        let is_outside = self.is_large || size > self.share_bytes;
        let is_usual = size <= self.usual + self.usual / 4 && arena.free_bytes() > arena.capacity() / 2;
        let wanted = if is_outside || is_usual { size } else { size.min(PARTIAL_FRAME_BYTES_FIRST.max(have * 2)) };
        let Some(mut buffer) = self.allocate(arena, size, wanted) else {
            self.state = State::Body { size };
            return Some(if self.is_large { ReceiveStep::NoMemoryForLarge } else { ReceiveStep::NoMemory });
        };
        let filled = fill(&mut self.received, &mut buffer, 0);
        self.receive_into(size, buffer, filled)
    }

    fn grow(&mut self, arena: &Arena, size: usize, old: Buffer) -> Option<ReceiveStep> {
        let wanted = size.min(old.len() * GROWTH);
        let Some(mut buffer) = self.allocate(arena, size, wanted) else {
            self.state = State::Growing { size, buffer: old };
            return Some(ReceiveStep::NoMemory);
        };
        buffer[..old.len()].copy_from_slice(&old);
        let filled = fill(&mut self.received, &mut buffer, old.len());
        self.receive_into(size, buffer, filled)
    }

    /// `None` if the received bytes already fill the buffer, so that it has to grow first.
    fn receive_into(&mut self, size: usize, buffer: Buffer, filled: usize) -> Option<ReceiveStep> {
        if filled == buffer.len() {
            self.state = State::Growing { size, buffer };
            return None;
        }
        self.state = State::Filling { size };
        Some(ReceiveStep::FillBuffer { buffer, filled, size })
    }

    /// The API key is in the first two bytes of a frame.
    fn peek_api(&self) -> Option<i16> {
        let mut bytes = self.received.iter().flat_map(|piece| piece.iter().copied());
        Some(i16::from_be_bytes([bytes.next()?, bytes.next()?]))
    }

    /// A buffer for the first `wanted` bytes of the frame, or for all of it.
    fn allocate(&self, arena: &Arena, size: usize, wanted: usize) -> Option<Buffer> {
        if self.is_large {
            let room = if self.others_wait { None } else { arena.allocate_beside(size, self.large_bytes_max) };
            return room.map(|mut buffer| {
                buffer.truncate(size);
                buffer
            });
        }
        let own = if size > self.share_bytes { arena.allocate_oversized(wanted) } else { arena.try_allocate(wanted) };
        if let Some(mut buffer) = own {
            buffer.truncate(wanted);
            return Some(buffer);
        }
        let mut buffer = self.is_privileged.then(|| arena.allocate_oversized(size)).flatten()?;
        buffer.truncate(size);
        Some(buffer)
    }
}

/// Removes `count` bytes from the front.
#[inline]
fn advance(received: &mut VecDeque<BufferRef>, count: usize) {
    let front = received.front_mut().expect("that many bytes were received");
    if front.len() == count {
        received.pop_front();
    } else {
        front.skip(count);
    }
}

/// Moves bytes from `received` into `buffer`, from position `filled` on. Returns how many bytes of the buffer are
/// filled.
fn fill(received: &mut VecDeque<BufferRef>, buffer: &mut Buffer, mut filled: usize) -> usize {
    while filled < buffer.len() {
        let Some(front) = received.front() else { break };
        let count = front.len().min(buffer.len() - filled);
        buffer[filled..filled + count].copy_from_slice(&front[..count]);
        filled += count;
        advance(received, count);
    }
    filled
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::{CoreId, Random};

    fn arena() -> Arena {
        Arena::heap(CoreId(0), 64 << 20)
    }

    /// Feeds a stream in random pieces the way the network does, and returns the frames.
    fn feed(stream: &[u8], random: &mut Random, arena: &Arena) -> Vec<Vec<u8>> {
        let mut assembler = FrameAssembler::new(1 << 20, 256 << 10, 8 << 20);
        let mut frames = Vec::new();
        let mut target: Option<(Buffer, usize)> = None;
        let mut at = 0;
        while at < stream.len() {
            let count = (1 + random.below(40_000) as usize).min(stream.len() - at);
            if let Some((mut buffer, filled)) = target.take() {
                let count = count.min(buffer.len() - filled);
                buffer[filled..filled + count].copy_from_slice(&stream[at..at + count]);
                at += count;
                if filled + count < buffer.len() {
                    target = Some((buffer, filled + count));
                    continue;
                }
                assembler.on_filled(buffer);
            } else {
                assembler.push(BufferRef::from_vec(stream[at..at + count].to_vec()));
                at += count;
            }
            loop {
                match assembler.next_step(arena).unwrap() {
                    ReceiveStep::Frame(frame) => frames.push(frame.to_vec()),
                    ReceiveStep::FillBuffer { buffer, filled, .. } => {
                        target = Some((buffer, filled));
                        break;
                    }
                    ReceiveStep::NoMemory | ReceiveStep::NoMemoryForLarge => continue,
                    ReceiveStep::Incomplete => break,
                }
            }
        }
        assert!(assembler.is_at_boundary());
        frames
    }

    #[test]
    fn frames_are_received_whole_however_the_stream_is_cut() {
        let arena = arena();
        for seed in 0..60 {
            let mut random = Random::from_seed(seed);
            let mut stream = Vec::new();
            let mut expected = Vec::new();
            for _ in 0..20 {
                let len = if random.chance(1, 5) { random.below(700_000) } else { random.below(300) } as usize + 1;
                let mut frame = vec![0; len];
                random.fill(&mut frame);
                stream.extend_from_slice(&(len as i32).to_be_bytes());
                stream.extend_from_slice(&frame);
                expected.push(frame);
            }
            assert!(feed(&stream, &mut random, &arena) == expected, "seed {seed}");
        }
        assert_eq!(arena.used_bytes(), 0, "all memory is free again");
    }

    #[test]
    fn an_invalid_size_is_refused_before_memory_is_allocated() {
        let arena = arena();
        for size in [-1, 0, i32::MIN, i32::MAX, (1 << 20) + 1, i32::from_be_bytes(*b"GET ")] {
            let mut assembler = FrameAssembler::new(1 << 20, 256 << 10, 8 << 20);
            assembler.push(BufferRef::from_vec(size.to_be_bytes().to_vec()));
            assert_eq!(assembler.next_step(&arena).unwrap_err(), EndReason::InvalidRequestSize { size, max: 1 << 20 });
            assert_eq!(arena.used_bytes(), 0);
        }
    }

    #[test]
    fn a_client_that_announces_much_and_sends_little_gets_a_small_buffer() {
        let arena = arena();
        let mut assembler = FrameAssembler::new(1 << 20, 2 << 20, 8 << 20);
        assembler.push(BufferRef::from_vec((1i32 << 20).to_be_bytes().to_vec()));
        assembler.push(BufferRef::from_vec(vec![1; 10]));
        let ReceiveStep::FillBuffer { buffer, filled, .. } = assembler.next_step(&arena).unwrap() else {
            panic!("a buffer to fill")
        };
        assert_eq!((buffer.len(), filled), (PARTIAL_FRAME_BYTES_FIRST, 10));
    }

    #[test]
    fn a_frame_like_the_one_before_gets_its_whole_buffer_at_once() {
        let (arena, size) = (arena(), 65_000);
        let mut assembler = FrameAssembler::new(1 << 20, 2 << 20, 8 << 20);
        let mut first_buffer = |size: usize| {
            // Its size, and the API key of Produce.
            assembler.push(BufferRef::from_vec([&(size as i32).to_be_bytes()[..], &[0, 0]].concat()));
            let mut first = 0;
            loop {
                match assembler.next_step(&arena).unwrap() {
                    ReceiveStep::FillBuffer { buffer, .. } => {
                        first = if first == 0 { buffer.len() } else { first };
                        assembler.on_filled(buffer);
                    }
                    ReceiveStep::Frame(frame) => return (frame.len(), first),
                    step => panic!("{step:?}"),
                }
            }
        };
        assert_eq!(first_buffer(size), (size, PARTIAL_FRAME_BYTES_FIRST));
        assert_eq!(first_buffer(size + 100), (size + 100, size + 100));
        assert_eq!(first_buffer(3 * size), (3 * size, PARTIAL_FRAME_BYTES_FIRST));
    }

    #[test]
    fn without_memory_the_frame_waits_and_no_byte_is_lost() {
        let arena = Arena::heap(CoreId(0), 32 << 10);
        let hog = arena.try_allocate(32 << 10).unwrap();
        let mut assembler = FrameAssembler::new(1 << 20, 1 << 20, 8 << 20);
        let mut stream = 20_000i32.to_be_bytes().to_vec();
        stream.extend_from_slice(&[7; 100]);
        assembler.push(BufferRef::from_vec(stream));
        assert!(matches!(assembler.next_step(&arena).unwrap(), ReceiveStep::NoMemory));
        drop(hog);
        assert!(matches!(assembler.next_step(&arena).unwrap(), ReceiveStep::FillBuffer { filled: 100, .. }));
    }
}
