//! A connection to one broker, with the versions that both sides support.

use crate::config::ClientConfig;
use crate::config::address::Address;
use crate::connection::{CallError, Connection, login_clock};
use crate::error::{ClientError, ErrorKind, Result, Subject, check};
use bytes::BytesMut;
use names::{DialError, ExpectedBroker, PeerSuspicion, Resolver, WRONG_PEER, dial};
use sasl::ScramMechanism;
use std::io;
use std::net::TcpStream;
use std::time::Duration;
use wire::messages::api_versions_response::ApiVersion;
use wire::messages::{ApiVersionsRequest, MetadataRequest, SaslHandshakeRequest};
use wire::{ApiKey, Request, Response};

/// Every broker understands this version of ApiVersions.
const GREETING_VERSION: i16 = 0;

/// After a failed `send` or `receive`, open a new session.
pub struct Session {
    address: Address,
    connection: Connection,
    versions: Vec<ApiVersion>,
    /// Requests whose response was not read. After a failure, this never returns to 0.
    unanswered: usize,
    identity: Identity,
    is_read_only: bool,
}

/// What is known about the node at the other end (dataplane/NETWORK.md rule 13).
enum Identity {
    Unknown,
    Confirmed(ExpectedBroker),
    /// The broker is too old to say who it is.
    Assumed(PeerSuspicion),
    Wrong,
}

/// A request that awaits its response.
#[derive(Clone, Copy, Debug)]
pub struct Sent {
    pub version: i16,
    correlation: i32,
}

impl Session {
    /// `advice` is for the case that nothing listens at the address.
    pub fn open(address: &Address, config: &ClientConfig, patience: Duration, advice: &str) -> Result<Session> {
        Session::reuse_or_open(None, None, address, config, patience, advice)
    }

    /// Keeps the session if it is ready and leads to the expected broker, and else opens a new one.
    pub(crate) fn reuse_or_open(
        open: Option<Session>,
        expected: Option<&ExpectedBroker>,
        address: &Address,
        config: &ClientConfig,
        patience: Duration,
        advice: &str,
    ) -> Result<Session> {
        if let Some(mut session) = open.filter(Session::is_ready) {
            session.identify(expected, patience)?;
            if !session.has_wrong_peer() {
                return Ok(session);
            }
        }
        let unreachable =
            |reason: &str| ClientError::new(ErrorKind::Unreachable, format!("cannot connect to {address}: {reason}"));
        let greet = |stream| {
            let mut session = Session::greet(stream, address, config, patience)?;
            session.identify(expected, patience)?;
            if session.has_wrong_peer() { Err(unreachable(WRONG_PEER)) } else { Ok(session) }
        };
        dial(Resolver::system(), &address.host, address.port, patience, greet).map_err(|error| match error {
            DialError::Connect(error) => unreachable(&format!("{error}; {advice}")),
            DialError::Greeting(error) => error,
        })
    }

    fn greet(stream: TcpStream, address: &Address, config: &ClientConfig, patience: Duration) -> Result<Session> {
        let security = config.security();
        let explain = |error| greeting_error(&error, address, security.has_tls());
        let mut connection = Connection::over_secured(stream, &address.host, patience, security).map_err(explain)?;
        connection.set_client_id(config.client_id());
        let response = connection.call(GREETING_VERSION, &ApiVersionsRequest::default()).map_err(explain)?;
        check(response.error_code, None, Subject::Cluster)?;
        Ok(Session {
            address: address.clone(),
            connection,
            versions: response.api_keys,
            unanswered: 0,
            identity: Identity::Unknown,
            is_read_only: config.is_read_only(),
        })
    }

    /// Asks the broker who it is, unless that is known. After a denial, the session is not ready.
    fn identify(&mut self, expected: Option<&ExpectedBroker>, patience: Duration) -> Result<()> {
        let Some(expected) = expected else { return Ok(()) };
        match &self.identity {
            Identity::Confirmed(known) if known == expected => {}
            Identity::Assumed(_) => {}
            _ if !ExpectedBroker::can_ask(&self.versions) => {
                self.identity = Identity::Assumed(PeerSuspicion::default())
            }
            _ => {
                self.set_patience(patience);
                let response = self.connection.call(ExpectedBroker::VERSION, &expected.request()).map_err(|error| {
                    let text = format!("cannot talk to {}: {error}; look at the broker's log", self.address);
                    ClientError::new(ErrorKind::Unreachable, text)
                })?;
                match ExpectedBroker::is_denied_by(response.error_code) {
                    true => self.on_wrong_peer(),
                    false => self.identity = Identity::Confirmed(expected.clone()),
                }
            }
        }
        Ok(())
    }

