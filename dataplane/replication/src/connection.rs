//! The connection to one leader: it connects, logs in, carries one request at a time, and pauses after a failure.

use crate::addresses::{Addresses, HostLookup};
use crate::login_job::{LoginJob, LoginJobResult};
use crate::options::Options;
use crate::response_buffer::{FrameError, ResponseBuffer};
use crate::setback::Trouble;
use crate::turn::FollowerTurn;
use base::{Monotonic, NodeId};
use bytes::{Bytes, BytesMut};
use names::{PeerSuspicion, attempt_time, ip_literal};
use net::{Close, CloseReason, StreamId, Streams};
use sasl::{ClientLogin, ClientStep, SaslError};
use settings::{HostAndPort, SecurityProtocol};
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;
use view::View;
use wire::{ApiKey, DecodeError, Decoder, ErrorCode, ErrorSet, Request, Response};

#[derive(Debug, thiserror::Error)]
pub(crate) enum ConnectionError {
    #[error("the cluster's metadata has no registration of broker {0}; check the connection to the controller")]
    Unregistered(NodeId),
    #[error(
        "it has no {1} listener named {0}; give all brokers the same inter.broker.listener.name and \
         listener.security.protocol.map"
    )]
    NoListener(String, SecurityProtocol),
    #[error(transparent)]
    Login(#[from] SaslError),
    #[error("{0}; check that the broker runs, and that this host can reach its advertised listener")]
    Network(io::Error),
    #[error("it has not answered within replica.socket.timeout.ms; check the broker and the network")]
    TimedOut,
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error("its response is malformed ({0}); check that a Kafka broker listens there")]
    Malformed(#[from] DecodeError),
    #[error("it refuses the request with {}; look at its log", ErrorCode::name_of(*.0))]
    Refused(i16),
    #[error("the node at its address leads none of its partitions; check DNS, and whether its metadata lags")]
    Disowned,
}

enum State {
    Closed {
        retry_at: Monotonic,
    },
    /// The lookup stays here until the core takes it.
    Resolving(Option<HostLookup>),
    Open(StreamId),
}

pub(crate) struct Connection {
    leader: NodeId,
    options: Rc<Options>,
    state: State,
    addresses: Addresses,
    /// When the address of a name fails, unless it has accepted the connection.
    accepts_by: Option<Monotonic>,
    /// `None` for an IP address, and once the node on the open stream has answered as the leader.
    suspicion: Option<PeerSuspicion>,
    /// The login on the open stream. `None` if the leader's listener has no SASL.
    login: Option<ClientLogin>,
    /// The job of the login, until the core takes it.
    login_job: Option<LoginJob>,
    request: BytesMut,
    /// Of the last request.
    correlation_id: i32,
    version: i16,
    /// When the request in flight fails, unless more of its response arrives.
    times_out_at: Option<Monotonic>,
    buffer: ResponseBuffer,
    response: Option<Bytes>,
    /// The open stream has brought a response.
    has_answered: bool,
    /// What an event has reported, until `check` returns it.
    error: Option<ConnectionError>,
    trouble: Option<Trouble>,
}

impl Connection {
    pub(crate) fn new(leader: NodeId, options: Rc<Options>) -> Connection {
        Connection {
            leader,
            options,
            state: State::Closed { retry_at: Monotonic::ZERO },
            addresses: Addresses::default(),
            accepts_by: None,
            suspicion: None,
            login: None,
            login_job: None,
            request: BytesMut::new(),
            correlation_id: 0,
            version: 0,
            times_out_at: None,
            buffer: ResponseBuffer::default(),
            response: None,
            has_answered: false,
            error: None,
            trouble: None,
        }
    }

    pub(crate) fn stream(&self) -> Option<StreamId> {
        if let State::Open(stream) = self.state { Some(stream) } else { None }
    }

    /// When `open` can succeed. `None` while a helper thread resolves the name, and during a login.
    pub(crate) fn usable_at(&self) -> Option<Monotonic> {
        match self.state {
            State::Closed { retry_at } => Some(retry_at),
            State::Resolving(_) => None,
            State::Open(_) => self.is_logged_in().then_some(Monotonic::ZERO),
        }
    }

