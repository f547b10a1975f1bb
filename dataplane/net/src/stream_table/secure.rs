//! What the table does for streams with TLS: it leads them through their handshakes, and keeps their limits.

use super::{Received, StreamTable};
use crate::secure::{Channel, Fault, HANDSHAKE_TIME_MAX, HandshakeStep, Handshakes, Negotiation, Stage, TlsMemory};
use crate::send_queue::SendQueue;
use crate::socket::Socket;
use crate::stream::{Phase, SEND_BYTES_PER_CALL, Sent, Stream, reason};
use crate::{Close, CloseReason, StreamEvent, StreamId, TlsCounts, TlsNews};
use base::{Monotonic, Principal, TimerWheel};
use std::io;
use std::time::Duration;
use tls::{Handshake, NodeTls, Side, TlsError};

/// While the memory for records is exhausted, a peer has this long for one record.
const STALL_TIME_MAX: Duration = Duration::from_secs(1);
/// Streams that one poll looks at for that.
const STALL_CHECKS: usize = 64;

/// What the streams with TLS share.
#[derive(Default)]
pub(super) struct SecureStreams {
    node: NodeTls,
    memory: TlsMemory,
    handshakes: Handshakes,
    /// The next poll reports them.
    news: Vec<StreamEvent>,
    /// The index of the stream at which the search for stalled records goes on.
    next_stall_check: usize,
}

impl SecureStreams {
    pub(super) fn has_news(&self) -> bool {
        !self.news.is_empty()
    }

    #[inline]
    pub(super) fn needs_poll(&self) -> bool {
        self.has_news() || self.memory.is_exhausted()
    }

