//! The receiving half of a connection: reassembly, the receive window, SACK blocks, and when to acknowledge.

use crate::receive_buffer::{BurstPiece, PageBudget, ReceiveBuffer};
use base::Monotonic;
use packet::Burst;
use std::ops::Range;
use std::time::Duration;

/// An acknowledgment waits this long for a response that can carry it. Most responses come within a millisecond. A
/// longer wait would only hold up clients that use Nagle's algorithm.
const ACK_DELAY: Duration = Duration::from_millis(5);
/// Ranges after a hole that a connection keeps. Segments that would begin another one are dropped.
const RANGES_MAX: usize = 128;
/// The window, in segments, of a connection without unread bytes when the budget is used up. Its payload needs no
/// memory here if its owner reads it in the same turn.
const SEGMENTS_WITHOUT_BUDGET: u64 = 4;
/// Duplicate acknowledgments that one burst can cause if the peer has no SACK. With SACK, one says it all.
const DUPLICATE_ACKS_MAX: u8 = 8;

#[derive(Debug)]
pub(crate) struct Receiver {
    buffer: ReceiveBuffer,
    /// Bytes of the largest window.
    capacity: u64,
    /// Payload bytes of the longest segment that the peer can send.
    mss: u64,
    /// A header has the window without so many low bits.
    scale: u8,
    has_sack: bool,
    delays_acks: bool,
    /// The payload is the responses of another broker. Its owner reads them in the turn in which they arrive, so the window
    /// does not depend on the pages that clients leave.
    takes_responses: bool,
    /// All bytes before this position have arrived.
    next: u64,
    /// What has arrived after a hole. The range that has changed last comes first (RFC 2018, section 4).
    ranges: Vec<Range<u64>>,
    /// Positions that have arrived twice, for the next acknowledgment (RFC 2883).
    received_twice: Option<Range<u64>>,
    /// The position of the peer's FIN, which may lie after a hole.
    fin_at: Option<u64>,
    /// The receiver takes payload up to this position, which never moves back. The advertised window can still drop to
    /// zero (`is_starved`).
    window_end: u64,
    /// Payload was dropped for lack of memory. The window is zero until the owner reads.
    is_starved: bool,
    /// The owner has read since the last burst ended.
    is_being_read: bool,
    /// The acknowledgment and the window's right edge that the peer was told last.
    told: Range<u64>,
    /// Acknowledgments that must not wait, and the time of one that may.
    acks_due: u8,
    ack_at: Option<Monotonic>,
}

impl Receiver {
    /// `window` is the one that the handshake has offered.
    pub(crate) fn new(capacity: u64, window: u64, mss: u64, scale: u8, has_sack: bool) -> Receiver {
        Receiver {
            buffer: ReceiveBuffer::default(),
            capacity,
            mss,
            scale,
            has_sack,
            delays_acks: true,
            takes_responses: false,
            next: 0,
            ranges: Vec::new(),
            received_twice: None,
            fin_at: None,
            window_end: window,
            is_starved: false,
            is_being_read: false,
            told: 0..window,
            acks_due: 0,
            ack_at: None,
        }
    }

    /// Another broker takes an acknowledgment that is a millisecond late for a loss.
    pub(crate) fn stop_delaying_acks(&mut self) {
        self.delays_acks = false;
    }

    /// Sets the window for another broker's responses. What the peer was promised stays. Below two segments, a window
    /// could stay too small for a whole one.
    pub(crate) fn set_response_window(&mut self, bytes: u64) {
        self.takes_responses = true;
        self.capacity = bytes.max(2 * self.mss + (1 << self.scale)).min(u64::from(u16::MAX) << self.scale);
    }

    /// The peer's FIN and all bytes before it have arrived.
    pub(crate) fn is_finished(&self) -> bool {
        self.fin_at == Some(self.next)
    }

    /// RCV.NXT, which counts the FIN.
    pub(crate) fn expected(&self) -> u64 {
        self.next + u64::from(self.is_finished())
    }

    /// From the last acknowledgment that was sent to the right edge of the window. A segment has to touch this range.
    pub(crate) fn acceptable(&self) -> Range<u64> {
        self.told.start..self.window_end.max(self.expected())
    }

    pub(crate) fn unread(&self) -> u64 {
        self.next - self.buffer.start()
    }

    /// The window has shrunk to zero for lack of memory, until the owner tries to read.
    pub(crate) fn is_starved(&self) -> bool {
        self.is_starved
    }

