//! A connection after its handshake: checks each segment (RFC 9293, section 3.10.7.4, with RFC 5961 and RFC 7323),
//! translates between sequence numbers and positions, and ends the connection.

use crate::broker_peer::BrokerPeer;
use crate::congestion::Congestion;
use crate::handshake::{Agreement, echoed_millis, timestamp};
use crate::keep_alive::KeepAlive;
use crate::loss_recovery::{Ack, LossRecovery};
use crate::options::StackOptions;
use crate::receive_buffer::{BurstPiece, PageBudget};
use crate::receiver::Receiver;
use crate::report::{ConnectionInfo, ConnectionNews, StackCounts, TcpState};
use crate::segment_writer::SegmentWriter;
use crate::sender::{Sender, SenderTimer};
use crate::transfers::Transfers;
use arrayvec::ArrayVec;
use base::Monotonic;
use packet::{Burst, Flow, Mac, Seq, TcpFlags, TcpHeader, TcpOptions, TcpSegment, Timestamps, Transmit};
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::time::Duration;

/// Twice the maximum segment lifetime, as in Linux.
const TIME_WAIT: Duration = Duration::from_secs(60);
/// How long a connection that its owner has closed may take to end.
const ORPHAN_TIME_MAX: Duration = Duration::from_secs(60);
/// Invalid segments without payload get one acknowledgment in this time (RFC 5961, section 7).
const CHALLENGE_PAUSE: Duration = Duration::from_millis(100);
/// The peer's last timestamp is too old to compare with after this time (RFC 7323, section 5.5).
const TIMESTAMP_LASTS: Duration = Duration::from_secs(24 * 24 * 3600);
/// A reduced path MTU is tried larger again after this time (RFC 1191, section 6.3).
const PATH_MTU_LASTS: Duration = Duration::from_secs(600);
/// Bytes of the timestamp option in each segment.
const TIMESTAMP_OPTION: u64 = 12;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// From ESTABLISHED to LAST-ACK. The sender and the receiver know which of these states it is.
    Open,
    TimeWait,
    /// With the error, unless both ends have finished.
    Closed(Option<ErrorKind>),
}

/// What all segments of a connection are built from.
#[derive(Clone, Copy, Debug)]
struct Numbering {
    /// The sequence numbers of position 0.
    send_origin: Seq,
    receive_origin: Seq,
    send_scale: u8,
    receive_scale: u8,
    /// What this end adds to its millisecond, and TS.Recent. None without timestamps.
    timestamps: Option<(u32, u32)>,
}

/// A received segment, and the frame of the burst in which it lies.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Arrival<'a> {
    pub(crate) segment: &'a TcpSegment<'a>,
    pub(crate) frame: &'a [u8],
    pub(crate) index: usize,
}

#[derive(Debug)]
pub(crate) struct Connection {
    phase: Phase,
    numbering: Numbering,
    sender: Sender,
    receiver: Receiver,
    /// SND.WL1: the position of the segment that has brought the peer's window.
    window_from: i64,
    /// The smaller MSS of the two ends, without the room for timestamps. The path may allow less until `path_until`.
    mss: u64,
    path_until: Option<Monotonic>,
    /// This end has finished before the peer, so it has to wait in TIME-WAIT.
    has_finished_first: bool,
    /// When TIME-WAIT ends, or a connection without an owner is given up.
    ends_at: Option<Monotonic>,
    is_orphan: bool,
    keep_alive: KeepAlive,
    /// A probe of the window or of the peer's life is to be sent.
    is_probe_due: bool,
    is_reset_due: bool,
    next_challenge: Monotonic,
    retransmissions: u64,
    /// None for a client.
    broker: Option<Box<BrokerPeer>>,
}

