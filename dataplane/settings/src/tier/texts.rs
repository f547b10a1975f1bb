//! The texts of the settings of the store, and their readings as numbers and words.
//!
//! Only a node that uses the store reads them, so their mistakes stop no other node.

use crate::input::findings::{Finding, Findings, Place};
use crate::input::item::Item;
use crate::input::keys::Key;
use crate::input::tier_names::is_secret_name;
use crate::input::written::Written;
use crate::pollux_settings::TIER_SETTINGS;
use crate::security::providers::{ConfigProviders, PROVIDERS};
use crate::tier::budgets::{METADATA_TOPIC_SETTINGS, UPLOAD_RATE};
use crate::value::SettingTexts;
use base::SortedMap;
use std::ops::RangeInclusive;

/// One setting, under the name that the user wrote.
#[derive(Clone)]
pub(super) struct Given {
    pub name: String,
    pub text: String,
    pub place: Place,
}

impl Given {
    /// `rest` continues a sentence that begins with the name.
    pub fn says(&self, rest: &str) -> Finding {
        self.place.says(format!("{} {rest}", self.name))
    }

    pub fn is_word(&self, word: &str) -> bool {
        self.text.eq_ignore_ascii_case(word)
    }

    pub fn boolean(&self) -> Result<bool, Finding> {
        self.text.to_ascii_lowercase().parse().map_err(|_| self.says("has to be true or false"))
    }

    pub fn integer(&self, valid: RangeInclusive<i64>) -> Result<i64, Finding> {
        let number = self.text.parse().ok().filter(|number| valid.contains(number));
        number.ok_or_else(|| self.says(&format!("has to be a number from {} to {}", valid.start(), valid.end())))
    }
}

/// An empty value counts as not set. Taking a setting removes it, so those that remain have no effect.
pub(crate) struct TierTexts(SortedMap<String, Given>);

impl TierTexts {
    pub(crate) fn new(items: &[Item], providers: &ConfigProviders, findings: &mut Findings) -> TierTexts {
        let mut texts = SortedMap::new();
        for item in items {
            let (name, text) = match &item.key {
                Key::Tier(name) => (name, findings.keep(provided_text(name, item, providers))),
                Key::Kafka(_, name) if name.starts_with("remote.log.") => (name, item.kafka_text()),
                _ => continue,
            };
            if let Some(text) = text.as_deref().map(str::trim).filter(|text| !text.is_empty()) {
                let given = Given { name: name.clone(), text: text.to_owned(), place: item.place.clone() };
                texts.insert(name.clone(), given);
            }
        }
        TierTexts(texts)
    }

    pub(super) fn take(&mut self, name: &str) -> Option<Given> {
        self.0.remove(name)
    }

    /// For a setting of `[tier]` that has a default.
    pub(super) fn take_or_default(&mut self, key: &str) -> Given {
        let name = format!("tier.{key}");
        self.take(&name).unwrap_or_else(|| {
            let own = TIER_SETTINGS.iter().find(|own| own.key == key).expect("the table has this setting");
            Given { name, text: own.default.trim_matches('"').to_owned(), place: Place::Whole }
        })
    }

    /// Lets a setting of a plugin stand in for ours, unless that is set too.
    pub(super) fn alias(&mut self, theirs: &str, ours: &str) {
        if !self.0.contains_key(ours)
            && let Some(given) = self.take(theirs)
        {
            self.0.insert(ours.to_owned(), given);
        }
    }

    pub(super) fn remaining(&self) -> impl Iterator<Item = &Given> {
        self.0.values()
    }

    /// The name and the value of Aiven's limit on uploads. One that is no positive number remains.
    pub(crate) fn take_upload_rate(&mut self) -> Option<(String, String)> {
        let rate = self.0.get(UPLOAD_RATE)?.integer(1..=i64::MAX).ok()?;
        Some((self.take(UPLOAD_RATE)?.name, rate.to_string()))
    }

    /// The valid settings of `__remote_log_metadata`.
    pub(crate) fn take_metadata_topic(&mut self, findings: &mut Findings) -> SettingTexts {
        let checked = |(name, valid): (&str, _)| {
            let number = findings.keep(self.take(name)?.integer(valid))?;
            Some((name.to_owned(), number.to_string()))
        };
        METADATA_TOPIC_SETTINGS.into_iter().filter_map(checked).collect()
    }
}

fn provided_text(name: &str, item: &Item, providers: &ConfigProviders) -> Result<String, Finding> {
    let text = match &item.value {
        Written::Text(text) => text.clone(),
        Written::Integer(number) => number.to_string(),
        Written::Boolean(value) => value.to_string(),
        Written::Float(_) | Written::List(_) => return item.refuse(format!("write the value of {name} in quotes")),
    };
    let is_setting = |start: &str| start.contains("tier.") || start.contains(".config.");
    if text.split('=').rev().skip(1).any(|start| is_setting(start) && is_secret_name(start.trim_end())) {
        return item.refuse(format!("the value of {name} runs into a secret; remove the backslash at its end"));
    }
    if providers.lacks_provider_for(&text) {
        return item.refuse(format!("{name} has a placeholder whose provider is missing in {PROVIDERS}"));
    }
    providers.resolve(&text).or_else(|reason| item.refuse(format!("{name}: {reason}")))
}
