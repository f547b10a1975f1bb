//! Decides how much may be in flight, and what is sent again: fast recovery with RACK-TLP (RFC 8985), or with duplicate
//! acknowledgments for peers without SACK (RFC 6582), Proportional Rate Reduction (RFC 6937), and the retransmission
//! timer (RFC 6298).

use crate::congestion::Congestion;
use crate::round_trip::{RoundTrip, TIMEOUT_INITIAL};
use crate::scoreboard::Scoreboard;
use base::Monotonic;
use std::ops::Range;
use std::time::Duration;

/// DupThresh (RFC 5681, section 3.2).
const DUPLICATE_THRESHOLD: u64 = 3;
/// TLP.max_ack_delay: an idle Linux client delays the acknowledgment of a single segment this long.
const PEER_ACK_DELAY: Duration = Duration::from_millis(40);
/// What a probe waits beyond two round trips if several segments are in flight. A peer's host stalls for as long.
const PROBE_MARGIN: Duration = Duration::from_millis(1);
/// A widened reordering window lasts for so many recoveries (RFC 8985, section 6.2, step 4).
const WIDENING_LASTS: u8 = 16;

/// A valid acknowledgment, in positions.
#[derive(Clone, Debug)]
pub(crate) struct Ack<'a> {
    pub(crate) cumulative: u64,
    pub(crate) blocks: &'a [Range<u64>],
    /// The peer has received these positions twice (D-SACK, RFC 2883).
    pub(crate) received_twice: Option<Range<u64>>,
    /// The segment has no payload, no FIN and no new window (RFC 5681, section 2).
    pub(crate) is_bare: bool,
    /// The millisecond of `Monotonic` that the timestamp option echoes.
    pub(crate) echoed_millis: Option<u64>,
}

#[derive(Clone, Copy, Debug)]
enum Phase {
    Open,
    /// The fields are RecoverFS, prr_delivered and prr_out of RFC 6937, and the bytes that may be in flight.
    FastRecovery {
        flight: u64,
        delivered: u64,
        sent: u64,
        window: u64,
    },
    AfterTimeout,
}

/// What is needed to find out that a recovery was needless, and to take it back (RFC 3522, RFC 3708).
#[derive(Clone, Copy, Debug)]
struct Undo {
    congestion: Congestion,
    /// SND.UNA when the recovery began.
    start: u64,
    first_retransmitted_at: Option<Monotonic>,
    /// Retransmitted bytes that the peer has not reported as duplicates.
    needed_bytes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Probe {
    None,
    At(Monotonic),
    /// The next transmission sends one segment, whatever the congestion window says.
    Due,
    /// `end` is SND.NXT after the probe.
    Sent {
        end: u64,
        is_retransmission: bool,
    },
}

/// The most bytes that were in flight lately. The value holds until the peer acknowledges the position `until`.
#[derive(Clone, Copy, Debug, Default)]
struct PeakFlight {
    bytes: u64,
    until: u64,
}

/// How long RACK waits for a reordered segment. Each round trip with a D-SACK widens it.
#[derive(Clone, Copy, Debug)]
struct ReorderingWindow {
    /// Quarters of the shortest round-trip time.
    quarters: u32,
    /// After so many recoveries it is one quarter again.
    recoveries_left: u8,
    /// It widens again when the peer has acknowledged this position.
    widens_from: u64,
}

#[derive(Debug)]
pub(crate) struct LossRecovery {
    board: Scoreboard,
    congestion: Congestion,
    round_trip: RoundTrip,
    mss: u64,
    has_sack: bool,
    phase: Phase,
    /// The last recovery ends when this position is acknowledged.
    recovery_end: u64,
    undo: Option<Undo>,
    /// Without SACK: segments after a hole that duplicate acknowledgments have reported.
    duplicates: u64,
    peak: PeakFlight,
    last_sent_at: Monotonic,
    reordering: ReorderingWindow,
    reordering_at: Option<Monotonic>,
    probe: Probe,
    timeout_at: Option<Monotonic>,
    backoff: u8,
}

impl LossRecovery {
    pub(crate) fn new(congestion: Congestion, round_trip: RoundTrip, mss: u64, has_sack: bool) -> LossRecovery {
        LossRecovery {
            board: Scoreboard::default(),
            congestion,
            round_trip,
            mss,
            has_sack,
            phase: Phase::Open,
            recovery_end: 0,
            undo: None,
            duplicates: 0,
            peak: PeakFlight::default(),
            last_sent_at: Monotonic::ZERO,
            reordering: ReorderingWindow { quarters: 1, recoveries_left: 0, widens_from: 0 },
            reordering_at: None,
            probe: Probe::None,
            timeout_at: None,
            backoff: 0,
        }
    }

