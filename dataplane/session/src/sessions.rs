//! All client connections of one core and their requests. `Sessions` gets every event, and hands it on to the component
//! that it concerns:
//!
//! - `Connections` makes requests of the bytes that clients send, and sends the responses in order.
//! - `Logins` takes the bytes of connections that have to log in first.
//! - `Admission` says whether a request may begin now.
//! - `guard` counts a request towards its quotas.
//! - `own_answers` answers requests about the cluster at once.
//! - `direct_path` hands Produce requests to the partitions of this core.
//! - `PendingRequests` asks the cores of partitions, or helper threads, and collects their answers.
//! - `ShareConsumers` serves ShareFetch and ShareAcknowledge.
//! - `ForwardedRequests` sends requests to the control plane.

mod routing;

use crate::cluster::own_answers;
use crate::cluster::recent_topics::RecentTopics;
use crate::connection::Connection;
use crate::connection::admission::{Admission, Gate};
use crate::connection::connections::{Connections, NextRequest};
use crate::connection::end_reason::EndReason;
use crate::connection::moving_connection::MovingConnection;
use crate::context::{Context, NodeContext, NodeFacts, Turn};
use crate::fetch::fetch_session_cache::FetchSessionCounts;
use crate::forward::forwarded_requests::ForwardedRequests;
use crate::guard::meters::{Meters, ThrottleCounts};
use crate::limits::{ITEMS_ON_THE_LOOP_MAX, TIMERS_A_TURN};
use crate::login::job_queue::JobQueue;
use crate::login::{LoginCounts, LoginTurn, Logins};
use crate::outputs::{Effects, SessionOutputs, Timer, drop_on_helper};
use crate::produce::ordinary_produce::Expiry;
use crate::produce::sampling::Sampler;
use crate::request::pending_requests::{HelperOutcome, PendingRequests};
use crate::request::response::Answer;
use crate::share::exchange::SHARE_JOB;
use crate::share::notes::ShareSessionNote;
use crate::share::{ShareConsumers, ShareSessionCounts};
use access::{QuotaUse, QuotaWindows};
use base::{CoreId, CoreSet, ListenerId, Monotonic, Now, Principal, ProducerIdStock, Work};
use handoff::{DirectAnswer, Outcome, PendingRequestId};
use link::ToControlPlane;
use net::{StreamEvent, StreamId, Streams};
use sasl::ServerLogin;
use settings::BrokerSettings;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use view::View;

#[derive(Debug)]
pub struct Sessions {
    core: CoreId,
    node: NodeContext,
    connections: Connections,
    logins: Logins,
    admission: Admission,
    pending: PendingRequests,
    shares: ShareConsumers,
    forwarded: ForwardedRequests,
    producer_ids: ProducerIdStock,
    recent_topics: RecentTopics,
    sampler: Sampler,
    effects: Effects,
    /// Reused by `on_time`.
    expired: Vec<Timer>,
}

impl Sessions {
    /// `receive_share` is the part of the core's receive memory that one request may take.
    pub fn new(
        now: Now,
        core: CoreId,
        cores: u16,
        facts: Arc<NodeFacts>,
        settings: BrokerSettings,
        receive_share: usize,
    ) -> Sessions {
        let mut effects = Effects::new(now.monotonic, core);
        effects.meters = Meters::new(QuotaWindows::of(&settings), cores);
        let fetch_sessions = settings.typed().max_incremental_fetch_session_cache_slots.max(1) as usize;
        Sessions {
            core,
            connections: Connections::new(core, cores, receive_share),
            logins: Logins::default(),
            admission: Admission::new(now.monotonic, cores, &mut effects.timers),
            pending: PendingRequests::new(core, (fetch_sessions / usize::from(cores)).max(1)),
            shares: ShareConsumers::new(core, cores),
            forwarded: ForwardedRequests::new(core),
            producer_ids: ProducerIdStock::default(),
            recent_topics: RecentTopics::default(),
            sampler: Sampler::new(now.monotonic.0.wrapping_add(core.0.into())),
            node: NodeContext::new(cores, facts, settings),
            effects,
            expired: Vec::new(),
        }
    }