impl Connection {
    /// `last` is the segment that has completed the handshake.
    pub(crate) fn new(now: Monotonic, options: &StackOptions, agreement: Agreement, last: &TcpHeader) -> Connection {
        let Agreement { local, peer, window: own_window, round_trip, has_timed_out_twice } = agreement;
        let numbering = Numbering {
            send_origin: local.initial + 1,
            receive_origin: peer.initial + 1,
            send_scale: peer.window_scale.unwrap_or(0),
            receive_scale: local.window_scale.unwrap_or(0),
            timestamps: local.timestamp.zip(peer.timestamp),
        };
        let mss = u64::from(local.mss.min(peer.mss)) - numbering.options_len();
        let congestion = Congestion::new(options.congestion_control, mss, has_timed_out_twice);
        let recovery = LossRecovery::new(congestion, round_trip, mss, local.has_sack);
        let is_syn = last.flags.has(TcpFlags::SYN);
        let window = u64::from(last.window) << if is_syn { 0 } else { numbering.send_scale };
        let capacity = (options.receive_buffer as u64).min(u64::from(u16::MAX) << numbering.receive_scale);
        let mut receiver = Receiver::new(capacity, own_window.into(), mss, numbering.receive_scale, local.has_sack);
        if is_syn {
            receiver.ack_now();
        }
        Connection {
            phase: Phase::Open,
            numbering,
            sender: Sender::new(recovery, options.send_buffer as u64, window),
            receiver,
            window_from: -1,
            mss,
            path_until: None,
            has_finished_first: false,
            ends_at: None,
            is_orphan: false,
            keep_alive: KeepAlive::new(now),
            is_probe_due: false,
            is_reset_due: false,
            next_challenge: now,
            retransmissions: 0,
            broker: None,
        }
    }

    pub(crate) fn is_closed(&self) -> bool {
        matches!(self.phase, Phase::Closed(_))
    }

    /// The peer has acknowledged this end's FIN.
    pub(crate) fn has_delivered_all(&self) -> bool {
        self.sender.is_fin_acknowledged()
    }

    /// Bytes that count towards the send budget.
    pub(crate) fn held(&self) -> u64 {
        self.sender.held()
    }

    pub(crate) fn is_to_broker(&self) -> bool {
        self.broker.is_some()
    }

    /// The peer is another broker, which may get `send_buffer` bytes without an acknowledgment.
    pub(crate) fn set_broker(&mut self, broker: BrokerPeer, send_buffer: usize) {
        self.broker = Some(Box::new(broker));
        self.sender.set_broker(send_buffer as u64);
        self.receiver.stop_delaying_acks();
    }

    /// Comes before each `transmit`, so it also sees the end of the connection.
    #[inline]
    pub(crate) fn share_window(&mut self, now: Monotonic, transfers: &mut Transfers) {
        if let Some(broker) = &mut self.broker {
            let is_read = self.phase == Phase::Open && !self.is_orphan;
            broker.share_window(now, transfers, &self.sender, &mut self.receiver, is_read);
        }
    }

    /// Returns the new MTU if the connection falls back to one. `headers` is the length of the headers without options.
    pub(crate) fn escape_black_hole(&mut self, now: Monotonic, headers: usize) -> Option<u16> {
        let headers = headers as u64 + self.numbering.options_len();
        let mtu = self.broker.as_mut()?.escape_black_hole(&mut self.sender, headers)?;
        self.path_until = Some(now + PATH_MTU_LASTS);
        Some(mtu)
    }

    /// If the segment is a SYN that may end TIME-WAIT, the initial sequence number for the new connection (RFC 6191).
    pub(crate) fn successor(&self, header: &TcpHeader) -> Option<Seq> {
        let is_syn = header.flags.has(TcpFlags::SYN) && !header.flags.has(TcpFlags::ACK | TcpFlags::RST);
        if self.phase != Phase::TimeWait || !is_syn {
            return None;
        }
        let is_beyond = self.receive_position(header.seq) >= self.receiver.expected() as i64;
        let is_new = self.timestamp_lead(header).filter(|lead| *lead != 0).map_or(is_beyond, |lead| lead > 0);
        is_new.then(|| self.numbering.send_origin + self.sender.outstanding().end + (1 << 16))
    }

    fn receive_position(&self, seq: Seq) -> i64 {
        let expected = self.receiver.expected();
        expected as i64 + i64::from(seq.after(self.numbering.receive_origin + expected))
    }

    /// None for a number before the first byte.
    fn send_position(&self, seq: Seq) -> Option<u64> {
        let acknowledged = self.sender.outstanding().start;
        acknowledged.checked_add_signed(seq.after(self.numbering.send_origin + acknowledged).into())
    }

    /// How much later the segment's timestamp is than TS.Recent.
    fn timestamp_lead(&self, header: &TcpHeader) -> Option<i32> {
        let ((_, recent), timestamps) = self.numbering.timestamps.zip(header.options.timestamps)?;
        Some(timestamps.value.wrapping_sub(recent) as i32)
    }

