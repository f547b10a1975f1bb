//! The three-way handshake (RFC 9293, section 3.5), and what the two ends agree on in it.

use crate::options::StackOptions;
use crate::report::TcpState;
use crate::round_trip::RoundTrip;
use base::Monotonic;
use packet::{Seq, TCP_HEADER, TcpFlags, TcpHeader, TcpOptions, Timestamps, ip_header_len};
use std::net::IpAddr;
use std::time::Duration;

/// A SYN or SYN-ACK is sent again so many times, within 31 s, as a SYN-ACK in Linux.
const RETRIES_MAX: u8 = 5;
/// A SYN to another broker is sent again sooner, and for as long. Nobody refuses it while that broker restarts, so a
/// long pause would delay the connection after the restart.
const BROKER_PAUSE_MIN: Duration = Duration::from_millis(5);
const BROKER_PAUSE_MAX: Duration = Duration::from_millis(250);
const BROKER_RETRIES_MAX: u8 = 128;
/// The MSS of a peer that names none (RFC 9293, section 3.7.1).
const MSS_DEFAULT_V4: u16 = 536;
const MSS_DEFAULT_V6: u16 = 1220;
/// A smaller MSS counts as this one, so that a peer cannot make this host send mostly headers.
const MSS_MIN: u16 = 88;
/// RFC 7323, section 2.3.
const WINDOW_SCALE_MAX: u8 = 14;
/// A SYN-ACK with a cookie has the peer's options in the low bits of its timestamp, which the peer echoes: four bits
/// for the window scale, and one for SACK.
const COOKIE_OPTIONS: u32 = 31;
const COOKIE_NO_SCALE: u32 = 15;
const COOKIE_SACK: u32 = 16;

/// What one end says in its SYN.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Offer {
    pub(crate) initial: Seq,
    pub(crate) mss: u16,
    pub(crate) window_scale: Option<u8>,
    pub(crate) has_sack: bool,
    /// The peer's last timestamp. For this end, what it adds to the millisecond in its timestamps.
    pub(crate) timestamp: Option<u32>,
}

impl Offer {
    /// What this end offers. `origins` come from `Secret`.
    pub(crate) fn local(options: &StackOptions, address: IpAddr, (initial, clock_offset): (Seq, u32)) -> Offer {
        Offer {
            initial,
            mss: options.mtu - (ip_header_len(address) + TCP_HEADER) as u16,
            window_scale: Some(window_scale(options.receive_buffer)),
            has_sack: true,
            timestamp: Some(clock_offset),
        }
    }

    pub(crate) fn of_syn(header: &TcpHeader, address: IpAddr) -> Offer {
        let default = if address.is_ipv4() { MSS_DEFAULT_V4 } else { MSS_DEFAULT_V6 };
        Offer {
            initial: header.seq,
            mss: header.options.mss.filter(|mss| *mss > 0).unwrap_or(default).max(MSS_MIN),
            window_scale: header.options.window_scale.map(|scale| scale.min(WINDOW_SCALE_MAX)),
            has_sack: header.options.sack_permitted,
            timestamp: header.options.timestamps.map(|timestamps| timestamps.value),
        }
    }

    /// The offer of a peer that has returned a valid cookie with this MSS.
    pub(crate) fn of_cookie(header: &TcpHeader, mss: u16) -> Offer {
        let timestamps = header.options.timestamps;
        let bits = timestamps.map_or(COOKIE_NO_SCALE, |timestamps| timestamps.echo);
        Offer {
            initial: Seq(header.seq.0.wrapping_sub(1)),
            mss,
            window_scale: Some((bits & COOKIE_NO_SCALE) as u8).filter(|scale| *scale <= WINDOW_SCALE_MAX),
            has_sack: bits & COOKIE_SACK != 0,
            timestamp: timestamps.map(|timestamps| timestamps.value),
        }
    }

    /// This offer without the options that the other end lacks.
    pub(crate) fn agreed_with(self, other: &Offer) -> Offer {
        Offer {
            window_scale: other.window_scale.and(self.window_scale),
            has_sack: self.has_sack && other.has_sack,
            timestamp: other.timestamp.and(self.timestamp),
            ..self
        }
    }

