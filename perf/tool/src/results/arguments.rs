//! The command line as a report shows it. Users share reports, and a property of a client may hold a password.

use std::ffi::OsString;

const HIDDEN: &str = "[hidden]";
const PROPERTY_OPTIONS: [&str; 2] = ["--command-property", "--producer-props"];
/// Only these properties keep their values. Any other may be a secret of a plugin, or a URL with a login.
const PUBLIC_PROPERTIES: [&str; 25] = [
    "acks",
    "batch.size",
    "bootstrap.servers",
    "buffer.memory",
    "check.crcs",
    "client.id",
    "compression.type",
    "delivery.timeout.ms",
    "enable.idempotence",
    "fetch.max.bytes",
    "fetch.max.wait.ms",
    "fetch.min.bytes",
    "group.id",
    "isolation.level",
    "linger.ms",
    "max.in.flight.requests.per.connection",
    "max.partition.fetch.bytes",
    "max.request.size",
    "receive.buffer.bytes",
    "request.timeout.ms",
    "retries",
    "retry.backoff.ms",
    "sasl.mechanism",
    "security.protocol",
    "send.buffer.bytes",
];

pub(super) fn without_secrets(words: impl Iterator<Item = OsString>) -> Vec<String> {
    let mut is_in_properties = false;
    let show = |word: OsString| {
        let word = word.to_string_lossy().into_owned();
        if !word.starts_with("--") {
            return if is_in_properties { shown_property(&word) } else { word };
        }
        is_in_properties = PROPERTY_OPTIONS.contains(&word.as_str());
        match word.split_once('=') {
            Some((option, property)) if PROPERTY_OPTIONS.contains(&option) => {
                format!("{option}={}", shown_property(property))
            }
            _ => word,
        }
    };
    words.map(show).collect()
}

/// After a missing quote, even the name may be a part of a password or a key.
fn shown_property(property: &str) -> String {
    let is_name = |name: &str| name.contains('.') && name.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'.');
    match property.split_once('=') {
        Some((name, _)) if PUBLIC_PROPERTIES.contains(&name) => property.to_owned(),
        Some((name, _)) if is_name(name) => format!("{name}={HIDDEN}"),
        _ => HIDDEN.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::ffi::OsStringExt;

    fn shown(line: &str) -> String {
        without_secrets(line.split(' ').map(OsString::from)).join(" ")
    }

    #[test]
    fn only_public_properties_keep_their_values() {
        for option in PROPERTY_OPTIONS {
            for (given, expected) in [
                ("linger.ms=5", "linger.ms=5"),
                ("ssl.key.password=hunter", "ssl.key.password=[hidden]"),
                ("basic.auth.user.info=ann:hunter", "basic.auth.user.info=[hidden]"),
                (
                    "sasl.oauthbearer.token.endpoint.url=https://a:hunter@b",
                    "sasl.oauthbearer.token.endpoint.url=[hidden]",
                ),
                ("aHVudGVy==", "[hidden]"),
            ] {
                let line = |it| format!("produce {option} acks=1 {it} --json a=b {option}={it} --topic t");
                assert_eq!(shown(&line(given)), line(expected));
            }
        }
    }

    #[test]
    fn a_path_need_not_be_unicode() {
        assert_eq!(without_secrets([OsString::from_vec(b"a\xff".to_vec())].into_iter()), ["a\u{fffd}"]);
    }
}
