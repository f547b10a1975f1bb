//! One connection: it makes requests of the bytes that the client sends, says when the next request may begin, and
//! sends the responses in the order of the requests. What concerns several connections, such as who waits for memory,
//! is in `connections.rs`.

pub(crate) mod admission;
pub(crate) mod affinity;
pub(crate) mod client;
pub(crate) mod connections;
pub(crate) mod end_reason;
pub(crate) mod frame_assembler;
pub(crate) mod moving_connection;
pub(crate) mod paused_connections;
pub(crate) mod response_part;
pub(crate) mod response_queue;
mod timeouts;
pub(crate) mod window_read;

use crate::connection::admission::Admission;
use crate::connection::affinity::Affinity;
use crate::connection::client::Client;
use crate::connection::end_reason::EndReason;
use crate::connection::frame_assembler::{FrameAssembler, FrameMemory, ReceiveStep};
use crate::connection::moving_connection::MovingConnection;
use crate::connection::response_queue::{ResponseNumber, ResponseQueue, SendStep};
use crate::connection::timeouts::{Timeout, Timeouts};
use crate::connection::window_read::RecordsToRead;
use crate::context::{Context, NodeContext};
use crate::guard::decisions::Decisions;
use crate::guard::requester::Requester;
use crate::limits::{FULL_SOCKET_BYTES, PIPELINED_PRODUCES_MAX, UNREAD_BYTES_MAX};
use crate::outputs::{Effects, Timer};
use crate::produce::arriving_batch::ArrivingBatch;
use crate::produce::ordinary_produce::{Expiry, OrdinaryProduce};
use crate::request::Request;
use arena::{Arena, BufferRef};
use base::{CoreId, Monotonic, Principal, TimerWheel};
use handoff::DirectRequestId;
use net::{Close, StreamEvent, StreamId, Streams};
use sasl::ServerLogin;
use std::time::Duration;
use wire::ApiKey;

#[derive(Debug)]
pub struct Connection {
    stream: StreamId,
    client: Client,
    assembler: FrameAssembler,
    responses: ResponseQueue,
    /// The next request, if it may not begin yet.
    next_request: Option<Request>,
    /// How many bytes of `next_request` were copied out of the receive memory.
    copied_bytes: usize,
    /// The network does not read from the client.
    is_paused: bool,
    /// The connection is in `Effects::flushing`.
    awaits_flush: bool,
    /// The client will send no more, and everything that it sent has been received.
    peer_finished: bool,
    /// Nothing more is read. The stream closes when its send queue is empty, or when sending takes too long.
    is_closing: bool,
    timeouts: Timeouts,
    /// `None` on a node without an authorizer and quotas.
    decisions: Option<Box<Decisions>>,
    /// `None` on a listener without SASL.
    login: Option<Box<ServerLogin>>,
    affinity: Affinity,
    /// The connection moves to this core when all its requests are answered. Until then, no further one begins.
    moves_to: Option<CoreId>,
}

/// What the connection has to do, or has to wait for, before its next request begins.
#[derive(Debug)]
pub enum ConnectionStep {
    /// The request begins.
    Begin(ResponseNumber, Request),
    /// Wait for bytes from the client. `resumed` says that it was not read before.
    Read { resumed: bool },
    /// Do not read from the client: earlier requests or responses have to leave first. `for_last` says that the
    /// connection waits for its last response, since the client sends no more.
    Pause { for_last: bool },
    /// Do not read from the client: it has exceeded a quota.
    Mute,
    /// The client's bytes belong to its login.
    LogIn,
    /// Wait for receive memory.
    AwaitMemory,
    /// Wait for memory for large requests to the control plane.
    AwaitLargeMemory,
    /// End the connection.
    End(EndReason),
    /// Move the connection to this core.
    Move(CoreId),
    /// Wait until the request that was read may begin.
    Nothing,
}

impl Connection {
    pub fn new(now: Monotonic, stream: StreamId, client: Client, assembler: FrameAssembler) -> Connection {
        Connection {
            stream,
            client,
            assembler,
            responses: ResponseQueue::default(),
            next_request: None,
            copied_bytes: 0,
            is_paused: false,
            awaits_flush: false,
            peer_finished: false,
            is_closing: false,
            timeouts: Timeouts::new(now, stream),
            decisions: None,
            login: None,
            affinity: Affinity::default(),
            moves_to: None,
        }
    }

