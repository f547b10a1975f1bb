//! The bounds that an operator sets for topics, in place of Kafka's CreateTopicPolicy and AlterConfigPolicy.

mod rule;
pub(crate) mod values;

use crate::broker::BrokerSettings;
use crate::security::java_pattern::JavaPattern;
use crate::value::SettingTexts;
use rule::{RULES, SettingRule};
use std::ops::RangeInclusive;
use values::{PREFIX, allowed_counts, value};

const NAMES: &str = "topic.policy.name.pattern";
const EXEMPT: &str = "topic.policy.exempt.pattern";

/// What a request would do against the policy, in words for the client.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct PolicyViolation(String);

/// Its default allows everything.
#[derive(Debug)]
pub struct TopicBounds {
    names: Option<NamePattern>,
    exempt: Option<NamePattern>,
    partitions: CountBounds,
    replicas: CountBounds,
    rules: Vec<SettingRule>,
}

#[derive(Debug)]
struct NamePattern {
    text: String,
    pattern: JavaPattern,
}

#[derive(Debug)]
struct CountBounds {
    /// The word in the names of the two settings.
    what: &'static str,
    allowed: RangeInclusive<usize>,
}

impl TopicBounds {
    pub fn of(broker: &BrokerSettings) -> TopicBounds {
        let texts = broker.merged();
        let rules = value(texts, RULES);
        TopicBounds {
            names: NamePattern::of(texts, NAMES),
            exempt: NamePattern::of(texts, EXEMPT),
            partitions: CountBounds::of(texts, "partitions"),
            replicas: CountBounds::of(texts, "replicas"),
            rules: rules.as_list().unwrap_or_default().iter().flat_map(|text| SettingRule::parse(text)).collect(),
        }
    }

    /// Whether a setting belongs to the policy.
    pub fn has_setting(name: &str) -> bool {
        values::is_of_policy(name)
    }

    /// Whether the operator has freed this topic from all bounds.
    pub fn is_exempt(&self, topic: &str) -> bool {
        self.exempt.as_ref().is_some_and(|exempt| exempt.matches(topic))
    }

    pub fn check_name(&self, topic: &str) -> Result<(), PolicyViolation> {
        match &self.names {
            Some(names) if !names.matches(topic) => {
                Err(PolicyViolation(format!("The name '{topic}' does not match {NAMES}, which is {}", names.text)))
            }
            _ => Ok(()),
        }
    }

    /// `before` is `None` for a new topic.
    pub fn check_partitions(&self, before: Option<usize>, after: usize) -> Result<(), PolicyViolation> {
        self.partitions.check(before, after)
    }

    /// `before` is `None` for a new topic.
    pub fn check_replicas(&self, before: Option<usize>, after: usize) -> Result<(), PolicyViolation> {
        self.replicas.check(before, after)
    }

    /// Checks a valid value that a request sets for a topic. The defaults of the brokers are the operator's own choice.
    pub fn check_setting(&self, name: &str, text: &str) -> Result<(), PolicyViolation> {
        match self.rules.iter().find(|rule| rule.forbids(name, text)) {
            Some(rule) => Err(PolicyViolation(format!("{name} cannot be {text}, because {RULES} demands {rule}"))),
            None => Ok(()),
        }
    }
}

impl NamePattern {
    fn of(texts: &SettingTexts, name: &str) -> Option<NamePattern> {
        let text = value(texts, name).as_text().filter(|text| !text.is_empty())?.to_owned();
        Some(NamePattern { pattern: JavaPattern::new(&text).ok()?, text })
    }

    /// A search that takes too many steps is no match.
    fn matches(&self, topic: &str) -> bool {
        self.pattern.matches(topic).unwrap_or(false)
    }
}

impl CountBounds {
    fn of(texts: &SettingTexts, what: &'static str) -> CountBounds {
        CountBounds { what, allowed: allowed_counts(texts, what) }
    }

    /// A topic that is older than the bounds may stay as it is, and may come closer to them.
    fn check(&self, before: Option<usize>, after: usize) -> Result<(), PolicyViolation> {
        let (end, bound) = match (*self.allowed.start(), *self.allowed.end()) {
            (min, _) if after < min && before.is_none_or(|before| after < before) => ("min", min),
            (_, max) if after > max && before.is_none_or(|before| after > before) => ("max", max),
            _ => return Ok(()),
        };
        let what = self.what;
        Err(PolicyViolation(format!("The number of {what} cannot be {after}, because {PREFIX}{what}.{end} is {bound}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::NodeConfig;

    fn policy(set: &[&str]) -> Result<TopicBounds, String> {
        let overrides: Vec<String> = set.iter().map(|text| format!("topic.policy.{text}")).collect();
        Ok(TopicBounds::of(&NodeConfig::laptop(&overrides).map_err(|error| error.reason)?.broker))
    }

    #[test]
    fn the_default_allows_everything() {
        let policy = policy(&[]).unwrap();
        assert_eq!(policy.check_name("Any.Name"), Ok(()));
        assert_eq!(policy.check_partitions(None, 1_000_000), Ok(()));
        assert_eq!(policy.check_replicas(None, 1), Ok(()));
        assert_eq!(policy.check_setting("retention.ms", "-1"), Ok(()));
        assert!(!policy.is_exempt(""));
    }

    #[test]
    fn a_pattern_has_to_match_the_whole_name() {
        let policy = policy(&[r"name.pattern=[a-z]{2,4}\.\w+", "exempt.pattern=_.*|.*-changelog"]).unwrap();
        assert_eq!(policy.check_name("shop.orders"), Ok(()));
        assert!(policy.check_name("shop.orders-2").unwrap_err().0.ends_with(r"which is [a-z]{2,4}\.\w+"));
        assert!(policy.is_exempt("_schemas") && policy.is_exempt("a-changelog") && !policy.is_exempt("a_b"));
    }

    #[test]
    fn a_count_may_come_closer_to_its_bounds() {
        let policy = policy(&["replicas.min=3", "replicas.max=4"]).unwrap();
        let allows = |before, after| policy.check_replicas(before, after).is_ok();
        assert!(allows(None, 3) && allows(None, 4) && !allows(None, 2) && !allows(None, 5));
        assert!(allows(Some(1), 1) && allows(Some(1), 2) && allows(Some(6), 5));
        assert!(!allows(Some(2), 1) && !allows(Some(5), 6) && !allows(Some(1), 5) && !allows(Some(5), 2));
    }

    #[test]
    fn a_start_refuses_a_policy_that_cannot_work() {
        for (set, reason) in [
            (&["name.pattern=(a"][..], "rewrite the pattern"),
            (&["partitions.min=0"], "at least 1"),
            (&["partitions.min=5", "partitions.max=4"], "must be at most"),
            (&["settings=retention=1..2"], "retention.ms"),
        ] {
            let error = policy(set).unwrap_err();
            assert!(error.contains(reason), "{set:?}: {error}");
        }
    }
}
