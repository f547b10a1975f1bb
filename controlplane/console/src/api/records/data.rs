//! The bytes of records in JSON, their decoded form, and the filter that searches both.

use crate::schema_sources::SchemaSources;
use base64::prelude::{BASE64_STANDARD, Engine};
use client::records::Record;
use schemas::{DecodedData, RecordPart, SchemaDecoder};
use serde_json::{Value, json};

/// About what the JSON around one header takes.
const HEADER_OVERHEAD: usize = 64;
const HEADERS_MAX: usize = 10_000;

/// The default decodes nothing.
#[derive(Default)]
pub(super) struct Decoders {
    key: Option<SchemaDecoder>,
    value: Option<SchemaDecoder>,
}

pub(super) struct DecodedRecord<'a> {
    record: &'a Record,
    key: Field<'a>,
    value: Field<'a>,
}

struct Field<'a> {
    bytes: Option<&'a [u8]>,
    /// `None` if no schema applies.
    decoded: Option<Result<DecodedData, String>>,
}

impl Decoders {
    pub fn new(sources: &SchemaSources, topic: &str, is_wanted: bool) -> Decoders {
        let decoder = |part| sources.decoder(topic, part).filter(|_| is_wanted);
        Decoders { key: decoder(RecordPart::Key), value: decoder(RecordPart::Value) }
    }

    /// It waits for the registry if a schema is not in the cache.
    pub fn decode<'a>(&self, record: &'a Record) -> DecodedRecord<'a> {
        let field = |decoder: &Option<SchemaDecoder>, part, bytes: Option<&'a [u8]>| {
            let decode = |(decoder, bytes): (&SchemaDecoder, _)| {
                decoder.decode(part, bytes, &record.headers).map_err(|reason| reason.to_string()).transpose()
            };
            Field { bytes, decoded: decoder.as_ref().zip(bytes).and_then(decode) }
        };
        DecodedRecord {
            record,
            key: field(&self.key, RecordPart::Key, record.key.as_deref()),
            value: field(&self.value, RecordPart::Value, record.value.as_deref()),
        }
    }
}

impl DecodedRecord<'_> {
    /// `bytes_max` holds for the key, for the value, for the JSON of each, and for all headers together.
    pub fn show(&self, bytes_max: usize) -> Value {
        let record = self.record;
        let mut headers = Vec::new();
        let mut room = bytes_max;
        for header in record.headers.iter().take(HEADERS_MAX) {
            let Some(left) = room.checked_sub(HEADER_OVERHEAD + header.key.len()) else { break };
            let value = header.value.as_deref();
            headers.push(json!({ "key": String::from_utf8_lossy(&header.key), "value": show_bytes(value, left) }));
            room = left.saturating_sub(value.map_or(0, <[u8]>::len));
        }
        json!({
            "partition": record.partition,
            "offset": record.offset.to_string(),
            "timestamp": record.timestamp,
            "key": self.key.show(bytes_max),
            "value": self.value.show(bytes_max),
            "headers_left_out": record.headers.len() - headers.len(),
            "headers": headers,
        })
    }

    /// `filter` is in lower case.
    pub fn contains(&self, filter: &str) -> bool {
        self.record.contains(filter, [self.key.json(), self.value.json()])
    }
}

impl Field<'_> {
    fn json(&self) -> Option<&str> {
        Some(&self.decoded.as_ref()?.as_ref().ok()?.json)
    }

    fn show(&self, bytes_max: usize) -> Value {
        let mut shown = show_bytes(self.bytes, bytes_max);
        match &self.decoded {
            Some(Ok(DecodedData { json, schema })) => {
                shown["decoded"] = show_bytes(Some(json.as_bytes()), bytes_max);
                shown["schema"] = json!(schema);
            }
            Some(Err(reason)) => shown["problem"] = reason.as_str().into(),
            None => {}
        }
        shown
    }
}

fn show_bytes(bytes: Option<&[u8]>, bytes_max: usize) -> Value {
    let Some(bytes) = bytes else { return Value::Null };
    let mut shown = json!({ "size": bytes.len(), "truncated": bytes.len() > bytes_max });
    match str::from_utf8(bytes) {
        Ok(text) => shown["text"] = text[..text.floor_char_boundary(bytes_max)].into(),
        Err(_) => shown["base64"] = BASE64_STANDARD.encode(&bytes[..bytes.len().min(bytes_max)]).into(),
    }
    shown
}
