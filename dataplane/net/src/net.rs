//! The network of one core: the table of all its streams, and the two parts that bring their sockets: the host, and
//! the ports that bypass its kernel.

use crate::broker_port::Route;
use crate::host::Host;
use crate::moving_stream::MovingStream;
use crate::ports::{PortId, PortSocket, Ports};
use crate::send_queue::SendQueue;
use crate::socket::Socket;
use crate::stream_table::StreamTable;
use crate::tunnels::{TUNNEL_LISTENER, Tunnels};
use crate::{StreamEvent, StreamId, Streams};
use arena::Arena;
use base::{ListenerId, Monotonic, Now};
use port::Port;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;
use tcp::{Stack, StackOptions};

/// Clients that one poll accepts.
const ACCEPTS_PER_POLL: usize = 16;
/// A loop that polls ports asks the host for ready sockets at most this often, because that takes a system call.
const HOST_INTERVAL: Duration = Duration::from_micros(50);
/// A poll is complete when no frame waits in any port, and `core/src/clients/socket_drain.rs` waits for such a poll. A flood
/// never lets the ports run empty, so a poll also counts after this many frames. No receive ring holds more.
const FRAMES_PER_COMPLETE_POLL: usize = 16_384;
/// Polls that may read from one burst. Each large request in it needs one. What is unread after them is copied twice.
const POLLS_PER_BURST: u8 = 8;

/// The socket of a stream, from either part.
pub enum AnySocket<S> {
    Host(S),
    Port(PortSocket),
}

impl<S> From<PortSocket> for AnySocket<S> {
    fn from(socket: PortSocket) -> AnySocket<S> {
        AnySocket::Port(socket)
    }
}

impl<S: Socket> Socket for AnySocket<S> {
    #[inline(always)]
    fn receive(&self, into: &mut [u8]) -> io::Result<usize> {
        match self {
            AnySocket::Host(socket) => socket.receive(into),
            AnySocket::Port(socket) => socket.receive(into),
        }
    }

    #[inline]
    fn send(&self, queue: &SendQueue) -> io::Result<usize> {
        match self {
            AnySocket::Host(socket) => socket.send(queue),
            AnySocket::Port(socket) => socket.send(queue),
        }
    }

    fn send_bytes(&self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            AnySocket::Host(socket) => socket.send_bytes(bytes),
            AnySocket::Port(socket) => socket.send_bytes(bytes),
        }
    }

    fn finish_sending(&mut self) {
        match self {
            AnySocket::Host(socket) => socket.finish_sending(),
            AnySocket::Port(socket) => socket.finish_sending(),
        }
    }

    fn reset(&mut self) {
        match self {
            AnySocket::Host(socket) => socket.reset(),
            AnySocket::Port(socket) => socket.reset(),
        }
    }

    fn is_movable(&self) -> bool {
        match self {
            AnySocket::Host(socket) => socket.is_movable(),
            AnySocket::Port(socket) => socket.is_movable(),
        }
    }

    fn set_broker(&mut self) {
        match self {
            AnySocket::Host(socket) => socket.set_broker(),
            AnySocket::Port(socket) => socket.set_broker(),
        }
    }
}

pub struct Net<H: Host> {
    table: StreamTable<AnySocket<H::Socket>>,
    host: H,
    ports: Ports,
    /// With ports: when the host is polled again.
    next_host_poll: Monotonic,
    /// The frames since somebody has asked for a complete poll. None if nobody waits for one.
    frames_since_asked: Option<usize>,
    /// 0 when no further poll reads from the last burst.
    polls_left_in_burst: u8,
    /// The ports do not have their buffers back.
    is_in_burst: bool,
    /// Only on the core that the control plane talks to.
    tunnels: Option<Box<Tunnels>>,
    arena: Arena,
}

impl<H: Host> Net<H> {
    /// `arena` is the core's memory for received bytes.
    pub(crate) fn with_host(host: H, arena: Arena, now: Now) -> Net<H> {
        let table = StreamTable::new(arena.clone(), now.monotonic);
        Net {
            table,
            host,
            ports: Ports::default(),
            next_host_poll: Monotonic::ZERO,
            frames_since_asked: None,
            polls_left_in_burst: 0,
            is_in_burst: false,
            tunnels: None,
            arena,
        }
    }

    /// Serves connections on this core's queue of a port, with a TCP stack of its own. From now on the loop has to
    /// poll.
    pub fn add_port(&mut self, now: Now, port: Box<dyn Port>, options: StackOptions) -> PortId {
        self.ports.add(port, Stack::new(options, self.arena.clone(), now.monotonic))
    }

