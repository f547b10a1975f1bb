//! Leads the streams with TLS through their handshakes, and keeps their limits. The table ends those that fail.

use crate::secure::{Channel, Fault, HANDSHAKE_TIME_MAX, HandshakeStep, Handshakes, Negotiation, Stage, TlsMemory};
use crate::send_queue::SendQueue;
use crate::socket::Socket;
use crate::stream::{Phase, SEND_BYTES_PER_CALL, Sent, Stream, reason};
use crate::{Close, CloseReason, StreamEvent, StreamId, TlsCounts, TlsNews};
use base::{Monotonic, Principal, Slots, TimerToken, TimerWheel};
use std::io;
use std::time::Duration;
use tls::{Handshake, NodeTls, Side, TlsError};

/// While the memory for records is exhausted, a peer has this long for one record.
const STALL_TIME_MAX: Duration = Duration::from_secs(1);
/// Streams that one poll looks at for that.
const STALL_CHECKS: usize = 64;

/// What the streams with TLS share.
#[derive(Default)]
pub(crate) struct SecureStreams {
    node: NodeTls,
    memory: TlsMemory,
    handshakes: Handshakes,
    /// The next poll reports them.
    news: Vec<StreamEvent>,
    /// The index of the stream at which the search for stalled records goes on.
    next_stall_check: usize,
}

impl SecureStreams {
    pub(crate) fn has_news(&self) -> bool {
        !self.news.is_empty()
    }

    #[inline]
    pub(crate) fn needs_poll(&self) -> bool {
        self.has_news() || self.memory.is_exhausted()
    }

    /// As `Socket::receive`.
    #[inline(never)]
    pub(crate) fn receive(
        &mut self,
        now: Monotonic,
        id: StreamId,
        channel: &mut Channel,
        socket: &impl Socket,
        into: &mut [u8],
    ) -> io::Result<usize> {
        channel.receive(now, socket, &mut self.memory, into).map_err(|fault| self.report(id, channel, fault))
    }

    /// As `Stream::send_queued`.
    #[inline(never)]
    pub(crate) fn send<S: Socket>(&mut self, id: StreamId, stream: &mut Stream<S>) -> Sent {
        let channel = stream.channel.as_mut().expect("the stream has TLS");
        // Encryption takes about as long as the socket's copy.
        let mut left = SEND_BYTES_PER_CALL / 2;
        while channel.can_send(&stream.queue) {
            if left == 0 {
                return Sent::ShareUsed;
            }
            let sent = channel.send(&stream.socket, &mut self.memory, &mut stream.queue);
            match sent.map_err(|fault| self.report(id, channel, fault)) {
                Ok(0) => return Sent::Failed(CloseReason::Failed(None)),
                Ok(sent) => left = left.saturating_sub(sent),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    stream.writable = false;
                    return Sent::Blocked;
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Sent::Failed(reason(&error)),
            }
        }
        Sent::All
    }

    pub(crate) fn on_attached(&mut self, channel: &mut Channel) {
        channel.recount(&mut self.memory);
    }

    pub(crate) fn on_detached(&mut self, channel: &mut Channel) {
        channel.uncount(&mut self.memory);
    }

    /// Ends the handshake or the records of a channel.
    fn end_stage(&mut self, channel: &mut Channel, timers: &mut TimerWheel<StreamId>) {
        if let Stage::Handshake(negotiation) = channel.end_stage() {
            self.handshakes.end(negotiation.number);
            timers.cancel(negotiation.timer);
        }
        channel.recount(&mut self.memory);
    }

    pub(crate) fn node(&mut self) -> &mut NodeTls {
        &mut self.node
    }

    pub(crate) fn counts(&self) -> TlsCounts {
        TlsCounts {
            open_handshakes: self.handshakes.len(),
            held_bytes: self.memory.held() + self.handshakes.held_bytes(),
            copied_bytes: self.memory.copied(),
        }
    }

    /// `arm` starts the timer of a new handshake.
    pub(crate) fn start<S>(
        &mut self,
        id: StreamId,
        stream: &mut Stream<S>,
        side: Side,
        arm: impl FnOnce(Duration) -> TimerToken,
    ) {
        if let Some(negotiation) = stream.channel.as_mut().and_then(|channel| channel.negotiation()) {
            let unused = negotiation.handshake.replace(Handshake::new(side));
            return assert!(unused.is_some_and(|it| it.is_silent()), "the handshake has not read a byte");
        }
        assert!(stream.channel.is_none(), "a stream has one handshake");
        let host = if let Side::Client { host, .. } = &side { Some(host.clone()) } else { None };
        let number = self.handshakes.begin(id, stream.outgoing);
        let handshake = self.handshakes.offer(number, Handshake::new(side));
        let timer = arm(HANDSHAKE_TIME_MAX);
        stream.channel = Some(Box::new(Channel::new(Negotiation { handshake, number, timer }, host)));
    }

    /// Returns the principal of a client that has succeeded. After an error, the stream still has to send its alert.
    pub(crate) fn on_step<S>(
        &mut self,
        stream: Option<&mut Stream<S>>,
        step: HandshakeStep,
        timers: &mut TimerWheel<StreamId>,
    ) -> Result<Option<Principal>, Close> {
        self.handshakes.on_step_done();
        let Some(Stream { channel: Some(channel), readable, .. }) = stream else { return Ok(None) };
        let Some(negotiation) = channel.negotiation() else { return Ok(None) };
        let outcome = match step.result {
            Ok(None) => {
                negotiation.handshake = self.handshakes.offer(negotiation.number, step.handshake);
                Ok(None)
            }
            Ok(Some(established)) => {
                self.end_stage(channel, timers);
                channel.open(established.records, established.unread);
                *readable = true;
                Ok(established.principal)
            }
            Err(cause) => {
                self.tell(step.stream, TlsNews::Failed { cause, host: channel.host() });
                Err(Close::AfterSending)
            }
        };
        channel.queue_flight(&mut self.memory, &step.flight);
        outcome
    }

