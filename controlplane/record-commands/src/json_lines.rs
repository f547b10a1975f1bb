//! A record as a line of JSON. `parse` reads all that `format` writes, and returns the same bytes.
//! A decoded key or value comes back as its JSON, with the label of its schema.

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use client::records::{Header, NewRecord, Record};
use schemas::{DecodedData, SchemaFailure, SchemaLabel};
use serde::de::{Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::ser::SerializeMap;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;
use serde_json::value::RawValue;
use std::fmt;
use terminal::to_json;

const ADVICE: &str = r#"write one object on each line, such as {"key":"k","value":"v"}, or use --input text"#;

/// `None` if no schema applies.
pub(super) type DecodedPart = Option<Result<DecodedData, SchemaFailure>>;

#[derive(Default)]
pub(super) struct DecodedRecord {
    pub key: DecodedPart,
    pub value: DecodedPart,
}

/// A record of the input, before any encoding.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ParsedRecord {
    pub record: NewRecord,
    pub key: Content,
    pub value: Content,
}

/// How a line gives a key or a value.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Content {
    /// In Base64, or as what could not be decoded. No encoder changes it.
    Bytes,
    Text,
    /// As JSON that is no string.
    Json,
    /// As the JSON of this schema.
    Decoded(SchemaLabel),
}

impl ParsedRecord {
    pub fn of_text(key: Option<Bytes>, value: Bytes) -> ParsedRecord {
        let record = NewRecord { key, value: Some(value), ..NewRecord::default() };
        ParsedRecord { record, key: Content::Text, value: Content::Text }
    }
}

#[derive(Serialize)]
struct RecordOut<'a> {
    topic: &'a str,
    partition: i32,
    offset: i64,
    timestamp: i64,
    #[serde(flatten)]
    content: PairOut<'a>,
    headers: Vec<PairOut<'a>>,
}

/// The key and the value of a record or of a header.
struct PairOut<'a> {
    key: Option<&'a [u8]>,
    value: Option<&'a [u8]>,
    decoded: &'a DecodedRecord,
}

impl Serialize for PairOut<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        let parts = [("key", self.key, &self.decoded.key), ("value", self.value, &self.decoded.value)];
        for (name, bytes, decoded) in parts {
            match (decoded, bytes.map(str::from_utf8).transpose()) {
                (Some(Ok(data)), _) => {
                    let json: &RawValue = serde_json::from_str(&data.json).map_err(serde::ser::Error::custom)?;
                    map.serialize_entry(name, json)?;
                    map.serialize_entry(&format!("{name}_schema"), &data.schema)?;
                }
                (None, Ok(text)) => map.serialize_entry(name, &text)?,
                (Some(Err(_)), _) | (None, Err(_)) => {
                    map.serialize_entry(&format!("{name}_base64"), &bytes.map(|bytes| BASE64_STANDARD.encode(bytes)))?;
                }
            }
            if let Some(Err(reason)) = decoded {
                map.serialize_entry(&format!("{name}_error"), &reason.to_string())?;
            }
        }
        map.end()
    }
}

pub(super) fn format(record: &Record, decoded: &DecodedRecord) -> String {
    let plain = &DecodedRecord::default();
    to_json(&RecordOut {
        topic: &record.topic,
        partition: record.partition,
        offset: record.offset,
        timestamp: record.timestamp,
        content: PairOut { key: record.key.as_deref(), value: record.value.as_deref(), decoded },
        headers: record
            .headers
            .iter()
            .map(|it| PairOut { key: Some(&it.key), value: it.value.as_deref(), decoded: plain })
            .collect(),
    })
}

/// An unknown field is an error, because a misspelled one would lose data.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct RecordIn<'a> {
    #[serde(borrow, deserialize_with = "even_null")]
    key: Option<&'a RawValue>,
    #[serde(deserialize_with = "even_null")]
    value: Option<&'a RawValue>,
    key_base64: Option<String>,
    value_base64: Option<String>,
    key_schema: Option<SchemaLabel>,
    value_schema: Option<SchemaLabel>,
    #[serde(rename = "key_error")]
    _key_error: IgnoredAny,
    #[serde(rename = "value_error")]
    _value_error: IgnoredAny,
    #[serde(deserialize_with = "headers")]
    headers: Vec<Header>,
    partition: Option<i32>,
    timestamp: Option<Value>,
    #[serde(rename = "topic")]
    _topic: IgnoredAny,
    #[serde(rename = "offset")]
    _offset: IgnoredAny,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a header with a key and a value")]
struct HeaderIn<'a> {
    #[serde(borrow)]
    key: Option<&'a RawValue>,
    value: Option<&'a RawValue>,
    key_base64: Option<String>,
    value_base64: Option<String>,
}

