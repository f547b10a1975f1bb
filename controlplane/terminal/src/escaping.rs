//! Makes control characters visible. Raw, they could move the cursor, reorder a line or give commands to a terminal.

use serde::Serialize;
use std::borrow::Cow;

/// Whether the character is a control code, changes the direction of text, or separates lines or paragraphs.
fn is_control(character: char) -> bool {
    character.is_control()
        || matches!(character, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Writes control characters as `\n`, `\x1b` or `\u{202e}`. A backslash stays, so that JSON in a record stays readable.
pub fn escape(text: &str) -> Cow<'_, str> {
    if !text.contains(is_control) {
        return Cow::Borrowed(text);
    }
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            _ if !is_control(character) => escaped.push(character),
            _ if character.is_ascii() => escaped.extend((character as u8).escape_ascii().map(char::from)),
            _ => escaped.extend(character.escape_unicode()),
        }
    }
    Cow::Owned(escaped)
}

/// As `escape`, and writes each byte that is not UTF-8 as `\xff`.
pub fn escape_bytes(bytes: &[u8]) -> Cow<'_, str> {
    match str::from_utf8(bytes) {
        Ok(text) => escape(text),
        Err(_) => {
            let chunks = bytes.utf8_chunks();
            chunks.map(|chunk| format!("{}{}", escape(chunk.valid()), chunk.invalid().escape_ascii())).collect()
        }
    }
}

/// One line of JSON, without its end. serde_json escapes only C0, and this escapes the other control characters too.
pub fn to_json(value: &(impl Serialize + ?Sized)) -> String {
    escape_json(serde_json::to_string(value).expect("the keys of a result are strings or numbers"))
}

/// JSON allows some characters in strings that terminals obey, or that end a line for other programs.
pub fn escape_json(json: String) -> String {
    if !json.contains(is_control) {
        return json;
    }
    let mut escaped = String::with_capacity(json.len());
    for character in json.chars() {
        match is_control(character) {
            true => escaped.push_str(&format!("\\u{:04x}", u32::from(character))),
            false => escaped.push(character),
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONTROLS: &str = "a\0\t\n\r\x1b[2J\x7f\u{9b}\u{202e}\u{2066}z";

    #[test]
    fn only_control_characters_and_invalid_bytes_change() {
        assert_eq!(escape(CONTROLS), r"a\x00\t\n\r\x1b[2J\x7f\u{9b}\u{202e}\u{2066}z");
        let plain = "Grüße 日本語 שלום 👩\u{200d}💻 \"\\";
        assert_eq!(escape_bytes(plain.as_bytes()), plain);
        assert_eq!(escape_bytes(b"\x9b\xc3\xa4\x07\xe2\x80"), r"\x9bä\x07\xe2\x80");
    }

    #[test]
    fn json_has_no_control_characters_and_loses_none() {
        let value = serde_json::json!({ CONTROLS: [CONTROLS, "\\\x7f"] });
        let json = to_json(&value);
        assert!(json.bytes().all(|byte| byte.is_ascii_graphic()), "{json:?}");
        assert_eq!(serde_json::from_str::<serde_json::Value>(&json).unwrap(), value);
    }
}