    pub(crate) fn board(&self) -> &Scoreboard {
        &self.board
    }

    pub(crate) fn round_trip(&self) -> &RoundTrip {
        &self.round_trip
    }

    pub(crate) fn set_broker(&mut self) {
        self.round_trip.set_broker();
    }

    pub(crate) fn has_sack(&self) -> bool {
        self.has_sack
    }

    pub(crate) fn mss(&self) -> u64 {
        self.mss
    }

    /// The path takes segments of another size. Longer ones that are in flight will not arrive. That is no sign of
    /// congestion (RFC 1191, section 6.4).
    pub(crate) fn set_mss(&mut self, mss: u64) {
        if mss < self.mss {
            self.board.lose_longer_than(mss);
        }
        self.mss = mss;
    }

    /// Bytes that may be in flight. Never less than a segment.
    pub(crate) fn window(&self) -> u64 {
        let Phase::FastRecovery { window, .. } = self.phase else { return self.congestion.window().max(self.mss) };
        window.max(self.mss)
    }

    /// Bytes that may be sent now, again or for the first time.
    pub(crate) fn allowance(&self) -> u64 {
        let allowance = self.window().saturating_sub(self.pipe());
        if self.is_probe_due() { allowance.max(self.mss) } else { allowance }
    }

    pub(crate) fn is_probe_due(&self) -> bool {
        self.probe == Probe::Due
    }

    fn pipe(&self) -> u64 {
        self.board.pipe().saturating_sub(self.duplicates * self.mss)
    }

    fn flight(&self) -> u64 {
        let outstanding = self.board.outstanding();
        outstanding.end - outstanding.start
    }

    /// The sender has new data.
    pub(crate) fn before_new_data(&mut self, now: Monotonic) {
        if self.flight() == 0 && now > self.last_sent_at + self.round_trip.idle_time() {
            self.congestion.on_idle(self.mss);
        }
    }

    /// Must come before each series of `on_sent` and `on_retransmitted`, whose positions rise.
    pub(crate) fn begin_round(&mut self) {
        self.board.begin_round();
    }

    /// The positions up to `end` were sent for the first time.
    #[inline]
    pub(crate) fn on_sent(&mut self, now: Monotonic, end: u64) {
        let Range { start: acknowledged, end: start } = self.board.outstanding();
        self.board.on_sent(now, end);
        self.count_sent(now, end - start, false);
        if end - acknowledged > self.peak.bytes || acknowledged >= self.peak.until {
            self.peak = PeakFlight { bytes: end - acknowledged, until: end };
        }
        self.timeout_at.get_or_insert_with(|| now + self.round_trip.timeout(self.backoff));
        self.schedule_probe(now);
    }

    pub(crate) fn on_retransmitted(&mut self, now: Monotonic, positions: Range<u64>) {
        let len = positions.end - positions.start;
        if positions.start == self.board.outstanding().start {
            self.timeout_at = Some(now + self.round_trip.timeout(self.backoff));
        }
        self.board.on_retransmitted(now, positions);
        self.count_sent(now, len, true);
        if let Some(undo) = &mut self.undo {
            undo.first_retransmitted_at.get_or_insert(now);
            undo.needed_bytes += len;
        }
    }

