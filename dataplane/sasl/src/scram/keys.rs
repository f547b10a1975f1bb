//! The keys of SCRAM (RFC 5802, section 3), and the passwords of delegation tokens.

use aws_lc_rs::{digest, hmac, pbkdf2};
use base::Secret;
use link::ScramCredential;
use std::num::NonZeroU32;

/// The hash function of a SCRAM login.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ScramMechanism {
    Sha256,
    Sha512,
}

impl ScramMechanism {
    pub const ALL: [ScramMechanism; 2] = [ScramMechanism::Sha256, ScramMechanism::Sha512];
    /// Kafka's limits, for both mechanisms.
    pub const ITERATIONS_MIN: i32 = 4096;
    pub const ITERATIONS_MAX: i32 = 16384;

    pub fn name(self) -> &'static str {
        match self {
            ScramMechanism::Sha256 => "SCRAM-SHA-256",
            ScramMechanism::Sha512 => "SCRAM-SHA-512",
        }
    }

    /// The number in Kafka's requests and records.
    pub fn code(self) -> i8 {
        match self {
            ScramMechanism::Sha256 => 1,
            ScramMechanism::Sha512 => 2,
        }
    }

    pub fn from_name(name: &str) -> Option<ScramMechanism> {
        Self::ALL.into_iter().find(|mechanism| mechanism.name() == name)
    }

    pub fn from_code(code: i8) -> Option<ScramMechanism> {
        Self::ALL.into_iter().find(|mechanism| mechanism.code() == code)
    }

    fn hmac_algorithm(self) -> hmac::Algorithm {
        match self {
            ScramMechanism::Sha256 => hmac::HMAC_SHA256,
            ScramMechanism::Sha512 => hmac::HMAC_SHA512,
        }
    }

    pub(crate) fn hmac(self, key: &[u8], message: &[u8]) -> Vec<u8> {
        hmac::sign(&hmac::Key::new(self.hmac_algorithm(), key), message).as_ref().to_vec()
    }

    pub(crate) fn hash(self, message: &[u8]) -> Vec<u8> {
        digest::digest(self.hmac_algorithm().digest_algorithm(), message).as_ref().to_vec()
    }

    pub(crate) fn client_key(self, salted_password: &[u8]) -> Vec<u8> {
        self.hmac(salted_password, b"Client Key")
    }

    pub(crate) fn server_key(self, salted_password: &[u8]) -> Vec<u8> {
        self.hmac(salted_password, b"Server Key")
    }
}

/// Runs PBKDF2, which takes milliseconds. Like Kafka, it takes the password as UTF-8 without SASLprep, and runs at
/// least one iteration.
pub fn salted_password(mechanism: ScramMechanism, password: &str, salt: &[u8], iterations: i32) -> Vec<u8> {
    let algorithm = match mechanism {
        ScramMechanism::Sha256 => pbkdf2::PBKDF2_HMAC_SHA256,
        ScramMechanism::Sha512 => pbkdf2::PBKDF2_HMAC_SHA512,
    };
    let iterations = u32::try_from(iterations).ok().and_then(NonZeroU32::new).unwrap_or(NonZeroU32::MIN);
    let mut salted = vec![0; mechanism.hmac_algorithm().digest_algorithm().output_len()];
    pbkdf2::derive(algorithm, iterations, salt, password.as_bytes(), &mut salted);
    salted
}

/// What a server stores of a salted password.
pub fn scram_credential(
    mechanism: ScramMechanism,
    salted_password: &[u8],
    salt: &[u8],
    iterations: i32,
) -> ScramCredential {
    ScramCredential {
        salt: salt.to_vec(),
        stored_key: Secret::new(mechanism.hash(&mechanism.client_key(salted_password))),
        server_key: Secret::new(mechanism.server_key(salted_password)),
        iterations,
    }
}

/// The HMAC of a delegation token under `delegation.token.secret.key`. In Base64, it is the token's password.
pub fn token_hmac(secret: &str, token_id: &str) -> Vec<u8> {
    ScramMechanism::Sha512.hmac(secret.as_bytes(), token_id.as_bytes())
}
