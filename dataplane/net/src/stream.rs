//! One stream: its send queue, its receive buffer, and the readiness of its socket.

use crate::CloseReason;
use crate::secure::Channel;
use crate::send_queue::SendQueue;
use crate::socket::Socket;
use arena::Buffer;
use base::TimerToken;
use base::limits::RECEIVE_CHUNK;
use std::io;

/// The life of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    Open,
    /// Closed by this node, but queued bytes are still being sent. The timer ends the stream.
    Sending(TimerToken),
    /// All bytes are sent. The socket stays open, and received bytes are dropped, until the peer has finished too. To
    /// close a socket with unread bytes would reset the connection, and the peer could lose the last answer (RFC 9112,
    /// section 9.6).
    Lingering(TimerToken),
}

impl Phase {
    pub(crate) fn timer(self) -> Option<TimerToken> {
        match self {
            Phase::Open => None,
            Phase::Sending(timer) | Phase::Lingering(timer) => Some(timer),
        }
    }
}

/// Bytes that one stream sends in a turn before other streams get their share.
pub(crate) const SEND_BYTES_PER_CALL: usize = 512 << 10;

/// Bytes that a stream receives at the beginning of a frame, if the one before was long. They are copied into the
/// buffer of this one.
const HEAD_BYTES: usize = 512;
/// Bytes that one poll receives from a client without a buffer of `set_target`. The owner can pause a stream only
/// between polls, and has to keep what has arrived. Further bytes wait in the socket, where TCP slows the client down.
const READ_AHEAD_MAX: usize = RECEIVE_CHUNK;
/// To copy a shorter frame costs less than another system call.
pub(crate) const LONG: usize = 16 << 10;
/// Bytes of one receive call into the buffer of `set_target`.
const TARGET_BYTES_PER_CALL: usize = 256 << 10;

/// The buffer into which a stream receives its next bytes.
#[derive(Debug)]
pub(crate) struct Target {
    pub(crate) buffer: Buffer,
    pub(crate) filled: usize,
}

impl Target {
    pub(crate) fn room(&mut self) -> &mut [u8] {
        let end = self.buffer.len().min(self.filled + TARGET_BYTES_PER_CALL);
        &mut self.buffer[self.filled..end]
    }
}

/// What the next receive without a target may take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NextReceive {
    UpToReadAhead,
    /// At most `HEAD_BYTES`. The last frame was long, so the next one probably gets a buffer of its own too.
    HeadOnly,
    /// Nothing until the next poll. Before it, the session sees the bytes, and may provide a buffer or pause.
    AfterNextPoll,
}

#[derive(Debug)]
pub(crate) struct Stream<S> {
    pub(crate) socket: S,
    /// Only a stream with TLS has it.
    pub(crate) channel: Option<Box<Channel>>,
    pub(crate) phase: Phase,
    /// The socket may have unread bytes.
    pub(crate) readable: bool,
    /// The system has reported that the peer has finished. The stream then reads until it gets 0 bytes.
    pub(crate) finish_announced: bool,
    pub(crate) peer_finished: bool,
    pub(crate) writable: bool,
    pub(crate) paused: bool,
    pub(crate) essential: bool,
    /// This node has connected, and the owner receives into its own memory.
    pub(crate) outgoing: bool,
    /// The stream stays on this core, although its socket could move.
    pub(crate) is_pinned: bool,
    pub(crate) target: Option<Target>,
    pub(crate) next_receive: NextReceive,
    /// Bytes received without a target since the socket was empty, or since the stream had to wait for the next poll.
    read_ahead: usize,
    pub(crate) queue: SendQueue,
    /// Whether the table's lists of streams to receive from and to send to contain this stream.
    pub(crate) in_receiving: bool,
    pub(crate) in_sending: bool,
    /// A flush could not send all bytes. When more are sent, the owner gets a `Writable` event.
    pub(crate) left_behind: bool,
}

/// How sending ended.
#[derive(Debug)]
pub(crate) enum Sent {
    All,
    /// The socket is full.
    Blocked,
    /// The stream has sent its share of this turn.
    ShareUsed,
    Failed(CloseReason),
}

impl<S: Socket> Stream<S> {
    pub(crate) fn new(socket: S) -> Stream<S> {
        Stream {
            socket,
            channel: None,
            phase: Phase::Open,
            readable: false,
            finish_announced: false,
            peer_finished: false,
            writable: true,
            paused: false,
            essential: false,
            outgoing: false,
            is_pinned: false,
            target: None,
            next_receive: NextReceive::UpToReadAhead,
            read_ahead: 0,
            queue: SendQueue::default(),
            in_receiving: false,
            in_sending: false,
            left_behind: false,
        }
    }

