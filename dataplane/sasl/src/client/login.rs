//! The login of one connection on the client, and its re-authentications (KIP-368).

use super::{Account, Method};
use crate::durations::from_millis;
use crate::error::printable;
use crate::kerberos::initiator::choose_layer;
use crate::scram::client::{AwaitedSignature, Challenge, ClientStart};
use crate::server::login::REAUTHENTICATION_INTERVAL_MIN;
use crate::{SaslClient, SaslError, plain, random_text};
use base::Monotonic;
use bytes::BytesMut;
use gssapi_sys::SavedContext;
use std::sync::Arc;
use wire::messages::{SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse};
use wire::{Decoder, ErrorCode, Request, Response};

/// Of both requests. Kafka has had them since 2.2, so the login needs no ApiVersions.
const VERSION: i16 = 1;
/// Of all requests of a login. Kafka's clients also keep the highest ids for SASL.
const CORRELATION_ID: i32 = i32::MAX;
const CLIENT_ID: &str = "pollux-login";
/// The part of a session after which the client renews it. Kafka's clients choose from 85 to 95.
const RENEWAL_PERCENT: u32 = 87;

/// What the caller has to do next.
pub enum ClientStep {
    /// Send this frame, which has its size, and pass the response to `on_frame`.
    Send(Vec<u8>),
    /// Run the job off the loop, and call `on_job`.
    Work(ClientJob),
    Done,
}

/// Runs PBKDF2, or waits some seconds for an access token or a ticket.
pub struct ClientJob(Box<dyn FnOnce() -> Result<NextMessage, SaslError> + Send>);

pub struct ClientJobResult(Result<NextMessage, SaslError>);

impl ClientJob {
    pub fn run(self) -> ClientJobResult {
        ClientJobResult(self.0())
    }
}

struct NextMessage {
    bytes: Vec<u8>,
    awaited: Awaited,
}

/// Which message of the server comes next.
enum Awaited {
    /// An empty one. OAUTHBEARER sends its error instead.
    Success,
    /// The failure that follows that error.
    Failure,
    Challenge(ClientStart, Arc<Account>),
    Signature(AwaitedSignature),
    /// The security layers of GSSAPI.
    Offer(SavedContext),
}

enum Phase {
    New,
    AwaitsHandshake,
    AwaitsJob,
    AwaitsMessage(Awaited),
    LoggedIn { renews_at: Option<Monotonic> },
    Failed,
}

/// After an error, the caller closes the connection.
pub struct ClientLogin {
    client: SaslClient,
    host: String,
    phase: Phase,
    is_reauthentication: bool,
}

impl ClientLogin {
    pub fn new(client: SaslClient) -> ClientLogin {
        ClientLogin { client, host: String::new(), phase: Phase::New, is_reauthentication: false }
    }

    /// Names the server's host as it is advertised. Kerberos needs that, because a ticket is for one host.
    pub fn at_host(self, host: &str) -> ClientLogin {
        ClientLogin { host: host.to_owned(), ..self }
    }

    /// Whether its jobs call the library of Kerberos.
    pub fn uses_kerberos(&self) -> bool {
        matches!(self.client.0, Method::Kerberos(_))
    }

    /// The caller asks before each request. If a login is due, returns its first frame. Requests then wait for `Done`.
    pub fn begin_if_due(&mut self, now: Monotonic) -> Option<Vec<u8>> {
        match self.phase {
            Phase::New => {}
            Phase::LoggedIn { renews_at: Some(at) } if at <= now => self.is_reauthentication = true,
            _ => return None,
        }
        self.phase = Phase::AwaitsHandshake;
        Some(request(&SaslHandshakeRequest { mechanism: self.client.mechanism().name().into() }))
    }

    pub fn is_complete(&self) -> bool {
        matches!(self.phase, Phase::LoggedIn { .. })
    }

    /// Whether a response is for `on_frame`. Responses to earlier requests may arrive during a re-authentication.
    pub fn awaits(&self, frame: &[u8]) -> bool {
        !self.is_complete() && (!self.is_reauthentication || frame.starts_with(&CORRELATION_ID.to_be_bytes()))
    }

    /// Takes a response without its size.
    pub fn on_frame(&mut self, now: Monotonic, frame: &[u8]) -> Result<ClientStep, SaslError> {
        match std::mem::replace(&mut self.phase, Phase::Failed) {
            Phase::AwaitsHandshake => self.on_handshake(&response(frame)?),
            Phase::AwaitsMessage(awaited) => self.on_message(now, awaited, &response(frame)?),
            _ => Err(malformed()),
        }
    }

    /// The same for a caller that may block. Returns the next frame to send, or `None` when the login is done.
    pub fn on_frame_blocking(&mut self, now: Monotonic, frame: &[u8]) -> Result<Option<Vec<u8>>, SaslError> {
        match self.on_frame(now, frame)? {
            ClientStep::Send(frame) => Ok(Some(frame)),
            ClientStep::Work(job) => self.on_job(job.run()).map(Some),
            ClientStep::Done => Ok(None),
        }
    }

    /// Returns the next frame to send.
    pub fn on_job(&mut self, result: ClientJobResult) -> Result<Vec<u8>, SaslError> {
        match std::mem::replace(&mut self.phase, Phase::Failed) {
            Phase::AwaitsJob => Ok(self.send(result.0?)),
            _ => Err(malformed()),
        }
    }

