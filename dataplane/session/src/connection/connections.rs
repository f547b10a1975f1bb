//! All connections of a core. What one connection does is in `connection/mod.rs`. Here is what they share: a limited number
//! of requests in each turn, and memory, for which connections wait in lists.

use crate::connection::admission::Admission;
use crate::connection::client::Client;
use crate::connection::end_reason::EndReason;
use crate::connection::frame_assembler::FrameAssembler;
use crate::connection::frame_assembler::FrameMemory;
use crate::connection::paused_connections::PausedConnections;
use crate::connection::response_queue::{ResponseNumber, ResponseSlot};
use crate::connection::window_read::RecordsToRead;
use crate::connection::{Connection, ConnectionStep};
use crate::context::Context;
use crate::limits::{
    FRAME_TIME_MAX, FRAME_TIME_SHORT_MEMORY, MUTED_BYTES_MAX, PACED_REQUEST_BYTES_MIN, REQUESTS_A_TURN,
    SLOW_CLIENT_INTERVAL,
};
use crate::outputs::{AnsweredRequest, Timer, to_id, to_token};
use crate::produce::direct_path::reply_to;
use crate::request::Request;
use crate::request::response::Answer;
use base::{ColdSort, ConnectionId, CoreId, IdMap, ListenerId, Monotonic, Principal, Slots, TimerWheel};
use handoff::{Command, DirectAnswer, FetchError, PendingRequestId, ReadWindow, WindowRead};
use net::{StreamEvent, StreamId, Streams};
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;
use wire::ApiKey;

#[derive(Debug)]
pub struct Connections {
    core: CoreId,
    connections: IdMap<StreamId, Connection>,
    /// The last stream with each index. Unlike the map, this list can be read in pages.
    by_index: Vec<Option<StreamId>>,
    /// The last id that was given out. The core is in its upper 16 bits.
    last_id: u64,
    /// Receive memory that one frame may take, and half of what all paused connections may have outside it.
    receive_share: usize,
    /// Memory for large requests to the control plane.
    large_requests_bytes_max: usize,
    /// Reads of records for responses, each with its connection.
    reads: Slots<StreamId>,
    /// Connections to look at in `begin_requests`: the client has sent something, or the last turn did not get to it.
    ready: Vec<StreamId>,
    /// An empty list. It takes the place of `ready` in `begin_requests`, so that a turn allocates no memory.
    spare_ready: Vec<StreamId>,
    /// How many requests began in this turn.
    begun: usize,
    /// Connections whose frame waits for receive memory, first come first served.
    awaiting_memory: VecDeque<StreamId>,
    /// Connections that are not read because earlier requests or responses have to leave first.
    paused: PausedConnections,
    /// Connections that are not read because they have exceeded a quota. They take no room from the others.
    muted: PausedConnections,
    /// Connections that wait for memory for a large request to the control plane.
    awaiting_large_memory: PausedConnections,
    /// The first of them tries again, so the others do not stand in its way.
    first_large_tries_again: bool,
    next_look_for_slow: Monotonic,
}

#[derive(Debug)]
pub enum NextRequest {
    Begin(ResponseSlot, Request),
    /// The client sends no more, and its last request is pending.
    AwaitLastResponse,
    Move(CoreId),
    /// The connection has no valid login.
    LogIn,
    Nothing,
}

impl Connections {
    pub fn new(core: CoreId, cores: u16, receive_share: usize) -> Connections {
        let large_requests_bytes_max = link::LARGE_REQUESTS_BYTES_MAX / usize::from(cores);
        Connections {
            core,
            connections: IdMap::default(),
            by_index: Vec::new(),
            last_id: u64::from(core.0) << 48,
            receive_share,
            large_requests_bytes_max,
            reads: Slots::default(),
            ready: Vec::new(),
            spare_ready: Vec::new(),
            begun: 0,
            awaiting_memory: VecDeque::new(),
            paused: PausedConnections::new(receive_share),
            muted: PausedConnections::new(MUTED_BYTES_MAX),
            awaiting_large_memory: PausedConnections::new(large_requests_bytes_max),
            first_large_tries_again: false,
            next_look_for_slow: Monotonic::ZERO,
        }
    }

