//! GSSAPI (RFC 4752): logins with Kerberos, through the system's library (dataplane/SECURITY.md#kerberos).

pub(crate) mod acceptor;
mod attempts;
pub(crate) mod initiator;
mod name_rules;
pub(crate) mod options;

use crate::SaslError;
use gssapi_sys::Gssapi;

/// The bit for "no security layer". As in Kafka, only TLS protects what follows the login.
const NO_LAYER: u8 = 1;
/// What the server offers and the client chooses: the layers, and the size of a protected message.
const WITHOUT_LAYER: [u8; 4] = [NO_LAYER, 0, 0, 0];

fn library() -> Result<&'static Gssapi, SaslError> {
    Gssapi::load().map_err(|error| {
        SaslError::new(format!(
            "GSSAPI needs the library of MIT Kerberos, and Pollux {error}; install the package libgssapi-krb5-2 \
             (Debian), krb5-libs (Red Hat) or krb5 (Homebrew)"
        ))
    })
}

/// Whether an offer or a choice has the bit `NO_LAYER`.
fn allows_no_layer(message: &[u8]) -> bool {
    message.len() >= WITHOUT_LAYER.len() && message[0] & NO_LAYER != 0
}