    fn count_sent(&mut self, now: Monotonic, len: u64, is_retransmission: bool) {
        self.last_sent_at = now;
        if let Phase::FastRecovery { sent, .. } = &mut self.phase {
            *sent += len;
        }
        if self.is_probe_due() {
            self.probe = Probe::Sent { end: self.board.outstanding().end, is_retransmission };
        }
    }

    /// RFC 8985, section 7.2.
    fn schedule_probe(&mut self, now: Monotonic) {
        if let Probe::Sent { end, .. } = self.probe {
            // Only one probe is unanswered at a time. An answered one may wait for a D-SACK until new data is sent.
            if self.board.outstanding().start < end || self.flight() == 0 {
                return;
            }
            self.end_probe(false);
        }
        let is_calm = matches!(self.phase, Phase::Open) && self.board.sacked_bytes() == 0;
        let Some(timeout_at) = self.timeout_at.filter(|_| self.has_sack && is_calm) else {
            self.probe = Probe::None;
            return;
        };
        let may_be_delayed = !self.round_trip.is_to_broker() && self.board.is_single_segment(self.mss);
        let margin = if may_be_delayed { PEER_ACK_DELAY } else { PROBE_MARGIN };
        let wait = self.round_trip.smoothed().map_or(TIMEOUT_INITIAL, |round_trip| round_trip + round_trip + margin);
        self.probe = Probe::At(timeout_at.min(now + wait));
    }

    /// A probe that was a retransmission has repaired a loss, unless the peer got it twice (RFC 8985, section 7.4).
    fn end_probe(&mut self, was_needless: bool) {
        if matches!(self.probe, Probe::Sent { is_retransmission: true, .. }) && !was_needless {
            self.congestion.on_loss(self.peak.bytes, self.mss);
        }
        self.probe = Probe::None;
    }

    pub(crate) fn on_ack(&mut self, now: Monotonic, ack: &Ack<'_>) {
        let before = self.board.outstanding();
        let advance = ack.cumulative.saturating_sub(before.start);
        let delivery = self.board.on_ack(now, ack.cumulative, ack.blocks, self.round_trip.minimum());
        if let Some(sent_at) = delivery.sent_at {
            self.round_trip.measure(now, sent_at);
        } else if advance > 0 && self.round_trip.is_to_broker() {
            self.measure_by_echo(now, ack);
        }
        // With timestamps, an acknowledgment is never ambiguous (RFC 6298, section 3).
        if advance > 0 && (delivery.sent_at.is_some() || ack.echoed_millis.is_some()) {
            self.backoff = 0;
        }
        let is_duplicate = ack.is_bare && ack.cumulative == before.start;
        if let Probe::Sent { end, .. } = self.probe {
            let got_twice = ack.received_twice.is_some() || (is_duplicate && ack.blocks.is_empty());
            if ack.cumulative > end || (ack.cumulative == end && got_twice) {
                self.end_probe(got_twice);
            }
        }
        if ack.received_twice.is_some() {
            self.widen_reordering_window();
        }
        self.undo_if_needless(ack, advance);
        let delivered = if self.has_sack { delivery.bytes } else { self.count_duplicates(is_duplicate, advance) };
        let was_in_fast_recovery = matches!(self.phase, Phase::FastRecovery { .. });
        if !matches!(self.phase, Phase::Open) && ack.cumulative >= self.recovery_end {
            self.end_recovery();
        }
        self.detect_losses(now, advance);
        if matches!(self.phase, Phase::FastRecovery { .. }) {
            self.reduce_proportionally(delivered);
        } else if advance > 0 && !was_in_fast_recovery {
            let round_trip = self.round_trip.smoothed().unwrap_or_default();
            self.congestion.on_delivered(now, delivery.bytes, self.peak.bytes, self.mss, round_trip);
        }
        if advance > 0 {
            self.timeout_at = (self.flight() > 0).then(|| now + self.round_trip.timeout(self.backoff));
        }
        if delivery.bytes > 0 || advance > 0 {
            self.schedule_probe(now);
        }
    }

