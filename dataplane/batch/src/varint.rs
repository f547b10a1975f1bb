//! The variable-length integers of records, in zig-zag encoding: at most five bytes for 32 bits, and ten for 64. As in
//! Kafka, encodings that are longer than needed are accepted.

/// The bytes end inside an integer, or the integer is longer than its type allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct VarintError;

/// Reads the first number of `bytes`, and returns it with the bytes after it.
#[inline(always)]
pub(crate) fn read_i32(bytes: &[u8]) -> Result<(i32, &[u8]), VarintError> {
    let (value, rest) = read_encoded_i32(bytes)?;
    Ok((unzigzag(value.into()) as i32, rest))
}

/// As `read_i32`, but returns `None` for a negative number. The lowest bit is the sign, so this takes fewer steps.
#[inline(always)]
pub(crate) fn read_length(bytes: &[u8]) -> Result<(Option<u32>, &[u8]), VarintError> {
    let (value, rest) = read_encoded_i32(bytes)?;
    Ok(((value & 1 == 0).then_some(value >> 1), rest))
}

#[inline(always)]
pub(crate) fn read_i64(bytes: &[u8]) -> Result<(i64, &[u8]), VarintError> {
    let (value, rest) = read_encoded(bytes, 10)?;
    Ok((unzigzag(value), rest))
}

#[inline(always)]
fn read_encoded_i32(bytes: &[u8]) -> Result<(u32, &[u8]), VarintError> {
    let (value, rest) = read_encoded(bytes, 5)?;
    // As in Kafka, higher bits are dropped.
    Ok((value as u32, rest))
}

/// Returns a number in its zig-zag encoding. Almost all numbers of a record have one or two bytes.
#[inline(always)]
fn read_encoded(bytes: &[u8], size_max: usize) -> Result<(u64, &[u8]), VarintError> {
    match bytes {
        [byte @ ..0x80, rest @ ..] => Ok((u64::from(*byte), rest)),
        [low, high @ ..0x80, rest @ ..] => Ok((u64::from(low & 0x7F) | u64::from(*high) << 7, rest)),
        _ => {
            std::hint::cold_path();
            read_long(bytes, size_max)
        }
    }
}

#[inline(always)]
fn unzigzag(value: u64) -> i64 {
    (value >> 1) as i64 ^ -((value & 1) as i64)
}

#[inline]
fn read_long(bytes: &[u8], size_max: usize) -> Result<(u64, &[u8]), VarintError> {
    let mut value: u64 = 0;
    for (i, byte) in bytes.iter().take(size_max).enumerate() {
        value |= u64::from(byte & 0x7F) << (7 * i);
        if byte & 0x80 == 0 {
            return Ok((value, &bytes[i + 1..]));
        }
    }
    Err(VarintError)
}

pub(crate) fn write_i64(out: &mut Vec<u8>, value: i64) {
    let mut rest = ((value << 1) ^ (value >> 63)) as u64;
    while rest >= 0x80 {
        out.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    out.push(rest as u8);
}

/// A 32-bit number has the same encoding as that number with 64 bits.
pub(crate) fn write_i32(out: &mut Vec<u8>, value: i32) {
    write_i64(out, i64::from(value));
}

/// The number of bytes that `write_i64` writes.
pub(crate) fn size_i64(value: i64) -> usize {
    let zigzag = ((value << 1) ^ (value >> 63)) as u64;
    (64 - (zigzag | 1).leading_zeros() as usize).div_ceil(7)
}

pub(crate) fn size_i32(value: i32) -> usize {
    size_i64(i64::from(value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integers_are_read_back_and_have_the_predicted_size() {
        for value in
            [0, 1, -1, 63, 64, -64, -65, 8191, 8192, i64::from(i32::MAX), i64::from(i32::MIN), i64::MAX, i64::MIN]
        {
            let mut out = Vec::new();
            write_i64(&mut out, value);
            assert_eq!(out.len(), size_i64(value), "{value}");
            assert_eq!(read_i64(&out), Ok((value, &[][..])));
            if let Ok(small) = i32::try_from(value) {
                assert_eq!(read_i32(&out), Ok((small, &[][..])));
                assert_eq!(read_length(&out), Ok((u32::try_from(small).ok(), &[][..])));
            }
        }
    }

    #[test]
    fn incomplete_and_too_long_integers_are_refused() {
        assert_eq!(read_i32(&[]), Err(VarintError));
        assert_eq!(read_i32(&[0x80, 0x80]), Err(VarintError));
        assert_eq!(read_i32(&[0x80; 6]), Err(VarintError));
        assert_eq!(read_i64(&[0xFF; 11]), Err(VarintError));
        // Encodings that are longer than needed are accepted.
        assert_eq!(read_i32(&[0x82, 0x00]), Ok((1, &[][..])));
        // Bits above the 32nd are dropped.
        assert_eq!(read_length(&[0x82, 0x80, 0x80, 0x80, 0x70]), Ok((Some(1), &[][..])));
    }
}
