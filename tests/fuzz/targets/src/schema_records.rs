//! Records in Avro, Protobuf and JSON, from their framing to their JSON and back.

use crate::{depth, golden, memory};
use schemas::{RecordPart, SchemaDecoder, SchemaEncoder, SchemaFile, SchemaFraming};
use serde_json::Value;
use std::sync::LazyLock;

/// A count in Avro may reserve the whole limit on the memory of a record, and its JSON comes on top.
const MEMORY_BASE: u64 = 256 << 20;
const ORDERS: [(&str, &str); 3] = [
    ("avsc", r#"{"id":7,"customer":{"name":"Al"},"placed":1,"total":"-1.5","items":["a","b"],"note":"n","code":3}"#),
    (
        "proto",
        r#"{"id":7,"customer":{"tier":"GOLD"},"placed":"2026-05-01T14:30:00Z","total":{"units":1},"items":["a"],
            "extra":{"@type":"/shop.Refund","counts":{"a":1}}}"#,
    ),
    ("json", r#"{"id":7,"customer":{"name":"Al\n"},"items":["a"]}"#),
];

static SCHEMAS: LazyLock<[SchemaFile; 3]> = LazyLock::new(|| {
    ORDERS.map(|(extension, _)| {
        let path = |name: &str| golden::path(&format!("schemas/{name}.{extension}"));
        SchemaFile::read(&path("order"), &[path("customer")], None).expect("a valid sample")
    })
});

/// The first byte chooses the format.
pub fn schema_record(data: &[u8]) {
    let Some((format, bytes)) = data.split_first() else { return };
    let file = &SCHEMAS[usize::from(*format) % ORDERS.len()];
    let decode = |bytes: &[u8]| {
        let decoder = SchemaDecoder::of_file(file.clone(), Some(SchemaFraming::Confluent));
        decoder.decode(RecordPart::Value, bytes, &[]).map(|decoded| decoded.expect("a file always applies"))
    };
    let Ok(decoded) = memory::bounded(data, 1, MEMORY_BASE, || decode(bytes)) else { return };
    depth::reached();
    assert!(!decoded.json.contains('\n'));
    // A reader checks neither a JSON Schema nor the precision of a decimal, so a writer may refuse what it has read.
    let encoder = SchemaEncoder::of_file(file, decoded.schema.id).expect("a valid sample");
    let Ok(again) = encoder.encode(RecordPart::Value, decoded.json.as_bytes(), &mut Vec::new()) else { return };
    let again = decode(&again).expect("what was written can be read");
    if again.schema == decoded.schema {
        let parse = |json: &str| serde_json::from_str::<Value>(json).expect("valid JSON");
        assert_eq!(parse(&again.json), parse(&decoded.json));
    }
}

pub fn schema_record_seeds() -> Vec<Vec<u8>> {
    let seed = |(format, (file, (_, order))): (u8, (&SchemaFile, (&str, &str)))| {
        let encoder = SchemaEncoder::of_file(file, Some(1)).expect("a valid sample");
        [vec![format], encoder.encode(RecordPart::Value, order.as_bytes(), &mut Vec::new()).expect("it fits")].concat()
    };
    (0..).zip(SCHEMAS.iter().zip(ORDERS)).map(seed).collect()
}
