//! The messages of one mechanism on the server, without the frames around them.

use super::cause::Cause;
use crate::error::printable;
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
pub struct ServerJob(Box<dyn FnOnce() -> Progress + Send>);

pub struct ServerJobResult(pub(super) Progress);

impl ServerJob {
    pub fn run(self) -> ServerJobResult {
        ServerJobResult(self.0())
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
}

pub(super) enum Progress {
    Challenge(Awaited, String),
    LookUp(Box<ClientFirst>),
    Work(ServerJob),
    WorkLater(ServerJob),
    Success(Identity, String),
    Failure(Cause),
}

pub(super) fn on_message(verifier: &Verifier, awaited: Awaited, message: &[u8], now: WallMillis) -> Progress {
    let Ok(message) = str::from_utf8(message) else {
        return Progress::Failure(Cause::hidden("the SASL message is not UTF-8"));
    };
    let progress = match (awaited, verifier) {
        (Awaited::First, Verifier::Plain(users)) => {
            users.check(message).map(|principal| Progress::Success(Identity { principal, expires_at: None }, "".into()))
        }
        (Awaited::First, Verifier::Scram { mechanism, .. }) => ClientFirst::parse(*mechanism, message)
            .map(|first| Progress::LookUp(Box::new(first)))
            .ok_or_else(|| Cause::hidden("the first SCRAM message is malformed, or asks for channel binding")),
        (Awaited::First, Verifier::OAuth(validator)) => {
            Ok(Progress::Work(bearer_job(Arc::clone(validator), message.to_owned(), now)))
        }
        (Awaited::Proof(proof, identity), _) => match proof.verify(message) {
            Ok(signature) => Ok(Progress::Success(identity, signature)),
            Err(reason) => Err(Cause::hidden(reason).of_user(proof.user())),
        },
        (Awaited::Confirmation(cause), _) => Err(cause),
    };
    progress.unwrap_or_else(Progress::Failure)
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
            Progress::Work(ServerJob(Box::new(move || {
                let credential = tokens.derive(&first.user, first.mechanism);
                challenge(first, credential, identity)
            })))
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
    Progress::Challenge(Awaited::Proof(Box::new(proof), identity), message)
}

fn bearer_job(validator: Arc<Validator>, message: String, now: WallMillis) -> ServerJob {
    ServerJob(Box::new(move || {
        let Some(BearerMessage { authorization_id, token }) = BearerMessage::parse(&message) else {
            return Progress::Failure(Cause::hidden("the OAUTHBEARER message is malformed"));
        };
        match validator.validate(token, now) {
            Ok(claims) if authorization_id.is_empty() || authorization_id == claims.subject => {
                let principal = Principal::user(&claims.subject);
                Progress::Success(Identity { principal, expires_at: Some(claims.expires_at) }, String::new())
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
                Progress::Challenge(Awaited::Confirmation(cause), INVALID_TOKEN.to_owned())
            }
        }
    }))
}
