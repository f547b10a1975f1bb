//! Regular expressions in Java's syntax, as operators write them for Kafka.

use fancy_regex::{Captures, Regex, RegexBuilder};

/// The backtracking steps that one search may take.
const BACKTRACKS_MAX: usize = 1_000_000;
/// Java's names for classes of ASCII characters, as in `\p{Alpha}`.
const POSIX_CLASSES: [&str; 13] = [
    "Alnum", "Alpha", "ASCII", "Blank", "Cntrl", "Digit", "Graph", "Lower", "Print", "Punct", "Space", "Upper",
    "XDigit",
];
/// The escapes for classes, with the members that they have in Java. A capital letter negates the class.
const SHORT_CLASSES: [(char, &str); 5] = [
    ('d', "0-9"),
    ('w', "0-9A-Za-z_"),
    ('s', r"\x20\x09-\x0d"),
    ('v', r"\x0a-\x0d\x85\x{2028}\x{2029}"),
    ('h', r"\x20\x09\xa0\x{1680}\x{180e}\x{2000}-\x{200a}\x{202f}\x{205f}\x{3000}"),
];

/// The library would match these where Java does not: four ends of lines for `.`, and two letters for `(?i)[ks]`.
const AMBIGUOUS: [char; 6] = ['\r', '\u{85}', '\u{2028}', '\u{2029}', '\u{212a}', '\u{17f}'];

/// Each error is the cause, in words for the operator.
#[derive(Debug)]
pub struct JavaPattern {
    anywhere: Regex,
    /// The pattern between two anchors.
    whole: Regex,
}

impl JavaPattern {
    pub fn new(pattern: &str) -> Result<JavaPattern, String> {
        let compile = |pattern: &str| RegexBuilder::new(pattern).backtrack_limit(BACKTRACKS_MAX).build().map_err(cause);
        let pattern = translated(pattern)?;
        Ok(JavaPattern { anywhere: compile(&pattern)?, whole: compile(&format!(r"\A(?:{pattern})\z"))? })
    }

    /// Whether the whole text matches.
    pub fn matches(&self, text: &str) -> Result<bool, String> {
        if let Some(character) = text.chars().find(|character| AMBIGUOUS.contains(character)) {
            return Err(format!(
                "no pattern is applied to a name with {}; change the name",
                character.escape_unicode()
            ));
        }
        self.whole.is_match(text).map_err(cause)
    }

    /// As Java's `replaceAll`, which also replaces an empty match right after another match.
    pub fn replace_all(&self, text: &str, template: &str) -> Result<String, String> {
        Ok(self.replace(text, template, usize::MAX)?.text)
    }

    /// The same for the first `count` matches. As in Java, a reference to a group that the pattern lacks is an error.
    pub fn replace_strictly(&self, text: &str, template: &str, count: usize) -> Result<String, String> {
        match self.replace(text, template, count)? {
            Replaced { text, has_stray_reference: false } => Ok(text),
            _ => Err(format!("the replacement {template} names a group that the pattern lacks")),
        }
    }

    fn replace(&self, text: &str, template: &str, mut count: usize) -> Result<Replaced, String> {
        let mut out = Replaced::default();
        let mut copied = 0;
        let mut from = 0;
        while from <= text.len()
            && count > 0
            && let Some(groups) = self.anywhere.captures_from_pos(text, from).map_err(cause)?
        {
            let found = groups.get(0).expect("group 0 is the match").range();
            count -= 1;
            out.text.push_str(text.get(copied..found.start).unwrap_or_default());
            expand(template, &groups, &mut out);
            copied = found.end;
            let has_advanced = found.end > found.start.max(from);
            from = if has_advanced { copied } else { copied + text[copied..].chars().next().map_or(1, char::len_utf8) };
        }
        out.text.push_str(&text[copied..]);
        Ok(out)
    }
}

#[derive(Default)]
struct Replaced {
    text: String,
    has_stray_reference: bool,
}

fn cause(error: fancy_regex::Error) -> String {
    format!("{error}; rewrite the pattern")
}