    pub(crate) fn on_segment(
        &mut self,
        now: Monotonic,
        arrival: Arrival<'_>,
        pages: &PageBudget,
        counts: &mut StackCounts,
    ) {
        let TcpSegment { header, payload, payload_at } = arrival.segment;
        let position = self.receive_position(header.seq);
        let Some(cumulative) = self.check(now, arrival.segment, position) else { return };
        self.keep_alive = KeepAlive::new(now);
        // RFC 7323, section 4.3.
        if let Some(((_, recent), timestamps)) = self.numbering.timestamps.as_mut().zip(header.options.timestamps)
            && position <= self.receiver.acceptable().start as i64
        {
            *recent = timestamps.value;
        }
        self.on_ack(now, arrival.segment, position, cumulative);
        let end = position + payload.len() as i64;
        if !payload.is_empty() && end > 0 {
            if self.is_orphan && end > self.receiver.expected() as i64 && !self.receiver.is_finished() {
                // Nobody will read these bytes (RFC 9293, section 3.6.1).
                return self.abort(ErrorKind::ConnectionAborted);
            }
            let bytes = payload_at + (-position).max(0) as usize..payload_at + payload.len();
            let piece = BurstPiece { position: position.max(0) as u64, frame: arrival.index, bytes };
            counts.memory_drops += u64::from(!self.receiver.on_payload(now, piece, arrival.frame, pages));
        } else if !payload.is_empty() {
            // A keep-alive probe with a garbage byte, before the peer has sent any data (RFC 9293, section 3.8.4).
            self.receiver.ack_now();
        }
        if header.flags.has(TcpFlags::FIN) && end >= 0 {
            self.receiver.on_fin(end as u64);
            if self.phase == Phase::TimeWait {
                self.ends_at = Some(now + TIME_WAIT);
            }
        }
        self.end_if_finished(now);
    }

    /// Whether a segment that continues this one with the same header would pass all checks, and bring nothing new but
    /// its payload. `on_segment` has just handled this one.
    #[inline]
    pub(crate) fn can_join_after(&self, arrival: Arrival<'_>) -> bool {
        let TcpSegment { header, payload, .. } = arrival.segment;
        let position = self.receive_position(header.seq);
        let end = u64::try_from(position + payload.len() as i64);
        let is_last = end.is_ok_and(|end| self.receiver.ends_with(arrival.index, end));
        let has_set_window =
            self.window_from == position && self.send_position(header.ack) == Some(self.sender.outstanding().start);
        let is_recent = self.timestamp_lead(header).is_none_or(|lead| lead >= 0);
        // During a recovery, even a repeated acknowledgment changes what may be sent.
        is_last && has_set_window && is_recent && self.sender.recovery().is_open()
    }

    /// Takes the next segment of a run, whose payload has this place in this frame of the burst. Returns false, and
    /// changes nothing, if it exceeds the window.
    #[inline]
    pub(crate) fn join(&mut self, frame: usize, bytes: Range<usize>) -> bool {
        debug_assert!(self.phase == Phase::Open && !self.is_orphan);
        let Some(position) = self.receiver.join(frame, bytes) else { return false };
        self.window_from = position as i64;
        true
    }

    /// The checks before a segment may change anything. Returns the position that it acknowledges, if it passes.
    #[inline]
    fn check(&mut self, now: Monotonic, segment: &TcpSegment<'_>, position: i64) -> Option<u64> {
        let (header, acceptable) = (&segment.header, self.receiver.acceptable());
        let end = position + segment.sequence_len() as i64;
        let is_in_window = end >= acceptable.start as i64 && position <= acceptable.end as i64;
        if header.flags.has(TcpFlags::RST) {
            // RFC 5961, section 3.2. Some hosts send a reset with the number of their FIN.
            let behind = self.receiver.expected() as i64 - position;
            if behind == 0 || (behind == 1 && self.receiver.is_finished() && self.phase == Phase::Open) {
                self.close_with((self.phase == Phase::Open).then_some(ErrorKind::ConnectionReset));
            } else if position >= acceptable.start as i64 && is_in_window {
                self.challenge(now);
            }
            return None;
        }
        // PAWS (RFC 7323, section 5.3).
        let is_old = self.timestamp_lead(header).is_some_and(|lead| lead < 0)
            && now < self.keep_alive.last_heard() + TIMESTAMP_LASTS;
        let is_syn = header.flags.has(TcpFlags::SYN);
        if is_old || !is_in_window || is_syn {
            if is_syn || segment.sequence_len() == 0 {
                self.challenge(now);
            } else if (0..self.receiver.expected() as i64).contains(&position) {
                self.receiver.on_duplicate(position as u64..end as u64);
            } else {
                self.receiver.ack_now();
            }
            return None;
        }
        if !header.flags.has(TcpFlags::ACK) {
            return None;
        }
        let cumulative = self.send_position(header.ack).filter(|ack| self.sender.acceptable_acks().contains(ack));
        if cumulative.is_none() {
            self.challenge(now);
        }
        cumulative
    }