    pub fn len(&self) -> usize {
        self.connections.len()
    }

    #[inline]
    pub fn get(&self, stream: StreamId) -> Option<&Connection> {
        self.connections.get(&stream)
    }

    pub fn get_mut(&mut self, stream: StreamId) -> Option<&mut Connection> {
        self.connections.get_mut(&stream)
    }

    /// The connections in the next slots from `slot` on, and where the page after them begins.
    pub fn page(&self, slot: usize) -> (impl Iterator<Item = &Connection>, Option<usize>) {
        let rest = self.by_index.get(slot..).unwrap_or_default();
        let streams = rest.iter().take(link::CONNECTION_PAGE_ITEMS).flatten();
        let next = (rest.len() > link::CONNECTION_PAGE_ITEMS).then(|| slot + link::CONNECTION_PAGE_ITEMS);
        (streams.filter_map(|stream| self.get(*stream)), next)
    }

    pub fn open(
        &mut self,
        now: Monotonic,
        stream: StreamId,
        listener: ListenerId,
        address: Option<SocketAddr>,
        principal: Principal,
        frame_bytes_max: usize,
    ) -> &mut Connection {
        self.last_id += 1;
        let id = ConnectionId(self.last_id);
        self.serve(now, stream, Client::new(id, listener, address, principal), frame_bytes_max)
    }

    /// Serves a client that may have been served by another core before.
    pub fn serve(
        &mut self,
        now: Monotonic,
        stream: StreamId,
        client: Client,
        frame_bytes_max: usize,
    ) -> &mut Connection {
        self.by_index.resize(self.by_index.len().max(stream.index() + 1), None);
        self.by_index[stream.index()] = Some(stream);
        let assembler = FrameAssembler::new(frame_bytes_max, self.receive_share, self.large_requests_bytes_max);
        self.connections.entry(stream).insert_entry(Connection::new(now, stream, client, assembler)).into_mut()
    }

    /// Forgets a connection whose stream is closed.
    pub fn remove(&mut self, stream: StreamId) -> Option<Connection> {
        let connection = self.connections.remove(&stream)?;
        self.paused.remove(stream);
        self.muted.remove(stream);
        self.awaiting_large_memory.remove(stream);
        Some(connection)
    }

    #[inline]
    pub fn on_event(&mut self, now: Monotonic, stream: StreamId, event: StreamEvent) {
        if let Some(connection) = self.get_mut(stream).filter(|connection| !connection.is_closing()) {
            connection.on_event(now, event);
            self.set_ready(stream);
        }
    }

    /// Has the connection looked at in the next turn, or later in this one.
    pub fn set_ready(&mut self, stream: StreamId) {
        if self.ready.last() != Some(&stream) {
            self.ready.push(stream);
        }
    }

    pub fn has_ready(&self) -> bool {
        !self.ready.is_empty()
    }

    /// Begins a turn's requests: returns the connections to look at. `end_requests` takes the list back, so that its
    /// memory is used again.
    pub fn begin_requests(&mut self) -> Vec<StreamId> {
        self.begun = 0;
        std::mem::replace(&mut self.ready, std::mem::take(&mut self.spare_ready))
    }

    /// The request that has just begun takes as long as so many further ones.
    pub fn count_as_further(&mut self, requests: usize) {
        self.begun += requests;
    }

    /// Returns how many requests began since `begin_requests`.
    #[inline]
    pub fn end_requests(&mut self, mut looked_at: Vec<StreamId>) -> usize {
        looked_at.clear();
        self.spare_ready = looked_at;
        self.begun
    }

