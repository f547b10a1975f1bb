//! The login of one connection on the server, and its re-authentications (KIP-368).

use super::cause::Cause;
use super::exchange::{self, Awaited, Identity, Progress};
use super::frames::{self, Header, Wrapping};
use super::{
    LOGIN_FRAME_BYTES_MAX, Offer, SaslServer, TICKET_FRAME_BYTES_MAX, TOKEN_FRAME_BYTES_MAX, UNANSWERED_BYTES_MAX,
};
use crate::durations::from_millis;
use crate::error::printable;
use crate::scram::server::ClientFirst;
use crate::{Credential, CredentialQuery, Mechanism, ServerJob, ServerJobResult, misplaced_request_reply};
use base::{Monotonic, Now, Principal};
use std::fmt;
use std::time::Duration;
use wire::messages::SaslHandshakeResponse;
use wire::{ApiKey, ErrorCode};

/// ApiVersions requests before the handshake. A client needs more than one if it begins with too new a version.
const API_VERSIONS_MAX: u8 = 4;
/// As in Kafka, a connection re-authenticates at most this often.
pub(crate) const REAUTHENTICATION_INTERVAL_MIN: Duration = Duration::from_secs(1);
const CHECK_PROTOCOL: &str = "check the client's security.protocol";

/// What the caller has to do next. Replies are frames with their size.
#[derive(Debug)]
pub enum ServerStep {
    /// The client has logged in. Serve its request.
    Serve,
    /// The client has not logged in, and the frame is an ApiVersions request. Answer it.
    AnswerApiVersions,
    Reply(Vec<u8>),
    /// Call `on_credential`, as soon as the metadata is known.
    LookUp(CredentialQuery),
    /// Run the job off the loop, and call `on_job`.
    Work(ServerJob),
    /// The same after `LOGIN_RETRY_PAUSE`.
    WorkLater(ServerJob),
    Accept(Acceptance),
    /// Wait for the delay, send the reply, and close the connection.
    Refuse(Refusal),
    /// The session is over, and the client does not re-authenticate. Close the connection.
    Expired,
}

#[derive(Debug)]
pub struct Acceptance {
    /// Empty if the client expects none.
    pub reply: Vec<u8>,
    pub principal: Principal,
    pub mechanism: Mechanism,
    pub is_reauthentication: bool,
}

#[derive(Debug)]
pub struct Refusal {
    pub reply: Option<Vec<u8>>,
    /// `connection.failed.authentication.delay.ms`.
    pub delay: Duration,
    pub mechanism: Option<Mechanism>,
    /// Who the client has claimed to be.
    pub user: Option<String>,
    /// For the operator. It may say more than the reply.
    pub reason: String,
}

enum Phase {
    AwaitsHandshake {
        api_versions: u8,
    },
    AwaitsMessage {
        is_bare: bool,
        awaited: Awaited,
    },
    AwaitsCredential(Wrapping, Box<ClientFirst>),
    AwaitsJob(Wrapping),
    /// A re-authentication has named another mechanism. As in Kafka, it fails at its next frame.
    WrongMechanism,
    LoggedIn {
        expires_at: Option<Monotonic>,
    },
    /// Each step begins by setting this phase. So a step that sets no other one lets nobody in.
    Failed,
}

pub struct ServerLogin {
    server: SaslServer,
    phase: Phase,
    /// The index of the mechanism that the first handshake has chosen.
    offer: Option<usize>,
    /// Of the last successful login.
    principal: Option<Principal>,
    may_reauthenticate_at: Monotonic,
    /// The newest message is the last one of GSSAPI.
    is_at_last_step: bool,
}

impl fmt::Debug for ServerLogin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServerLogin").field("principal", &self.principal).finish_non_exhaustive()
    }
}

impl ServerLogin {
    pub fn new(server: SaslServer) -> ServerLogin {
        let phase = Phase::AwaitsHandshake { api_versions: 0 };
        ServerLogin {
            server,
            phase,
            offer: None,
            principal: None,
            may_reauthenticate_at: Monotonic::ZERO,
            is_at_last_step: false,
        }
    }

