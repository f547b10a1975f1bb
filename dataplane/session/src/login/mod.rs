//! SASL logins (dataplane/SECURITY.md#authentication). While a connection's login is not valid, it makes no requests.
//! All its bytes come here instead, so it gets no buffer and no credit of the link.

mod exchanges;
pub(crate) mod job_queue;
mod open_request;

use crate::cluster::own_answers;
use crate::connection::Connection;
use crate::connection::client::Client;
use crate::connection::connections::Connections;
use crate::connection::end_reason::EndReason;
use crate::connection::response_queue::{Reply, ResponseSlot};
use crate::context::{Context, NodeContext, Turn};
use crate::outputs::{Effects, HelperJob};
use crate::request::Request;
use crate::request::response::{Answer, ResponseBytes, reply};
use access::audit;
use arena::BufferRef;
use base::{Call, Monotonic, Now, Principal, Work};
use exchanges::{Exchanges, Wait};
use job_queue::JobQueue;
use net::{StreamId, Streams};
use open_request::OpenRequest;
use sasl::{
    Acceptance, Credential, CredentialQuery, LOGIN_RETRY_PAUSE, LOGIN_TIME_MAX, Mechanism, Refusal, ServerJobResult,
    ServerLogin, ServerStep,
};
use view::View;

/// Since the start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LoginCounts {
    pub logins: u64,
    pub reauthentications: u64,
    pub failed: u64,
    pub expired: u64,
}

/// The state of a core's logins between turns.
#[derive(Debug, Default)]
pub(crate) struct Logins {
    exchanges: Exchanges,
    /// The helpers get one job of a queue at a time, so a flood of logins delays the job of a request by one at most.
    at_helper: [Option<StreamId>; 2],
    counts: LoginCounts,
}

impl Logins {
    pub fn counts(&self) -> LoginCounts {
        self.counts
    }

    pub fn is_under_way(&self, stream: StreamId) -> bool {
        self.exchanges.contains(stream)
    }

    pub fn on_opened(&mut self, now: Monotonic, stream: StreamId, client: &Client, effects: &mut Effects) {
        self.exchanges.begin(now, stream, &mut effects.timers);
        self.exchanges.add_stranger(stream, client);
    }

    /// A client of OAUTHBEARER may leave instead of confirming that its token was refused. That is a failure too.
    pub fn on_closed(&mut self, node: &NodeContext, effects: &mut Effects, stream: StreamId, closed: &mut Connection) {
        if self.exchanges.end(stream, &mut effects.timers).is_some()
            && let Some(login) = closed.login().filter(|login| login.is_under_way())
        {
            let refusal = login.abandon("the connection has ended during the login");
            self.record_failure(node, closed, &refusal);
            effects.outputs.ended.push((closed.client().address, EndReason::LoginFailed(refusal.reason)));
        }
    }

    fn record_failure(&mut self, node: &NodeContext, connection: &Connection, refusal: &Refusal) {
        self.counts.failed += 1;
        let client = connection.client();
        let listener = node.client_view(client.listener).listener_name;
        let mechanism = refusal.mechanism.map_or("", Mechanism::name);
        let claimed = refusal.user.as_deref().map(Principal::user);
        audit::login(client.ip(), listener, mechanism, claimed.as_ref(), Some(&refusal.reason));
    }

    pub fn in_turn<'a, S>(
        &'a mut self,
        turn: &'a mut Turn<'_, S>,
        node: &'a NodeContext,
        effects: &'a mut Effects,
        connections: &'a mut Connections,
    ) -> LoginTurn<'a, S> {
        LoginTurn { now: turn.now, context: Context::new(turn, node, effects), logins: self, connections }
    }
}

/// Carries out the steps of logins. Each exchange has a connection, and that has a `ServerLogin`.
pub(crate) struct LoginTurn<'a, S> {
    now: Now,
    context: Context<'a, S>,
    logins: &'a mut Logins,
    connections: &'a mut Connections,
}

