//! Core 0's connection to the control plane. The control plane opens it.

use arena::{Arena, BufferRef};
use base::{Monotonic, SortedMap};
use bytes::Bytes;
use link::{
    Framer, InternalAppendMessage, InternalSliceMessage, LINK_BACKLOG_BYTES_MAX, LinkFrameError, PART_BYTES,
    ToControlPlane, ToDataplane, frame,
};
use net::{Close, StreamId, Streams};
use std::collections::VecDeque;
use std::time::Duration;

/// Staged messages go to the network in pieces of at most this many bytes.
const STAGED_BYTES_MAX: usize = 256 << 10;

/// While short messages keep the connection busy, a part of a long message goes after this many times `PART_BYTES` of
/// short ones.
const SHORT_PER_PART: usize = 4;

/// Up to this many bytes are sent from receive memory, because a control plane that reads takes them at once.
const SMALL_FLUSH_BYTES: usize = 16 << 10;

/// How long a stopped data plane waits until the control plane has read its last messages. A control plane that still
/// reads takes milliseconds.
const STOP_READ_WITHIN: Duration = Duration::from_secs(3);

/// All positions are bytes since the start of the current connection.
#[derive(Default)]
pub(crate) struct ControlPlaneLink {
    stream: Option<StreamId>,
    framer: Framer,
    /// The control plane's `Hello` has come on this connection.
    is_greeted: bool,
    /// Messages that the next `flush` sends.
    staged: Vec<u8>,
    /// Bytes that the control plane had not read at the last flush.
    unread: usize,
    /// Messages that were dropped since the last call of `take_dropped`.
    dropped: u64,
    /// Bytes given to the network.
    sent: u64,
    /// The position after the newest part of a long message. The bytes after this position are short messages. They
    /// decide when the next part may go.
    last_part_end: u64,
    stopped: Option<StopNotice>,
    /// Long messages. A turn of the loop sends one part of one of them, mostly while the control plane reads.
    long: VecDeque<LongMessage>,
    copying: VecDeque<SliceCopy>,
    /// The parts of incomplete appends, by their ids.
    appends: SortedMap<u64, Vec<u8>>,
}

impl ControlPlaneLink {
    pub(crate) fn is_up(&self) -> bool {
        self.stream.is_some()
    }

    pub(crate) fn on_hello(&mut self) {
        self.is_greeted = true;
    }

    /// Whether a question can be sent now, and may get an answer soon.
    pub(crate) fn takes_questions(&self) -> bool {
        self.is_greeted && !self.has_backlog()
    }

    pub(crate) fn owns(&self, stream: StreamId) -> bool {
        self.stream == Some(stream)
    }

    /// The control plane has connected. It does so only after it has lost its last connection, which is closed here.
    pub(crate) fn on_opened<S: Streams>(&mut self, net: &mut S, stream: StreamId) {
        if let Some(old) = self.stream.replace(stream) {
            net.close(old, Close::Now);
        }
        self.reset();
        net.set_essential(stream);
    }

    pub(crate) fn on_closed(&mut self) {
        self.stream = None;
        self.reset();
    }

    fn reset(&mut self) {
        *self = ControlPlaneLink { stream: self.stream, dropped: self.dropped, ..ControlPlaneLink::default() };
    }

    pub(crate) fn on_received(&mut self, bytes: &BufferRef) {
        self.framer.push(bytes);
    }

    #[inline]
    pub(crate) fn poll_message(&mut self) -> Result<Option<ToDataplane>, LinkFrameError> {
        self.framer.poll_message()
    }

    /// Closes the connection after an invalid message. The control plane connects again.
    pub(crate) fn close<S: Streams>(&mut self, net: &mut S) {
        if let Some(stream) = self.stream {
            net.close(stream, Close::Now);
        }
    }

    /// Sends a message with the next flush. Drops it while there is no connection: on the next one, both sides first
    /// send their whole state.
    pub(crate) fn stage(&mut self, message: &ToControlPlane) {
        if self.stream.is_none() {
            return;
        }
        let may_be_lost =
            matches!(message, ToControlPlane::AutoCreateTopics { .. } | ToControlPlane::ConnectionClosed(_));
        if may_be_lost && self.has_backlog() {
            self.dropped += 1;
            return;
        }
        frame::encode(message, &mut self.staged);
    }

    /// Whether the control plane has so much to read that it gets only the messages that it needs.
    fn has_backlog(&self) -> bool {
        self.unread + self.staged.len() >= LINK_BACKLOG_BYTES_MAX
    }

    /// Sends the body of a large request.
    pub(crate) fn send_body(&mut self, id: u64, body: BufferRef) {
        self.send_long(LongMessage::Body { id, rest: body });
    }

    /// Sends records that a coordinator reads. `end` goes with the last of them.
    pub(crate) fn send_slice(&mut self, id: u64, pieces: VecDeque<BufferRef>, end: InternalSliceMessage) {
        if self.stream.is_some() {
            self.copying.push_back(SliceCopy { id, rest: pieces, parts: VecDeque::new(), end });
        }
    }

