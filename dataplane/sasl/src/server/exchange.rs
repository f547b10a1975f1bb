//! The messages of one mechanism on the server, without the frames around them.

use super::cause::Cause;
use crate::error::printable;
use crate::kerberos::acceptor::{Acceptor, ShownTicket, TicketReplies};
use crate::oauth::message::{BearerMessage, INVALID_TOKEN};
use crate::oauth::validator::{TokenError, Validator};
use crate::plain::PlainUsers;
use crate::scram::server::{AwaitedProof, ClientFirst};
use crate::scram::tokens::TokenCredentials;
use crate::{ScramMechanism, random_text};
use base::{Principal, WallMillis};
use link::{ScramCredential, ViewToken};
use std::fmt;
use std::sync::Arc;

/// What a login has to know from the cluster's metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CredentialQuery {
    User { name: String, mechanism: ScramMechanism },
    Token { id: String },
}

#[derive(Clone, Debug)]
pub enum Credential {
    User(ScramCredential),
    Token(ViewToken),
}

/// Work that may take a lock and some milliseconds of CPU time. It never waits for the network.
pub struct ServerJob {
    work: Box<dyn FnOnce() -> Progress + Send>,
    uses_kerberos: bool,
}

pub struct ServerJobResult(pub(super) Progress);

impl ServerJob {
    fn new(work: impl FnOnce() -> Progress + Send + 'static) -> ServerJob {
        ServerJob { work: Box::new(work), uses_kerberos: false }
    }

    /// Such a job reads and writes files, so it needs a thread for which no other work waits.
    pub fn uses_kerberos(&self) -> bool {
        self.uses_kerberos
    }

    pub fn run(self) -> ServerJobResult {
        ServerJobResult((self.work)())
    }
}

impl fmt::Debug for ServerJob {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ServerJob")
    }
}

/// What a listener needs to check the messages of a mechanism.
#[derive(Debug)]
pub(super) enum Verifier {
    Plain(PlainUsers),
    Scram { mechanism: ScramMechanism, tokens: Option<Arc<TokenCredentials>> },
    OAuth(Arc<Validator>),
    Kerberos(Arc<Acceptor>),
}

/// Who the client is once the mechanism has succeeded.
pub(super) struct Identity {
    pub principal: Principal,
    pub expires_at: Option<WallMillis>,
}

/// Which message of the client comes next.
pub(super) enum Awaited {
    First,
    Proof(Box<AwaitedProof>, Identity),
    /// The client of OAUTHBEARER confirms an error before the login fails (RFC 7628, section 3.2.3).
    Confirmation(Cause),
    /// The client of GSSAPI answers the server's proof with an empty message, and then gets this offer.
    Acknowledgement {
        ticket: Box<ShownTicket>,
        offer: Vec<u8>,
    },
    /// Its choice from the offer.
    Choice(Box<ShownTicket>),
}

pub(super) enum Progress {
    Challenge(Awaited, Vec<u8>),
    LookUp(Box<ClientFirst>),
    Work(ServerJob),
    WorkLater(ServerJob),
    /// GSSAPI has no last message of the server.
    Success(Identity, Option<String>),
    Failure(Cause),
}

pub(super) fn on_message(verifier: &Verifier, awaited: Awaited, message: &[u8], now: WallMillis) -> Progress {
    if let Verifier::Kerberos(acceptor) = verifier {
        return on_kerberos_message(Arc::clone(acceptor), awaited, message.to_vec());
    }
    let Ok(message) = str::from_utf8(message) else {
        return Progress::Failure(Cause::hidden("the SASL message is not UTF-8"));
    };
    let progress = match (awaited, verifier) {
        (Awaited::First, Verifier::Plain(users)) => users
            .check(message)
            .map(|principal| Progress::Success(Identity { principal, expires_at: None }, Some(String::new()))),
        (Awaited::First, Verifier::Scram { mechanism, .. }) => ClientFirst::parse(*mechanism, message)
            .map(|first| Progress::LookUp(Box::new(first)))
            .ok_or_else(|| Cause::hidden("the first SCRAM message is malformed, or asks for channel binding")),
        (Awaited::First, Verifier::OAuth(validator)) => {
            Ok(Progress::Work(bearer_job(Arc::clone(validator), message.to_owned(), now)))
        }
        (Awaited::Proof(proof, identity), _) => match proof.verify(message) {
            Ok(signature) => Ok(Progress::Success(identity, Some(signature))),
            Err(reason) => Err(Cause::hidden(reason).of_user(proof.user())),
        },
        (Awaited::Confirmation(cause), _) => Err(cause),
        (Awaited::First, Verifier::Kerberos(_)) | (Awaited::Acknowledgement { .. } | Awaited::Choice(_), _) => {
            unreachable!("the messages of GSSAPI have their own function")
        }
    };
    progress.unwrap_or_else(Progress::Failure)
}

