//! Streams over non-blocking kernel sockets. The system reports each change of readiness once (edge-triggered epoll).
//!
//! Each socket gets a system call of its own. io_uring was no faster.

mod listener;
mod lookout;

use crate::StreamId;
use crate::host::{Accepted, Host};
use crate::net::Net;
use crate::readiness::Readiness;
use crate::send_queue::SendQueue;
use crate::socket::Socket;
use arena::Arena;
use base::{ListenerId, Monotonic, Now, SlotToken, SortedMap};
use listener::Listener;
pub use listener::{SharedListener, SocketOptions};
use lookout::Alarm;
pub use lookout::Lookout;
use mio::unix::SourceFd;
use mio::{Events, Interest, Poll, Token};
use rustix::io::Errno;
use rustix::net::{RecvFlags, SendFlags, Shutdown};
use socket2::{Domain, Protocol, Type};
use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsRawFd, BorrowedFd, OwnedFd};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// Readiness events that one system call returns. The next call returns the others.
const EVENTS: usize = 512;

/// Tokens above all tokens of streams: no slot has such an index.
const WAKE: Token = Token(usize::MAX);
const LISTENERS: usize = usize::MAX - 1 - u16::MAX as usize;
const _: () = assert!(size_of::<usize>() == size_of::<u64>(), "a stream's token fills a word");

/// Asks the system which sockets of one core are ready. It exists before the core's streams, because other threads need
/// its waker.
pub struct Poller {
    poll: Poll,
    waker: Waker,
    /// Only with a `Lookout`.
    alarm: Option<Alarm>,
}

/// Wakes a loop that sleeps in `KernelStreams::wait`, from any thread. A call before the sleep ends the next sleep at
/// once.
#[derive(Clone, Debug)]
pub struct Waker(Arc<mio::Waker>);

/// One core's streams on a real host.
pub type KernelStreams = Net<KernelHost>;

pub struct KernelHost {
    poller: Poller,
    ready: Events,
    listeners: SortedMap<ListenerId, Listener>,
    /// Clients may wait in the system's queue of a listener.
    clients_wait: bool,
    options: SocketOptions,
    /// The system was asked for ready sockets since the last poll, so the next one does not ask.
    asked: bool,
    /// The system has reported all ready sockets since the last poll.
    told_all: bool,
}

impl Poller {
    pub fn new() -> io::Result<Poller> {
        let poll = Poll::new()?;
        let waker = Waker(Arc::new(mio::Waker::new(poll.registry(), WAKE)?));
        Ok(Poller { poll, waker, alarm: None })
    }

    pub fn waker(&self) -> Waker {
        self.waker.clone()
    }

    /// Gives the loops of these pollers one lookout. `place` runs first on its thread, and moves it off the data cores.
    pub fn start_lookout(pollers: &mut [Poller], place: impl FnOnce() + Send + 'static) -> io::Result<Lookout> {
        let cores = Vec::from_iter(pollers.iter().map(|poller| poller.poll.as_raw_fd()));
        let (lookout, alarms) = Lookout::start(&cores, place)?;
        pollers.iter_mut().zip(alarms).for_each(|(poller, alarm)| poller.alarm = Some(alarm));
        Ok(lookout)
    }
}

impl Waker {
    pub fn wake(&self) {
        // This cannot fail with an eventfd. On other systems, the loop wakes at its next deadline after a failure.
        let _ = self.0.wake();
    }
}

impl KernelStreams {
    /// `arena` is the core's memory for received bytes.
    pub fn new(poller: Poller, arena: Arena, options: SocketOptions, now: Now) -> KernelStreams {
        let host = KernelHost {
            poller,
            ready: Events::with_capacity(EVENTS),
            listeners: SortedMap::new(),
            clients_wait: false,
            options,
            asked: false,
            told_all: false,
        };
        Net::with_host(host, arena, now)
    }

    /// The socket of a listener, for `join_listener` on other cores. None if this core has no such listener.
    pub fn share_listener(&mut self, id: ListenerId) -> Option<SharedListener> {
        self.host_and_table().0.listeners.get(&id).map(Listener::share)
    }

    /// Accepts clients from the socket of another core, too. The core that asks first gets the client. A socket for
    /// each core would need SO_REUSEPORT, and then a second node could take the same port without an error.
    pub fn join_listener(&mut self, id: ListenerId, socket: SharedListener) -> io::Result<()> {
        self.host_and_table().0.add_listener(id, Listener::join(socket))
    }

