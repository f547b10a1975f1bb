//! The strings of messages: `KafkaString` owns its text, `TextView` points into a frame.

use bytes::Bytes;
use bytestring::ByteString;
use std::borrow::{Borrow, Cow};
use std::fmt;
use std::ops::Deref;

/// An immutable string that is cheap to clone. A string that was decoded with `Decoder::shared` keeps the memory of its
/// whole frame alive. To store one for longer than the request, store `detached()`.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KafkaString(ByteString);

impl KafkaString {
    pub const fn from_static(text: &'static str) -> KafkaString {
        KafkaString(ByteString::from_static(text))
    }

    /// Cuts the text to the longest string that the protocol can carry.
    pub fn truncated(text: &str) -> KafkaString {
        KafkaString::from(&text[..text.floor_char_boundary(i16::MAX as usize)])
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// A copy that holds only its own bytes.
    pub fn detached(&self) -> KafkaString {
        KafkaString::from(self.as_str())
    }

    /// `text` must lie inside `frame`.
    pub fn shared(frame: &Bytes, text: &str) -> KafkaString {
        if text.is_empty() {
            return KafkaString::default();
        }
        // The text is UTF-8 by its type, so the second check cannot fail.
        KafkaString(ByteString::try_from(frame.slice_ref(text.as_bytes())).unwrap_or_default())
    }
}

impl Deref for KafkaString {
    type Target = str;
    fn deref(&self) -> &str {
        &self.0
    }
}

/// `ByteString` hashes and orders as `str` does, so maps can be asked with a `&str`.
impl Borrow<str> for KafkaString {
    fn borrow(&self) -> &str {
        self
    }
}

impl From<&str> for KafkaString {
    fn from(text: &str) -> KafkaString {
        KafkaString(ByteString::from(text))
    }
}

impl From<String> for KafkaString {
    fn from(text: String) -> KafkaString {
        KafkaString(ByteString::from(text))
    }
}

impl<T: AsRef<str> + ?Sized> PartialEq<T> for KafkaString {
    fn eq(&self, other: &T) -> bool {
        self.as_str() == other.as_ref()
    }
}

impl fmt::Debug for KafkaString {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.as_str(), f)
    }
}

impl fmt::Display for KafkaString {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self)
    }
}

/// A string in a frame, not copied. Kafka does not refuse a string that is not UTF-8: it reads the invalid bytes as
/// U+FFFD.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TextView<'a> {
    Valid(&'a str),
    /// The bytes are not UTF-8.
    Invalid(&'a [u8]),
}

impl<'a> TextView<'a> {
    pub fn new(bytes: &'a [u8]) -> TextView<'a> {
        std::str::from_utf8(bytes).map_or(TextView::Invalid(bytes), TextView::Valid)
    }

    /// The text as Kafka reads it. It is copied only if bytes have to be replaced.
    pub fn lossy(self) -> Cow<'a, str> {
        match self {
            TextView::Valid(text) => Cow::Borrowed(text),
            TextView::Invalid(bytes) => {
                let add = |mut made: String, (valid, replaced): (&str, bool)| {
                    made.push_str(valid);
                    made.extend(replaced.then_some(char::REPLACEMENT_CHARACTER));
                    made
                };
                Cow::Owned(pieces(bytes).fold(String::new(), add))
            }
        }
    }

    /// The length in bytes of what `lossy` returns.
    #[inline]
    pub fn length(self) -> usize {
        const REPLACEMENT: usize = char::REPLACEMENT_CHARACTER.len_utf8();
        match self {
            TextView::Valid(text) => text.len(),
            TextView::Invalid(bytes) => {
                pieces(bytes).map(|(valid, replaced)| valid.len() + usize::from(replaced) * REPLACEMENT).sum()
            }
        }
    }
}

/// Splits bytes into valid text, each piece with whether U+FFFD follows it. Like Java, this makes one U+FFFD of an
/// encoded surrogate, and not one of each of its three bytes.
fn pieces(bytes: &[u8]) -> impl Iterator<Item = (&str, bool)> {
    let mut of_surrogate = 0;
    bytes.utf8_chunks().map(move |chunk| {
        let follows = of_surrogate > 0 && chunk.valid().is_empty() && matches!(chunk.invalid(), [0x80..=0xBF]);
        of_surrogate = match chunk.invalid() {
            [0xED] => 2,
            _ if follows => of_surrogate - 1,
            _ => 0,
        };
        (chunk.valid(), !chunk.invalid().is_empty() && !follows)
    })
}

impl Default for TextView<'_> {
    fn default() -> Self {
        TextView::Valid("")
    }
}

#[cfg(test)]
mod tests {
    use super::{KafkaString, TextView};
    use base::SortedMap;
    use std::collections::HashMap;

    #[test]
    fn maps_of_strings_answer_to_str() {
        let hashed: HashMap<KafkaString, u8> = [(KafkaString::from("a"), 1)].into();
        let ordered: SortedMap<KafkaString, u8> = [(KafkaString::from_static("b"), 2)].into();
        assert_eq!((hashed.get("a"), ordered.get("b")), (Some(&1), Some(&2)));
    }

    #[test]
    fn invalid_utf8_is_replaced_as_java_does() {
        // Pairs of bytes and the text that Java's String makes of them.
        for (bytes, text) in [
            (&b"\xED\xA0\x80"[..], "\u{fffd}"),
            (b"\xED\xA0x", "\u{fffd}x"),
            (b"\xEDx\xA0", "\u{fffd}x\u{fffd}"),
            (b"\xE0\x80\x80", "\u{fffd}\u{fffd}\u{fffd}"),
            (b"\xC3\x28\xE2\x82name", "\u{fffd}(\u{fffd}name"),
            (b"\xF0\x9F", "\u{fffd}"),
        ] {
            let view = TextView::new(bytes);
            assert_eq!((&*view.lossy(), view.length()), (text, text.len()), "{bytes:x?}");
        }
    }
}
