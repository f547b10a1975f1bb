//! The public keys of an identity provider (a JWKS, RFC 7517), and the check of a token's signature.

use super::jwt::{self, Jwt};
use super::validator::TokenError;
use crate::SaslError;
use aws_lc_rs::signature::{ECDSA_P521_SHA512_FIXED, UnparsedPublicKey};
use jsonwebtoken::DecodingKey;
use serde_json::Value;

/// Keys that are tried for one token. Several may fit if the token names none.
const TRIED_KEYS_MAX: usize = 8;
const RSA_ALGORITHMS: &[&str] = &["RS256", "RS384", "RS512", "PS256", "PS384", "PS512"];

pub struct KeySet {
    keys: Vec<Key>,
}

struct Key {
    id: Option<String>,
    /// The kind of the key decides which algorithms count, and not the token. So `none` and HMAC never do.
    algorithms: &'static [&'static str],
    public: DecodingKey,
}

impl KeySet {
    /// Leaves out keys that are secret, malformed, of an unknown kind, or not for signatures.
    pub fn parse(text: &str) -> Result<KeySet, SaslError> {
        let document: Value = serde_json::from_str(text).unwrap_or_default();
        let keys = document["keys"].as_array().ok_or_else(|| {
            SaslError::new("the content is no JSON object with a list \"keys\"; use the provider's jwks_uri")
        })?;
        Ok(KeySet { keys: keys.iter().filter_map(Key::parse).collect() })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.keys.iter().all(|key| key.algorithms.is_empty())
    }

    /// Returns the claims of a token that one of the keys has signed.
    pub fn verify(&self, token: &str) -> Result<Value, TokenError> {
        let jwt = Jwt::split(token).filter(|jwt| jwt.header.get("crit").is_none()).ok_or(TokenError::Malformed)?;
        let algorithm = jwt.header["alg"].as_str().ok_or(TokenError::Malformed)?;
        if jwt.signature.is_empty() {
            return Err(TokenError::Unsigned);
        }
        let id = jwt.header["kid"].as_str();
        let mut named = self.keys.iter().filter(|key| id.is_none() || key.id.as_deref() == id).peekable();
        named.peek().ok_or(TokenError::UnknownKey)?;
        let mut fitting = named.filter(|key| key.algorithms.contains(&algorithm)).take(TRIED_KEYS_MAX).peekable();
        fitting.peek().ok_or(TokenError::WrongAlgorithm)?;
        if !fitting.any(|key| key.has_signed(&jwt, algorithm) == Some(true)) {
            return Err(TokenError::WrongSignature);
        }
        jwt.claims().ok_or(TokenError::Malformed)
    }
}

impl Key {
    fn parse(key: &Value) -> Option<Key> {
        let may_verify = key["key_ops"].as_array().is_none_or(|uses| uses.iter().any(|name| name == "verify"));
        if !may_verify || key["use"].as_str().is_some_and(|name| name != "sig") {
            return None;
        }
        let text = |name: &str| key[name].as_str().map(|text| text.trim_end_matches('='));
        // Kafka also takes the standard alphabet of Base64.
        let digits = |name| text(name).map(|digits| digits.replace('+', "-").replace('/', "_"));
        // Providers in Java may write a sign byte before the modulus.
        let number =
            |name| Some(jwt::decode(&digits(name)?)?.into_iter().skip_while(|byte| *byte == 0).collect::<Vec<_>>());
        let point = || DecodingKey::from_ec_components(&digits("x")?, &digits("y")?).ok();
        let (algorithms, public): (&[&str], _) = match (text("kty")?, text("crv")) {
            ("RSA", _) => (RSA_ALGORITHMS, DecodingKey::from_rsa_raw_components(&number("n")?, &number("e")?)),
            ("EC", Some("P-256")) => (&["ES256"], point()?),
            ("EC", Some("P-384")) => (&["ES384"], point()?),
            ("EC", Some("P-521")) => (&["ES512"], point()?),
            ("OKP", Some("Ed25519")) => (&["EdDSA"], DecodingKey::from_ed_components(&digits("x")?).ok()?),
            _ => return None,
        };
        // As in Kafka, a key that is published for RS256 also counts for PS256. One for encryption counts for nothing.
        let algorithms = if text("alg").is_none_or(|name| algorithms.contains(&name)) { algorithms } else { &[] };
        Some(Key { id: key["kid"].as_str().map(str::to_owned), algorithms, public })
    }

    /// `None` if the key or the signature is malformed.
    fn has_signed(&self, jwt: &Jwt<'_>, algorithm: &str) -> Option<bool> {
        // jsonwebtoken lacks this one.
        if algorithm == "ES512" {
            let key = UnparsedPublicKey::new(&ECDSA_P521_SHA512_FIXED, self.public.try_get_as_bytes().ok()?);
            return Some(key.verify(jwt.signed.as_bytes(), &jwt::decode(jwt.signature)?).is_ok());
        }
        jsonwebtoken::crypto::verify(jwt.signature, jwt.signed.as_bytes(), &self.public, algorithm.parse().ok()?).ok()
    }
}