    pub(crate) fn times_out_at(&self) -> Option<Monotonic> {
        Monotonic::earliest([self.times_out_at, self.accepts_by])
    }

    /// Whether a request is in flight, and no byte of its response has arrived.
    pub(crate) fn is_unanswered(&self) -> bool {
        self.times_out_at.is_some() && self.buffer.is_empty()
    }

    pub(crate) fn has_trouble(&self) -> bool {
        self.trouble.is_some()
    }

    /// Whether an earlier stream has failed, and this one has brought no response yet.
    pub(crate) fn is_in_doubt(&self) -> bool {
        self.has_trouble() && !self.has_answered
    }

    /// Connects and logs in if that is needed and due. Returns whether `send` may follow.
    pub(crate) fn open(&mut self, turn: &mut FollowerTurn<'_, impl Streams>) -> Result<bool, ConnectionError> {
        if matches!(self.state, State::Closed { retry_at } if retry_at <= turn.now.monotonic) {
            let advertised = self.advertised(turn.view)?;
            let host = &advertised.host;
            self.state = match self.addresses.choose(self.leader, advertised.clone()) {
                Ok(address) => {
                    let login = self.options.sasl.clone()?.map(|client| ClientLogin::new(client).at_host(host));
                    let stream = turn.net.connect(address, self.options.receive_buffer);
                    let stream = stream.map_err(ConnectionError::Network)?;
                    turn.net.start_client_tls(stream, host);
                    self.login = login;
                    let now = turn.now.monotonic;
                    let time = attempt_time(self.trouble.map_or(Duration::ZERO, |trouble| trouble.duration(now)));
                    let is_name = ip_literal(host).is_none();
                    self.accepts_by = is_name.then_some(now + time);
                    self.suspicion = is_name.then(PeerSuspicion::default);
                    State::Open(stream)
                }
                Err(lookup) => State::Resolving(Some(lookup)),
            };
        }
        if let Some(frame) = self.login.as_mut().and_then(|login| login.begin_if_due(turn.now.monotonic)) {
            self.send_login_frame(turn.now.monotonic, turn.net, &frame);
        }
        Ok(self.stream().is_some() && self.is_logged_in())
    }

    fn advertised(&self, view: &View) -> Result<HostAndPort, ConnectionError> {
        let broker = view.broker(self.leader).ok_or(ConnectionError::Unregistered(self.leader))?;
        let wanted = &self.options.listener;
        let listener = broker.listeners.iter().find(|(name, ..)| name.eq_ignore_ascii_case(wanted));
        let protocol = self.options.protocol;
        let Some((_, host, port, _)) = listener.filter(|(.., id)| *id == protocol.id()) else {
            return Err(ConnectionError::NoListener(wanted.clone(), protocol));
        };
        Ok(HostAndPort { host: host.clone(), port: *port })
    }

    /// Whether the leader advertises another listener than when the stream was opened.
    #[cold]
    fn has_moved(&self, view: &View) -> bool {
        self.advertised(view).is_ok_and(|advertised| !self.addresses.are_for(&advertised))
    }

    pub(crate) fn is_logged_in(&self) -> bool {
        self.login.as_ref().is_none_or(ClientLogin::is_complete)
    }

    fn send_login_frame(&mut self, now: Monotonic, net: &mut impl Streams, frame: &[u8]) {
        debug_assert!(self.times_out_at.is_none() && self.response.is_none(), "one request at a time");
        self.times_out_at = Some(now + self.options.socket_timeout);
        net.send_copied(self.stream().expect("a login has a stream"), frame);
    }

    /// Goes on with a login whose response has arrived.
    pub(crate) fn take_login_response(
        &mut self,
        now: Monotonic,
        net: &mut impl Streams,
    ) -> Result<(), ConnectionError> {
        let (Some(login), State::Open(stream)) = (&mut self.login, &self.state) else { return Ok(()) };
        let Some(frame) = self.response.take() else { return Ok(()) };
        match login.on_frame(now, &frame)? {
            ClientStep::Send(frame) => self.send_login_frame(now, net, &frame),
            ClientStep::Work(job) => {
                self.login_job = Some(LoginJob { stream: *stream, job, uses_kerberos: login.uses_kerberos() })
            }
            ClientStep::Done => {}
        }
        Ok(())
    }