    /// Whether the client's requests may be served. Then `on_frame` needs only the SASL requests among them.
    #[inline]
    pub fn is_valid(&self, now: Monotonic) -> bool {
        matches!(self.phase, Phase::LoggedIn { expires_at } if expires_at.is_none_or(|at| now < at))
    }

    /// Whether the last login has succeeded, and no other one has begun. The session may have expired since.
    #[inline]
    pub fn is_complete(&self) -> bool {
        matches!(self.phase, Phase::LoggedIn { .. })
    }

    /// Whether a SaslHandshake would begin a re-authentication. Only a session with an end can be renewed, also after
    /// that end.
    pub fn may_reauthenticate(&self, now: Monotonic) -> bool {
        matches!(self.phase, Phase::LoggedIn { expires_at: Some(_) }) && self.may_reauthenticate_at <= now
    }

    /// The limit of the next frame, while the login is not valid.
    pub fn frame_bytes_max(&self) -> usize {
        let is_first = matches!(self.phase, Phase::AwaitsMessage { awaited: Awaited::First, .. });
        self.server.receive_bytes_max.min(match self.mechanism().filter(|_| is_first) {
            Some(Mechanism::OAuthBearer) => TOKEN_FRAME_BYTES_MAX,
            Some(Mechanism::Gssapi) => TICKET_FRAME_BYTES_MAX,
            _ => LOGIN_FRAME_BYTES_MAX,
        })
    }

    /// How much the client may send while the node works on its last frame. After SaslHandshake version 0, the last
    /// message of GSSAPI gets no reply, so requests follow it at once.
    pub fn bytes_ahead_max(&self) -> usize {
        let is_unanswered = matches!(self.phase, Phase::AwaitsJob(Wrapping::Bare)) && self.is_at_last_step;
        if is_unanswered { UNANSWERED_BYTES_MAX } else { LOGIN_FRAME_BYTES_MAX }
    }

    /// The client has announced a frame beyond that limit.
    pub fn on_invalid_size(&mut self, size: i32) -> ServerStep {
        let max = self.frame_bytes_max();
        let cure = if self.is_under_way() {
            "use smaller credentials, or check sasl.server.max.receive.size"
        } else {
            CHECK_PROTOCOL
        };
        if let Phase::LoggedIn { .. } = self.take_phase() {
            return ServerStep::Expired;
        }
        self.refuse(None, format!("a request has {size} bytes, and a login allows {max}; {cure}"))
    }

    /// Ends a login that is not complete, for example because it takes too long. If the client's token was refused
    /// already, that is the reason.
    pub fn abandon(&mut self, reason: &str) -> Refusal {
        match self.take_phase() {
            Phase::AwaitsMessage { awaited: Awaited::Confirmation(cause), .. } => self.refusal(None, cause),
            _ => self.refusal(None, Cause::hidden(reason)),
        }
    }

    /// Whether the client has chosen a mechanism, and has got no verdict yet.
    pub fn is_under_way(&self) -> bool {
        !matches!(self.phase, Phase::AwaitsHandshake { .. } | Phase::LoggedIn { .. } | Phase::Failed)
    }

