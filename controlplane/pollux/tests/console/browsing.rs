//! Each call of the API, on a node without a login.

use super::visitor::Visitor;
use super::{SMALL_NODE, add_group_and_transaction, announced, assert_refused, connect, run, visit};
use admin_client::Effect;
use client::records::{NewRecord, Producer, ProducerOptions};
use client::{Cluster, TopicPartition};
use serde_json::{Value, json};
use std::time::{Instant, UNIX_EPOCH};

/// Record `n` has the key `n`, and the returned time plus `n`. The partitions take turns.
fn fill(cluster: &mut Cluster, partitions: i32, records: i32) -> i64 {
    let first_time = UNIX_EPOCH.elapsed().unwrap().as_millis() as i64 - i64::from(records);
    let mut producer = Producer::new(cluster, "orders", ProducerOptions::default()).unwrap();
    for number in 0..records {
        let record = NewRecord {
            partition: Some(number % partitions),
            timestamp: Some(first_time + i64::from(number)),
            key: Some(number.to_string().into()),
            value: Some(if number % 1000 == 7 { "Ärger" } else { "fine" }.into()),
            headers: Vec::new(),
        };
        producer.push(record).unwrap();
    }
    producer.flush(cluster);
    first_time
}

fn read(visitor: &Visitor, mut asked: Value) -> Value {
    asked["topic"] = "orders".into();
    // On a loaded machine, the time of a scan can run out.
    crate::common::until("a whole scan", || {
        Some(visitor.post("records/read", asked.clone())).filter(|page| page["partial"] == false)
    })
}

fn column(items: &Value, pointer: &str) -> String {
    let cells = items.as_array().unwrap().iter().map(|item| item.pointer(pointer).unwrap().as_str().unwrap());
    cells.collect::<Vec<_>>().join(" ")
}

fn keys(page: &Value) -> String {
    column(&page["records"], "/key/text")
}

#[test]
fn a_visitor_sees_and_changes_an_open_node() {
    let folder = tempfile::tempdir().unwrap();
    let mut node = run(folder.path(), SMALL_NODE);
    let visitor = visit(&node);
    let mut cluster = connect(&node, None);
    guards(&visitor);
    topics(&visitor);
    seeking(&visitor, fill(&mut cluster, 3, 3000));
    following(&visitor);
    add_group_and_transaction(&mut cluster);
    groups(&visitor);
    mistakes(&visitor);

    let old = json!({ "topic": "orders", "cursor": read(&visitor, json!({ "from": "start", "partition": 0 }))["cursor"], "limit": 1 });
    admin_client::trim_partitions(&mut cluster, &[(TopicPartition::new("orders", 0), 900)].into());
    assert_eq!(keys(&read(&visitor, old.clone())), "2700");
    admin_client::remove_topic(&mut cluster, "orders").unwrap();
    visitor.post("topics", json!({ "name": "orders" }));
    assert_eq!(visitor.call("records/read", &old).status, 400);

    let alone = format!("console --json -b {}", announced(&node, "bootstrap"));
    assert_refused(folder.path(), &format!("{alone} --listen 0.0.0.0:0"), "needs TLS and a login");
    assert_refused(folder.path(), &format!("{SMALL_NODE} --console-allowed-host console.example"), "needs a login");
    let unchecked = format!("{alone} --listen 127.0.0.1:0 -X security.protocol=SASL_PLAINTEXT");
    assert_refused(folder.path(), &unchecked, "checks no login");
    let mut console = run(folder.path(), &format!("{alone} --listen 127.0.0.1:0 --timeout 20s"));
    assert!(visit(&console).get("charts")["note"].as_str().unwrap().contains("0 of 1 brokers"));
    console.stop();
    node.stop();
}

