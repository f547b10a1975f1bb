//! `pollux consume` and `pollux produce` against the serializers and deserializers of confluent-kafka.

use super::libraries::{printed, python_program};
use crate::cases::case::CaseContext;
use crate::commands::invocation::{PATIENCE, expect_equal, pollux};
use crate::{Result, jvm, topics, wait};
use harness::process::Process;
use harness::scratch_folder;
use serde_json::{Value, json};

const PROGRAM: &str = "schemas.py";
/// A double cannot hold it.
const ID: i64 = (1 << 53) + 1;

/// For each format: the order as our commands show it, and as Python has it.
fn orders() -> [(&'static str, Value, Value); 3] {
    let customer = json!({ "name": "Zoë", "tier": "GOLD" });
    let avro = |placed: &str, code: Value| json!({ "id": ID, "customer": customer, "placed": placed, "total": "-12.50", "items": ["tea"], "note": "ring", "code": code });
    let protobuf = |total: Value| json!({ "id": ID.to_string(), "customer": customer, "placed": "2026-05-01T14:30:00Z", "total": total, "items": ["tea"] });
    let plain = json!({ "id": ID, "customer": customer, "items": ["tea"] });
    [
        ("avro", avro("2026-05-01T14:30:00Z", json!({ "int": 7 })), avro("2026-05-01 14:30:00+00:00", json!(7))),
        (
            "protobuf",
            protobuf(json!({ "currency_code": "EUR", "units": "12", "nanos": 0 })),
            protobuf(json!({ "currencyCode": "EUR", "units": "12" })),
        ),
        ("json", plain.clone(), plain),
    ]
}

pub(super) fn serializers(context: &mut CaseContext<'_>) -> Result<Value> {
    let folder = scratch_folder("registry")?;
    let log = folder.path().join("log");
    let mut registry = python_program(PROGRAM)?;
    registry.arg("registry");
    let _registry = Process::start(registry, "the registry", &log, false)?;
    let url = wait::until("the URL of the registry", PATIENCE, || {
        let lines = std::fs::read_to_string(&log).unwrap_or_default();
        Ok(lines
            .split_inclusive('\n')
            .find(|line| line.starts_with("http://") && line.ends_with('\n'))
            .map(str::to_owned))
    })?;
    let url = url.trim_end();
    for (format, ..) in orders() {
        topics::create(&mut context.raw(), &format!("{}{format}", context.prefix), 1, &[])?;
    }
    let mut write = python_program(PROGRAM)?;
    write.args(["write", url]).arg(jvm::folder().join("golden/schemas"));
    printed(context, write)?;

    let command = |line: &str| pollux(context, line).env("POLLUX_SCHEMA_REGISTRY", url);
    for (format, shown, _) in orders() {
        // The first record has its ids before the data, and the second has GUIDs in headers.
        let decoded = command(&format!("consume ~{format} --until end --decode --json")).text()?;
        let records = decoded.lines().map(serde_json::from_str).collect::<serde_json::Result<Vec<Value>>>()?;
        let facts = |it: &Value| json!([it["key"], it["value"], it["value_schema"]["guid"].is_string()]);
        expect_equal(
            Vec::from_iter(records.iter().map(facts)),
            [json!(["order-1", shown, false]), json!(["order-1", shown, true])],
        )?;

        command(&format!("produce ~{format} --input json")).input(decoded).text()?;
        let message = if format == "protobuf" { "--value-message Order" } else { "" };
        command(&format!("produce ~{format} --encode --encode-keys --key order-1 {message}"))
            .input(shown.to_string())
            .text()?;
    }

    let mut read = python_program(PROGRAM)?;
    read.args(["read", url]);
    let read = printed(context, read)?;
    for (format, _, in_python) in orders() {
        expect_equal(&read[format], &json!(vec![json!(["order-1", in_python]); 5]))?;
    }
    Ok(read)
}
