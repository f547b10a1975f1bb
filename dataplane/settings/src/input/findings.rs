//! The errors and warnings about a configuration, and the places that they name.

use std::fmt::{self, Write};

/// The most errors that one message lists, and the most warnings.
const LISTED_MAX: usize = 100;
/// A longer error or warning loses its middle. It may quote a line of any length.
const LINE_CHARS_MAX: usize = 2000;

/// Why a configuration is refused. The text has a line for each error, which begins with the error's place.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{reason}")]
pub struct ConfigError {
    pub reason: String,
}

/// Where a setting is written. Messages are listed in this order.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Place {
    Line {
        file: String,
        line: usize,
    },
    Variable {
        name: String,
    },
    Override {
        text: String,
    },
    /// There is no single place, because the message concerns several settings or a default.
    Whole,
}

impl Place {
    pub(crate) fn line(file: &str, line: usize) -> Place {
        Place::Line { file: file.to_owned(), line }
    }

    pub(crate) fn variable(&self) -> Option<&str> {
        if let Place::Variable { name } = self { Some(name) } else { None }
    }

    pub(crate) fn says(&self, text: impl Into<String>) -> Finding {
        Finding { place: self.clone(), text: text.into() }
    }
}

impl fmt::Display for Place {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Place::Line { file, line } => write!(out, "{file}:{line}"),
            Place::Variable { name } => out.write_str(name),
            Place::Override { text } => write!(out, "--set {text}"),
            Place::Whole => out.write_str("configuration"),
        }
    }
}

/// One error or warning.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Finding {
    place: Place,
    text: String,
}

impl Finding {
    /// One line, in which the user's control characters are escaped.
    fn line(&self) -> String {
        let whole = format!("{}: {}", self.place, self.text);
        let length = whole.chars().count();
        let kept = LINE_CHARS_MAX / 2;
        let left_out = if length > LINE_CHARS_MAX { kept..length - kept } else { 0..0 };
        let mut line = String::new();
        for (at, c) in whole.chars().enumerate() {
            match c {
                _ if left_out.contains(&at) => line.extend((at == left_out.start).then_some('…')),
                _ if c.is_control() => line.extend(c.escape_default()),
                _ => line.push(c),
            }
        }
        line
    }
}

/// Collects all errors and warnings, so that the user can correct them at once.
#[derive(Default, Debug)]
pub(crate) struct Findings {
    errors: Vec<Finding>,
    warnings: Vec<Finding>,
}

impl Findings {
    pub(crate) fn refuse(&mut self, error: Finding) {
        self.errors.push(error);
    }

    pub(crate) fn warn(&mut self, warning: Finding) {
        self.warnings.push(warning);
    }

    /// Returns the value, or notes the error.
    pub(crate) fn keep<T>(&mut self, result: Result<T, Finding>) -> Option<T> {
        result.map_err(|error| self.refuse(error)).ok()
    }

    pub(crate) fn has_errors(&self) -> bool {
        !self.errors.is_empty()
    }

    /// The warnings, if there is no error.
    pub(crate) fn finish(self) -> Result<Vec<String>, ConfigError> {
        let count = self.errors.len();
        let mut reason = match count {
            0 => return Ok(listed(self.warnings, "warnings")),
            1 => listed(self.errors, "errors").concat(),
            _ => format!("the configuration has {count} errors:\n{}", listed(self.errors, "errors").join("\n")),
        };
        // A key that was ignored may be the cause of an error.
        for warning in listed(self.warnings, "warnings") {
            write!(reason, "\nwarning: {warning}").expect("writing to a string cannot fail");
        }
        Err(ConfigError { reason })
    }
}

fn listed(mut findings: Vec<Finding>, kind: &str) -> Vec<String> {
    findings.sort_by(|one, other| one.place.cmp(&other.place));
    let more = (findings.len() > LISTED_MAX).then(|| format!("and {} more {kind}", findings.len() - LISTED_MAX));
    findings.iter().take(LISTED_MAX).map(Finding::line).chain(more).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_stays_one_short_line() {
        assert_eq!(Place::line("f", 1).says("a\nb\u{1b}[2Jé").line(), "f:1: a\\nb\\u{1b}[2Jé");
        let long = Place::Whole.says(format!("{} is wrong", "é".repeat(100_000))).line();
        assert_eq!(long.chars().count(), LINE_CHARS_MAX + 1);
        assert!(long.starts_with("configuration: é") && long.ends_with("é is wrong"));
    }

    #[test]
    fn the_first_errors_are_listed_by_line_and_the_rest_is_counted() {
        let mut findings = Findings::default();
        (1..=LISTED_MAX + 5).rev().for_each(|line| findings.refuse(Place::line("f", line).says("wrong")));
        let reason = findings.finish().unwrap_err().reason;
        assert!(reason.starts_with("the configuration has 105 errors:\nf:1: wrong\nf:2: wrong\n"), "{reason}");
        assert!(reason.ends_with("f:100: wrong\nand 5 more errors"), "{reason}");
    }
}
