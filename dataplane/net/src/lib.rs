//! The connections of one core: polled byte streams with owned buffers.
//!
//! `dataplane/core` has one `Streams` per core. This crate knows nothing of Kafka's requests. `Net` implements
//! `Streams` with two parts. Its `Host` is `kernel_socket` with non-blocking sockets, or `sim` with a simulated
//! network, so the simulator runs the production code. Its `Ports` run our own TCP on ports that bypass the kernel.
//! `secure` puts TLS on the sockets of both.
//! Invariants: an idle stream holds no buffer. A stream that was opened or attached ends with exactly one `Closed`
//! event, or is detached. The bytes of a stream arrive and leave in order, also when it is paused or moves to another
//! core. Tests: `tests/`.
#![forbid(unsafe_code)]

mod broker_port;
mod host;
pub mod kernel_socket;
mod ledger;
mod moving_stream;
mod net;
mod ports;
mod readiness;
mod receive_memory;
mod secure;
mod secure_streams;
mod send_queue;
#[cfg(feature = "sim")]
pub mod sim;
mod socket;
mod stream;
mod stream_table;
mod tunnels;

use arena::{Buffer, BufferRef};
use base::{ListenerId, Monotonic, Now, Principal, SlotToken};
pub use ports::{PortId, PortNotice, PortStatus, Ports};
pub use secure::{HandshakeStep, TlsCounts, TlsNews};
use socket::Socket;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use stream_table::StreamTable;
use tls::{NodeTls, Side};

/// A stream of this core. On another core, the same connection has another id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamId(SlotToken);

impl StreamId {
    /// An index for data about the stream. It is smaller than the largest number of streams that were open at once.
    pub fn index(self) -> usize {
        self.0.index()
    }

    /// The id as a number, for messages that come back to the owner of the stream.
    pub fn to_bits(self) -> u64 {
        self.0.to_bits()
    }

    pub fn from_bits(bits: u64) -> StreamId {
        StreamId(SlotToken::from_bits(bits))
    }
}

/// The events of one stream come in the order in which they happened.
#[derive(Debug)]
pub enum StreamEvent {
    /// A client has connected. Nothing was read from it yet, so it can be refused or moved to another core. `peer` is
    /// `None` for a process of this host that has connected to a Unix socket.
    Opened { stream: StreamId, listener: ListenerId, peer: Option<SocketAddr> },
    /// Received bytes, at least one.
    Received { stream: StreamId, bytes: BufferRef },
    /// A stream of `connect` may have bytes. Its owner takes them with `receive`.
    Readable { stream: StreamId },
    /// The buffer that `set_target` gave to the stream is full.
    Filled { stream: StreamId, buffer: Buffer },
    /// The peer sends no more, and may still read. The owner of the stream sends the last answers and closes it.
    PeerFinished { stream: StreamId },
    /// The peer of a paused stream sends no more. Its last bytes are still unread. `PeerFinished` follows after them.
    PeerFinishing { stream: StreamId },
    /// A stream whose socket was full has sent more of its queue. `queued` bytes are left.
    Writable { stream: StreamId, queued: usize },
    /// Only streams of `start_tls` have this event.
    Tls { stream: StreamId, news: Box<TlsNews> },
    /// The stream has ended, and its id is invalid.
    Closed { stream: StreamId, reason: CloseReason },
    /// The system refused to accept a client. The listener tries again after a pause.
    AcceptFailed { listener: ListenerId, error: io::Error },
}

