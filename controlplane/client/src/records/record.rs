//! A record before it is sent, and after it is read.

use bytes::Bytes;
use std::sync::Arc;

/// The largest record that a producer takes. By default, a broker refuses a record of more than 1 MiB.
pub const RECORD_BYTES_MAX: usize = 256 << 20;
/// About how many bytes the lengths and deltas take in a batch.
const RECORD_OVERHEAD: usize = 12;
const HEADER_OVERHEAD: usize = 4;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header {
    pub key: Bytes,
    pub value: Option<Bytes>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewRecord {
    /// Without it, the producer chooses by the key.
    pub partition: Option<i32>,
    /// Milliseconds since 1970. Without it, the producer takes the present time.
    pub timestamp: Option<i64>,
    pub key: Option<Bytes>,
    pub value: Option<Bytes>,
    pub headers: Vec<Header>,
}

/// Its bytes are parts of a whole response or batch, and keep that in memory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    pub topic: Arc<str>,
    pub partition: i32,
    pub offset: i64,
    /// Milliseconds since 1970, or -1 if the record has no timestamp.
    pub timestamp: i64,
    pub key: Option<Bytes>,
    pub value: Option<Bytes>,
    pub headers: Vec<Header>,
}

impl Record {
    /// Whether the key, the value or a header has `text`, which is in lower case. It also finds text inside binary
    /// formats. `decoded` has the texts that stand for the key and the value.
    pub fn contains(&self, text: &str, decoded: [Option<&str>; 2]) -> bool {
        let parts = decoded.into_iter().zip([&self.key, &self.value]);
        let parts = parts.filter_map(|(decoded, bytes)| decoded.map(str::as_bytes).or(bytes.as_deref()));
        let headers = self.headers.iter().flat_map(|header| header.value.iter().chain([&header.key]));
        let mut fields = parts.chain(headers.map(|field| &field[..]));
        text.is_empty() || fields.any(|field| String::from_utf8_lossy(field).to_lowercase().contains(text))
    }
}

impl NewRecord {
    /// About how many bytes it takes in a batch without compression.
    pub(super) fn size(&self) -> usize {
        let length = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
        let headers = self.headers.iter().map(|header| HEADER_OVERHEAD + header.key.len() + length(&header.value));
        RECORD_OVERHEAD + length(&self.key) + length(&self.value) + headers.sum::<usize>()
    }
}