    /// What the core has to carry away after every call.
    pub fn outputs(&mut self) -> &mut SessionOutputs {
        &mut self.effects.outputs
    }

    /// Whether the core has left `appends` or `consumed` in the outputs.
    pub fn has_outputs_left(&self) -> bool {
        !self.effects.outputs.appends.is_empty() || !self.effects.outputs.consumed.is_empty()
    }

    pub fn facts(&self) -> &NodeFacts {
        &self.node.facts
    }

    pub fn view(&self) -> &View {
        &self.node.view
    }

    pub fn on_view(&mut self, view: Arc<View>) {
        let before = self.node.replace_view(view);
        self.recent_topics.forget();
        self.shares.on_view(&mut self.effects, &self.node.view);
        if !before.quotas().is_same(self.node.view.quotas()) {
            self.connections.end_mutes(&mut self.effects.timers);
        }
        // A view shares unchanged parts with the one before. Dropping the rest takes long if hundreds of topics came at
        // once.
        if before.topic_count() > ITEMS_ON_THE_LOOP_MAX {
            drop_on_helper(&mut self.effects.outputs, before);
        }
        if self.admission.on_view(&self.node.view, self.node.facts.node, &mut self.effects.timers) {
            self.resume_next_turn();
        }
    }

    /// A partition is about to leave this core, or stays after all. Meanwhile no request takes the direct path.
    pub fn set_partition_leaving(&mut self, is_leaving: bool) {
        self.effects.avoids_direct_path = is_leaving;
    }

    /// The view has a partition on another core. A later Produce must not overtake those that went to the old one.
    pub fn on_partition_moved(&mut self, view: Arc<View>) {
        self.effects.avoids_direct_path = false;
        self.connections.await_all_answers();
        self.on_view(view);
    }

    pub fn on_settings(&mut self, settings: BrokerSettings) {
        self.node.settings = settings;
    }

    /// A core has begun or ceased to lead partitions that are cut off (dataplane/REPLICATION.md).
    pub fn on_cut_off(&mut self, is_cut_off: bool) {
        self.admission.on_cut_off(is_cut_off);
    }

    pub fn on_producer_ids(&mut self, first: i64, count: u32) {
        self.producer_ids.add(first, count);
    }

    /// Another core says what its clients have used of their quotas.
    pub fn on_quota_report(&mut self, now: Now, report: &[QuotaUse]) {
        self.effects.meters.on_report(now.monotonic, report);
    }

    /// A turn with work has ended. Its time counts towards the quotas of its requests.
    #[inline]
    pub fn on_turn_ended(&mut self, now: Now, took: impl FnOnce() -> Duration) {
        if self.effects.meters.has_noted_work() {
            self.effects.charge_turn(now.monotonic, took());
        }
    }

    pub fn login_counts(&self) -> LoginCounts {
        self.logins.counts()
    }

    pub fn share_session_counts(&self) -> ShareSessionCounts {
        self.shares.counts()
    }

    pub fn throttle_counts(&self) -> ThrottleCounts {
        self.effects.meters.counts()
    }

    /// Says which requests may begin from now on.
    pub fn set_gate<S: Streams>(&mut self, turn: &mut Turn<'_, S>, gate: Gate) {
        if self.admission.set_gate(gate) {
            for stream in self.connections.with_waiting_request() {
                self.advance(turn, stream);
            }
        }
    }

    pub fn slow_cores(&self) -> &CoreSet {
        self.admission.slow_cores()
    }

    /// These cores have too many messages of this one. Connections that were held back for others go on.
    pub fn set_slow_cores(&mut self, cores: CoreSet) {
        self.admission.set_slow_cores(cores).into_iter().for_each(|stream| self.connections.set_ready(stream));
    }

    pub fn fetch_session_counts(&self) -> FetchSessionCounts {
        self.pending.fetch_session_counts()
    }

    /// The bytes of forwarded requests that the control plane has not answered, and how many requests had to wait for
    /// credit so far.
    pub fn forward_counts(&self) -> (usize, u64) {
        self.admission.credit_counts()
    }

    pub fn connections(&self) -> usize {
        self.connections.len()
    }

