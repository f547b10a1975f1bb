//! A value as its source has it, and its readings as a text, a number or a size.

use crate::catalog::Setting;
use crate::check::Check;
use crate::input::size::size;
use crate::java;
use crate::kind::ConfigType;
use crate::security::authorizer::SUPER_USERS;
use toml::de::{DeTable, DeValue};

#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Written {
    Text(String),
    Integer(i64),
    Float(f64),
    Boolean(bool),
    List(Vec<Written>),
}

impl Written {
    pub(crate) fn from_toml(value: &DeValue<'_>) -> Result<Written, String> {
        Ok(match value {
            DeValue::String(text) => Written::Text(text.to_string()),
            DeValue::Integer(number) => {
                let parsed = i64::from_str_radix(number.as_str(), number.radix());
                Written::Integer(parsed.map_err(|_| format!("{number} is not a 64-bit integer"))?)
            }
            DeValue::Float(number) => {
                let parsed = number.as_str().parse();
                Written::Float(parsed.map_err(|_| format!("{number} is not a number"))?)
            }
            DeValue::Boolean(value) => Written::Boolean(*value),
            DeValue::Array(values) => {
                Written::List(values.iter().map(|value| Written::from_toml(value.get_ref())).collect::<Result<_, _>>()?)
            }
            DeValue::Datetime(_) | DeValue::Table(_) => {
                return Err("no setting has a date or a table as its value".to_owned());
            }
        })
    }

    /// Reads a value in TOML, or a text without quotes.
    pub(crate) fn parse(value: &str) -> Result<Written, String> {
        // An address of IPv6 begins like a list.
        let is_meant_as_toml = value.starts_with(['"', '\'', '[', '{']) && !value.contains("]:");
        match DeTable::parse(&format!("v = {value}")) {
            Ok(table) => match table.get_ref().get("v").map(|value| value.get_ref()) {
                None | Some(DeValue::Datetime(_)) => Ok(Written::Text(value.to_owned())),
                Some(value) => Written::from_toml(value),
            },
            Err(error) if is_meant_as_toml => Err(error.message().to_owned()),
            Err(_) => Ok(Written::Text(value.to_owned())),
        }
    }

    /// A value of a properties file or a variable. Quotes around it are removed: `docker run --env-file` keeps those
    /// that a shell would remove.
    pub(crate) fn plain(value: &str) -> Written {
        Written::Text(without_quotes(value).to_owned())
    }

    /// Whether the value is this word, in any case.
    pub(crate) fn is_word(&self, word: &str) -> bool {
        matches!(self, Written::Text(text) if text.trim().eq_ignore_ascii_case(word))
    }

    /// The value as a truth value, with or without quotes.
    pub(crate) fn boolean(&self) -> Option<bool> {
        match self {
            Written::Boolean(value) => Some(*value),
            _ => [true, false].into_iter().find(|value| self.is_word(&value.to_string())),
        }
    }

    /// Whether the value is `off`, `false` or another word for that.
    pub(crate) fn is_off(&self) -> bool {
        ["off", "no", "none", "disabled"].iter().any(|word| self.is_word(word)) || self.boolean() == Some(false)
    }

    /// The value as an integer, with or without quotes.
    pub(crate) fn integer(&self) -> Option<i64> {
        match self {
            Written::Integer(number) => Some(*number),
            Written::Text(text) => text.trim().parse().ok(),
            _ => None,
        }
    }

    /// The value as `HOST:PORT`. A port alone is one of the loopback address.
    pub(crate) fn address(&self) -> Option<String> {
        match (self.integer(), self) {
            (Some(port), _) => Some(format!("127.0.0.1:{port}")),
            (None, Written::Text(text)) => Some(text.trim().to_owned()),
            (None, _) => None,
        }
    }

    pub(crate) fn bytes(&self) -> Result<u64, String> {
        match self {
            Written::Integer(number) => u64::try_from(*number).map_err(|_| "a size cannot be negative".to_owned()),
            Written::Text(text) => size(text),
            _ => Err("write a size as a number of bytes, or as a text such as \"512MiB\"".to_owned()),
        }
    }

    /// The text in Kafka's own notation. A size with a unit becomes a number of bytes, and a word gets Kafka's case.
    pub(crate) fn kafka_text(&self, setting: &Setting) -> Result<String, String> {
        Ok(match self {
            Written::Text(text) if has_unit(text, setting) => size(text)?.to_string(),
            Written::Text(text) => in_kafkas_case(text, setting),
            Written::Integer(number) => number.to_string(),
            Written::Float(number) => java::double_text(*number),
            Written::Boolean(value) => value.to_string(),
            Written::List(values) => {
                let texts = values.iter().map(|value| value.kafka_text(setting)).collect::<Result<Vec<_>, _>>()?;
                texts.join(if setting.name == SUPER_USERS { ";" } else { "," })
            }
        })
    }
}

/// The value without the spaces around it, and without one pair of quotes that encloses all of it.
pub fn without_quotes(value: &str) -> &str {
    let value = value.trim();
    let within = |quote: char| value.strip_prefix(quote)?.strip_suffix(quote).filter(|text| !text.contains(quote));
    within('"').or_else(|| within('\'')).unwrap_or(value)
}

fn has_unit(text: &str, setting: &Setting) -> bool {
    matches!(setting.kind, ConfigType::Int | ConfigType::Long | ConfigType::Double)
        && setting.name.split('.').any(|word| matches!(word, "bytes" | "size"))
        && text.trim_end().ends_with(char::is_alphabetic)
        && java::parse_double(text).is_none()
}

fn in_kafkas_case(text: &str, setting: &Setting) -> String {
    let (Check::OneOf(valid) | Check::Entries { valid, .. }) = &setting.check else { return text.to_owned() };
    let respelled =
        |word| valid.iter().copied().find(|valid| valid.eq_ignore_ascii_case(str::trim(word))).unwrap_or(word);
    text.split(',').map(respelled).collect::<Vec<_>>().join(",")
}