    /// Accepts the clients that arrive on this core's queue of the port. A listener may have several addresses.
    pub fn listen_on_port(&mut self, listener: ListenerId, port: PortId, address: SocketAddr) -> io::Result<()> {
        self.ports.listen(listener, port, address)
    }

    /// Lets processes of this host reach other brokers through the port of `Ports::reach_brokers_through`, by a Unix socket
    /// at this path. One that asks for an address of that port becomes a client of `listener`.
    pub fn listen_for_tunnels(&mut self, path: &Path, listener: ListenerId) -> io::Result<()> {
        self.host.listen_local(TUNNEL_LISTENER, path)?;
        self.tunnels = Some(Box::new(Tunnels::new(listener)));
        Ok(())
    }

    /// For calls that only one kind of host has. They report ready sockets to the table.
    pub(crate) fn host_and_table(&mut self) -> (&mut H, &mut StreamTable<<Self as Streams>::Socket>) {
        (&mut self.host, &mut self.table)
    }

    /// Lets the host report when the new stream is ready. Drops the stream if that fails.
    fn register(&mut self, stream: StreamId) -> io::Result<StreamId> {
        let Some(AnySocket::Host(socket)) = self.table.socket(stream) else {
            unreachable!("the host has just made it")
        };
        self.host.register(stream, socket).inspect_err(|_| drop(self.table.detach(stream)))?;
        Ok(stream)
    }

    #[inline]
    fn accept(&mut self, now: Now, budget: usize, events: &mut Vec<StreamEvent>) -> usize {
        let mut done = 0;
        while done < budget.min(ACCEPTS_PER_POLL)
            && let Some((listener, accepted)) = self.host.accept(now)
        {
            done += 1;
            let opened = accepted.and_then(|(socket, peer)| {
                let stream = self.table.open(AnySocket::Host(socket));
                Ok(StreamEvent::Opened { stream: self.register(stream)?, listener, peer })
            });
            events.push(opened.unwrap_or_else(|error| StreamEvent::AcceptFailed { listener, error }));
        }
        done
    }

    /// Takes a burst from each port, and asks the host if that is due. Returns the number of frames, and whether all
    /// ready sockets are known.
    fn begin_bursts(&mut self, now: Monotonic) -> (usize, bool) {
        self.end_bursts();
        self.is_in_burst = true;
        let table = &mut self.table;
        let (frames, is_drained) = self.ports.begin_bursts(now, |stream, news| table.on_ready(stream, news));
        let mut knows_host = false;
        if now >= self.next_host_poll && self.host.may_have_news() {
            self.next_host_poll = now + HOST_INTERVAL;
            knows_host = self.host.poll(|stream, readiness| table.on_ready(stream, readiness));
        }
        let knows_all = knows_host && (is_drained || self.frames_since_asked >= Some(FRAMES_PER_COMPLETE_POLL));
        self.frames_since_asked = self.frames_since_asked.filter(|_| !knows_all).map(|earlier| earlier + frames);
        self.polls_left_in_burst = if frames > 0 { POLLS_PER_BURST } else { 1 };
        (frames, knows_all)
    }

    fn end_bursts(&mut self) {
        self.polls_left_in_burst = 0;
        if std::mem::take(&mut self.is_in_burst) {
            self.ports.end_bursts();
        }
    }

    /// As `poll`. The frames of a burst count as work, but take nothing from the budget of the streams.
    fn poll_with_ports(&mut self, now: Now, budget: usize, events: &mut Vec<StreamEvent>) -> usize {
        let (frames, knows_all) = if self.holds_frames() { (0, false) } else { self.begin_bursts(now.monotonic) };
        let earlier_events = events.len();
        let mut done = self.table.poll(now, budget, knows_all, events);
        self.polls_left_in_burst = if self.table.has_heads() { self.polls_left_in_burst - 1 } else { 0 };
        // The owner of a readable stream copies straight from the burst, which then ends with the next flush or poll.
        if !self.table.take_announced() && !self.holds_frames() {
            self.end_bursts();
        }
        let table = &mut self.table;
        // The stacks have done the handshakes, so these clients cost little. Busy streams must not keep them out.
        for _ in 0..ACCEPTS_PER_POLL {
            let Some((listener, stream, peer)) = self.ports.accept(|socket| table.open(AnySocket::Port(socket))) else {
                break;
            };
            events.push(StreamEvent::Opened { stream, listener, peer: Some(peer) });
            done += 1;
        }
        done += self.accept(now, budget.saturating_sub(done), events);
        if let Some(tunnels) = &mut self.tunnels {
            tunnels.take_events(&mut self.table, &mut self.ports, events, earlier_events);
        }
        budget.min(frames + done)
    }
}

