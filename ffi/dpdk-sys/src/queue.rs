//! A queue pair of an Ethernet device, and the references to payload that its card may still read.

use crate::bindings::{PD_BURST, PD_COPY, PD_EXTERNAL_MAX, PD_JOINED_MAX, pd_offload, pd_part, pd_queue, pd_received};
use crate::error::{DpdkError, check};
use crate::memory::CardMemory;
use arena::BufferRef;
use packet::{Burst, OutgoingFrame, PayloadPiece, ReceivedFrame};
use std::ptr::{NonNull, null};

/// Bytes of the longest frame that a card with large receive offload delivers.
pub const JOINED_FRAME_MAX: usize = PD_JOINED_MAX as usize;

/// The pieces of a frame's payload that the card reads in place. DPDK calls them external buffers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ExternalPieces(u32);

const _: () = assert!(OutgoingFrame::PIECES_MAX <= u32::BITS as usize);

impl ExternalPieces {
    /// Asks for each shared piece of the frame, in order.
    #[inline]
    pub fn select(frame: &OutgoingFrame<'_>, mut is_external: impl FnMut(&[u8]) -> bool) -> ExternalPieces {
        let mut bits = 0;
        for (index, piece) in frame.payload.iter().enumerate() {
            bits |= u32::from(matches!(piece, PayloadPiece::Shared(..)) && is_external(piece.bytes())) << index;
        }
        ExternalPieces(bits)
    }

    /// How many buffers the frame takes, if a buffer holds `buffer_bytes` copied bytes.
    #[inline]
    pub fn buffers(self, frame: &OutgoingFrame<'_>, buffer_bytes: usize) -> usize {
        let (mut buffers, mut copied) = (0, frame.headers.len());
        for (index, piece) in frame.payload.iter().enumerate() {
            if self.has(index) {
                buffers += std::mem::take(&mut copied).div_ceil(buffer_bytes) + 1;
            } else {
                copied += piece.bytes().len();
            }
        }
        buffers + copied.div_ceil(buffer_bytes)
    }

    fn has(self, index: usize) -> bool {
        self.0 >> index & 1 == 1
    }
}

/// A queue pair that no thread uses yet.
#[derive(Debug)]
pub struct IdleQueue {
    raw: NonNull<pd_queue>,
    buffer_bytes: u16,
}

// SAFETY: this is the only pointer to the queue, and nothing in the queue belongs to a thread yet.
unsafe impl Send for IdleQueue {}

impl IdleQueue {
    pub(crate) fn new(raw: NonNull<pd_queue>, buffer_bytes: u16) -> IdleQueue {
        IdleQueue { raw, buffer_bytes }
    }

    /// Gives the queue to the calling thread, and registers that with the EAL. A pool has no cache for other threads.
    pub fn attach(self) -> Result<EthernetQueue, DpdkError> {
        // SAFETY: the EAL has started, because there is a queue.
        check(unsafe { call!(pd_register_thread()) }, "register the thread of a core")?;
        Ok(self.lend())
    }

    /// Gives the queue to the calling thread, and does not register that. So no buffer stays behind in the thread's
    /// cache after `EthernetQueue::give_back`.
    pub fn lend(self) -> EthernetQueue {
        // SAFETY: this is the only pointer to the queue.
        unsafe { call!(pd_attach(self.raw.as_ptr())) };
        EthernetQueue {
            raw: self.raw,
            buffer_bytes: self.buffer_bytes.into(),
            received: [pd_received { bytes: null(), len: 0, is_checked: false }; PD_BURST as usize],
            count: 0,
            parts: Vec::with_capacity(1 + OutgoingFrame::PIECES_MAX),
            held: vec![None; PD_EXTERNAL_MAX as usize],
            free_tokens: (0..PD_EXTERNAL_MAX as u16).collect(),
            held_bytes: 0,
            external_bytes: 0,
        }
    }
}

/// Not `Send`: the references to payload belong to one core.
pub struct EthernetQueue {
    raw: NonNull<pd_queue>,
    buffer_bytes: usize,
    /// The first `count` are the burst.
    received: [pd_received; PD_BURST as usize],
    count: usize,
    /// The frame that is being staged.
    parts: Vec<pd_part>,
    /// The external pieces, by token.
    held: Vec<Option<BufferRef>>,
    free_tokens: Vec<u16>,
    held_bytes: usize,
    external_bytes: u64,
}

impl EthernetQueue {
    /// Lets another thread have the queue. The card must hold no external piece.
    pub fn give_back(mut self) -> IdleQueue {
        assert_eq!(self.held_bytes, 0, "the references to payload belong to this thread");
        self.release();
        IdleQueue::new(self.raw, self.buffer_bytes as u16)
    }

    /// Takes a burst of at most `budget` frames. The last one must have been released.
    pub fn receive(&mut self, budget: usize) -> usize {
        assert_eq!(self.count, 0, "the last burst was released");
        let count = budget.min(self.received.len()) as u16;
        // SAFETY: this thread owns the queue, and the array has room for `count` frames.
        self.count = unsafe { call!(pd_receive(self.raw.as_ptr(), self.received.as_mut_ptr(), count)) }.into();
        self.count
    }

    pub fn release(&mut self) {
        self.count = 0;
        // SAFETY: this thread owns the queue, and the exclusive borrow proves that nobody refers to a frame.
        unsafe { call!(pd_release(self.raw.as_ptr())) }
    }