    fn on_wrong_peer(&mut self) {
        self.identity = Identity::Wrong;
        if let Ok(peer) = self.connection.stream().peer_addr() {
            Resolver::system().on_failed(&self.address.host, peer);
        }
    }

    fn has_wrong_peer(&self) -> bool {
        matches!(self.identity, Identity::Wrong)
    }

    pub fn connection(&self) -> &Connection {
        &self.connection
    }

    pub(crate) fn address(&self) -> &Address {
        &self.address
    }

    /// A broker answers ApiVersions even if it wants a login first, or if it is cut off from its cluster. It closes the
    /// connection at the next request.
    pub(crate) fn ensure_serving(mut self, config: &ClientConfig, patience: Duration) -> Result<Session> {
        let request = MetadataRequest { topics: Some(Vec::new()), ..Default::default() };
        self.set_patience(patience);
        let reason = match self.connection.call(self.version(ApiKey::Metadata, 12)?, &request) {
            Ok(_) => return Ok(self),
            Err(reason) => reason,
        };
        let address = &self.address;
        if matches!(reason, CallError::Closed) && !config.security().has_login() {
            let offered = Session::open(address, config, patience, "look at the broker's log")?.mechanisms();
            if let Some(offered) = offered.ok().filter(|offered| !offered.is_empty()) {
                let text = format!("{address} wants a login ({})", offered.join(", "));
                let option = if offered == ["GSSAPI"] { "--sasl-mechanism GSSAPI" } else { "--user NAME" };
                let advice = format!("add {option} or --command-config FILE");
                return Err(ClientError::new(ErrorKind::Login, text).with_advice(&advice));
            }
        }
        let error =
            ClientError::new(ErrorKind::Unreachable, format!("{address} runs, but serves no clients: {reason}"));
        Err(error.with_advice("look at its log, and check that it reaches a majority of the controllers"))
    }

    /// What the listener offers to a session without a login. It offers nothing if it has no SASL.
    pub(crate) fn mechanisms(mut self) -> Result<Vec<String>> {
        let response = self.call(1, &SaslHandshakeRequest { mechanism: ScramMechanism::Sha512.name().into() })?;
        Ok(response.mechanisms.iter().map(ToString::to_string).collect())
    }

    /// The newest version up to `newest` that the broker supports as well.
    pub fn version(&self, api: ApiKey, newest: i16) -> Result<i16> {
        let theirs = self.versions.iter().find(|theirs| theirs.api_key == api.code());
        let common = theirs.and_then(|theirs| {
            let version = theirs.max_version.min(newest).min(api.stable_versions().max);
            (version >= theirs.min_version && api.supports(version)).then_some(version)
        });
        common.ok_or_else(|| {
            let text = format!("{} supports no version of {api} that this program supports", self.address);
            let advice = "the broker is too old for this command, or the address is that of a controller";
            ClientError::new(ErrorKind::Unsupported, text).with_advice(advice)
        })
    }

    /// How long `receive` waits.
    pub fn set_patience(&mut self, patience: Duration) {
        self.connection.set_patience(patience);
    }

    pub fn call<R: Request>(&mut self, newest: i16, request: &R) -> Result<R::Response> {
        let sent = self.send(newest, request)?;
        self.receive::<R>(sent)
    }

    /// Sends a request without waiting. Responses come in the order of the requests.
    pub fn send<R: Request>(&mut self, newest: i16, request: &R) -> Result<Sent> {
        self.permit(R::API)?;
        let version = self.version(R::API, newest)?;
        let mut body = BytesMut::new();
        request.encode(&mut body, version).map_err(|error| self.encode_error(R::API, error))?;
        self.unanswered += 1;
        let sent = self.connection.send_body(R::API, version, &body);
        Ok(Sent { version, correlation: sent.map_err(|error| self.call_error(R::API, &error))? })
    }

