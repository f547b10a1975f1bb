//! Carries the control plane's connections to other brokers through a port, to which its kernel may have no route.
//!
//! Each *tunnel* joins a *local* stream on a Unix socket and a *remote* one on the port. It copies bytes, so TLS and SASL
//! run from the control plane to the other broker. `names::tunnel` has the question and the answer that come first.

use crate::broker_port::Route;
use crate::ports::{PortSocket, Ports};
use crate::socket::Socket;
use crate::stream_table::StreamTable;
use crate::{Close, CloseReason, StreamEvent, StreamId};
use base::{ListenerId, SortedMap, SortedSet};
use names::tunnel::{QUESTION_BYTES, TunnelAnswer, decode_question};
use std::net::SocketAddr;

/// Beside the listener of the link. Those for clients are numbered from 0.
pub(crate) const TUNNEL_LISTENER: ListenerId = ListenerId(u16::MAX - 1);
/// A tunnel stops reading from one stream while the other has so many bytes to send.
const QUEUED_MAX: usize = 256 << 10;
/// Bytes that one event takes from a remote stream.
const RECEIVED_AT_ONCE: usize = 64 << 10;

/// One stream of a tunnel. Each variant has the other stream, if there is one.
#[derive(Debug)]
enum End {
    /// A local stream, with the first bytes of its question.
    Asking(Vec<u8>),
    /// A local stream whose answer waits for the handshake.
    Connecting(StreamId),
    Local(StreamId),
    Remote(StreamId),
    /// Its `Closed` event is still to come.
    Closing,
}

pub(crate) struct Tunnels {
    /// The inter-broker listener.
    listener: ListenerId,
    ends: SortedMap<StreamId, End>,
    /// Streams that are connecting or paused. No event tells when they can go on.
    waiting: SortedSet<StreamId>,
    buffer: Vec<u8>,
    events: Vec<StreamEvent>,
}

impl Tunnels {
    pub(crate) fn new(listener: ListenerId) -> Tunnels {
        let buffer = vec![0; RECEIVED_AT_ONCE];
        Tunnels { listener, ends: SortedMap::new(), waiting: SortedSet::new(), buffer, events: Vec::new() }
    }

    fn takes(&self, event: &StreamEvent) -> bool {
        match event {
            StreamEvent::Opened { listener, .. } => *listener == TUNNEL_LISTENER,
            event => event.stream().is_some_and(|stream| self.ends.contains_key(&stream)),
        }
    }

    /// Handles the events of tunnels from the index `first` on, and removes them. The others keep their order.
    #[inline]
    pub(crate) fn take_events<S: Socket + From<PortSocket>>(
        &mut self,
        table: &mut StreamTable<S>,
        ports: &mut Ports,
        events: &mut Vec<StreamEvent>,
        first: usize,
    ) {
        if !events[first..].iter().any(|event| self.takes(event)) {
            return;
        }
        let mut taken = std::mem::take(&mut self.events);
        taken.extend(events.drain(first..));
        for event in taken.drain(..) {
            events.extend(if self.takes(&event) { self.on_event(table, ports, event) } else { Some(event) });
        }
        self.events = taken;
    }

    /// Returns the event of a new client, if a tunnel has become one.
    fn on_event<S: Socket + From<PortSocket>>(
        &mut self,
        table: &mut StreamTable<S>,
        ports: &mut Ports,
        event: StreamEvent,
    ) -> Option<StreamEvent> {
        match event {
            StreamEvent::Opened { stream, .. } => {
                table.set_essential(stream);
                self.ends.insert(stream, End::Asking(Vec::new()));
            }
            StreamEvent::Received { stream, .. } if table.has_peer_left(stream) => self.abandon(table, stream),
            StreamEvent::Received { stream, bytes } => match self.ends.get_mut(&stream)? {
                End::Asking(question) if question.len() + bytes.len() <= QUESTION_BYTES => {
                    question.extend_from_slice(&bytes);
                    let address = decode_question(question.first_chunk()?);
                    return self.connect(table, ports, stream, address);
                }
                End::Local(remote) => pass_on(table, &mut self.waiting, [stream, *remote], &bytes),
                // These bytes have not waited for the answer.
                _ => self.abandon(table, stream),
            },
            StreamEvent::Readable { stream } => {
                let count = table.receive(stream, &mut self.buffer);
                let &End::Remote(local) = self.ends.get(&stream)? else { return None };
                if count > 0 {
                    self.answer_if_connecting(table, local);
                    pass_on(table, &mut self.waiting, [stream, local], &self.buffer[..count]);
                }
            }
            // The rest of the response is read when the local stream has room.
            StreamEvent::PeerFinishing { stream } if matches!(self.ends.get(&stream), Some(End::Remote(_))) => {}
            StreamEvent::PeerFinished { stream } | StreamEvent::PeerFinishing { stream } => self.abandon(table, stream),
            StreamEvent::Closed { stream, reason } => self.on_closed(table, stream, reason),
            _ => {}
        }
        None
    }

