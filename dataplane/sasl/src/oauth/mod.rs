//! OAUTHBEARER with signed JSON Web Tokens. `validator` is the server's side, and `access_tokens` the client's.

pub(crate) mod access_tokens;
mod assertion;
mod endpoint;
pub(crate) mod https;
mod jwt;
pub(crate) mod key_set;
pub(crate) mod message;
mod proxy;
mod refreshed;
mod retriever;
pub(crate) mod validator;

use base::WallMillis;
use settings::SecurityProperties;
use std::time::{SystemTime, UNIX_EPOCH};

/// As in Kafka, a blank setting counts as unset.
fn text<'a>(properties: &'a SecurityProperties, name: &str) -> Option<&'a str> {
    properties.text(name).map(str::trim).filter(|text| !text.is_empty())
}

/// For a client's own tokens. A server gets the time from its caller.
fn wall_clock() -> WallMillis {
    WallMillis(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as i64)
}