    /// Names what only reads, so a read-only session refuses a new kind of request until somebody has judged it.
    fn permit(&self, api: ApiKey) -> Result<()> {
        use ApiKey::{ApiVersions, Fetch, FindCoordinator, Metadata, OffsetFetch, OffsetForLeaderEpoch};
        let only_reads = || {
            matches!(api, ApiVersions | Fetch | FindCoordinator | Metadata | OffsetFetch | OffsetForLeaderEpoch)
                || api.name().starts_with("List")
                || api.name().contains("Describe")
        };
        match !self.is_read_only || only_reads() {
            true => Ok(()),
            false => Err(ClientError::new(ErrorKind::Denied, format!("this client is read-only, and sends no {api}"))),
        }
    }

    pub fn receive<R: Request>(&mut self, sent: Sent) -> Result<R::Response> {
        let response = self.connection.receive::<R>(sent.version, sent.correlation);
        let response = response.map_err(|error| self.call_error(R::API, &error))?;
        self.unanswered -= 1;
        if let Identity::Assumed(suspicion) = &mut self.identity
            && suspicion.condemns(login_clock(), response.errors(sent.version))
        {
            self.on_wrong_peer();
        }
        Ok(response)
    }

    /// Waits at most for `time`. Returns whether no byte has arrived, and the connection is still open.
    pub(crate) fn stays_silent(&self, time: Duration) -> bool {
        let stream = self.connection.stream();
        let Ok(usual) = stream.read_timeout() else { return false };
        let peeked = stream.set_read_timeout(Some(time)).and_then(|()| stream.peek(&mut [0]));
        let is_silent = peeked.is_err_and(|error| {
            matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut | io::ErrorKind::Interrupted)
        });
        stream.set_read_timeout(usual).is_ok() && is_silent
    }

    /// Whether no response is due, and the right broker is there and has not closed the connection.
    pub fn is_ready(&self) -> bool {
        let stream = self.connection.stream();
        if self.unanswered > 0 || self.has_wrong_peer() || stream.set_nonblocking(true).is_err() {
            return false;
        }
        let is_silent = stream.peek(&mut [0]).is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock);
        stream.set_nonblocking(false).is_ok() && is_silent
    }

    fn encode_error(&self, api: ApiKey, error: wire::EncodeError) -> ClientError {
        match error {
            wire::EncodeError::TooLong(_) => ClientError::usage(format!("{error} for Kafka's protocol; shorten it")),
            _ => {
                ClientError::new(ErrorKind::Unsupported, format!("{} is too old for this {api}: {error}", self.address))
            }
        }
    }

    fn call_error(&self, api: ApiKey, error: &CallError) -> ClientError {
        let text = format!("{api} to {} has failed: {error}", self.address);
        match error {
            _ if error.is_failed_login() => ClientError::new(ErrorKind::Login, text),
            CallError::Malformed(_) => ClientError::new(ErrorKind::Protocol, text),
            CallError::TimedOut => {
                ClientError::new(ErrorKind::NoResponse, text).with_advice("check the broker, or raise --timeout")
            }
            _ => ClientError::new(ErrorKind::NoResponse, text).with_advice("look at the broker's log"),
        }
    }
}

/// A listener with another security protocol closes the connection, or answers with bytes that are no response.
fn greeting_error(error: &CallError, address: &Address, has_tls: bool) -> ClientError {
    let (kind, advice) = match error {
        _ if error.is_failed_login() => {
            return ClientError::new(ErrorKind::Login, format!("cannot log in at {address}: {error}"));
        }
        CallError::Io(cause) if has_tls && cause.kind() == io::ErrorKind::Other => {
            (ErrorKind::Tls, "see the options --tls-ca and --tls-cert")
        }
        CallError::Io(_) | CallError::TimedOut => {
            (ErrorKind::Unreachable, "check that a broker listens there, or raise --timeout")
        }
        _ if has_tls => (ErrorKind::Unreachable, "the listener may have no TLS, or want a certificate (--tls-cert)"),
        _ => (ErrorKind::Unreachable, "check the port, and add --tls or --tls-ca FILE if the listener uses TLS"),
    };
    ClientError::new(kind, format!("cannot talk to {address}: {error}")).with_advice(advice)
}
