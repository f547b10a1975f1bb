//! The sending half of a connection: the peer's window, the next segment, and the probes of a closed window.
//!
//! The sender takes only those bytes from its owner that can leave at once. So bytes that were never sent stay with the
//! owner, who can take them back.

use crate::loss_recovery::{Ack, LossRecovery};
use crate::send_buffer::{Payload, SendBuffer};
use arena::BufferRef;
use base::Monotonic;
use std::ops::Range;

/// The connection ends after so many unanswered retransmissions or probes of the window. That takes about 15 minutes,
/// as in Linux.
const RETRIES_MAX: u8 = 15;
/// The same between brokers, whose timeouts stay short. That takes about a minute.
const BROKER_RETRIES_MAX: u8 = 68;
/// Segments that a connection may have unacknowledged when the budget is used up. So peers that never acknowledge slow
/// the others down, but cannot stop them.
const SEGMENTS_WITHOUT_BUDGET: u64 = 4;
/// Segments that the sender takes before it has sent them. So a peer with a tiny MSS cannot make one turn long.
const UNSENT_SEGMENTS_MAX: u64 = 4096;

/// What a timer of the sender has found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SenderTimer {
    Nothing,
    Timeout,
    /// The connection has to ask for the peer's window (RFC 9293, section 3.8.6.1).
    WindowProbe,
    GaveUp,
}

#[derive(Debug)]
pub(crate) struct Sender {
    buffer: SendBuffer,
    /// Bytes that `buffer` may hold.
    capacity: u64,
    recovery: LossRecovery,
    /// A FIN follows the buffer, and takes one position.
    is_finished: bool,
    /// SND.UNA + SND.WND, and the largest window so far.
    window_end: u64,
    window_max: u64,
    /// The owner has more bytes than it could give.
    is_owner_waiting: bool,
    persist_at: Option<Monotonic>,
    persist_backoff: u8,
    /// The persist timer allows one segment that does not fill a useful part of the window.
    may_send_short: bool,
    retries: u8,
}

impl Sender {
    pub(crate) fn new(recovery: LossRecovery, capacity: u64, window: u64) -> Sender {
        Sender {
            buffer: SendBuffer::default(),
            capacity: capacity.max(SEGMENTS_WITHOUT_BUDGET * recovery.mss()),
            recovery,
            is_finished: false,
            window_end: window,
            window_max: window,
            is_owner_waiting: false,
            persist_at: None,
            persist_backoff: 0,
            may_send_short: false,
            retries: 0,
        }
    }

    pub(crate) fn recovery(&self) -> &LossRecovery {
        &self.recovery
    }

    /// The peer is another broker, which may get so many bytes without an acknowledgment.
    pub(crate) fn set_broker(&mut self, capacity: u64) {
        self.capacity = capacity.max(SEGMENTS_WITHOUT_BUDGET * self.recovery.mss());
        self.recovery.set_broker();
        self.buffer.set_broker();
    }

    pub(crate) fn set_mss(&mut self, mss: u64) {
        self.recovery.set_mss(mss);
    }

    /// SND.UNA to SND.NXT.
    pub(crate) fn outstanding(&self) -> Range<u64> {
        self.recovery.board().outstanding()
    }

    /// The position after the last byte that the sender has taken.
    pub(crate) fn end(&self) -> u64 {
        self.buffer.end()
    }

    /// Whether a retransmission or a probe of the window had to be repeated.
    pub(crate) fn has_unanswered_probe(&self) -> bool {
        self.retries > 1
    }

    /// Bytes of payload that the sender holds.
    pub(crate) fn held(&self) -> u64 {
        self.buffer.len()
    }

    pub(crate) fn window(&self) -> u64 {
        self.window_end.saturating_sub(self.outstanding().start)
    }

    /// The positions that a peer can acknowledge. Anything else is forged or very old (RFC 5961, section 5.2).
    pub(crate) fn acceptable_acks(&self) -> Range<u64> {
        let Range { start, end } = self.outstanding();
        start.saturating_sub(self.window_max)..end + 1
    }

    /// The position for a segment without payload. A peer that has shrunk its window accepts none beyond it.
    pub(crate) fn control_position(&self) -> u64 {
        let Range { start, end } = self.outstanding();
        end.min(self.window_end.max(start))
    }

    pub(crate) fn is_finished(&self) -> bool {
        self.is_finished
    }

    pub(crate) fn is_fin_acknowledged(&self) -> bool {
        self.outstanding().start > self.buffer.end()
    }

