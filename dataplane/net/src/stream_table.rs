//! All streams of a core. The table receives from and sends to the ready ones in turn, within a budget. Its owner
//! reports which sockets are ready.

use crate::moving_stream::MovingStream;
use crate::readiness::{Readiness, ReadyStreams};
use crate::receive_memory::ReceiveMemory;
use crate::secure::HandshakeStep;
use crate::secure_streams::SecureStreams;
use crate::send_queue::SendQueue;
use crate::socket::Socket;
use crate::stream::{LONG, NextReceive, Phase, Sent, Stream, Target, reason};
use crate::{Close, CloseReason, StreamEvent, StreamId, Traffic};
use arena::{Arena, Buffer, BufferRef};
use base::{Monotonic, Now, Principal, Slots, TimerWheel};
use std::collections::VecDeque;
use std::io;
use std::time::Duration;
use tls::Side;

/// How long a closed stream may take to send its queued bytes.
const SENDING_TIME_MAX: Duration = Duration::from_secs(30);
/// How long the peer may take after that to finish, too.
const LINGER_TIME_MAX: Duration = Duration::from_secs(1);
/// After this time, streams without memory try again. Other cores give memory back without waking this one.
const STARVED_PAUSE: Duration = Duration::from_millis(1);
/// Bytes that one receive call on a lingering stream drops.
const DISCARD: usize = 16 << 10;

pub struct StreamTable<S> {
    memory: ReceiveMemory,
    streams: Slots<Stream<S>>,
    ready: ReadyStreams,
    /// Streams whose owner has to see the received bytes first. More follows in the next poll.
    heads: Vec<StreamId>,
    /// Paused streams whose peers have finished. The next poll reports them.
    finishing: Vec<StreamId>,
    /// Streams that have ended. The next poll reports them.
    ended: VecDeque<(StreamId, CloseReason)>,
    /// Streams wait for receive memory.
    starved: bool,
    has_announced: bool,
    timers: TimerWheel<StreamId>,
    now: Monotonic,
    traffic: Traffic,
    complete_polls: u64,
    secure: SecureStreams,
}

/// What an attempt to receive has done.
enum Received {
    /// It called the socket.
    Something,
    /// The stream has ended, or nobody wants its bytes now.
    NotRead,
    /// There is no memory to receive into.
    NoMemory,
}

impl<S: Socket> StreamTable<S> {
    pub(crate) fn new(arena: Arena, now: Monotonic) -> StreamTable<S> {
        StreamTable {
            memory: ReceiveMemory::new(arena),
            streams: Slots::default(),
            ready: ReadyStreams::default(),
            heads: Vec::new(),
            finishing: Vec::new(),
            ended: VecDeque::new(),
            starved: false,
            has_announced: false,
            timers: TimerWheel::new(now),
            now,
            traffic: Traffic::default(),
            complete_polls: 0,
            secure: SecureStreams::default(),
        }
    }

    pub(crate) fn open(&mut self, socket: S) -> StreamId {
        StreamId(self.streams.insert(Stream::new(socket)))
    }

    /// Adds a socket whose connection is not established yet.
    pub(crate) fn open_outgoing(&mut self, socket: S) -> StreamId {
        let stream = Stream::outgoing(socket);
        StreamId(self.streams.insert(stream))
    }

