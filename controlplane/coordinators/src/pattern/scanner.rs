//! Reads the text of a pattern from left to right: characters, escapes and repeat counts.

/// RE2/J's limit for the numbers in `{n,m}`.
const REPEAT_COUNT_MAX: u32 = 1000;

/// The error is the description that the client gets. For a mistake in the syntax, it is RE2/J's.
pub(super) type Parsed<T> = Result<T, String>;

#[derive(Clone, Copy)]
pub(super) struct RepeatCount {
    pub min: u32,
    pub max: Option<u32>,
}

/// A clone looks ahead.
#[derive(Clone)]
pub(super) struct Scanner<'a> {
    rest: &'a str,
    /// The length of the text from its last `:]` on. It saves each `[:` a search to the end.
    last_posix_end: Option<usize>,
}

impl<'a> Scanner<'a> {
    pub fn new(text: &'a str) -> Scanner<'a> {
        Scanner { rest: text, last_posix_end: text.rfind(":]").map(|position| text.len() - position) }
    }

    pub fn take_char(&mut self) -> Option<char> {
        let character = self.rest.chars().next()?;
        self.rest = &self.rest[character.len_utf8()..];
        Some(character)
    }

    pub fn is_at(&self, prefix: &str) -> bool {
        self.rest.starts_with(prefix)
    }

    /// Skips the prefix if it is there.
    pub fn skip(&mut self, prefix: &str) -> bool {
        self.rest.strip_prefix(prefix).inspect(|rest| self.rest = rest).is_some()
    }

    /// The text before the next `end`, which is skipped too.
    pub fn take_until(&mut self, end: &str) -> Option<&'a str> {
        let (text, rest) = self.rest.split_once(end)?;
        self.rest = rest;
        Some(text)
    }

    pub fn take_rest(&mut self) -> &'a str {
        std::mem::take(&mut self.rest)
    }

    /// The name in `[:name:]`. RE2/J reads `[:]` as a class without a name.
    pub fn take_posix_name(&mut self) -> Option<&'a str> {
        if !self.is_at("[:") || self.last_posix_end? > self.rest.len() {
            return None;
        }
        Some(self.take_until(":]")?.strip_prefix("[:").unwrap_or_default())
    }

    /// The code point that the text after a backslash stands for.
    pub fn take_escaped(&mut self) -> Parsed<u32> {
        let code = match self.take_digits(8, 3) {
            "" => match self.take_char().ok_or("trailing backslash at end of expression")? {
                'a' => Some(0x07),
                't' => Some(0x09),
                'n' => Some(0x0a),
                'v' => Some(0x0b),
                'f' => Some(0x0c),
                'r' => Some(0x0d),
                'x' => self.take_hexadecimal(),
                other => (!other.is_ascii_alphanumeric()).then_some(other.into()),
            },
            // Any other single digit would be a back reference.
            octal => u32::from_str_radix(octal, 8).ok().filter(|_| octal == "0" || octal.len() > 1),
        };
        Ok(code.ok_or("invalid escape sequence")?)
    }

    /// The count after a `{`. Without one, the brace is an ordinary character, and nothing is taken.
    pub fn take_repeat_count(&mut self) -> Parsed<Option<RepeatCount>> {
        let mut ahead = self.clone();
        let Some(count) = ahead.take_bounds() else { return Ok(None) };
        if !(count.min..=REPEAT_COUNT_MAX).contains(&count.max.unwrap_or(count.min)) {
            return Err("invalid repeat count".into());
        }
        *self = ahead;
        Ok(Some(count))
    }

    fn take_bounds(&mut self) -> Option<RepeatCount> {
        let min = self.take_decimal()?;
        if self.skip(",}") {
            return Some(RepeatCount { min, max: None });
        }
        let max = if self.skip(",") { self.take_decimal()? } else { min };
        self.skip("}").then_some(RepeatCount { min, max: Some(max) })
    }

    fn take_decimal(&mut self) -> Option<u32> {
        let digits = self.take_digits(10, usize::MAX);
        match digits.as_bytes() {
            [] | [b'0', _, ..] => None,
            _ => Some(digits.parse().unwrap_or(u32::MAX)),
        }
    }

    /// Two digits, or any number of them in braces.
    fn take_hexadecimal(&mut self) -> Option<u32> {
        let has_braces = self.skip("{");
        let digits = self.take_digits(16, if has_braces { usize::MAX } else { 2 });
        let is_complete = if has_braces { self.skip("}") } else { digits.len() == 2 };
        u32::from_str_radix(digits, 16).ok().filter(|&code| is_complete && code <= u32::from(char::MAX))
    }

    fn take_digits(&mut self, radix: u32, most: usize) -> &'a str {
        let length = self.rest.chars().take(most).take_while(|character| character.is_digit(radix)).count();
        let (digits, rest) = self.rest.split_at(length);
        self.rest = rest;
        digits
    }
}
