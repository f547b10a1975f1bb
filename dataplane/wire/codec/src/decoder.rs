//! Reads numbers, strings, lengths and tagged fields from bytes that a peer has sent. Every length is compared with the
//! bytes that remain, before memory is allocated for it.

use crate::error::DecodeError;
use crate::string::{KafkaString, TextView};
use crate::tags::UnknownTags;
use base::Uuid;
use bytes::Bytes;
use std::borrow::Cow;

/// Decoded structs may take this many times the bytes of their frame, and `ALLOWANCE_BASE` more. A null string takes
/// one byte in the frame and 32 in memory, so what real clients send stays well below.
const ALLOWANCE_FACTOR: usize = 64;
const ALLOWANCE_BASE: usize = 64 * 1024;
/// Bytes of a frame above this size allow only `LARGE_ALLOWANCE_FACTOR` times their number. So large a frame holds real
/// names and ids, which take at most five times their bytes. With the factor 64, a frame of 100 MiB could take 6 GiB.
const LARGE_FRAME: usize = 1 << 20;
const LARGE_ALLOWANCE_FACTOR: usize = 8;

fn allowance(frame_bytes: usize) -> usize {
    let large = frame_bytes.saturating_sub(LARGE_FRAME);
    ALLOWANCE_BASE + (frame_bytes - large) * ALLOWANCE_FACTOR + large.saturating_mul(LARGE_ALLOWANCE_FACTOR)
}

/// Kafka 4.4 has the same three limits.
const ARRAY_MAX: usize = 1_000_000;
const STRING_MAX: usize = i16::MAX as usize;
const TAGS_MAX: u32 = 10_000;

#[derive(Clone, Copy, Debug)]
pub struct Decoder<'a> {
    data: &'a [u8],
    position: usize,
    /// If set, decoded strings and bytes share the memory of this frame. Otherwise they are copied.
    shared: Option<&'a Bytes>,
    allowance: usize,
    /// How many elements of arrays and tagged fields may still be read.
    elements_left: usize,
}

impl Default for Decoder<'_> {
    fn default() -> Self {
        Decoder::new(&[])
    }
}

impl<'a> Decoder<'a> {
    /// Decoded strings and bytes are copies.
    #[inline]
    pub fn new(data: &'a [u8]) -> Decoder<'a> {
        Decoder { data, position: 0, shared: None, allowance: allowance(data.len()), elements_left: usize::MAX }
    }

    /// Limits the number of array elements and tagged fields in the whole message. The count of an array is compared
    /// with the limit before its elements are read, so a message that is too large fails fast, with
    /// `ElementLimitReached`.
    pub fn with_elements_max(self, elements_left: usize) -> Decoder<'a> {
        Decoder { elements_left, ..self }
    }

    /// Decoded strings and bytes share the memory of `frame` and keep all of it alive: see `KafkaString::detached`.
    pub fn shared(frame: &'a Bytes) -> Decoder<'a> {
        Decoder { shared: Some(frame), ..Decoder::new(frame) }
    }

    pub fn position(&self) -> usize {
        self.position
    }

    #[inline]
    pub fn remaining(&self) -> usize {
        self.data.len() - self.position
    }

    /// Fails if bytes remain.
    #[inline]
    pub fn finish(&self) -> Result<(), DecodeError> {
        if self.remaining() == 0 { Ok(()) } else { Err(DecodeError::TrailingBytes(self.remaining())) }
    }

    /// The next `count` bytes.
    #[inline]
    pub fn take(&mut self, count: usize) -> Result<&'a [u8], DecodeError> {
        let rest = self.data.get(self.position..).unwrap_or_default();
        let taken = rest.get(..count).ok_or(DecodeError::Truncated { needed: count, remaining: rest.len() })?;
        self.position += count;
        Ok(taken)
    }