    fn on_handshake(&mut self, response: &SaslHandshakeResponse) -> Result<ClientStep, SaslError> {
        if response.error_code == ErrorCode::UnsupportedSaslMechanism.code() {
            let offered: Vec<&str> = response.mechanisms.iter().map(|name| name.as_str()).collect();
            return Err(SaslError::new(format!(
                "the server does not offer {}; add it to sasl.enabled.mechanisms there, or use one of: {}",
                self.client.mechanism().name(),
                printable(&offered.join(", "))
            )));
        }
        if response.error_code != ErrorCode::None.code() {
            return Err(SaslError::new(format!(
                "the server answers SaslHandshake with {}; check that its listener uses SASL",
                ErrorCode::name_of(response.error_code)
            )));
        }
        let message = match self.client.0.clone() {
            Method::Plain(account) => NextMessage {
                bytes: plain::client_message(&account.user, account.password.expose()),
                awaited: Awaited::Success,
            },
            Method::Scram(mechanism, account) => {
                let start = ClientStart::new(mechanism, &account.user, account.is_token, random_text());
                NextMessage { bytes: start.message().into(), awaited: Awaited::Challenge(start, account) }
            }
            Method::OAuth(tokens) => {
                let bearer = |bytes| NextMessage { bytes, awaited: Awaited::Success };
                let Some(bytes) = tokens.ready_message() else {
                    return Ok(self.work(move || tokens.message().map(bearer)));
                };
                bearer(bytes)
            }
            Method::Kerberos(initiator) => {
                let host = self.host.clone();
                return Ok(self.work(move || {
                    let (context, bytes) = initiator.show_ticket(&host)?;
                    Ok(NextMessage { bytes, awaited: Awaited::Offer(context) })
                }));
            }
        };
        Ok(ClientStep::Send(self.send(message)))
    }

    fn on_message(
        &mut self,
        now: Monotonic,
        awaited: Awaited,
        response: &SaslAuthenticateResponse,
    ) -> Result<ClientStep, SaslError> {
        if response.error_code != ErrorCode::None.code() {
            if let Method::Kerberos(initiator) = &self.client.0 {
                initiator.on_refused();
            }
            return Err(SaslError::new(format!(
                "the server refuses the login with {} ({}); check the credentials, and look at the server's log",
                ErrorCode::name_of(response.error_code),
                printable(response.error_message.as_deref().unwrap_or_default())
            )));
        }
        let message = || str::from_utf8(&response.auth_bytes).map_err(|_| malformed());
        match awaited {
            Awaited::Success if message()?.is_empty() => {}
            Awaited::Success => {
                return Ok(ClientStep::Send(self.send(NextMessage { bytes: vec![1], awaited: Awaited::Failure })));
            }
            Awaited::Failure => return Err(malformed()),
            Awaited::Challenge(start, account) => {
                return Ok(self.on_challenge(start.on_challenge(message()?)?, account));
            }
            Awaited::Signature(signature) => signature.verify(message()?)?,
            Awaited::Offer(context) => {
                let offer = response.auth_bytes.to_vec();
                let choice = |bytes| NextMessage { bytes, awaited: Awaited::Success };
                return Ok(self.work(move || choose_layer(context, &offer).map(choice)));
            }
        }
        let mut renews_after = from_millis(response.session_lifetime_ms) * RENEWAL_PERCENT / 100;
        if self.is_reauthentication {
            renews_after = renews_after.max(REAUTHENTICATION_INTERVAL_MIN);
        }
        self.phase = Phase::LoggedIn { renews_at: (response.session_lifetime_ms > 0).then(|| now + renews_after) };
        Ok(ClientStep::Done)
    }

    fn on_challenge(&mut self, challenge: Challenge, account: Arc<Account>) -> ClientStep {
        if let Some(salted) = account.known_salted_password(&challenge.salting) {
            return ClientStep::Send(self.send(proof(challenge, salted)));
        }
        self.work(move || {
            let salted = account.salt_password(&challenge.salting);
            Ok(proof(challenge, &salted))
        })
    }

    fn send(&mut self, message: NextMessage) -> Vec<u8> {
        self.phase = Phase::AwaitsMessage(message.awaited);
        request(&SaslAuthenticateRequest { auth_bytes: message.bytes.into(), ..Default::default() })
    }

    fn work(&mut self, job: impl FnOnce() -> Result<NextMessage, SaslError> + Send + 'static) -> ClientStep {
        self.phase = Phase::AwaitsJob;
        ClientStep::Work(ClientJob(Box::new(job)))
    }
}

fn proof(challenge: Challenge, salted_password: &[u8]) -> NextMessage {
    let (signature, message) = challenge.prove(salted_password);
    NextMessage { bytes: message.into(), awaited: Awaited::Signature(signature) }
}

fn request(body: &impl Request) -> Vec<u8> {
    let mut out = BytesMut::new();
    wire::encode_request(&mut out, VERSION, CORRELATION_ID, Some(CLIENT_ID), body).expect("the version has all fields");
    out.into()
}

fn response<R: Response>(frame: &[u8]) -> Result<R, SaslError> {
    let mut decoder = Decoder::new(frame);
    let correlation_id = wire::read_response_header(&mut decoder, R::API, VERSION);
    if frame.len() > crate::LOGIN_FRAME_BYTES_MAX || correlation_id != Ok(CORRELATION_ID) {
        return Err(malformed());
    }
    R::decode(&mut decoder, VERSION).map_err(|_| malformed())
}

fn malformed() -> SaslError {
    SaslError::new("the server's response does not fit the login; check that both sides use the same security protocol")
}