    /// Whether the next flush has records to copy.
    pub(crate) fn is_copying(&self) -> bool {
        !self.copying.is_empty()
    }

    #[inline]
    fn copy_part(&mut self) {
        let Some(copy) = self.copying.front_mut() else { return };
        copy.copy_part();
        if let Some(SliceCopy { id, parts, end, .. }) = self.copying.pop_front_if(|copy| copy.rest.is_empty()) {
            self.send_long(LongMessage::Slice { id, parts, end });
        }
    }

    fn send_long(&mut self, message: LongMessage) {
        if self.stream.is_some() {
            self.long.push_back(message);
        }
    }

    /// Keeps a part of an append until `whole_append` gets the last one.
    pub(crate) fn begin_append(&mut self, id: u64, part: &[u8]) {
        self.appends.entry(id).or_default().extend_from_slice(part);
    }

    pub(crate) fn whole_append(&mut self, append: InternalAppendMessage) -> InternalAppendMessage {
        match self.appends.remove(&append.id) {
            None => append,
            Some(mut batches) => {
                batches.extend_from_slice(&append.batches);
                InternalAppendMessage { batches: batches.into(), ..append }
            }
        }
    }

    /// Tells the control plane that the data plane has stopped.
    pub(crate) fn stage_stopped(&mut self, now: Monotonic) {
        self.stage(&ToControlPlane::Stopped);
        let end = self.staged_end();
        let deadline = self.stopped.map_or(now + STOP_READ_WITHIN, |notice| notice.deadline);
        self.stopped = self.stream.map(|_| StopNotice { end, deadline });
    }

    /// Whether the control plane has read that the data plane has stopped, or had its time to.
    pub(crate) fn has_ended(&self, now: Monotonic) -> bool {
        self.stopped.is_none_or(|notice| self.sent - self.unread as u64 >= notice.end || now >= notice.deadline)
    }

    /// When `has_ended` becomes true without the control plane.
    pub(crate) fn next_deadline(&self) -> Option<Monotonic> {
        self.stopped.map(|notice| notice.deadline)
    }

    /// The end of the last message, sent or staged.
    fn staged_end(&self) -> u64 {
        self.sent + self.staged.len() as u64
    }

    /// How many messages were dropped since the last call.
    pub(crate) fn take_dropped(&mut self) -> u64 {
        std::mem::take(&mut self.dropped)
    }

    /// Gives the staged messages to the network. Returns their bytes.
    pub(crate) fn flush<S: Streams>(&mut self, net: &mut S, arena: &Arena) -> usize {
        let Some(stream) = self.stream else { return 0 };
        self.copy_part();
        // Long messages must not delay short ones, nor pile up in the network, nor wait for ever.
        let has_waited = self.staged_end() - self.last_part_end >= (SHORT_PER_PART * PART_BYTES) as u64;
        if (has_waited || net.queued(stream) + self.staged.len() < PART_BYTES)
            && let Some(message) = self.long.pop_front()
        {
            let (part, rest) = message.split();
            self.stage(&part);
            self.long.extend(rest);
            self.last_part_end = self.staged_end();
        }
        for piece in self.staged.chunks(STAGED_BYTES_MAX) {
            // Bytes that may wait for long must not take receive memory, which all connections share.
            let is_read_at_once = self.unread == 0 && self.staged.len() <= SMALL_FLUSH_BYTES;
            let copy = if is_read_at_once { arena.copy(piece) } else { None };
            net.send(stream, copy.unwrap_or_else(|| BufferRef::from_vec(piece.to_vec())));
        }
        let flushed = self.staged.len();
        self.sent += flushed as u64;
        self.staged.clear();
        self.staged.shrink_to(STAGED_BYTES_MAX);
        self.unread = net.queued(stream);
        flushed
    }
}

/// A message that is sent in parts.
enum LongMessage {
    /// The body of a client's request. It lies outside the receive memory that all connections share.
    Body { id: u64, rest: BufferRef },
    /// Copies of records for a coordinator, so that the log's memory does not wait for the control plane.
    Slice { id: u64, parts: VecDeque<Bytes>, end: InternalSliceMessage },
}

impl LongMessage {
    /// The next part, and the rest of the message.
    fn split(self) -> (ToControlPlane, Option<LongMessage>) {
        match self {
            LongMessage::Body { id, rest } => {
                let count = rest.len().min(PART_BYTES);
                let part = ToControlPlane::BodyPart { id, bytes: Bytes::copy_from_slice(&rest[..count]) };
                let rest = rest.slice(count..rest.len());
                (part, (!rest.is_empty()).then_some(LongMessage::Body { id, rest }))
            }
            LongMessage::Slice { id, mut parts, end } => match parts.pop_front() {
                Some(bytes) if !parts.is_empty() => {
                    (ToControlPlane::InternalReadPart { id, bytes }, Some(LongMessage::Slice { id, parts, end }))
                }
                last => {
                    let batches = last.unwrap_or_default();
                    (ToControlPlane::InternalRead { id, result: Ok(InternalSliceMessage { batches, ..end }) }, None)
                }
            },
        }
    }
}

