//! The clients of one core: their sessions, and what the sessions exchange with other cores and the control plane.

pub(crate) mod port_monitor;
pub(crate) mod socket_drain;
mod tls_clients;
mod topic_traffic;
pub(crate) mod waiting_room;

use crate::clients::socket_drain::SocketDrain;
use crate::clients::tls_clients::TlsClients;
use crate::clients::topic_traffic::TopicTraffic;
use crate::clients::waiting_room::WaitingRoom;
use crate::context::CoreContext;
use crate::driver::watchdog::Step;
use crate::mesh::jobs::JobOwner;
use crate::mesh::message::{ClientsMessage, CoreMessage, MovedClient, NewClient, NodeMessage, StorageMessage};
use arena::Buffer;
use base::{CoreId, CoreSet, Monotonic, Now, Principal, RepeatedEvents, TopicId, Work};
use counters::{CoreCounters, Counter, Histogram};
use handoff::{DirectAnswer, Outcome, PendingRequestId, RefusedBatch, RefusedTopic};
use link::TopicUsage;
use net::{StreamEvent, StreamId, Streams, TlsCounts};
use offload::Offload;
use session::{ArrivingBatch, EndReason, Gate, HelperJob, ProduceStages, SampledProduce, SessionOutputs, Sessions};
use settings::BrokerSettings;
use std::mem::{Discriminant, discriminant};
use std::net::IpAddr;
use std::time::Duration;
use view::View;

/// Entries of `SessionOutputs::consumed` that are counted at once. A response may have thousands of topics.
const CONSUMED_AT_ONCE: usize = 64;

pub(crate) struct Clients {
    sessions: Sessions,
    waiting: WaitingRoom,
    tls: TlsClients,
    gate: Gate,
    traffic: TopicTraffic,
    drain: Option<SocketDrain>,
    /// Connections that this node ended, by address and kind of reason. Each is logged once.
    ended: RepeatedEvents<(Option<IpAddr>, Discriminant<EndReason>)>,
}

impl Clients {
    pub(crate) fn new(sessions: Sessions) -> Clients {
        Clients {
            sessions,
            waiting: WaitingRoom::default(),
            tls: TlsClients::default(),
            gate: Gate::Open,
            traffic: TopicTraffic::default(),
            drain: None,
            ended: RepeatedEvents::default(),
        }
    }

    /// Serves a client on this core.
    fn serve(&mut self, core: &mut CoreContext<impl Streams, impl Offload>, client: NewClient) {
        core.counters.add(Counter::Connections, 1);
        core.counters.add(Counter::ConnectionsOpened, 1);
        match core.net.node_tls().of_listener(client.listener) {
            Some(side) => self.tls.begin(&mut core.net, client, side, self.sessions.view().knows_security()),
            None => self.open_session(core.now, client, Principal::anonymous()),
        }
    }

    pub(crate) fn on_handshake_job(&mut self, core: &mut CoreContext<impl Streams, impl Offload>, work: Box<dyn Work>) {
        if let Some((client, principal)) = self.tls.on_job(core, work) {
            self.open_session(core.now, client, principal);
        }
    }

    fn open_session(&mut self, now: Now, client: NewClient, principal: Principal) {
        self.sessions.on_opened(now, client.stream, client.listener, client.peer, principal);
    }

    /// Serves a client that another core has accepted.
    pub(crate) fn attach<S: Streams, O: Offload>(
        &mut self,
        core: &mut CoreContext<S, O>,
        client: NewClient<S::Detached>,
    ) {
        let NewClient { stream, listener, peer } = client;
        match core.net.attach(stream) {
            Some(stream) => self.serve(core, NewClient { stream, listener, peer }),
            None => core.send_to_node(NodeMessage::ConnectionEnded { core: core.id, listener, peer }),
        }
    }

