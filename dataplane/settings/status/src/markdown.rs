//! Prints the tables in controlplane/pollux/docs/settings.md.

use crate::status::SettingStatus;
use settings::{Catalog, DefaultValue, POLLUX_SETTINGS, PORT_SETTINGS, Scope, TIER_SETTINGS};
use std::fmt::Write;

/// A line with counts, and a table of all settings of a scope.
pub fn settings_markdown(scope: Scope) -> String {
    let plugins = Catalog::get().plugins().iter().filter(|setting| setting.scope == scope);
    let mut settings: Vec<_> = Catalog::get().settings(scope).iter().chain(plugins).collect();
    settings.sort_by_key(|setting| setting.name);
    let count = |word: &str| settings.iter().filter(|setting| SettingStatus::of(setting).word() == word).count();
    let counts = ["honoured", "accepted without effect", "refused"].map(|word| format!("{} {word}", count(word)));
    let mut text = format!("{} {} settings: {}.\n\n", settings.len(), scope.name(), counts.join(", "));
    text.push_str(
        "| setting | type | default | values | changes | status | test or reason |\n|---|---|---|---|---|---|---|\n",
    );
    for setting in settings {
        let default = match (&setting.default, setting.default_text) {
            (DefaultValue::Required, _) => "(required)".to_owned(),
            (_, None) => "null".to_owned(),
            (_, Some("")) => "(empty)".to_owned(),
            (_, Some(default)) => format!("`{default}`"),
        };
        let changes = if scope == Scope::Broker { setting.mutability.name() } else { "dynamic" };
        let status = SettingStatus::of(setting);
        let reason = match status {
            SettingStatus::Honoured { but, .. } => {
                let tests = status.tests().map(|test| format!("`{test}`")).collect::<Vec<_>>().join(", ");
                but.map_or(tests.clone(), |but| format!("{tests}; but {but}"))
            }
            SettingStatus::AcceptedWithoutEffect { why } | SettingStatus::Refused { why } => why.to_owned(),
        };
        let kind = setting.kind.name().to_lowercase();
        let check = setting.check.describe();
        let word = status.word();
        let _ = writeln!(text, "| `{}` | {kind} | {default} | {check} | {changes} | {word} | {reason} |", setting.name);
    }
    with_links(&text)
}

/// The table of Pollux's own settings.
pub fn pollux_settings_markdown() -> String {
    let mut text = "| setting | value | default | meaning |\n|---|---|---|---|\n".to_owned();
    for own in POLLUX_SETTINGS.iter() {
        let _ =
            writeln!(text, "| `[{}] {}` | {} | `{}` | {} |", own.table, own.key, own.form, own.default, own.meaning);
    }
    for own in TIER_SETTINGS.iter() {
        let _ = writeln!(text, "| `[tier] {}` | {} | {} | {} |", own.key, own.form, own.default, own.meaning);
    }
    for own in PORT_SETTINGS.iter() {
        let _ = writeln!(text, "| `[[port]] {}` | {} | {} | {} |", own.key, own.form, own.default, own.meaning);
    }
    with_links(&text)
}

/// Turns the path of a document in the repository into a link from the page of settings.
fn with_links(text: &str) -> String {
    let linked = |word: &str| {
        let path = word.trim_start_matches('(').trim_end_matches([')', '.', ',', ';', ' ']);
        if !path.ends_with(".md") {
            return word.to_owned();
        }
        word.replace(
            path,
            &match path.strip_prefix("controlplane/pollux/docs/") {
                Some(page) => format!("[{page}]({page})"),
                None => format!("[{path}](../../../{path})"),
            },
        )
    };
    text.split_inclusive(' ').map(linked).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_setting_has_its_row_of_seven_cells() {
        for (scope, count) in [(Scope::Broker, 397), (Scope::Topic, 40)] {
            let text = settings_markdown(scope);
            let rows: Vec<&str> = text.lines().filter(|line| line.starts_with("| `")).collect();
            assert_eq!(rows.len(), count);
            assert!(rows.iter().all(|row| row.matches('|').count() == 8), "a cell holds a bar");
        }
        let own = POLLUX_SETTINGS.len() + TIER_SETTINGS.len() + PORT_SETTINGS.len();
        assert_eq!(pollux_settings_markdown().lines().count(), own + 2);
    }
}
