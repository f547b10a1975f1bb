//! Records with schemas, from a registry and from files.

use super::visitor::Visitor;
use super::{SMALL_NODE, announced, assert_refused, run, visit};
use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::sync::{Arc, Mutex};

const AVRO: &str = r#"{"type":"record","name":"Order","fields":[{"name":"id","type":"long"},
    {"name":"note","type":"string"}]}"#;
const PROTOBUF: &str = r#"syntax = "proto3"; message Other {} message Payment { int32 cents = 1; }"#;
const JSON_SCHEMA: &str = r#"{"title":"<b>Key</b>","type":"object","required":["user"]}"#;
const ORDER: &str = r#"{"id":9007199254740993,"note":"<i>"}"#;

/// A registry with three subjects, which wants a login. Returns its address, and the paths that it is asked for.
fn start_registry() -> (String, Arc<Mutex<Vec<String>>>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let asked = Arc::new(Mutex::new(Vec::new()));
    let paths = asked.clone();
    std::thread::spawn(move || {
        for stream in listener.incoming().map(Result::unwrap) {
            let lines = BufReader::new(&stream).lines().map(Result::unwrap);
            let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
            let path = head[0].split(' ').nth(1).unwrap();
            paths.lock().unwrap().push(path.to_owned());
            let has_login = head.iter().any(|line| line.ends_with(&BASE64_STANDARD.encode("reader:canary")));
            let known = [(1, "orders-value", "AVRO", AVRO), (2, "pay", "PROTOBUF", PROTOBUF)];
            let found = known.into_iter().chain([(3, "orders-key", "JSON", JSON_SCHEMA)]).find(|(id, subject, ..)| {
                path == format!("/schemas/ids/{id}") || path == format!("/subjects/{subject}/versions/latest")
            });
            let (status, body) = match found {
                _ if !has_login => (401, json!({})),
                Some((id, _, kind, schema)) => (200, json!({ "id": id, "schemaType": kind, "schema": schema })),
                None => (404, json!({ "error_code": 40403 })),
            };
            write!(&stream, "HTTP/1.1 {status} Status\r\nConnection: close\r\n\r\n{body}").unwrap();
        }
    });
    (address, asked)
}

#[test]
fn records_are_decoded_and_encoded_with_the_schemas_of_the_operator() {
    let folder = tempfile::tempdir().unwrap();
    let (registry, asked) = start_registry();
    for (name, text) in [("order.avsc", AVRO), ("pay.proto", PROTOBUF), ("password", "canary")] {
        std::fs::write(folder.path().join(name), text).unwrap();
    }
    let options = format!(
        "--console-schema-registry http://reader:canary@{registry} \
         --console-value-schema local=pay.proto,message=Payment,framing=bare --console-key-schema local=order.avsc"
    );
    let mut node = run(folder.path(), &format!("{SMALL_NODE} {options}"));
    let visitor = visit(&node);
    for name in ["orders", "local"] {
        visitor.post("topics", json!({ "name": name, "partitions": 1 }));
    }
    with_registry(&visitor);
    with_files(&visitor);

    asked.lock().unwrap().clear();
    let value = json!({ "encode": { "json": "{}", "subject": "../../config?a=b" } });
    assert_eq!(visitor.call("records", &json!({ "topic": "missing", "value": value })).status, 404);
    assert_eq!(visitor.call("records", &json!({ "topic": "orders", "value": value })).status, 400);
    assert_eq!(*asked.lock().unwrap(), ["/subjects/..%2F..%2Fconfig%3Fa%3Db/versions/latest"]);

    let alone = format!("console --json --listen 127.0.0.1:0 -b {}", announced(&node, "bootstrap"));
    let login = "--schema-registry-user reader --schema-registry-password-file password";
    let console = run(folder.path(), &format!("{alone} --schema-registry http://{registry} {login}"));
    let first = visit(&console).get("record?topic=orders&partition=0&offset=0&decode=true");
    assert_eq!(first["value"]["decoded"]["text"], ORDER);
    for (line, reason) in [
        (format!("{SMALL_NODE} --console-value-schema a=missing.avsc"), "missing.avsc"),
        (format!("{alone} --value-schema order.avsc"), "write TOPIC=FILE"),
        (format!("{alone} --key-schema a=order.avsc --key-schema a=pay.proto"), "two schemas"),
        (format!("{alone} --schema-registry registry"), "like https://HOST:PORT"),
    ] {
        assert_refused(folder.path(), &line, reason);
    }
    let arguments_of = |pid| std::fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap();
    let arguments = [node.process.id(), node.part("console").unwrap()].map(arguments_of).concat();
    node.stop();
    assert!(!arguments.contains("canary") && !node.log().contains("canary"), "{arguments}");
}