    /// Moves a connection to the core that leads its partitions. It stays if the system or a half received frame
    /// prevents that, and while the control plane waits for everything that clients have sent.
    fn start_move<S: Streams, O: Offload>(&mut self, core: &mut CoreContext<S, O>, to: CoreId, stream: StreamId) {
        let is_possible = self.drain.is_none() && self.sessions.may_move(stream);
        let Some(detached) = is_possible.then(|| core.net.detach(stream)).flatten() else {
            return self.sessions.stay(&mut core.turn(), stream);
        };
        let connection = self.sessions.start_move(stream);
        core.counters.subtract(Counter::Connections, 1);
        core.counters.add(Counter::ConnectionsMoved, 1);
        let moved = Box::new(MovedClient { from: core.id, stream: detached, connection });
        core.mesh.send(to, CoreMessage::MovedClient(moved));
    }

    /// Serves a client that another core has served until now.
    pub(crate) fn on_moved<S: Streams, O: Offload>(
        &mut self,
        core: &mut CoreContext<S, O>,
        client: MovedClient<S::Detached>,
    ) {
        let MovedClient { from, stream, connection } = client;
        core.send_to_node(NodeMessage::ConnectionMoved { from, to: core.id });
        let (listener, peer) = connection.client();
        match core.net.attach(stream) {
            Some(stream) => {
                core.counters.add(Counter::Connections, 1);
                self.sessions.on_moved(&mut core.turn(), stream, connection);
            }
            None => core.send_to_node(NodeMessage::ConnectionEnded { core: core.id, listener, peer }),
        }
    }

    /// Takes what the network says about a client. The requests in it begin with `begin_requests`.
    pub(crate) fn on_event(&mut self, core: &mut CoreContext<impl Streams, impl Offload>, event: StreamEvent) {
        match event {
            StreamEvent::Opened { stream, listener, peer } => {
                self.waiting.on_opened(core, NewClient { stream, listener, peer });
            }
            StreamEvent::AcceptFailed { error, .. } => {
                core.counters.add(Counter::AcceptErrors, 1);
                core.send_to_node(NodeMessage::AcceptFailed(error));
            }
            StreamEvent::Closed { stream, .. } => self.on_closed(core, stream),
            StreamEvent::Tls { stream, news } => {
                let served = self.sessions.client_of(stream).and_then(|(_, peer)| peer);
                self.tls.on_news(core, stream, served, *news);
            }
            StreamEvent::PeerFinishing { stream } if self.sessions.client_of(stream).is_none() => {
                self.tls.on_peer_finishing(&mut core.net, stream);
            }
            event => self.sessions.on_event(&mut core.turn(), event),
        }
    }

    fn on_closed(&mut self, core: &mut CoreContext<impl Streams, impl Offload>, stream: StreamId) {
        let Some((listener, peer)) = self.sessions.client_of(stream).or_else(|| self.tls.on_closed(stream)) else {
            return self.waiting.on_closed(core, stream);
        };
        self.sessions.on_closed(stream);
        core.counters.subtract(Counter::Connections, 1);
        core.counters.add(Counter::ConnectionsClosed, 1);
        core.send_to_node(NodeMessage::ConnectionEnded { core: core.id, listener, peer });
    }

    /// Called before each poll of the network. `lend` may give a buffer of the log for a request that is arriving.
    pub(crate) fn before_poll(
        &mut self,
        net: &mut impl Streams,
        mut lend: impl FnMut(ArrivingBatch) -> Option<Buffer>,
    ) {
        for (stream, batch) in self.sessions.outputs().arriving.drain(..) {
            if let Some(buffer) = lend(batch) {
                net.replace_target(stream, buffer);
            }
        }
        if let Some(drain) = self.drain.as_mut().filter(|_| self.sessions.has_left_over()) {
            drain.skip_poll(net.complete_polls());
        }
    }

    /// Begins the requests that the last poll has brought, and returns how many.
    pub(crate) fn begin_requests(&mut self, core: &mut CoreContext<impl Streams, impl Offload>) -> usize {
        let begun = self.sessions.on_events_taken(&mut core.turn());
        self.send_outputs(core);
        self.answer_drain(core);
        begun
    }

    /// Says that all requests have been forwarded. Connections that may not be read now are left out: they wait for the
    /// link's credit, for memory, for an answer, or for their admission.
    fn answer_drain(&mut self, core: &mut CoreContext<impl Streams, impl Offload>) {
        let Some(drain) = &self.drain else { return };
        if let Some(drain) = drain.done(core.net.complete_polls())
            && !self.sessions.has_left_over()
        {
            self.drain = None;
            core.send_to_node(NodeMessage::SocketsDrained { drain });
        }
    }