    /// As `Socket::receive`.
    #[inline(never)]
    pub(super) fn receive(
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
    pub(super) fn send<S: Socket>(&mut self, id: StreamId, stream: &mut Stream<S>) -> Sent {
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

    pub(super) fn on_attached(&mut self, channel: &mut Channel) {
        channel.recount(&mut self.memory);
    }

    pub(super) fn on_detached(&mut self, channel: &mut Channel) {
        channel.uncount(&mut self.memory);
    }

    /// Ends the handshake or the records of a channel.
    pub(super) fn end_stage(&mut self, channel: &mut Channel, timers: &mut TimerWheel<StreamId>) {
        if let Stage::Handshake(negotiation) = channel.end_stage() {
            self.handshakes.end(negotiation.number);
            timers.cancel(negotiation.timer);
        }
        channel.recount(&mut self.memory);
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

impl<S: Socket> StreamTable<S> {
    pub(crate) fn node_tls(&mut self) -> &mut NodeTls {
        &mut self.secure.node
    }

    pub(crate) fn tls_counts(&self) -> TlsCounts {
        let SecureStreams { memory, handshakes, .. } = &self.secure;
        TlsCounts {
            open_handshakes: handshakes.len(),
            held_bytes: memory.held() + handshakes.held_bytes(),
            copied_bytes: memory.copied(),
        }
    }

    pub(crate) fn start_tls(&mut self, id: StreamId, side: Side) {
        let Some(stream) = self.streams.get_mut(id.0) else { return };
        if let Some(negotiation) = stream.channel.as_mut().and_then(|channel| channel.negotiation()) {
            let unused = negotiation.handshake.replace(Handshake::new(side));
            return assert!(unused.is_some_and(|it| it.is_silent()), "the handshake has not read a byte");
        }
        assert!(stream.channel.is_none(), "a stream has one handshake");
        let host = if let Side::Client { host, .. } = &side { Some(host.clone()) } else { None };
        let number = self.secure.handshakes.begin(id, stream.outgoing);
        let handshake = self.secure.handshakes.offer(number, Handshake::new(side));
        let timer = self.timers.insert(self.now + HANDSHAKE_TIME_MAX, id);
        stream.channel = Some(Box::new(Channel::new(Negotiation { handshake, number, timer }, host)));
        self.run_handshakes();
    }

    pub(crate) fn on_handshake_step(&mut self, step: HandshakeStep) -> Option<(StreamId, Principal)> {
        let id = step.stream;
        self.secure.handshakes.on_step_done();
        let principal = self.apply_step(step);
        self.enlist(id);
        self.run_handshakes();
        Some(id).zip(principal)
    }

    fn apply_step(&mut self, step: HandshakeStep) -> Option<Principal> {
        let stream = self.streams.get_mut(step.stream.0)?;
        let channel = stream.channel.as_mut()?;
        let number = channel.negotiation()?.number;
        channel.queue_flight(&mut self.secure.memory, &step.flight);
        match step.result {
            Ok(None) => channel.negotiation()?.handshake = self.secure.handshakes.offer(number, step.handshake),
            Ok(Some(established)) => {
                self.secure.end_stage(channel, &mut self.timers);
                channel.open(established.records, established.unread);
                stream.readable = true;
                return established.principal;
            }
            // The peer has to get the alert.
            Err(cause) => self.fail(step.stream, cause, Close::AfterSending),
        }
        None
    }

    /// Receives once from a stream in its handshake.
    #[inline(never)]
    pub(super) fn receive_handshake(&mut self, id: StreamId) -> Received {
        let Some(Stream { channel: Some(channel), socket, readable, outgoing, finish_announced, .. }) =
            self.streams.get_mut(id.0)
        else {
            unreachable!("the stream has TLS")
        };
        let Some(negotiation) = channel.negotiation() else { return Received::NotRead };
        if *finish_announced && self.secure.handshakes.awaits_first_step(negotiation.number) {
            // A signature for a client that has given up would only delay the others.
            let text =
                "the peer has left before its handshake could begin; check that it uses TLS, and this node's load";
            self.fail(id, TlsError::new(text), Close::Now);
            return Received::Something;
        }
        // When its step returns, the stream is listed again.
        let Some(mut handshake) = negotiation.handshake.take() else { return Received::NotRead };
        match Channel::receive_flight(&mut handshake, socket, &mut self.secure.memory) {
            Ok(1..) => {}
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => *readable = false,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            end => {
                let reason = end.map_or_else(|error| reason(&error), |_| CloseReason::PeerReset);
                if !handshake.is_silent() || (*outgoing && reason == CloseReason::PeerReset) {
                    let cause = TlsError::new(
                        "the peer has left during the handshake; check that it uses TLS and trusts this side's certificate",
                    );
                    self.secure.tell(id, TlsNews::Failed { cause, host: channel.host() });
                }
                self.end(id, reason);
                return Received::Something;
            }
        }
        negotiation.handshake = self.secure.handshakes.offer(negotiation.number, handshake);
        self.enlist(id);
        self.run_handshakes();
        Received::Something
    }

    /// Only a handshake gives an open stream a timer.
    pub(super) fn on_handshake_timer(&mut self, id: StreamId) {
        let seconds = HANDSHAKE_TIME_MAX.as_secs();
        let text = format!("the handshake took more than {seconds} s; check the network and the load of both sides");
        self.fail(id, TlsError::new(text), Close::Now);
    }

    /// A stream that closes during its handshake sends no plaintext.
    pub(super) fn abandon_handshake(&mut self, id: StreamId) {
        let Some(Stream { channel: Some(channel), queue, .. }) = self.streams.get_mut(id.0) else { return };
        if !channel.is_open() {
            self.secure.end_stage(channel, &mut self.timers);
            *queue = SendQueue::default();
        }
    }

    #[cold]
    pub(super) fn poll_tls(&mut self, events: &mut Vec<StreamEvent>) {
        if self.secure.memory.is_exhausted() {
            self.end_stalled();
        }
        events.append(&mut self.secure.news);
    }

    fn end_stalled(&mut self) {
        let mut stalled = Vec::new();
        let first = std::mem::take(&mut self.secure.next_stall_check);
        for (token, stream) in self.streams.iter_from(first).take(STALL_CHECKS) {
            self.secure.next_stall_check = token.index() + 1;
            let since = stream.channel.as_ref().and_then(|channel| channel.stalled_since());
            let waits_for_peer = !stream.readable && !stream.essential && stream.phase == Phase::Open;
            if waits_for_peer && since.is_some_and(|since| since + STALL_TIME_MAX <= self.now) {
                stalled.push(StreamId(token));
            }
        }
        for id in stalled {
            let text = "the peer stalls within a record while memory is short; check its network";
            self.fail(id, TlsError::new(text), Close::Now);
        }
    }

    /// Keeps the limits, and hands out the steps that may run.
    fn run_handshakes(&mut self) {
        while let Some(id) = self.secure.handshakes.surplus() {
            let text = "too many handshakes are open, and this one makes room; limit them with max.connections.per.ip";
            self.fail(id, TlsError::new(text), Close::Now);
        }
        while let Some(step) = self.secure.handshakes.next_step() {
            self.secure.tell(step.stream, TlsNews::Step(step));
        }
    }

    fn fail(&mut self, id: StreamId, cause: TlsError, close: Close) {
        let host = self.streams.get(id.0).and_then(|stream| stream.channel.as_ref()?.host());
        self.secure.tell(id, TlsNews::Failed { cause, host });
        self.close(id, close);
    }
}
