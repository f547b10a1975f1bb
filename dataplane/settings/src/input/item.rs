//! One setting with its value and its place, and how the items of several sources combine.

use crate::input::findings::{Finding, Findings, Place};
use crate::input::keys::Key;
use crate::input::written::Written;
use crate::value::SettingTexts;
use base::{SortedMap, SortedSet};

#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Item {
    pub key: Key,
    pub value: Written,
    pub place: Place,
}

impl Item {
    pub(crate) fn refuse<T>(&self, reason: impl Into<String>) -> Result<T, Finding> {
        Err(self.place.says(reason))
    }

    /// The value in Kafka's notation. None for a setting of Pollux, and for an invalid size.
    pub(crate) fn kafka_text(&self) -> Option<String> {
        let Key::Kafka(setting, _) = &self.key else { return None };
        self.value.kafka_text(setting).ok()
    }

    /// The value in a form in which two spellings of it are equal.
    fn meaning(&self) -> String {
        match (&self.value, self.value.address()) {
            (_, Some(address)) if self.key.is_own("listen") => format!("PLAINTEXT://{address}"),
            (Written::Text(text), _) => text.trim().to_owned(),
            (Written::Integer(number), _) => number.to_string(),
            (other, _) => format!("{other:?}"),
        }
    }
}

/// Adds the items of a source, which replace earlier ones for the same setting. If the source itself has a setting
/// twice, the values have to be equal.
pub(crate) fn overlay(items: &mut Vec<Item>, source: Vec<Item>, findings: &mut Findings) {
    let replaced: SortedSet<String> = source.iter().map(|item| item.key.identity()).collect();
    items.retain(|item| !replaced.contains(&item.key.identity()));
    let mut first: SortedMap<String, &Item> = SortedMap::new();
    for item in &source {
        let earlier = *first.entry(item.key.identity()).or_insert(item);
        if earlier.meaning() == item.meaning() {
            items.push(item.clone());
        } else {
            let reason = format!("contradicts {}, which gives the same setting another value", earlier.place);
            findings.refuse(item.place.says(reason));
        }
    }
}

/// The item of a setting of Kafka.
pub(crate) fn kafka_item<'a>(items: &'a [Item], name: &str) -> Option<&'a Item> {
    items.iter().find(|item| item.key.is_kafka(name))
}

/// The settings of Kafka among the items, before any check.
pub(crate) fn written_texts(items: &[Item]) -> SettingTexts {
    items.iter().filter_map(|item| Some((item.key.identity(), item.kafka_text()?))).collect()
}