    /// Positions that the sender has taken and not sent, because the port was full or they came in this turn.
    fn unsent(&self) -> u64 {
        self.buffer.end() + u64::from(self.is_finished) - self.outstanding().end
    }

    /// How many of `waiting` bytes can leave now. `budget` is what all connections together may still take.
    pub(crate) fn room(&mut self, now: Monotonic, waiting: u64, budget: u64) -> u64 {
        self.recovery.before_new_data(now);
        let (board, held) = (self.recovery.board(), self.buffer.len());
        let allowance = self.recovery.allowance().min(UNSENT_SEGMENTS_MAX * self.recovery.mss());
        let by_network = allowance.saturating_sub(board.lost_bytes() + self.unsent());
        let by_peer = self.window_end.saturating_sub(self.buffer.end());
        let by_budget = budget.max((SEGMENTS_WITHOUT_BUDGET * self.recovery.mss()).saturating_sub(held));
        let by_memory = if board.is_full() { 0 } else { self.capacity.saturating_sub(held).min(by_budget) };
        let room = self.worth_sending(waiting, by_network.min(by_memory), by_peer);
        self.is_owner_waiting = room < waiting;
        room
    }

    /// All bytes if they fit, and otherwise whole segments. A short segment is worth it only if the peer's window is
    /// that small (avoidance of the silly window syndrome, RFC 9293, section 3.8.6.2.1).
    fn worth_sending(&self, wanted: u64, allowance: u64, window: u64) -> u64 {
        let (room, mss) = (allowance.min(window), self.recovery.mss());
        if wanted <= room {
            wanted
        } else if room >= mss {
            room - room % mss
        } else if window <= allowance && (self.may_send_short || window >= self.window_max / 2) {
            window
        } else {
            0
        }
    }

    pub(crate) fn push(&mut self, now: Monotonic, bytes: BufferRef) {
        assert!(!self.is_finished, "nothing is sent after the FIN");
        self.buffer.push(now, bytes);
    }

    pub(crate) fn push_copy(&mut self, bytes: &[u8]) {
        assert!(!self.is_finished, "nothing is sent after the FIN");
        self.buffer.push_copy(bytes);
    }

    pub(crate) fn finish(&mut self) {
        (self.is_finished, self.is_owner_waiting) = (true, false);
    }

    /// Drops all payload, because the connection has ended.
    pub(crate) fn discard(&mut self) {
        self.buffer.acknowledge(u64::MAX);
    }

    /// `window` is the peer's window in bytes, unless an earlier segment has brought a newer one.
    pub(crate) fn on_ack(&mut self, now: Monotonic, mut ack: Ack<'_>, window: Option<u64>) {
        let (before, was_closed) = (self.outstanding(), self.window() == 0);
        if let Some(window) = window {
            ack.is_bare &= window == self.window() && window > 0;
            (self.window_end, self.window_max) = (ack.cumulative + window, self.window_max.max(window));
        }
        // A peer that keeps its window closed is alive as long as it answers (RFC 9293, section 3.8.6.1).
        if ack.cumulative > before.start || before.is_empty() || window == Some(0) {
            self.retries = 0;
        }
        // Most segments of a producer acknowledge nothing.
        if !before.is_empty() || ack.is_bare || ack.received_twice.is_some() {
            self.recovery.on_ack(now, &ack);
            self.buffer.acknowledge(ack.cumulative);
            if was_closed && self.window() > 0 {
                self.recovery.on_window_opened();
            }
        }
    }

    /// Whether the owner waits for room, and may find some now. It then has to ask `room` again.
    pub(crate) fn is_writable(&self) -> bool {
        self.is_owner_waiting && self.window_end > self.buffer.end() && self.recovery.allowance() > 0
    }

    /// Whether `transmit` has something to do.
    pub(crate) fn has_work(&self) -> bool {
        let has_payload = self.unsent() > 0 || self.recovery.board().lost_bytes() > 0 || self.recovery.is_probe_due();
        has_payload || self.is_owner_waiting || self.persist_at.is_some()
    }