    /// The next request of the connection, if one may begin now. If not, the connection is put on the list of those
    /// that wait for the same.
    pub fn next_request<S: Streams>(
        &mut self,
        context: &mut Context<'_, S>,
        admission: &mut Admission,
        stream: StreamId,
    ) -> NextRequest {
        let Some(connection) = self.connections.get_mut(&stream) else { return NextRequest::Nothing };
        if connection.is_closing() {
            return NextRequest::Nothing;
        }
        if self.begun >= REQUESTS_A_TURN {
            // Until the next turn, the connection does not take more of the memory that all share.
            connection.pause(context.net);
            self.set_ready(stream);
            return NextRequest::Nothing;
        }
        let others_wait = !self.first_large_tries_again && !self.awaiting_large_memory.is_empty();
        match connection.next_step(context, admission, others_wait) {
            ConnectionStep::Begin(number, request) => {
                self.begun += 1;
                return NextRequest::Begin(ResponseSlot { stream, number }, request);
            }
            ConnectionStep::Read { resumed: true } => self.paused.remove(stream),
            ConnectionStep::Pause { for_last } => {
                connection.pause(context.net);
                if let Some(first) = self.paused.add(stream, connection.leave_receive_memory()) {
                    self.end(context, first, EndReason::WaitingRequestsOverBudget);
                    self.paused.remove(first);
                }
                if for_last {
                    return NextRequest::AwaitLastResponse;
                }
            }
            ConnectionStep::Mute => return self.keep_muted(context, stream),
            ConnectionStep::LogIn => {
                self.begun += 1;
                self.paused.remove(stream);
                return NextRequest::LogIn;
            }
            ConnectionStep::AwaitMemory => {
                if !self.awaiting_memory.contains(&stream) {
                    self.awaiting_memory.push_back(stream);
                }
            }
            ConnectionStep::AwaitLargeMemory => self.await_large_memory(context, stream),
            ConnectionStep::End(reason) => connection.end(context, reason),
            ConnectionStep::Move(core) => return NextRequest::Move(core),
            ConnectionStep::Read { resumed: false } | ConnectionStep::Nothing => {}
        }
        NextRequest::Nothing
    }

    #[cold]
    fn keep_muted<S: Streams>(&mut self, context: &mut Context<'_, S>, stream: StreamId) -> NextRequest {
        let Some(connection) = self.connections.get_mut(&stream) else { return NextRequest::Nothing };
        let is_peer_finishing = connection.is_peer_finishing();
        connection.pause(context.net);
        self.paused.remove(stream);
        if let Some(largest) = self.muted.add_and_find_largest(stream, connection.leave_receive_memory()) {
            self.end(context, largest, EndReason::MutedRequestsOverBudget);
            self.muted.remove(largest);
        }
        if is_peer_finishing { NextRequest::AwaitLastResponse } else { NextRequest::Nothing }
    }

    /// No connection begins a request before its present ones are answered.
    pub fn await_all_answers(&mut self) {
        self.connections.values_mut().for_each(|connection| connection.responses().await_all());
    }

    /// A quota has changed. One that was set too low by mistake may have muted its clients for hours.
    pub fn end_mutes(&mut self, timers: &mut TimerWheel<Timer>) {
        self.connections.values_mut().for_each(|connection| connection.cut_mute_short(timers));
    }

    /// The timer of a connection has fired. `forwarded_since` says since when it waits for the control plane.
    pub fn on_timer<S: Streams>(
        &mut self,
        context: &mut Context<'_, S>,
        stream: StreamId,
        forwarded_since: impl FnOnce() -> Option<Monotonic>,
    ) {
        let Some(connection) = self.connections.get_mut(&stream) else { return };
        let was_muted = connection.is_muted();
        connection.on_timer(context, connection.is_peer_finishing().then(forwarded_since).flatten());
        if was_muted && !connection.is_muted() {
            self.muted.remove(stream);
            self.set_ready(stream);
        }
    }

    fn await_large_memory<S: Streams>(&mut self, context: &mut Context<'_, S>, stream: StreamId) {
        let Some(connection) = self.connections.get_mut(&stream) else { return };
        if self.awaiting_large_memory.contains(stream) {
            return;
        }
        connection.pause(context.net);
        connection.stop_frame_time();
        self.paused.remove(stream);
        if let Some(first) = self.awaiting_large_memory.add(stream, connection.leave_receive_memory()) {
            self.end(context, first, EndReason::TooManyLargeRequests);
            self.awaiting_large_memory.remove(first);
        }
    }

    /// Ends a connection from our side.
    pub fn end<S: Streams>(&mut self, context: &mut Context<'_, S>, stream: StreamId, reason: EndReason) {
        if let Some(connection) = self.get_mut(stream) {
            connection.end(context, reason);
        }
    }