    pub(crate) fn on_message(&mut self, core: &mut CoreContext<impl Streams, impl Offload>, message: ClientsMessage) {
        let mut turn = core.turn();
        match message {
            ClientsMessage::Verdict { client, verdict } => {
                if let Some(client) = self.waiting.on_verdict(core, client, verdict) {
                    self.serve(core, client);
                }
            }
            ClientsMessage::ListenerAtLimit { listener, is_at_limit } => {
                return self.waiting.set_at_limit(turn.net, listener, is_at_limit);
            }
            ClientsMessage::View(view) => {
                if view.knows_security() {
                    self.tls.on_first_view(turn.net);
                }
                return self.sessions.on_view(view);
            }
            ClientsMessage::MovedView(view) => return self.sessions.on_partition_moved(view),
            ClientsMessage::ProducerIds { first, count } => return self.sessions.on_producer_ids(first, count),
            ClientsMessage::ForwardPart { id, bytes } => return self.sessions.on_forward_part(id, bytes),
            ClientsMessage::ForwardTime { id, took } => return self.sessions.on_forward_time(turn.now, id, took),
            ClientsMessage::DrainSockets { drain } => {
                self.drain = Some(SocketDrain::new(drain, turn.net.complete_polls()));
                return;
            }
            ClientsMessage::NameRefusedTopic(batch) => return self.spread_refusal(core, *batch),
            ClientsMessage::CutOff(is_cut_off) => return self.sessions.on_cut_off(is_cut_off),
            ClientsMessage::QuotaReport(report) => return self.sessions.on_quota_report(turn.now, &report),
            ClientsMessage::ShareSession(note) => self.sessions.on_share_note(&mut turn, note),
            ClientsMessage::DismissWaiting { has_hung_core } => self.sessions.dismiss_waiting(&mut turn, has_hung_core),
            ClientsMessage::LinkUp => self.sessions.on_link_up(&mut turn),
            ClientsMessage::LinkDown => self.sessions.on_link_down(&mut turn),
            ClientsMessage::ForwardAnswer { id, response } => self.sessions.on_forward_answer(&mut turn, id, response),
            ClientsMessage::SendBody { id } => self.sessions.on_body_wanted(&mut turn, id),
            ClientsMessage::ReleaseCredit { id } => self.sessions.on_forward_in_hand(&mut turn, id),
        }
        self.send_outputs(core);
    }

    /// Tells all cores of a refusal under the name of its topic. Any of them may get the next topic of that name.
    fn spread_refusal(&self, core: &mut CoreContext<impl Streams, impl Offload>, batch: RefusedBatch) {
        if let RefusedTopic::Id(id) = batch.topic
            && let Some(name) = self.view().present_or_former_name(id)
        {
            let named = RefusedBatch { topic: RefusedTopic::Name(name.clone()), ..batch };
            core.mesh.send_all(|| CoreMessage::Storage(StorageMessage::Refused(Box::new(named.clone()))));
        }
    }

    pub(crate) fn on_outcome(&mut self, core: &mut CoreContext<impl Streams, impl Offload>, outcome: Outcome) {
        self.sessions.on_outcome(&mut core.turn(), outcome);
        self.send_outputs(core);
    }

    /// The sessions tell partitions of this core what to do in `appends` and `overdue`.
    pub(crate) fn outputs(&mut self) -> &mut SessionOutputs {
        self.sessions.outputs()
    }

    /// `send_outputs` has to follow.
    pub(crate) fn on_appended(&mut self, core: &mut CoreContext<impl Streams, impl Offload>, answer: DirectAnswer) {
        self.sessions.on_appended(&mut core.turn(), answer);
    }

    pub(crate) fn on_job(
        &mut self,
        core: &mut CoreContext<impl Streams, impl Offload>,
        request_id: PendingRequestId,
        work: Box<dyn Work>,
    ) {
        self.sessions.on_work(&mut core.turn(), request_id, work);
        self.send_outputs(core);
    }