    /// Sends lost and new bytes in frames of at most `segments_max` segments. `send` gets the positions, the payload
    /// and whether a FIN follows it, and returns false if the port is full. Returns whether the port took everything,
    /// and the number of segments that were sent again.
    pub(crate) fn transmit(
        &mut self,
        now: Monotonic,
        segments_max: u64,
        mut send: impl FnMut(Range<u64>, &Payload<'_>, bool) -> bool,
    ) -> (bool, u64) {
        let (mss, mut retransmitted) = (self.recovery.mss(), 0);
        self.recovery.begin_round();
        while let Some(Range { start, end }) = self.next_positions() {
            let (mut payload, limit) = (Payload::new(), self.buffer.end().min(start + segments_max * mss));
            let payload_end = self.buffer.gather(start..end.min(limit), &mut payload);
            let has_fin = payload_end == self.buffer.end() && end > payload_end;
            if !send(start..payload_end, &payload, has_fin) {
                return (false, retransmitted);
            }
            drop(payload);
            let end = payload_end + u64::from(has_fin);
            if start < self.outstanding().end {
                retransmitted += (payload_end - start).div_ceil(mss).max(1);
                self.recovery.on_retransmitted(now, start..end);
            } else {
                self.recovery.on_sent(now, end);
                self.may_send_short = false;
            }
        }
        if self.outstanding().is_empty() && (self.is_owner_waiting || self.unsent() > 0) {
            self.persist_at.get_or_insert_with(|| now + self.recovery.round_trip().timeout(self.persist_backoff));
        } else {
            (self.persist_at, self.persist_backoff) = (None, 0);
        }
        (true, retransmitted)
    }

    /// What to send next: lost bytes, new bytes, or a loss probe (RFC 8985, section 7.3).
    #[inline]
    fn next_positions(&self) -> Option<Range<u64>> {
        let (board, mss, allowance) = (self.recovery.board(), self.recovery.mss(), self.recovery.allowance());
        let Range { start: acknowledged, end: next } = self.outstanding();
        // A FIN needs no room in a window.
        let fit = |positions: Range<u64>, window_end: u64| {
            let wanted = positions.end.min(self.buffer.end()).saturating_sub(positions.start);
            let len = self.worth_sending(wanted, allowance, window_end.saturating_sub(positions.start));
            let end = if len == wanted { positions.end } else { positions.start + len };
            (end > positions.start).then_some(positions.start..end)
        };
        if let Some(lost) = board.first_lost() {
            // The first segment is sent also into a window that has shrunk. It then probes that window.
            return fit(lost, self.window_end.max(acknowledged + mss));
        }
        let new = fit(next..next + self.unsent(), self.window_end);
        new.or_else(|| board.last_segment(mss).filter(|_| self.recovery.is_probe_due()))
    }

    pub(crate) fn deadline(&self) -> Option<Monotonic> {
        // The persist timer runs only while nothing is in flight.
        let timer = self.recovery.deadline().or(self.persist_at);
        self.buffer.deadline().into_iter().chain(timer).min()
    }

    /// Copies payload whose acknowledgment is late. Returns how many bytes.
    pub(crate) fn copy_late(&mut self, now: Monotonic) -> usize {
        self.buffer.copy_late(now)
    }

    pub(crate) fn on_time(&mut self, now: Monotonic) -> SenderTimer {
        let found = if self.recovery.on_time(now) {
            SenderTimer::Timeout
        } else if self.persist_at.take_if(|at| *at <= now).is_none() {
            return SenderTimer::Nothing;
        } else if self.window() > 0 {
            // The owner hears that there is room. If it has bytes by now, it asks for room again.
            self.may_send_short = true;
            self.persist_backoff = self.persist_backoff.saturating_add(1);
            return SenderTimer::Nothing;
        } else {
            self.persist_backoff = self.persist_backoff.saturating_add(1);
            SenderTimer::WindowProbe
        };
        self.retries += 1;
        let retries_max = if self.recovery.round_trip().is_to_broker() { BROKER_RETRIES_MAX } else { RETRIES_MAX };
        if self.retries > retries_max { SenderTimer::GaveUp } else { found }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::congestion::Congestion;
    use crate::round_trip::RoundTrip;
    use base::CongestionControl;

    #[test]
    fn a_peer_with_a_tiny_mss_and_wide_windows_gets_a_limited_number_of_frames_in_one_turn() {
        let (now, mss, wide) = (Monotonic::ZERO, 76, 4 << 20);
        let congestion = Congestion::new(CongestionControl::Cubic, wide, false);
        let mut sender = Sender::new(LossRecovery::new(congestion, RoundTrip::default(), mss, true), wide, wide);
        for _ in 0..2 {
            while let room @ 1.. = sender.room(now, wide, wide) {
                sender.push_copy(&vec![0; room as usize]);
            }
            let mut frames = 0;
            sender.transmit(now, 1, |_, _, _| {
                frames += 1;
                true
            });
            assert!((1..=4096).contains(&frames) && sender.is_writable(), "{frames}");
        }
    }
}