    /// The window that the peer was told last.
    pub(crate) fn advertised_window(&self) -> u64 {
        self.told.end.saturating_sub(self.next)
    }

    pub(crate) fn refers_to_burst(&self) -> bool {
        self.buffer.refers_to_burst()
    }

    /// Takes the payload of an acceptable segment, which lies in `frame`. Returns false if there was no memory for it.
    pub(crate) fn on_payload(&mut self, now: Monotonic, piece: BurstPiece, frame: &[u8], budget: &PageBudget) -> bool {
        let BurstPiece { position, mut bytes, .. } = piece;
        let (len, limit) = (bytes.len() as u64, self.fin_at.unwrap_or(self.window_end));
        let (start, end) = (position.max(self.next), (position + len).min(limit));
        if position < self.next {
            self.on_duplicate(position..position + len);
        }
        if end < position + len {
            self.ack_now();
        }
        if start >= end {
            return true;
        }
        bytes = bytes.start + (start - position) as usize..bytes.start + (end - position) as usize;
        if start > self.next {
            return self.on_out_of_order(start, &frame[bytes], budget);
        }
        // RFC 5681, section 4.2: at once for every second segment, and for one that fills a hole.
        if self.ack_at.is_some() || end - self.told.start > self.mss || !self.ranges.is_empty() || !self.delays_acks {
            self.ack_now();
        }
        self.ack_at.get_or_insert(now + ACK_DELAY);
        self.buffer.refer_to(BurstPiece { position: start, frame: piece.frame, bytes });
        self.next = if self.ranges.is_empty() { end } else { self.take_touching(start..end).end };
        true
    }

    /// Whether the payload of this frame was taken in order up to `end`, and nothing has arrived beyond it.
    pub(crate) fn ends_with(&self, frame: usize, end: u64) -> bool {
        self.buffer.last_frame() == Some(frame) && self.next == end && self.ranges.is_empty() && self.fin_at.is_none()
    }

    /// As `on_payload`, for bytes that continue a frame for which `ends_with` held. Returns their position, or None and
    /// takes nothing if they exceed the window.
    #[inline]
    pub(crate) fn join(&mut self, frame: usize, bytes: Range<usize>) -> Option<u64> {
        debug_assert!(self.ranges.is_empty() && self.fin_at.is_none());
        debug_assert!(self.ack_at.is_some(), "the first segment of the run is not acknowledged yet");
        let position = self.next;
        let end = position + bytes.len() as u64;
        if end > self.window_end {
            return None;
        }
        self.buffer.refer_to(BurstPiece { position, frame, bytes });
        self.next = end;
        self.ack_now();
        Some(position)
    }

    /// These positions begin before `next`.
    pub(crate) fn on_duplicate(&mut self, positions: Range<u64>) {
        self.received_twice = self.has_sack.then_some(positions.start..positions.end.min(self.expected()));
        self.ack_now();
    }

    fn on_out_of_order(&mut self, start: u64, bytes: &[u8], budget: &PageBudget) -> bool {
        self.acks_due = if self.has_sack { 1 } else { DUPLICATE_ACKS_MAX.min(self.acks_due + 1) };
        let end = start + bytes.len() as u64;
        let touches = |range: &Range<u64>| range.start <= end && start <= range.end;
        if self.ranges.len() >= RANGES_MAX && !self.ranges.iter().any(touches) {
            return false;
        }
        let stored = self.buffer.store(start, bytes, budget, self.takes_responses);
        if stored > 0 {
            let joined = self.take_touching(start..start + stored as u64);
            self.ranges.insert(0, joined);
        }
        stored == bytes.len()
    }

    /// Removes the ranges that overlap or touch the new one, and returns the union.
    fn take_touching(&mut self, new: Range<u64>) -> Range<u64> {
        let mut union = new.clone();
        for range in self.ranges.extract_if(.., |range| range.start <= new.end && new.start <= range.end) {
            let twice = range.start.max(new.start)..range.end.min(new.end);
            if self.has_sack && !twice.is_empty() {
                self.received_twice.get_or_insert(twice);
            }
            union = union.start.min(range.start)..union.end.max(range.end);
        }
        union
    }

    /// A FIN counts if it lies in the window or at its edge, and no payload has arrived beyond it.
    pub(crate) fn on_fin(&mut self, position: u64) {
        let highest = self.ranges.iter().fold(self.next, |highest, range| highest.max(range.end));
        if (highest..=self.window_end).contains(&position) {
            self.fin_at.get_or_insert(position);
        }
        self.ack_now();
    }