    pub(crate) fn receive(&mut self, id: StreamId, into: &mut [u8]) -> usize {
        assert!(!into.is_empty(), "the buffer has room");
        let Some(stream) = self.streams.get_mut(id.0) else { return 0 };
        let mut count = 0;
        let received = match &mut stream.channel {
            None => stream.socket.receive(into),
            Some(channel) => self.secure.receive(self.now, id, channel, &stream.socket, into),
        };
        match received {
            Ok(0) => self.end(id, CloseReason::PeerReset),
            Ok(received) => {
                count = received;
                if count < into.len() && stream.is_empty_after_short_receive() {
                    stream.on_empty();
                }
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => stream.on_empty(),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => self.end(id, reason(&error)),
        }
        self.enlist(id);
        count
    }

    pub(crate) fn complete_polls(&self) -> u64 {
        self.complete_polls
    }

    pub(crate) fn take_traffic(&mut self) -> Traffic {
        std::mem::take(&mut self.traffic)
    }

    pub(crate) fn len(&self) -> usize {
        self.streams.len()
    }

    pub(crate) fn socket(&self, id: StreamId) -> Option<&S> {
        self.streams.get(id.0).map(|stream| &stream.socket)
    }

    pub(crate) fn set_essential(&mut self, id: StreamId) {
        if let Some(stream) = self.streams.get_mut(id.0).filter(|stream| !stream.essential) {
            stream.set_essential(true);
            stream.socket.set_broker();
        }
    }

    /// Makes an essential stream that of an ordinary client, which stays on this core.
    pub(crate) fn pin_as_client(&mut self, id: StreamId) {
        if let Some(stream) = self.streams.get_mut(id.0) {
            stream.set_essential(false);
            stream.is_pinned = true;
        }
    }

    /// Whether a stream of `open_outgoing` that has sent nothing is connected. One that has failed is writable too.
    pub(crate) fn is_established(&self, id: StreamId) -> bool {
        self.streams.get(id.0).is_some_and(|stream| stream.writable && !stream.finish_announced)
    }

    /// This may be known before the peer's last bytes are read.
    pub(crate) fn has_peer_left(&self, id: StreamId) -> bool {
        self.streams.get(id.0).is_none_or(|stream| stream.finish_announced)
    }

    #[inline]
    pub(crate) fn on_ready(&mut self, id: StreamId, readiness: Readiness) {
        let Some(stream) = self.streams.get_mut(id.0) else { return };
        if readiness.over && stream.phase != Phase::Open {
            // This node had closed it already.
            let reason = if stream.can_send() { CloseReason::PeerReset } else { CloseReason::Local };
            self.end(id, reason);
            return;
        }
        let is_news = readiness.peer_finished && !stream.finish_announced;
        stream.finish_announced |= readiness.peer_finished;
        stream.readable |= readiness.readable || readiness.peer_finished || readiness.over;
        stream.writable |= readiness.writable;
        if readiness.over && (stream.paused || stream.peer_finished) {
            // The stream is not read, so no receive call would report the error.
            self.end(id, CloseReason::PeerReset);
            return;
        }
        if is_news && stream.paused {
            self.finishing.push(id);
        }
        self.ready.add(id, stream);
    }

    fn enlist(&mut self, id: StreamId) {
        if let Some(stream) = self.streams.get_mut(id.0) {
            self.ready.add(id, stream);
        }
    }

    pub(crate) fn send(&mut self, id: StreamId, bytes: BufferRef) {
        self.queue_with(id, |queue| queue.push(bytes));
    }

    pub(crate) fn send_copied(&mut self, id: StreamId, bytes: &[u8]) {
        self.queue_with(id, |queue| queue.push_copy(bytes));
    }

    #[inline]
    fn queue_with(&mut self, id: StreamId, push: impl FnOnce(&mut SendQueue)) {
        if let Some(stream) = self.streams.get_mut(id.0).filter(|stream| stream.phase == Phase::Open) {
            push(&mut stream.queue);
            self.ready.add(id, stream);
        }
    }

    pub(crate) fn queued(&self, id: StreamId) -> usize {
        self.streams.get(id.0).map_or(0, |stream| stream.queue.len())
    }

    pub(crate) fn truncate_queue(&mut self, id: StreamId, keep: usize) -> usize {
        self.streams.get_mut(id.0).map_or(0, |stream| stream.queue.truncate(keep))
    }

    #[inline]
    pub(crate) fn set_target(&mut self, id: StreamId, buffer: Buffer, filled: usize) {
        assert!(filled < buffer.len(), "the buffer has room");
        let Some(stream) = self.streams.get_mut(id.0) else { return };
        assert!(stream.target.is_none(), "a stream has one buffer at a time");
        stream.next_receive = if buffer.len() >= LONG { NextReceive::HeadOnly } else { NextReceive::UpToReadAhead };
        stream.target = Some(Target { buffer, filled });
    }

    pub(crate) fn limit_head(&mut self, id: StreamId) {
        if let Some(stream) =
            self.streams.get_mut(id.0).filter(|stream| stream.next_receive == NextReceive::UpToReadAhead)
        {
            stream.next_receive = NextReceive::HeadOnly;
        }
    }

    pub(crate) fn replace_target(&mut self, id: StreamId, mut buffer: Buffer) {
        let Some(old) = self.streams.get_mut(id.0).and_then(|stream| stream.target.take()) else { return };
        buffer[..old.filled].copy_from_slice(&old.buffer[..old.filled]);
        self.set_target(id, buffer, old.filled);
    }

    pub(crate) fn filled(&self, id: StreamId) -> usize {
        self.streams.get(id.0).and_then(|stream| stream.target.as_ref()).map_or(0, |target| target.filled)
    }

    pub(crate) fn pause(&mut self, id: StreamId) {
        if let Some(stream) = self.streams.get_mut(id.0) {
            stream.paused = true;
            if stream.finish_announced && !stream.peer_finished {
                self.finishing.push(id);
            }
        }
    }

    pub(crate) fn resume(&mut self, id: StreamId) {
        if let Some(stream) = self.streams.get_mut(id.0) {
            stream.paused = false;
            self.enlist(id);
        }
    }

    pub(crate) fn close(&mut self, id: StreamId, close: Close) {
        let Some(stream) = self.streams.get_mut(id.0) else { return };
        self.secure.on_closing(stream, &mut self.timers);
        match close {
            Close::Now => self.end(id, CloseReason::Local),
            Close::Reset => {
                stream.socket.reset();
                // The goodbye of TLS would make this an orderly end.
                self.remove(id, CloseReason::Local, false);
            }
            Close::AfterSending if stream.phase != Phase::Open => {}
            Close::AfterSending => {
                stream.target = None;
                let timer = self.timers.insert(self.now + SENDING_TIME_MAX, id);
                stream.phase = Phase::Sending(timer);
                if !stream.can_send() {
                    self.linger(id);
                }
            }
        }
    }

    pub(crate) fn secure(&self) -> &SecureStreams {
        &self.secure
    }

    pub(crate) fn secure_mut(&mut self) -> &mut SecureStreams {
        &mut self.secure
    }

    pub(crate) fn start_tls(&mut self, id: StreamId, side: Side) {
        let Some(stream) = self.streams.get_mut(id.0) else { return };
        self.secure.start(id, stream, side, |time_max| self.timers.insert(self.now + time_max, id));
        self.continue_handshakes(id);
    }

    pub(crate) fn on_handshake_step(&mut self, step: HandshakeStep) -> Option<(StreamId, Principal)> {
        let id = step.stream;
        let outcome = self.secure.on_step(self.streams.get_mut(id.0), step, &mut self.timers);
        if let Err(close) = outcome {
            self.close(id, close);
        }
        self.continue_handshakes(id);
        Some(id).zip(outcome.ok().flatten())
    }

    #[inline(never)]
    fn receive_handshake(&mut self, id: StreamId) -> Received {
        match self.secure.receive_handshake(id, self.streams.get_mut(id.0).expect("the stream is open")) {
            Ok(true) => self.continue_handshakes(id),
            // When its step returns, the stream is listed again.
            Ok(false) => return Received::NotRead,
            Err(reason) => self.end(id, reason),
        }
        Received::Something
    }

    /// The handshake of this stream has changed.
    fn continue_handshakes(&mut self, id: StreamId) {
        self.enlist(id);
        while let Some(surplus) = self.secure.take_surplus() {
            self.end(surplus, CloseReason::Local);
        }
        self.secure.hand_out_steps();
    }

    pub(crate) fn is_movable(&self, id: StreamId) -> bool {
        self.streams.get(id.0).is_some_and(|stream| stream.socket.is_movable() && !stream.is_pinned)
    }

    /// Takes the stream out, if it can move to another core.
    pub(crate) fn detach(&mut self, id: StreamId) -> Option<MovingStream<S>> {
        let stream = self.streams.get(id.0)?;
        if stream.phase != Phase::Open || stream.is_in_handshake() || stream.target.is_some() || stream.peer_finished {
            return None;
        }
        Some(MovingStream::pack(self.streams.remove(id.0)?, &mut self.secure))
    }

    pub(crate) fn attach(&mut self, moving: MovingStream<S>) -> StreamId {
        let id = StreamId(self.streams.insert(moving.unpack(&mut self.secure, &mut self.memory)));
        self.enlist(id);
        id
    }

    /// Sends bytes that are left, ends streams that took too long, receives, and reports ended streams. `knows_all`
    /// says that `on_ready` has reported all ready sockets.
    pub(crate) fn poll(&mut self, now: Now, budget: usize, knows_all: bool, events: &mut Vec<StreamEvent>) -> usize {
        self.now = now.monotonic;
        // Send before looking at timers: after a pause of this process, the peers of late streams may have room again.
        let mut done = self.send_left(budget, events);
        let mut late = Vec::new();
        self.timers.expire(self.now, budget, &mut late);
        for id in late {
            self.on_timer(id);
        }
        for id in self.heads.drain(..) {
            if let Some(stream) = self.streams.get_mut(id.0) {
                if stream.next_receive == NextReceive::AfterNextPoll {
                    stream.next_receive = NextReceive::UpToReadAhead;
                }
                self.ready.add(id, stream);
            }
        }
        done += self.receive_in_turn(budget - done, events);
        let streams = &self.streams;
        let open = self.finishing.drain(..).filter(|id| streams.get(id.0).is_some_and(|s| s.phase == Phase::Open));
        events.extend(open.map(|stream| StreamEvent::PeerFinishing { stream }));
        if self.secure.needs_poll() {
            for stalled in self.secure.poll(self.now, &self.streams, events) {
                self.end(stalled, CloseReason::Local);
            }
        }
        while let Some((stream, reason)) = self.ended.pop_front() {
            events.push(StreamEvent::Closed { stream, reason });
        }
        self.complete_polls += u64::from(knows_all && done < budget);
        done
    }

    fn on_timer(&mut self, id: StreamId) {
        let Some(stream) = self.streams.get(id.0) else { return };
        if stream.phase == Phase::Open {
            self.secure.on_handshake_timeout(id, stream);
        }
        let has_lingered = matches!(stream.phase, Phase::Lingering(_));
        self.end(id, if has_lingered { CloseReason::Local } else { CloseReason::TimedOut });
    }

    pub(crate) fn flush(&mut self, now: Now) {
        self.now = now.monotonic;
        for _ in 0..self.ready.sending.len() {
            let Some(id) = self.ready.sending.pop_front() else { break };
            self.send_to(id, None);
        }
    }

    fn send_left(&mut self, budget: usize, events: &mut Vec<StreamEvent>) -> usize {
        let count = self.ready.sending.len().min(budget);
        for _ in 0..count {
            let Some(id) = self.ready.sending.pop_front() else { break };
            self.send_to(id, Some(events));
        }
        count
    }

    /// Sends the queued bytes of a stream that the caller has taken off the list.
    #[inline]
    fn send_to(&mut self, id: StreamId, events: Option<&mut Vec<StreamEvent>>) {
        let Some(stream) = self.streams.get_mut(id.0) else { return };
        if stream.left_behind && events.is_none() {
            // Only `poll` can report that the stream has sent more.
            self.ready.sending.push_back(id);
            return;
        }
        stream.in_sending = false;
        let before = stream.queue.len();
        let sent = if stream.channel.is_none() { stream.send_queued() } else { self.secure.send(id, stream) };
        let queued = stream.queue.len();
        if !stream.essential {
            self.traffic.sent += (before - queued) as u64;
        }
        if let Some(events) = events.filter(|_| stream.left_behind && queued < before && stream.phase == Phase::Open) {
            events.push(StreamEvent::Writable { stream: id, queued });
        }
        stream.left_behind = !matches!(sent, Sent::All);
        match sent {
            Sent::All if matches!(stream.phase, Phase::Sending(_)) => self.linger(id),
            Sent::All | Sent::Blocked => {}
            Sent::ShareUsed => self.enlist(id),
            Sent::Failed(reason) => self.end(id, reason),
        }
    }

    /// All bytes are sent. Tells the peer, and waits a little until it finishes.
    fn linger(&mut self, id: StreamId) {
        let Some(stream) = self.streams.get_mut(id.0) else { return };
        if stream.peer_finished {
            return self.end(id, CloseReason::Local);
        }
        if let Some(channel) = &mut stream.channel {
            channel.say_goodbye(&stream.socket, None);
        }
        stream.socket.finish_sending();
        if let Some(timer) = stream.phase.timer() {
            self.timers.cancel(timer);
        }
        stream.phase = Phase::Lingering(self.timers.insert(self.now + LINGER_TIME_MAX, id));
        self.enlist(id);
    }

    fn receive_in_turn(&mut self, budget: usize, events: &mut Vec<StreamEvent>) -> usize {
        self.starved = false;
        // Streams without memory wait for the next poll.
        let mut starving = Vec::new();
        let mut done = 0;
        while done < budget {
            let Some(id) = self.ready.receiving.pop_front() else { break };
            match self.receive_from(id, events) {
                Received::Something => done += 1,
                Received::NotRead => {}
                Received::NoMemory => starving.push(id),
            }
        }
        self.starved = !starving.is_empty();
        for id in starving {
            self.enlist(id);
        }
        done
    }

    /// Receives once from a stream that the caller has taken off the list.
    fn receive_from(&mut self, id: StreamId, events: &mut Vec<StreamEvent>) -> Received {
        let Some(stream) = self.streams.get_mut(id.0) else { return Received::NotRead };
        stream.in_receiving = false;
        if !stream.is_read() {
            return Received::NotRead;
        }
        if stream.phase != Phase::Open {
            self.discard_from(id);
            return Received::Something;
        }
        if stream.is_in_handshake() {
            return self.receive_handshake(id);
        }
        if stream.outgoing {
            events.push(StreamEvent::Readable { stream: id });
            self.has_announced = true;
            return Received::Something;
        }
        let room = match &mut stream.target {
            Some(target) => target.room(),
            None => match self.memory.room(stream.essential) {
                Some(room) => stream.share_of(room),
                None => return Received::NoMemory,
            },
        };
        let asked = room.len();
        let received = match &mut stream.channel {
            None => stream.socket.receive(room),
            Some(channel) => {
                let received = self.secure.receive(self.now, id, channel, &stream.socket, room);
                if channel.has_used_share() {
                    stream.next_receive = NextReceive::AfterNextPoll;
                    self.heads.push(id);
                }
                received
            }
        };
        match received {
            Ok(0) => {
                stream.peer_finished = true;
                stream.readable = false;
                events.push(StreamEvent::PeerFinished { stream: id });
            }
            Ok(count) => {
                // This saves a system call for each request.
                if count < asked && stream.is_empty_after_short_receive() {
                    stream.on_empty();
                }
                if !stream.essential {
                    self.traffic.received += count as u64;
                }
                if let Some(target) = &mut stream.target {
                    target.filled += count;
                    if let Some(Target { buffer, .. }) = stream.target.take_if(|it| it.filled == it.buffer.len()) {
                        events.push(StreamEvent::Filled { stream: id, buffer });
                    }
                } else {
                    if stream.on_shared_receive(count) {
                        self.heads.push(id);
                    }
                    events.push(StreamEvent::Received { stream: id, bytes: self.memory.take(count) });
                }
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => stream.on_empty(),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => {
                self.end(id, reason(&error));
                return Received::Something;
            }
        }
        self.ready.add(id, stream);
        Received::Something
    }

    /// Drops received bytes of a lingering stream until its peer has finished.
    fn discard_from(&mut self, id: StreamId) {
        let Some(stream) = self.streams.get_mut(id.0) else { return };
        match stream.socket.receive(&mut [0; DISCARD]) {
            Ok(1..) => {}
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => stream.on_empty(),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Ok(0) | Err(_) => return self.end(id, CloseReason::Local),
        }
        self.enlist(id);
    }

    /// Closes the socket. The next poll reports it.
    fn end(&mut self, id: StreamId, reason: CloseReason) {
        self.remove(id, reason, reason == CloseReason::Local);
    }

    fn remove(&mut self, id: StreamId, reason: CloseReason, says_goodbye: bool) {
        let Some(stream) = self.streams.remove(id.0) else { return };
        if let Some(timer) = stream.phase.timer() {
            self.timers.cancel(timer);
        }
        self.secure.on_ended(stream, says_goodbye, &mut self.timers);
        self.ended.push_back((id, reason));
    }

    /// Whether the last poll has reported a stream as `Readable`.
    pub(crate) fn take_announced(&mut self) -> bool {
        std::mem::take(&mut self.has_announced)
    }

    /// Whether a stream waits until its owner has seen its first bytes.
    pub(crate) fn has_heads(&self) -> bool {
        !self.heads.is_empty()
    }

    /// Whether the next poll has something to do, without timers and without streams that wait for memory.
    pub(crate) fn has_work(&self) -> bool {
        let has_news = !self.ended.is_empty() || !self.finishing.is_empty() || !self.heads.is_empty();
        has_news
            || self.secure.has_news()
            || !self.ready.sending.is_empty()
            || (!self.ready.receiving.is_empty() && !self.starved)
    }

    pub(crate) fn next_deadline(&self) -> Option<Monotonic> {
        if self.has_work() {
            return Some(self.now);
        }
        let memory = (!self.ready.receiving.is_empty()).then(|| self.now + STARVED_PAUSE);
        memory.into_iter().chain(self.timers.next_deadline()).min()
    }
}
