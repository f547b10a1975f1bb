//! `pollux produce` and `pollux consume` with local schemas, with binary input, and without the object store.
//! The conformance case `app/schemas` has a registry and a real client.

use crate::common::{PATIENCE, Running, until};
use crate::promises::stored::golden_folder;
use harness::process::{self, FinishedProcess};
use serde_json::{Value, json};
use std::net::TcpListener;
use std::process::Command;

const AVRO: &str = "--value-schema order.avsc --schema-reference customer.avsc";
const TYPED: &str = r#"{"id":7,"customer":{"name":"Al"},"placed":0,"total":"1.5","note":"\u202e"}"#;
const SHOWN: &str = r#"{"id":7,"customer":{"name":"Al","tier":"BASIC"},"placed":"1970-01-01T00:00:00Z","total":"1.50","items":[],"note":"\u202e","code":null}"#;

struct Shell {
    node: Running,
    /// The variable names it as the registry, but no command may connect to it.
    registry: TcpListener,
}

impl Shell {
    fn new(node: Running) -> Shell {
        Shell { node: node.ready(), registry: TcpListener::bind("127.0.0.1:0").unwrap() }
    }

    #[track_caller]
    fn run(&self, code: i32, line: &str, input: impl AsRef<[u8]>) -> FinishedProcess {
        let mut command = Command::new(env!("CARGO_BIN_EXE_pollux"));
        command.args(line.split_whitespace()).current_dir(golden_folder().join("schemas")).env_clear();
        command.env("POLLUX_BOOTSTRAP_SERVER", self.node.address().to_string());
        command.env("POLLUX_SCHEMA_REGISTRY", format!("http://{}", self.registry.local_addr().unwrap()));
        let finished = process::run(command, line, input.as_ref(), PATIENCE).unwrap();
        assert_eq!(finished.code, Some(code), "{line}: {finished:?}");
        finished
    }

    /// The lines of `--json`, without the topic.
    #[track_caller]
    fn records(&self, topic_and_options: &str) -> Vec<Value> {
        let out = self.run(0, &format!("consume {topic_and_options} --until end --json"), "").out;
        let mut records: Vec<Value> = out.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        records.iter_mut().for_each(|record| record["topic"] = Value::Null);
        records
    }
}

#[track_caller]
fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is missing in {text:?}");
}

#[test]
fn records_go_through_local_schemas_and_back() {
    let data = tempfile::tempdir().unwrap();
    let shell = Shell::new(Running::start(data.path(), &[]));
    assert_has(&shell.run(2, &format!("produce orders {AVRO}"), TYPED).err, "--value-schema-id ID or --framing bare");
    let lines = format!("{TYPED}\n\n{}\n", TYPED.replace(r#""Al""#, "3"));
    let stopped = shell.run(1, &format!("produce orders {AVRO} --value-schema-id 5 --key k"), lines);
    assert_has(&stopped.err, "line 3: cannot encode the value: the field customer.name: 3 is not a string");
    shell.run(0, "produce orders --input whole", b"\0\0\0\0\x05\x0e\x0a");
    shell.run(0, "produce orders --key k --tombstones", "\n");

    let plain = shell.records("orders");
    assert_eq!(plain[0]["value_base64"], "AAAAAAUOBEFsAAAEAJYAAgbigK4A");
    let text = shell.run(0, &format!("consume orders --until end --keys {AVRO}"), "");
    assert_eq!(text.out, format!("k\t{SHOWN}\n\t{}\nk\t\n", r"\x00\x00\x00\x00\x05\x0e\n"));
    assert_has(&text.err, "partition 0, offset 1: the value shows as bytes: it ends before its last field");
    let decoded = shell.records(&format!("orders {AVRO}"));
    assert_eq!(decoded[0]["value_schema"], json!({ "format": "avro", "id": 5, "name": "shop.Order" }));
    assert_eq!(decoded[1]["value_error"], "it ends before its last field");
    assert_eq!(shell.records(&format!("orders {AVRO} --filter basic")), decoded[..1]);
    assert_eq!(shell.records("orders --filter basic").len(), 0);

    let saved = shell.run(0, &format!("consume orders --until end --json {AVRO}"), "").out;
    shell.run(0, &format!("produce copy --input json {AVRO} --value-schema-id 5"), &saved);
    assert_eq!(shell.records("copy"), plain);

    let keys = "--key-schema order.proto --schema-reference customer.proto --key-message Reason --framing bare";
    shell.run(0, &format!("produce bare {keys} -K ="), r#"{"freeText":"a"}=v"#);
    assert_eq!(shell.records("bare")[0]["key"], "\n\x01a");
    let saved = shell.run(0, &format!("consume bare --until end --json {keys}"), "").out;
    assert_has(&saved, r#""key":{"free_text":"a"},"key_schema":{"format":"protobuf","name":"shop.Refund.Reason"}"#);
    assert_has(&shell.run(1, "produce bare --input json", saved).err, "add --key-schema FILE");

    let labelled = format!(r#"{{"key":"a","key_schema":{{"format":"avro","id":3}},"value":{TYPED}}}"#);
    let stopped = shell.run(1, &format!("produce copy --input json {AVRO} --value-schema-id 5"), labelled);
    assert_has(&stopped.err, "add --encode-keys");

    let binary = b"\0\0\0\0\x07\0\x0a\x05Alice\x10\xe7\x24";
    assert_has(&shell.run(0, "produce cut", binary).err, "--input whole");
    assert_eq!(shell.run(0, "produce cut --input text", binary).err, "");

    shell.registry.set_nonblocking(true).unwrap();
    assert!(shell.registry.accept().is_err(), "the variable alone asks for nothing");
}

#[test]
fn consume_ends_at_its_timeout_while_the_object_store_is_away() {
    let folder = tempfile::tempdir().unwrap();
    let store = folder.path().join("store");
    let settings = [
        &format!("tier.store={}", store.display()),
        "remote.log.storage.system.enable=true",
        "rlmm.config.remote.log.metadata.topic.num.partitions=1",
        "remote.log.manager.task.interval.ms=50",
        "log.retention.check.interval.ms=50",
        "log.initial.task.delay.ms=0",
    ];
    let shell = Shell::new(Running::start(&folder.path().join("data"), &settings));
    let tiered = "--set remote.storage.enable=true --set segment.bytes=1MiB --set local.retention.bytes=1";
    shell.run(0, &format!("topic create events {tiered}"), "");
    shell.run(0, "produce events", format!("{}\n", "x".repeat(999)).repeat(2500));
    until("the first segment to be remote", || {
        let topic: Value = serde_json::from_str(&shell.run(0, "topic describe events --json", "").out).unwrap();
        topic["size_bytes"].as_u64().filter(|size| *size < 2_000_000)
    });
    std::fs::rename(&store, folder.path().join("unmounted")).unwrap();
    let stalled = shell.run(1, "consume events --until end --timeout 3s", "");
    assert_has(&stalled.err, "has sent nothing at offset 0");
    assert_has(&stalled.err, "object store");
}