fn guards(visitor: &Visitor) {
    let refusal = visitor.call("topic/delete", &json!({})).body;
    assert!(refusal["message"].as_str().unwrap().ends_with("start it with --console-allow-destructive."), "{refusal}");
    for (target, host, rest, status) in [
        ("GET /", "localhost", "\r\n", 200),
        ("GET /", "other.example", "\r\n", 403),
        ("GET /api/topics", "localhost", "Origin: http://other.example\r\n\r\n", 403),
        ("GET /api/records/export?topic=a", "localhost", "Sec-Fetch-Site: cross-site\r\n\r\n", 403),
        ("GET /../Cargo.toml", "localhost", "\r\n", 404),
        ("GET /api/group/seek", "localhost", "\r\n", 405),
        ("POST /api/topics", "localhost", "Content-Length: 1\r\n\r\n{", 400),
        ("POST /api/records", "localhost", "Content-Length: 16777217\r\n\r\n", 413),
        ("POST /api/login", "localhost", "Content-Length: 65537\r\n\r\n", 413),
    ] {
        let reply = visitor.send(target, host, rest).unwrap();
        assert_eq!(reply.status, status, "{target} at {host}");
        assert!(reply.head.contains("content-security-policy: default-src 'none';"), "{}", reply.head);
    }
}

fn topics(visitor: &Visitor) {
    for (name, partitions) in [("orders", 3), ("Borders", 1), ("words", 2), ("else", 1)] {
        visitor
            .post("topics", json!({ "name": name, "partitions": partitions, "settings": { "segment.ms": "777777" } }));
    }
    let page = visitor.get("topics?search=ORD&sort=partitions&descending=true&skip=1&limit=1");
    assert_eq!((&page["total"], column(&page["items"], "/name")), (&json!(3), "words".to_owned()));
    for (kind, name, key) in [
        ("topic", "orders", "max.message.bytes"),
        ("node", "1", "message.max.bytes"),
        ("group", "billing", "consumer.session.timeout.ms"),
    ] {
        for value in [Some("50000"), None] {
            visitor.post("settings", json!({ "kind": kind, "name": name, "key": key, "value": value }));
            let all = visitor.get(&format!("settings?kind={kind}&name={name}"));
            let setting = all["settings"].as_array().unwrap().iter().find(|it| it["name"] == key).unwrap();
            assert_eq!(setting["value"] == "50000", value.is_some(), "{setting}");
            assert_eq!(setting["is_default"], value.is_none(), "{setting}");
        }
    }
}

fn seeking(visitor: &Visitor, first_time: i64) {
    assert_eq!(column(&visitor.get("topic?name=orders&skip=1")["partitions"]["items"], "/end"), "1000 1000");
    for (mut asked, first, second) in [
        (json!({}), "2998 2999", ""),
        (json!({ "from": "start" }), "0 1", "2 3"),
        (json!({ "from": "time", "time": first_time + 500 }), "500 501", "502 503"),
        (json!({ "from": "offset", "offset": "10", "partition": 1 }), "31 34", "37 40"),
        (json!({ "from": "offset", "offset": i64::MAX.to_string() }), "", ""),
        (json!({ "from": "start", "filter": "äRG" }), "7 1007", "2007"),
        (json!({ "filter": "äRG", "committed": true }), "1007 2007", ""),
    ] {
        asked["limit"] = 2.into();
        let page = read(visitor, asked.clone());
        assert_eq!(keys(&page), first, "{asked}");
        assert_eq!(page["at_end"], second.is_empty(), "{asked}");
        asked["cursor"] = page["cursor"].clone();
        assert_eq!(keys(&read(visitor, asked)), second);
    }
}

fn following(visitor: &Visitor) {
    let end = read(visitor, json!({ "from": "end" }));
    let long = "€".repeat(100_000);
    let headers = json!([{ "key": "<b>", "value": null }]);
    let key = json!({ "base64": "/wA=" });
    let record =
        json!({ "topic": "orders", "partition": 2, "key": key, "value": { "text": long }, "headers": headers });
    assert_eq!(visitor.post("records", record), json!({ "partition": 2, "offset": "1000" }));
    let listed = &read(visitor, json!({ "cursor": end["cursor"] }))["records"][0];
    assert_eq!(listed["key"], json!({ "base64": "/wA=", "size": 2, "truncated": false }));
    assert_eq!(listed["value"], json!({ "text": long[..16383], "size": 300_000, "truncated": true }));
    assert_eq!(listed["headers"], headers);
    assert_eq!(visitor.get("record?topic=orders&partition=2&offset=1000")["value"]["text"], long);
}