    /// Takes a frame without its size.
    pub fn on_frame(&mut self, now: Now, frame: &[u8]) -> ServerStep {
        let may_reauthenticate = self.may_reauthenticate(now.monotonic);
        match (self.take_phase(), Header::read(frame)) {
            (_, Some(header)) if may_reauthenticate && header.api == ApiKey::SaslHandshake => {
                self.may_reauthenticate_at = now.monotonic + REAUTHENTICATION_INTERVAL_MIN;
                self.on_handshake(header, frame)
            }
            (Phase::LoggedIn { expires_at }, _) => self.on_request(now.monotonic, expires_at, frame),
            (Phase::AwaitsMessage { is_bare: true, awaited }, _) => {
                self.on_message(now, Wrapping::Bare, awaited, frame)
            }
            (_, None) => self.refuse(None, format!("the client does not speak Kafka's protocol; {CHECK_PROTOCOL}")),
            (Phase::AwaitsHandshake { api_versions }, Some(header)) => match header.api {
                ApiKey::ApiVersions if api_versions < API_VERSIONS_MAX => {
                    self.phase = Phase::AwaitsHandshake { api_versions: api_versions + 1 };
                    ServerStep::AnswerApiVersions
                }
                ApiKey::SaslHandshake => self.on_handshake(header, frame),
                api => self.refuse(None, format!("the client sent {api} instead of SaslHandshake; {CHECK_PROTOCOL}")),
            },
            (Phase::AwaitsMessage { awaited, .. }, Some(header)) if header.api == ApiKey::SaslAuthenticate => {
                match frames::sasl_message(frame) {
                    Some(message) => self.on_message(now, Wrapping::Request(header), awaited, &message),
                    None => self.refuse(None, "the SaslAuthenticate request is malformed"),
                }
            }
            (Phase::AwaitsMessage { .. }, Some(header)) => {
                self.refuse(header.illegal_state(), format!("the client sent {} during its login", header.api))
            }
            (Phase::WrongMechanism, _) => self.refuse(None, "a re-authentication cannot change the mechanism"),
            (Phase::AwaitsCredential(..) | Phase::AwaitsJob(_) | Phase::Failed, _) => self.out_of_order(),
        }
    }

    /// `found` is `None` if the metadata has no such user or token.
    pub fn on_credential(&mut self, now: Now, found: Option<Credential>) -> ServerStep {
        let Phase::AwaitsCredential(wrapping, first) = self.take_phase() else { return self.out_of_order() };
        let progress = exchange::on_credential(&self.offer().verifier, *first, found, now.wall);
        self.proceed(now, wrapping, progress)
    }

    pub fn on_job(&mut self, now: Now, result: ServerJobResult) -> ServerStep {
        let Phase::AwaitsJob(wrapping) = self.take_phase() else { return self.out_of_order() };
        self.proceed(now, wrapping, result.0)
    }

    fn take_phase(&mut self) -> Phase {
        std::mem::replace(&mut self.phase, Phase::Failed)
    }

    fn offer(&self) -> &Offer {
        &self.server.offers[self.offer.expect("the handshake has chosen a mechanism")]
    }

    fn mechanism(&self) -> Option<Mechanism> {
        self.offer.map(|_| self.offer().mechanism)
    }

    /// A frame after a successful login.
    fn on_request(&mut self, now: Monotonic, expires_at: Option<Monotonic>, frame: &[u8]) -> ServerStep {
        if expires_at.is_some_and(|at| at <= now) {
            return ServerStep::Expired;
        }
        self.phase = Phase::LoggedIn { expires_at };
        misplaced_request_reply(frame).map_or(ServerStep::Serve, ServerStep::Reply)
    }

    fn on_handshake(&mut self, header: Header, frame: &[u8]) -> ServerStep {
        let Some(wanted) = frames::wanted_mechanism(frame) else {
            return self.refuse(None, "the SaslHandshake request is malformed");
        };
        let names = || self.server.offers.iter().map(|offer| offer.mechanism.name());
        let mut response =
            SaslHandshakeResponse { mechanisms: names().map(Into::into).collect(), ..Default::default() };
        let Some(offer) = names().position(|name| name == wanted.as_str()) else {
            response.error_code = ErrorCode::UnsupportedSaslMechanism.code();
            let reason =
                format!("the client's sasl.mechanism {} is not in sasl.enabled.mechanisms", printable(&wanted));
            return self.refuse(Some(header.reply(&response)), reason);
        };
        self.phase = if *self.offer.get_or_insert(offer) == offer {
            Phase::AwaitsMessage { is_bare: header.version == 0, awaited: Awaited::First }
        } else {
            Phase::WrongMechanism
        };
        ServerStep::Reply(header.reply(&response))
    }

