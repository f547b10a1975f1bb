//! Replaces the placeholders in the items of a configuration.

use crate::input::findings::Findings;
use crate::input::item::Item;
use crate::input::keys::Key;
use crate::input::written::Written;
use crate::security::providers::{ConfigProviders, PROVIDERS};

/// The item with the values of the providers. None after an error.
pub(crate) fn resolved(item: Item, providers: &ConfigProviders, findings: &mut Findings) -> Option<Item> {
    let Key::Kafka(setting, name) = &item.key else { return Some(item) };
    let Some(text) = item.kafka_text().filter(|_| !name.starts_with(PROVIDERS)) else { return Some(item) };
    if providers.lacks_provider_for(&text) {
        let text = format!("{name} has a placeholder that stays as it is, because {PROVIDERS} lacks its provider");
        findings.warn(item.place.says(text));
    }
    if !providers.has_provider_for(&text) {
        return Some(item);
    }
    let provided = providers.resolve(&text).or_else(|reason| item.refuse(format!("{name}: {reason}")));
    let item = Item { value: Written::Text(findings.keep(provided)?), ..item.clone() };
    // The usual error would show the value, and a mistaken key may have given a password.
    if item.kafka_text().is_none_or(|provided| setting.parse(&provided).is_err()) {
        return findings.keep(item.refuse(format!("the provider gives {name} a value that is not valid for it")));
    }
    Some(item)
}
