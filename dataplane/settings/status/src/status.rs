//! What Pollux does with each setting, from `status.txt`. A line there is for one name, or for all names that
//! begin with the text before its star. The longest matching line counts.

use settings::{Scope, Setting};
use std::cmp::Reverse;
use std::sync::LazyLock;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SettingStatus {
    /// The setting has the same effect as in Kafka, and these tests show it. The note says what is missing.
    Honoured { test: &'static str, but: Option<&'static str> },
    /// All values of Kafka are accepted, stored and described, but have no effect.
    AcceptedWithoutEffect { why: &'static str },
    /// Only the default is accepted, because Pollux lacks the function that other values need.
    Refused { why: &'static str },
}

impl SettingStatus {
    pub fn of(setting: &Setting) -> SettingStatus {
        let refused = setting.refusal().map(|why| SettingStatus::Refused { why });
        refused
            .or_else(|| listed(setting.scope, setting.name))
            .unwrap_or_else(|| panic!("status.txt has no line for {}", setting.name))
    }

    /// One sentence, which DescribeConfigs returns.
    pub fn documentation(self) -> String {
        match self {
            SettingStatus::Honoured { but: None, .. } => "Honoured.".to_owned(),
            SettingStatus::Honoured { but: Some(but), .. } => format!("Honoured, but {but}."),
            SettingStatus::AcceptedWithoutEffect { why } => format!("Accepted without effect: {why}."),
            SettingStatus::Refused { why } => format!("Refused unless left at its default: {why}."),
        }
    }

    pub(crate) fn word(self) -> &'static str {
        match self {
            SettingStatus::Honoured { .. } => "honoured",
            SettingStatus::AcceptedWithoutEffect { .. } => "accepted without effect",
            SettingStatus::Refused { .. } => "refused",
        }
    }

    /// The tests that show the effect of the setting.
    pub fn tests(self) -> impl Iterator<Item = &'static str> {
        let names = if let SettingStatus::Honoured { test, .. } = self { test } else { "" };
        names.split(", ").filter(|name| !name.is_empty())
    }
}

struct Line {
    scope: &'static str,
    pattern: &'static str,
    status: SettingStatus,
}

impl Line {
    fn key(&self) -> (&'static str, &'static str) {
        (self.pattern, self.scope)
    }
}

/// One request may ask for the settings of thousands of topics, so the table is arranged for searching.
struct Table {
    /// The lines without a star, sorted by their keys.
    names: Vec<Line>,
    /// The lines with a star, the longest first.
    prefixes: Vec<Line>,
}

static TABLE: LazyLock<Table> = LazyLock::new(|| {
    let table = include_str!("../status.txt");
    let speaking = table.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let lines = speaking.map(|line| decode(line).unwrap_or_else(|| panic!("bad line in the status table: {line}")));
    let (mut prefixes, mut names): (Vec<Line>, Vec<Line>) = lines.partition(|line| line.pattern.ends_with('*'));
    names.sort_unstable_by_key(Line::key);
    prefixes.sort_unstable_by_key(|line| Reverse(line.pattern.len()));
    Table { names, prefixes }
});

fn decode(line: &'static str) -> Option<Line> {
    let fields: Vec<&'static str> = line.split('|').collect();
    let (&[scope, pattern, word, text], but) = fields.split_first_chunk::<4>()?;
    let status = match (word, but) {
        ("honoured", []) => SettingStatus::Honoured { test: text, but: None },
        ("honoured", [but]) => SettingStatus::Honoured { test: text, but: Some(but) },
        ("accepted", []) => SettingStatus::AcceptedWithoutEffect { why: text },
        _ => return None,
    };
    (!text.is_empty()).then_some(Line { scope, pattern, status })
}

fn fits(pattern: &str, name: &str) -> bool {
    pattern.strip_suffix('*').map_or(pattern == name, |prefix| name.starts_with(prefix))
}

fn listed(scope: Scope, name: &str) -> Option<SettingStatus> {
    let Table { names, prefixes } = &*TABLE;
    let line = match names.binary_search_by(|line| line.key().cmp(&(name, scope.name()))) {
        Ok(at) => &names[at],
        Err(_) => prefixes.iter().find(|line| fits(line.pattern, name) && line.scope == scope.name())?,
    };
    Some(line.status)
}

#[cfg(test)]
mod tests {
    use super::*;
    use settings::Catalog;

    #[test]
    fn every_setting_is_refused_or_has_a_line() {
        let catalog = Catalog::get();
        let settings = Scope::ALL.into_iter().flat_map(|scope| catalog.settings(scope));
        for setting in settings.chain(catalog.broker_quotas()).chain(catalog.plugins()) {
            assert_ne!(setting.refusal().is_some(), listed(setting.scope, setting.name).is_some(), "{}", setting.name);
        }
    }

    #[test]
    fn every_line_speaks_for_some_setting() {
        let catalog = Catalog::get();
        for line in TABLE.names.iter().chain(&TABLE.prefixes) {
            let scope = Scope::ALL.into_iter().find(|scope| scope.name() == line.scope).unwrap();
            let quotas = if scope == Scope::Broker { catalog.broker_quotas() } else { &[] };
            let mut names = catalog
                .settings(scope)
                .iter()
                .chain(quotas)
                .chain(catalog.plugins())
                .filter(|setting| fits(line.pattern, setting.name));
            assert!(
                names.any(|setting| SettingStatus::of(setting) == line.status),
                "{} {} is idle",
                line.scope,
                line.pattern
            );
        }
    }
}
