//! A JWT with which a client proves itself to the token server (RFC 7523). Its files are read for each use.

use super::endpoint::read_file;
use super::{text, wall_clock};
use crate::{SaslError, random_text};
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, RSA_PKCS1_SHA256, RsaKeyPair};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use serde_json::{Map, Value};
use settings::SecurityProperties;
use std::path::Path;

const PREFIX: &str = "sasl.oauthbearer.assertion.";

pub(super) struct Assertions(pub SecurityProperties);

impl Assertions {
    fn text(&self, name: &str) -> Option<&str> {
        text(&self.0, &format!("{PREFIX}{name}"))
    }

    fn seconds(&self, claim: &str) -> i64 {
        self.0.integer(&format!("{PREFIX}claim.{claim}.seconds")).unwrap_or(0)
    }

    /// Whether Kafka would send an assertion instead of the client's secret.
    pub fn replace_secret(&self) -> bool {
        self.text("file").or(self.text("claim.iss")).is_some()
    }

    /// The template overrides the claims of the settings. The algorithm and the times override the template.
    pub fn create(&self) -> Result<String, SaslError> {
        if let Some(path) = self.text("file") {
            return Ok(read_file(Path::new(path))?.trim().to_owned());
        }
        let template = self.template()?;
        let part =
            |name: &str| Value::Object(template.get(name).and_then(Value::as_object).cloned().unwrap_or_default());
        let algorithm = self.text("algorithm").unwrap_or("RS256").to_ascii_uppercase();
        let mut header = part("header");
        header["alg"] = algorithm.as_str().into();
        header["typ"] = "JWT".into();
        let mut payload = part("payload");
        for claim in ["aud", "iss", "sub"] {
            if let Some(value) = self.text(&format!("claim.{claim}")).filter(|_| payload.get(claim).is_none()) {
                payload[claim] = value.into();
            }
        }
        let now = wall_clock().0 / 1000;
        payload["iat"] = now.into();
        payload["exp"] = (now + self.seconds("exp")).into();
        payload["nbf"] = (now - self.seconds("nbf")).into();
        if self.0.flag(&format!("{PREFIX}claim.jti.include")) {
            payload["jti"] = random_text().into();
        }
        let signed = [header, payload].map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        let signature =
            self.sign(&algorithm, &signed).map_err(|error| error.within(format!("{PREFIX}private.key.file")))?;
        Ok(format!("{signed}.{}", BASE64_URL_SAFE_NO_PAD.encode(signature)))
    }

    fn template(&self) -> Result<Map<String, Value>, SaslError> {
        let Some(path) = self.text("template.file") else { return Ok(Map::new()) };
        serde_json::from_str(&read_file(Path::new(path))?)
            .map_err(|_| SaslError::new(format!("{path} has to be a JSON object with \"header\" and \"payload\"")))
    }

    fn sign(&self, algorithm: &str, message: &str) -> Result<Vec<u8>, SaslError> {
        let path = self.text("private.key.file").ok_or_else(|| SaslError::new(format!("set it, or {PREFIX}file")))?;
        let key = tls::private_key_from_pem(&read_file(Path::new(path))?, self.text("private.key.passphrase"))
            .map_err(|error| SaslError::new(error.to_string()))?;
        signature(algorithm, key.secret_der(), message.as_bytes()).ok_or_else(|| {
            SaslError::new(format!("{path} has no PKCS #8 key for {algorithm}; check {PREFIX}algorithm"))
        })
    }
}

fn signature(algorithm: &str, pkcs8: &[u8], message: &[u8]) -> Option<Vec<u8>> {
    if algorithm == "ES256" {
        let key = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, pkcs8).ok()?;
        return Some(key.sign(&SystemRandom::new(), message).ok()?.as_ref().to_vec());
    }
    let key = RsaKeyPair::from_pkcs8(pkcs8).ok().filter(|_| algorithm == "RS256")?;
    let mut signature = vec![0; key.public_modulus_len()];
    key.sign(&RSA_PKCS1_SHA256, &SystemRandom::new(), message, &mut signature).ok()?;
    Some(signature)
}