    /// If the round trip outgrows a broker's short timeout, each segment is sent twice, and none gives a measurement. The
    /// echoed timestamp does (RFC 7323, section 4.1), but only in whole milliseconds. After lost acknowledgments it is far
    /// too old, so a measurement counts as two timeouts at most.
    fn measure_by_echo(&mut self, now: Monotonic, ack: &Ack<'_>) {
        if let Some(echoed) = ack.echoed_millis.filter(|echoed| now.millis() > echoed + 1) {
            let earliest = now.0.saturating_sub(self.round_trip.timeout(1).as_nanos() as u64);
            self.round_trip.measure(now, Monotonic(earliest).max(Monotonic::ZERO + Duration::from_millis(echoed)));
        }
    }

    /// No loss is being repaired.
    pub(crate) fn is_open(&self) -> bool {
        matches!(self.phase, Phase::Open)
    }

    /// The peer has dropped what the timer has sent into its closed window. The next timeout may be two minutes away.
    pub(crate) fn on_window_opened(&mut self) {
        if matches!(self.phase, Phase::AfterTimeout) {
            self.board.lose_all();
        }
    }

    /// Without SACK, each duplicate acknowledgment stands for one segment. Returns the bytes that count as delivered.
    fn count_duplicates(&mut self, is_duplicate: bool, advance: u64) -> u64 {
        if is_duplicate && self.flight() > 0 {
            let most = (self.flight() / self.mss).max(DUPLICATE_THRESHOLD);
            let before = self.duplicates;
            self.duplicates = most.min(before + 1);
            return self.duplicates.saturating_sub(before) * self.mss;
        }
        let counted = self.duplicates.min((advance / self.mss).saturating_sub(1));
        self.duplicates -= counted;
        if advance > 0 && !matches!(self.phase, Phase::FastRecovery { .. }) {
            self.duplicates = 0;
        }
        advance - counted * self.mss
    }

    /// Once in a round trip at most.
    fn widen_reordering_window(&mut self) {
        let outstanding = self.board.outstanding();
        if outstanding.start >= self.reordering.widens_from {
            let quarters = self.reordering.quarters.saturating_add(1);
            self.reordering =
                ReorderingWindow { quarters, recoveries_left: WIDENING_LASTS, widens_from: outstanding.end };
        }
    }

    /// RFC 8985, section 6.2, step 4.
    fn reordering_window(&self) -> Duration {
        let is_surely_lost =
            !matches!(self.phase, Phase::Open) || self.board.sacked_bytes() >= DUPLICATE_THRESHOLD * self.mss;
        if is_surely_lost && !self.board.has_seen_reordering() {
            return Duration::ZERO;
        }
        let widened = (self.round_trip.minimum() / 4).saturating_mul(self.reordering.quarters);
        widened.min(self.round_trip.smoothed().unwrap_or_default())
    }

    fn undo_if_needless(&mut self, ack: &Ack<'_>, advance: u64) {
        let Some(undo) = &mut self.undo else { return };
        let Some(retransmitted_at) = undo.first_retransmitted_at else { return };
        if let Some(twice) = ack.received_twice.as_ref().filter(|twice| twice.start >= undo.start) {
            undo.needed_bytes = undo.needed_bytes.saturating_sub(twice.end - twice.start);
        }
        // The first acknowledgment of the hole echoes a time before the retransmission, so the original has arrived.
        let fills_hole = advance > 0 && ack.cumulative - advance == undo.start;
        let was_late = fills_hole && ack.echoed_millis.is_some_and(|echoed| echoed < retransmitted_at.millis());
        if was_late || undo.needed_bytes == 0 {
            self.congestion.restore(undo.congestion);
            self.board.revoke_losses();
            (self.phase, self.undo) = (Phase::Open, None);
        }
    }