    pub(crate) fn outgoing(socket: S) -> Stream<S> {
        let mut stream = Stream { outgoing: true, writable: false, ..Stream::new(socket) };
        stream.set_essential(true);
        stream
    }

    pub(crate) fn set_essential(&mut self, is_essential: bool) {
        self.essential = is_essential;
        self.queue.set_essential(is_essential);
    }

    /// Whether received bytes are wanted: for the owner, or to drop them until the peer has finished.
    pub(crate) fn is_read(&self) -> bool {
        match self.phase {
            Phase::Open => !self.paused && !self.peer_finished && self.next_receive != NextReceive::AfterNextPoll,
            Phase::Sending(_) => false,
            Phase::Lingering(_) => true,
        }
    }

    /// The part of the shared receive memory that the next receive call may fill.
    pub(crate) fn share_of<'a>(&self, room: &'a mut [u8]) -> &'a mut [u8] {
        let most =
            if self.next_receive == NextReceive::HeadOnly { HEAD_BYTES } else { READ_AHEAD_MAX - self.read_ahead };
        let len = room.len().min(most);
        &mut room[..len]
    }

    /// Notes a receive into the shared memory. Returns whether the stream now waits for the next poll.
    pub(crate) fn on_shared_receive(&mut self, count: usize) -> bool {
        if self.readable && !self.essential {
            self.read_ahead += count;
        }
        let waits = self.next_receive == NextReceive::HeadOnly || self.read_ahead >= READ_AHEAD_MAX;
        if waits {
            (self.next_receive, self.read_ahead) = (NextReceive::AfterNextPoll, 0);
        }
        waits
    }

    #[inline]
    pub(crate) fn is_in_handshake(&self) -> bool {
        self.channel.as_ref().is_some_and(|channel| !channel.is_open())
    }

    /// Whether the stream has bytes for its socket.
    #[inline]
    pub(crate) fn can_send(&self) -> bool {
        match &self.channel {
            None => self.queue.len() > 0,
            Some(channel) => channel.can_send(&self.queue),
        }
    }

    /// Whether a receive that has left room shows that nothing is left. The system reports later bytes, but it does not
    /// report the peer's end twice.
    #[inline]
    pub(crate) fn is_empty_after_short_receive(&self) -> bool {
        !self.finish_announced && self.channel.as_ref().is_none_or(|channel| !channel.may_have_more())
    }

    /// The socket has no more bytes for now.
    pub(crate) fn on_empty(&mut self) {
        (self.readable, self.read_ahead) = (false, 0);
    }

    /// Whether the stream has to be added to the list of streams to receive from. Notes that it is.
    #[inline]
    pub(crate) fn joins_receiving(&mut self) -> bool {
        let joins = self.readable && !self.in_receiving && self.is_read();
        self.in_receiving |= joins;
        joins
    }

    /// Whether the stream has to be added to the list of streams to send to. Notes that it is.
    #[inline]
    pub(crate) fn joins_sending(&mut self) -> bool {
        let joins = !self.in_sending && self.can_send() && self.writable;
        self.in_sending |= joins;
        joins
    }

    /// Sends from the queue until it is empty, the socket is full, or the stream has had its share.
    pub(crate) fn send_queued(&mut self) -> Sent {
        let mut left = SEND_BYTES_PER_CALL;
        while self.queue.len() > 0 {
            if left == 0 {
                return Sent::ShareUsed;
            }
            match self.socket.send(&self.queue) {
                Ok(0) => return Sent::Failed(CloseReason::Failed(None)),
                Ok(sent) => {
                    self.queue.remove_sent(sent);
                    left = left.saturating_sub(sent);
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    self.writable = false;
                    return Sent::Blocked;
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Sent::Failed(reason(&error)),
            }
        }
        Sent::All
    }
}

/// The reason for which an error ends a stream.
pub(crate) fn reason(error: &io::Error) -> CloseReason {
    match error.kind() {
        io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionAborted => {
            CloseReason::PeerReset
        }
        io::ErrorKind::TimedOut => CloseReason::TimedOut,
        // The error of a port has no number.
        io::ErrorKind::ConnectionRefused => CloseReason::Failed(Some(rustix::io::Errno::CONNREFUSED.raw_os_error())),
        _ => CloseReason::Failed(error.raw_os_error()),
    }
}
