//! The connections of model clients: TCP, with TLS in a secured run. No call but `wait` blocks.

use crate::Result;
use base::{NodeId, SortedMap};
use bytes::{Buf, Bytes, BytesMut};
use client::connection::{ClientSecurity, Transport};
use mio::net::TcpStream;
use mio::{Events, Interest, Poll, Token, Waker};
use std::io::{self, ErrorKind, Read, Write};
use std::net::SocketAddr;
use std::time::Duration;
use workloads::ClientTransport;

/// The longest time for which a campaign may keep a stale node from reading its sockets.
pub(crate) const STALE_TIME_MAX: Duration = Duration::from_secs(10);
/// A running node handles the requests of a closed connection within this time.
const LATENESS: Duration = Duration::from_secs(3);
const WAKER: Token = Token(0);
const EVENTS_MAX: usize = 256;

/// What has happened on a connection.
pub(super) struct Arrival {
    pub client: usize,
    pub connection: u64,
    pub bytes: Vec<u8>,
    /// The connection has ended after these bytes.
    pub is_closed: bool,
}

struct Socket {
    client: usize,
    transport: Transport<TcpStream>,
    unsent: BytesMut,
}

impl Socket {
    fn write(&mut self) -> io::Result<()> {
        while !self.unsent.is_empty() {
            let written = self.transport.write(&self.unsent)?;
            self.unsent.advance(written);
        }
        self.transport.flush()
    }
}

fn would_block(error: &io::Error) -> bool {
    error.kind() == ErrorKind::WouldBlock
}

pub(super) struct Sockets {
    poll: Poll,
    events: Events,
    security: ClientSecurity,
    open: SortedMap<u64, Socket>,
    last_connection: u64,
    /// Connections that could not begin. Their clients do not know it yet.
    refused: Vec<Arrival>,
}

impl Sockets {
    /// The waker ends a `wait` from another thread.
    pub fn new(security: ClientSecurity) -> Result<(Sockets, Waker)> {
        let poll = Poll::new()?;
        let waker = Waker::new(poll.registry(), WAKER)?;
        let events = Events::with_capacity(EVENTS_MAX);
        Ok((Sockets { poll, events, security, open: SortedMap::new(), last_connection: 0, refused: Vec::new() }, waker))
    }

    fn dial(&self, connection: u64, host: &str, port: u16) -> Result<Transport<TcpStream>> {
        let mut stream = TcpStream::connect(SocketAddr::new(host.parse()?, port))?;
        stream.set_nodelay(true)?;
        let interest = Interest::READABLE | Interest::WRITABLE;
        self.poll.registry().register(&mut stream, Token(connection as usize), interest)?;
        Ok(Transport::new(stream, self.security.new_tls(host)?))
    }

    pub fn wait(&mut self, timeout: Option<Duration>) -> Result<Vec<Arrival>> {
        let mut arrivals = std::mem::take(&mut self.refused);
        match self.poll.poll(&mut self.events, if arrivals.is_empty() { timeout } else { Some(Duration::ZERO) }) {
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            polled => polled?,
        }
        for connection in self.events.iter().map(|event| event.token().0 as u64) {
            let Some(socket) = self.open.get_mut(&connection) else { continue };
            let mut bytes = Vec::new();
            // The read comes first, because it may complete the handshake that the write waits for.
            let is_closed = !socket.transport.read_to_end(&mut bytes).is_err_and(|error| would_block(&error))
                || socket.write().is_err_and(|error| !would_block(&error));
            arrivals.push(Arrival { client: socket.client, connection, bytes, is_closed });
            if is_closed {
                self.open.remove(&connection);
            }
        }
        Ok(arrivals)
    }
}

/// The sockets as one client sees them during its turn.
pub(super) struct ClientSockets<'a> {
    pub sockets: &'a mut Sockets,
    pub client: usize,
    pub stale_node: Option<NodeId>,
}

impl ClientTransport for ClientSockets<'_> {
    fn connect(&mut self, host: &str, port: u16) -> u64 {
        let client = self.client;
        let sockets = &mut *self.sockets;
        sockets.last_connection += 1;
        let connection = sockets.last_connection;
        match sockets.dial(connection, host, port) {
            Ok(transport) => {
                sockets.open.insert(connection, Socket { client, transport, unsent: BytesMut::new() });
            }
            Err(_) => sockets.refused.push(Arrival { client, connection, bytes: Vec::new(), is_closed: true }),
        }
        connection
    }

    fn send(&mut self, connection: u64, frame: Bytes, _may_be_late: bool) {
        if let Some(socket) = self.sockets.open.get_mut(&connection) {
            socket.unsent.extend_from_slice(&frame);
            // A broken socket has an event, at which `wait` reports its end.
            let _ = socket.write();
        }
    }

    fn close(&mut self, connection: u64) {
        self.sockets.open.remove(&connection);
    }

    fn lateness(&self, connection: u64) -> Option<Duration> {
        let pause = if self.stale_node.is_some() { STALE_TIME_MAX } else { Duration::ZERO };
        self.sockets.open.contains_key(&connection).then_some(pause + LATENESS)
    }

    fn deposed_leaders(&self, _topic: &str, _partition: i32) -> Vec<NodeId> {
        self.stale_node.into_iter().collect()
    }

    /// The stale node may run Apache Kafka, or an older release.
    fn may_misjudge_transactions(&self) -> bool {
        true
    }
}