    /// Says which requests may begin from now on.
    pub(crate) fn set_gate(&mut self, core: &mut CoreContext<impl Streams, impl Offload>, gate: Gate) {
        if std::mem::replace(&mut self.gate, gate) != gate {
            self.sessions.set_gate(&mut core.turn(), gate);
        }
        if self.sessions.slow_cores() != core.mesh.slow_cores() {
            self.sessions.set_slow_cores(core.mesh.slow_cores().clone());
        }
    }

    pub(crate) fn set_partition_leaving(&mut self, is_leaving: bool) {
        self.sessions.set_partition_leaving(is_leaving);
    }

    pub(crate) fn set_settings(&mut self, settings: BrokerSettings) {
        self.sessions.on_settings(settings);
    }

    pub(crate) fn on_time(&mut self, core: &mut CoreContext<impl Streams, impl Offload>) {
        self.sessions.on_time(&mut core.turn());
        if !self.sessions.outputs().quota_reports.is_empty() {
            self.send_quota_reports(core);
        }
        self.send_outputs(core);
    }

    #[cold]
    fn send_quota_reports(&mut self, core: &mut CoreContext<impl Streams, impl Offload>) {
        for report in self.sessions.outputs().quota_reports.drain(..) {
            for to in (0..core.mesh.cores() as u16).map(CoreId).filter(|to| *to != core.id) {
                core.mesh.send(to, CoreMessage::Clients(ClientsMessage::QuotaReport(report.clone())));
            }
        }
    }

    /// The turn has done all that clients wait for.
    #[inline]
    pub(crate) fn on_turn_ended(&mut self, core: &CoreContext<impl Streams, impl Offload>) {
        self.sessions.on_turn_ended(core.now, || core.watchdog.elapsed());
    }

    /// The network has sent what it could: connections with more to send continue.
    pub(crate) fn on_flushed(&mut self, core: &mut CoreContext<impl Streams, impl Offload>) -> usize {
        let count = self.sessions.on_flushed(&mut core.turn());
        self.send_outputs(core);
        count
    }

    /// Sends what the sessions have produced: commands to other cores, requests to the control plane, jobs to helpers.
    pub(crate) fn send_outputs(&mut self, core: &mut CoreContext<impl Streams, impl Offload>) {
        if self.sessions.outputs().has_news() {
            self.send_news(core);
        }
        let out = self.sessions.outputs();
        if !out.answered.is_empty() {
            // `took` ends when the turn began.
            core.watchdog.end_step(Step::Session);
            let within = core.watchdog.elapsed();
            for request in out.answered.drain(..) {
                core.counters.record_request(request.api.code(), request.took + within, request.failed);
            }
            while let Some((api, errors)) = out.errors.pop() {
                core.counters.record_errors(api.code(), errors.codes());
            }
            while let Some(sample) = out.sampled.pop() {
                record_stages(&core.counters, sample, within);
            }
        }
    }

    #[inline(never)]
    fn send_news(&mut self, core: &mut CoreContext<impl Streams, impl Offload>) {
        // A connection that cannot move begins its next requests at once, so their commands leave below.
        for (to, stream) in std::mem::take(&mut self.sessions.outputs().moves) {
            self.start_move(core, to, stream);
        }
        let out = self.sessions.outputs();
        for (to, command) in out.commands.drain(..) {
            core.mesh.send(to, CoreMessage::Command(command));
        }
        for (to, note) in out.share_notes.drain(..) {
            core.mesh.send(to, CoreMessage::Clients(ClientsMessage::ShareSession(note)));
        }
        for up in out.up.drain(..) {
            core.send_to_control_plane(up);
        }
        for (id, body) in out.bodies.drain(..) {
            core.send_to_node(NodeMessage::Body { id, bytes: body.into_parcel() });
        }
        for HelperJob { request, work } in out.work.drain(..) {
            core.jobs.submit(core.now.monotonic, JobOwner::Sessions(request), work);
        }
        core.counters.add(Counter::FetchBytes, std::mem::take(&mut out.fetched));
        core.counters.add(Counter::FetchWaits, std::mem::take(&mut out.fetch_waits));
        for (peer, reason) in out.ended.drain(..) {
            core.counters.add(Counter::FramesRefused, 1);
            let kind = (peer.map(|peer| peer.ip()), discriminant(&reason));
            if self.ended.begins(core.now.monotonic, kind) {
                tracing::info!(core = core.id.0, peer = peer.map(|peer| peer.to_string()), %reason, "a client's connection ended");
            }
        }
        if std::mem::take(&mut out.producer_ids_wanted) {
            core.send_to_node(NodeMessage::ProducerIdsWanted { core: core.id });
        }
        // A long list loses a fixed part, so that no load can make it grow without a bound.
        for _ in 0..CONSUMED_AT_ONCE + self.sessions.outputs().consumed.len() / 8 {
            let Some((topic, fetched_bytes)) = self.sessions.outputs().consumed.pop() else { break };
            self.count_usage(topic, TopicUsage { fetched_bytes, ..TopicUsage::default() });
        }
    }