    /// Adds a frame to the next burst. Returns false, and takes nothing, if there is no room. `memory` contains the
    /// external pieces.
    pub fn stage(&mut self, frame: &OutgoingFrame<'_>, mut external: ExternalPieces, memory: &CardMemory) -> bool {
        if external.0.count_ones() as usize > self.free_tokens.len() {
            external = ExternalPieces::default();
        }
        let part = |bytes: &[u8], token: Option<u16>| pd_part {
            bytes: bytes.as_ptr(),
            dma_address: token.map_or(0, |_| memory.dma_address(bytes)),
            len: bytes.len().try_into().expect("a part fits an IP packet"),
            token: token.unwrap_or(PD_COPY as u16),
        };
        assert!(!frame.headers.is_empty() && frame.payload.len() <= OutgoingFrame::PIECES_MAX);
        self.parts.clear();
        self.parts.push(part(frame.headers, None));
        let mut tokens = self.free_tokens.iter().rev();
        for (index, piece) in frame.payload.iter().enumerate() {
            assert!(!external.has(index) || matches!(piece, PayloadPiece::Shared(..)), "only a shared piece is kept");
            let token = if external.has(index) { tokens.next().copied() } else { None };
            self.parts.push(part(piece.bytes(), token));
        }
        let offload = frame.offload.map(|offload| {
            assert!(offload.ip_at < offload.tcp_at && usize::from(offload.tcp_at) < frame.headers.len());
            let segment_size = offload.segment_size.unwrap_or(0);
            pd_offload { ip_at: offload.ip_at, tcp_at: offload.tcp_at, is_ipv6: offload.is_ipv6, segment_size }
        });
        let (parts, count) = (self.parts.as_ptr(), self.parts.len() as u16);
        let buffers = external.buffers(frame, self.buffer_bytes) as u16;
        let offload = offload.as_ref().map_or(null(), std::ptr::from_ref);
        // SAFETY: this thread owns the queue, and `buffers` is counted as the header says. The tokens are unused. The
        // function copies the other parts at once, and `hold` keeps the external ones until their tokens return.
        let is_staged = unsafe { call!(pd_stage(self.raw.as_ptr(), parts, count, buffers, offload)) };
        if is_staged && external.0 != 0 {
            self.hold(frame, external);
        }
        is_staged
    }

    fn hold(&mut self, frame: &OutgoingFrame<'_>, external: ExternalPieces) {
        for (_, piece) in frame.payload.iter().enumerate().filter(|(index, _)| external.has(*index)) {
            let (PayloadPiece::Shared(buffer, range), Some(token)) = (piece, self.free_tokens.pop()) else {
                unreachable!("`stage` has checked the pieces and the tokens");
            };
            self.held[usize::from(token)] = Some(buffer.slice(range.clone()));
            self.held_bytes += range.len();
            self.external_bytes += range.len() as u64;
        }
    }

    /// Gives the staged frames to the driver, and drops the pieces that it has freed. Returns the number of frames for
    /// which it has no room yet.
    pub fn transmit(&mut self) -> usize {
        // SAFETY: this thread owns the queue.
        let waiting = unsafe { call!(pd_transmit(self.raw.as_ptr())) };
        self.drop_finished();
        waiting.into()
    }

    /// Asks the driver to free the frames that the card has sent, and drops their pieces. Not each driver can do so.
    pub fn clean(&mut self) {
        // SAFETY: this thread owns the queue.
        unsafe { call!(pd_clean(self.raw.as_ptr())) };
        self.drop_finished();
    }

    fn drop_finished(&mut self) {
        let mut tokens = null();
        // SAFETY: this thread owns the queue.
        let count = unsafe { call!(pd_take_finished(self.raw.as_ptr(), &mut tokens)) };
        // SAFETY: the queue has that many tokens there, and changes them only in a later call.
        for token in unsafe { std::slice::from_raw_parts(tokens, count.into()) } {
            self.held_bytes -= self.held[usize::from(*token)].take().expect("the driver frees a piece once").len();
            self.free_tokens.push(*token);
        }
    }

    /// Bytes of the external pieces that the driver has not freed yet.
    pub fn held_bytes(&self) -> usize {
        self.held_bytes
    }

    /// Bytes of all external pieces so far.
    pub fn external_bytes(&self) -> u64 {
        self.external_bytes
    }

    /// Staged frames that the driver has taken.
    pub fn taken(&self) -> u64 {
        // SAFETY: this thread owns the queue.
        unsafe { call!(pd_taken(self.raw.as_ptr())) }
    }

    /// Staged frames that the driver has refused for good.
    pub fn refused(&self) -> u64 {
        // SAFETY: this thread owns the queue.
        unsafe { call!(pd_refused(self.raw.as_ptr())) }
    }
}

impl Burst for EthernetQueue {
    fn count(&self) -> usize {
        self.count
    }

    #[inline]
    fn frame(&self, index: usize) -> ReceivedFrame<'_> {
        let pd_received { bytes, len, is_checked } = self.received[..self.count][index];
        // SAFETY: the bytes are valid and do not change until `release`, which needs an exclusive borrow.
        ReceivedFrame { bytes: unsafe { std::slice::from_raw_parts(bytes, len as usize) }, is_checked }
    }
}

impl Drop for EthernetQueue {
    /// The device keeps running, so its card may still read the pieces that the driver has not freed.
    fn drop(&mut self) {
        self.transmit();
        self.clean();
        self.held.drain(..).for_each(std::mem::forget);
    }
}