    /// One page of the list of connections, and where the next one begins.
    pub fn connection_page(&self, slot: usize) -> (Vec<link::ConnectionUsage>, Option<usize>) {
        let (connections, next) = self.connections.page(slot);
        (connections.map(|connection| connection.usage(&self.node)).collect(), next)
    }

    /// The listener and the address of a connected client.
    pub fn client_of(&self, stream: StreamId) -> Option<(ListenerId, Option<SocketAddr>)> {
        self.connections.get(stream).map(|connection| (connection.client().listener, connection.client().address))
    }

    pub fn on_opened(
        &mut self,
        now: Now,
        stream: StreamId,
        listener: ListenerId,
        peer: Option<SocketAddr>,
        principal: Principal,
    ) {
        let settings = self.node.settings.typed();
        let frame_bytes_max = settings.socket_request_max_bytes.max(1) as usize;
        let connection = self.connections.open(now.monotonic, stream, listener, peer, principal, frame_bytes_max);
        connection.watch(settings.connections_max_idle_ms, None, &mut self.effects.timers);
        if let Some(server) = self.node.facts.sasl.of_listener(listener) {
            connection.require_login(ServerLogin::new(server.clone()));
            self.logins.on_opened(now.monotonic, stream, connection.client(), &mut self.effects);
            // Even a silent client may have to displace another one.
            self.connections.set_ready(stream);
        }
    }

    /// Whether a connection that `SessionOutputs::moves` has named can move now.
    pub fn may_move(&self, stream: StreamId) -> bool {
        self.connections.get(stream).is_some_and(Connection::may_move)
            && !self.logins.is_under_way(stream)
            && !self.shares.has(stream)
    }

    /// Takes a connection off this core that `may_move`.
    pub fn start_move(&mut self, stream: StreamId) -> MovingConnection {
        let connection = self.connections.get_mut(stream).expect("the connection may move");
        let moving = connection.start_move();
        self.remove(stream, false);
        moving
    }

    /// A connection that `SessionOutputs::moves` has named has to stay.
    pub fn stay<S: Streams>(&mut self, turn: &mut Turn<'_, S>, stream: StreamId) {
        if let Some(connection) = self.connections.get_mut(stream) {
            connection.stay();
            self.advance(turn, stream);
        }
    }

    /// Goes on with a connection that another core has served. Its next requests begin in `on_events_taken`.
    pub fn on_moved<S: Streams>(&mut self, turn: &mut Turn<'_, S>, stream: StreamId, moving: MovingConnection) {
        let settings = self.node.settings.typed();
        let (now, frame_bytes_max) = (turn.now.monotonic, settings.socket_request_max_bytes.max(1) as usize);
        let connection = self.connections.serve(now, stream, moving.client.clone(), frame_bytes_max);
        connection.on_moved(moving, turn.arena);
        connection.watch(settings.connections_max_idle_ms, None, &mut self.effects.timers);
        turn.net.resume(stream);
        self.connections.set_ready(stream);
    }

    /// Takes what the network says about a connection. The requests in it begin in `on_events_taken`, when all events
    /// of the poll are known.
    pub fn on_event<S: Streams>(&mut self, turn: &mut Turn<'_, S>, event: StreamEvent) {
        let (StreamEvent::Received { stream, .. }
        | StreamEvent::Filled { stream, .. }
        | StreamEvent::PeerFinished { stream }
        | StreamEvent::PeerFinishing { stream }
        | StreamEvent::Writable { stream, .. }) = event
        else {
            unreachable!("{event:?} is not about a connection that stays open")
        };
        let is_writable = matches!(event, StreamEvent::Writable { .. });
        self.connections.on_event(turn.now.monotonic, stream, event);
        if is_writable {
            self.connections.send(&mut Context::new(turn, &self.node, &mut self.effects), stream);
        }
    }

    pub fn on_closed(&mut self, stream: StreamId) {
        self.remove(stream, self.node.settings.receives_telemetry());
    }

