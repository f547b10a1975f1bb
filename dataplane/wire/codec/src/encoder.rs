//! Functions that append numbers, lengths, strings and bytes to a message.

use crate::error::EncodeError;
use bytes::{BufMut, Bytes, BytesMut};

/// The value of a field that may not be null in this version.
pub fn present<'a, T>(value: &'a Option<T>, field: &'static str) -> Result<&'a T, EncodeError> {
    value.as_ref().ok_or(EncodeError::NullNotAllowed { field })
}

#[inline]
pub fn put_uvarint(out: &mut BytesMut, mut value: u32) {
    while value >= 0x80 {
        out.put_u8(value as u8 | 0x80);
        value >>= 7;
    }
    out.put_u8(value as u8);
}

/// A length, or `None` for null. Old versions have an int32, which is -1 for null. Flexible ones have a varint of the
/// length plus one, which is 0 for null.
#[inline]
pub fn put_length(out: &mut BytesMut, length: Option<usize>, flexible: bool) -> Result<(), EncodeError> {
    let length = match length {
        None => -1,
        Some(length) => i32::try_from(length).map_err(|_| EncodeError::TooLong(length))?,
    };
    match flexible {
        true => put_uvarint(out, length.wrapping_add(1) as u32),
        false => out.put_i32(length),
    }
    Ok(())
}

pub fn put_string(out: &mut BytesMut, text: Option<&str>, flexible: bool) -> Result<(), EncodeError> {
    let length = text.map_or(-1, |t| i16::try_from(t.len()).unwrap_or(-2));
    match (text, length) {
        (Some(text), -2) => return Err(EncodeError::TooLong(text.len())),
        _ if flexible => put_uvarint(out, (i32::from(length) + 1) as u32),
        _ => out.put_i16(length),
    }
    out.put_slice(text.unwrap_or_default().as_bytes());
    Ok(())
}

pub fn put_bytes(out: &mut BytesMut, bytes: Option<&Bytes>, flexible: bool) -> Result<(), EncodeError> {
    put_length(out, bytes.map(Bytes::len), flexible)?;
    out.put_slice(bytes.map(Bytes::as_ref).unwrap_or_default());
    Ok(())
}