    /// Takes the reply to a request, and sends what may be sent now. If there is none, ends the connection.
    pub fn reply<S: Streams>(&mut self, context: &mut Context<'_, S>, answer: Answer) {
        let Answer { slot, reply, mute_ms } = answer;
        let Some(connection) = self.connections.get_mut(&slot.stream) else { return };
        connection.note_answer(context);
        if mute_ms > 0 {
            connection.mute(context.now, mute_ms, context.effects);
        }
        match reply {
            Ok(reply) => {
                connection.responses().complete(slot.number, reply);
                let records = connection.send(context);
                self.read_records(context, slot.stream, records);
            }
            Err(reason) => connection.end(context, reason),
        }
    }

    /// A batch on the direct path is acknowledged or refused. With the last one, sends the response. Returns the
    /// connection if something has to go on then.
    pub fn on_appended<S: Streams>(&mut self, context: &mut Context<'_, S>, answer: DirectAnswer) -> Option<StreamId> {
        let DirectAnswer { request_id, produced } = answer;
        let stream = StreamId::from_bits(request_id.connection);
        let connection = self.connections.get_mut(&stream)?;
        let times = produced.times;
        let is_last = connection.responses().on_appended(ResponseNumber(request_id.number), produced, |mut produce| {
            let (refused, took) = (produce.take_refused(), context.now.since(produce.began()));
            let answered = AnsweredRequest { api: ApiKey::Produce, took, failed: !refused.is_empty() };
            context.effects.outputs.answered.push(answered);
            context.effects.outputs.count_sample(produce.sample_weight(), took, times);
            reply_to(context, produce, refused)
        });
        if !is_last {
            return None;
        }
        connection.note_answer(context);
        let records = connection.send(context);
        let is_held_up = connection.is_held_up();
        self.read_records(context, stream, records);
        is_held_up.then_some(stream)
    }

    /// Sends what may be sent now.
    pub fn send<S: Streams>(&mut self, context: &mut Context<'_, S>, stream: StreamId) {
        let Some(connection) = self.connections.get_mut(&stream) else { return };
        let records = connection.send(context);
        self.read_records(context, stream, records);
    }

    /// Asks for records that a response needs to go on.
    #[inline]
    fn read_records<S>(&mut self, context: &mut Context<'_, S>, stream: StreamId, records: Option<RecordsToRead>) {
        let Some(RecordsToRead { ranges, bytes_max }) = records else { return };
        let (owner, request_id) = (ranges[0].owner, to_id(self.core, self.reads.insert(stream)));
        let pieces = context.effects.window_lists.pieces.take();
        let command = Command::ReadWindow(ReadWindow { request_id, ranges, bytes_max, pieces });
        context.effects.outputs.commands.push((owner, command));
    }

    /// Sends records that were read for a response. Returns the connection.
    pub fn on_records_read<S: Streams>(
        &mut self,
        context: &mut Context<'_, S>,
        id: PendingRequestId,
        result: Result<WindowRead, FetchError>,
    ) -> Option<StreamId> {
        let stream = self.reads.remove(to_token(id))?;
        let connection = self.get_mut(stream)?;
        match result {
            Ok(window) => {
                connection.responses().on_read(context.arena, window, &mut context.effects.window_lists);
                self.send(context, stream);
            }
            Err(_) => connection.abort(context, EndReason::UnreadableRecords),
        }
        Some(stream)
    }

    /// Connections with a request that was read and may not begin yet, in a fixed order.
    pub fn with_waiting_request(&self) -> Vec<StreamId> {
        let waiting = self.connections.iter().filter(|(_, connection)| connection.has_next_request());
        let mut waiting: Vec<StreamId> = waiting.map(|(stream, _)| *stream).collect();
        waiting.cold_sort();
        waiting
    }

    /// How many connections wait for receive memory.
    pub fn awaiting_memory(&self) -> usize {
        self.awaiting_memory.len()
    }

    pub fn is_awaiting_any_memory(&self) -> bool {
        !self.awaiting_memory.is_empty() || !self.awaiting_large_memory.is_empty()
    }