    fn remove(&mut self, stream: StreamId, always_reports: bool) {
        let Some(mut connection) = self.connections.remove(stream) else { return };
        self.logins.on_closed(&self.node, &mut self.effects, stream, &mut connection);
        connection.cancel_timer(&mut self.effects.timers);
        connection.expire_produces(Expiry::ConnectionClosed, &mut self.effects);
        self.admission.on_closed(stream);
        self.shares.on_connection_closed(&mut self.effects, stream);
        self.pending.on_connection_closed(&mut self.effects, stream);
        if (self.forwarded.on_connection_closed(stream) || always_reports) && self.admission.credit().is_link_up() {
            self.effects.outputs.up.push(ToControlPlane::ConnectionClosed(connection.client().id));
        }
    }

    /// All events of a poll were handed over: begins the requests that have arrived, as many as a turn may. Returns how
    /// many.
    pub fn on_events_taken<S: Streams>(&mut self, turn: &mut Turn<'_, S>) -> usize {
        let ready = self.connections.begin_requests();
        for stream in &ready {
            self.advance(turn, *stream);
        }
        self.connections.end_requests(ready)
    }

    /// Whether requests have arrived that begin in the next turn.
    pub fn has_left_over(&self) -> bool {
        self.connections.has_ready()
    }

    /// The network was flushed: connections that waited for that go on. Returns how many.
    pub fn on_flushed<S: Streams>(&mut self, turn: &mut Turn<'_, S>) -> usize {
        let mut count = 0;
        for _ in 0..self.effects.flushing.len() {
            let Some(stream) = self.effects.flushing.pop_front() else { break };
            let context = &mut Context::new(turn, &self.node, &mut self.effects);
            if self.connections.get_mut(stream).is_some_and(|connection| connection.on_flushed(context)) {
                count += 1;
                self.connections.send(context, stream);
                self.advance(turn, stream);
            }
        }
        count
    }

    /// The answer of a core to a command.
    pub fn on_outcome<S: Streams>(&mut self, turn: &mut Turn<'_, S>, outcome: Outcome) {
        let context = &mut Context::new(turn, &self.node, &mut self.effects);
        match outcome {
            Outcome::Window { request_id, result } => {
                if let Some(stream) = self.connections.on_records_read(context, request_id, result) {
                    self.advance(turn, stream);
                }
            }
            Outcome::Fetched { request_id, .. }
            | Outcome::Divided { request_id }
            | Outcome::FetchDelayed { request_id, .. }
            | Outcome::FetchProgress { request_id, .. }
            | Outcome::Produced { request_id, .. }
            | Outcome::OffsetsListed { request_id, .. }
            | Outcome::EpochEnds { request_id, .. }
            | Outcome::RecordsDeleted { request_id, .. }
            | Outcome::ProducersDescribed { request_id, .. }
            | Outcome::LogsDescribed { request_id, .. } => {
                let answer = self.pending.on_outcome(context, request_id, outcome);
                self.reply_and_advance(turn, answer);
            }
            Outcome::FollowerNews { session, entries } => {
                let answer = self.pending.on_follower_news(context, session, entries);
                self.reply_and_advance(turn, answer);
            }
            Outcome::Rerouted { to, command } => self.pending.on_rerouted(context.effects, to, *command),
            Outcome::PartitionNews(changes) => {
                self.effects.watches.on_news(turn.arena, changes);
                self.wake_fetches(turn);
            }
            Outcome::Share(consumer, outcome) => {
                let answer = self.shares.on_outcome(context, &consumer, outcome);
                self.reply_and_advance(turn, answer);
            }
            Outcome::InternalAppended { .. }
            | Outcome::EndsListed { .. }
            | Outcome::InternalRead { .. }
            | Outcome::MarkersWritten { .. } => {
                unreachable!("the core sends these to the link")
            }
        }
    }

    /// A note of `SessionOutputs::share_notes`.
    pub fn on_share_note<S: Streams>(&mut self, turn: &mut Turn<'_, S>, note: ShareSessionNote) {
        let answer = self.shares.on_note(&mut Context::new(turn, &self.node, &mut self.effects), note);
        self.reply_and_advance(turn, answer);
    }

    /// A partition of this core has answered a batch of `SessionOutputs::appends`.
    pub fn on_appended<S: Streams>(&mut self, turn: &mut Turn<'_, S>, answer: DirectAnswer) {
        let context = &mut Context::new(turn, &self.node, &mut self.effects);
        if let Some(stream) = self.connections.on_appended(context, answer) {
            self.advance(turn, stream);
        }
    }

