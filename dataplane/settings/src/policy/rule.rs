//! One entry of `topic.policy.settings`: `NAME=MIN..MAX` for a number, or `NAME=VALUE|VALUE` for any setting.

use crate::catalog::{Catalog, Setting};
use crate::input::keys::unknown;
use crate::kind::Scope;
use crate::value::Value;
use std::fmt;

pub(super) const RULES: &str = "topic.policy.settings";

/// In these settings, a negative number means no limit. Only a local retention of -2 means that of the whole topic.
const RETENTIONS: [&str; 4] = ["retention.ms", "retention.bytes", "local.retention.ms", "local.retention.bytes"];

#[derive(Debug)]
pub(super) struct SettingRule {
    setting: &'static Setting,
    allowed: Allowed,
    text: String,
}

#[derive(Debug)]
enum Allowed {
    /// Both ends are included.
    Between { min: Option<Value>, max: Option<Value> },
    /// For a list, these are the allowed entries.
    OneOf(Vec<Value>),
}

impl SettingRule {
    /// The error says what to write instead.
    pub fn parse(text: &str) -> Result<SettingRule, String> {
        let form =
            || format!("'{text}' is no rule; write NAME=MIN..MAX or NAME=VALUE|VALUE, with commas between rules");
        let (name, values) = text.split_once('=').ok_or_else(form)?;
        let catalog = Catalog::get();
        let setting = catalog.find(Scope::Topic, name.trim());
        let setting =
            setting.ok_or_else(|| unknown(name.trim(), catalog.settings(Scope::Topic).iter().map(|it| it.name)))?;
        let value = |text: &str| setting.parse(text).map_err(|error| error.0);
        let end = |text: &str| (!text.trim().is_empty()).then(|| value(text)).transpose();
        let allowed = match values.split_once("..") {
            _ if values.trim().is_empty() => return Err(form()),
            Some(_) if setting.default_value().as_number().is_none() => {
                return Err(format!("{name} is no number; write {name}=VALUE|VALUE"));
            }
            Some((min, max)) => Allowed::Between { min: end(min)?, max: end(max)? },
            None => Allowed::OneOf(values.split('|').map(value).collect::<Result<_, _>>()?),
        };
        let rule = SettingRule { setting, allowed, text: text.trim().to_owned() };
        match &rule.allowed {
            Allowed::Between { min: Some(min), max: Some(max) } if rule.size(min) > rule.size(max) => {
                Err(format!("the range of '{text}' is empty; write the lower end first"))
            }
            _ => Ok(rule),
        }
    }

    pub(super) fn forbids(&self, name: &str, text: &str) -> bool {
        name == self.setting.name && !self.setting.parse(text).is_ok_and(|value| self.allows(&value))
    }

    fn allows(&self, value: &Value) -> bool {
        let follows_whole = self.setting.name.starts_with("local.") && value.as_integer() == Some(-2);
        match (&self.allowed, value) {
            (Allowed::OneOf(choices), Value::List(entries)) => {
                let choices: Vec<&String> = choices.iter().flat_map(|it| it.as_list().unwrap_or_default()).collect();
                // An empty cleanup.policy keeps all records.
                !entries.is_empty() && entries.iter().all(|entry| choices.contains(&entry))
            }
            (Allowed::OneOf(choices), _) => choices.contains(value),
            (Allowed::Between { .. }, _) if follows_whole => true,
            (Allowed::Between { min, max }, _) => {
                let size = self.size(value);
                min.iter().all(|min| self.size(min) <= size) && max.iter().all(|max| size <= self.size(max))
            }
        }
    }

    fn size(&self, value: &Value) -> f64 {
        let number = value.as_number().unwrap_or(f64::NAN);
        if RETENTIONS.contains(&self.setting.name) && number < 0.0 { f64::INFINITY } else { number }
    }
}

impl fmt::Display for SettingRule {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_allows_its_values() {
        for (rule, allowed, forbidden) in [
            ("retention.ms=1000..5000", &["1000", " 5000"][..], &["999", "5001", "-1", "x"][..]),
            ("retention.ms=1000..", &["1000", "-1"], &["0"]),
            ("retention.bytes=..5000", &["0"], &["-1", "-2", "-7"]),
            ("local.retention.ms=..5000", &["0", "-2"], &["-1", "5001"]),
            ("min.cleanable.dirty.ratio=0.1..0.5", &["0.1", "0.25"], &["0.51"]),
            ("min.insync.replicas = 2|3", &["2", "3"], &["1"]),
            ("unclean.leader.election.enable=false", &["FALSE"], &["true"]),
            ("cleanup.policy=delete", &["delete"], &["compact", "delete,compact", ""]),
            ("cleanup.policy=delete|compact", &["compact,delete"], &[""]),
        ] {
            let parsed = SettingRule::parse(rule).unwrap();
            let name = parsed.setting.name;
            assert!(allowed.iter().all(|text| !parsed.forbids(name, text)), "{rule}");
            assert!(forbidden.iter().all(|text| parsed.forbids(name, text)), "{rule}");
            assert!(!parsed.forbids("flush.ms", forbidden[0]), "{rule}");
        }
    }

    #[test]
    fn a_wrong_rule_says_what_to_write() {
        for (rule, advice) in [
            ("retention.ms", "write NAME=MIN..MAX"),
            ("retention.ms=", "write NAME=MIN..MAX"),
            ("retension.ms=1..2", "retention.ms"),
            ("retention.ms=1d..2d", "Not a number"),
            ("retention.ms=-1..5", "lower end first"),
            ("cleanup.policy=a..b", "is no number"),
            ("cleanup.policy=shred", "one of"),
        ] {
            let error = SettingRule::parse(rule).unwrap_err();
            assert!(error.contains(advice), "{rule}: {error}");
        }
    }
}
