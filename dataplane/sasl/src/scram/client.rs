//! The client's three steps of SCRAM.

use super::{EMPTY_BINDING, escape_name, xor};
use crate::secrets::secrets_are_equal;
use crate::{SaslError, ScramMechanism};
use base64::prelude::{BASE64_STANDARD, Engine};

pub(crate) struct ClientStart {
    mechanism: ScramMechanism,
    nonce: String,
    /// The first message after its header.
    bare: String,
}

/// The parameters of PBKDF2.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Salting {
    pub mechanism: ScramMechanism,
    pub salt: Vec<u8>,
    pub iterations: i32,
}

/// The server's first message.
pub(crate) struct Challenge {
    pub salting: Salting,
    /// The final message without its proof.
    unproved: String,
    /// What both sides sign.
    signed: String,
}

/// What a server sends that knows the credential.
pub(crate) struct AwaitedSignature(String);

impl ClientStart {
    pub fn new(mechanism: ScramMechanism, user: &str, is_token: bool, nonce: String) -> ClientStart {
        let extension = if is_token { ",tokenauth=true" } else { "" };
        ClientStart { mechanism, bare: format!("n={},r={nonce}{extension}", escape_name(user)), nonce }
    }

    pub fn message(&self) -> String {
        format!("n,,{}", self.bare)
    }

    pub fn on_challenge(self, message: &str) -> Result<Challenge, SaslError> {
        let invalid = || SaslError::new("the server's SCRAM challenge is invalid; check that a Kafka broker is there");
        let challenge = self.parse(message).ok_or_else(invalid)?;
        let iterations = challenge.salting.iterations;
        let allowed = ScramMechanism::ITERATIONS_MIN..=ScramMechanism::ITERATIONS_MAX;
        if !allowed.contains(&iterations) {
            return Err(SaslError::new(format!(
                "the server asks for {iterations} SCRAM iterations; set the password again with {} to {}",
                allowed.start(),
                allowed.end()
            )));
        }
        Ok(challenge)
    }

    fn parse(self, message: &str) -> Option<Challenge> {
        let mut attributes = message.split(',');
        let mut next = |name| attributes.next()?.strip_prefix(name);
        let nonce = next("r=").filter(|nonce| nonce.starts_with(&self.nonce))?;
        let salt = BASE64_STANDARD.decode(next("s=")?).ok()?;
        let salting = Salting { mechanism: self.mechanism, salt, iterations: next("i=")?.parse().ok()? };
        let unproved = format!("c={EMPTY_BINDING},r={nonce}");
        Some(Challenge { salting, signed: format!("{},{message},{unproved}", self.bare), unproved })
    }
}

impl Challenge {
    /// Returns the next state, and the final message.
    pub fn prove(self, salted_password: &[u8]) -> (AwaitedSignature, String) {
        let mechanism = self.salting.mechanism;
        let key = mechanism.client_key(salted_password);
        let proof = xor(&key, &mechanism.hmac(&mechanism.hash(&key), self.signed.as_bytes()));
        let signature = mechanism.hmac(&mechanism.server_key(salted_password), self.signed.as_bytes());
        let awaited = AwaitedSignature(format!("v={}", BASE64_STANDARD.encode(signature)));
        (awaited, format!("{},p={}", self.unproved, BASE64_STANDARD.encode(proof)))
    }
}

impl AwaitedSignature {
    pub fn verify(&self, message: &str) -> Result<(), SaslError> {
        let signature = message.split(',').next().unwrap_or_default();
        if secrets_are_equal(signature.as_bytes(), self.0.as_bytes()) {
            return Ok(());
        }
        Err(SaslError::new("the server cannot prove that it knows the SCRAM credential; check who listens there"))
    }
}
