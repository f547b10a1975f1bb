//! Reads the settings of the command line.

use crate::check::Check;
use crate::input::findings::{Finding, Place};
use crate::input::item::Item;
use crate::input::keys::{Key, all_names, unknown};
use crate::input::tier_names::url_may_have_secret;
use crate::input::written::Written;
use crate::pollux_settings::PORT_SETTINGS;

/// Reads `KEY=VALUE`. The value is TOML, or a text without quotes.
pub(crate) fn read_override(text: &str) -> Result<Item, Finding> {
    let shown = if override_has_secret(text) { format!("{}=[hidden]", leading_name(text)) } else { text.to_owned() };
    let place = Place::Override { text: shown };
    let (name, value) = text.split_once('=').ok_or_else(|| place.says("write KEY=VALUE"))?;
    let name = name.trim();
    let key = Key::named(name).ok_or_else(|| {
        place.says(match name.strip_prefix("port.").and_then(|rest| rest.split_once('.')) {
            Some((_, key)) => unknown(key, PORT_SETTINGS.iter().map(|own| own.key).filter(|key| *key != "name")),
            None => unknown(leading_name(name), all_names()),
        })
    })?;
    let value = match Written::parse(value.trim()) {
        Ok(text @ Written::Text(_)) => text,
        // A password, a pattern or the name of a bucket may look like a number or a list.
        _ if key.is_secret() || is_pattern(&key) || matches!(key, Key::Tier(_)) => Written::Text(value.to_owned()),
        other => other.map_err(|reason| place.says(reason))?,
    };
    Ok(Item { key, value, place })
}

/// Whether `KEY=VALUE` has a password, or may be a mistyped attempt to do so.
pub fn override_has_secret(text: &str) -> bool {
    const WORDS: [&str; 8] = ["pass", "secret", "key", "jaas", "token", "ssl", "sasl", "user.info"];
    let name = leading_name(text);
    match Key::named(name) {
        _ if url_may_have_secret(text) => true,
        Some(key) => key.is_secret(),
        None => WORDS.iter().any(|word| name.to_lowercase().contains(word)),
    }
}

fn is_pattern(key: &Key) -> bool {
    matches!(key, Key::Kafka(setting, _) if setting.check == Check::Pattern)
}

fn leading_name(text: &str) -> &str {
    text.trim_start().split(|c: char| c == '=' || c == ':' || c.is_whitespace()).next().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overrides_take_toml_and_bare_words() {
        let value = |text: &str| read_override(text).unwrap().value;
        assert_eq!(value("durability=cache"), Written::Text("cache".to_owned()));
        assert_eq!(value("node.cores=[0, 2]"), Written::List(vec![Written::Integer(0), Written::Integer(2)]));
        assert_eq!(value("listeners=PLAINTEXT://127.0.0.1:1"), Written::Text("PLAINTEXT://127.0.0.1:1".to_owned()));
        assert_eq!(value("listen=[::1]:1"), Written::Text("[::1]:1".to_owned()));
        assert_eq!(value("size = \"1GiB\""), Written::Text("1GiB".to_owned()));
        for bad in ["cores=[0", "durabilty=cache", "cores"] {
            assert!(read_override(bad).is_err(), "{bad}");
        }
    }
}
