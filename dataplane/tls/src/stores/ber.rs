//! Turns BER into DER, as far as PKCS12 files need it. Bouncy Castle and NSS leave lengths open, and cut strings into
//! parts. The crate `der` reads only some of these forms.

use der::{Encode, Length};

/// The deepest nesting. The structures of PKCS12 have about ten levels.
const DEPTH_MAX: usize = 32;
const CONSTRUCTED: u8 = 0x20;
const OCTET_STRING: u8 = 4;
/// Stands in place of a length if `END` follows the content. Greater values count the bytes of a length.
const OPEN_LENGTH: u8 = 0x80;
const END: [u8; 2] = [0, 0];

/// `None` unless the bytes begin with a whole element. As in the JDK, bytes after it do not count.
pub(super) fn to_der(mut ber: &[u8]) -> Option<Vec<u8>> {
    Element::take(&mut ber, DEPTH_MAX)?.encoded()
}

struct Element {
    tag: u8,
    /// In DER.
    content: Vec<u8>,
}

impl Element {
    fn take(rest: &mut &[u8], depth_left: usize) -> Option<Element> {
        let tag = *rest.split_off_first()?;
        let is_constructed = tag & CONSTRUCTED != 0;
        let len = match *rest.split_off_first()? {
            OPEN_LENGTH if is_constructed => {
                let element = Element::of_parts(tag, rest, depth_left)?;
                *rest = rest.strip_prefix(&END)?;
                return Some(element);
            }
            OPEN_LENGTH => return None,
            short if short < OPEN_LENGTH => short.into(),
            long => number(rest.split_off(..usize::from(long - OPEN_LENGTH))?)?,
        };
        let mut content = rest.split_off(..len)?;
        if !is_constructed {
            return Some(Element { tag, content: content.to_vec() });
        }
        Element::of_parts(tag, &mut content, depth_left).filter(|_| content.is_empty())
    }

    /// Takes elements until `END`, or until no byte is left.
    fn of_parts(tag: u8, rest: &mut &[u8], depth_left: usize) -> Option<Element> {
        let is_string = tag == OCTET_STRING | CONSTRUCTED;
        let mut content = Vec::new();
        while !rest.is_empty() && !rest.starts_with(&END) {
            let part = Element::take(rest, depth_left.checked_sub(1)?)?;
            content.extend(if is_string { part.content } else { part.encoded()? });
        }
        Some(Element { tag: if is_string { OCTET_STRING } else { tag }, content })
    }

    fn encoded(self) -> Option<Vec<u8>> {
        let len = Length::try_from(self.content.len()).and_then(|len| len.to_der()).ok()?;
        Some([vec![self.tag], len, self.content].concat())
    }
}

/// Joins the parts of a string that has another tag than its own.
pub(super) fn joined(mut parts: &[u8]) -> Option<Vec<u8>> {
    Some(Element::of_parts(OCTET_STRING | CONSTRUCTED, &mut parts, DEPTH_MAX)?.content)
}

fn number(digits: &[u8]) -> Option<usize> {
    digits.iter().try_fold(0_usize, |sum, digit| Some(sum.checked_mul(256)? + usize::from(*digit)))
}
