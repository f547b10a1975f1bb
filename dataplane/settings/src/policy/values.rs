//! Reads and checks the values of the settings `topic.policy.*`.

use super::rule::{RULES, SettingRule};
use crate::catalog::{Catalog, Setting};
use crate::value::{InvalidSetting, SettingTexts, Value};
use std::ops::RangeInclusive;

pub(super) const PREFIX: &str = "topic.policy.";

pub(super) fn is_of_policy(name: &str) -> bool {
    name.starts_with(PREFIX) && Catalog::get().find_plugin(name).is_some()
}

fn setting(name: &str) -> &'static Setting {
    Catalog::get().find_plugin(name).expect("the table has the setting")
}

/// A file or a stored value with an invalid text has been refused or left out before.
pub(super) fn value(texts: &SettingTexts, name: &str) -> Value {
    let setting = setting(name);
    texts.get(name).and_then(|text| setting.parse(text).ok()).unwrap_or_else(|| setting.default_value())
}

/// `what` is `partitions` or `replicas`.
pub(super) fn allowed_counts(texts: &SettingTexts, what: &str) -> RangeInclusive<usize> {
    let bound = |end: &str| {
        let number = value(texts, &format!("{PREFIX}{what}.{end}")).as_integer();
        number.and_then(|number| usize::try_from(number).ok()).expect("the setting is a positive number")
    };
    bound("min")..=bound("max")
}

/// Refuses bounds that no topic could meet, and rules that cannot be read.
pub(crate) fn ensure_workable(texts: &SettingTexts) -> Result<(), InvalidSetting> {
    match ["partitions", "replicas"].into_iter().find(|what| allowed_counts(texts, what).is_empty()) {
        Some(what) => Err(InvalidSetting(format!("{PREFIX}{what}.min must be at most {PREFIX}{what}.max"))),
        None => ensure_readable(&value(texts, RULES)),
    }
}

/// Checks a new value of one of the policy's settings. Other names pass.
pub(crate) fn ensure_valid(name: &str, text: &str) -> Result<(), InvalidSetting> {
    match name {
        RULES => ensure_readable(&setting(name).parse(text)?),
        _ if is_of_policy(name) => setting(name).parse(text).map(drop),
        _ => Ok(()),
    }
}

fn ensure_readable(rules: &Value) -> Result<(), InvalidSetting> {
    let mut rules = rules.as_list().unwrap_or_default().iter();
    let outcome = rules.try_for_each(|rule| SettingRule::parse(rule).map(drop));
    outcome.map_err(|why| InvalidSetting(format!("Invalid value for configuration {RULES}: {why}")))
}
