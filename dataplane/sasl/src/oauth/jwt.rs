//! The three parts of a JSON Web Token (RFC 7519).

use base::WallMillis;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use serde_json::Value;

pub(super) struct Jwt<'a> {
    pub header: Value,
    payload: &'a str,
    /// Header and payload as they were sent.
    pub signed: &'a str,
    pub signature: &'a str,
}

impl Jwt<'_> {
    pub fn split(token: &str) -> Option<Jwt<'_>> {
        let (signed, signature) = token.rsplit_once('.')?;
        let (header, payload) = signed.split_once('.')?;
        Some(Jwt { header: object(header)?, payload, signed, signature: signature.trim_end_matches('=') })
    }

    /// Anybody may have written them, unless the signature was checked.
    pub fn claims(&self) -> Option<Value> {
        object(self.payload)
    }
}

/// Some providers add padding, which the standard leaves out.
pub(super) fn decode(text: &str) -> Option<Vec<u8>> {
    BASE64_URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).ok()
}

fn object(part: &str) -> Option<Value> {
    serde_json::from_slice(&decode(part)?).ok().filter(Value::is_object)
}

/// Reads seconds since 1970.
pub(super) fn time(claim: &Value) -> Option<WallMillis> {
    claim.as_f64().filter(|seconds| *seconds >= 0.0).map(|seconds| WallMillis((seconds as i64).saturating_mul(1000)))
}