    #[inline]
    fn detect_losses(&mut self, now: Monotonic, advance: u64) {
        let is_open = matches!(self.phase, Phase::Open);
        let lost_before = self.board.lost_bytes();
        self.reordering_at = None;
        if self.has_sack {
            if !is_open || self.board.sacked_bytes() > 0 {
                self.reordering_at = self.board.detect_losses(now, self.reordering_window());
            }
        } else if is_open {
            // Duplicates of what the last recovery sent are no sign of a new loss (RFC 6582, section 3.2, step 2).
            let is_new = self.recovery_end == 0 || self.board.outstanding().start > self.recovery_end;
            if self.duplicates >= DUPLICATE_THRESHOLD && is_new {
                self.board.lose_first_segment(self.mss);
            }
        } else if advance > 0 {
            // A partial acknowledgment shows the next hole (RFC 6582, section 3.2, step 3).
            self.board.lose_first_segment(self.mss);
        }
        if is_open && self.board.lost_bytes() > lost_before {
            self.begin_recovery();
            self.phase = Phase::FastRecovery { flight: self.flight(), delivered: 0, sent: 0, window: 0 };
        }
    }

    fn begin_recovery(&mut self) {
        let Range { start, end } = self.board.outstanding();
        self.undo = Some(Undo { congestion: self.congestion, start, first_retransmitted_at: None, needed_bytes: 0 });
        self.congestion.on_loss(end - start, self.mss);
        (self.recovery_end, self.probe) = (end, Probe::None);
    }

    fn end_recovery(&mut self) {
        (self.phase, self.duplicates) = (Phase::Open, 0);
        self.reordering.recoveries_left = self.reordering.recoveries_left.saturating_sub(1);
        if self.reordering.recoveries_left == 0 {
            self.reordering.quarters = 1;
        }
    }

    /// RFC 6937, section 3, with the slow start reduction bound.
    fn reduce_proportionally(&mut self, newly_delivered: u64) {
        let (pipe, target) = (self.pipe(), self.congestion.window());
        let Phase::FastRecovery { flight, delivered, sent, window } = &mut self.phase else { return };
        *delivered += newly_delivered;
        let count = if pipe > target {
            delivered.saturating_mul(target).div_ceil(*flight).saturating_sub(*sent)
        } else {
            (target - pipe).min(delivered.saturating_sub(*sent).max(newly_delivered) + self.mss)
        };
        // The first retransmission does not wait.
        *window = pipe + if *sent == 0 { count.max(self.mss) } else { count };
    }

    pub(crate) fn deadline(&self) -> Option<Monotonic> {
        let timeout_at = self.timeout_at?;
        let probe_at = if let Probe::At(at) = self.probe { at } else { timeout_at };
        Some(timeout_at.min(probe_at).min(self.reordering_at.unwrap_or(timeout_at)))
    }

    /// Returns whether the retransmission timer has expired.
    pub(crate) fn on_time(&mut self, now: Monotonic) -> bool {
        if self.reordering_at.is_some_and(|at| at <= now) {
            self.detect_losses(now, 0);
            self.reduce_proportionally(0);
        } else if matches!(self.probe, Probe::At(at) if at <= now) {
            self.probe = Probe::Due;
            self.timeout_at = Some(now + self.round_trip.timeout(self.backoff));
        } else if self.timeout_at.is_some_and(|at| at <= now) {
            self.on_timeout(now);
            return true;
        }
        false
    }

    /// RFC 6298, section 5, and RFC 5681, section 3.1.
    fn on_timeout(&mut self, now: Monotonic) {
        if matches!(self.phase, Phase::Open) {
            self.begin_recovery();
        }
        self.congestion.on_timeout(self.mss);
        self.board.lose_all();
        (self.phase, self.recovery_end) = (Phase::AfterTimeout, self.board.outstanding().end);
        (self.duplicates, self.reordering_at, self.backoff) = (0, None, self.backoff.saturating_add(1));
        self.timeout_at = Some(now + self.round_trip.timeout(self.backoff));
    }
}
