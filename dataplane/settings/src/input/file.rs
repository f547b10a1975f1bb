//! Reads a configuration file in either format: TOML, or Kafka's `server.properties`.

use crate::catalog::Catalog;
use crate::input::findings::{Findings, Place};
use crate::input::item::{Item, kafka_item};
use crate::input::java_properties::{JavaProperty, java_properties};
use crate::input::keys::{Key, advice, all_names};
use crate::input::tier_names::PREFIX_SETTINGS;
use crate::input::toml_file::read_toml;
use crate::input::written::Written;
use crate::kind::Scope;
use base::SortedMap;

pub(crate) fn read_file(file: &str, text: &str, findings: &mut Findings) -> Vec<Item> {
    if is_toml(file, text) { read_toml(file, text, findings) } else { read_properties(file, text, findings) }
}

fn has_extension(file: &str, extension: &str) -> bool {
    file.rsplit_once('.').is_some_and(|(_, found)| found.eq_ignore_ascii_case(extension))
}

/// A file in TOML may have any name. It has a table's header then, or it is correct with dotted keys alone.
fn is_toml(file: &str, text: &str) -> bool {
    let has_header = || java_properties(text).iter().flatten().any(|property| property.name.starts_with('['));
    let is_correct = || {
        let mut findings = Findings::default();
        read_toml(file, text, &mut findings);
        !findings.has_errors()
    };
    has_extension(file, "toml") || (has_header() && !has_extension(file, "properties")) || is_correct()
}

fn read_properties(file: &str, text: &str, findings: &mut Findings) -> Vec<Item> {
    let mut last: SortedMap<String, JavaProperty> = SortedMap::new();
    for property in java_properties(text) {
        match property {
            Ok(property) => drop(last.insert(property.name.clone(), property)),
            Err(error) => findings.refuse(Place::line(file, error.line).says(error.to_string())),
        }
    }
    use_usual_prefixes(&mut last);
    let mut properties: Vec<JavaProperty> = last.into_values().collect();
    properties.sort_by_key(|property| property.line);
    if !has_extension(file, "properties") && properties.iter().all(|property| Key::named(&property.name).is_none()) {
        let reason = "this file has no known setting; --config reads TOML, or Kafka's server.properties";
        findings.refuse(Place::line(file, 1).says(reason));
    }
    let mut items: Vec<Item> = Vec::new();
    for JavaProperty { line, name, value } in properties {
        let place = Place::line(file, line);
        // With only a warning, the node would go on with another meaning of its variables and listeners.
        if name == "reading" {
            findings.refuse(place.says("there is no setting reading; see controlplane/pollux/docs/upgrades.md"));
            continue;
        }
        let Some(key) = Key::named(&name) else {
            // After a forgotten backslash, the name is a part of a secret.
            let text = match items.last().filter(|last| last.key.is_secret() && !name.contains('.')) {
                Some(last) => format!(
                    "this line is ignored; if it belongs to {}, end each line before it with a backslash",
                    last.key.identity()
                ),
                None => format!("unknown setting {name} is ignored{}", advice(&name, all_names())),
            };
            findings.warn(place.says(text));
            continue;
        };
        let value = match key {
            // No cloud's key has quotes around it.
            Key::Tier(_) => Ok(Written::plain(&value)),
            // Quotes are a part of a password, as in Kafka.
            _ if key.is_secret() => Ok(Written::Text(value)),
            _ if has_swallowed_secret(&value) => {
                Err(place.says(format!("the value of {name} runs into a password; remove the backslash at its end")))
            }
            Key::Kafka(..) => Ok(Written::plain(&value)),
            Key::Own(_) | Key::Port(..) => Written::parse(value.trim()).map_err(|reason| place.says(reason)),
        };
        items.extend(findings.keep(value).map(|value| Item { key, value, place }));
    }
    items.extend(default_listeners(&items));
    items
}

/// Renames the settings of a plugin for tiered storage, if the file gives them a prefix of its own.
fn use_usual_prefixes(properties: &mut SortedMap<String, JavaProperty>) {
    for (setting, usual) in PREFIX_SETTINGS {
        let Some(prefix) = properties.get(setting).map(|property| property.value.trim().to_owned()) else { continue };
        let is_renamed = |name: &String| name.starts_with(&prefix) && Key::named(name).is_none();
        let renamed: Vec<_> = properties.extract_if(.., |name, _| is_renamed(name)).collect();
        for (name, property) in renamed {
            let name = name.replacen(&prefix, usual, 1);
            properties.insert(name.clone(), JavaProperty { name, ..property });
        }
    }
}

/// Whether a value has the next line of the file, and that line sets a secret. Errors about the value would show it.
fn has_swallowed_secret(value: &str) -> bool {
    let mut secrets = Catalog::get().settings(Scope::Broker).iter().filter(|setting| setting.kind.is_sensitive());
    secrets.any(|secret| value.split_once(secret.name).is_some_and(|(_, rest)| rest.trim_start().starts_with('=')))
}

/// A file of Kafka that advertises an address without `listeners` relies on Kafka's default: all addresses.
fn default_listeners(items: &[Item]) -> Option<Item> {
    let place = kafka_item(items, "advertised.listeners")?.place.clone();
    let key = Key::of_kafka("listeners")?;
    let Key::Kafka(setting, _) = &key else { return None };
    let value = Written::plain(setting.default_text?);
    items.iter().all(|item| item.key.identity() != "listeners").then_some(Item { key, value, place })
}
