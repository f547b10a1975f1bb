//! Replaces the placeholders in the items of a configuration.

use crate::input::findings::Findings;
use crate::input::item::{Item, written_texts};
use crate::input::keys::Key;
use crate::input::written::Written;
use crate::security::protocol::uses_sasl;
use crate::security::providers::{ConfigProviders, PROVIDERS, has_broken_placeholder};

/// Reports the placeholders that have no provider. With SASL, the text of one would be a password that is easy to guess.
pub(crate) fn check_providers_exist(items: &[Item], providers: &ConfigProviders, findings: &mut Findings) {
    let has_logins = uses_sasl(&written_texts(items));
    for item in items.iter().filter(|item| item.kafka_text().is_some_and(|text| providers.lacks_provider_for(&text))) {
        let name = item.key.identity();
        let finding = item.place.says(format!("{name} has a placeholder whose provider is missing in {PROVIDERS}"));
        if has_logins && item.key.is_secret() { findings.refuse(finding) } else { findings.warn(finding) }
    }
}

/// The item with the values of the providers. None after an error.
pub(crate) fn resolved(item: Item, providers: &ConfigProviders, findings: &mut Findings) -> Option<Item> {
    let Key::Kafka(setting, name) = &item.key else { return Some(item) };
    let Some(text) = item.kafka_text().filter(|_| !name.starts_with(PROVIDERS)) else { return Some(item) };
    if item.key.is_secret() && has_broken_placeholder(&text) {
        let form = "a placeholder has the form ${PROVIDER:KEY} or ${PROVIDER:PATH:KEY}";
        findings.warn(item.place.says(format!("{name} has a ${{ that counts as part of the secret; {form}")));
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