impl<S: Streams> LoginTurn<'_, S> {
    /// Takes what a connection without a valid login has received.
    #[cold]
    pub fn on_received(&mut self, stream: StreamId) {
        let Some(received) = self.connection(stream).take_login_bytes() else { return self.on_expired(stream) };
        // A login that has expired is renewed when the client has something to say.
        if !received.is_empty() && !self.logins.is_under_way(stream) {
            self.logins.exchanges.begin(self.now.monotonic, stream, &mut self.context.effects.timers);
        }
        received.iter().for_each(|bytes| self.logins.exchanges.receive(stream, bytes));
        self.read_frames(stream);
        while let Some(displaced) = self.logins.exchanges.displaced() {
            self.abandon(displaced, "too many clients are logging in, most of them from this address");
        }
    }

    /// A client with a valid login has sent a SaslHandshake that renews it.
    #[cold]
    pub fn on_handshake(&mut self, slot: ResponseSlot, request: &Request) {
        // Each reply of a login takes a slot when it is ready.
        self.connections.reply(&mut self.context, Answer::new(slot, Ok(Reply::Nothing)));
        self.logins.exchanges.begin(self.now.monotonic, slot.stream, &mut self.context.effects.timers);
        self.on_frame(slot.stream, &request.frame);
    }

    #[cold]
    pub fn on_job(&mut self, queue: JobQueue, work: Box<dyn Work>) {
        let stream = self.logins.at_helper[queue as usize].take().expect("a login has given the job");
        if let Some(exchange) = self.logins.exchanges.get(stream) {
            debug_assert!(matches!(exchange.wait, Wait::Job(..)));
            exchange.wait = Wait::Frame;
            let now = self.now;
            let step = self.login(stream).on_job(now, Call::<ServerJobResult>::result(work));
            self.carry_out(stream, step);
            self.connections.set_ready(stream);
        }
        self.start_job(queue);
    }

    #[cold]
    pub fn on_timer(&mut self, stream: StreamId) {
        let Some(exchange) = self.logins.exchanges.get(stream) else { return };
        let now = self.now.monotonic;
        match (&exchange.wait, exchange.step_deadline) {
            (Wait::Delay(_), _) => self.end_failed(stream, None),
            (Wait::Frame, Some(_)) if now < exchange.deadline => {
                let deadline = exchange.deadline;
                self.wait_until(stream, Wait::Frame, deadline);
            }
            (Wait::Frame, _) => self.abandon(stream, "the client has not logged in within its time"),
            (Wait::Retry(_), Some(deadline)) if now < deadline => {
                let Wait::Retry(step) = std::mem::take(&mut exchange.wait) else { unreachable!("it was just matched") };
                self.wait_until(stream, Wait::Frame, deadline);
                self.carry_out(stream, step);
                self.connections.set_ready(stream);
            }
            (Wait::Retry(ServerStep::LookUp(_)), _) => {
                self.abandon(stream, "the control plane has not sent the credentials yet")
            }
            (Wait::Retry(_) | Wait::Job(..), _) => {
                self.abandon(stream, "the node is overloaded, or cannot fetch the signing keys")
            }
        }
    }

    fn connection(&mut self, stream: StreamId) -> &mut Connection {
        self.connections.get_mut(stream).expect("an exchange ends with its connection")
    }

    fn login(&mut self, stream: StreamId) -> &mut ServerLogin {
        self.connection(stream).login().expect("the listener has SASL")
    }

    fn read_frames(&mut self, stream: StreamId) {
        loop {
            let bytes_max = self.login(stream).frame_bytes_max();
            let ahead_max = self.login(stream).bytes_ahead_max();
            let Some(exchange) = self.logins.exchanges.get(stream) else { break };
            if !matches!(exchange.wait, Wait::Frame) {
                if exchange.unread_bytes() > ahead_max {
                    self.abandon(stream, "the client sent requests without waiting for the end of its login");
                }
                return;
            }
            match exchange.take_frame(bytes_max) {
                Ok(Some(frame)) => self.on_frame(stream, &frame),
                Ok(None) => break,
                Err(size) => {
                    let step = self.login(stream).on_invalid_size(size);
                    self.carry_out(stream, step);
                }
            }
        }
        if let Some(connection) = self.connections.get_mut(stream) {
            connection.await_login_bytes(&mut self.context);
        }
    }

    fn on_frame(&mut self, stream: StreamId, frame: &[u8]) {
        let now = self.now;
        let deadline = now.monotonic + LOGIN_TIME_MAX;
        let exchange = self.logins.exchanges.get(stream).expect("a frame belongs to an exchange");
        exchange.step_deadline = Some(deadline);
        exchange.request = OpenRequest::read(now.monotonic, frame);
        self.wait_until(stream, Wait::Frame, deadline);
        match self.login(stream).on_frame(now, frame) {
            ServerStep::AnswerApiVersions => match self.api_versions(stream, frame) {
                Ok(response) => self.carry_out(stream, ServerStep::Reply(response.frame)),
                Err(reason) => self.abandon(stream, &reason.to_string()),
            },
            step => self.carry_out(stream, step),
        }
    }

    fn api_versions(&mut self, stream: StreamId, frame: &[u8]) -> Result<ResponseBytes, EndReason> {
        let node = self.context.node;
        let connection = self.connection(stream);
        let request = Request::parse(connection.client().listener, BufferRef::from_vec(frame.to_vec()))?;
        own_answers::api_versions(node, connection, &request).map_err(|it| EndReason::malformed(request.info.api, it))
    }

    fn carry_out(&mut self, stream: StreamId, step: ServerStep) {
        let now = self.now;
        let node = self.context.node;
        let retry_at = now.monotonic + LOGIN_RETRY_PAUSE;
        match step {
            ServerStep::Reply(bytes) => {
                let request = self.logins.exchanges.get(stream).and_then(|exchange| exchange.request.take());
                self.send(stream, request, bytes);
            }
            ServerStep::LookUp(query) if node.view.knows_security() => {
                let step = self.login(stream).on_credential(now, look_up(&node.view, &query));
                self.carry_out(stream, step);
            }
            ServerStep::LookUp(_) => self.wait_until(stream, Wait::Retry(step), retry_at),
            ServerStep::WorkLater(job) => self.wait_until(stream, Wait::Retry(ServerStep::Work(job)), retry_at),
            ServerStep::Work(job) => {
                let queue = if job.uses_kerberos() { JobQueue::Kerberos } else { JobQueue::Common };
                self.logins.exchanges.queue_job(stream, queue, job);
                self.start_job(queue);
            }
            ServerStep::Accept(acceptance) => self.accept(stream, acceptance),
            ServerStep::Refuse(refusal) => {
                self.record_failure(stream, &refusal);
                let at = now.monotonic + refusal.delay;
                self.wait_until(stream, Wait::Delay(refusal), at);
            }
            ServerStep::Expired => self.on_expired(stream),
            ServerStep::Serve | ServerStep::AnswerApiVersions => unreachable!("only `on_frame` has such a request"),
        }
    }

    fn on_expired(&mut self, stream: StreamId) {
        self.logins.counts.expired += 1;
        self.logins.exchanges.end(stream, &mut self.context.effects.timers);
        self.connections.end(&mut self.context, stream, EndReason::LoginExpired);
    }

    fn accept(&mut self, stream: StreamId, acceptance: Acceptance) {
        let Acceptance { reply, principal, mechanism, is_reauthentication } = acceptance;
        self.logins.counts.logins += u64::from(!is_reauthentication);
        self.logins.counts.reauthentications += u64::from(is_reauthentication);
        let exchange = self.logins.exchanges.end(stream, &mut self.context.effects.timers).expect("it was under way");
        let node = self.context.node;
        let connection = self.connection(stream);
        let listener = node.client_view(connection.client().listener).listener_name;
        audit::login(connection.client().ip(), listener, mechanism.name(), Some(&principal), None);
        let request = exchange.request;
        connection.on_logged_in(principal, exchange.into_unread());
        if !reply.is_empty() {
            self.send(stream, request, reply);
        }
        self.connections.set_ready(stream);
    }

    /// Ends the connection now. A login that has failed before keeps its own reason and reply.
    fn abandon(&mut self, stream: StreamId, reason: &str) {
        let has_failed = self.logins.exchanges.get(stream).is_some_and(|it| matches!(it.wait, Wait::Delay(_)));
        let refusal = (!has_failed).then(|| self.login(stream).abandon(reason));
        refusal.iter().for_each(|refusal| self.record_failure(stream, refusal));
        self.end_failed(stream, refusal);
    }

    /// Without a `refusal`, the exchange has one that waits for its delay.
    fn end_failed(&mut self, stream: StreamId, refusal: Option<Refusal>) {
        let exchange = self.logins.exchanges.end(stream, &mut self.context.effects.timers).expect("it was under way");
        let refusal = if let Wait::Delay(delayed) = exchange.wait { delayed } else { refusal.expect("a new refusal") };
        refusal.reply.into_iter().for_each(|bytes| self.send(stream, exchange.request, bytes));
        self.connections.end(&mut self.context, stream, EndReason::LoginFailed(refusal.reason));
    }

    fn record_failure(&mut self, stream: StreamId, refusal: &Refusal) {
        if let Some(connection) = self.connections.get(stream) {
            self.logins.record_failure(self.context.node, connection, refusal);
        }
    }

    fn wait_until(&mut self, stream: StreamId, wait: Wait, at: Monotonic) {
        self.logins.exchanges.wait_until(stream, wait, at, &mut self.context.effects.timers);
    }

    fn start_job(&mut self, queue: JobQueue) {
        if self.logins.at_helper[queue as usize].is_none()
            && let Some((stream, job)) = self.logins.exchanges.next_job(queue)
        {
            self.logins.at_helper[queue as usize] = Some(stream);
            self.context
                .effects
                .outputs
                .work
                .push(HelperJob { request: queue.request(), work: Call::boxed(|| job.run()) });
        }
    }

    fn send(&mut self, stream: StreamId, request: Option<OpenRequest>, bytes: Vec<u8>) {
        if let Some(request) = request {
            request.count(self.now.monotonic, &bytes, &mut self.context.effects.outputs);
        }
        let slot = ResponseSlot { stream, number: self.connection(stream).responses().push(false) };
        self.connections.reply(&mut self.context, Answer::new(slot, Ok(reply(bytes))));
    }
}

fn look_up(view: &View, query: &CredentialQuery) -> Option<Credential> {
    match query {
        CredentialQuery::User { name, mechanism } => {
            view.scram_credential(name, mechanism.code()).cloned().map(Credential::User)
        }
        CredentialQuery::Token { id } => view.token(id).cloned().map(Credential::Token),
    }
}
