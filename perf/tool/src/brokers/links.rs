//! Connections that never block, and one place to wait for all of them.

use crate::brokers::cluster::Broker;
use base::Monotonic;
use client::connection::{CallError, ClientSecurity, Transport, login_clock, next_frame};
use mio::net::TcpStream;
use mio::{Events, Interest, Poll, Token, Waker};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::net::sockopt;
use sasl::ClientLogin;
use std::io::{self, Read, Write};
use std::sync::Arc;
use std::time::Duration;

/// Larger frames from a broker count as malformed.
const FRAME_MAX: usize = 1 << 30;
const RECEIVED_MIN: usize = 64 << 10;
const EVENTS_MAX: usize = 1024;
/// The token of the waker. Connections have smaller ones.
const WAKER: Token = Token(usize::MAX);

/// The properties `send.buffer.bytes` and `receive.buffer.bytes`. `None` leaves the size to the system.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct SocketBuffers {
    pub send: Option<usize>,
    pub receive: Option<usize>,
}

/// A connection to a broker.
pub(crate) struct Link {
    stream: Transport<TcpStream>,
    outbox: Outbox,
    received: Vec<u8>,
    /// Where the bytes in `received` are that belong to frames which nobody has read yet.
    unread: std::ops::Range<usize>,
}

/// Frames to send. They are kept until the connection is open, and during a login.
#[derive(Default)]
struct Outbox {
    bytes: Vec<u8>,
    written: usize,
    /// The bytes up to here may be sent. The frames of a login are inserted here.
    released: usize,
    is_open: bool,
    login: Option<ClientLogin>,
}

impl Outbox {
    fn is_logged_in(&self) -> bool {
        self.login.as_ref().is_none_or(ClientLogin::is_complete)
    }

    fn insert_login_frame(&mut self, frame: Vec<u8>) {
        let position = self.released;
        self.released += frame.len();
        self.bytes.splice(position..position, frame);
    }

    /// Returns whether a response belongs to a login. Its jobs hardly block, because the connection that asked for the
    /// metadata has salted the password or fetched the token. Kerberos asks the KDC once for each further host.
    fn takes_response(&mut self, frame: &[u8]) -> Result<bool, CallError> {
        let Some(login) = self.login.as_mut().filter(|login| login.awaits(frame)) else { return Ok(false) };
        if let Some(next) = login.on_frame_blocking(login_clock(), frame)? {
            self.insert_login_frame(next);
        }
        Ok(true)
    }

    fn flush(&mut self, stream: &mut Transport<TcpStream>) -> io::Result<bool> {
        if !self.is_open {
            return Ok(self.bytes.is_empty());
        }
        if let Some(frame) = self.login.as_mut().and_then(|login| login.begin_if_due(login_clock())) {
            self.insert_login_frame(frame);
        }
        if self.is_logged_in() {
            self.released = self.bytes.len();
        }
        while let Err(error) = self.write_released(stream) {
            match error.kind() {
                io::ErrorKind::WouldBlock => return Ok(false),
                io::ErrorKind::Interrupted => {}
                _ => return Err(error),
            }
        }
        self.bytes.drain(..self.released);
        self.written = 0;
        self.released = 0;
        Ok(self.bytes.is_empty())
    }

    fn write_released(&mut self, stream: &mut Transport<TcpStream>) -> io::Result<()> {
        while self.written < self.released {
            self.written += stream.write(&self.bytes[self.written..self.released])?;
        }
        stream.flush()
    }
}

/// Sends the next request while a response is still being read.
pub(crate) struct NextRequest<'a> {
    stream: &'a mut Transport<TcpStream>,
    outbox: &'a mut Outbox,
}

impl NextRequest<'_> {
    pub fn send(self, frame: &[u8]) -> io::Result<()> {
        self.outbox.bytes.extend_from_slice(frame);
        self.outbox.flush(self.stream).map(|_| ())
    }
}

/// What a read has found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Arrived {
    Nothing,
    /// All bytes that were there.
    All,
    /// There may be more.
    Part,
}

impl Link {
    /// Whether requests leave at once: TCP, TLS and the login are done.
    pub fn is_open(&self) -> bool {
        self.outbox.is_open && !self.stream.is_handshaking() && self.outbox.is_logged_in()
    }

    /// Frames to send are appended here.
    pub fn out(&mut self) -> &mut Vec<u8> {
        &mut self.outbox.bytes
    }

    /// The socket can be written to, so the connection is open or has failed. Sends as `flush` does.
    pub fn opened(&mut self) -> io::Result<bool> {
        if !self.outbox.is_open {
            self.stream.socket().take_error()?.map_or(Ok(()), Err)?;
            self.outbox.is_open = true;
        }
        self.flush()
    }

    /// Sends what the system takes. Returns whether that was all.
    pub fn flush(&mut self) -> io::Result<bool> {
        self.outbox.flush(&mut self.stream)
    }