    /// Goes on with a connection of another core.
    pub fn on_moved(&mut self, moving: MovingConnection, arena: &Arena) {
        self.affinity = moving.affinity;
        self.login = moving.login;
        moving.unread.into_iter().for_each(|bytes| self.assembler.push(arena.open(bytes)));
    }

    /// All partitions of a Produce are led by `core`, or by several ones.
    pub fn note_owner(&mut self, core: Option<CoreId>) {
        match core {
            Some(core) if self.affinity.note(core) => self.moves_to = Some(core),
            Some(_) => {}
            None => self.affinity.reset(),
        }
    }

    /// The connection has to stay on this core.
    pub fn stay(&mut self) {
        self.affinity.reset();
        self.moves_to = None;
    }

    /// Whether nothing keeps the connection on this core: no request is pending, and no frame is half received.
    pub fn may_move(&self) -> bool {
        self.responses.pending() == 0 && !self.is_closing && !self.is_muted() && self.assembler.may_move()
    }

    /// Takes what the connection needs on another core.
    pub fn start_move(&mut self) -> MovingConnection {
        let mut unread = self.assembler.take_received();
        if let Some(request) = self.next_request.take() {
            let size = BufferRef::from_vec((request.frame.len() as i32).to_be_bytes().to_vec());
            unread.splice(0..0, [size, request.frame]);
        }
        let unread = unread.into_iter().map(BufferRef::into_parcel).collect();
        MovingConnection {
            client: self.client.moved(self.responses.begun()),
            login: self.login.take(),
            affinity: self.affinity.after_move(),
            unread,
        }
    }

    pub fn client(&self) -> &Client {
        &self.client
    }

    pub fn usage(&self, node: &NodeContext) -> link::ConnectionUsage {
        self.client.usage(self.responses.begun(), node.client_view(self.client.listener).listener_name)
    }

    /// No request begins until the client has logged in.
    pub fn require_login(&mut self, login: ServerLogin) {
        self.login = Some(Box::new(login));
    }

    pub fn login(&mut self) -> Option<&mut ServerLogin> {
        self.login.as_deref_mut()
    }

    /// Whether a request of this API begins a re-authentication.
    pub fn is_renewed_by(&self, api: ApiKey, now: Monotonic) -> bool {
        api == ApiKey::SaslHandshake && self.login.as_ref().is_some_and(|login| login.may_reauthenticate(now))
    }

    /// `None` if the login has expired in the middle of a request.
    pub fn take_login_bytes(&mut self) -> Option<Vec<BufferRef>> {
        self.timeouts.stop_frame();
        self.assembler.may_move().then(|| self.assembler.take_received())
    }

    /// Reads on, unless the login has just ended the connection or has given bytes back.
    pub fn await_login_bytes<S: Streams>(&mut self, context: &mut Context<'_, S>) {
        if !self.is_closing && self.assembler.is_at_boundary() {
            self.read_on(context);
        }
    }

    /// `unread` is what the login has taken beyond its last frame.
    pub fn on_logged_in(&mut self, principal: Principal, unread: Vec<u8>) {
        self.client.principal = principal;
        self.decisions = None;
        let later = self.assembler.take_received();
        [BufferRef::from_vec(unread)].into_iter().chain(later).for_each(|bytes| self.assembler.push(bytes));
    }

    pub fn set_software(&mut self, name: String, version: String) {
        (self.client.software_name, self.client.software_version) = (name, version);
    }

    /// What has been decided about the client under the current ACLs and quotas.
    #[inline]
    pub fn decisions(&mut self, node: &NodeContext) -> &mut Decisions {
        self.decisions.take_if(|decisions| !decisions.is_current(node));
        self.decisions.get_or_insert_with(|| Decisions::boxed(node, self.client.caller()))
    }