    /// A helper thread has finished its work.
    pub fn on_work<S: Streams>(&mut self, turn: &mut Turn<'_, S>, id: PendingRequestId, work: Box<dyn Work>) {
        if let Some(queue) = JobQueue::of_job(id) {
            return self.logins(turn).on_job(queue, work);
        }
        if id == SHARE_JOB {
            let answer = self.shares.on_job(&mut Context::new(turn, &self.node, &mut self.effects), work);
            return self.reply_and_advance(turn, answer);
        }
        let stream = self.pending.connection_of(id);
        match self.pending.on_work(&mut Context::new(turn, &self.node, &mut self.effects), id, work) {
            Some(HelperOutcome::Answer(answer, create)) => {
                if let Some(connection) = self.connections.get(answer.slot.stream) {
                    own_answers::create_topics(&mut self.effects.outputs, connection.client(), create);
                }
                self.reply_and_advance(turn, Some(answer));
            }
            Some(HelperOutcome::Forward(slot, request)) => {
                let answer = self.forward(turn, slot, request);
                self.reply_and_advance(turn, answer);
            }
            None => stream.into_iter().for_each(|stream| self.shorten_wait(turn, stream)),
        }
    }

    /// Handles timers, fetches that have got news, and connections that wait for memory.
    pub fn on_time<S: Streams>(&mut self, turn: &mut Turn<'_, S>) {
        let mut expired = std::mem::take(&mut self.expired);
        self.effects.timers.expire(turn.now.monotonic, TIMERS_A_TURN, &mut expired);
        for timer in expired.drain(..) {
            match timer {
                Timer::Fetch(id) => {
                    let answer = self.pending.end_wait(&mut Context::new(turn, &self.node, &mut self.effects), id);
                    self.reply_and_advance(turn, answer);
                }
                Timer::ShareFetch(id) => {
                    let answer = self.shares.on_wait_over(&mut Context::new(turn, &self.node, &mut self.effects), id);
                    self.reply_and_advance(turn, answer);
                }
                Timer::Connection(stream) => {
                    let context = &mut Context::new(turn, &self.node, &mut self.effects);
                    self.connections.on_timer(context, stream, || self.forwarded.waiting_since(stream));
                }
                Timer::Login(stream) => self.logins(turn).on_timer(stream),
                Timer::QuotaReport => self.effects.report_quotas(),
                Timer::ForwardedRequest(id) => {
                    let answer = self.forwarded.on_wait_over(turn.now.monotonic, &mut self.effects, id);
                    self.reply_and_advance(turn, answer);
                }
                Timer::Startup => {
                    self.admission.end_startup();
                    self.resume_next_turn();
                }
            }
        }
        self.expired = expired;
        while self.pending.has_supplied_followers() {
            let answer = self.pending.advance_supplied_follower(&mut Context::new(turn, &self.node, &mut self.effects));
            self.reply_and_advance(turn, answer);
        }
        if self.effects.watches.has_woken() {
            self.wake_fetches(turn);
        }
        self.connections.end_slow_frame(&mut Context::new(turn, &self.node, &mut self.effects));
        while let Some(stream) = self.connections.begin_retry_large() {
            self.advance(turn, stream);
            if self.connections.end_retry_large(stream) {
                break;
            }
        }
        for _ in 0..self.connections.awaiting_memory() {
            let Some(stream) = self.connections.retry_memory() else { break };
            self.advance(turn, stream);
            if self.connections.awaits_memory_again(stream) {
                break;
            }
        }
    }

    /// When `on_time` has a timer to handle.
    #[inline]
    pub fn next_timer(&self) -> Option<Monotonic> {
        self.effects.timers.next_deadline()
    }

    /// When the next turn has work though nothing arrives.
    #[inline]
    pub fn next_deadline(&self, now: Now) -> Option<Monotonic> {
        let retry = self.connections.is_awaiting_any_memory().then(|| now.monotonic + Duration::from_millis(1));
        let goes_on = self.connections.has_ready()
            || !self.effects.flushing.is_empty()
            || self.effects.watches.has_woken()
            || self.pending.has_supplied_followers();
        if goes_on { Some(now.monotonic) } else { retry.into_iter().chain(self.next_timer()).min() }
    }

