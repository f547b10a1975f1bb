//! Chooses topics and groups by their names.

use std::convert::Infallible;
use std::str::FromStr;

/// A name, in which each `*` stands for any text.
#[derive(Clone, Debug)]
pub(crate) struct Pattern(pub String);

impl FromStr for Pattern {
    type Err = Infallible;

    fn from_str(text: &str) -> Result<Pattern, Infallible> {
        Ok(Pattern(text.to_owned()))
    }
}

impl Pattern {
    pub fn is_name(&self) -> bool {
        !self.0.contains('*')
    }

    pub fn matches(&self, name: &str) -> bool {
        let Some((first, more)) = self.0.split_once('*') else { return self.0 == name };
        let (middle, last) = more.rsplit_once('*').unwrap_or(("", more));
        let between = name.strip_prefix(first).and_then(|rest| rest.strip_suffix(last));
        between.and_then(|rest| middle.split('*').try_fold(rest, |rest, part| Some(rest.split_once(part)?.1))).is_some()
    }
}

pub(crate) fn any_matches(patterns: &[Pattern], name: &str) -> bool {
    patterns.iter().any(|pattern| pattern.matches(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_stands_for_any_text() {
        let matches = |pattern: &str| Pattern(pattern.to_owned()).matches("app-counts-changelog");
        assert!(
            ["*", "app-*", "*-changelog", "a*counts*g", "app-counts-changelog", "app**log"].map(matches) == [true; 6]
        );
        assert!(["app", "", "*counts", "app-counts*counts-changelog", "*log*app*"].map(matches) == [false; 5]);
    }
}
