//! The server's two steps of SCRAM. Neither runs PBKDF2.

use super::{EMPTY_BINDING, split_header, unescape_name, xor};
use crate::ScramMechanism;
use crate::secrets::secrets_are_equal;
use base64::prelude::{BASE64_STANDARD, Engine};
use link::ScramCredential;

/// The client's first message.
pub(crate) struct ClientFirst {
    pub mechanism: ScramMechanism,
    /// The name of a user, or the id of a token.
    pub user: String,
    pub authorization_id: String,
    pub is_token: bool,
    header: String,
    /// The message after its header.
    bare: String,
    nonce: String,
}

impl ClientFirst {
    pub fn parse(mechanism: ScramMechanism, message: &str) -> Option<ClientFirst> {
        let (authorization_id, bare) = split_header(message)?;
        let mut attributes = bare.split(',');
        let user = unescape_name(attributes.next()?.strip_prefix("n=")?)?;
        let nonce = attributes.next()?.strip_prefix("r=")?;
        if nonce.is_empty() || !nonce.bytes().all(|byte| byte.is_ascii_graphic()) {
            return None;
        }
        let mut is_token = false;
        for extension in attributes {
            if let ("tokenauth", value) = extension.split_once('=')? {
                is_token = value.eq_ignore_ascii_case("true");
            }
        }
        let header = message[..message.len() - bare.len()].to_owned();
        Some(ClientFirst {
            mechanism,
            user,
            authorization_id,
            is_token,
            header,
            bare: bare.into(),
            nonce: nonce.into(),
        })
    }

    /// Returns the next state, and the server's first message.
    pub fn challenge(self, credential: ScramCredential, server_nonce: &str) -> (AwaitedProof, String) {
        let awaited = AwaitedProof { first: self, credential, server_nonce: server_nonce.to_owned() };
        let message = awaited.server_first();
        (awaited, message)
    }
}

pub(crate) struct AwaitedProof {
    first: ClientFirst,
    credential: ScramCredential,
    server_nonce: String,
}

impl AwaitedProof {
    pub fn user(&self) -> &str {
        &self.first.user
    }

    fn server_first(&self) -> String {
        let salt = BASE64_STANDARD.encode(&self.credential.salt);
        format!("r={}{},s={salt},i={}", self.first.nonce, self.server_nonce, self.credential.iterations)
    }

    /// Checks the client's final message. Returns the server's.
    pub fn verify(&self, message: &str) -> Result<String, &'static str> {
        const MALFORMED: &str = "the final SCRAM message is malformed";
        let (unproved, proof) = message.rsplit_once(",p=").ok_or(MALFORMED)?;
        let proof = BASE64_STANDARD.decode(proof).map_err(|_| MALFORMED)?;
        let mut attributes = unproved.split(',');
        let mut next = |name| attributes.next().and_then(|text| text.strip_prefix(name)).ok_or(MALFORMED);
        let binding = next("c=")?;
        if binding != EMPTY_BINDING && binding != BASE64_STANDARD.encode(&self.first.header) {
            return Err("the final SCRAM message has another channel binding than the first");
        }
        // Older releases of librdkafka send their own part twice. It is the server's part that prevents a replay.
        let client_part = next("r=")?.strip_suffix(&self.server_nonce);
        if !client_part.is_some_and(|part| part == self.first.nonce || part == self.first.nonce.repeat(2)) {
            return Err("the final SCRAM message has the nonce of another login");
        }
        let mechanism = self.first.mechanism;
        let signed = format!("{},{},{unproved}", self.first.bare, self.server_first());
        let stored_key = self.credential.stored_key.expose();
        let signature = mechanism.hmac(stored_key, signed.as_bytes());
        if proof.len() != signature.len() || !secrets_are_equal(&mechanism.hash(&xor(&proof, &signature)), stored_key) {
            return Err("the password is wrong");
        }
        let signature = mechanism.hmac(self.credential.server_key.expose(), signed.as_bytes());
        Ok(format!("v={}", BASE64_STANDARD.encode(signature)))
    }
}
