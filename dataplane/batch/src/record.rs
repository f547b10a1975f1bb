//! One record of a batch: a borrowed view that checks all lengths.

use crate::varint;

/// Why bytes are not a record.
///
/// The variants have no fields, and `let else` returns them. With fields, the compiler would keep the error and the
/// parsed slices in the same place of the stack, and each number of a record would wait for a store: 47 ns for a record
/// instead of 28.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    #[error("the number of records is negative")]
    NegativeCount,
    #[error("the bytes end inside a record")]
    Short,
    #[error("a record's length is negative")]
    NegativeLength,
    #[error("an integer in a record is too long")]
    Varint,
    #[error("the headers of a record are invalid")]
    Headers,
    #[error("the length of a record does not match its fields")]
    Length,
    #[error("bytes follow the last record")]
    Trailing,
}

impl From<varint::VarintError> for RecordError {
    fn from(_: varint::VarintError) -> RecordError {
        RecordError::Varint
    }
}

/// A record that borrows the bytes of its batch. `decode` has read all headers once, so reading them again cannot fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordView<'a> {
    /// Kafka does not use these bits. They are kept, so that a record is written as it was read.
    pub attributes: u8,
    pub timestamp_delta: i64,
    pub offset_delta: i32,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    /// All bytes of the record, with its length field.
    pub size: usize,
    headers_count: u32,
    headers: &'a [u8],
}

/// A header of a record. In Kafka the key is UTF-8. Here it may be any bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeaderView<'a> {
    pub key: &'a [u8],
    pub value: Option<&'a [u8]>,
}

impl<'a> RecordView<'a> {
    /// A record to be written. `headers` has the encoded headers. `encode` gets the deltas.
    pub(crate) fn new(key: Option<&'a [u8]>, value: Option<&'a [u8]>, headers_count: usize, headers: &'a [u8]) -> Self {
        let headers_count = u32::try_from(headers_count).expect("headers fit into a record");
        RecordView { attributes: 0, timestamp_delta: 0, offset_delta: 0, key, value, size: 0, headers_count, headers }
    }

    /// Reads the first record of `bytes`, and returns it with the bytes after it.
    #[inline(always)]
    pub fn decode(bytes: &'a [u8]) -> Result<(RecordView<'a>, &'a [u8]), RecordError> {
        let (length, fields) = varint::read_length(bytes)?;
        let Some(length) = length else { return Err(RecordError::NegativeLength) };
        let Some((fields, rest)) = fields.split_at_checked(length as usize) else { return Err(RecordError::Short) };
        let size = bytes.len() - rest.len();

        let Some((attributes, fields)) = fields.split_first() else { return Err(RecordError::Short) };
        let (timestamp_delta, fields) = varint::read_i64(fields)?;
        let (offset_delta, fields) = varint::read_i32(fields)?;
        let (key, fields) = nullable(fields)?;
        let (value, fields) = nullable(fields)?;
        let (headers_count, headers) = match fields {
            // Most records have no headers.
            [0, none @ ..] if none.is_empty() => (0, none),
            _ => check_headers(fields)?,
        };
        let attributes = *attributes;
        let view = RecordView { attributes, timestamp_delta, offset_delta, key, value, size, headers_count, headers };
        Ok((view, rest))
    }

    pub fn headers(&self) -> impl Iterator<Item = HeaderView<'a>> + use<'a> {
        let mut rest = self.headers;
        (0..self.headers_count).map(move |_| {
            let (header, after) = decode_header(rest).expect("the headers were walked when decoded");
            rest = after;
            header
        })
    }

    /// Writes the record as Kafka does, with these deltas.
    pub(crate) fn encode(&self, timestamp_delta: i64, offset_delta: i32, out: &mut Vec<u8>) {
        let prefix_size = 1
            + varint::size_i64(timestamp_delta)
            + varint::size_i32(offset_delta)
            + nullable_size(self.key)
            + nullable_size(self.value)
            + varint::size_i64(i64::from(self.headers_count));
        out.reserve(prefix_size + self.headers.len() + 5);
        varint::write_i32(out, length_i32(prefix_size + self.headers.len()));
        out.push(self.attributes);
        varint::write_i64(out, timestamp_delta);
        varint::write_i32(out, offset_delta);
        write_nullable(out, self.key);
        write_nullable(out, self.value);
        varint::write_i64(out, i64::from(self.headers_count));
        out.extend_from_slice(self.headers);
    }
}

/// Reads a length and that many bytes. As in Kafka, any negative length means null.
#[inline(always)]
fn nullable(fields: &[u8]) -> Result<(Option<&[u8]>, &[u8]), RecordError> {
    let (length, fields) = varint::read_length(fields)?;
    let Some(length) = length else { return Ok((None, fields)) };
    let Some((bytes, fields)) = fields.split_at_checked(length as usize) else { return Err(RecordError::Short) };
    Ok((Some(bytes), fields))
}

/// Checks the last fields of a record. Returns the number of headers, and their bytes.
#[inline(always)]
fn check_headers(fields: &[u8]) -> Result<(u32, &[u8]), RecordError> {
    let (count, headers) = varint::read_length(fields)?;
    // Each header has at least two bytes. This check limits the loop below.
    let Some(count) = count.filter(|count| *count as usize <= headers.len()) else { return Err(RecordError::Headers) };
    let mut after = headers;
    for _ in 0..count {
        (_, after) = decode_header(after)?;
    }
    if after.is_empty() { Ok((count, headers)) } else { Err(RecordError::Length) }
}