    /// The sender of the newest request.
    pub fn requester(&self, node: &NodeContext, api: ApiKey) -> Requester {
        let quotas = self.decisions.as_deref().filter(|_| node.has_quotas).map(Decisions::quotas).unwrap_or_default();
        Requester {
            rights: node.authorizer.rights(api, self.client.caller()),
            rules_version: node.rules_version,
            quotas,
        }
    }

    /// A request is answered, and so takes a share of this turn's time.
    #[inline]
    pub fn note_answer<S>(&self, context: &mut Context<'_, S>) {
        if context.node.has_quotas
            && let Some(decisions) = &self.decisions
        {
            decisions.note_answer(&mut context.effects.meters);
        }
    }

    /// No further request is read for so long. Responses are still sent.
    #[cold]
    pub fn mute(&mut self, now: Monotonic, millis: u32, effects: &mut Effects) {
        debug_assert!(self.next_request.is_none() && self.timeouts.frame_since().is_none(), "no frame is begun");
        effects.meters.count_throttle(millis);
        self.timeouts.mute(now + Duration::from_millis(millis.into()), &mut effects.timers);
    }

    pub fn cut_mute_short(&mut self, timers: &mut TimerWheel<Timer>) {
        self.timeouts.cut_mute_short(timers);
    }

    pub fn is_muted(&self) -> bool {
        self.timeouts.is_muted()
    }

    pub fn is_closing(&self) -> bool {
        self.is_closing
    }

    pub fn is_peer_finishing(&self) -> bool {
        self.timeouts.is_peer_finishing()
    }

    /// Whether a request was read and waits to begin.
    pub fn has_next_request(&self) -> bool {
        self.next_request.is_some()
    }

    /// The client has sent or read something, or will send no more.
    #[inline]
    pub fn on_event(&mut self, now: Monotonic, event: StreamEvent) {
        match event {
            StreamEvent::Received { bytes, .. } => self.assembler.push(bytes),
            StreamEvent::Filled { buffer, .. } => self.assembler.on_filled(buffer),
            StreamEvent::Writable { .. } => {}
            finished => {
                self.peer_finished |= matches!(finished, StreamEvent::PeerFinished { .. });
                self.timeouts.on_peer_finishing(now);
                return;
            }
        }
        self.timeouts.on_activity(now);
    }

    /// Finds the next request and whether it may begin, or what the connection has to wait for. `others_wait` says that
    /// other connections wait for memory for large requests.
    pub fn next_step<S: Streams>(
        &mut self,
        context: &mut Context<'_, S>,
        admission: &mut Admission,
        others_wait: bool,
    ) -> ConnectionStep {
        if self.is_muted() {
            return ConnectionStep::Mute;
        }
        if context.net.queued(self.stream) >= UNREAD_BYTES_MAX {
            self.await_flush(context.effects);
            return ConnectionStep::Pause { for_last: false };
        }
        if let Some(core) = self.moves_to
            && self.responses.pending() == 0
            && context.net.queued(self.stream) == 0
            && !self.peer_finished
        {
            return ConnectionStep::Move(core);
        }
        self.copied_bytes = 0;
        let (request, is_new) = match self.next_request.take() {
            Some(request) => (request, false),
            None => match self.receive(context, others_wait) {
                Ok(request) => (request, true),
                Err(step) => return step,
            },
        };
        if self.may_follow(context, request.info.api) && admission.admits(self.stream, &request) {
            self.client.count_request(&request.frame);
            let number = self.responses.push(request.info.api == ApiKey::Produce);
            return ConnectionStep::Begin(number, request);
        }
        self.keep(admission, request);
        if is_new { ConnectionStep::Pause { for_last: false } } else { ConnectionStep::Nothing }
    }