    pub(crate) fn count_produced(&mut self, produced: Vec<(TopicId, TopicUsage)>) {
        produced.into_iter().for_each(|(topic, usage)| self.count_usage(topic, usage));
    }

    fn count_usage(&mut self, topic: TopicId, usage: TopicUsage) {
        self.traffic.add(topic, usage, |topic| self.sessions.view().topic_by_id(topic).is_some());
    }

    pub(crate) fn traffic(&self) -> &TopicTraffic {
        &self.traffic
    }

    pub(crate) fn connection_page(&self, slot: usize) -> (Vec<link::ConnectionUsage>, Option<usize>) {
        self.sessions.connection_page(slot)
    }

    /// What clients are told about the cluster.
    pub(crate) fn view(&self) -> &View {
        self.sessions.view()
    }

    /// Whether the next turn has work though nothing arrives. The arguments are what `set_gate` will see.
    pub(crate) fn has_work(&self, gate: Gate, slow_cores: &CoreSet) -> bool {
        let opens = self.gate != gate || self.sessions.slow_cores() != slow_cores;
        self.drain.is_some() || self.sessions.has_outputs_left() || opens
    }

    /// When a timer of a connection or a request fires.
    pub(crate) fn next_timer(&self) -> Option<Monotonic> {
        self.sessions.next_timer()
    }

    pub(crate) fn next_deadline(&self, now: Now) -> Option<Monotonic> {
        self.sessions.next_deadline(now)
    }

    pub(crate) fn set_gauges(&self, counters: &CoreCounters, tls: TlsCounts) {
        counters.set(Counter::TlsHandshakesOpen, tls.open_handshakes as u64);
        counters.set(Counter::TlsHeld, tls.held_bytes as u64);
        let fetch_sessions = self.sessions.fetch_session_counts();
        let (forwarded, waited) = self.sessions.forward_counts();
        let logins = self.sessions.login_counts();
        let throttled = self.sessions.throttle_counts();
        let share_sessions = self.sessions.share_session_counts();
        counters.set(Counter::ShareSessions, share_sessions.sessions);
        counters.set(Counter::FetchSessions, fetch_sessions.sessions as u64);
        counters.set(Counter::LinkForwarded, forwarded as u64);
        for (total, value) in [
            (Counter::FetchSessionsEvicted, fetch_sessions.evictions),
            (Counter::FetchSessionsRefused, fetch_sessions.refusals),
            (Counter::ShareSessionsRefused, share_sessions.refusals),
            (Counter::LinkNoCredit, waited),
            (Counter::ThrottledRequests, throttled.requests),
            (Counter::ThrottledMillis, throttled.millis),
            (Counter::Logins, logins.logins),
            (Counter::LoginsFailed, logins.failed),
            (Counter::Reauthentications, logins.reauthentications),
            (Counter::LoginsExpired, logins.expired),
        ] {
            counters.add(total, value - counters.get(total));
        }
    }
}

#[cold]
fn record_stages(counters: &CoreCounters, sample: SampledProduce, within_turn: Duration) {
    let ProduceStages { wait, commit, followers } = sample.stages(within_turn);
    let page = counters.page();
    let weight = u64::from(sample.weight);
    page.record_many(Histogram::ProduceWait, wait, weight);
    page.record_many(Histogram::ProduceCommit, commit, weight);
    page.record_many(Histogram::ProduceFollowers, followers, weight);
}
