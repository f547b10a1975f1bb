//! What Pollux does with each setting, from `table/status.txt`. A line there is for one name, or for all names that
//! begin with the text before its star. The longest matching line counts.

use crate::kind::Scope;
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

static LINES: LazyLock<Vec<Line>> = LazyLock::new(|| {
    let table = include_str!("../table/status.txt");
    let speaking = table.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    speaking.map(|line| decode(line).unwrap_or_else(|| panic!("bad line in the status table: {line}"))).collect()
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
    let fitting = LINES.iter().filter(|line| line.scope == scope.name() && fits(line.pattern, name));
    fitting.max_by_key(|line| (!line.pattern.ends_with('*'), line.pattern.len())).map(|line| line.status)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::Catalog;

    #[test]
    fn every_line_speaks_for_some_setting() {
        let catalog = Catalog::get();
        for line in LINES.iter() {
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