    /// Takes the connection that has waited longest for receive memory, so that it can try again.
    pub fn retry_memory(&mut self) -> Option<StreamId> {
        let stream = self.awaiting_memory.pop_front()?;
        if let Some(connection) = self.connections.get_mut(&stream) {
            connection.set_privileged();
        }
        Some(stream)
    }

    /// Whether the connection waits for receive memory again.
    pub fn awaits_memory_again(&self, stream: StreamId) -> bool {
        self.awaiting_memory.back() == Some(&stream)
    }

    /// Takes the connection that has waited longest for memory for a large request, so that it can try again until
    /// `end_retry_large`.
    #[inline]
    pub fn begin_retry_large(&mut self) -> Option<StreamId> {
        let stream = self.awaiting_large_memory.pop_first()?;
        self.first_large_tries_again = true;
        Some(stream)
    }

    /// Returns whether the connection has to wait further. It is first again then.
    pub fn end_retry_large(&mut self, stream: StreamId) -> bool {
        self.first_large_tries_again = false;
        self.awaiting_large_memory.return_to_front(stream)
    }

    /// Ends the connection that has taken longest to send a frame, if others wait for the memory of that frame. Receive
    /// memory also counts as short when less than its reserve is free.
    pub fn end_slow_frame<S: Streams>(&mut self, context: &mut Context<'_, S>) {
        let (now, arena, net) = (context.now, context.arena, &*context.net);
        let reserve = arena.capacity() / 100 * base::limits::RECEIVE_RESERVE_PERCENT;
        let is_below_reserve = arena.free_bytes() < reserve;
        if !is_below_reserve && !self.is_awaiting_any_memory() || now < self.next_look_for_slow {
            return;
        }
        self.next_look_for_slow = now + SLOW_CLIENT_INTERVAL;
        // A wait for the oversized buffer says nothing about the receive memory.
        let mut waiting =
            self.awaiting_memory.iter().filter_map(|stream| self.connections.get(stream)?.incomplete_frame());
        let is_short = is_below_reserve || waiting.any(|(_, memory)| memory != FrameMemory::AwaitsOversized);
        let slow = self.connections.iter().filter_map(|(stream, connection)| {
            let (since, memory) = connection.incomplete_frame()?;
            let paced = |size| time_for_part(net.filled(*stream), size);
            let (others_wait, time_max) = match memory {
                FrameMemory::Large { size } => (!self.awaiting_large_memory.is_empty(), paced(size)),
                FrameMemory::Oversized { size } => (!self.awaiting_memory.is_empty(), paced(size)),
                FrameMemory::Shared | FrameMemory::AwaitsOversized => (is_short, FRAME_TIME_SHORT_MEMORY),
            };
            (others_wait && now.since(since) >= time_max).then_some((since, *stream, memory))
        });
        if let Some((_, stream, memory)) = slow.min_by_key(|(since, stream, _)| (*since, *stream)) {
            let reason = match memory {
                FrameMemory::Large { .. } => EndReason::SlowRequestWhileOthersWait,
                FrameMemory::Oversized { .. } => EndReason::SlowOversizedRequest,
                FrameMemory::Shared | FrameMemory::AwaitsOversized => EndReason::SlowRequestWhileMemoryIsShort,
            };
            self.end(context, stream, reason);
        }
    }
}

/// How long a client may take to send the first `filled` bytes of a large request while others wait for the memory.
/// This is their share of the time for the whole request, so a request that can arrive in time may go on. A request
/// shorter than `PACED_REQUEST_BYTES_MIN` has less time. Otherwise many of them could keep the memory for a minute.
fn time_for_part(filled: usize, size: usize) -> Duration {
    let share = FRAME_TIME_MAX.as_millis() as u64 * filled as u64 / size.max(PACED_REQUEST_BYTES_MIN) as u64;
    FRAME_TIME_SHORT_MEMORY + Duration::from_millis(share)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_request_may_not_take_as_long_as_a_long_one() {
        let seconds = |filled, size| time_for_part(filled, size).as_secs();
        assert_eq!((seconds(0, 100 << 20), seconds(50 << 20, 100 << 20)), (2, 32));
        assert_eq!((seconds(128 << 10, 129 << 10), seconds(4 << 20, 5 << 20)), (2, 32));
    }
}