    /// Receives once from a stream in its handshake. Returns false if the stream waits for a step, and an error if it
    /// has to end.
    pub(crate) fn receive_handshake<S: Socket>(
        &mut self,
        id: StreamId,
        stream: &mut Stream<S>,
    ) -> Result<bool, CloseReason> {
        let channel = stream.channel.as_mut().expect("the stream has TLS");
        let Some(negotiation) = channel.negotiation() else { return Ok(false) };
        if stream.finish_announced && self.handshakes.awaits_first_step(negotiation.number) {
            // A signature for a client that has given up would only delay the others.
            self.fail(
                id,
                None,
                "the peer has left before its handshake began; check that it uses TLS, and this node's load",
            );
            return Err(CloseReason::PeerReset);
        }
        let Some(mut handshake) = negotiation.handshake.take() else { return Ok(false) };
        match Channel::receive_flight(&mut handshake, &stream.socket, &mut self.memory) {
            Ok(1..) => {}
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => stream.readable = false,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            end => {
                let reason = end.map_or_else(|error| reason(&error), |_| CloseReason::PeerReset);
                if !handshake.is_silent() || (stream.outgoing && reason == CloseReason::PeerReset) {
                    let cure = "check that it uses TLS and trusts this side's certificate";
                    self.fail(id, channel.host(), &format!("the peer has left during the handshake; {cure}"));
                }
                return Err(reason);
            }
        }
        negotiation.handshake = self.handshakes.offer(negotiation.number, handshake);
        Ok(true)
    }

    pub(crate) fn on_handshake_timeout<S>(&mut self, id: StreamId, stream: &Stream<S>) {
        let seconds = HANDSHAKE_TIME_MAX.as_secs();
        let text = format!("the handshake took more than {seconds} s; check the network and the load of both sides");
        self.fail(id, stream.channel.as_ref().and_then(|channel| channel.host()), &text);
    }

    /// A stream that closes during its handshake sends no plaintext.
    pub(crate) fn on_closing<S>(&mut self, stream: &mut Stream<S>, timers: &mut TimerWheel<StreamId>) {
        if let Some(channel) = stream.channel.as_mut().filter(|channel| !channel.is_open()) {
            self.end_stage(channel, timers);
            stream.queue = SendQueue::default();
        }
    }

    pub(crate) fn on_ended<S: Socket>(
        &mut self,
        stream: Stream<S>,
        says_goodbye: bool,
        timers: &mut TimerWheel<StreamId>,
    ) {
        let Some(mut channel) = stream.channel else { return };
        if says_goodbye {
            channel.say_goodbye(&stream.socket, None);
        }
        self.end_stage(&mut channel, timers);
        channel.uncount(&mut self.memory);
    }

    /// Reports the news. Returns the streams that have to end because they stall while memory is exhausted.
    #[cold]
    pub(crate) fn poll<S>(
        &mut self,
        now: Monotonic,
        streams: &Slots<Stream<S>>,
        events: &mut Vec<StreamEvent>,
    ) -> Vec<StreamId> {
        let mut stalled = Vec::new();
        let first = std::mem::take(&mut self.next_stall_check);
        let checks = if self.memory.is_exhausted() { STALL_CHECKS } else { 0 };
        for (token, stream) in streams.iter_from(first).take(checks) {
            self.next_stall_check = token.index() + 1;
            let since = stream.channel.as_ref().and_then(|channel| channel.stalled_since());
            let waits_for_peer = !stream.readable && !stream.essential && stream.phase == Phase::Open;
            if waits_for_peer && since.is_some_and(|since| since + STALL_TIME_MAX <= now) {
                self.fail(
                    StreamId(token),
                    None,
                    "the peer stalls within a record while memory is short; check its network",
                );
                stalled.push(StreamId(token));
            }
        }
        events.append(&mut self.news);
        stalled
    }

    /// A stream that has to end, because the handshakes exceed a limit.
    pub(crate) fn take_surplus(&mut self) -> Option<StreamId> {
        let text = "too many handshakes are open, and this one makes room; limit them with max.connections.per.ip";
        self.handshakes.surplus().inspect(|id| self.fail(*id, None, text))
    }

    pub(crate) fn hand_out_steps(&mut self) {
        while let Some(step) = self.handshakes.next_step() {
            self.tell(step.stream, TlsNews::Step(step));
        }
    }

    fn fail(&mut self, stream: StreamId, host: Option<String>, cause: &str) {
        self.tell(stream, TlsNews::Failed { cause: TlsError::new(cause), host });
    }

    fn report(&mut self, stream: StreamId, channel: &Channel, fault: Fault) -> io::Error {
        match fault {
            Fault::Socket(error) => error,
            Fault::Tls(cause) => {
                self.tell(stream, TlsNews::Failed { cause, host: channel.host() });
                io::ErrorKind::InvalidData.into()
            }
        }
    }

    fn tell(&mut self, stream: StreamId, news: TlsNews) {
        self.news.push(StreamEvent::Tls { stream, news: Box::new(news) });
    }
}
