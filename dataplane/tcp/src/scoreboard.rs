//! What has become of each range that was sent and is not yet acknowledged. RACK (RFC 8985, section 6) finds the lost
//! ones: a range is lost if the peer has something that was sent later, and enough time has passed.

use base::Monotonic;
use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

/// With this many ranges, the connection sends nothing new, SACK blocks cut no range in two, and neighboring
/// retransmissions become one range. So a peer cannot make an acknowledgment expensive.
const RANGES_MAX: usize = 1024;
/// Room for this many ranges stays allocated when all are acknowledged.
const RANGES_KEPT: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    InFlight,
    /// It waits to be sent again.
    Lost,
    Sacked,
}

/// Consecutive bytes that were last sent at the same time. They may be several segments.
#[derive(Clone, Copy, Debug)]
struct Sent {
    start: u64,
    end: u64,
    at: Monotonic,
    /// Orders transmissions, also those at the same time. Within one round, lower positions were sent first.
    round: u64,
    fate: Fate,
    is_retransmitted: bool,
}

/// What one acknowledgment has reported for the first time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Delivery {
    pub(crate) bytes: u64,
    /// When the first of these bytes were sent. None if that is ambiguous (Karn's algorithm).
    pub(crate) sent_at: Option<Monotonic>,
}

#[derive(Debug, Default)]
pub(crate) struct Scoreboard {
    /// In the order of their positions, without gaps, from `acknowledged` to `next`.
    ranges: VecDeque<Sent>,
    /// SND.UNA and SND.NXT.
    acknowledged: u64,
    next: u64,
    sacked_bytes: u64,
    lost_bytes: u64,
    round: u64,
    /// RACK.segment: the round and the end of the range that was sent last among those that the peer has.
    latest_delivered: (u64, u64),
    /// RACK.rtt: the round-trip time of that range.
    latest_round_trip: Duration,
    /// RACK.fack: the highest position that the peer has.
    highest_delivered: u64,
    has_seen_reordering: bool,
}

impl Scoreboard {
    /// The positions that were sent and are not cumulatively acknowledged.
    pub(crate) fn outstanding(&self) -> Range<u64> {
        self.acknowledged..self.next
    }

    /// Bytes that are in the network (RFC 6675, "pipe").
    pub(crate) fn pipe(&self) -> u64 {
        self.next - self.acknowledged - self.sacked_bytes - self.lost_bytes
    }

    pub(crate) fn sacked_bytes(&self) -> u64 {
        self.sacked_bytes
    }

    pub(crate) fn lost_bytes(&self) -> u64 {
        self.lost_bytes
    }

    pub(crate) fn has_seen_reordering(&self) -> bool {
        self.has_seen_reordering
    }

    pub(crate) fn is_full(&self) -> bool {
        self.ranges.len() >= RANGES_MAX
    }

    pub(crate) fn is_single_segment(&self, mss: u64) -> bool {
        self.ranges.len() == 1 && self.next - self.acknowledged <= mss
    }

    /// What is sent from now on counts as later than all that was sent before.
    pub(crate) fn begin_round(&mut self) {
        self.round += 1;
    }

    /// The positions up to `end` were sent for the first time.
    pub(crate) fn on_sent(&mut self, now: Monotonic, end: u64) {
        let (start, round) = (std::mem::replace(&mut self.next, end), self.round);
        match self.ranges.back_mut().filter(|last| last.round == round && !last.is_retransmitted) {
            Some(last) => last.end = end,
            None => self.ranges.push_back(Sent {
                start,
                end,
                at: now,
                round,
                fate: Fate::InFlight,
                is_retransmitted: false,
            }),
        }
    }

    /// The positions were sent again. They lie in one range.
    pub(crate) fn on_retransmitted(&mut self, now: Monotonic, positions: Range<u64>) {
        let index = self.cut(positions.start);
        self.cut(positions.end);
        self.set_fate(index, Fate::InFlight);
        let range = &mut self.ranges[index];
        (range.at, range.round, range.is_retransmitted) = (now, self.round, true);
        let is_in_flight_again = |range: &Sent| range.fate == Fate::InFlight && range.is_retransmitted;
        if self.is_full() && index > 0 && is_in_flight_again(&self.ranges[index - 1]) {
            // The later time counts for both, so a loss may be found later, but never too early.
            self.ranges[index].start = self.ranges[index - 1].start;
            self.ranges.remove(index - 1);
        }
    }