    #[inline]
    fn fixed<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        let mut bytes = [0; N];
        bytes.copy_from_slice(self.take(N)?);
        Ok(bytes)
    }

    #[inline]
    pub fn boolean(&mut self) -> Result<bool, DecodeError> {
        Ok(self.i8()? != 0)
    }

    #[inline]
    pub fn i8(&mut self) -> Result<i8, DecodeError> {
        Ok(i8::from_be_bytes(self.fixed()?))
    }

    #[inline]
    pub fn i16(&mut self) -> Result<i16, DecodeError> {
        Ok(i16::from_be_bytes(self.fixed()?))
    }

    #[inline]
    pub fn i32(&mut self) -> Result<i32, DecodeError> {
        Ok(i32::from_be_bytes(self.fixed()?))
    }

    #[inline]
    pub fn i64(&mut self) -> Result<i64, DecodeError> {
        Ok(i64::from_be_bytes(self.fixed()?))
    }

    pub fn u16(&mut self) -> Result<u16, DecodeError> {
        Ok(u16::from_be_bytes(self.fixed()?))
    }

    pub fn u32(&mut self) -> Result<u32, DecodeError> {
        Ok(u32::from_be_bytes(self.fixed()?))
    }

    pub fn f64(&mut self) -> Result<f64, DecodeError> {
        Ok(f64::from_be_bytes(self.fixed()?))
    }

    #[inline]
    pub fn uuid(&mut self) -> Result<Uuid, DecodeError> {
        Ok(Uuid::from_bytes(self.fixed()?))
    }

    /// An unsigned varint: seven bits a byte, the lowest first, at most five bytes. Like Kafka, this drops bits above
    /// 32.
    #[inline(always)]
    pub fn uvarint(&mut self) -> Result<u32, DecodeError> {
        let (value, len) = match self.data.get(self.position..) {
            Some([byte @ ..0x80, ..]) => (u32::from(*byte), 1),
            Some([low, high @ ..0x80, ..]) => (u32::from(low & 0x7f) | u32::from(*high) << 7, 2),
            _ => return self.long_uvarint(),
        };
        self.position += len;
        Ok(value)
    }

    #[inline]
    fn long_uvarint(&mut self) -> Result<u32, DecodeError> {
        let mut value = 0u32;
        for shift in (0..35).step_by(7) {
            let [byte] = self.fixed()?;
            value |= u32::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(DecodeError::VarintTooLong)
    }

    /// A length, or `None` for null: the counterpart of `put_length`.
    #[inline(always)]
    pub fn length(&mut self, flexible: bool) -> Result<Option<usize>, DecodeError> {
        let length = match flexible {
            true => (self.uvarint()? as i32).wrapping_sub(1),
            false => self.i32()?,
        };
        Self::checked(length)
    }

    #[inline]
    fn checked(length: i32) -> Result<Option<usize>, DecodeError> {
        match length {
            -1 => Ok(None),
            _ => usize::try_from(length).map(Some).map_err(|_| DecodeError::NegativeLength(length)),
        }
    }

    /// A string that points into the frame, or `None` for null.
    pub fn nullable_text(&mut self, flexible: bool) -> Result<Option<TextView<'a>>, DecodeError> {
        let Some(bytes) = self.nullable_text_bytes(flexible)? else { return Ok(None) };
        let text = TextView::new(bytes);
        match text.length() {
            // U+FFFD takes three bytes. A response may have to repeat the string, so its replaced text must fit too.
            length if length > STRING_MAX => Err(DecodeError::StringTooLong(length)),
            _ => Ok(Some(text)),
        }
    }

    /// A string that no response repeats. Its text may exceed the limit of strings once invalid bytes are replaced.
    #[inline]
    pub fn unbounded_text(&mut self, flexible: bool) -> Result<Option<TextView<'a>>, DecodeError> {
        Ok(self.nullable_text_bytes(flexible)?.map(TextView::new))
    }

    /// The bytes of a string, or `None` for null. They may be invalid UTF-8.
    #[inline(always)]
    pub fn nullable_text_bytes(&mut self, flexible: bool) -> Result<Option<&'a [u8]>, DecodeError> {
        let length = match flexible {
            true => self.length(true)?,
            false => Self::checked(i32::from(self.i16()?))?,
        };
        match length {
            None => Ok(None),
            Some(length) if length > STRING_MAX => Err(DecodeError::StringTooLong(length)),
            Some(length) => self.take(length).map(Some),
        }
    }

    pub fn nullable_string(&mut self, flexible: bool) -> Result<Option<KafkaString>, DecodeError> {
        let Some(text) = self.nullable_text(flexible)? else { return Ok(None) };
        Ok(Some(match (text.lossy(), self.shared) {
            (Cow::Borrowed(text), Some(frame)) => KafkaString::shared(frame, text),
            (text, _) => KafkaString::from(&*text),
        }))
    }

    /// Bytes that point into the frame, or `None` for null.
    #[inline(always)]
    pub fn nullable_slice(&mut self, flexible: bool) -> Result<Option<&'a [u8]>, DecodeError> {
        match self.length(flexible)? {
            None => Ok(None),
            Some(length) => self.take(length).map(Some),
        }
    }

    pub fn nullable_bytes(&mut self, flexible: bool) -> Result<Option<Bytes>, DecodeError> {
        Ok(self.nullable_slice(flexible)?.map(|slice| self.own(slice)))
    }

    fn own(&self, slice: &'a [u8]) -> Bytes {
        match self.shared {
            // `slice_ref` panics for an empty slice that does not lie in the frame.
            Some(frame) if !slice.is_empty() => frame.slice_ref(slice),
            _ => Bytes::copy_from_slice(slice),
        }
    }

    /// The count of an array's elements, or `None` for null. It never exceeds the bytes that remain, nor `ARRAY_MAX`.
    pub fn nullable_count(&mut self, flexible: bool) -> Result<Option<usize>, DecodeError> {
        match self.length(flexible)? {
            Some(count) if count > self.remaining() || count > ARRAY_MAX => {
                Err(DecodeError::TooManyElements { count, remaining: self.remaining() })
            }
            count => self.charge(count.unwrap_or(0)).map(|()| count),
        }
    }

    fn charge(&mut self, count: usize) -> Result<(), DecodeError> {
        self.elements_left = self.elements_left.checked_sub(count).ok_or(DecodeError::ElementLimitReached)?;
        Ok(())
    }

    /// Counts the memory that an array will take against what the length of the frame allows. It is called before the
    /// array is allocated, since its count is only the peer's claim.
    #[inline]
    pub fn charge_memory(&mut self, count: usize, element_bytes: usize) -> Result<(), DecodeError> {
        let charge = count.saturating_mul(element_bytes);
        let too_many = DecodeError::TooManyElements { count, remaining: self.remaining() };
        self.allowance = self.allowance.checked_sub(charge).ok_or(too_many)?;
        Ok(())
    }

    #[inline]
    pub fn tag_count(&mut self) -> Result<u32, DecodeError> {
        match self.uvarint()? {
            count if count > TAGS_MAX => {
                Err(DecodeError::TooManyElements { count: count as usize, remaining: self.remaining() })
            }
            count => self.charge(count as usize).map(|()| count),
        }
    }

    /// Starts a tagged field. Until `close_tag`, the decoder ends where the field does. Returns the field's number, and
    /// what `close_tag` needs.
    pub fn open_tag(&mut self) -> Result<(u32, &'a [u8]), DecodeError> {
        let tag = self.uvarint()?;
        let size = self.uvarint()? as usize;
        let remaining = self.remaining();
        if size > remaining {
            return Err(DecodeError::Truncated { needed: size, remaining });
        }
        let whole = self.data;
        self.data = whole.get(..self.position + size).unwrap_or_default();
        Ok((tag, whole))
    }

    pub fn close_tag(&mut self, whole: &'a [u8]) -> Result<(), DecodeError> {
        let tag_bytes_left = self.remaining();
        self.data = whole;
        if tag_bytes_left == 0 { Ok(()) } else { Err(DecodeError::TagSize { tag_bytes_left }) }
    }

    /// The rest of the tagged field that was started.
    pub fn tag_bytes(&mut self) -> Bytes {
        let rest = self.data.get(self.position..).unwrap_or_default();
        self.position = self.data.len();
        self.own(rest)
    }

    pub fn skip_tag(&mut self) {
        self.position = self.data.len();
    }

    /// All tagged fields of a struct whose schema has none.
    pub fn unknown_tags(&mut self) -> Result<UnknownTags, DecodeError> {
        let mut tags = UnknownTags::NONE;
        for _ in 0..self.tag_count()? {
            let (tag, whole) = self.open_tag()?;
            tags.push(tag, self.tag_bytes());
            self.close_tag(whole)?;
        }
        Ok(tags)
    }

    pub fn skip_tags(&mut self) -> Result<(), DecodeError> {
        for _ in 0..self.tag_count()? {
            let (_, whole) = self.open_tag()?;
            self.skip_tag();
            self.close_tag(whole)?;
        }
        Ok(())
    }

    /// Skips the end of a struct. In flexible versions, that is where its tagged fields are.
    #[inline(always)]
    pub fn end_struct(&mut self, flexible: bool) -> Result<(), DecodeError> {
        match self.data.get(self.position) {
            _ if !flexible => {}
            Some(0) => self.position += 1,
            _ => self.skip_tags()?,
        }
        Ok(())
    }

    /// As `end_struct`, for a struct without tagged fields. `None` if it has some, or if the bytes end.
    #[inline]
    pub fn end_untagged_struct(&mut self, flexible: bool) -> Option<()> {
        match self.data.get(self.position) {
            _ if !flexible => {}
            Some(0) => self.position += 1,
            _ => return None,
        }
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::Wire;
    use crate::version::MessageVersion;

    const OLD: MessageVersion = MessageVersion { version: 0, flexible: false };
    const FLEXIBLE: MessageVersion = MessageVersion { version: 0, flexible: true };

    #[test]
    fn variable_length_numbers_read_as_kafka_reads_them() {
        let cases: [(&[u8], Result<u32, DecodeError>); 6] = [
            (&[0], Ok(0)),
            (&[0x7f], Ok(127)),
            (&[0x80, 1], Ok(128)),
            (&[0xff, 0xff, 0xff, 0xff, 0x0f], Ok(u32::MAX)),
            (&[0x80, 0x80, 0x80, 0x80, 0x80, 0], Err(DecodeError::VarintTooLong)),
            (&[0x80], Err(DecodeError::Truncated { needed: 1, remaining: 0 })),
        ];
        for (bytes, expected) in cases {
            assert_eq!(Decoder::new(bytes).uvarint(), expected, "{bytes:?}");
        }
    }

    #[test]
    fn a_message_with_more_elements_than_the_limit_fails() {
        let bytes = [[0, 0, 0, 1], [0, 0, 0, 2]].concat();
        let read = |bytes: &[u8], elements| {
            <Vec<Vec<bool>> as Wire>::read(&mut Decoder::new(bytes).with_elements_max(elements), OLD)
        };
        let bytes = [bytes, vec![1, 0]].concat();
        assert_eq!(read(&bytes, 3), Ok(vec![vec![true, false]]));
        assert_eq!(read(&bytes, 2), Err(DecodeError::ElementLimitReached));
        assert_eq!(read(&bytes[..8], 1), Err(DecodeError::TooManyElements { count: 2, remaining: 0 }));
    }

    #[test]
    fn claimed_lengths_are_checked() {
        let array = |bytes: &[u8], v| <Option<Vec<i64>> as Wire>::read(&mut Decoder::new(bytes), v);
        let too_many = |count, remaining| Err(DecodeError::TooManyElements { count, remaining });
        assert_eq!(array(&i32::MAX.to_be_bytes(), OLD), too_many(i32::MAX as usize, 0));
        assert_eq!(array(&(-2i32).to_be_bytes(), OLD), Err(DecodeError::NegativeLength(-2)));
        assert_eq!(array(&[0xff, 0xff, 0xff, 0xff, 7], FLEXIBLE), too_many(i32::MAX as usize - 1, 0));
        assert_eq!(array(&[0xff, 0xff, 0xff, 0xff, 0x0f], FLEXIBLE), Err(DecodeError::NegativeLength(-2)));
        assert_eq!(array(&[0], FLEXIBLE), Ok(None));
        let mut many = vec![0; 3_000_000];
        many[..4].copy_from_slice(&1_000_001i32.to_be_bytes());
        assert_eq!(array(&many, OLD), too_many(1_000_001, many.len() - 4));
    }

    #[derive(Clone, Debug, PartialEq)]
    struct Wide([u64; 32]);

    impl Wire for Wide {
        fn read(d: &mut Decoder<'_>, _: MessageVersion) -> Result<Self, DecodeError> {
            d.i8().map(|b| Wide([b as u64; 32]))
        }

        fn write(&self, _: &mut bytes::BytesMut, _: MessageVersion) -> Result<(), crate::EncodeError> {
            Ok(())
        }
    }

    #[test]
    fn memory_stays_in_proportion_to_the_frame() {
        // Each element takes one byte in the frame and 256 in memory. The large array fails before it is allocated.
        for (count, passes) in [(100usize, true), (100_000, false)] {
            let mut bytes = (count as i32).to_be_bytes().to_vec();
            bytes.resize(4 + count, 1);
            let read = <Vec<Wide> as Wire>::read(&mut Decoder::new(&bytes), OLD);
            assert_eq!(read.is_ok(), passes, "{count}");
        }
    }

    #[test]
    fn a_large_frame_allows_a_smaller_multiple_of_its_bytes() {
        assert_eq!(allowance(1000), ALLOWANCE_BASE + 64_000);
        assert_eq!(allowance(100 << 20), ALLOWANCE_BASE + (64 << 20) + 8 * (99 << 20));
    }

    #[test]
    fn strings_share_their_frame_only_when_asked() {
        let frame = Bytes::from(&b"\0\x03abc\xff\xff\0\x02\xff\xfe"[..]);
        let mut d = Decoder::shared(&frame);
        let text = d.nullable_string(false).unwrap().unwrap();
        assert_eq!((text.as_str().as_ptr(), text == "abc"), (frame[2..].as_ptr(), true));
        assert_ne!(text.detached().as_str().as_ptr(), frame[2..].as_ptr());
        assert_eq!(d.nullable_string(false), Ok(None));
        assert_eq!(d.nullable_string(false), Ok(Some(KafkaString::from("\u{fffd}\u{fffd}"))), "as Kafka reads it");
    }

    #[test]
    fn an_invalid_string_is_refused_if_its_replaced_text_is_too_long() {
        for (length, passes) in [(10_000usize, true), (11_000, false)] {
            let mut bytes = (length as i16).to_be_bytes().to_vec();
            bytes.resize(2 + length, 0xFF);
            let read = Decoder::new(&bytes).nullable_string(false);
            assert_eq!(read.map(|text| text.map_or(0, |text| text.len())).ok(), passes.then_some(3 * length));
        }
    }

    #[test]
    fn a_tagged_field_must_fill_its_size() {
        let mut d = Decoder::new(&[0, 2, 1, 1, 9]);
        let (tag, whole) = d.open_tag().unwrap();
        assert_eq!((tag, d.i8()), (0, Ok(1)));
        assert_eq!(d.close_tag(whole), Err(DecodeError::TagSize { tag_bytes_left: 1 }));
        let mut d = Decoder::new(&[0, 1, 1, 9]);
        d.open_tag().unwrap();
        assert_eq!(d.i16(), Err(DecodeError::Truncated { needed: 2, remaining: 1 }), "never reads past its size");
    }
}