impl StreamEvent {
    fn stream(&self) -> Option<StreamId> {
        match self {
            StreamEvent::Opened { stream, .. }
            | StreamEvent::Received { stream, .. }
            | StreamEvent::Readable { stream }
            | StreamEvent::Filled { stream, .. }
            | StreamEvent::PeerFinished { stream }
            | StreamEvent::PeerFinishing { stream }
            | StreamEvent::Writable { stream, .. }
            | StreamEvent::Tls { stream, .. }
            | StreamEvent::Closed { stream, .. } => Some(*stream),
            StreamEvent::AcceptFailed { .. } => None,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CloseReason {
    /// This node has called `close`.
    Local,
    /// The peer has reset the connection.
    PeerReset,
    /// The peer's host does not answer, or the peer did not read the last bytes in time.
    TimedOut,
    /// Another error, with the system's error number.
    Failed(Option<i32>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Close {
    /// Sends the queued bytes first, for a limited time. Receives nothing more.
    AfterSending,
    Now,
    /// The peer sees a broken connection, and may lose bytes that it has not received.
    Reset,
}

/// Bytes received from and sent to clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    pub received: u64,
    pub sent: u64,
}

/// The streams of one core. Methods do nothing if the stream has ended.
pub trait Streams {
    /// A connection's socket. The streams keep all sockets in a table, which does what does not depend on the kind of
    /// socket.
    type Socket: Socket;
    /// A stream on its way to another core.
    type Detached: Send;

    fn table(&self) -> &StreamTable<Self::Socket>;
    fn table_mut(&mut self) -> &mut StreamTable<Self::Socket>;

    /// Accepts clients on the address. Port 0 lets the system choose a port. Returns the address with its port.
    fn listen(&mut self, listener: ListenerId, address: SocketAddr) -> io::Result<SocketAddr>;

    /// Accepts processes of this host on a Unix socket. Replaces a socket that a dead process has left at the path.
    fn listen_local(&mut self, listener: ListenerId, path: &Path) -> io::Result<()>;

    /// Begins a connection to another broker: through the port of `Ports::reach_brokers_through` if that has a route,
    /// and otherwise through the host's kernel. Bytes can be queued at once, and leave when it is established. `Closed`
    /// reports a failure. The stream reports `Readable` instead of `Received`, and its owner brings the memory.
    /// `receive_buffer` is the size of a kernel socket's buffer, if the system is not to choose it.
    fn connect(&mut self, address: SocketAddr, receive_buffer: Option<usize>) -> io::Result<StreamId>;

    /// As `connect`, to a Unix socket. Fails at once if nobody listens there. The system may limit `send_buffer`.
    fn connect_local(&mut self, path: &Path, send_buffer: usize) -> io::Result<StreamId>;

    /// Receives from a stream of `connect`. Call it after each `Readable`. Returns the number of bytes, which may be 0.
    /// The stream ends when its peer has finished.
    fn receive(&mut self, stream: StreamId, into: &mut [u8]) -> usize {
        self.table_mut().receive(stream, into)
    }

    /// The stores of this core's listeners, and of its connections to other brokers.
    fn node_tls(&mut self) -> &mut NodeTls {
        self.table_mut().secure_mut().node()
    }

    /// Begins a handshake on a stream that has not moved a byte yet. Until it has succeeded, the stream receives
    /// nothing, and queued bytes wait. While the stream has stayed paused, another call replaces the `side` of a server.
    fn start_tls(&mut self, stream: StreamId, side: Side) {
        self.table_mut().start_tls(stream, side);
    }

    /// Follows `connect` to another broker. It does nothing if brokers talk without TLS.
    fn start_client_tls(&mut self, stream: StreamId, host: &str) {
        if let Some(side) = self.node_tls().to_broker(host) {
            self.start_tls(stream, side);
        }
    }

    /// Takes back a step that has run. Returns a client whose handshake has succeeded with it.
    fn on_handshake_step(&mut self, step: HandshakeStep) -> Option<(StreamId, Principal)> {
        self.table_mut().on_handshake_step(step)
    }

    fn tls_counts(&self) -> TlsCounts {
        self.table().secure().counts()
    }

    /// A paused listener accepts no clients on this core. New clients wait in the system's queue.
    fn set_listener_paused(&mut self, listener: ListenerId, paused: bool);

    /// Returns whether something has arrived for `poll`. Does not wait.
    fn look(&mut self) -> bool;

    /// Sends bytes that are left from earlier calls, receives, and then accepts clients. Does at most `budget`
    /// operations of at most 256 KiB each, and returns how many. Does not read from new clients.
    fn poll(&mut self, now: Now, budget: usize, events: &mut Vec<StreamEvent>) -> usize;

    /// Whether a stream has reported the first bytes of a frame, and the rest lies in the buffers of a port. Another
    /// poll in this turn copies that rest straight to the buffer of `set_target`. After `flush`, it is copied twice.
    fn holds_frames(&self) -> bool;

    /// Whether the stream's socket can leave this core. That never changes during a connection.
    fn is_movable(&self, stream: StreamId) -> bool {
        self.table().is_movable(stream)
    }

    /// Takes a stream off this core, with its unsent bytes. None if it is not movable, it is closing, its peer has
    /// finished, it is in its handshake, or it has a buffer from `set_target`.
    fn detach(&mut self, stream: StreamId) -> Option<Self::Detached>;

    /// Puts a detached stream on this core. None if the system refuses, which ends the connection.
    fn attach(&mut self, detached: Self::Detached) -> Option<StreamId>;

    /// When `poll` has work though nothing arrives. In the past if work is left over.
    fn next_deadline(&self) -> Option<Monotonic>;

    /// Returns whether an arrival wakes a sleeping loop. If not, the loop has to poll all the time.
    fn wakes_loop(&self) -> bool;

    /// The ports that bypass the kernel, for what an operator wants to know about them.
    fn ports(&mut self) -> &mut Ports;

    /// Counts the polls that have read all sockets with unread bytes. Sockets that are paused or have no memory to
    /// receive into do not matter. Neither do bytes beyond what one poll takes from a stream. With ports, whoever
    /// waits for a rise has to ask in each turn.
    fn complete_polls(&mut self) -> u64;

    /// Queues bytes. `flush` sends them.
    fn send(&mut self, stream: StreamId, bytes: BufferRef) {
        self.table_mut().send(stream, bytes);
    }

    /// Queues a copy of a short response. This allocates nothing in most cases, because the stream keeps some memory
    /// for it. `flush` sends the copy, in order with other bytes and in the same system call.
    fn send_copied(&mut self, stream: StreamId, bytes: &[u8]) {
        self.table_mut().send_copied(stream, bytes);
    }

    /// Sends the queued bytes of each stream with one system call, as far as the sockets have room.
    fn flush(&mut self, now: Now);

    /// The bytes of streams that are not essential, since the last call.
    fn take_traffic(&mut self) -> Traffic {
        self.table_mut().take_traffic()
    }

    /// Queued bytes that the socket has not taken. The socket of a port takes only what it sends at once. With
    /// TLS, bytes count as taken when they are encrypted.
    fn queued(&self, stream: StreamId) -> usize {
        self.table().queued(stream)
    }

    /// Drops the queue except for a copy of its first `keep` bytes, so that a peer that does not read holds no buffers.
    /// Returns how many bytes were dropped. The caller sends them again later.
    fn truncate_queue(&mut self, stream: StreamId, keep: usize) -> usize {
        self.table_mut().truncate_queue(stream, keep)
    }

    /// Receives the next bytes of the stream into `buffer`, which has `filled` bytes already. The event `Filled`
    /// returns the full buffer. A stream that ends drops it.
    fn set_target(&mut self, stream: StreamId, buffer: Buffer, filled: usize) {
        self.table_mut().set_target(stream, buffer, filled);
    }

    /// The stream has brought a frame of this length. After a long one, it receives only the first bytes of the next,
    /// so that the rest can go into a buffer of `set_target`.
    #[inline]
    fn note_frame(&mut self, stream: StreamId, len: usize) {
        if len >= stream::LONG {
            self.table_mut().limit_head(stream);
        }
    }

    /// Replaces the buffer of `set_target` with one that is at least as long, and copies the bytes received so far.
    /// Does nothing if the stream has ended or was closed.
    fn replace_target(&mut self, stream: StreamId, buffer: Buffer) {
        self.table_mut().replace_target(stream, buffer);
    }

    /// Bytes in the buffer of `set_target`. 0 if the stream has none.
    fn filled(&self, stream: StreamId) -> usize {
        self.table().filled(stream)
    }

    /// Reads nothing from the stream until `resume`. Events of an earlier poll may still have bytes of it.
    fn pause(&mut self, stream: StreamId) {
        self.table_mut().pause(stream);
    }

    fn resume(&mut self, stream: StreamId) {
        self.table_mut().resume(stream);
    }

    /// Reads from the stream also when receive memory is short. For replication and for the link to the control plane.
    /// A port treats its peer as another broker.
    fn set_essential(&mut self, stream: StreamId) {
        self.table_mut().set_essential(stream);
    }

    fn close(&mut self, stream: StreamId, close: Close) {
        self.table_mut().close(stream, close);
    }

    /// The number of streams, including closing ones.
    fn stream_count(&self) -> usize {
        self.table().len()
    }
}