    /// The first range that waits to be sent again.
    pub(crate) fn first_lost(&self) -> Option<Range<u64>> {
        if self.lost_bytes == 0 {
            return None;
        }
        self.ranges.iter().find(|range| range.fate == Fate::Lost).map(|range| range.start..range.end)
    }

    /// The last `mss` bytes of the last range.
    pub(crate) fn last_segment(&self, mss: u64) -> Option<Range<u64>> {
        self.ranges.back().map(|range| range.start.max(range.end.saturating_sub(mss))..range.end)
    }

    /// Takes an acknowledgment. `blocks` lie within the outstanding positions. A retransmitted range that is
    /// acknowledged within `round_trip_min` was delivered by an earlier transmission.
    pub(crate) fn on_ack(
        &mut self,
        now: Monotonic,
        cumulative: u64,
        blocks: &[Range<u64>],
        round_trip_min: Duration,
    ) -> Delivery {
        let (mut delivery, mut is_ambiguous) = (Delivery { bytes: 0, sent_at: None }, false);
        let highest_before = self.highest_delivered;
        let mut deliver = |board: &mut Scoreboard, range: Sent| {
            delivery.bytes += range.end - range.start;
            delivery.sent_at.get_or_insert(range.at);
            is_ambiguous |= range.is_retransmitted;
            board.has_seen_reordering |= !range.is_retransmitted && range.end < highest_before;
            board.highest_delivered = board.highest_delivered.max(range.end);
            let round_trip = now.since(range.at);
            let is_plausible = !range.is_retransmitted || round_trip >= round_trip_min;
            if is_plausible && (range.round, range.end) > board.latest_delivered {
                (board.latest_delivered, board.latest_round_trip) = ((range.round, range.end), round_trip);
            }
        };
        while let Some(first) = self.ranges.front_mut().filter(|first| first.start < cumulative) {
            let part = Sent { end: first.end.min(cumulative), ..*first };
            first.start = part.end;
            if first.start == first.end {
                self.ranges.pop_front();
            }
            self.acknowledged = part.end;
            self.count(part, |total, len| total - len);
            if part.fate != Fate::Sacked {
                deliver(self, part);
            }
        }
        for block in blocks {
            if !self.is_full() {
                self.cut(block.start);
                self.cut(block.end);
            }
            let mut index = self.ranges.partition_point(|range| range.start < block.start);
            while let Some(range) = self.ranges.get(index).copied().filter(|range| range.end <= block.end) {
                if range.fate != Fate::Sacked {
                    deliver(self, range);
                    self.set_fate(index, Fate::Sacked);
                }
                index += usize::from(!self.join_sacked(index));
            }
        }
        if self.ranges.is_empty() && self.ranges.capacity() > RANGES_KEPT {
            self.ranges.shrink_to(RANGES_KEPT);
        }
        Delivery { sent_at: delivery.sent_at.filter(|_| !is_ambiguous), ..delivery }
    }

    /// Marks the ranges that are lost by now. Returns when further ones will be, unless they are acknowledged.
    pub(crate) fn detect_losses(&mut self, now: Monotonic, reordering_window: Duration) -> Option<Monotonic> {
        let mut again_at = None;
        for index in 0..self.ranges.len() {
            let range = self.ranges[index];
            if range.fate == Fate::InFlight && (range.round, range.end) < self.latest_delivered {
                let lost_at = range.at + (self.latest_round_trip + reordering_window);
                if lost_at <= now {
                    self.set_fate(index, Fate::Lost);
                } else {
                    again_at = again_at.max(Some(lost_at));
                }
            }
        }
        again_at
    }

    /// For peers without SACK. Marks the first segment as lost, unless it was sent again already.
    pub(crate) fn lose_first_segment(&mut self, mss: u64) {
        if self.ranges.front().is_some_and(|first| !first.is_retransmitted) {
            self.cut(self.acknowledged + mss);
            self.set_fate(0, Fate::Lost);
        }
    }

    /// After a timeout. If the peer has reported the first range in a SACK block but never acknowledged it, it has
    /// dropped what it had (RFC 2018, section 8). Then no SACK block counts any more.
    pub(crate) fn lose_all(&mut self) {
        let has_reneged = self.ranges.front().is_some_and(|first| first.fate == Fate::Sacked);
        self.change_fates(Fate::Lost, |range| has_reneged || range.fate != Fate::Sacked);
    }

    /// The path takes no segments longer than `mss`.
    pub(crate) fn lose_longer_than(&mut self, mss: u64) {
        self.change_fates(Fate::Lost, |range| range.fate == Fate::InFlight && range.end - range.start > mss);
    }