    /// The SYN of this end, or its SYN-ACK if the peer's offer has come.
    fn syn(self, now: Monotonic, window: u16, peer: Option<&Offer>) -> TcpHeader {
        let offer = peer.map_or(self, |peer| self.agreed_with(peer));
        let echo = peer.and_then(|peer| peer.timestamp).unwrap_or(0);
        let options = TcpOptions {
            mss: Some(offer.mss),
            window_scale: offer.window_scale,
            sack_permitted: offer.has_sack,
            timestamps: offer.timestamp.map(|offset| Timestamps { value: timestamp(now, offset), echo }),
            ..TcpOptions::default()
        };
        let (ack, flags) =
            peer.map_or((Seq(0), TcpFlags::SYN), |peer| (peer.initial + 1, TcpFlags::SYN | TcpFlags::ACK));
        TcpHeader { seq: self.initial, ack, flags, window, options, ..TcpHeader::default() }
    }

    /// The SYN-ACK for a peer of which this end stores nothing. `initial` is the cookie. Without timestamps, there is
    /// no place for the peer's other options, so they are not agreed.
    pub(crate) fn syn_with_cookie(self, now: Monotonic, window: u16, mut peer: Offer) -> TcpHeader {
        if peer.timestamp.is_none() {
            (peer.window_scale, peer.has_sack) = (None, false);
        }
        let mut header = self.syn(now, window, Some(&peer));
        if let Some(Timestamps { value, .. }) = &mut header.options.timestamps {
            let bits = peer.window_scale.map_or(COOKIE_NO_SCALE, u32::from) | (u32::from(peer.has_sack) * COOKIE_SACK);
            // The last value with these bits that is not in the future.
            *value = value.wrapping_sub(value.wrapping_sub(bits) & COOKIE_OPTIONS);
        }
        header
    }
}

/// The value of this end's timestamp option.
pub(crate) fn timestamp(now: Monotonic, offset: u32) -> u32 {
    offset.wrapping_add(now.millis() as u32)
}

/// The millisecond of `Monotonic` in which this end has sent the timestamp that a peer echoes.
#[inline]
pub(crate) fn echoed_millis(now: Monotonic, offset: u32, echo: u32) -> Option<u64> {
    now.millis().checked_sub(timestamp(now, offset).wrapping_sub(echo).into())
}

/// The smallest scale at which a header can tell a window of this size.
pub(crate) fn window_scale(bytes: usize) -> u8 {
    (0..WINDOW_SCALE_MAX).find(|scale| bytes >> scale <= usize::from(u16::MAX)).unwrap_or(WINDOW_SCALE_MAX)
}

/// The window in a SYN, which is never scaled.
pub(crate) fn initial_window(options: &StackOptions) -> u16 {
    u16::try_from(options.receive_buffer).unwrap_or(u16::MAX)
}

/// The result of a handshake. Each offer has only the options that both ends have.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Agreement {
    pub(crate) local: Offer,
    pub(crate) peer: Offer,
    /// The window in this end's SYN.
    pub(crate) window: u16,
    pub(crate) round_trip: RoundTrip,
    /// The handshake's timer expired more than once.
    pub(crate) has_timed_out_twice: bool,
}

/// What a segment does to a handshake.
#[derive(Clone, Copy, Debug)]
pub(crate) enum HandshakeStep {
    Nothing,
    /// The segment belongs to an older connection, and gets a reset.
    Reject,
    Refused,
    Complete(Agreement),
}

#[derive(Debug)]
pub(crate) struct Handshake {
    local: Offer,
    /// None in SYN-SENT.
    peer: Option<Offer>,
    window: u16,
    is_syn_due: bool,
    /// When the SYN was sent. None before that, and after it was sent twice.
    sent_once_at: Option<Monotonic>,
    is_sent: bool,
    retries: u8,
    retry_at: Monotonic,
    is_to_broker: bool,
}

impl Handshake {
    pub(crate) fn new(now: Monotonic, local: Offer, peer: Option<Offer>, window: u16) -> Handshake {
        Handshake {
            local,
            peer,
            window,
            is_syn_due: true,
            sent_once_at: None,
            is_sent: false,
            retries: 0,
            retry_at: now + RoundTrip::default().timeout(0),
            is_to_broker: false,
        }
    }

