//! The settings of topics and brokers, as users type and read them.

use admin_client::{SettingChange, SettingEntry};
use base::SortedSet;
use client::parse_duration;
use terminal::{CommandError, CommandResult, Table, optional, parse_size};

/// Reads `NAME=VALUE` pairs and the names to reset. No error quotes a value, which may be a password.
pub(super) fn read_changes(pairs: &[String], resets: &[String]) -> CommandResult<Vec<SettingChange>> {
    let mut changes = Vec::new();
    for pair in pairs {
        let Some((name, value)) = pair.split_once('=').filter(|(name, _)| !name.trim().is_empty()) else {
            return Err(CommandError::Usage("write each setting as NAME=VALUE, without spaces".to_owned()));
        };
        changes.push(SettingChange { name: name.trim().to_owned(), value: Some(without_unit(name.trim(), value)) });
    }
    if resets.iter().any(|name| name.contains('=')) {
        return Err(CommandError::Usage("to reset a setting, write only its name".to_owned()));
    }
    changes.extend(resets.iter().map(|name| SettingChange { name: name.clone(), value: None }));
    let mut seen = SortedSet::new();
    match changes.iter().find(|change| !seen.insert(&change.name)) {
        Some(twice) => Err(CommandError::Usage(format!("the setting {} is named twice; name it once", twice.name))),
        None => Ok(changes),
    }
}

/// Turns `7d` into milliseconds and `1GiB` into bytes. The broker judges all other values.
pub fn without_unit(name: &str, value: &str) -> String {
    let converted = match name.rsplit('.').next() {
        _ if !value.ends_with(|last: char| last.is_ascii_alphabetic()) => None,
        Some("ms") => parse_duration(value).ok().map(|duration| duration.as_millis().to_string()),
        Some("bytes") => parse_size(value).ok().map(|bytes| bytes.to_string()),
        _ => None,
    };
    converted.unwrap_or_else(|| value.to_owned())
}

/// Fails with the nearest known name, or else with `advice`.
/// The error may also suggest one of the `unlisted` names.
pub(super) fn ensure_known(name: &str, known: &[SettingEntry], unlisted: &[&str], advice: &str) -> CommandResult {
    if known.iter().any(|setting| setting.name == name) {
        return Ok(());
    }
    let guess = did_you_mean(name, known.iter().map(|setting| setting.name.as_str()).chain(unlisted.iter().copied()));
    Err(CommandError::Failed(format!("the broker lists no setting {name}{guess}; {advice}")))
}

pub(super) fn is_default(setting: &SettingEntry) -> bool {
    setting.source == "default"
}

/// The value comes last, because it may be long.
pub(super) fn settings_table<'a>(settings: impl IntoIterator<Item = &'a SettingEntry>) -> Table {
    let mut table = Table::new(&["SETTING", "SOURCE", "VALUE"]);
    for setting in settings {
        let value = if setting.sensitive && !is_default(setting) { Some("[hidden]") } else { setting.value.as_deref() };
        table.row(&[&setting.name, &setting.source, &optional(value)]);
    }
    table
}

/// A remark in parentheses with the nearest known name, or nothing.
pub(super) fn did_you_mean<'a>(name: &str, known: impl Iterator<Item = &'a str>) -> String {
    ::settings::nearest_name(name, known).map(|nearest| format!(" (did you mean {nearest}?)")).unwrap_or_default()
}