    /// The ranges that were taken for lost are only late.
    pub(crate) fn revoke_losses(&mut self) {
        self.change_fates(Fate::InFlight, |range| range.fate == Fate::Lost);
    }

    fn change_fates(&mut self, fate: Fate, applies: impl Fn(&Sent) -> bool) {
        for index in 0..self.ranges.len() {
            if applies(&self.ranges[index]) {
                self.set_fate(index, fate);
            }
        }
    }

    fn set_fate(&mut self, index: usize, fate: Fate) {
        self.count(self.ranges[index], |total, len| total - len);
        self.ranges[index].fate = fate;
        self.count(self.ranges[index], |total, len| total + len);
    }

    /// Changes the total to which the range's fate counts.
    fn count(&mut self, range: Sent, change: impl Fn(u64, u64) -> u64) {
        let total = match range.fate {
            Fate::InFlight => return,
            Fate::Lost => &mut self.lost_bytes,
            Fate::Sacked => &mut self.sacked_bytes,
        };
        *total = change(*total, range.end - range.start);
    }

    /// Lets a range begin at the position, if it is outstanding. Returns the index of that range.
    fn cut(&mut self, position: u64) -> usize {
        let index = self.ranges.partition_point(|range| range.end <= position);
        let Some(range) = self.ranges.get_mut(index).filter(|range| range.start < position) else { return index };
        let second = Sent { start: position, ..*range };
        range.end = position;
        self.ranges.insert(index + 1, second);
        index + 1
    }

    /// Adds a SACKed range to the one before it, if that is SACKed too. Returns whether it has.
    fn join_sacked(&mut self, index: usize) -> bool {
        let joins = index > 0 && self.ranges[index - 1].fate == Fate::Sacked;
        if let Some(second) = joins.then(|| self.ranges.remove(index)).flatten() {
            self.ranges[index - 1].end = second.end;
        }
        joins
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn millis(millis: u64) -> Monotonic {
        Monotonic(millis * 1_000_000)
    }

    fn sent(end: u64) -> Scoreboard {
        let mut board = Scoreboard::default();
        board.begin_round();
        board.on_sent(millis(0), end);
        board
    }

    fn sack(board: &mut Scoreboard, at: u64, block: Range<u64>) -> Delivery {
        board.on_ack(millis(at), 0, &[block], Duration::ZERO)
    }

    #[test]
    fn a_hole_is_lost_after_the_reordering_window_and_so_is_its_retransmission() {
        let mut board = sent(5000);
        assert_eq!(sack(&mut board, 10, 1000..2000).bytes, 1000);
        assert_eq!(board.detect_losses(millis(10), Duration::from_millis(2)), Some(millis(12)));
        assert_eq!(board.detect_losses(millis(12), Duration::from_millis(2)), None);
        assert_eq!((board.first_lost(), board.pipe()), (Some(0..1000), 3000));
        board.begin_round();
        board.on_retransmitted(millis(12), 0..1000);
        board.on_sent(millis(12), 6000);
        sack(&mut board, 13, 1000..5000);
        board.detect_losses(millis(13), Duration::ZERO);
        assert_eq!(board.first_lost(), None, "nothing that was sent after the retransmission has arrived");
        sack(&mut board, 22, 1000..6000);
        board.detect_losses(millis(22), Duration::ZERO);
        assert_eq!((board.first_lost(), board.pipe(), board.ranges.len()), (Some(0..1000), 0, 2));
    }

    #[test]
    fn tiny_sack_blocks_cannot_grow_the_scoreboard_without_limit() {
        let mut board = sent(100_000);
        (1..50_000).for_each(|block| _ = sack(&mut board, 1, 2 * block..2 * block + 1));
        assert!(board.ranges.len() <= RANGES_MAX + 1);
        board.on_ack(millis(2), 100_000, &[], Duration::ZERO);
        assert_eq!((board.pipe(), board.sacked_bytes(), board.ranges.capacity()), (0, 0, RANGES_KEPT));
    }

    #[test]
    fn retransmissions_of_tiny_segments_cannot_grow_the_scoreboard_without_limit() {
        let mut board = sent(500_000);
        board.lose_all();
        while let Some(lost) = board.first_lost() {
            board.begin_round();
            board.on_retransmitted(millis(1), lost.start..lost.start + 100);
            assert!(board.ranges.len() <= RANGES_MAX + 1);
        }
        assert_eq!(board.pipe(), 500_000);
    }
}