fn on_kerberos_message(acceptor: Arc<Acceptor>, awaited: Awaited, message: Vec<u8>) -> Progress {
    let job = match awaited {
        Awaited::First => ServerJob::new(move || match acceptor.check_ticket(&message) {
            Ok((ticket, TicketReplies { proof: Some(proof), offer })) => {
                Progress::Challenge(Awaited::Acknowledgement { ticket: Box::new(ticket), offer }, proof)
            }
            Ok((ticket, TicketReplies { proof: None, offer })) => {
                Progress::Challenge(Awaited::Choice(Box::new(ticket)), offer)
            }
            Err(cause) => Progress::Failure(cause),
        }),
        Awaited::Acknowledgement { ticket, offer } if message.is_empty() => {
            return Progress::Challenge(Awaited::Choice(ticket), offer);
        }
        Awaited::Choice(ticket) => ServerJob::new(move || match acceptor.check_choice(*ticket, &message) {
            Ok(principal) => Progress::Success(Identity { principal, expires_at: None }, None),
            Err(cause) => Progress::Failure(cause),
        }),
        _ => return Progress::Failure(Cause::hidden("the answer to the server's proof is not empty")),
    };
    Progress::Work(ServerJob { uses_kerberos: true, ..job })
}

pub(super) fn query(first: &ClientFirst) -> CredentialQuery {
    if first.is_token {
        CredentialQuery::Token { id: first.user.clone() }
    } else {
        CredentialQuery::User { name: first.user.clone(), mechanism: first.mechanism }
    }
}

pub(super) fn on_credential(
    verifier: &Verifier,
    first: ClientFirst,
    found: Option<Credential>,
    now: WallMillis,
) -> Progress {
    let deny = |reason: &str| Progress::Failure(Cause::hidden(reason).of_user(&first.user));
    match found {
        Some(Credential::User(credential)) if !first.is_token => {
            if credential.iterations < ScramMechanism::ITERATIONS_MIN {
                return deny("the user's credential has too few iterations; set the password again");
            }
            let identity = Identity { principal: Principal::user(&first.user), expires_at: None };
            challenge(first, credential, identity)
        }
        Some(Credential::Token(token)) if first.is_token => {
            let Verifier::Scram { tokens: Some(tokens), .. } = verifier else {
                return deny("this node takes no delegation tokens; set delegation.token.secret.key");
            };
            if token.expires_at <= now.0 {
                return deny("the delegation token has expired");
            }
            let Some(owner) = Principal::parse(&token.owner) else { return deny("the token's owner is malformed") };
            let principal = Principal::user(owner.name()).with_token_authenticated(true);
            let identity = Identity { principal, expires_at: Some(WallMillis(token.expires_at)) };
            let tokens = Arc::clone(tokens);
            Progress::Work(ServerJob::new(move || {
                let credential = tokens.derive(&first.user, first.mechanism);
                challenge(first, credential, identity)
            }))
        }
        _ if first.is_token => deny("no delegation token has this id"),
        _ => deny("the user has no credential for this mechanism; add one with kafka-configs"),
    }
}

fn challenge(first: ClientFirst, credential: ScramCredential, identity: Identity) -> Progress {
    if let Err(cause) = Cause::check_authorization_id(&first.authorization_id, &first.user) {
        return Progress::Failure(cause);
    }
    let (proof, message) = first.challenge(credential, &random_text());
    Progress::Challenge(Awaited::Proof(Box::new(proof), identity), message.into())
}

fn bearer_job(validator: Arc<Validator>, message: String, now: WallMillis) -> ServerJob {
    ServerJob::new(move || {
        let Some(BearerMessage { authorization_id, token }) = BearerMessage::parse(&message) else {
            return Progress::Failure(Cause::hidden("the OAUTHBEARER message is malformed"));
        };
        match validator.validate(token, now) {
            Ok(claims) if authorization_id.is_empty() || authorization_id == claims.subject => {
                let principal = Principal::user(&claims.subject);
                Progress::Success(Identity { principal, expires_at: Some(claims.expires_at) }, Some(String::new()))
            }
            Ok(claims) => {
                let message = format!(
                    "Authentication failed: Client requested an authorization id ({}) that is different from the \
                     token's principal name ({})",
                    printable(&authorization_id),
                    printable(&claims.subject)
                );
                Progress::Failure(Cause::told(message).of_user(&claims.subject))
            }
            Err(TokenError::KeysPending) => Progress::WorkLater(bearer_job(validator, message, now)),
            Err(error) => {
                let cause = Cause { reason: error.to_string(), ..Cause::told(INVALID_TOKEN) };
                Progress::Challenge(Awaited::Confirmation(cause), INVALID_TOKEN.into())
            }
        }
    })
}