    /// Lets another descriptor end a sleep, for example the completion queue of a device. The descriptor must stay open
    /// as long as `self`.
    pub fn watch(&mut self, source: BorrowedFd<'_>) -> io::Result<()> {
        let registry = self.host_and_table().0.poller.poll.registry();
        registry.register(&mut SourceFd(&source.as_raw_fd()), WAKE, Interest::READABLE)
    }

    /// Sleeps until something arrives, somebody calls the waker, or `until` has come. `until` must not be later than
    /// `next_deadline`. The next poll then saves a system call, because it knows the ready sockets.
    pub fn wait(&mut self, now: Monotonic, until: Option<Monotonic>) {
        let (host, table) = self.host_and_table();
        host.collect(until.map(|until| until.since(now)), |stream, readiness| table.on_ready(stream, readiness));
        host.asked = true;
    }
}

impl KernelHost {
    /// Asks the system for ready sockets, and waits for at most `timeout`. `None` waits without limit.
    fn collect(&mut self, timeout: Option<Duration>, mut on_ready: impl FnMut(StreamId, Readiness)) {
        // Signals end the wait, and so does io_uring when it begins the flush behind a write. Both concern nobody here,
        // so the wait begins anew. It may get twice as long.
        while let Err(error) = self.poller.poll.poll(&mut self.ready, timeout) {
            assert!(error.kind() == io::ErrorKind::Interrupted, "cannot ask the system for ready sockets: {error}");
        }
        let mut count = 0;
        for event in &self.ready {
            count += 1;
            let token = event.token();
            if token == WAKE {
                continue;
            }
            if token.0 >= LISTENERS {
                let id = ListenerId((token.0 - LISTENERS) as u16);
                if let Some(listener) = self.listeners.get_mut(&id) {
                    listener.set_ready();
                    self.clients_wait = true;
                }
                continue;
            }
            let readiness = Readiness {
                readable: event.is_readable(),
                writable: event.is_writable(),
                peer_finished: event.is_read_closed(),
                over: event.is_error() || event.is_write_closed(),
            };
            on_ready(StreamId(SlotToken::from_bits(token.0 as u64)), readiness);
        }
        self.told_all = count < EVENTS;
    }

    fn add_listener(&mut self, id: ListenerId, listener: Listener) -> io::Result<()> {
        if self.listeners.contains_key(&id) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        let token = Token(LISTENERS + usize::from(id.0));
        self.poller.poll.registry().register(&mut SourceFd(&listener.descriptor()), token, Interest::READABLE)?;
        self.listeners.insert(id, listener);
        Ok(())
    }
}

impl Host for KernelHost {
    type Socket = OwnedFd;
    type MovingSocket = OwnedFd;

    fn listen(&mut self, id: ListenerId, address: SocketAddr) -> io::Result<SocketAddr> {
        let (listener, address) = Listener::bind(address, &self.options)?;
        self.add_listener(id, listener)?;
        Ok(address)
    }

    fn listen_local(&mut self, id: ListenerId, path: &Path) -> io::Result<()> {
        self.add_listener(id, Listener::bind_local(path)?)
    }

    fn connect(&mut self, address: SocketAddr, receive_buffer: Option<usize>) -> io::Result<OwnedFd> {
        let socket = socket2::Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
        socket.set_nonblocking(true)?;
        socket.set_tcp_nodelay(true)?;
        socket.set_keepalive(true)?;
        // Otherwise the source port of a closed connection could keep a node of this host from listening there.
        socket.set_reuse_address(true)?;
        receive_buffer.map_or(Ok(()), |bytes| socket.set_recv_buffer_size(bytes))?;
        match socket.connect(&address.into()) {
            Err(error) if Errno::from_io_error(&error) != Some(Errno::INPROGRESS) => Err(error),
            // If nobody listens on a port of this host, the system may choose it as the source port.
            _ if socket.local_addr()?.as_socket() == Some(address) => Err(io::ErrorKind::ConnectionRefused.into()),
            _ => Ok(socket.into()),
        }
    }

