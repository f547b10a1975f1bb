//! The SASL settings of a listener.

pub(crate) mod cause;
pub(crate) mod exchange;
pub(crate) mod frames;
pub(crate) mod login;
pub(crate) mod strangers;

use crate::durations::millis;
use crate::jaas::Jaas;
use crate::kerberos::acceptor::Acceptor;
use crate::oauth::validator::Validator;
use crate::plain::PlainUsers;
use crate::scram::tokens::TokenCredentials;
use crate::{Mechanism, SaslError, classes};
use exchange::Verifier;
use settings::SecurityProperties;
use std::sync::Arc;
use std::time::Duration;

/// The time for a login between control planes, and for a step in which a client waits for the data plane.
pub const LOGIN_TIME_MAX: Duration = Duration::from_secs(10);
/// A login that waits for credentials or signing keys looks again this often.
pub const LOGIN_RETRY_PAUSE: Duration = Duration::from_millis(100);
/// The largest frame of a login, apart from one with a bearer token or a ticket.
pub const LOGIN_FRAME_BYTES_MAX: usize = 8 << 10;
/// The largest frame with a bearer token.
const TOKEN_FRAME_BYTES_MAX: usize = 64 << 10;
/// The largest frame with a ticket of Kerberos. One from Active Directory lists the user's groups, in up to 64 KiB.
const TICKET_FRAME_BYTES_MAX: usize = 128 << 10;
/// What a client may send after a last message that gets no reply, until the node has checked that message.
const UNANSWERED_BYTES_MAX: usize = 8 << 20;

/// A clone is cheap, and shares the signing keys.
#[derive(Clone, Debug)]
pub struct SaslServer {
    offers: Arc<[Offer]>,
    failure_delay: Duration,
    receive_bytes_max: usize,
}

/// An enabled mechanism.
#[derive(Debug)]
struct Offer {
    mechanism: Mechanism,
    verifier: Verifier,
    /// `connections.max.reauth.ms`.
    session_max: Option<Duration>,
}

impl SaslServer {
    /// Reads files, but contacts no server.
    pub(crate) fn new(properties: &SecurityProperties) -> Result<SaslServer, SaslError> {
        const ENABLED: &str = "sasl.enabled.mechanisms";
        let offer = |name| Offer::new(&properties.for_mechanism(name), Mechanism::parse(ENABLED, name)?);
        let offers: Arc<[Offer]> = properties.list(ENABLED).into_iter().map(offer).collect::<Result<_, _>>()?;
        if offers.is_empty() {
            return Err(SaslError::new(format!("{ENABLED} is empty; name a mechanism, such as SCRAM-SHA-512")));
        }
        let receive_bytes_max = properties.integer("sasl.server.max.receive.size").and_then(|n| n.try_into().ok());
        Ok(SaslServer {
            offers,
            failure_delay: millis(properties, "connection.failed.authentication.delay.ms").unwrap_or_default(),
            receive_bytes_max: receive_bytes_max.unwrap_or(usize::MAX),
        })
    }

    pub(crate) fn offers_kerberos(&self) -> bool {
        self.offers.iter().any(|offer| offer.mechanism == Mechanism::Gssapi)
    }

    /// Begins to fetch the signing keys of OAUTHBEARER, on a new thread. Otherwise the first login does that.
    pub fn prefetch_keys(&self) {
        for offer in self.offers.iter() {
            if let Verifier::OAuth(validator) = &offer.verifier {
                validator.prefetch_keys();
            }
        }
    }
}

impl Offer {
    fn new(properties: &SecurityProperties, mechanism: Mechanism) -> Result<Offer, SaslError> {
        classes::check_server(properties, mechanism)?;
        let jaas = Jaas::of_node(properties, mechanism)?;
        let verifier = match mechanism {
            Mechanism::Plain => Verifier::Plain(PlainUsers::new(&jaas)?),
            Mechanism::Scram(mechanism) => {
                let secret_key = properties.text("delegation.token.secret.key").filter(|key| !key.is_empty());
                Verifier::Scram { mechanism, tokens: secret_key.map(TokenCredentials::new).map(Arc::new) }
            }
            Mechanism::OAuthBearer => Verifier::OAuth(Arc::new(Validator::new(properties, &jaas)?)),
            Mechanism::Gssapi => Verifier::Kerberos(Arc::new(Acceptor::new(properties, &jaas)?)),
        };
        Ok(Offer { mechanism, verifier, session_max: millis(properties, "connections.max.reauth.ms") })
    }
}
