//! Kafka's 128-bit ids, for example of topics and clusters. Their text has 22 characters of URL-safe Base64.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// A 128-bit id. Kafka's messages use `Uuid::ZERO` for "no id".
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Uuid(pub u128);

const TEXT_LENGTH: usize = 22;

impl Uuid {
    pub const ZERO: Uuid = Uuid(0);
    /// Reserved by Kafka for the topic id of `__cluster_metadata`.
    pub const ONE: Uuid = Uuid(1);

    pub const fn from_bytes(bytes: [u8; 16]) -> Uuid {
        Uuid(u128::from_be_bytes(bytes))
    }

    pub const fn to_bytes(self) -> [u8; 16] {
        self.0.to_be_bytes()
    }

    pub fn is_zero(self) -> bool {
        self.0 == 0
    }

    /// A version-4 UUID that Kafka accepts. It is not reserved, and does not start with a dash, which tools take for an
    /// option.
    pub fn random(random: &mut crate::Random) -> Uuid {
        loop {
            let raw = (u128::from(random.next_u64()) << 64) | u128::from(random.next_u64());
            let id = Uuid((raw & !(0xF << 76) & !(0b11 << 62)) | (4 << 76) | (0b10 << 62));
            if id.0 > 100 && !id.to_string().starts_with('-') {
                return id;
            }
        }
    }
}

impl fmt::Display for Uuid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut text = [0u8; TEXT_LENGTH];
        URL_SAFE_NO_PAD.encode_slice(self.to_bytes(), &mut text).expect("16 bytes make 22 characters");
        f.write_str(std::str::from_utf8(&text).expect("the alphabet is ASCII"))
    }
}

impl fmt::Debug for Uuid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The text is not a 128-bit id in URL-safe Base64.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("an id is 22 characters of URL-safe Base64 (A-Z a-z 0-9 - _)")]
pub struct UuidError;

impl FromStr for Uuid {
    type Err = UuidError;
    fn from_str(text: &str) -> Result<Uuid, UuidError> {
        let text = text.trim_end_matches('=');
        if text.len() != TEXT_LENGTH {
            return Err(UuidError);
        }
        let mut bytes = [0u8; 16];
        URL_SAFE_NO_PAD.decode_slice(text, &mut bytes).map_err(|_| UuidError)?;
        Ok(Uuid::from_bytes(bytes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_url_safe_base64_as_kafka_writes_it() {
        // Known pairs: Kafka prints the id of the metadata topic and of zero like this.
        assert_eq!(Uuid::ONE.to_string(), "AAAAAAAAAAAAAAAAAAAAAQ");
        assert_eq!(Uuid::ZERO.to_string(), "AAAAAAAAAAAAAAAAAAAAAA");
        assert_eq!(Uuid(u128::MAX).to_string(), "_____________________w");
    }

    #[test]
    fn text_round_trips_and_garbage_is_refused() {
        let mut random = Random::from_seed(7);
        for _ in 0..1000 {
            let id = Uuid::random(&mut random);
            assert_eq!(id.to_string().parse(), Ok(id));
        }
        for bad in ["", "A", "AAAAAAAAAAAAAAAAAAAAA", "AAAAAAAAAAAAAAAAAAAAAB", "AAAAAAAAAAAAAAAAAAAA+Q", "é"] {
            assert_eq!(bad.parse::<Uuid>(), Err(UuidError), "{bad}");
        }
    }

    use crate::Random;
}