fn bytes_of(data: &Value) -> Vec<u8> {
    let of_base64 = || BASE64_STANDARD.decode(data["base64"].as_str().unwrap()).unwrap();
    data["text"].as_str().map_or_else(of_base64, Vec::from)
}

#[track_caller]
fn assert_unsent(visitor: &Visitor, record: Value, status: u16, reason: &str) {
    let reply = visitor.call("records", &record);
    assert!(reply.status == status && reply.body.to_string().contains(reason), "{record}: {}", reply.body);
}

fn with_registry(visitor: &Visitor) {
    let key = json!({ "encode": { "json": r#"{"user": 1}"# } });
    visitor.post("records", json!({ "topic": "orders", "key": key, "value": { "encode": { "json": ORDER } } }));
    for value in [
        json!({ "encode": { "json": r#"{"cents":300}"#, "subject": "pay", "message": "Payment" } }),
        json!({ "base64": BASE64_STANDARD.encode(b"\0\0\0\0\x09unknown") }),
        json!({ "base64": BASE64_STANDARD.encode(b"\0\0\0\0\x01\xff") }),
        json!({ "text": "plain" }),
    ] {
        visitor.post("records", json!({ "topic": "orders", "value": value }));
    }
    let read = |decode: bool, filter: &str| {
        let asked = json!({ "topic": "orders", "from": "start", "decode": decode, "filter": filter });
        crate::common::until("a whole scan", || {
            let page = visitor.post("records/read", asked.clone());
            page["records"].as_array().cloned().filter(|_| page["at_end"] == true)
        })
    };
    let [order, payment, unknown, broken, plain] = &read(true, "")[..] else { panic!("five records") };
    assert_eq!(bytes_of(&order["value"]), b"\0\0\0\0\x01\x82\x80\x80\x80\x80\x80\x80\x20\x06<i>");
    assert_eq!(order["value"]["decoded"]["text"], ORDER);
    assert_eq!(order["key"]["schema"], json!({ "format": "json", "id": 3, "name": "<b>Key</b>" }));
    assert_eq!(bytes_of(&payment["value"]), b"\0\0\0\0\x02\x02\x02\x08\xac\x02");
    assert_eq!(payment["value"]["decoded"]["text"], r#"{"cents":300}"#);
    for (record, reason) in [(unknown, "schema 9"), (broken, "does not fit")] {
        assert!(record["value"]["problem"].as_str().unwrap().contains(reason), "{record}");
        assert!(record["value"]["decoded"].is_null() && bytes_of(&record["value"]).starts_with(b"\0\0\0\0"));
    }
    assert_eq!(plain["value"], json!({ "size": 5, "truncated": false, "text": "plain" }));
    assert!(read(false, "").iter().all(|record| record["value"].as_object().unwrap().len() == 3));

    assert_eq!([true, false].map(|decode| read(decode, "740993").len()), [1, 0]);
    let file = visitor.download("records/export?topic=orders&decode=true&filter=CENTS").finish().unwrap();
    assert_eq!(serde_json::from_str::<Value>(&file).unwrap()["value_base64"], payment["value"]["base64"]);

    for (encode, reason) in [
        (json!({ "json": r#"{"id":"one","note":""}"# }), "the field id"),
        (json!({ "json": "{}", "subject": "missing" }), "subject missing"),
        (json!({ "json": "{}", "url": "registry" }), "unknown field"),
    ] {
        assert_unsent(visitor, json!({ "topic": "orders", "value": { "encode": encode } }), 400, reason);
    }
    assert_unsent(visitor, json!({ "topic": "orders", "headers": [{ "key": "a", "value": key }] }), 400, "no schema");
    assert_eq!(read(false, "").len(), 5);
}

fn with_files(visitor: &Visitor) {
    let value = json!({ "encode": { "json": r#"{"cents":1}"# } });
    visitor.post("records", json!({ "topic": "local", "key": { "text": "\u{2}\u{2}a" }, "value": value }));
    let record = visitor.get("record?topic=local&partition=0&offset=0&decode=true");
    assert_eq!(bytes_of(&record["value"]), b"\x08\x01");
    assert_eq!(record["value"]["schema"], json!({ "format": "protobuf", "name": "Payment" }));
    assert_eq!(record["key"]["decoded"]["text"], r#"{"id":1,"note":"a"}"#);
    assert_unsent(visitor, json!({ "topic": "local", "key": { "encode": { "json": ORDER } } }), 403, "id=ID");
}
