//! Decides whether a listener accepts a bearer token.

use super::endpoint::Endpoint;
use super::{jwt, text};
use crate::durations::millis;
use crate::jaas::Jaas;
use crate::refreshed::{Backoff, Fetched, Refreshed};
use crate::{KeySet, SaslError};
use base::WallMillis;
use serde_json::Value;
use settings::SecurityProperties;
use std::time::Duration;

const JWKS_URL: &str = "sasl.oauthbearer.jwks.endpoint.url";
/// How often a file with keys is read again. A server is asked as often if the setting is not positive.
const FILE_REFRESH: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    #[error("the token is no signed JWT, or has a critical header")]
    Malformed,
    #[error("the token is not signed; set sasl.login.callback.handler.class and a token endpoint on the client")]
    Unsigned,
    #[error("the token names a key that {JWKS_URL} does not have, or only in a form that is not for signatures")]
    UnknownKey,
    #[error("{JWKS_URL} has no public key for signatures with RSA, P-256, P-384, P-521 or Ed25519; publish one")]
    NoKeys,
    #[error("the keys are being fetched")]
    KeysPending,
    #[error("the token names an algorithm that its key does not allow")]
    WrongAlgorithm,
    #[error("the token's signature is wrong, or its RSA key has fewer than 2048 bits")]
    WrongSignature,
    #[error("the token's claim {0} is missing or invalid")]
    InvalidClaim(String),
    #[error("the token has expired; check the clocks, and sasl.oauthbearer.clock.skew.seconds")]
    Expired,
    #[error("the token is not valid yet; check the clocks, and sasl.oauthbearer.clock.skew.seconds")]
    NotYetValid,
    #[error("the token's audience is not in sasl.oauthbearer.expected.audience")]
    WrongAudience,
    #[error("the token's issuer is not sasl.oauthbearer.expected.issuer")]
    WrongIssuer,
}

#[derive(Debug, PartialEq, Eq)]
pub struct AcceptedClaims {
    pub subject: String,
    pub expires_at: WallMillis,
}

/// What the claims of a token have to say.
#[derive(Debug)]
pub struct ClaimRules {
    /// Empty only if the operator allows any audience.
    audiences: Vec<String>,
    /// `None` only if the operator allows any issuer.
    issuer: Option<String>,
    skew_ms: i64,
    subject_claim: String,
}

impl ClaimRules {
    pub fn new(properties: &SecurityProperties) -> Result<ClaimRules, SaslError> {
        let audiences = properties.list("sasl.oauthbearer.expected.audience");
        let issuer = text(properties, "sasl.oauthbearer.expected.issuer");
        for (claim, is_unset) in [("audience", audiences.is_empty()), ("issuer", issuer.is_none())] {
            let waiver = format!("sasl.oauthbearer.allow.unverified.{claim}");
            if is_unset && !properties.flag(&waiver) {
                return Err(SaslError::new(format!(
                    "OAUTHBEARER needs sasl.oauthbearer.expected.{claim}; set it, or accept any {claim} with \
                     {waiver}=true"
                )));
            }
        }
        Ok(ClaimRules {
            audiences: audiences.into_iter().map(str::to_owned).collect(),
            issuer: issuer.map(str::to_owned),
            skew_ms: properties.integer("sasl.oauthbearer.clock.skew.seconds").unwrap_or(0).saturating_mul(1000),
            subject_claim: text(properties, "sasl.oauthbearer.sub.claim.name").unwrap_or("sub").to_owned(),
        })
    }

    pub fn check(&self, claims: &Value, now: WallMillis) -> Result<AcceptedClaims, TokenError> {
        let invalid = |name: &str| TokenError::InvalidClaim(name.to_owned());
        let time = |name: &str| jwt::time(&claims[name]).ok_or_else(|| invalid(name));
        let expires_at = time("exp")?;
        let not_before = if claims["nbf"].is_null() { WallMillis(0) } else { time("nbf")? };
        if expires_at.0 <= now.0.saturating_sub(self.skew_ms) {
            return Err(TokenError::Expired);
        }
        if now.0.saturating_add(self.skew_ms) < not_before.0 {
            return Err(TokenError::NotYetValid);
        }
        if expires_at < time("iat")?.max(not_before) {
            return Err(invalid("exp"));
        }
        let audiences = claims["aud"].as_array().map_or(std::slice::from_ref(&claims["aud"]), Vec::as_slice);
        let is_expected = |audience: &Value| self.audiences.iter().any(|expected| audience == expected);
        if !self.audiences.is_empty() && !audiences.iter().any(is_expected) {
            return Err(TokenError::WrongAudience);
        }
        if self.issuer.as_ref().is_some_and(|issuer| claims["iss"] != *issuer) {
            return Err(TokenError::WrongIssuer);
        }
        // Kafka trims the name, so ACLs have it without spaces.
        let subject = claims[&self.subject_claim].as_str().map(|name| name.trim_matches(|c| c <= ' '));
        let subject = subject.filter(|name| !name.is_empty()).ok_or_else(|| invalid(&self.subject_claim))?;
        Ok(AcceptedClaims { subject: subject.to_owned(), expires_at })
    }
}

#[derive(Debug)]
pub(crate) struct Validator {
    keys: Refreshed<KeySet>,
    rules: ClaimRules,
}

impl Validator {
    /// A file with keys has to be a key set now. It may be empty, and a server may be down: other logins go on then.
    pub fn new(properties: &SecurityProperties, jaas: &Jaas) -> Result<Validator, SaslError> {
        let endpoint = Endpoint::new(properties, JWKS_URL, jaas)?;
        let rules = ClaimRules::new(properties)?;
        let is_file = endpoint.is_file();
        let refresh = millis(properties, "sasl.oauthbearer.jwks.endpoint.refresh.ms").unwrap_or(FILE_REFRESH);
        let fetch = move || {
            let keys = endpoint.get().and_then(|text| KeySet::parse(&text)).map_err(|error| error.within(JWKS_URL))?;
            Ok(Fetched { value: keys, refresh_after: if is_file { FILE_REFRESH } else { refresh } })
        };
        if is_file && fetch()?.value.is_empty() {
            tracing::warn!("nobody can log in with OAUTHBEARER: {}", TokenError::NoKeys);
        }
        let backoff = Backoff::new(properties, "sasl.oauthbearer.jwks.endpoint");
        Ok(Validator { keys: Refreshed::new(super::subject("the signing keys"), backoff, fetch), rules })
    }

    pub fn prefetch_keys(&self) {
        self.keys.current();
    }

    /// A token with an unknown key has the keys fetched again, because the provider may have a new one.
    pub fn validate(&self, token: &str, now: WallMillis) -> Result<AcceptedClaims, TokenError> {
        let keys = self.keys.current().ok_or(TokenError::KeysPending)?;
        match keys.verify(token) {
            Err(TokenError::UnknownKey) if self.keys.ask_for_newer(&keys) => Err(TokenError::KeysPending),
            Err(TokenError::UnknownKey) if keys.is_empty() => Err(TokenError::NoKeys),
            claims => self.rules.check(&claims?, now),
        }
    }
}