    /// Cuts the next request out of what was received. Fails with what the connection has to wait for.
    fn receive<S: Streams>(
        &mut self,
        context: &mut Context<'_, S>,
        others_wait: bool,
    ) -> Result<Request, ConnectionStep> {
        if self.responses.pending() > self.responses.produces() {
            return Err(ConnectionStep::Pause { for_last: self.is_peer_finishing() });
        }
        // The next request could not begin before followers have fetched, and would hold memory that they need for that.
        let pending_max = if self.moves_to.is_some() { 1 } else { PIPELINED_PRODUCES_MAX };
        if self.responses.produces() >= pending_max {
            return Err(ConnectionStep::Pause { for_last: false });
        }
        if self.login.as_ref().is_some_and(|login| !login.is_valid(context.now)) {
            let is_answered = self.responses.pending() == 0;
            return Err(if is_answered { ConnectionStep::LogIn } else { ConnectionStep::Pause { for_last: false } });
        }
        self.assembler.set_others_wait(others_wait);
        match self.assembler.next_step(context.arena).map_err(ConnectionStep::End)? {
            ReceiveStep::Frame(frame) => {
                self.timeouts.stop_frame();
                context.net.note_frame(self.stream, frame.len());
                Request::parse(self.client.listener, frame).map_err(ConnectionStep::End)
            }
            ReceiveStep::Incomplete => Err(self.read_on(context)),
            ReceiveStep::FillBuffer { buffer, filled, size } => {
                // Another buffer gains little if much has to be copied into it.
                if filled <= size / 2
                    && let Some(batch) = ArrivingBatch::find(&context.node.view, &buffer[..filled], size)
                    && (!context.node.authorizer.is_enabled()
                        || self.decisions(context.node).may_write(context.node, batch.partition.topic))
                {
                    context.effects.outputs.arriving.push((self.stream, batch));
                }
                // The client could not send while it waited for the one oversized buffer.
                if matches!(self.assembler.memory(), FrameMemory::Oversized { .. }) {
                    self.stop_frame_time();
                }
                self.timeouts.note_frame_part(context.now, &mut context.effects.timers);
                self.timeouts.note_filled(filled);
                context.net.set_target(self.stream, buffer, filled);
                Err(self.read_on(context))
            }
            ReceiveStep::NoMemory => {
                self.timeouts.note_frame_part(context.now, &mut context.effects.timers);
                self.pause(context.net);
                Err(ConnectionStep::AwaitMemory)
            }
            ReceiveStep::NoMemoryForLarge => Err(ConnectionStep::AwaitLargeMemory),
        }
    }

    /// Whether a request may begin beside those before it (dataplane/README.md rule 2). A Fetch waits until all
    /// responses before have left the node. Otherwise its records might have to be dropped from memory because the
    /// client reads slowly, and retention might delete them before they are read again.
    fn may_follow<S: Streams>(&mut self, context: &mut Context<'_, S>, api: ApiKey) -> bool {
        let pending = self.responses.pending();
        match api {
            _ if self.moves_to.is_some() || self.responses.has_awaited() => pending == 0,
            ApiKey::Produce => self.responses.produces() == pending && pending < PIPELINED_PRODUCES_MAX,
            ApiKey::Fetch if context.net.queued(self.stream) > 0 => {
                self.await_flush(context.effects);
                false
            }
            _ => pending == 0,
        }
    }

    /// Keeps a request that may not begin yet. If it may wait for long, it is copied out of the receive memory. A large
    /// request to the control plane is outside already.
    fn keep(&mut self, admission: &Admission, mut request: Request) {
        let awaits_followers = request.info.api != ApiKey::Produce && self.responses.produces() > 0;
        let is_long_wait =
            awaits_followers && request.frame.is_in_arena() || admission.is_long_wait(self.stream, request.info.api);
        if is_long_wait && !request.is_large_forward() {
            self.copied_bytes = request.frame.len();
            request.frame = BufferRef::from_vec(request.frame.to_vec());
        }
        self.next_request = Some(request);
    }

    /// Reads on from the client. If the client has finished and all responses have left the send queue, the
    /// connection closes.
    #[inline]
    fn read_on<S: Streams>(&mut self, context: &mut Context<'_, S>) -> ConnectionStep {
        if !self.assembler.is_at_boundary() {
            self.timeouts.note_frame_part(context.now, &mut context.effects.timers);
        }
        let resumed = std::mem::take(&mut self.is_paused);
        if resumed {
            context.net.resume(self.stream);
        }
        if self.peer_finished && self.responses.pending() == 0 && context.net.queued(self.stream) == 0 {
            self.close(context.net, Close::AfterSending);
        }
        ConnectionStep::Read { resumed }
    }