    pub(crate) fn take_login_job(&mut self) -> Option<LoginJob> {
        self.login_job.take()
    }

    pub(crate) fn on_login_job(&mut self, now: Monotonic, net: &mut impl Streams, done: LoginJobResult) {
        let is_current = self.stream() == Some(done.stream) && self.error.is_none();
        let Some(login) = self.login.as_mut().filter(|_| is_current) else { return };
        match login.on_job(done.result) {
            Ok(frame) => self.send_login_frame(now, net, &frame),
            Err(error) => self.error = Some(error.into()),
        }
    }

    pub(crate) fn take_lookup(&mut self) -> Option<HostLookup> {
        if let State::Resolving(lookup) = &mut self.state { lookup.take() } else { None }
    }

    pub(crate) fn awaits_addresses_of(&self, leader: NodeId) -> bool {
        self.leader == leader && matches!(self.state, State::Resolving(None))
    }

    pub(crate) fn on_resolved(&mut self, result: io::Result<Vec<SocketAddr>>) {
        debug_assert!(matches!(self.state, State::Resolving(None)));
        self.state = State::Closed { retry_at: Monotonic::ZERO };
        match result {
            Ok(addresses) => self.addresses.on_resolved(addresses),
            Err(error) => self.error = Some(ConnectionError::Network(error)),
        }
    }

    /// Sends a request that the leader may hold back for `wait`.
    pub(crate) fn send(
        &mut self,
        turn: &mut FollowerTurn<'_, impl Streams>,
        version: i16,
        body: &impl Request,
        wait: Duration,
    ) {
        debug_assert!(self.times_out_at.is_none() && self.response.is_none(), "one request at a time");
        self.correlation_id = self.correlation_id.checked_add(1).unwrap_or(0);
        self.version = version;
        self.times_out_at = Some(turn.now.monotonic + wait + self.options.socket_timeout);
        self.request.clear();
        wire::encode_request(&mut self.request, version, self.correlation_id, Some(&self.options.client_id), body)
            .expect("a request has only fields of its version");
        turn.net.send_copied(self.stream().expect("`open` has succeeded"), &self.request);
    }

    pub(crate) fn on_readable(&mut self, now: Monotonic, net: &mut impl Streams, stream: StreamId) {
        if self.times_out_at.is_none() || self.error.is_some() {
            if net.receive(stream, &mut [0]) > 0 {
                self.error.get_or_insert(FrameError::Unasked.into());
            }
            return;
        }
        let count = net.receive(stream, self.buffer.room());
        match self.buffer.on_received(count, self.options.frame_bytes_max) {
            Ok(None) if count == 0 => {}
            Ok(None) => self.times_out_at = Some(now + self.options.socket_timeout),
            Ok(response) => {
                self.response = response;
                self.has_answered = true;
                self.accepts_by = None;
                self.times_out_at = None;
            }
            Err(error) => self.error = Some(error.into()),
        }
    }

    pub(crate) fn buffer(&mut self) -> &mut ResponseBuffer {
        &mut self.buffer
    }

    pub(crate) fn on_closed(&mut self, reason: CloseReason) {
        let error = match reason {
            CloseReason::Failed(Some(number)) => io::Error::from_raw_os_error(number),
            CloseReason::TimedOut => io::ErrorKind::TimedOut.into(),
            _ => io::ErrorKind::ConnectionReset.into(),
        };
        self.error.get_or_insert(ConnectionError::Network(error));
    }