    fn challenge(&mut self, now: Monotonic) {
        if now >= self.next_challenge {
            self.next_challenge = now + CHALLENGE_PAUSE;
            self.receiver.ack_now();
        }
    }

    #[inline]
    fn on_ack(&mut self, now: Monotonic, segment: &TcpSegment<'_>, position: i64, cumulative: u64) {
        let (header, outstanding) = (&segment.header, self.sender.outstanding());
        let (mut blocks, mut received_twice) = (ArrayVec::<Range<u64>, 4>::new(), None);
        let sack = header.options.sack.as_slice();
        for (index, (left, right)) in sack.iter().enumerate().filter(|_| self.sender.recovery().has_sack()) {
            let Some((start, end)) = self.send_position(*left).zip(self.send_position(*right)) else { continue };
            if start >= end || end > outstanding.end {
                continue;
            }
            // RFC 2883, section 5.
            let is_in_second = || sack.get(1).is_some_and(|(from, to)| left.after(*from) >= 0 && to.after(*right) >= 0);
            if index == 0 && (end <= cumulative || is_in_second()) {
                received_twice = Some(start..end);
            } else if end > cumulative.max(outstanding.start) {
                blocks.push(start.max(cumulative).max(outstanding.start)..end);
            }
        }
        // After this end has shrunk its window, the peer numbers its newest segments lower than earlier ones.
        let is_later = position >= self.window_from || self.receiver.is_starved();
        let is_newest = cumulative > outstanding.start || (cumulative == outstanding.start && is_later);
        if is_newest {
            self.window_from = position;
        }
        let window = is_newest.then(|| u64::from(header.window) << self.numbering.send_scale);
        let timestamps = self.numbering.timestamps.zip(header.options.timestamps);
        let echoed_millis = timestamps.and_then(|((offset, _), echoed)| echoed_millis(now, offset, echoed.echo));
        let is_bare = segment.sequence_len() == 0;
        if is_bare && let Some(broker) = &mut self.broker {
            broker.on_bare_ack();
        }
        self.sender.on_ack(now, Ack { cumulative, blocks: &blocks, received_twice, is_bare, echoed_millis }, window);
    }

    /// A FIN counts only when the payload before it is safe.
    #[inline]
    fn end_if_finished(&mut self, now: Monotonic) {
        let is_over = self.sender.is_fin_acknowledged() && self.receiver.is_finished();
        if is_over && self.phase == Phase::Open && !self.receiver.refers_to_burst() {
            if self.has_finished_first {
                (self.phase, self.ends_at) = (Phase::TimeWait, Some(now + TIME_WAIT));
            } else {
                self.close_with(None);
            }
        }
    }

    fn close_with(&mut self, error: Option<ErrorKind>) {
        self.phase = Phase::Closed(error);
        self.sender.discard();
    }

    /// Ends the connection, and tells the peer unless both ends have finished.
    pub(crate) fn abort(&mut self, error: ErrorKind) {
        self.is_reset_due |= self.phase == Phase::Open;
        self.close_with(self.is_reset_due.then_some(error));
    }

    /// A router has dropped the segment with this number, because the path takes only `mss` bytes of payload and
    /// options. The number has to be in flight (RFC 5927, section 4.1).
    pub(crate) fn on_too_big(&mut self, now: Monotonic, seq: Seq, mss: u64) {
        let mss = mss - self.numbering.options_len();
        let is_in_flight = self.send_position(seq).is_some_and(|at| self.sender.outstanding().contains(&at));
        if is_in_flight && mss < self.sender.recovery().mss() {
            self.sender.set_mss(mss);
            self.path_until = Some(now + PATH_MTU_LASTS);
        }
    }