    /// Begins the requests of a connection until one has to wait.
    fn advance<S: Streams>(&mut self, turn: &mut Turn<'_, S>, stream: StreamId) {
        loop {
            let context = &mut Context::new(turn, &self.node, &mut self.effects);
            match self.connections.next_request(context, &mut self.admission, stream) {
                NextRequest::Begin(slot, request) => {
                    let earlier = self.effects.outputs.commands.len();
                    self.begin(turn, slot, request);
                    self.admission.on_commands(stream, &self.effects.outputs.commands[earlier..]);
                }
                NextRequest::AwaitLastResponse => return self.shorten_wait(turn, stream),
                NextRequest::Move(core) => return self.effects.outputs.moves.push((core, stream)),
                NextRequest::LogIn => return self.logins(turn).on_received(stream),
                NextRequest::Nothing => return,
            }
        }
    }

    fn logins<'a, S>(&'a mut self, turn: &'a mut Turn<'_, S>) -> LoginTurn<'a, S> {
        self.logins.in_turn(turn, &self.node, &mut self.effects, &mut self.connections)
    }

    fn wake_fetches<S: Streams>(&mut self, turn: &mut Turn<'_, S>) {
        for answer in self.pending.wake_fetches(&mut Context::new(turn, &self.node, &mut self.effects)) {
            self.reply_and_advance(turn, Some(answer));
        }
    }

    fn reply_and_advance<S: Streams>(&mut self, turn: &mut Turn<'_, S>, answer: Option<Answer>) {
        if let Some(answer) = answer {
            let stream = answer.slot.stream;
            self.connections.reply(&mut Context::new(turn, &self.node, &mut self.effects), answer);
            self.advance(turn, stream);
        }
    }

    /// Has requests that were read and wait looked at again in the next turn.
    fn resume_next_turn(&mut self) {
        for stream in self.connections.with_waiting_request() {
            self.connections.set_ready(stream);
        }
    }

    /// If the client sends no more, its last request should not wait: a fetch is answered at once, and the control
    /// plane has a limited time. Sending the response shows whether the client still reads.
    fn shorten_wait<S: Streams>(&mut self, turn: &mut Turn<'_, S>, stream: StreamId) {
        let Some(connection) = self.connections.get_mut(stream).filter(|one| one.is_peer_finishing()) else { return };
        if let Some(id) = self.pending.fetch_of(stream) {
            let answer = self.pending.end_wait(&mut Context::new(turn, &self.node, &mut self.effects), id);
            return self.reply_and_advance(turn, answer);
        }
        let idle_max_ms = self.node.settings.typed().connections_max_idle_ms;
        connection.watch(idle_max_ms, self.forwarded.waiting_since(stream), &mut self.effects.timers);
        let answer = self.shares.on_peer_finishing(&mut Context::new(turn, &self.node, &mut self.effects), stream);
        self.reply_and_advance(turn, answer);
    }
}

/// An older request probably waits for the hung core. By default, a Fetch waits 500 ms for records.
const PENDING_TIME_MAX: Duration = Duration::from_millis(700);

/// After a hung node has handed its partitions over.
impl Sessions {
    /// Ends the connections whose requests cannot begin, or wait for a hung core. Their clients look for the new leaders.
    pub fn dismiss_waiting<S: Streams>(&mut self, turn: &mut Turn<'_, S>, has_hung_core: bool) {
        let mut streams =
            if self.admission.is_gate_open() { Vec::new() } else { self.connections.with_waiting_request() };
        if has_hung_core {
            self.effects.watches.distrust_all();
            let overdue =
                self.pending.beginnings().filter(|(_, began)| turn.now.monotonic.since(*began) > PENDING_TIME_MAX);
            streams.extend(overdue.map(|(stream, _)| stream));
        }
        let context = &mut Context::new(turn, &self.node, &mut self.effects);
        streams.into_iter().for_each(|stream| self.connections.end(context, stream, EndReason::SteppedBack));
    }
}