    pub fn pause<S: Streams>(&mut self, net: &mut S) {
        if !std::mem::replace(&mut self.is_paused, true) {
            net.pause(self.stream);
        }
    }

    /// Copies what was received out of the receive memory. Returns how many bytes the connection has outside.
    pub fn leave_receive_memory(&mut self) -> usize {
        self.assembler.leave_receive_memory() + self.copied_bytes
    }

    /// The time in which the client has to send its frame stops, because the node does not read from it.
    pub fn stop_frame_time(&mut self) {
        self.timeouts.stop_frame();
    }

    /// The connection has waited longest for receive memory (see `FrameAssembler::set_privileged`).
    pub fn set_privileged(&mut self) {
        self.assembler.set_privileged();
    }

    /// The newest request takes the direct path. Nearly always the timer fires early enough already.
    #[inline]
    pub fn begin_direct(&mut self, number: ResponseNumber, produce: Box<OrdinaryProduce>, effects: &mut Effects) {
        if let Some(deadline) = produce.deadline() {
            self.timeouts.arm(deadline, &mut effects.timers);
        }
        self.responses.begin_direct(number, produce);
        self.affinity.reset();
    }

    /// Whether something has to go on when a response is sent: a request that waits, or the end of the connection.
    pub fn is_held_up(&self) -> bool {
        self.next_request.is_some() || self.is_paused || self.peer_finished || self.moves_to.is_some()
    }

    /// The responses to the connection's requests. After a change, `send` has to follow.
    pub fn responses(&mut self) -> &mut ResponseQueue {
        &mut self.responses
    }

    /// Gives the network what may be sent now. Returns which records have to be read to go on.
    pub fn send<S: Streams>(&mut self, context: &mut Context<'_, S>) -> Option<RecordsToRead> {
        loop {
            match self.responses.next_step(context.net.queued(self.stream), &mut context.effects.window_lists) {
                SendStep::Send(bytes) => {
                    self.client.count_sent(bytes.len());
                    context.net.send(self.stream, bytes);
                    self.await_flush(context.effects);
                }
                SendStep::SendCopy(produce) => {
                    let frame = produce.frame();
                    self.client.count_sent(frame.len());
                    context.net.send_copied(self.stream, frame);
                    context.effects.recycle(produce);
                    self.await_flush(context.effects);
                }
                SendStep::Sent(parts) => context.effects.keep_parts(parts),
                SendStep::Read(records) => return Some(records),
                SendStep::Close => {
                    self.end(context, EndReason::FailedProduceWithoutAcks);
                    return None;
                }
                // The flush at the end of the turn may send everything. Then no event says that the network is empty.
                SendStep::AwaitNetwork => {
                    self.await_flush(context.effects);
                    return None;
                }
                SendStep::Nothing => return None,
            }
        }
    }

    /// Goes on after the next flush of the network.
    #[inline]
    fn await_flush(&mut self, effects: &mut Effects) {
        if !std::mem::replace(&mut self.awaits_flush, true) {
            effects.flushing.push_back(self.stream);
        }
    }

    /// The network was flushed. Returns whether the connection can go on now. If the socket is full, a `Writable` event
    /// comes later, and until then the connection keeps no records in memory.
    pub fn on_flushed<S: Streams>(&mut self, context: &mut Context<'_, S>) -> bool {
        self.awaits_flush = false;
        let queued = context.net.queued(self.stream);
        if queued > 0 {
            // A closing connection cannot queue bytes again, so bytes that are cut from its send queue are lost. A
            // request is parsed only while fewer than `UNREAD_BYTES_MAX` bytes are queued. So if parsing fails, keeping
            // that many bytes leaves the previous response whole.
            let kept = if self.is_closing { UNREAD_BYTES_MAX } else { FULL_SOCKET_BYTES };
            let returned = match self.responses.returnable_bytes() {
                0 => 0,
                bytes => context.net.truncate_queue(self.stream, kept.max(queued.saturating_sub(bytes))),
            };
            self.client.count_returned(returned);
            self.responses.on_socket_full(returned);
            return false;
        }
        self.timeouts.on_activity(context.now);
        self.responses.on_all_sent();
        self.responses.has_more_to_send() || self.is_held_up()
    }

