//! Subscriptions to client metrics (KIP-714). The error texts are Kafka's.

use crate::catalog::Catalog;
use crate::java;
use crate::kind::Scope;
use crate::security::java_pattern::JavaPattern;
use crate::value::{ConfigRefusal, SettingTexts, Value};
use base::SortedMap;
use std::time::Duration;

const INTERVAL_MS: std::ops::RangeInclusive<i64> = 100..=3_600_000;

/// What a subscription can select clients by.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ClientSelector {
    InstanceId,
    ClientId,
    SoftwareName,
    SoftwareVersion,
    SourceAddress,
    SourcePort,
}

/// Which metrics which clients shall push, and how often.
#[derive(Debug)]
pub struct MetricsSubscription {
    /// Prefixes of names, or `*`.
    pub metrics: Vec<String>,
    pub interval: Duration,
    /// A client has to match all of them.
    pub patterns: SortedMap<ClientSelector, JavaPattern>,
}

impl MetricsSubscription {
    pub fn parse(overrides: &SettingTexts) -> Result<MetricsSubscription, ConfigRefusal> {
        let find = |name: &str| Catalog::get().find(Scope::ClientMetrics, name);
        if let Some(name) = overrides.keys().find(|name| find(name).is_none()) {
            return Err(ConfigRefusal::request(format!("Unknown client metrics configuration: {name}")));
        }
        let value = |name: &str| {
            let setting = find(name).expect("the table has this setting");
            overrides.get(name).map_or_else(|| Ok(setting.default_value()), |text| setting.parse(text))
        };
        let list = |value: Value| value.as_list().unwrap_or_default().to_vec();
        let metrics = list(value("metrics")?);
        let interval = value("interval.ms")?.as_integer().unwrap_or_default();
        let entries = list(value("match")?);
        if !INTERVAL_MS.contains(&interval) {
            let why =
                format!("Invalid value {interval} for interval.ms, interval must be between 100 and 3600000 (1 hour)");
            return Err(ConfigRefusal::request(why));
        }
        let mut patterns = SortedMap::new();
        for entry in entries {
            let illegal = || ConfigRefusal::config(format!("Illegal client matching pattern: {entry}"));
            let (selector, pattern) = parse_match(&entry).ok_or_else(illegal)?;
            // As in Kafka, the last pattern of a selector counts.
            patterns.insert(selector, pattern);
        }
        Ok(MetricsSubscription { metrics, interval: Duration::from_millis(interval.unsigned_abs()), patterns })
    }
}

/// Checks the settings that a subscription would have after a change.
pub fn validate_client_metrics(overrides: &SettingTexts) -> Result<(), ConfigRefusal> {
    MetricsSubscription::parse(overrides).map(drop)
}

fn parse_match(entry: &str) -> Option<(ClientSelector, JavaPattern)> {
    let (name, expression) = entry.trim_end_matches('=').split_once('=')?;
    let selector = match java::trim(name) {
        "client_instance_id" => ClientSelector::InstanceId,
        "client_id" => ClientSelector::ClientId,
        "client_software_name" => ClientSelector::SoftwareName,
        "client_software_version" => ClientSelector::SoftwareVersion,
        "client_source_address" => ClientSelector::SourceAddress,
        "client_source_port" => ClientSelector::SourcePort,
        _ => return None,
    };
    let expression = java::trim(expression);
    if expression.contains('=') || !is_closed(expression) {
        return None;
    }
    Some((selector, JavaPattern::new(expression).ok()?))
}

/// Checks a regular expression for mistakes that Java refuses and that the library may tolerate: open groups and
/// classes, an escape at the end, and a repetition of nothing.
fn is_closed(expression: &str) -> bool {
    let mut groups = 0_usize;
    let mut class = false;
    let mut repeatable = false;
    let mut characters = expression.chars();
    while let Some(one) = characters.next() {
        match one {
            '\\' => {
                if characters.next().is_none() {
                    return false;
                }
                repeatable = true;
            }
            ']' if class => (class, repeatable) = (false, true),
            _ if class => {}
            '[' => class = true,
            '(' => (groups, repeatable) = (groups + 1, false),
            // A group that begins with a question mark has a name, is atomic, or looks ahead or behind.
            '?' if !repeatable && groups > 0 => {}
            ')' if groups == 0 => return false,
            ')' => (groups, repeatable) = (groups - 1, true),
            '|' => repeatable = false,
            '*' | '+' | '?' if !repeatable => return false,
            _ => repeatable = true,
        }
    }
    groups == 0 && !class
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expressions() {
        for good in ["a.*", "", "(a|b)+", "[a-z(]*", "\\(", "(?:a)?", "^a$"] {
            assert!(is_closed(good), "{good}");
        }
        for bad in ["(", ")", "[a", "*a", "a|*", "\\", "(*)"] {
            assert!(!is_closed(bad), "{bad}");
        }
        assert!(parse_match("client_id = a.*").is_some());
        for bad in ["client=a", "client_id", "client_id=", "client_id=a=b", "client_id=[z-a]"] {
            assert!(parse_match(bad).is_none(), "{bad}");
        }
    }
}