fn groups(visitor: &Visitor) {
    for (dry_run, lag) in [(true, 3001), (false, 2601)] {
        let asked = json!({
            "group": "billing", "topic": "orders", "partition": 1, "to": "offset", "offset": "400", "dry_run": dry_run,
        });
        let moved = json!([{ "topic": "orders", "partition": 1, "old": "0", "new": "400" }]);
        assert_eq!(visitor.post("group/seek", asked)["items"], moved);
        assert_eq!(visitor.get("groups?sort=lag")["items"][0]["lag"], lag);
    }
    let group = visitor.get("group?name=billing&sort=lag");
    assert_eq!(group["topics"], json!([{ "topic": "orders", "lag": 2601 }]));
    assert_eq!(column(&group["offsets"]["items"], "/offset"), "400 0 0");
    assert_eq!(visitor.get("transactions")["items"][0]["topics"], json!([{ "topic": "orders", "partitions": [0] }]));
}

fn mistakes(visitor: &Visitor) {
    for (path, body, status) in [
        ("topic?name=missing", json!(null), 404),
        ("group?name=missing", json!(null), 404),
        ("settings?kind=node&name=7", json!(null), 404),
        ("record?topic=orders&partition=0&offset=1000", json!(null), 404),
        ("record?topic=orders&partition=0&offset=-1", json!(null), 404),
        ("records/read", json!({ "topic": "missing" }), 404),
        ("records/read", json!({ "topic": "orders", "partition": 3 }), 404),
        ("records", json!({ "topic": "missing" }), 404),
        ("group/seek", json!({ "group": "missing", "topic": "orders", "to": "end" }), 404),
        ("group/seek", json!({ "group": "billing", "partition": 0, "to": "end" }), 400),
        ("group/seek", json!({ "group": "billing", "to": "offset" }), 400),
        ("records/read", json!({ "topic": "orders", "cursor": "?" }), 400),
        ("records", json!({ "topic": "orders", "key": { "base64": "?" } }), 400),
        ("topics", json!({ "name": "orders" }), 400),
        ("topics", json!({ "name": "n".repeat(40_000) }), 400),
        ("topics?limit=-1", json!(null), 400),
    ] {
        let reply = visitor.call(path, &body);
        assert_eq!(reply.status, status, "{path}: {}", reply.body);
    }
    assert_eq!(visitor.get("topics")["total"], 4);
    assert_eq!(visitor.get("groups")["total"], 1);
}

/// Linux counts the CPU time of a process in ticks of 10 ms.
fn cpu_millis(pid: u32) -> u64 {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap();
    stat.split(' ').skip(13).take(2).map(|ticks| 10 * ticks.parse::<u64>().unwrap()).sum()
}

/// Prints the median time of each answer, the mean CPU time of the console for it, and its size.
#[test]
#[ignore = "a campaign of controlplane/console/README.md"]
fn answers_stay_small_with_10000_partitions() {
    for (topics, partitions) in [(1, 10_000), (100, 100)] {
        let folder = tempfile::tempdir().unwrap();
        let node = run(folder.path(), SMALL_NODE);
        let visitor = visit(&node);
        let mut cluster = connect(&node, None);
        for name in (1..topics).map(|number| format!("t{number}")).chain(["orders".to_owned()]) {
            visitor.post("topics", json!({ "name": name, "partitions": partitions / 2 }));
            // One request cannot create 10,000 partitions.
            admin_client::raise_partition_count(&mut cluster, &name, partitions, Effect::Apply).unwrap();
        }
        fill(&mut cluster, partitions, 30_000);
        add_group_and_transaction(&mut cluster);
        assert_eq!(keys(&read(&visitor, json!({ "limit": 2 }))), "29998 29999");
        for path in ["overview", "topics", "topic?name=orders", "groups", "group?name=billing", "records/read"] {
            let body = if path == "records/read" { json!({ "topic": "orders" }) } else { Value::Null };
            let console = node.part("console").unwrap();
            let cpu_before = cpu_millis(console);
            let mut runs = [(); 5].map(|()| {
                let start = Instant::now();
                let bytes = visitor.post(path, body.clone()).to_string().len();
                (start.elapsed(), bytes)
            });
            runs.sort();
            let (time, bytes) = runs[2];
            let cpu = (cpu_millis(console) - cpu_before) / runs.len() as u64;
            println!("{topics} topics, {path}: {time:.0?}, {cpu} ms of CPU, {bytes} bytes");
            assert!(bytes < 200_000);
        }
    }
}