    fn on_message(&mut self, now: Now, wrapping: Wrapping, awaited: Awaited, message: &[u8]) -> ServerStep {
        self.is_at_last_step = matches!(awaited, Awaited::Choice(_));
        let progress = exchange::on_message(&self.offer().verifier, awaited, message, now.wall);
        self.proceed(now, wrapping, progress)
    }

    fn proceed(&mut self, now: Now, wrapping: Wrapping, progress: Progress) -> ServerStep {
        match progress {
            Progress::Challenge(awaited, message) => {
                self.phase = Phase::AwaitsMessage { is_bare: matches!(wrapping, Wrapping::Bare), awaited };
                ServerStep::Reply(wrapping.reply(message, None))
            }
            Progress::LookUp(first) => {
                let query = exchange::query(&first);
                self.phase = Phase::AwaitsCredential(wrapping, first);
                ServerStep::LookUp(query)
            }
            Progress::Work(job) => {
                self.phase = Phase::AwaitsJob(wrapping);
                ServerStep::Work(job)
            }
            Progress::WorkLater(job) => {
                self.phase = Phase::AwaitsJob(wrapping);
                ServerStep::WorkLater(job)
            }
            Progress::Success(identity, message) => self.accept(now, wrapping, identity, message),
            Progress::Failure(cause) => self.deny(wrapping, cause),
        }
    }

    fn accept(&mut self, now: Now, wrapping: Wrapping, identity: Identity, message: Option<String>) -> ServerStep {
        let Identity { principal, expires_at } = identity;
        if let Some(before) = self.principal.as_ref().filter(|before| before.as_str() != principal.as_str()) {
            let [before, after] = [before, &principal].map(|one| format!("{}.{}", one.kind(), printable(one.name())));
            let message = format!("Cannot change principals during re-authentication from {before}: {after}");
            return self.deny(wrapping, Cause::told(message).of_user(principal.name()));
        }
        let credential_left = expires_at.map(|at| from_millis(at.0.saturating_sub(now.wall.0)));
        let session = credential_left.into_iter().chain(self.offer().session_max).min();
        self.phase = Phase::LoggedIn { expires_at: session.map(|session| now.monotonic + session) };
        let reply = match (wrapping, message) {
            (Wrapping::Bare, None) => Vec::new(),
            (_, message) => wrapping.reply(message.unwrap_or_default().into(), session),
        };
        ServerStep::Accept(Acceptance {
            reply,
            is_reauthentication: self.principal.replace(principal.clone()).is_some(),
            principal,
            mechanism: self.offer().mechanism,
        })
    }

    fn deny(&self, wrapping: Wrapping, mut cause: Cause) -> ServerStep {
        let message = cause.message.take().unwrap_or_else(|| {
            let step = if self.principal.is_some() { "re-authentication" } else { "authentication" };
            let mechanism = self.offer().mechanism.name();
            format!("Authentication failed during {step} due to invalid credentials with SASL mechanism {mechanism}")
        });
        ServerStep::Refuse(self.refusal(wrapping.failure(&message), cause))
    }

    fn out_of_order(&self) -> ServerStep {
        self.refuse(None, "the steps of the login are out of order")
    }

    fn refuse(&self, reply: Option<Vec<u8>>, reason: impl Into<String>) -> ServerStep {
        ServerStep::Refuse(self.refusal(reply, Cause::hidden(reason)))
    }

    fn refusal(&self, reply: Option<Vec<u8>>, cause: Cause) -> Refusal {
        debug_assert!(matches!(self.phase, Phase::Failed));
        let user = cause.user.or_else(|| self.principal.as_ref().map(|principal| printable(principal.name())));
        Refusal { reply, delay: self.server.failure_delay, mechanism: self.mechanism(), user, reason: cause.reason }
    }
}