    /// This end connects to another broker.
    pub(crate) fn to_broker(now: Monotonic, local: Offer, window: u16) -> Handshake {
        Handshake { retry_at: now + BROKER_PAUSE_MIN, is_to_broker: true, ..Handshake::new(now, local, None, window) }
    }

    pub(crate) fn state(&self) -> TcpState {
        if self.peer.is_some() { TcpState::SynReceived } else { TcpState::SynSent }
    }

    /// RFC 9293, sections 3.10.7.3 and 3.10.7.4.
    pub(crate) fn on_segment(&mut self, now: Monotonic, header: &TcpHeader, address: IpAddr) -> HandshakeStep {
        let [is_syn, is_ack, is_reset] =
            [TcpFlags::SYN, TcpFlags::ACK, TcpFlags::RST].map(|flag| header.flags.has(flag));
        let acknowledges_syn = is_ack && header.ack == self.local.initial + 1;
        if is_reset {
            let is_valid = self.peer.map_or(acknowledges_syn, |peer| header.seq == peer.initial + 1);
            return if is_valid { HandshakeStep::Refused } else { HandshakeStep::Nothing };
        }
        if is_ack && !acknowledges_syn {
            return HandshakeStep::Reject;
        }
        if is_syn && self.peer.is_none() {
            self.peer = Some(Offer::of_syn(header, address));
        }
        let Some(peer) = self.peer else { return HandshakeStep::Nothing };
        let position = header.seq.after(peer.initial + 1);
        let is_in_window = if is_syn { position == -1 } else { (0..=i32::from(self.window)).contains(&position) };
        if !is_ack || !is_in_window {
            // The peer has lost the SYN-ACK, or both ends connect at once. A peer that has forgotten this handshake
            // answers with a reset.
            self.is_syn_due |= is_syn || is_ack;
            return HandshakeStep::Nothing;
        }
        HandshakeStep::Complete(Agreement {
            local: self.local.agreed_with(&peer),
            peer: peer.agreed_with(&self.local),
            window: self.window,
            round_trip: self.round_trip(now, header),
            has_timed_out_twice: self.retries > 1 && !self.is_to_broker,
        })
    }

    /// The early repetitions of a SYN to a broker are no sign of a loss. The echoed timestamp tells which one has arrived.
    fn round_trip(&self, now: Monotonic, last: &TcpHeader) -> RoundTrip {
        let mut round_trip = RoundTrip::after_handshake(self.retries > 0 && !self.is_to_broker);
        let echo = self.local.timestamp.zip(last.options.timestamps).filter(|_| self.is_to_broker);
        let echoed = echo.and_then(|(offset, timestamps)| echoed_millis(now, offset, timestamps.echo));
        if let Some(sent_at) = self.sent_once_at.or(echoed.map(|at| Monotonic::ZERO + Duration::from_millis(at))) {
            round_trip.measure(now, sent_at);
        }
        if self.is_to_broker {
            round_trip.set_broker();
        }
        round_trip
    }

    /// Returns false if `send` does, because the port is full.
    pub(crate) fn transmit(&mut self, now: Monotonic, send: impl FnOnce(TcpHeader) -> bool) -> bool {
        if self.is_syn_due && send(self.local.syn(now, self.window, self.peer.as_ref())) {
            self.sent_once_at = (!self.is_sent).then_some(now);
            (self.is_syn_due, self.is_sent) = (false, true);
        }
        !self.is_syn_due
    }

    pub(crate) fn deadline(&self) -> Monotonic {
        self.retry_at
    }

    /// Returns false if the handshake has failed.
    pub(crate) fn on_time(&mut self, now: Monotonic) -> bool {
        if now >= self.retry_at {
            self.retries += 1;
            self.is_syn_due = true;
            self.retry_at = now + self.pause();
        }
        self.retries <= if self.is_to_broker { BROKER_RETRIES_MAX } else { RETRIES_MAX }
    }

    fn pause(&self) -> Duration {
        match self.is_to_broker {
            true => BROKER_PAUSE_MAX.min(BROKER_PAUSE_MIN * (1 << self.retries.min(8))),
            false => RoundTrip::default().timeout(self.retries),
        }
    }
}