impl<H: Host> Streams for Net<H> {
    type Socket = AnySocket<H::Socket>;
    type Detached = MovingStream<H::MovingSocket>;

    fn table(&self) -> &StreamTable<Self::Socket> {
        &self.table
    }

    fn table_mut(&mut self) -> &mut StreamTable<Self::Socket> {
        &mut self.table
    }

    fn listen(&mut self, listener: ListenerId, address: SocketAddr) -> io::Result<SocketAddr> {
        self.host.listen(listener, address)
    }

    fn listen_local(&mut self, listener: ListenerId, path: &Path) -> io::Result<()> {
        self.host.listen_local(listener, path)
    }

    fn connect(&mut self, address: SocketAddr, receive_buffer: Option<usize>) -> io::Result<StreamId> {
        if self.ports.route_to_broker(address.ip()) == Route::Port {
            return self.ports.connect(address, |socket| self.table.open_outgoing(AnySocket::Port(socket)));
        }
        let socket = self.host.connect(address, receive_buffer)?;
        let stream = self.table.open_outgoing(AnySocket::Host(socket));
        self.register(stream)
    }

    fn connect_local(&mut self, path: &Path, send_buffer: usize) -> io::Result<StreamId> {
        let socket = self.host.connect_local(path, send_buffer)?;
        let stream = self.table.open_outgoing(AnySocket::Host(socket));
        self.register(stream)
    }

    fn set_listener_paused(&mut self, listener: ListenerId, paused: bool) {
        self.host.set_listener_paused(listener, paused);
        self.ports.set_listener_paused(listener, paused);
    }

    fn ports(&mut self) -> &mut Ports {
        &mut self.ports
    }

    #[inline]
    fn holds_frames(&self) -> bool {
        self.polls_left_in_burst > 0
    }

    fn wakes_loop(&self) -> bool {
        self.ports.is_empty()
    }

    fn complete_polls(&mut self) -> u64 {
        self.host.expect_news();
        self.frames_since_asked.get_or_insert(0);
        self.table.complete_polls()
    }

    fn look(&mut self) -> bool {
        // The next poll takes up what the host has answered.
        self.next_host_poll = Monotonic::ZERO;
        self.host.look(|stream, readiness| self.table.on_ready(stream, readiness)) || self.table.has_work()
    }

    fn poll(&mut self, now: Now, budget: usize, events: &mut Vec<StreamEvent>) -> usize {
        if !self.ports.is_empty() {
            return self.poll_with_ports(now, budget, events);
        }
        let knows_all = self.host.poll(|stream, readiness| self.table.on_ready(stream, readiness));
        let done = self.table.poll(now, budget, knows_all, events);
        // Accept last: nothing may be read from a new client before it is admitted.
        done + self.accept(now, budget - done, events)
    }

    fn flush(&mut self, now: Now) {
        self.table.flush(now);
        if !self.ports.is_empty() {
            self.end_bursts();
            self.ports.flush(now.monotonic);
            if let Some(tunnels) = &mut self.tunnels {
                tunnels.go_on(&mut self.table);
            }
        }
    }

    fn detach(&mut self, stream: StreamId) -> Option<Self::Detached> {
        if !self.is_movable(stream) {
            return None;
        }
        Some(self.table.detach(stream)?.map_socket(|socket| match socket {
            AnySocket::Host(socket) => self.host.detach(stream, socket),
            AnySocket::Port(_) => unreachable!("the socket of a port is not movable"),
        }))
    }

    fn attach(&mut self, detached: Self::Detached) -> Option<StreamId> {
        let stream = self.table.attach(detached.map_socket(|socket| AnySocket::Host(self.host.attach(socket))));
        self.register(stream).ok()
    }

    #[inline]
    fn next_deadline(&self) -> Option<Monotonic> {
        let streams = self.table.next_deadline();
        let earlier = |one: Option<Monotonic>, other: Monotonic| Some(one.map_or(other, |one| one.min(other)));
        let own = self.host.next_deadline().map_or(streams, |host| earlier(streams, host));
        if self.ports.is_empty() { own } else { self.ports.next_deadline().map_or(own, |ports| earlier(own, ports)) }
    }
}