#[inline(always)]
fn decode_header(fields: &[u8]) -> Result<(HeaderView<'_>, &[u8]), RecordError> {
    let (key, fields) = nullable(fields)?;
    let key = key.ok_or(RecordError::Headers)?;
    let (value, fields) = nullable(fields)?;
    Ok((HeaderView { key, value }, fields))
}

fn nullable_size(bytes: Option<&[u8]>) -> usize {
    bytes.map_or(1, |bytes| varint::size_i32(length_i32(bytes.len())) + bytes.len())
}

fn write_nullable(out: &mut Vec<u8>, bytes: Option<&[u8]>) {
    match bytes {
        None => varint::write_i32(out, -1),
        Some(bytes) => {
            varint::write_i32(out, length_i32(bytes.len()));
            out.extend_from_slice(bytes);
        }
    }
}

/// Writes a length and the bytes. Callers write far less than 2 GiB, which is the limit of a batch.
fn length_i32(length: usize) -> i32 {
    i32::try_from(length).expect("no part of a batch reaches 2 GiB")
}

/// Iterates over uncompressed records, as many as the header counts. An error is the last item. Bytes after the last
/// record are an error.
#[derive(Clone, Debug)]
pub struct Records<'a> {
    rest: &'a [u8],
    left: Result<u32, RecordError>,
}

impl<'a> Records<'a> {
    /// `body` is uncompressed.
    pub fn new(body: &'a [u8], records_count: i32) -> Records<'a> {
        let left = u32::try_from(records_count).map_err(|_| RecordError::NegativeCount);
        let left = if left == Ok(0) && !body.is_empty() { Err(RecordError::Trailing) } else { left };
        Records { rest: body, left }
    }

    fn stop(&mut self, error: RecordError) -> Result<RecordView<'a>, RecordError> {
        self.left = Ok(0);
        Err(error)
    }
}

impl<'a> Iterator for Records<'a> {
    type Item = Result<RecordView<'a>, RecordError>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let left = match self.left {
            Ok(0) => return None,
            Ok(left) => left - 1,
            Err(error) => return Some(self.stop(error)),
        };
        match RecordView::decode(self.rest) {
            Ok((_, rest)) if left == 0 && !rest.is_empty() => Some(self.stop(RecordError::Trailing)),
            Ok((record, rest)) => {
                self.rest = rest;
                self.left = Ok(left);
                Some(Ok(record))
            }
            Err(error) => Some(self.stop(error)),
        }
    }
}

pub(crate) fn encode_headers(headers: &[HeaderView<'_>]) -> Vec<u8> {
    let mut out = Vec::new();
    for header in headers {
        write_nullable(&mut out, Some(header.key));
        write_nullable(&mut out, header.value);
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encoded() -> Vec<u8> {
        let headers = [HeaderView { key: b"h", value: Some(b"x") }, HeaderView { key: b"", value: None }];
        let mut out = Vec::new();
        RecordView::new(None, Some(b"value"), 2, &encode_headers(&headers)).encode(-7, 3, &mut out);
        out
    }

    #[test]
    fn a_record_round_trips() {
        let bytes = encoded();
        let (view, rest) = RecordView::decode(&bytes).expect("a good record");
        assert!(rest.is_empty());
        assert_eq!((view.timestamp_delta, view.offset_delta, view.size), (-7, 3, bytes.len()));
        assert_eq!((view.key, view.value), (None, Some(&b"value"[..])));
        let headers: Vec<_> = view.headers().collect();
        assert_eq!(headers, [HeaderView { key: b"h", value: Some(b"x") }, HeaderView { key: b"", value: None }]);
        let mut again = Vec::new();
        view.encode(-7, 3, &mut again);
        assert_eq!(again, bytes);
    }

    #[test]
    fn a_record_with_missing_bytes_or_a_wrong_length_is_refused() {
        let bytes = encoded();
        for cut in 0..bytes.len() {
            assert!(RecordView::decode(&bytes[..cut]).is_err(), "cut at {cut}");
        }
        // The length is one byte. A larger length leaves bytes over, and a smaller one cuts a field.
        for change in [-2i8, 2] {
            let mut wrong = bytes.clone();
            wrong[0] = wrong[0].wrapping_add_signed(change);
            wrong.push(0);
            assert!(RecordView::decode(&wrong).is_err(), "{change}");
        }
        assert_eq!(RecordView::decode(&[1]), Err(RecordError::NegativeLength));
    }

    #[test]
    fn the_number_of_headers_is_limited_by_the_bytes() {
        // length 6, attributes, deltas 0 0, null key and value, then a count.
        let with_count = |count: u8| RecordView::decode(&[12, 0, 0, 0, 1, 1, count]).map(|(r, _)| r.headers_count);
        assert_eq!(with_count(0), Ok(0));
        assert_eq!(with_count(1), Err(RecordError::Headers), "a negative count");
        assert_eq!(with_count(2), Err(RecordError::Headers), "more than bytes");
        // One header whose key is null.
        assert_eq!(RecordView::decode(&[16, 0, 0, 0, 1, 1, 2, 1, 1]), Err(RecordError::Headers));
    }

    #[test]
    fn the_number_of_records_has_to_be_exact() {
        let one = encoded();
        let two: Vec<u8> = one.iter().chain(&one).copied().collect();
        let count = |body: &[u8], count| Records::new(body, count).collect::<Result<Vec<_>, _>>().map(|r| r.len());
        assert_eq!(count(&two, 2), Ok(2));
        assert_eq!(count(&two, 1), Err(RecordError::Trailing));
        assert_eq!(count(&two, 3), Err(RecordError::Varint));
        assert_eq!(count(&two, 0), Err(RecordError::Trailing));
        assert_eq!(count(&two, -1), Err(RecordError::NegativeCount));
        assert_eq!(count(&[], 0), Ok(0));
    }
}
