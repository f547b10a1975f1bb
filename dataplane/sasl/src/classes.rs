//! Settings that name Java classes. Pollux does what Kafka's own classes do. It refuses any other class, because
//! ignoring one would change who gets in.

use crate::{Mechanism, SaslError};
use settings::SecurityProperties;

/// The names in this file are relative to this package.
const PACKAGE: &str = "org.apache.kafka.common.security.";

const LOGINS: &[&str] =
    &["authenticator.DefaultLogin", "oauthbearer.internals.OAuthBearerRefreshingLogin", "kerberos.KerberosLogin"];
const DEFAULT_LOGIN_HANDLER: &str = "authenticator.AbstractLogin$DefaultLoginCallbackHandler";
const OAUTH_LOGIN_HANDLER: &str = "oauthbearer.OAuthBearerLoginCallbackHandler";
const UNSECURED_LOGIN_HANDLER: &str = "oauthbearer.internals.unsecured.OAuthBearerUnsecuredLoginCallbackHandler";

/// Whether Kafka itself has this class for logins. Pollux stands in for most of those, and for no other.
pub fn is_class_of_kafka(class: &str) -> bool {
    class.starts_with(PACKAGE) && !class.contains(".unsecured.OAuthBearerUnsecuredValidator")
}

/// Which of the `known` classes a setting names. The first one is the default.
pub(crate) fn known_class(
    properties: &SecurityProperties,
    setting: &str,
    known: &[&'static str],
) -> Result<&'static str, SaslError> {
    let Some(class) = properties.text(setting) else { return Ok(known[0]) };
    known.iter().copied().find(|name| class.strip_prefix(PACKAGE) == Some(name)).ok_or_else(|| {
        let why = if class.contains(".unsecured.") { "refuses unsigned tokens" } else { "cannot use this class here" };
        SaslError::new(format!("{setting} is {class}, and Pollux {why}; set it to {PACKAGE}{}", known[0]))
    })
}

pub(crate) fn check_server(properties: &SecurityProperties, mechanism: Mechanism) -> Result<(), SaslError> {
    let handler = match mechanism {
        Mechanism::Plain => "plain.internals.PlainServerCallbackHandler",
        Mechanism::Scram(_) => "scram.internals.ScramServerCallbackHandler",
        Mechanism::OAuthBearer => "oauthbearer.OAuthBearerValidatorCallbackHandler",
        Mechanism::Gssapi => "authenticator.SaslServerCallbackHandler",
    };
    known_class(properties, "sasl.server.callback.handler.class", &[handler])?;
    known_class(properties, "sasl.login.class", LOGINS)?;
    if mechanism != Mechanism::OAuthBearer {
        return known_class(properties, "sasl.login.callback.handler.class", &[DEFAULT_LOGIN_HANDLER]).map(drop);
    }
    // A listener of Kafka gets a token for itself even if it never sends one. That token may be unsigned.
    known_class(properties, "sasl.login.callback.handler.class", &[OAUTH_LOGIN_HANDLER, UNSECURED_LOGIN_HANDLER])?;
    let validators = ["oauthbearer.DefaultJwtValidator", "oauthbearer.BrokerJwtValidator"];
    known_class(properties, "sasl.oauthbearer.jwt.validator.class", &validators).map(drop)
}

pub(crate) fn check_client(properties: &SecurityProperties, mechanism: Mechanism) -> Result<(), SaslError> {
    let handlers = [
        "authenticator.SaslClientCallbackHandler",
        "oauthbearer.internals.OAuthBearerSaslClientCallbackHandler",
        "kerberos.KerberosClientCallbackHandler",
    ];
    known_class(properties, "sasl.client.callback.handler.class", &handlers)?;
    known_class(properties, "sasl.login.class", LOGINS)?;
    let handler = if mechanism == Mechanism::OAuthBearer { OAUTH_LOGIN_HANDLER } else { DEFAULT_LOGIN_HANDLER };
    known_class(properties, "sasl.login.callback.handler.class", &[handler]).map(drop)
}