pub(super) fn parse(line: &[u8]) -> Result<ParsedRecord, String> {
    let line = str::from_utf8(line).map_err(|_| "it is not UTF-8; convert it with iconv, or use value_base64")?;
    if !line.trim_start().starts_with('{') {
        return Err(format!("it is no JSON object; {ADVICE}"));
    }
    let explain = |error| format!("{} at column {}; {ADVICE}", without_place(&error), error.column());
    let given: RecordIn<'_> = serde_json::from_str(line).map_err(explain)?;
    if given.value.is_none() && given.value_base64.is_none() {
        return Err(r#"it has no field "value"; write "value":null for a tombstone"#.to_owned());
    }
    let timestamp = given.timestamp.as_ref().map(timestamp).transpose()?;
    let (key_bytes, key) = part("key", given.key, given.key_base64, given.key_schema)?;
    let (value_bytes, value) = part("value", given.value, given.value_base64, given.value_schema)?;
    let record =
        NewRecord { partition: given.partition, timestamp, key: key_bytes, value: value_bytes, headers: given.headers };
    Ok(ParsedRecord { record, key, value })
}

/// With a schema, even a string and `null` are JSON for its encoder.
fn part(
    name: &str,
    plain: Option<&RawValue>,
    base64: Option<String>,
    schema: Option<SchemaLabel>,
) -> Result<(Option<Bytes>, Content), String> {
    let content = match (plain.map(RawValue::get), &base64, schema) {
        (Some(json), None, Some(label)) => return Ok((Some(json.to_owned().into()), Content::Decoded(label))),
        (_, _, Some(_)) => return Err(format!("{name}_schema needs {name} without {name}_base64")),
        (_, Some(_), None) => Content::Bytes,
        (Some(json), None, None) if !json.starts_with('"') && json != "null" => Content::Json,
        (_, None, None) => Content::Text,
    };
    Ok((field(name, plain, base64)?, content))
}

/// The parser sees one line at a time, so its own number of the line would mislead.
fn without_place(error: &serde_json::Error) -> String {
    let text = error.to_string();
    text.rsplit_once(" at line ").map_or(&*text, |(reason, _)| reason).to_owned()
}

/// A string stands for its text. Other JSON stays as it is written, so no number loses a digit.
fn field(name: &str, plain: Option<&RawValue>, base64: Option<String>) -> Result<Option<Bytes>, String> {
    let bytes = match (plain.map(RawValue::get).filter(|json| *json != "null"), base64) {
        (None, None) => return Ok(None),
        (Some(_), Some(_)) => Err(format!("it has both {name} and {name}_base64; remove one")),
        (None, Some(text)) => {
            BASE64_STANDARD.decode(text).map_err(|error| format!("{name}_base64 is invalid: {error}"))
        }
        (Some(json), None) if json.starts_with('"') => serde_json::from_str(json)
            .map(String::into_bytes)
            .map_err(|error| format!("the {name} is no Unicode text: {}; use {name}_base64", without_place(&error))),
        (Some(json), None) => Ok(json.into()),
    };
    Ok(Some(bytes?.into()))
}

fn timestamp(given: &Value) -> Result<i64, String> {
    let of_text = || Some(given.as_str()?.parse::<jiff::Timestamp>().ok()?.as_millisecond());
    given.as_i64().or_else(of_text).ok_or_else(|| {
        format!(r#"{given} is no timestamp; write milliseconds since 1970 as a number, or "2026-05-01T14:30:00Z""#)
    })
}

fn even_null<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<&'de RawValue>, D::Error> {
    Deserialize::deserialize(deserializer).map(Some)
}

fn headers<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Header>, D::Error> {
    deserializer.deserialize_any(HeadersVisitor)
}

/// Keeps the order of the headers and repeated names, also in an object.
struct HeadersVisitor;

impl<'de> Visitor<'de> for HeadersVisitor {
    type Value = Vec<Header>;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("a list or an object of headers")
    }

    fn visit_unit<E: Error>(self) -> Result<Vec<Header>, E> {
        Ok(Vec::new())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Vec<Header>, A::Error> {
        let mut headers = Vec::new();
        while let Some(given) = list.next_element::<HeaderIn<'_>>()? {
            let key = field("key", given.key, given.key_base64).map_err(Error::custom)?;
            let value = field("value", given.value, given.value_base64).map_err(Error::custom)?;
            headers.push(Header { key: key.ok_or_else(|| Error::custom("a header has no key"))?, value });
        }
        Ok(headers)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<Vec<Header>, A::Error> {
        let mut headers = Vec::new();
        while let Some((key, value)) = object.next_entry::<String, _>()? {
            headers.push(Header { key: key.into(), value: field("value", value, None).map_err(Error::custom)? });
        }
        Ok(headers)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_forms_keep_their_text_and_their_order() {
        let line = br#"{"key":1.50,"value":{"b":1, "a":2},"headers":{"z":"1","a":null,"z":2},
            "timestamp":"1970-01-01T01:00:02+01:00"}"#;
        let headers = [("z", Some("1")), ("a", None), ("z", Some("2"))];
        let expected = NewRecord {
            partition: None,
            timestamp: Some(2000),
            key: Some("1.50".into()),
            value: Some(r#"{"b":1, "a":2}"#.into()),
            headers: headers.map(|(key, value)| Header { key: key.into(), value: value.map(Bytes::from) }).into(),
        };
        assert_eq!(parse(line), Ok(ParsedRecord { record: expected, key: Content::Json, value: Content::Json }));
    }

    #[test]
    fn a_line_that_could_lose_data_is_refused() {
        for (line, reason) in [
            (r#"{"key":"k"}"#, "tombstone"),
            (r#"{"vaule":"v"}"#, "unknown field `vaule`"),
            (r#"{"value":"a","value":"b"}"#, "duplicate field"),
            (r#"{"value":"a"} {"value":"b"}"#, "trailing characters at column 15"),
            (r#"{"value":"a","value_base64":"YQ=="}"#, "both"),
            (r#"{"value_base64":"!"}"#, "value_base64 is invalid"),
            (r#"{"value":"\ud800"}"#, "no Unicode text"),
            (r#"{"value":"a","timestamp":"01/02/2026"}"#, "no timestamp"),
            (r#"{"value":"a","headers":[{"value":"v"}]}"#, "a header has no key"),
            (r#"{"value_base64":"YQ==","value_schema":{"format":"avro","id":1}}"#, "value_schema needs value"),
            (r#"["k","v"]"#, "no JSON object"),
        ] {
            let error = parse(line.as_bytes()).expect_err(line);
            assert!(error.contains(reason), "{line}: {error}");
        }
    }
}