    /// As read(2). Bytes that have arrived before a reset can still be read.
    pub(crate) fn receive(&mut self, burst: &(impl Burst + ?Sized), into: &mut [u8]) -> io::Result<usize> {
        match (self.receiver.read(burst, into), self.phase) {
            (count @ 1.., _) => Ok(count),
            _ if self.receiver.is_finished() && self.receiver.unread() == 0 => Ok(0),
            (_, Phase::Closed(Some(error))) => Err(error.into()),
            _ => Err(ErrorKind::WouldBlock.into()),
        }
    }

    pub(crate) fn leave_burst(
        &mut self,
        now: Monotonic,
        burst: &(impl Burst + ?Sized),
        pages: &PageBudget,
        counts: &mut StackCounts,
    ) {
        counts.memory_drops += u64::from(!self.receiver.leave_burst(burst, pages));
        self.end_if_finished(now);
    }

    /// The sending half, if it takes bytes.
    pub(crate) fn sender(&mut self) -> io::Result<&mut Sender> {
        match self.phase {
            Phase::Closed(Some(error)) => Err(error.into()),
            _ if self.sender.is_finished() => Err(ErrorKind::BrokenPipe.into()),
            _ => Ok(&mut self.sender),
        }
    }

    /// As shutdown(2) for writing.
    pub(crate) fn finish(&mut self) {
        if !self.sender.is_finished() {
            self.has_finished_first = !self.receiver.is_finished();
            self.sender.finish();
        }
    }

    /// As close(2). A reset tells the peer that its bytes were not read (RFC 2525, section 2.17).
    pub(crate) fn close(&mut self, now: Monotonic) {
        if self.receiver.unread() > 0 {
            self.abort(ErrorKind::ConnectionAborted);
        }
        self.finish();
        self.receiver.discard();
        self.is_orphan = true;
        self.ends_at.get_or_insert(now + ORPHAN_TIME_MAX);
    }

    pub(crate) fn news(&self) -> ConnectionNews {
        let (over, peer_finished) = (self.phase != Phase::Open, self.receiver.is_finished());
        let readable = self.receiver.unread() > 0 || self.receiver.is_starved() || peer_finished || over;
        ConnectionNews { readable, writable: self.sender.is_writable() || over, peer_finished, over }
    }

    /// Sends what is due. Returns false if the port is full.
    pub(crate) fn transmit(
        &mut self,
        now: Monotonic,
        (writer, port): (&SegmentWriter, &mut (impl Transmit + ?Sized)),
        to: (&Flow, Mac),
        pages: &PageBudget,
        counts: &mut StackCounts,
    ) -> bool {
        self.receiver.advance_window(pages);
        let (origin, bare) = (self.numbering.send_origin, self.numbering.header(now, &self.receiver));
        if self.is_closed() {
            let reset =
                TcpHeader { seq: origin + self.sender.control_position(), flags: bare.flags | TcpFlags::RST, ..bare };
            if self.is_reset_due && writer.write(port, to, reset, &[], None) {
                (self.is_reset_due, counts.resets_sent) = (false, counts.resets_sent + 1);
            }
            return !self.is_reset_due;
        }
        if self.sender.has_work() {
            let (mss, end, mut has_sent) = (self.sender.recovery().mss(), self.sender.end(), false);
            let (is_done, again) =
                self.sender.transmit(now, writer.segments_max(mss), |positions, payload, has_fin| {
                    let push =
                        if positions.end == end && !payload.is_empty() { TcpFlags::PSH } else { TcpFlags::default() };
                    let flags = bare.flags | push | if has_fin { TcpFlags::FIN } else { TcpFlags::default() };
                    let segment_size = (positions.end - positions.start > mss).then_some(mss as u16);
                    let header = TcpHeader { seq: origin + positions.start, flags, ..bare };
                    let is_taken = writer.write(port, to, header, payload, segment_size);
                    has_sent |= is_taken;
                    is_taken
                });
            (self.retransmissions, counts.retransmissions) =
                (self.retransmissions + again, counts.retransmissions + again);
            if has_sent {
                self.receiver.on_ack_sent(true);
            }
            if !is_done {
                return false;
            }
        }
        while self.receiver.is_ack_due() || self.is_probe_due {
            // A probe has a number that the peer has acknowledged already, so the peer must answer it.
            let probe = (origin + self.sender.outstanding().start).0.wrapping_sub(1);
            let is_probe = !self.receiver.is_ack_due();
            let seq = if is_probe { Seq(probe) } else { origin + self.sender.control_position() };
            let edges = |block: Range<u64>| {
                (self.numbering.receive_origin + block.start, self.numbering.receive_origin + block.end)
            };
            let options = TcpOptions { sack: self.receiver.sack_blocks().map(edges).collect(), ..bare.options };
            if !writer.write(port, to, TcpHeader { seq, options, ..bare }, &[], None) {
                return false;
            }
            if is_probe {
                self.is_probe_due = false;
            } else {
                self.receiver.on_ack_sent(false);
            }
        }
        true
    }

