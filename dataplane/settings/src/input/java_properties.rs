//! The syntax of `java.util.Properties`. The crate java-properties does not serve here: it refuses files that Java
//! reads, such as one with `C:\users` in a comment, or with an escaped surrogate pair.

/// One name with its value. If a file has a name twice, the later value counts.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct JavaProperty {
    /// Where the property begins, counted from 1.
    pub line: usize,
    pub name: String,
    pub value: String,
}

/// The only mistake that the syntax allows.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("\\u needs four hexadecimal digits; write \\\\ for a backslash")]
pub struct MalformedEscape {
    pub line: usize,
}

/// Reads the properties in a text from `read_settings_file`, in their order.
pub fn java_properties(text: &str) -> Vec<Result<JavaProperty, MalformedEscape>> {
    let mut properties = Vec::new();
    let mut lines = (1..).zip(text.lines().map(str::trim_start));
    while let Some((line, mut part)) = lines.next() {
        // After a backslash alone, the next line may still be a comment.
        if part.is_empty() || part == "\\" || part.starts_with(['#', '!']) {
            continue;
        }
        let mut whole = String::new();
        while let Some(continued) = without_continuation(part) {
            whole.push_str(continued);
            part = lines.next().map_or("", |(_, next)| next);
        }
        whole.push_str(part);
        let (name, value) = split(&whole);
        properties.push(match (unescaped(name), unescaped(value)) {
            (Some(name), Some(value)) => Ok(JavaProperty { line, name, value }),
            _ => Err(MalformedEscape { line }),
        });
    }
    properties
}

/// Reads a variable as the value of a property. A line end without a backslash stays in the value, where Java would
/// drop the remaining lines.
pub(crate) fn java_value(text: &str) -> Result<String, MalformedEscape> {
    let mut whole = String::new();
    let mut is_continued = false;
    for line in text.split_inclusive('\n') {
        let line = if is_continued { line.trim_start_matches([' ', '\t', '\u{c}']) } else { line };
        let continued = without_continuation(line.trim_end_matches(['\r', '\n']));
        is_continued = continued.is_some();
        whole.push_str(continued.unwrap_or(line));
    }
    unescaped(&whole).ok_or(MalformedEscape { line: 1 })
}

/// A line continues if it ends with an odd number of backslashes.
fn without_continuation(line: &str) -> Option<&str> {
    let backslashes = line.len() - line.trim_end_matches('\\').len();
    (backslashes % 2 == 1).then(|| &line[..line.len() - 1])
}

/// The name ends at the first `=`, `:` or space that has no backslash.
fn split(line: &str) -> (&str, &str) {
    let mut escaped = false;
    let end = line.find(|c: char| {
        let ends = !escaped && (c == '=' || c == ':' || c.is_whitespace());
        escaped = c == '\\' && !escaped;
        ends
    });
    let (name, rest) = line.split_at(end.unwrap_or(line.len()));
    let rest = rest.trim_start();
    (name, rest.strip_prefix(['=', ':']).unwrap_or(rest).trim_start())
}

/// Collects units of UTF-16, because two escapes may form one character.
fn unescaped(text: &str) -> Option<String> {
    let mut units: Vec<u16> = Vec::with_capacity(text.len());
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        let meant = match c {
            '\\' => match chars.next() {
                Some('t') => '\t',
                Some('n') => '\n',
                Some('f') => '\u{c}',
                Some('r') => '\r',
                Some('u') => {
                    let unit = (0..4).try_fold(0, |unit, _| Some(unit * 16 + chars.next()?.to_digit(16)?))?;
                    units.push(unit as u16);
                    continue;
                }
                Some(other) => other,
                None => break,
            },
            c => c,
        };
        units.extend_from_slice(meant.encode_utf16(&mut [0; 2]));
    }
    Some(String::from_utf16_lossy(&units))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_whole_syntax_is_read() {
        for (text, name, value) in [
            ("a=b", "a", "b"),
            (" \t\u{c}a \t= \tb ", "a", "b "),
            ("a:b", "a", "b"),
            ("a b c", "a", "b c"),
            ("a = = b", "a", "= b"),
            ("a", "a", ""),
            ("=b", "", "b"),
            ("a=b # c", "a", "b # c"),
            (r"a\ b\=c\:d=e", "a b=c:d", "e"),
            (r"a=\ \t\n\f\r\b\\", "a", " \t\n\u{c}\rb\\"),
            (r"\u0061=\u00e9\uD83D\uDE00", "a", "é😀"),
            ("a=b,\\\n   c,\\\n#d", "a", "b,c,#d"),
            ("a\\\n b=\\u00\\\n 41", "ab", "A"),
            ("a=b\\", "a", "b"),
            ("\\\n# c\na=b", "a", "b"),
            ("a=b\\\n\n", "a", "b"),
            ("# C:\\users\\\n  ! c\n\na=b", "a", "b"),
        ] {
            let found: Vec<_> = java_properties(text).into_iter().map(Result::unwrap).collect();
            let found: Vec<_> = found.iter().map(|one| (one.name.as_str(), one.value.as_str())).collect();
            assert_eq!(found, [(name, value)], "{text:?}");
        }
    }

    #[test]
    fn properties_and_mistakes_have_the_line_where_they_begin() {
        let found = java_properties("# c\na=\\\n b\nc=C:\\users\nd=\\u12\ne=f");
        let lines: Vec<_> = found.into_iter().map(|one| one.map(|one| one.line).map_err(|bad| bad.line)).collect();
        assert_eq!(lines, [Ok(2), Err(4), Err(5), Ok(6)]);
    }
}
