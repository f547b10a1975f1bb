//! The TLS state of one stream. It moves to another core with its stream.

use super::inbox::{Inbox, Stop};
use super::memory::{Scratch, TlsMemory};
use crate::send_queue::SendQueue;
use crate::socket::Socket;
use base::{Monotonic, TimerToken};
use std::io;
use tls::rustls::Error;
use tls::{CONTENT_MAX, Handshake, OVERHEAD_MAX, RecordLayer, TlsError};

/// A shorter piece of the send queue is copied together with the next ones, because each record costs the peer time.
const OWN_RECORD_MIN: usize = 8 << 10;

pub(crate) struct Channel {
    stage: Stage,
    /// The peer of a connection that this node has opened.
    host: Option<String>,
    /// Ciphertext that the socket has not taken. Nothing is encrypted before it has left.
    unsent: Vec<u8>,
    unsent_from: usize,
    /// This stream's part of `TlsMemory::held`.
    counted: usize,
}

pub(crate) enum Stage {
    Handshake(Negotiation),
    Open(Box<OpenChannel>),
    /// Only `unsent` still leaves.
    Over,
}

pub(crate) struct Negotiation {
    /// `None` while a step waits or runs.
    pub(crate) handshake: Option<Handshake>,
    /// Its key in `Handshakes`.
    pub(crate) number: u64,
    pub(crate) timer: TimerToken,
}

pub(crate) struct OpenChannel {
    records: RecordLayer,
    inbox: Inbox,
    /// What the next receive reports, after the last one has returned the bytes before it.
    end: Option<Stop>,
    /// Since when an incomplete record waits for the peer.
    stalled_since: Option<Monotonic>,
    may_have_more: bool,
    has_used_share: bool,
}

/// Why a call on a channel has moved no bytes.
pub(crate) enum Fault {
    Socket(io::Error),
    Tls(TlsError),
}

impl From<io::Error> for Fault {
    fn from(error: io::Error) -> Fault {
        Fault::Socket(error)
    }
}

impl std::fmt::Debug for Channel {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Channel").field("is_open", &self.is_open()).finish_non_exhaustive()
    }
}

impl Channel {
    pub(crate) fn new(negotiation: Negotiation, host: Option<String>) -> Channel {
        Channel { stage: Stage::Handshake(negotiation), host, unsent: Vec::new(), unsent_from: 0, counted: 0 }
    }

    pub(crate) fn host(&self) -> Option<String> {
        self.host.clone()
    }

    pub(crate) fn is_open(&self) -> bool {
        matches!(self.stage, Stage::Open(_))
    }

    pub(crate) fn negotiation(&mut self) -> Option<&mut Negotiation> {
        if let Stage::Handshake(negotiation) = &mut self.stage { Some(negotiation) } else { None }
    }

    /// Returns the stage before.
    pub(crate) fn end_stage(&mut self) -> Stage {
        std::mem::replace(&mut self.stage, Stage::Over)
    }

    pub(crate) fn open(&mut self, records: RecordLayer, unread: Vec<u8>) {
        let open = OpenChannel {
            records,
            inbox: Inbox::new(unread),
            end: None,
            stalled_since: None,
            may_have_more: true,
            has_used_share: false,
        };
        self.stage = Stage::Open(Box::new(open));
    }

    /// Whether the last receive has left something that the socket will not report.
    pub(crate) fn may_have_more(&self) -> bool {
        matches!(&self.stage, Stage::Open(open) if open.may_have_more)
    }

    /// Whether the last receive has met so many records that the next one has to wait for another poll.
    pub(crate) fn has_used_share(&self) -> bool {
        matches!(&self.stage, Stage::Open(open) if open.has_used_share)
    }

    pub(crate) fn stalled_since(&self) -> Option<Monotonic> {
        if let Stage::Open(open) = &self.stage { open.stalled_since } else { None }
    }

    /// Whether `send` has something for the socket.
    pub(crate) fn can_send(&self, queue: &SendQueue) -> bool {
        !self.unsent.is_empty() || (queue.len() > 0 && self.is_open())
    }

    /// Brings the sum of the core up to date.
    pub(crate) fn recount(&mut self, memory: &mut TlsMemory) {
        let inbox = if let Stage::Open(open) = &self.stage { open.inbox.held_bytes() } else { 0 };
        memory.recount(&mut self.counted, inbox + self.unsent.capacity());
    }

    /// The stream leaves this core.
    pub(crate) fn uncount(&mut self, memory: &mut TlsMemory) {
        memory.recount(&mut self.counted, 0);
    }

    pub(crate) fn queue_flight(&mut self, memory: &mut TlsMemory, flight: &[u8]) {
        self.unsent.extend_from_slice(flight);
        self.recount(memory);
    }