    pub(crate) fn deadline(&self) -> Option<Monotonic> {
        match self.phase {
            Phase::Closed(_) => None,
            Phase::TimeWait => self.ends_at,
            Phase::Open => {
                let timers = [self.sender.deadline(), self.receiver.deadline(), self.ends_at, self.path_until];
                Some(timers.into_iter().flatten().fold(self.keep_alive.deadline(), Monotonic::min))
            }
        }
    }

    /// Returns whether the peer has failed to answer, so that the way to it may have changed.
    pub(crate) fn on_time(&mut self, now: Monotonic, counts: &mut StackCounts) -> bool {
        if self.ends_at.is_some_and(|at| at <= now) {
            self.abort(ErrorKind::TimedOut);
        }
        if self.phase != Phase::Open {
            return false;
        }
        self.receiver.on_time(now);
        counts.late_bytes_copied += self.sender.copy_late(now) as u64;
        if self.path_until.take_if(|until| *until <= now).is_some() {
            self.sender.set_mss(self.mss);
        }
        let found = self.sender.on_time(now);
        let is_silent = self.keep_alive.on_time(now);
        if found == SenderTimer::GaveUp || self.keep_alive.has_failed() {
            self.abort(ErrorKind::TimedOut);
        }
        if found == SenderTimer::Timeout {
            counts.timeouts += 1;
            self.is_probe_due |= self.broker.as_mut().is_some_and(|broker| broker.on_timeout(&self.sender));
        }
        self.is_probe_due |= is_silent || found == SenderTimer::WindowProbe;
        found == SenderTimer::Timeout || self.keep_alive.has_unanswered_probe() || self.sender.has_unanswered_probe()
    }

    fn state(&self) -> TcpState {
        match (self.phase, self.sender.is_finished(), self.receiver.is_finished()) {
            (Phase::Closed(_), ..) => TcpState::Closed,
            (Phase::TimeWait, ..) => TcpState::TimeWait,
            (_, false, false) => TcpState::Established,
            (_, false, true) => TcpState::CloseWait,
            (_, true, false) if self.sender.is_fin_acknowledged() => TcpState::FinWait2,
            (_, true, false) => TcpState::FinWait1,
            (_, true, true) if self.has_finished_first => TcpState::Closing,
            (_, true, true) => TcpState::LastAck,
        }
    }

    pub(crate) fn info(&self, flow: Flow) -> ConnectionInfo {
        let recovery = self.sender.recovery();
        ConnectionInfo {
            flow,
            state: self.state(),
            round_trip: recovery.round_trip().smoothed(),
            retransmissions: self.retransmissions,
            mss: recovery.mss(),
            congestion_window: recovery.window(),
            send_window: self.sender.window(),
            receive_window: self.receiver.advertised_window(),
            unacknowledged: self.sender.held(),
            unread: self.receiver.unread(),
            bytes_acknowledged: self.sender.outstanding().start.min(self.sender.end()),
            bytes_received: self.receiver.expected() - u64::from(self.receiver.is_finished()),
        }
    }
}

impl Numbering {
    fn options_len(&self) -> u64 {
        self.timestamps.map_or(0, |_| TIMESTAMP_OPTION)
    }

    /// A header that acknowledges what has arrived. Its sequence number is not set.
    #[inline]
    fn header(&self, now: Monotonic, receiver: &Receiver) -> TcpHeader {
        let timestamps = self.timestamps.map(|(offset, echo)| Timestamps { value: timestamp(now, offset), echo });
        TcpHeader {
            ack: self.receive_origin + receiver.expected(),
            flags: TcpFlags::ACK,
            window: u16::try_from(receiver.window_to_advertise() >> self.receive_scale).unwrap_or(u16::MAX),
            options: TcpOptions { timestamps, ..TcpOptions::default() },
            ..TcpHeader::default()
        }
    }
}