    fn connect<S: Socket + From<PortSocket>>(
        &mut self,
        table: &mut StreamTable<S>,
        ports: &mut Ports,
        local: StreamId,
        address: SocketAddr,
    ) -> Option<StreamEvent> {
        let refusal = match ports.route_to_broker(address.ip()) {
            Route::Own if ports.listens_on(self.listener, address) => {
                answer(table, local, TunnelAnswer::Connected);
                self.ends.remove(&local);
                table.pin_as_client(local);
                let peer = Some(SocketAddr::new(address.ip(), 0));
                return Some(StreamEvent::Opened { stream: local, listener: self.listener, peer });
            }
            Route::Own => TunnelAnswer::Refused,
            Route::Kernel => TunnelAnswer::NoRoute,
            Route::Port => match ports.connect(address, |socket| table.open_outgoing(socket.into())) {
                Ok(remote) => {
                    self.ends.insert(local, End::Connecting(remote));
                    self.ends.insert(remote, End::Remote(local));
                    self.waiting.insert(local);
                    return None;
                }
                Err(_) => TunnelAnswer::Unreachable,
            },
        };
        answer(table, local, refusal);
        self.close(table, local, Close::Now);
        None
    }

    fn answer_if_connecting<S: Socket>(&mut self, table: &StreamTable<S>, local: StreamId) {
        if let Some(&End::Connecting(remote)) = self.ends.get(&local) {
            answer(table, local, TunnelAnswer::Connected);
            self.ends.insert(local, End::Local(remote));
        }
    }

    fn on_closed<S: Socket>(&mut self, table: &mut StreamTable<S>, stream: StreamId, reason: CloseReason) {
        if let Some(&End::Remote(local)) = self.ends.get(&stream) {
            if let Some(End::Connecting(_)) = self.ends.get(&local) {
                let is_silent = reason == CloseReason::TimedOut;
                answer(table, local, if is_silent { TunnelAnswer::Unreachable } else { TunnelAnswer::Refused });
            }
            self.close(table, local, Close::AfterSending);
        } else {
            self.abandon(table, stream);
        }
        self.ends.remove(&stream);
    }

    /// The control plane has given a local stream up. Its last request must not leave later, because a transaction marker
    /// could then arrive after its repetition.
    fn abandon<S: Socket>(&mut self, table: &mut StreamTable<S>, local: StreamId) {
        if let Some(&(End::Connecting(remote) | End::Local(remote))) = self.ends.get(&local) {
            self.close(table, remote, Close::Reset);
        }
        self.close(table, local, Close::Now);
    }

    fn close<S: Socket>(&mut self, table: &mut StreamTable<S>, stream: StreamId, close: Close) {
        table.close(stream, close);
        self.ends.entry(stream).and_modify(|end| *end = End::Closing);
    }

    /// Follows each flush. Answers the streams that are connected now, and reads from those whose partner has room.
    #[inline]
    pub(crate) fn go_on<S: Socket>(&mut self, table: &mut StreamTable<S>) {
        if self.waiting.is_empty() {
            return;
        }
        let mut waiting = std::mem::take(&mut self.waiting);
        waiting.retain(|stream| match self.ends.get(stream) {
            Some(&End::Connecting(remote)) if table.is_established(remote) => {
                self.answer_if_connecting(table, *stream);
                false
            }
            Some(&(End::Local(other) | End::Remote(other))) if table.queued(other) < QUEUED_MAX => {
                table.resume(*stream);
                false
            }
            Some(End::Connecting(_) | End::Local(_) | End::Remote(_)) => true,
            _ => false,
        });
        self.waiting = waiting;
    }
}

fn pass_on<S: Socket>(
    table: &mut StreamTable<S>,
    waiting: &mut SortedSet<StreamId>,
    [from, to]: [StreamId; 2],
    bytes: &[u8],
) {
    table.send_copied(to, bytes);
    if table.queued(to) >= QUEUED_MAX {
        table.pause(from);
        waiting.insert(from);
    }
}

/// The answer is the first byte of its stream, so the socket has room. It must not wait in the queue, where TLS would
/// encrypt it.
fn answer<S: Socket>(table: &StreamTable<S>, local: StreamId, answer: TunnelAnswer) {
    // If this fails, the stream has ended, and an event says so.
    table.socket(local).inspect(|socket| drop(socket.send_bytes(&[answer as u8])));
}
