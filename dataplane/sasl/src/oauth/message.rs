//! The client's message of OAUTHBEARER (RFC 7628, section 3.1), with the extensions of KIP-342.

use crate::scram::split_header;

/// All that a client learns about a token that was refused.
pub(crate) const INVALID_TOKEN: &str = r#"{"status":"invalid_token"}"#;

pub(crate) struct BearerMessage<'a> {
    pub authorization_id: String,
    pub token: &'a str,
}

impl BearerMessage<'_> {
    /// Checks the syntax of extensions and drops them, because only custom classes use them in Kafka.
    pub fn parse(message: &str) -> Option<BearerMessage<'_>> {
        let (authorization_id, rest) = split_header(message)?;
        let mut auth = None;
        for pair in rest.strip_prefix('\x01')?.strip_suffix("\x01\x01")?.split('\x01') {
            let (name, value) = pair.split_once('=').filter(|(name, value)| is_valid_pair(name, value))?;
            if name == "auth" && auth.replace(value).is_some() {
                return None;
            }
        }
        let (scheme, token) = auth?.split_once(' ')?;
        scheme.eq_ignore_ascii_case("bearer").then(|| BearerMessage { authorization_id, token: token.trim_start() })
    }
}

pub(super) fn is_valid_pair(name: &str, value: &str) -> bool {
    let is_name = !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphabetic());
    is_name && !value.is_empty() && value.bytes().all(|byte| byte.is_ascii_graphic() || b" \t\r\n".contains(&byte))
}

pub(super) fn write(token: &str, extensions: &[(String, String)]) -> Vec<u8> {
    let mut message = format!("n,,\x01auth=Bearer {token}\x01");
    for (name, value) in extensions {
        message.extend([name.as_str(), "=", value, "\x01"]);
    }
    message.push('\x01');
    message.into_bytes()
}
