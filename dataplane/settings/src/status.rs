//! What Pollux does with each setting, from `table/status.txt`. A line there is for one name, or for all names that
//! begin with the text before its star. The longest matching line counts.

use crate::kind::Scope;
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
    pub fn word(self) -> &'static str {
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

/// Every process looks up all settings when it starts, so the table is arranged for searching.
struct Table {
    /// The lines without a star, sorted by their keys.
    names: Vec<Line>,
    /// The lines with a star, the longest first.
    prefixes: Vec<Line>,
}

static TABLE: LazyLock<Table> = LazyLock::new(|| {
    let table = include_str!("../table/status.txt");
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
        ("refused", []) => SettingStatus::Refused { why: text },
        _ => return None,
    };
    (!text.is_empty()).then_some(Line { scope, pattern, status })
}

fn fits(pattern: &str, name: &str) -> bool {
    pattern.strip_suffix('*').map_or(pattern == name, |prefix| name.starts_with(prefix))
}

pub(crate) fn of(scope: Scope, name: &str) -> Option<SettingStatus> {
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
    use crate::catalog::Catalog;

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
            assert!(names.any(|setting| setting.status == line.status), "{} {} is idle", line.scope, line.pattern);
        }
    }
}
