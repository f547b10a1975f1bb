//! Keeps secrets out of a bundle. A broker hides the values of passwords and of settings that it does not know. This
//! hides what an operator has put into other settings.

use admin_client::SettingEntry;
use serde_json::Value;

const HIDDEN: &str = "[hidden]";
const SECRET_WORDS: [&str; 5] = ["password", "secret", "jaas", "credential", "private key"];

/// Hides the values of a setting whose name or value speaks of a secret.
pub(super) fn hide_setting(setting: &mut SettingEntry) {
    let speaks_of_secret = |text: &str| SECRET_WORDS.iter().any(|word| text.to_ascii_lowercase().contains(word));
    for value in [&mut setting.value, &mut setting.fallback].into_iter().flatten() {
        // A folder such as /run/secrets holds secrets, and is none.
        let has_secret = speaks_of_secret(value) && value.contains(['=', ' ']);
        if has_secret || speaks_of_secret(&setting.name) {
            HIDDEN.clone_into(value);
        }
    }
}

pub(super) fn hide_in_json(value: &mut Value) {
    match value {
        Value::String(text) => *text = hide_in_urls(text),
        Value::Array(values) => values.iter_mut().for_each(hide_in_json),
        Value::Object(values) => values.values_mut().for_each(hide_in_json),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

/// Hides the user, the password, the query and the fragment of each URL. A query may have a signature or a token.
pub(super) fn hide_in_urls(text: &str) -> String {
    let mut clean = String::with_capacity(text.len());
    let mut rest = text;
    while let Some((scheme, after)) = rest.split_once("://") {
        let (url, later) =
            after.split_at(after.find(|letter: char| letter.is_whitespace() || letter == '"').unwrap_or(after.len()));
        clean.push_str(scheme);
        clean.push_str("://");
        // A careless password may have any of these signs, and so may a query.
        let start = url.rfind('@').map_or(0, |at| at + 1);
        let end = url.find(['?', '#']).unwrap_or(url.len());
        if start > 0 {
            clean.push_str(HIDDEN);
            clean.push('@');
        }
        clean.push_str(url.get(start..end).unwrap_or_default());
        if end < url.len() {
            clean.push('?');
            clean.push_str(HIDDEN);
        }
        rest = later;
    }
    clean + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_keeps_only_its_host_and_path() {
        for (text, expected) in [
            ("A://h:1,B://h:2", "A://h:1,B://h:2"),
            ("at https://u:p/@x@h/k and s3://a:b@c", "at https://[hidden]@h/k and s3://[hidden]@c"),
            (r#"url="https://h/k?sig=x" next"#, r#"url="https://h/k?[hidden]" next"#),
            ("https://u:p?x@h/k", "https://[hidden]@?[hidden]"),
            ("https://h/k?user=a@b&token=x", "https://[hidden]@?[hidden]"),
            ("1@h:9093 ://", "1@h:9093 ://"),
        ] {
            assert_eq!(hide_in_urls(text), expected);
        }
    }

    #[test]
    fn a_setting_that_the_broker_shows_may_still_be_secret() {
        let shown = |name: &str, value: &str| {
            let value = Some(value.to_owned());
            let mut setting = SettingEntry {
                name: name.to_owned(),
                fallback: value.clone(),
                value,
                source: "static",
                read_only: true,
                sensitive: false,
            };
            hide_setting(&mut setting);
            assert_eq!(setting.value, setting.fallback);
            setting.value.unwrap()
        };
        assert_eq!(shown("vendor.api.secret", "x"), HIDDEN);
        assert_eq!(shown("vendor.login", "Module required Password=x;"), HIDDEN);
        assert_eq!(shown("ssl.keystore.location", "/run/secrets/a.jks"), "/run/secrets/a.jks");
    }
}
