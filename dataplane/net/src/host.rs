//! The host's part of a core's network: the sockets of the operating system, or those of the simulator.

use crate::StreamId;
use crate::readiness::Readiness;
use crate::socket::Socket;
use base::{ListenerId, Monotonic, Now};
use std::io;
use std::net::SocketAddr;
use std::path::Path;

/// A new connection and the address of its peer, if that has one.
pub(crate) type Accepted<S> = io::Result<(S, Option<SocketAddr>)>;

/// Listens, accepts, connects, and says which sockets are ready. `Net` owns the sockets and moves their bytes.
pub trait Host {
    type Socket: Socket;
    /// A socket on its way to another core.
    type MovingSocket: Send;

    /// As `Streams::listen`.
    fn listen(&mut self, listener: ListenerId, address: SocketAddr) -> io::Result<SocketAddr>;

    /// As `Streams::listen_local`.
    fn listen_local(&mut self, listener: ListenerId, path: &Path) -> io::Result<()>;

    /// As `Streams::connect`. The socket is reported as writable once the connection is established. If it fails, the
    /// socket is reported as readable or over, and its `receive` returns the error.
    fn connect(&mut self, address: SocketAddr, receive_buffer: Option<usize>) -> io::Result<Self::Socket>;

    /// As `Streams::connect_local`.
    fn connect_local(&mut self, path: &Path, send_buffer: usize) -> io::Result<Self::Socket>;

    /// As `Streams::set_listener_paused`.
    fn set_listener_paused(&mut self, listener: ListenerId, paused: bool);

    /// The next waiting client of a listener that is not paused.
    fn accept(&mut self, now: Now) -> Option<(ListenerId, Accepted<Self::Socket>)>;

    /// Reports the socket as `stream` from now on, until it is dropped or detached.
    fn register(&mut self, stream: StreamId, socket: &Self::Socket) -> io::Result<()>;

    /// Takes a registered socket off this core.
    fn detach(&mut self, stream: StreamId, socket: Self::Socket) -> Self::MovingSocket;

    /// Takes the socket of another core. `register` has to follow.
    fn attach(&mut self, socket: Self::MovingSocket) -> Self::Socket;

    /// Reports ready sockets between two polls. Returns whether the next poll has another reason, such as a new client.
    fn look(&mut self, on_ready: impl FnMut(StreamId, Readiness)) -> bool;

    /// Reports ready sockets at the start of a poll. Returns whether all of them have been reported since the last one.
    fn poll(&mut self, on_ready: impl FnMut(StreamId, Readiness)) -> bool;

    /// Whether a loop that polls ports has to call `poll`. This makes no system call. The answer may be a little late.
    fn may_have_news(&mut self) -> bool {
        true
    }

    /// Makes the next `may_have_news` true.
    fn expect_news(&mut self) {}

    /// When `accept` has work though nothing arrives.
    fn next_deadline(&self) -> Option<Monotonic>;
}
