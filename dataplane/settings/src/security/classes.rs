//! Settings that choose code of Java. Pollux does what Kafka's own choices do, and refuses others, because they may
//! decide differently who gets in. The crate `sasl` checks the classes for logins.

use crate::java;
use crate::security::authorizer::AUTHORIZER_CLASS;

pub(crate) const SELECTOR_CLASS: &str = "replica.selector.class";

/// Each setting, with the values that Pollux stands in for.
pub(crate) const KNOWN_CLASSES: [(&str, &[&str]); 8] = [
    (SELECTOR_CLASS, &["org.apache.kafka.common.replica.RackAwareReplicaSelector"]),
    (AUTHORIZER_CLASS, &["org.apache.kafka.metadata.authorizer.StandardAuthorizer"]),
    ("principal.builder.class", &["org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder"]),
    ("ssl.engine.factory.class", &["org.apache.kafka.common.security.ssl.DefaultSslEngineFactory"]),
    ("ssl.keymanager.algorithm", &["SunX509", "NewSunX509", "PKIX"]),
    ("ssl.provider", &["SunJSSE"]),
    (
        "ssl.secure.random.implementation",
        &["DRBG", "NativePRNG", "NativePRNGBlocking", "NativePRNGNonBlocking", "SHA1PRNG"],
    ),
    ("ssl.trustmanager.algorithm", &["PKIX", "SunPKIX", "SunX509", "X509", "X.509"]),
];

pub(crate) fn ensure_known_class(setting: &str, value: &str) -> Result<(), String> {
    let value = java::trim(value);
    match KNOWN_CLASSES.iter().find(|(name, _)| *name == setting) {
        Some((_, known)) if !value.is_empty() && !known.iter().any(|one| one.eq_ignore_ascii_case(value)) => {
            Err(format!("{setting} is refused: Pollux cannot load {value}; it supports {}", known.join(", ")))
        }
        _ => Ok(()),
    }
}
