//! JSON on one line, within the limits of depth and size.

use crate::error::{Result, SchemaFailure};
use crate::limits::{DEPTH_MAX, JSON_BYTES_MAX, too_deep, too_much_json};
use serde::de::IgnoredAny;
use serde_json::ser::Formatter;
use std::io::{self, Write};

type Serializer<'a> = serde_json::Serializer<&'a mut Bounded, Nesting>;

/// Checks the text, and removes the space between its tokens. Numbers and the order of fields stay as they are.
/// A string loses the escapes that it does not need, so that a filter finds its letters.
pub fn compact_json(bytes: &[u8]) -> Result<String> {
    if bytes.len() > JSON_BYTES_MAX {
        return Err(too_much_json());
    }
    let text = str::from_utf8(bytes).map_err(|_| SchemaFailure::new("it is no JSON, because it is not UTF-8"))?;
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    serde_json::from_str::<IgnoredAny>(text).map_err(|error| {
        SchemaFailure::new(format!("it is no JSON: {} at column {}", without_place(&error), error.column()))
    })?;
    let mut compact = String::with_capacity(text.len());
    let mut depth = 0;
    let mut string_start = None;
    let mut is_escaped = false;
    for character in text.chars() {
        match character {
            _ if is_escaped => is_escaped = false,
            '\\' => is_escaped = true,
            '"' if let Some(start) = string_start.take() => {
                compact.push('"');
                unescape_last_string(&mut compact, start);
                continue;
            }
            '"' => string_start = Some(compact.len()),
            _ if string_start.is_some() => {}
            '{' | '[' if depth == DEPTH_MAX => return Err(too_deep()),
            '{' | '[' => depth += 1,
            '}' | ']' => depth -= 1,
            ' ' | '\t' | '\r' | '\n' => continue,
            _ => {}
        }
        compact.push(character);
    }
    Ok(compact)
}

/// A string with a lone surrogate stays as it is.
fn unescape_last_string(json: &mut String, start: usize) {
    if json[start..].contains('\\')
        && let Ok(text) = serde_json::from_str::<String>(&json[start..])
    {
        json.replace_range(start.., &serde_json::Value::from(text).to_string());
    }
}

/// For the result of `compact_json`. It may still have a lone surrogate, or a number that no double holds.
pub(super) fn json_value(json: &str) -> Result<serde_json::Value> {
    serde_json::from_str(json).map_err(|error| SchemaFailure::new(without_place(&error)))
}

/// The parser sees one record, so its number of the line would mislead.
pub(super) fn without_place(error: &serde_json::Error) -> String {
    let text = error.to_string();
    text.rsplit_once(" at line ").filter(|_| error.line() > 0).map_or(&*text, |(reason, _)| reason).to_owned()
}

/// Stops `write` as soon as it passes a limit.
pub(super) fn write_json(write: impl FnOnce(&mut Serializer<'_>) -> serde_json::Result<()>) -> Result<String> {
    let mut out = Bounded(Vec::new());
    write(&mut Serializer::with_formatter(&mut out, Nesting(0))).map_err(SchemaFailure::new)?;
    String::from_utf8(out.0).map_err(SchemaFailure::new)
}

pub(super) struct Bounded(Vec<u8>);

impl Write for Bounded {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.0.len() + bytes.len() > JSON_BYTES_MAX {
            return Err(io::Error::other(too_much_json()));
        }
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Counts the open objects and lists.
pub(super) struct Nesting(usize);

impl Nesting {
    fn open(&mut self, out: &mut (impl Write + ?Sized), bracket: &[u8]) -> io::Result<()> {
        self.0 += 1;
        if self.0 > DEPTH_MAX { Err(io::Error::other(too_deep())) } else { out.write_all(bracket) }
    }

    fn close(&mut self, out: &mut (impl Write + ?Sized), bracket: &[u8]) -> io::Result<()> {
        self.0 -= 1;
        out.write_all(bracket)
    }
}

impl Formatter for Nesting {
    fn begin_array<W: Write + ?Sized>(&mut self, out: &mut W) -> io::Result<()> {
        self.open(out, b"[")
    }

    fn end_array<W: Write + ?Sized>(&mut self, out: &mut W) -> io::Result<()> {
        self.close(out, b"]")
    }

    fn begin_object<W: Write + ?Sized>(&mut self, out: &mut W) -> io::Result<()> {
        self.open(out, b"{")
    }

    fn end_object<W: Write + ?Sized>(&mut self, out: &mut W) -> io::Result<()> {
        self.close(out, b"}")
    }
}