    /// Reads once.
    fn read(&mut self) -> Result<Arrived, CallError> {
        self.make_room()?;
        let room = &mut self.received[self.unread.end..];
        match self.stream.read(room) {
            Ok(0) => Err(CallError::Closed),
            Ok(count) => {
                let is_all = count < room.len() && !self.stream.may_have_more();
                let arrived = if is_all { Arrived::All } else { Arrived::Part };
                self.unread.end += count;
                Ok(arrived)
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(Arrived::Nothing),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => Ok(Arrived::Part),
            Err(error) => Err(error.into()),
        }
    }

    /// Makes room for the rest of the first frame, and at least for one byte.
    fn make_room(&mut self) -> Result<(), CallError> {
        if self.unread.is_empty() {
            self.unread = 0..0;
            return Ok(());
        }
        let unread = &self.received[self.unread.clone()];
        let frame = match unread.first_chunk::<4>() {
            Some(size) => usize::try_from(i32::from_be_bytes(*size)).unwrap_or(usize::MAX),
            None => 0,
        };
        if frame > FRAME_MAX {
            return Err(CallError::Malformed(format!("a frame of {frame} bytes")));
        }
        let needed = (frame + 4).max(unread.len() + 1);
        if self.unread.start + needed > self.received.len() {
            self.received.copy_within(self.unread.clone(), 0);
            self.unread = 0..self.unread.len();
            if needed > self.received.len() {
                self.received.resize(needed.next_power_of_two(), 0);
            }
        }
        Ok(())
    }

    /// Reads what has arrived after an event, and passes each whole frame to `take`, without its size. Returns whether
    /// all requests that had waited for the handshake or the login have now been sent.
    pub fn receive(
        &mut self,
        event: LinkEvent,
        mut take: impl FnMut(&[u8], NextRequest<'_>) -> Result<(), CallError>,
    ) -> Result<bool, CallError> {
        if !event.is_readable && !event.is_closed {
            return Ok(false);
        }
        let mut has_to_send = self.stream.is_handshaking();
        loop {
            let arrived = self.read()?;
            while let Some(frame) = next_frame(&self.received[self.unread.clone()], FRAME_MAX)? {
                let start = self.unread.start;
                self.unread.start += frame.end;
                let frame = &self.received[start + frame.start..start + frame.end];
                if self.outbox.takes_response(frame)? {
                    has_to_send = true;
                } else {
                    take(frame, NextRequest { stream: &mut self.stream, outbox: &mut self.outbox })?;
                }
            }
            // The end of the stream comes after its last byte.
            if arrived == Arrived::Nothing || arrived == Arrived::All && !event.is_closed {
                return Ok(has_to_send && self.flush()?);
            }
        }
    }
}

/// What happened to a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LinkEvent {
    pub link: usize,
    pub is_readable: bool,
    pub is_writable: bool,
    /// The broker has closed its side.
    pub is_closed: bool,
}

/// All connections of a run, by their number.
pub(crate) struct Links {
    poll: Poll,
    waker: Arc<Waker>,
    events: Events,
    links: Vec<Option<Link>>,
    buffers: SocketBuffers,
    security: ClientSecurity,
    /// Never sleep.
    spins: bool,
}

impl Links {
    pub fn new(buffers: SocketBuffers, security: ClientSecurity, spins: bool) -> io::Result<Links> {
        // Linux may wake a thread 50 us late to save energy, and records would be sent late.
        #[cfg(target_os = "linux")]
        rustix::thread::set_current_timer_slack(std::num::NonZeroU64::new(1))?;
        let poll = Poll::new()?;
        let waker = Arc::new(Waker::new(poll.registry(), WAKER)?);
        Ok(Links {
            poll,
            waker,
            events: Events::with_capacity(EVENTS_MAX),
            links: Vec::new(),
            buffers,
            security,
            spins,
        })
    }

    /// Ends a wait from another thread.
    pub fn waker(&self) -> Arc<Waker> {
        self.waker.clone()
    }

    /// Begins to connect. Returns the number of the connection.
    pub fn open(&mut self, broker: &Broker) -> io::Result<usize> {
        let mut socket = TcpStream::connect(broker.address)?;
        socket.set_nodelay(true)?;
        if let Some(size) = self.buffers.send {
            sockopt::set_socket_send_buffer_size(&socket, size)?;
        }
        if let Some(size) = self.buffers.receive {
            sockopt::set_socket_recv_buffer_size(&socket, size)?;
        }
        let free = self.links.iter().position(Option::is_none);
        let number = free.unwrap_or(self.links.len());
        self.poll.registry().register(&mut socket, Token(number), Interest::READABLE | Interest::WRITABLE)?;
        let link = Link {
            stream: Transport::new(socket, self.security.new_tls(&broker.host)?),
            outbox: Outbox { login: self.security.new_login(&broker.host), ..Outbox::default() },
            received: vec![0; RECEIVED_MIN],
            unread: 0..0,
        };
        match free {
            Some(number) => self.links[number] = Some(link),
            None => self.links.push(Some(link)),
        }
        Ok(number)
    }

    pub fn close(&mut self, number: usize) {
        // Closing the socket also ends its registration.
        self.links[number] = None;
    }

    pub fn get(&mut self, number: usize) -> Option<&mut Link> {
        self.links.get_mut(number)?.as_mut()
    }

    /// Waits until a connection is ready or this time has come, and appends what happened to `found`.
    pub fn wait(&mut self, now: Monotonic, until: Monotonic, found: &mut Vec<LinkEvent>) -> io::Result<()> {
        let left = until.since(now);
        if !self.spins && !left.is_zero() {
            // The timeout of mio is in milliseconds, which is too coarse for a schedule.
            let timeout = Timespec { tv_sec: left.as_secs() as i64, tv_nsec: i64::from(left.subsec_nanos()) };
            let mut descriptors = [PollFd::new(self.poll.registry(), PollFlags::IN)];
            match poll(&mut descriptors, Some(&timeout)) {
                Ok(_) | Err(rustix::io::Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
        match self.poll.poll(&mut self.events, Some(Duration::ZERO)) {
            Err(error) if error.kind() != io::ErrorKind::Interrupted => return Err(error),
            _ => {}
        }
        let ready = self.events.iter().filter(|event| event.token() != WAKER);
        found.extend(ready.map(|event| LinkEvent {
            link: event.token().0,
            is_readable: event.is_readable(),
            is_writable: event.is_writable(),
            is_closed: event.is_read_closed() || event.is_error(),
        }));
        Ok(())
    }
}
