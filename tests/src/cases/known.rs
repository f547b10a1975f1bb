//! The list of known differences. Each line has a case and a path in its result, and `*` stands for any characters.
//! Everything else about the case is still compared.

use crate::Result;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

#[derive(Debug, Default)]
pub struct KnownDifferences {
    lines: Vec<Line>,
}

#[derive(Debug)]
struct Line {
    case: String,
    path: String,
    /// Whether the case has run, and whether the difference appeared.
    ran: AtomicBool,
    seen: AtomicBool,
}

impl KnownDifferences {
    pub fn read(files: &[PathBuf]) -> Result<KnownDifferences> {
        let read = |file: &PathBuf| {
            std::fs::read_to_string(file).map_err(|error| format!("{}: {error}", file.display()).into())
        };
        KnownDifferences::parse(&files.iter().map(read).collect::<Result<Vec<_>>>()?.join("\n"))
    }

    fn parse(text: &str) -> Result<KnownDifferences> {
        let mut lines = Vec::new();
        for line in text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#')) {
            let (case, path) = line.split_once(' ').ok_or_else(|| format!("not a case and a path: {line}"))?;
            let (ran, seen) = (AtomicBool::new(false), AtomicBool::new(false));
            lines.push(Line { case: case.to_owned(), path: path.trim().to_owned(), ran, seen });
        }
        Ok(KnownDifferences { lines })
    }

    /// Notes that a case runs. Its lines are stale if their differences do not appear.
    pub fn begin(&self, case: &str) {
        self.lines.iter().filter(|line| matches(&line.case, case)).for_each(|line| line.ran.store(true, Relaxed));
    }

    pub fn covers(&self, case: &str, path: &str) -> bool {
        let mut found = false;
        for line in self.lines.iter().filter(|line| matches(&line.case, case) && matches(&line.path, path)) {
            line.seen.store(true, Relaxed);
            found = true;
        }
        found
    }

    /// Lines whose difference did not appear, though the case has run.
    pub fn stale(&self) -> impl Iterator<Item = String> {
        self.lines
            .iter()
            .filter(|l| l.ran.load(Relaxed) && !l.seen.load(Relaxed))
            .map(|l| format!("{} {}", l.case, l.path))
    }
}

/// Returns whether `text` matches `pattern`, in which `*` stands for any characters.
fn matches(pattern: &str, text: &str) -> bool {
    let mut parts = pattern.split('*');
    let Some(mut rest) = parts.next().and_then(|first| text.strip_prefix(first)) else { return false };
    let mut open = false;
    for part in parts {
        open = true;
        if part.is_empty() {
            continue;
        }
        let Some(at) = rest.find(part) else { return false };
        rest = &rest[at + part.len()..];
        open = false;
    }
    // The last part must be at the end of the text, unless the pattern ends with `*`.
    rest.is_empty()
        || open
        || pattern.rsplit('*').next().is_some_and(|last| pattern.contains('*') && rest.ends_with(last))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stars_stand_for_anything() {
        for (pattern, text) in
            [("a", "a"), ("a*", "abc"), ("*c", "abcc"), ("raw/P/v*", "raw/P/v13"), ("/x/*/y", "/x/1/2/y")]
        {
            assert!(matches(pattern, text), "{pattern} {text}");
        }
        for (pattern, text) in [("a", "ab"), ("*b", "abc"), ("a*d", "abc"), ("/x/*/y", "/x/1/z")] {
            assert!(!matches(pattern, text), "{pattern} {text}");
        }
    }

    #[test]
    fn a_difference_is_covered_by_its_line_and_a_line_without_one_is_stale() {
        let known = KnownDifferences::parse("# why\nraw/A/v* /one/*/code\n\nraw/B/v1 /two\n").expect("a list");
        known.begin("raw/A/v3");
        known.begin("raw/B/v1");
        assert!(known.covers("raw/A/v3", "/one/0/code"));
        assert!(!known.covers("raw/A/v3", "/one/0/text"));
        assert_eq!(known.stale().collect::<Vec<_>>(), ["raw/B/v1 /two"]);
        assert!(KnownDifferences::parse("no-path").is_err());
    }
}