/// Records for a coordinator that are being copied. Each turn of the loop copies one part, even if the control plane
/// does not read.
struct SliceCopy {
    id: u64,
    rest: VecDeque<BufferRef>,
    parts: VecDeque<Bytes>,
    end: InternalSliceMessage,
}

impl SliceCopy {
    fn copy_part(&mut self) {
        let mut part = Vec::new();
        while part.len() < PART_BYTES
            && let Some(piece) = self.rest.pop_front()
        {
            let count = piece.len().min(PART_BYTES - part.len());
            part.extend_from_slice(&piece[..count]);
            if count < piece.len() {
                self.rest.push_front(piece.slice(count..piece.len()));
            }
        }
        self.parts.push_back(Bytes::from(part));
    }
}

/// The message that the data plane has stopped.
#[derive(Clone, Copy)]
struct StopNotice {
    end: u64,
    /// The data plane does not wait longer for the control plane to read the message.
    deadline: Monotonic,
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::{CoreId, ListenerId, Monotonic, Now, Offset, Random, WallMillis};
    use net::StreamEvent;
    use net::sim::{SimFaults, SimNetwork, SimPeer, SimStreams};

    const NOW: Now = Now { monotonic: Monotonic(1), wall: WallMillis(1) };

    /// A link whose control plane reads nothing.
    fn silent(arena: &Arena) -> (SimPeer, SimStreams, ControlPlaneLink) {
        let network = SimNetwork::new(Random::from_seed(1), SimFaults::none());
        let mut net = SimStreams::new(network.clone(), arena.clone(), NOW);
        let address = "127.0.0.1:1".parse().unwrap();
        net.listen(ListenerId(0), address).unwrap();
        let silent = network.connect(address, "127.0.0.1:2".parse().unwrap()).unwrap();
        let mut events = Vec::new();
        net.poll(NOW, 64, &mut events);
        let Some(StreamEvent::Opened { stream, .. }) = events.pop() else { panic!("{events:?}") };
        let mut link = ControlPlaneLink::default();
        link.on_opened(&mut net, stream);
        (silent, net, link)
    }

    #[test]
    fn a_flush_copies_one_part_of_a_coordinators_records() {
        let arena = Arena::heap(CoreId(0), 16 << 20);
        let log = Arena::heap(CoreId(0), 16 << 20);
        let (_silent, mut net, mut link) = silent(&arena);
        let pieces = (0..32).map(|_| log.copy(&[7; PART_BYTES]).unwrap()).collect();
        let end = Offset::ZERO;
        let end = InternalSliceMessage { batches: Bytes::new(), log_start: end, high_watermark: end, next: end };
        link.send_slice(1, pieces, end);
        for left in (0..32).rev() {
            assert!(link.is_copying());
            link.flush(&mut net, &arena);
            net.flush(NOW);
            assert_eq!(
                log.used_bytes(),
                left * PART_BYTES,
                "the log gets its memory back though the control plane does not read"
            );
        }
        assert!(!link.is_copying());
    }

    #[test]
    fn short_messages_do_not_delay_long_ones_for_ever() {
        let arena = Arena::heap(CoreId(0), 16 << 20);
        let (_silent, mut net, mut link) = silent(&arena);
        link.send_body(1, BufferRef::from_vec(vec![7; 8 * PART_BYTES]));
        let mut others = 0;
        while !link.long.is_empty() {
            link.stage(&ToControlPlane::BodyPart { id: 2, bytes: Bytes::from(vec![7; PART_BYTES / 8]) });
            others += PART_BYTES / 8;
            link.flush(&mut net, &arena);
            net.flush(NOW);
            assert!(others <= 8 * (SHORT_PER_PART + 1) * PART_BYTES, "parts wait behind {others} bytes of others");
        }
        // The first parts went while the network had little to send.
        assert!(others >= 5 * SHORT_PER_PART * PART_BYTES, "{others} bytes of others went before the last part");
    }

    #[test]
    fn some_messages_are_dropped_while_the_control_plane_reads_nothing() {
        let arena = Arena::heap(CoreId(0), 16 << 20);
        let (_silent, mut net, mut link) = silent(&arena);
        let request = ToControlPlane::AutoCreateTopics {
            topics: vec!["t".repeat(1000)],
            principal: "User:ANONYMOUS".into(),
            token_authenticated: false,
            client_id: None,
            client_host: "/127.0.0.1".into(),
        };
        let mut unread = 0;
        for _ in 0..10 {
            (0..1000).for_each(|_| link.stage(&request));
            unread += link.flush(&mut net, &arena);
            net.flush(NOW);
        }
        let dropped = link.take_dropped();
        assert!(dropped > 7000, "{dropped} of 10,000 messages are dropped");
        assert!(unread < 2 * LINK_BACKLOG_BYTES_MAX + (64 << 10), "{unread} bytes wait to be read");
        // Other messages are never dropped.
        link.stage(&ToControlPlane::Pong(1));
        assert!(link.flush(&mut net, &arena) > 0);
    }
}
