//! Sends a record that a visitor has typed.

use crate::api::call::{Answer, Call, parse_json};
use crate::failure::Failure;
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use client::Cluster;
use client::records::{Header, NewRecord, Producer, ProducerOptions};
use schemas::RecordPart;
use serde::Deserialize;
use serde_json::json;

#[derive(Deserialize)]
struct Sending {
    topic: String,
    partition: Option<i32>,
    key: Option<Input>,
    value: Option<Input>,
    headers: Option<Vec<NewHeader>>,
}

#[derive(Deserialize)]
struct NewHeader {
    key: String,
    value: Option<Input>,
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum Input {
    Text(String),
    Base64(String),
    Encode(Encoding),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Encoding {
    json: String,
    subject: Option<String>,
    message: Option<String>,
}

impl Input {
    fn into_bytes(self, encode: impl FnOnce(Encoding) -> Result<Vec<u8>, Failure>) -> Result<Bytes, Failure> {
        match self {
            Input::Text(text) => Ok(text.into()),
            Input::Base64(text) => match BASE64_STANDARD.decode(text.split_whitespace().collect::<String>()) {
                Ok(bytes) => Ok(bytes.into()),
                Err(error) => Err(Failure::Invalid(format!("The text is not Base64. {error}"))),
            },
            Input::Encode(encoding) => encode(encoding).map(Bytes::from),
        }
    }
}

pub(in crate::api) fn send(cluster: &mut Cluster, call: &Call<'_>) -> Answer {
    let Sending { topic, partition, key, value, headers: typed_headers } = parse_json(call.body)?;
    // This comes first, so that only a visitor who may describe the topic makes the console ask the registry.
    let mut producer = Producer::new(cluster, &topic, ProducerOptions::default())?;
    let mut headers = Vec::new();
    for NewHeader { key, value } in typed_headers.unwrap_or_default() {
        let refuse = |_| Err(Failure::Invalid("A header has no schema. Give its text or Base64.".into()));
        headers.push(Header { key: key.into(), value: value.map(|value| value.into_bytes(refuse)).transpose()? });
    }
    let mut bytes_of = |part: RecordPart, input: Option<Input>| {
        let encode = |Encoding { json, subject, message }| {
            let encoder = call.sources.schemas.encoder(&topic, part, subject, message.as_deref())?;
            let unfit = |error| Failure::Invalid(format!("The {} does not fit its schema: {error}.", part.name()));
            encoder.encode(part, json.as_bytes(), &mut headers).map_err(unfit)
        };
        input.map(|input| input.into_bytes(encode)).transpose()
    };
    let key = bytes_of(RecordPart::Key, key)?;
    let value = bytes_of(RecordPart::Value, value)?;
    let delivery = producer.send_one(cluster, NewRecord { partition, timestamp: None, key, value, headers })?;
    Ok(json!({ "partition": delivery.partition, "offset": delivery.offset.to_string() }))
}