    /// Returns the reason if the connection has failed. `fail` has to follow.
    pub(crate) fn check(&mut self, now: Monotonic, net: &impl Streams) -> Result<(), ConnectionError> {
        // The first request stays in the queue until TCP and TLS are set up.
        if self.accepts_by.take_if(|at| *at <= now).is_some() && self.stream().is_some_and(|it| net.queued(it) > 0) {
            return Err(ConnectionError::Network(io::ErrorKind::TimedOut.into()));
        }
        if self.times_out_at.is_some_and(|at| at <= now) {
            return Err(ConnectionError::TimedOut);
        }
        self.error.take().map_or(Ok(()), Err)
    }

    /// The response to the last request, once it is complete. Its records share the memory of the connection.
    pub(crate) fn take_response<R: Response>(&mut self) -> Result<Option<R>, ConnectionError> {
        self.take_response_with(R::API, R::decode)
    }

    /// As `take_response`. `read` gets the body and its version.
    pub(crate) fn take_response_with<T>(
        &mut self,
        api: ApiKey,
        read: impl FnOnce(&mut Decoder<'_>, i16) -> Result<T, DecodeError>,
    ) -> Result<Option<T>, ConnectionError> {
        let Some(frame) = self.response.take() else { return Ok(None) };
        let mut decoder = Decoder::shared(&frame);
        if wire::read_response_header(&mut decoder, api, self.version)? != self.correlation_id {
            return Err(FrameError::Unasked.into());
        }
        Ok(Some(read(&mut decoder, self.version)?))
    }

    /// Takes the error codes of the partitions in a Fetch response. Only the leader can serve one of them, so the first
    /// such answer proves who has the address (dataplane/NETWORK.md rule 13).
    pub(crate) fn on_fetched(
        &mut self,
        now: Monotonic,
        view: &View,
        codes: impl Iterator<Item = i16>,
    ) -> Result<(), ConnectionError> {
        let mut codes = codes.peekable();
        if codes.peek().is_some_and(|first| PeerSuspicion::disowns(*first)) && self.has_moved(view) {
            return Err(ConnectionError::Disowned);
        }
        if let Some(suspicion) = &mut self.suspicion
            && let Some(&first) = codes.peek()
        {
            if codes.all(PeerSuspicion::disowns) {
                return if suspicion.condemns(now, ErrorSet::of(first)) {
                    Err(ConnectionError::Disowned)
                } else {
                    Ok(())
                };
            }
            self.suspicion = None;
        }
        if self.trouble.take().is_some_and(|trouble| trouble.is_logged()) {
            tracing::info!(leader = self.leader.0, "fetching from the leader again");
        }
        Ok(())
    }

    pub(crate) fn fail(&mut self, now: Monotonic, net: &mut impl Streams, error: &ConnectionError) {
        self.close(net);
        let trouble = self.trouble.get_or_insert(Trouble::new(now));
        if trouble.takes_warning(now) || (matches!(error, ConnectionError::TimedOut) && !trouble.is_logged()) {
            let address = self.addresses.describe();
            tracing::warn!(leader = self.leader.0, address, "cannot fetch from the leader: {error}");
        }
        if !self.addresses.on_failed()
            && let State::Closed { retry_at } = &mut self.state
        {
            *retry_at = now + trouble.growing_pause(now, self.options.backoff);
        }
    }

    /// Drops the request in flight, and frees the memory. The next `open` connects at once.
    pub(crate) fn close(&mut self, net: &mut impl Streams) {
        if let Some(stream) = self.stream() {
            net.close(stream, Close::Now);
            self.state = State::Closed { retry_at: Monotonic::ZERO };
        }
        self.times_out_at = None;
        self.accepts_by = None;
        self.login = None;
        self.login_job = None;
        self.request = BytesMut::new();
        self.buffer = ResponseBuffer::default();
        self.response = None;
        self.has_answered = false;
        self.error = None;
    }

    /// The leader may have moved while this core had no connection to it.
    pub(crate) fn forget_addresses(&mut self) {
        self.addresses.forget();
    }

    /// The broker was elected for a partition, so earlier failures no longer tell whether it runs.
    pub(crate) fn forget_trouble(&mut self) {
        self.trouble = None;
        if let State::Closed { retry_at } = &mut self.state {
            *retry_at = Monotonic::ZERO;
        }
    }
}