/// Rewrites or refuses what has another meaning in the library.
fn translated(mut pattern: &str) -> Result<String, String> {
    let mut out = String::new();
    let mut open_classes = 0_usize;
    while let Some(character) = take_character(&mut pattern) {
        match character {
            '\\' => out.push_str(&take_escape(&mut pattern)),
            // In a class, two of them would be an operator.
            '~' => out.push_str(&literal(character)),
            '[' if open_classes > 0 && pattern.starts_with(':') => {
                return Err("Java has no classes such as [:alpha:]; write \\p{Alpha}".to_owned());
            }
            '-' if open_classes > 0 && pattern.starts_with('-') => {
                return Err("two dashes in a class are not supported; write a dash as \\x2d".to_owned());
            }
            '(' if open_classes == 0 && flags(pattern).contains('U') => {
                return Err("the flag U is not supported; name the characters in a class".to_owned());
            }
            _ => out.push(character),
        }
        open_classes = (open_classes + usize::from(character == '[')).saturating_sub(usize::from(character == ']'));
    }
    Ok(out)
}

/// `group` begins after a parenthesis.
fn flags(group: &str) -> &str {
    group.strip_prefix('?').and_then(|rest| rest.split(|c: char| !c.is_ascii_alphabetic()).next()).unwrap_or_default()
}

/// `pattern` begins after a backslash. The result also fits into a class, because classes can be nested.
fn take_escape(pattern: &mut &str) -> String {
    let Some(letter) = take_character(pattern) else { return "\\".to_owned() };
    let negation = if letter.is_ascii_uppercase() { "^" } else { "" };
    if let Some((_, members)) = SHORT_CLASSES.iter().find(|(name, _)| name.eq_ignore_ascii_case(&letter)) {
        return format!("[{negation}{members}]");
    }
    let property = pattern.strip_prefix('{').and_then(|rest| rest.split_once('}'));
    match (letter, property) {
        ('Q', _) => {
            let (quoted, rest) = pattern.split_once("\\E").unwrap_or((pattern, ""));
            *pattern = rest;
            quoted.chars().map(literal).collect()
        }
        ('p' | 'P', Some((name, rest))) if POSIX_CLASSES.contains(&name) => {
            *pattern = rest;
            format!("[{negation}[:{}:]]", name.to_lowercase())
        }
        _ if letter.is_ascii_alphanumeric() => format!("\\{letter}"),
        _ => literal(letter),
    }
}

fn literal(character: char) -> String {
    if character == '-' { r"\-".to_owned() } else { format!(r"\x{{{:x}}}", u32::from(character)) }
}

fn take_character(text: &mut &str) -> Option<char> {
    let character = text.chars().next()?;
    *text = &text[character.len_utf8()..];
    Some(character)
}

/// As in Kafka, a reference to a group that the pattern lacks stays as it is.
fn expand(mut template: &str, groups: &Captures<'_, str>, out: &mut Replaced) {
    while let Some(character) = take_character(&mut template) {
        match character {
            '\\' => out.text.extend(take_character(&mut template)),
            '$' => {
                let group = take_group(&mut template, groups);
                out.has_stray_reference |= group.is_none();
                out.text.push_str(group.unwrap_or("$"));
            }
            _ => out.text.push(character),
        }
    }
}

/// `text` begins after a `$`. A number takes as many digits as still name a group.
fn take_group<'a>(text: &mut &str, groups: &Captures<'a, str>) -> Option<&'a str> {
    if let Some((name, rest)) = text.strip_prefix('{').and_then(|rest| rest.split_once('}')) {
        *text = rest;
        return Some(groups.name(name).map_or("", |group| group.as_str()));
    }
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    let numbers = (1..=digits).map_while(|len| Some((len, text[..len].parse::<usize>().ok()?)));
    let (len, number) = numbers.take_while(|(_, number)| *number < groups.len()).last()?;
    *text = &text[len..];
    Some(groups.get(number).map_or("", |group| group.as_str()))
}
