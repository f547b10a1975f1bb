//! The text of scripts: files, steps and fields.

use base::SortedMap;
use std::path::Path;
use std::{fmt, fs};

/// A step that failed says why.
pub type Outcome<T = ()> = Result<T, String>;

pub struct Script {
    /// The file, the line and the heading.
    pub name: String,
    /// The script tests a clause of an RFC, and Linux passes it too.
    pub is_shared: bool,
    pub settings: Fields,
    /// Each step with the number of its line.
    pub steps: Vec<(usize, String)>,
}

/// The scripts whose name contains the environment variable `POLLUX_SCRIPT`, or all of them.
pub fn chosen_scripts() -> Vec<Script> {
    let wanted = std::env::var("POLLUX_SCRIPT").unwrap_or_default();
    let scripts: Vec<Script> = all_scripts().into_iter().filter(|script| script.name.contains(&wanted)).collect();
    assert!(!scripts.is_empty(), "no script has `{wanted}` in its name");
    scripts
}

pub fn all_scripts() -> Vec<Script> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/scripts");
    let files = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let mut files: Vec<_> = files.filter(|path| path.extension().is_some_and(|end| end == "txt")).collect();
    files.sort();
    let load = |path: &Path| parse(&path.file_name().unwrap().to_string_lossy(), &fs::read_to_string(path).unwrap());
    files.iter().flat_map(|path| load(path)).collect()
}

pub fn parse(file: &str, text: &str) -> Vec<Script> {
    let mut scripts: Vec<Script> = Vec::new();
    for (number, line) in (1..).zip(text.lines()) {
        let line = line.split('#').next().unwrap().trim();
        if let Some(heading) = line.strip_prefix("== ") {
            let is_shared = heading.starts_with("RFC ");
            assert!(is_shared || heading.starts_with("Only ours"), "{file}:{number}: the heading names no RFC");
            let name = format!("{file}:{number}: {heading}");
            scripts.push(Script { name, is_shared, settings: Fields::default(), steps: Vec::new() });
        } else if !line.is_empty() {
            let script = scripts.last_mut().unwrap_or_else(|| panic!("{file}:{number}: a step without a heading"));
            match line.strip_prefix("set ") {
                Some(settings) => script.settings.extend(&Fields::parse(settings)),
                None => script.steps.push((number, line.to_owned())),
            }
        }
    }
    scripts
}

/// Names with values. They describe a frame, or what a script expects of one. A field without a value is empty.
#[derive(Clone, Default)]
pub struct Fields(SortedMap<String, String>);

/// The value of a field that is written as `!name`.
const ABSENT: &str = "!";

impl Fields {
    pub fn parse(text: &str) -> Fields {
        let field = |word| match str::strip_prefix(word, '!') {
            Some(name) => (name, ABSENT),
            None => word.split_once('=').unwrap_or((word, "")),
        };
        Fields(text.split_whitespace().map(field).map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
    }

    /// Parses a frame. Its first word is the field `kind`. `FIRST` or `FIRST:END` may follow, for `seq` and `len`.
    pub fn parse_frame(text: &str) -> Fields {
        let (kind, rest) = first_word(text);
        let (span, behind) = first_word(rest);
        let has_span = span.starts_with(|c: char| c.is_ascii_digit() || c == '-');
        let mut fields = Fields::parse(if has_span { behind } else { rest });
        fields.set("kind", kind);
        if has_span {
            let (first, end) = span.split_once(':').unwrap_or((span, span));
            fields.set("seq", first);
            fields.set("len", if first == end { 0 } else { number(end) - number(first) });
        }
        fields
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str).filter(|value| *value != ABSENT)
    }

    pub fn has(&self, name: &str) -> bool {
        self.get(name).is_some()
    }

    pub fn number(&self, name: &str) -> Option<i64> {
        self.get(name).map(number)
    }

    pub fn kind(&self) -> &str {
        self.get("kind").unwrap()
    }

    pub fn set(&mut self, name: &str, value: impl ToString) {
        self.0.insert(name.to_owned(), value.to_string());
    }

    /// Sets the field unless the script has mentioned it.
    pub fn suggest(&mut self, name: &str, value: impl ToString) {
        self.0.entry(name.to_owned()).or_insert_with(|| value.to_string());
    }

    pub fn take(&mut self, name: &str) -> Option<String> {
        self.0.remove(name).filter(|value| value != ABSENT)
    }

    pub fn extend(&mut self, other: &Fields) {
        self.0.extend(other.0.clone());
    }

    /// Panics if a name is not among the words of `known`, so that a typing error cannot weaken a script.
    pub fn assert_known(&self, known: &str) {
        for name in self.0.keys() {
            assert!(known.split_whitespace().any(|word| word == name), "there is no field `{name}`");
        }
    }

    /// Compares a frame with these expectations.
    pub fn check(&self, frame: &Fields) -> Outcome {
        for (name, wanted) in &self.0 {
            let fits = match (wanted.as_str(), frame.get(name)) {
                (ABSENT, found) => found.is_none(),
                ("", found) => found.is_some(),
                (_, None) => false,
                (_, Some(found)) => wanted.split('|').any(|choice| allows(choice, found)),
            };
            if !fits {
                return Err(format!("expected {name}={wanted}, but found: {frame}"));
            }
        }
        Ok(())
    }
}

impl fmt::Display for Fields {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let first = ["kind", "seq", "len", "ack"];
        let others = self.0.keys().map(String::as_str).filter(|name| !first.contains(name));
        let mut present = first.into_iter().chain(others).filter_map(|name| Some((name, self.0.get(name)?)));
        present.try_for_each(|(name, value)| write!(formatter, "{name}={value} "))
    }
}

fn allows(choice: &str, found: &str) -> bool {
    if !choice.contains("..") {
        return choice == found;
    }
    let (low, high) = range(choice);
    (low..=high).contains(&number(found))
}

pub fn first_word(text: &str) -> (&str, &str) {
    text.split_once(' ').map_or((text, ""), |(word, rest)| (word, rest.trim_start()))
}

pub fn number(text: &str) -> i64 {
    text.parse().unwrap_or_else(|_| panic!("`{text}` is not a number"))
}

/// `N`, `LOW..HIGH`, `LOW..` or `..HIGH`. Both ends belong to the range.
pub fn range(text: &str) -> (i64, i64) {
    let (low, high) = text.split_once("..").unwrap_or((text, text));
    let end = |text: &str, open| if text.is_empty() { open } else { number(text) };
    (end(low, i64::MIN), end(high, i64::MAX))
}

/// Replaces each `$name`, `$name+N` and `$name-N` by a number.
pub fn substitute(step: &str, mut value_of: impl FnMut(&str) -> i64) -> String {
    let mut parts = step.split('$');
    let mut text = parts.next().unwrap().to_owned();
    for part in parts {
        let (name, rest) = part.split_at(part.find(|c: char| !c.is_ascii_lowercase()).unwrap_or(part.len()));
        let digits = |text: &str| text.chars().take_while(char::is_ascii_digit).count();
        let (addend, rest) = rest.split_at(rest.strip_prefix(['+', '-']).map_or(0, |rest| 1 + digits(rest)));
        text += &(value_of(name) + if addend.is_empty() { 0 } else { number(addend) }).to_string();
        text += rest;
    }
    text
}