    /// Ends the connection from our side. The bytes in the send queue are still sent. If they contain records and the
    /// socket is full, at most the next `UNREAD_BYTES_MAX` bytes are sent.
    pub fn end<S: Streams>(&mut self, context: &mut Context<'_, S>, reason: EndReason) {
        if !self.is_closing {
            self.next_request = None;
            // If a connection ends in order before its first response, franz-go suspects a missing login, and fails its
            // records. After a reset, it retries.
            let is_reset = reason.wants_retry() && context.net.queued(self.stream) == 0;
            context.effects.outputs.ended.push((self.client.address, reason));
            self.close(context.net, if is_reset { Close::Reset } else { Close::AfterSending });
        }
    }

    /// Ends the connection in the middle of a response: what follows would be taken for records.
    pub fn abort<S: Streams>(&mut self, context: &mut Context<'_, S>, reason: EndReason) {
        context.effects.outputs.ended.push((self.client.address, reason));
        self.close(context.net, Close::Now);
    }

    fn close<S: Streams>(&mut self, net: &mut S, how: Close) {
        self.is_closing = true;
        net.close(self.stream, how);
    }

    /// Since when the current frame is incomplete, and which memory it has or needs.
    pub fn incomplete_frame(&self) -> Option<(Monotonic, FrameMemory)> {
        let since = self.timeouts.frame_since().filter(|_| !self.is_closing)?;
        Some((since, self.assembler.memory()))
    }

    pub fn cancel_timer(&mut self, timers: &mut TimerWheel<Timer>) {
        self.timeouts.cancel(timers);
    }

    /// Tells the partitions which requests of the direct path stop waiting for replicas.
    pub fn expire_produces(&mut self, expiry: Expiry, effects: &mut Effects) {
        let connection = self.stream.to_bits();
        for (ResponseNumber(number), partition) in self.responses.expire_produces(expiry) {
            effects.outputs.overdue.push((DirectRequestId { connection, number }, partition));
        }
    }

    /// Arms the timer for the next timeout. `forwarded_since` says since when the connection waits for the control
    /// plane.
    pub fn watch(&mut self, idle_max_ms: i64, forwarded_since: Option<Monotonic>, timers: &mut TimerWheel<Timer>) {
        if let Some((at, _)) = self.next_timeout(idle_max_ms, forwarded_since) {
            self.timeouts.arm(at, timers);
        }
    }

    fn next_timeout(&self, idle_max_ms: i64, forwarded_since: Option<Monotonic>) -> Option<(Monotonic, Timeout)> {
        self.timeouts.next(idle_max_ms, forwarded_since, self.responses.next_produce_deadline())
    }

    /// The timer has fired: ends the connection if a timeout is due, or arms the timer again.
    pub fn on_timer<S: Streams>(&mut self, context: &mut Context<'_, S>, forwarded_since: Option<Monotonic>) {
        self.timeouts.on_fired();
        let idle_max_ms = context.node.settings.typed().connections_max_idle_ms;
        let timeout = self.next_timeout(idle_max_ms, forwarded_since).filter(|(at, _)| *at <= context.now);
        match timeout.map(|(_, timeout)| timeout) {
            None => {}
            Some(Timeout::Produce) => self.expire_produces(Expiry::At(context.now), context.effects),
            Some(Timeout::Mute) => self.timeouts.end_mute(context.now),
            Some(Timeout::Frame) => return self.end(context, EndReason::RequestTimedOut),
            Some(Timeout::Idle) => {
                // The network reports the bytes of a long frame only when its buffer is full. So look whether some
                // came.
                let filled = context.net.filled(self.stream);
                if filled == 0 || !self.timeouts.note_filled(filled) {
                    return self.end(context, EndReason::Idle { max_ms: idle_max_ms });
                }
                self.timeouts.on_activity(context.now);
            }
            // The client has closed its side. That is no failure, so there is nothing to log.
            Some(Timeout::LastResponse) => return self.close(context.net, Close::AfterSending),
        }
        self.watch(idle_max_ms, forwarded_since, &mut context.effects.timers);
    }
}
