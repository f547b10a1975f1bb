//! Parses and prints values as Kafka does.

use crate::java;
use crate::kind::ConfigType;
use base::SortedMap;

/// Settings as they are written: names, and values that are not parsed.
pub type SettingTexts = SortedMap<String, String>;

/// A stored setting that is ignored because it is invalid. All others apply.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct IgnoredSetting {
    pub name: String,
    pub why: String,
}

/// A parsed value. Special numbers of Kafka, such as -1 and -2, stay numbers here. `TopicSettings` and `BrokerValues`
/// give them a meaning.
#[derive(Clone, PartialEq, Debug)]
pub enum Value {
    Null,
    Boolean(bool),
    /// A string, the name of a class, or a password.
    Text(Box<str>),
    Int(i32),
    Short(i16),
    Long(i64),
    Double(f64),
    List(Vec<String>),
}

/// An invalid value. The message is Kafka's.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct InvalidSetting(pub String);

impl InvalidSetting {
    pub(crate) fn value(name: &str, value: &str, why: &str) -> InvalidSetting {
        InvalidSetting(format!("Invalid value {value} for configuration {name}: {why}"))
    }
}

/// The error code of a refused change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RefusalKind {
    InvalidConfig,
    InvalidRequest,
}

/// Why a change of settings was refused, for the response to the client.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{message}")]
pub struct ConfigRefusal {
    pub kind: RefusalKind,
    pub message: String,
}

impl ConfigRefusal {
    pub(crate) fn config(message: impl Into<String>) -> ConfigRefusal {
        ConfigRefusal { kind: RefusalKind::InvalidConfig, message: message.into() }
    }

    pub(crate) fn request(message: impl Into<String>) -> ConfigRefusal {
        ConfigRefusal { kind: RefusalKind::InvalidRequest, message: message.into() }
    }
}

impl From<InvalidSetting> for ConfigRefusal {
    fn from(invalid: InvalidSetting) -> ConfigRefusal {
        ConfigRefusal::config(invalid.0)
    }
}

impl Value {
    pub fn parse(name: &str, raw: &str, kind: ConfigType) -> Result<Value, InvalidSetting> {
        let text = java::trim(raw);
        let not_a_number = || InvalidSetting::value(name, raw, &format!("Not a number of type {}", kind.name()));
        let integer = || java::parse_integer(text).ok_or_else(not_a_number);
        match kind {
            ConfigType::Boolean if text.eq_ignore_ascii_case("true") => Ok(Value::Boolean(true)),
            ConfigType::Boolean if text.eq_ignore_ascii_case("false") => Ok(Value::Boolean(false)),
            ConfigType::Boolean => Err(InvalidSetting::value(name, raw, "Expected value to be either true or false")),
            ConfigType::String | ConfigType::Password | ConfigType::Class => Ok(Value::Text(text.into())),
            ConfigType::Int => i32::try_from(integer()?).map(Value::Int).map_err(|_| not_a_number()),
            ConfigType::Short => i16::try_from(integer()?).map(Value::Short).map_err(|_| not_a_number()),
            ConfigType::Long => integer().map(Value::Long),
            ConfigType::Double => java::parse_double(text).map(Value::Double).ok_or_else(not_a_number),
            ConfigType::List => Ok(Value::List(java::split_list(text))),
        }
    }

    /// The text in DescribeConfigs. None for null.
    pub fn text(&self) -> Option<String> {
        match self {
            Value::Null => None,
            Value::Boolean(value) => Some(value.to_string()),
            Value::Text(value) => Some(value.to_string()),
            Value::Int(value) => Some(value.to_string()),
            Value::Short(value) => Some(value.to_string()),
            Value::Long(value) => Some(value.to_string()),
            Value::Double(value) => Some(java::double_text(*value)),
            Value::List(values) => Some(values.join(",")),
        }
    }

    /// The text in Kafka's error messages.
    pub(crate) fn message_text(&self) -> String {
        match self {
            Value::List(values) => format!("[{}]", values.join(", ")),
            other => other.text().unwrap_or_else(|| "null".to_owned()),
        }
    }

    pub fn as_number(&self) -> Option<f64> {
        match self {
            Value::Int(value) => Some(f64::from(*value)),
            Value::Short(value) => Some(f64::from(*value)),
            Value::Long(value) => Some(*value as f64),
            Value::Double(value) => Some(*value),
            _ => None,
        }
    }

    pub fn as_integer(&self) -> Option<i64> {
        match self {
            Value::Int(value) => Some(i64::from(*value)),
            Value::Short(value) => Some(i64::from(*value)),
            Value::Long(value) => Some(*value),
            _ => None,
        }
    }

    pub fn as_boolean(&self) -> Option<bool> {
        match self {
            Value::Boolean(value) => Some(*value),
            _ => None,
        }
    }

    pub fn as_double(&self) -> Option<f64> {
        match self {
            Value::Double(value) => Some(*value),
            _ => None,
        }
    }

    pub fn as_text(&self) -> Option<&str> {
        match self {
            Value::Text(value) => Some(value),
            _ => None,
        }
    }

    pub fn as_list(&self) -> Option<&[String]> {
        match self {
            Value::List(values) => Some(values),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(raw: &str, kind: ConfigType) -> String {
        Value::parse("y", raw, kind).unwrap_err().0
    }

    #[test]
    fn values_parse_by_kafkas_rules() {
        assert_eq!(Value::parse("y", " TRUE ", ConfigType::Boolean), Ok(Value::Boolean(true)));
        assert_eq!(Value::parse("y", " +5 ", ConfigType::Int), Ok(Value::Int(5)));
        assert_eq!(Value::parse("y", "-1", ConfigType::Long), Ok(Value::Long(-1)));
        assert_eq!(Value::parse("y", "a , b", ConfigType::List), Ok(Value::List(vec!["a".into(), "b".into()])));
        assert_eq!(Value::parse("y", " x ", ConfigType::String), Ok(Value::Text("x".into())));
    }

    #[test]
    fn refusals_read_as_kafkas() {
        assert_eq!(
            message("yes", ConfigType::Boolean),
            "Invalid value yes for configuration y: Expected value to be either true or false"
        );
        assert_eq!(
            message("2147483648", ConfigType::Int),
            "Invalid value 2147483648 for configuration y: Not a number of type INT"
        );
        assert_eq!(
            message("32768", ConfigType::Short),
            "Invalid value 32768 for configuration y: Not a number of type SHORT"
        );
        assert_eq!(
            message("1.5", ConfigType::Long),
            "Invalid value 1.5 for configuration y: Not a number of type LONG"
        );
        assert_eq!(message("", ConfigType::Double), "Invalid value  for configuration y: Not a number of type DOUBLE");
    }
}
