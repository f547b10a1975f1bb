//! Parses character classes. In RE2/J they do not nest and have no operators, so `[[]` and `[a&&b]` are plain lists.

use super::ascii_set::AsciiSet;
use super::scanner::{Parsed, Scanner};

const INVALID_CLASS: &str = "invalid character class range";

/// The class after a `[`.
pub(super) fn bracketed_class(text: &mut Scanner, ignores_case: bool) -> Parsed<AsciiSet> {
    let is_negated = text.skip("^");
    // A `]` in the first place is an ordinary character.
    let mut set = item(text, ignores_case)?;
    while !text.skip("]") {
        set = set | item(text, ignores_case)?;
    }
    Ok(set.negated_if(is_negated))
}

/// The class after a backslash, such as `\d` or `\pL`. If there is none, nothing is taken.
pub(super) fn escaped_class(text: &mut Scanner, ignores_case: bool) -> Parsed<Option<AsciiSet>> {
    let mut ahead = text.clone();
    let Some(letter) = ahead.take_char() else { return Ok(None) };
    let set = match letter.to_ascii_lowercase() {
        'p' => {
            let mut buffer = [0; 4];
            let name = match ahead.take_char().ok_or(INVALID_CLASS)? {
                '{' => ahead.take_until("}").ok_or(INVALID_CLASS)?,
                name => name.encode_utf8(&mut buffer),
            };
            Some(named_class(name, AsciiSet::of_unicode_class, ignores_case)?)
        }
        other => AsciiSet::of_perl_class(other),
    };
    if set.is_some() {
        *text = ahead;
    }
    Ok(set.map(|set| set.negated_if(letter.is_ascii_uppercase())))
}

/// A named class, a range or a character between brackets.
fn item(text: &mut Scanner, ignores_case: bool) -> Parsed<AsciiSet> {
    if let Some(name) = text.take_posix_name() {
        return named_class(name, AsciiSet::of_posix_class, ignores_case);
    }
    let is_escaped = text.skip("\\");
    if is_escaped && let Some(set) = escaped_class(text, ignores_case)? {
        return Ok(set);
    }
    let first = if is_escaped { text.take_escaped()? } else { character(text)? };
    let last = if !text.is_at("-]") && text.skip("-") { character(text)? } else { first };
    if last < first {
        return Err(INVALID_CLASS.into());
    }
    Ok(AsciiSet::of_range(first..=last, ignores_case))
}

fn character(text: &mut Scanner) -> Parsed<u32> {
    match text.take_char().ok_or("missing closing ]")? {
        '\\' => text.take_escaped(),
        other => Ok(other.into()),
    }
}

fn named_class(name: &str, look_up: fn(&str, bool) -> Option<AsciiSet>, ignores_case: bool) -> Parsed<AsciiSet> {
    let negated = name.strip_prefix('^');
    let set = look_up(negated.unwrap_or(name), ignores_case).ok_or(INVALID_CLASS)?;
    Ok(set.negated_if(negated.is_some()))
}