    /// Copies unread bytes to `into`, and returns how many.
    pub(crate) fn read(&mut self, burst: &(impl Burst + ?Sized), into: &mut [u8]) -> usize {
        let count = into.len().min(self.unread() as usize);
        self.buffer.read(burst, &mut into[..count]);
        if self.ranges.is_empty() {
            self.buffer.truncate(self.next);
        }
        (self.is_starved, self.is_being_read) = (false, true);
        count
    }

    /// Keeps what is unread in the burst. Returns false if there was no memory for it. Then the receiver forgets all
    /// that follows, which it has not acknowledged yet, and closes its window.
    pub(crate) fn leave_burst(&mut self, burst: &(impl Burst + ?Sized), budget: &PageBudget) -> bool {
        let is_being_read = std::mem::take(&mut self.is_being_read);
        let Some(lost_from) = self.buffer.leave_burst(burst, budget, is_being_read) else { return true };
        (self.next, self.fin_at, self.received_twice, self.is_starved) = (lost_from, None, None, true);
        self.ranges.clear();
        self.buffer.truncate(lost_from);
        self.ack_now();
        false
    }

    /// Drops all payload, because nobody will read it.
    pub(crate) fn discard(&mut self) {
        self.ranges = Vec::new();
        self.buffer.skip_to(self.next);
    }

    pub(crate) fn ack_now(&mut self) {
        self.acks_due = self.acks_due.max(1);
    }

    /// Moves the window's right edge as far as the buffer and the budget allow. Asks for an acknowledgment if the
    /// peer's window at least doubles by that.
    #[inline]
    pub(crate) fn advance_window(&mut self, budget: &PageBudget) {
        let unread = self.unread();
        let least = match unread {
            0 if self.takes_responses => self.capacity,
            0 => (SEGMENTS_WITHOUT_BUDGET * self.mss).max(self.mss + (1 << self.scale)),
            _ => 0,
        };
        let end = self.next + self.capacity.saturating_sub(unread).min(least.max(budget.free() as u64));
        // Avoidance of the silly window syndrome (RFC 9293, section 3.8.6.2.2).
        let step = self.mss.min(self.capacity / 2);
        if end >= self.window_end + step {
            self.window_end = end;
        }
        let (known, open) = (self.advertised_window(), self.window_to_advertise());
        // A peer that has sent nothing can begin with the window of the handshake.
        let is_needed = (self.next > 0 || known == 0) && !self.is_finished();
        if open >= 2 * known && open >= known + step && is_needed {
            self.ack_now();
        }
    }

    /// The window to tell the peer, rounded down as the peer will see it.
    pub(crate) fn window_to_advertise(&self) -> u64 {
        if self.is_starved { 0 } else { self.window_end.saturating_sub(self.next) >> self.scale << self.scale }
    }

    /// The blocks for the next acknowledgment.
    pub(crate) fn sack_blocks(&self) -> impl Iterator<Item = Range<u64>> {
        // A FIN after a hole is reported too, or the peer would send it again.
        let with_fin = |range: &Range<u64>| range.start..range.end + u64::from(self.fin_at == Some(range.end));
        self.received_twice.clone().into_iter().chain(self.ranges.iter().filter(|_| self.has_sack).map(with_fin))
    }

    pub(crate) fn is_ack_due(&self) -> bool {
        self.acks_due > 0
    }

    /// A segment has told the peer `expected` and `window_to_advertise`. Only one without payload has SACK blocks, and
    /// counts as a duplicate acknowledgment.
    pub(crate) fn on_ack_sent(&mut self, has_payload: bool) {
        (self.told, self.ack_at) = (self.expected()..self.next + self.window_to_advertise(), None);
        if !has_payload {
            (self.acks_due, self.received_twice) = (self.acks_due.saturating_sub(1), None);
        }
        if self.ranges.is_empty() && self.received_twice.is_none() {
            self.acks_due = 0;
        }
    }

    pub(crate) fn deadline(&self) -> Option<Monotonic> {
        self.ack_at
    }

    pub(crate) fn on_time(&mut self, now: Monotonic) {
        if self.ack_at.take_if(|at| *at <= now).is_some() {
            self.ack_now();
        }
        self.buffer.shrink();
    }
}