    /// Reads once for the handshake. Returns 0 if the peer has finished.
    pub(crate) fn receive_flight(
        handshake: &mut Handshake,
        socket: &impl Socket,
        memory: &mut TlsMemory,
    ) -> io::Result<usize> {
        let room = memory.scratch().joined;
        socket.receive(room).inspect(|count| handshake.receive(&room[..*count]))
    }

    /// As `Socket::receive`, but with plaintext. `Interrupted` asks for another call.
    pub(crate) fn receive(
        &mut self,
        now: Monotonic,
        socket: &impl Socket,
        memory: &mut TlsMemory,
        into: &mut [u8],
    ) -> Result<usize, Fault> {
        let Stage::Open(open) = &mut self.stage else { return Err(Fault::Socket(io::ErrorKind::WouldBlock.into())) };
        let (count, stop) = match open.end.take() {
            Some(stop) => (0, stop),
            None => open.inbox.read(&mut open.records, socket, memory, into),
        };
        open.may_have_more = !matches!(stop, Stop::Dry);
        open.has_used_share = matches!(stop, Stop::ShareUsed);
        let is_stalled = !open.may_have_more && open.inbox.held_bytes() > 0;
        open.stalled_since = is_stalled.then(|| open.stalled_since.filter(|_| count == 0).unwrap_or(now));
        let result = match stop {
            Stop::Full | Stop::ShareUsed | Stop::Dry if count > 0 => Ok(count),
            stop if count > 0 => {
                open.end = Some(stop);
                Ok(count)
            }
            Stop::Full | Stop::ShareUsed => Err(Fault::Socket(io::ErrorKind::Interrupted.into())),
            Stop::Dry => Err(Fault::Socket(io::ErrorKind::WouldBlock.into())),
            Stop::Finished => {
                open.inbox = Inbox::default();
                open.end = Some(Stop::Finished);
                Ok(0)
            }
            Stop::Socket(error) => Err(Fault::Socket(error)),
            Stop::Refused(error) => {
                self.say_goodbye(socket, Some(&error));
                Err(Fault::Tls(error.into()))
            }
        };
        self.recount(memory);
        result
    }

    /// Calls the socket once, and returns how many bytes it has taken. The queue loses what was encrypted.
    pub(crate) fn send(
        &mut self,
        socket: &impl Socket,
        memory: &mut TlsMemory,
        queue: &mut SendQueue,
    ) -> Result<usize, Fault> {
        let sent = match &mut self.stage {
            Stage::Open(open) if self.unsent.is_empty() => {
                let most = memory.send_bytes();
                let sealed = seal(&mut open.records, queue, most, memory.scratch());
                let sealed = sealed.map_err(|error| Fault::Tls(error.into()))?;
                let sent = socket.send_bytes(sealed);
                self.unsent.extend_from_slice(&sealed[*sent.as_ref().unwrap_or(&0)..]);
                sent
            }
            _ => self.send_unsent(socket),
        };
        self.recount(memory);
        Ok(sent?)
    }

    fn send_unsent(&mut self, socket: &impl Socket) -> io::Result<usize> {
        let sent = socket.send_bytes(&self.unsent[self.unsent_from..])?;
        self.unsent_from += sent;
        if self.unsent_from == self.unsent.len() {
            self.unsent = Vec::new();
            self.unsent_from = 0;
        }
        Ok(sent)
    }

    /// Sends the last record of an open channel, if the socket takes it at once. Otherwise the peer sees only the end
    /// of the connection.
    pub(crate) fn say_goodbye(&mut self, socket: &impl Socket, error: Option<&Error>) {
        let Stage::Open(open) = &mut self.stage else { return };
        let mut record = [0; OVERHEAD_MAX];
        let len = open.records.seal_end(error, &mut record);
        if len > 0 && self.unsent.is_empty() {
            let _result = socket.send_bytes(&record[..len]);
        }
        self.stage = Stage::Over;
    }
}

/// Encrypts about `most` bytes from the front of the queue.
#[inline]
fn seal<'a>(
    records: &mut RecordLayer,
    queue: &mut SendQueue,
    most: usize,
    room: Scratch<'a>,
) -> Result<&'a [u8], Error> {
    let mut len = 0;
    while queue.len() > 0 && len < most {
        let wanted = queue.len().min(CONTENT_MAX).min(most);
        let first = queue.first_piece();
        let content = if first.len() >= wanted.min(OWN_RECORD_MIN) {
            &first[..first.len().min(wanted)]
        } else {
            queue.copy_first(&mut room.joined[..wanted]);
            &room.joined[..wanted]
        };
        len += records.seal(content, &mut room.records[len..])?;
        queue.remove_sent(content.len());
    }
    Ok(&room.records[..len])
}
