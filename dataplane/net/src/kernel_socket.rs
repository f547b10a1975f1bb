//! Streams over non-blocking kernel sockets. The system reports each change of readiness once (edge-triggered epoll).
//!
//! Each socket gets a system call of its own. io_uring was no faster: tests/README.md#measuring has the figures.

mod listener;

use crate::stream::Socket;
use crate::stream_table::{MovingStream, Readiness, StreamTable};
use crate::{StreamEvent, StreamId, Streams};
use arena::Arena;
use base::{ListenerId, Monotonic, Now, SlotToken};
use listener::Listener;
pub use listener::SocketOptions;
use mio::unix::SourceFd;
use mio::{Events, Interest, Poll, Token};
use rustix::net::{RecvFlags, SendFlags, Shutdown};
use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::os::fd::{AsRawFd, BorrowedFd, OwnedFd};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// Clients that one poll accepts.
const ACCEPTS_PER_POLL: usize = 16;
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
}

/// Wakes a loop that sleeps in `KernelStreams::wait`, from any thread. A call before the sleep ends the next sleep at
/// once.
#[derive(Clone, Debug)]
pub struct Waker(Arc<mio::Waker>);

pub struct KernelStreams {
    poller: Poller,
    ready: Events,
    table: StreamTable<OwnedFd>,
    listeners: BTreeMap<ListenerId, Listener>,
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
        Ok(Poller { poll, waker })
    }

    pub fn waker(&self) -> Waker {
        self.waker.clone()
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
        KernelStreams {
            poller,
            ready: Events::with_capacity(EVENTS),
            table: StreamTable::new(arena, now.monotonic),
            listeners: BTreeMap::new(),
            clients_wait: false,
            options,
            asked: false,
            told_all: false,
        }
    }

    /// Lets another descriptor end a sleep, for example the completion queue of a device. The descriptor must stay open
    /// as long as `self`.
    pub fn watch(&mut self, source: BorrowedFd<'_>) -> io::Result<()> {
        self.poller.poll.registry().register(&mut SourceFd(&source.as_raw_fd()), WAKE, Interest::READABLE)
    }

    /// Sleeps until something arrives, somebody calls the waker, or `until` has come. `until` must not be later than
    /// `next_deadline`. The next poll then saves a system call, because it knows the ready sockets.
    pub fn wait(&mut self, now: Monotonic, until: Option<Monotonic>) {
        self.collect(until.map(|until| until.since(now)));
        self.asked = true;
    }

    /// Asks the system for ready sockets, and waits for at most `timeout`. `None` waits without limit.
    fn collect(&mut self, timeout: Option<Duration>) {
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
            self.table.on_ready(StreamId(SlotToken::from_bits(token.0 as u64)), readiness);
        }
        self.told_all = count < EVENTS;
    }

    /// Lets the system report when the new stream is ready. Drops the stream if that fails.
    fn register(&mut self, stream: StreamId) -> io::Result<StreamId> {
        let socket = self.table.socket(stream).expect("it was just opened").as_raw_fd();
        let (token, interests) = (Token(stream.0.to_bits() as usize), Interest::READABLE | Interest::WRITABLE);
        let registered = self.poller.poll.registry().register(&mut SourceFd(&socket), token, interests);
        registered.inspect_err(|_| drop(self.table.detach(stream)))?;
        Ok(stream)
    }

    fn accept(&mut self, now: Now, budget: usize, events: &mut Vec<StreamEvent>) -> usize {
        if !self.clients_wait {
            return 0;
        }
        let ids: Vec<ListenerId> = self.listeners.keys().copied().collect();
        let mut done = 0;
        for listener in ids {
            while done < budget.min(ACCEPTS_PER_POLL) {
                let Some(accepted) = self.listeners.get_mut(&listener).and_then(|l| l.accept(now)) else { break };
                done += 1;
                let opened = accepted.and_then(|(socket, peer)| {
                    let stream = self.table.open(socket.into());
                    Ok(StreamEvent::Opened { stream: self.register(stream)?, listener, peer })
                });
                events.push(opened.unwrap_or_else(|error| StreamEvent::AcceptFailed { listener, error }));
            }
        }
        self.clients_wait = self.listeners.values().any(Listener::is_ready);
        done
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

impl Streams for KernelStreams {
    type Socket = OwnedFd;
    type Detached = MovingStream<OwnedFd>;

    fn table(&self) -> &StreamTable<OwnedFd> {
        &self.table
    }

    fn table_mut(&mut self) -> &mut StreamTable<OwnedFd> {
        &mut self.table
    }

    fn listen(&mut self, id: ListenerId, address: SocketAddr) -> io::Result<SocketAddr> {
        let (listener, address) = Listener::bind(address, &self.options)?;
        self.add_listener(id, listener)?;
        Ok(address)
    }

    fn listen_local(&mut self, id: ListenerId, path: &Path) -> io::Result<()> {
        self.add_listener(id, Listener::bind_local(path)?)
    }

    fn set_listener_paused(&mut self, listener: ListenerId, paused: bool) {
        if let Some(listener) = self.listeners.get_mut(&listener) {
            listener.set_paused(paused);
        }
    }

    fn look(&mut self) -> bool {
        self.collect(Some(Duration::ZERO));
        self.asked = true;
        !self.ready.is_empty()
    }

    fn poll(&mut self, now: Now, budget: usize, events: &mut Vec<StreamEvent>) -> usize {
        if !std::mem::take(&mut self.asked) {
            self.collect(Some(Duration::ZERO));
        }
        let told_all = std::mem::take(&mut self.told_all);
        let done = self.table.poll(now, budget, told_all, events);
        // Accept last: nothing may be read from a new client before its core is chosen.
        done + self.accept(now, budget - done, events)
    }

    fn flush(&mut self, now: Now) {
        self.table.flush(now);
    }

    fn detach(&mut self, stream: StreamId) -> Option<MovingStream<OwnedFd>> {
        let parts = self.table.detach(stream)?;
        // A socket that stays registered would wake this core for ever.
        let deregistered = self.poller.poll.registry().deregister(&mut SourceFd(&parts.socket.as_raw_fd()));
        deregistered.expect("an open socket that was registered can be deregistered");
        Some(parts)
    }

    fn attach(&mut self, detached: MovingStream<OwnedFd>) -> Option<StreamId> {
        let stream = self.table.attach(detached);
        self.register(stream).ok()
    }

    fn next_deadline(&self) -> Option<Monotonic> {
        let streams = self.table.next_deadline();
        if !self.clients_wait {
            return streams;
        }
        self.listeners.values().filter_map(Listener::next_deadline).chain(streams).min()
    }
}

impl Socket for OwnedFd {
    fn receive(&self, into: &mut [u8]) -> io::Result<usize> {
        let (count, _) = rustix::net::recv(self, into, RecvFlags::empty())?;
        Ok(count)
    }

    fn send(&self, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        Ok(match pieces {
            // Over loopback, the kernel needs 0.3 us less for this than for `write`.
            [piece] => rustix::net::send(self, piece, SendFlags::NOSIGNAL)?,
            pieces => rustix::io::writev(self, pieces)?,
        })
    }

    fn finish_sending(&mut self) {
        // This fails only if the connection has ended, which the next receive reports.
        let _ = rustix::net::shutdown(&*self, Shutdown::Write);
    }
}