    fn connect_local(&mut self, path: &Path, send_buffer: usize) -> io::Result<OwnedFd> {
        let socket = socket2::Socket::new(Domain::UNIX, Type::STREAM, None)?;
        socket.set_nonblocking(true)?;
        // macOS refuses a size above its limit. The default size works too.
        let _ = socket.set_send_buffer_size(send_buffer);
        socket.connect(&socket2::SockAddr::unix(path)?)?;
        Ok(socket.into())
    }

    fn set_listener_paused(&mut self, listener: ListenerId, paused: bool) {
        if let Some(listener) = self.listeners.get_mut(&listener) {
            listener.set_paused(paused);
        }
    }

    #[inline]
    fn accept(&mut self, now: Now) -> Option<(ListenerId, Accepted<OwnedFd>)> {
        if !self.clients_wait {
            return None;
        }
        let accepted = self.listeners.iter_mut().find_map(|(id, listener)| Some((*id, listener.accept(now)?)));
        self.clients_wait = self.listeners.values().any(Listener::is_ready);
        accepted
    }

    fn register(&mut self, stream: StreamId, socket: &OwnedFd) -> io::Result<()> {
        let (token, interests) = (Token(stream.0.to_bits() as usize), Interest::READABLE | Interest::WRITABLE);
        self.poller.poll.registry().register(&mut SourceFd(&socket.as_raw_fd()), token, interests)
    }

    fn detach(&mut self, _: StreamId, socket: OwnedFd) -> OwnedFd {
        // A socket that stays registered would wake this core for ever.
        let deregistered = self.poller.poll.registry().deregister(&mut SourceFd(&socket.as_raw_fd()));
        deregistered.expect("an open socket that was registered can be deregistered");
        socket
    }

    fn attach(&mut self, socket: OwnedFd) -> OwnedFd {
        socket
    }

    fn look(&mut self, on_ready: impl FnMut(StreamId, Readiness)) -> bool {
        self.collect(Some(Duration::ZERO), on_ready);
        self.asked = true;
        !self.ready.is_empty()
    }

    fn poll(&mut self, on_ready: impl FnMut(StreamId, Readiness)) -> bool {
        if !std::mem::take(&mut self.asked) {
            self.collect(Some(Duration::ZERO), on_ready);
        }
        std::mem::take(&mut self.told_all)
    }

    #[inline]
    fn may_have_news(&mut self) -> bool {
        self.poller.alarm.as_mut().is_none_or(|alarm| alarm.take(!self.ready.is_empty()))
    }

    fn expect_news(&mut self) {
        self.poller.alarm.as_ref().inspect(|alarm| alarm.raise());
    }

    #[inline]
    fn next_deadline(&self) -> Option<Monotonic> {
        if !self.clients_wait {
            return None;
        }
        self.listeners.values().filter_map(Listener::next_deadline).min()
    }
}

/// macOS has no MSG_NOSIGNAL. A Rust program ignores SIGPIPE, so a send to a closed socket is an error there too.
#[cfg(target_vendor = "apple")]
const SEND_FLAGS: SendFlags = SendFlags::empty();
#[cfg(not(target_vendor = "apple"))]
const SEND_FLAGS: SendFlags = SendFlags::NOSIGNAL;

impl Socket for OwnedFd {
    fn receive(&self, into: &mut [u8]) -> io::Result<usize> {
        let (count, _) = rustix::net::recv(self, into, RecvFlags::empty())?;
        Ok(count)
    }

    fn send(&self, queue: &SendQueue) -> io::Result<usize> {
        let sent = queue.send_with(|pieces| match pieces {
            // Over loopback, the kernel needs 0.3 us less for this than for `write`.
            [piece] => rustix::net::send(self, piece, SEND_FLAGS),
            pieces => rustix::io::writev(self, pieces),
        });
        Ok(sent?)
    }

    fn send_bytes(&self, bytes: &[u8]) -> io::Result<usize> {
        Ok(rustix::net::send(self, bytes, SEND_FLAGS)?)
    }

    fn finish_sending(&mut self) {
        // This fails only if the connection has ended, which the next receive reports.
        let _ = rustix::net::shutdown(&*self, Shutdown::Write);
    }

    fn reset(&mut self) {
        // If this fails, the connection has ended already.
        let _ = rustix::net::sockopt::set_socket_linger(&*self, Some(Duration::ZERO));
    }

    fn is_movable(&self) -> bool {
        true
    }
}
