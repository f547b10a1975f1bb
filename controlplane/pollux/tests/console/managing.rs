//! Deleting, trimming, exporting and resending, and the modes that forbid them.

use super::visitor::Visitor;
use super::{SMALL_NODE, add_group_and_transaction, announced, connect, run, visit};
use admin_client::NewTopic;
use client::records::{Header, NewRecord, Producer, ProducerOptions, SendOutcome};
use client::{Cluster, ErrorKind};
use serde_json::{Value, json};
use std::path::Path;
use std::time::UNIX_EPOCH;

const DAY_MS: i64 = 86_400_000;
const CHANGING: [&str; 5] = ["settings", "topics", "records", "records/resend", "group/seek"];
const DESTROYING: [&str; 7] =
    ["topic/delete", "topic/trim", "users", "user/password", "user/delete", "acls", "acls/delete"];

#[test]
fn the_operator_decides_what_visitors_may_change() {
    let folder = tempfile::tempdir().unwrap();
    let mut node = run(folder.path(), &format!("{SMALL_NODE} --console-read-only"));
    let bootstrap = announced(&node, "bootstrap");
    let alone = format!("console --json --listen 127.0.0.1:0 -b {bootstrap}");
    let consoles = [alone.clone(), format!("{alone} --allow-destructive")].map(|line| run(folder.path(), &line));
    let [watcher, careful, owner] = [&node, &consoles[0], &consoles[1]].map(visit);
    let mut cluster = connect(&node, None);

    units(&careful);
    fill(&mut cluster);
    modes(&watcher, &careful, &mut cluster);
    times(&careful);
    exporting(&watcher, &careful, folder.path(), &bootstrap);
    resending(&careful);
    trimming(&owner);
    deleting(&owner);
    broken_export(&owner, &mut cluster);
    node.stop();
}

fn now() -> i64 {
    UNIX_EPOCH.elapsed().unwrap().as_millis() as i64
}

fn produce(cluster: &mut Cluster, topic: &str, records: impl Iterator<Item = NewRecord>) {
    let mut producer = Producer::new(cluster, topic, ProducerOptions::default()).unwrap();
    records.for_each(|record| producer.push(record).unwrap());
    assert!(producer.flush(cluster).iter().all(|outcome| matches!(outcome, SendOutcome::Stored(_))));
}

/// Each of the two partitions of `orders` gets 300 records. The first 10 are 9 days old, and have awkward bytes.
fn fill(cluster: &mut Cluster) {
    let header =
        |key: &'static [u8], value: Option<&'static [u8]>| Header { key: key.into(), value: value.map(Into::into) };
    let record = |number: i32| NewRecord {
        partition: Some(number % 2),
        timestamp: Some(now() - if number < 20 { 9 * DAY_MS } else { DAY_MS }),
        key: (number != 0).then(|| number.to_string().into()),
        value: match number {
            0 => Some((0..=255).cycle().take(300_000).collect()),
            1 => None,
            2 => Some("".into()),
            3 => Some("{\"a\": 1.0}\r\n\u{2028}\0".into()),
            _ => Some(format!("Order {number}").into()),
        },
        headers: match number {
            ..20 => vec![header(b"z", Some(b"\xff")), header(b"a", None), header(b"z", Some(b""))],
            _ => Vec::new(),
        },
    };
    produce(cluster, "orders", (0..600).map(record));
    add_group_and_transaction(cluster);
}

#[track_caller]
fn assert_fails(visitor: &Visitor, path: &str, body: Value, status: u16, reason: &str) {
    let reply = visitor.call(path, &body);
    assert_eq!(reply.status, status, "{path}: {}", reply.body);
    assert!(reply.body["message"].as_str().unwrap().contains(reason), "{path}: {}", reply.body);
}

fn units(visitor: &Visitor) {
    visitor.post("topics", json!({ "name": "orders", "partitions": 2, "settings": { "retention.ms": "30d" } }));
    visitor.post("settings", json!({ "kind": "topic", "name": "orders", "key": "retention.bytes", "value": "1GiB" }));
    let all = visitor.get("settings?kind=topic&name=orders");
    let value = |name| &all["settings"].as_array().unwrap().iter().find(|it| it["name"] == name).unwrap()["value"];
    assert_eq!([value("retention.ms"), value("retention.bytes")], ["2592000000", "1073741824"]);
    let vague = json!({ "kind": "topic", "name": "orders", "key": "retention.ms", "value": "1 month" });
    assert_fails(visitor, "settings", vague, 400, "retention.ms");
}

fn modes(watcher: &Visitor, careful: &Visitor, cluster: &mut Cluster) {
    for path in CHANGING.iter().chain(&DESTROYING) {
        assert_fails(watcher, path, json!({}), 403, "read-only");
    }
    for path in DESTROYING {
        assert_fails(careful, path, json!({}), 403, "start it with --allow-destructive.");
    }
    assert_eq!([watcher, careful].map(|visitor| visitor.get("session")["read_only"] == true), [true, false]);
    for path in ["overview", "charts", "topics", "settings?kind=node&name=1", "groups", "transactions", "users"] {
        watcher.get(path);
    }
    assert_eq!(watcher.get("group?name=billing")["group"]["lag"], 600);
    assert_eq!(watcher.get("topic?name=orders")["topic"]["records"], 600);
    assert_eq!(watcher.get("record?topic=orders&partition=1&offset=2")["key"]["text"], "5");
    assert_fails(watcher, "acls", Value::Null, 403, "ACLs need the authorizer");

    // This is all that a route gets in a read-only console, whatever it claims to do.
    let mut reading = Cluster::connect(&cluster.config().clone().read_only()).unwrap();
    let creation = admin_client::create_topic(&mut reading, &NewTopic { name: "more".into(), ..NewTopic::default() });
    assert_eq!(creation.unwrap_err().kind(), ErrorKind::Denied);
    assert_eq!(admin_client::remove_topic(&mut reading, "orders").unwrap_err().kind(), ErrorKind::Denied);
}

fn times(visitor: &Visitor) {
    for (from, text, first) in [("time", "7d ago", "10"), ("offset", "end-3", "297"), ("offset", "start+4", "4")] {
        let asked = json!({ "topic": "orders", "partition": 1, "from": from, from: text, "limit": 1 });
        assert_eq!(visitor.post("records/read", asked)["records"][0]["offset"], first, "{text}");
    }
    let seek = |time| json!({ "group": "billing", "to": "time", "time": time, "utc_offset": 330, "dry_run": true });
    assert_eq!(visitor.post("group/seek", seek("1 week ago"))["items"][0]["new"], "10");
    assert_eq!(visitor.post("group/seek", seek("1970-01-01 05:31"))["time"], 60_000);
    assert_fails(visitor, "group/seek", seek("7d"), 400, "7d ago");
    assert_fails(visitor, "group/seek", seek("2999-01-01"), 400, "in the future");
}

/// The records of a topic, by partition and offset.
fn exported(visitor: &Visitor, query: &str) -> Vec<Value> {
    let file = visitor.download(&format!("records/export?topic={query}")).finish().expect("the whole file");
    let mut records: Vec<Value> = file.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    records.sort_by_key(|record| record["partition"].as_i64());
    records.iter_mut().for_each(|record| record["topic"] = Value::Null);
    records
}

fn exporting(watcher: &Visitor, visitor: &Visitor, folder: &Path, bootstrap: &str) {
    let head = watcher.call("records/export?topic=orders&limit=1", &Value::Null).head;
    assert!(head.contains("content-disposition: attachment; filename=\"orders.jsonl\""), "{head}");
    let file = watcher.download("records/export?topic=orders").finish().unwrap();
    std::fs::write(folder.join("orders.jsonl"), file).unwrap();
    visitor.post("topics", json!({ "name": "copy", "partitions": 2, "settings": { "retention.ms": "-1" } }));
    assert!(exported(watcher, "copy").is_empty());
    let produce = format!("produce copy --input json --file orders.jsonl -b {bootstrap}");
    let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_pollux"));
    assert!(command.args(produce.split(' ')).current_dir(folder).output().unwrap().status.success());
    let all = exported(watcher, "orders");
    assert_eq!(all.len(), 600);
    assert!(exported(watcher, "copy") == all);
    let first = |topic| watcher.get(&format!("record?topic={topic}&partition=0&offset=0"));
    assert!(first("copy") == first("orders"));

    for (query, count) in [
        ("from=time&time=7d+ago", 580),
        ("partition=1&from=offset&offset=end-7&committed=true", 7),
        ("filter=ORDER+59", 11),
        ("filter=nothing", 0),
        ("limit=3", 3),
    ] {
        assert_eq!(exported(watcher, &format!("orders&{query}")).len(), count, "{query}");
    }
    for (query, status) in [("missing", 404), ("orders&partition=2", 404), ("orders&from=newest", 400)] {
        assert_eq!(watcher.status(&format!("records/export?topic={query}")), status, "{query}");
    }
}

fn resending(visitor: &Visitor) {
    let resend = |to: &str, places: &[(i32, i64)]| {
        let named = places.iter().map(|(index, offset)| json!({ "partition": index, "offset": offset.to_string() }));
        let records: Value = named.collect();
        json!({ "topic": "orders", "records": records, "to": to, "keep_partition": true, "keep_timestamp": true })
    };
    visitor.post("topics", json!({ "name": "retry", "partitions": 2, "settings": { "retention.ms": "-1" } }));
    let places = [(1, 1), (0, 299), (0, 0), (1, 0), (0, 1), (0, 0), (0, 300), (1, i64::MAX)];
    let answer = visitor.post("records/resend", resend("retry", &places));
    assert_eq!([&answer["sent"], &answer["missing"]], [5, 2]);
    let all = exported(visitor, "orders");
    let mut expected = [0, 1, 299, 300, 301].map(|index| all[index].clone());
    expected[2]["offset"] = 2.into();
    assert!(exported(visitor, "retry") == expected);

    let before = now();
    let again = json!({ "topic": "retry", "records": [{ "partition": 1, "offset": "1" }], "to": "retry" });
    let sent = visitor.post("records/resend", again);
    let place = format!("partition={}&offset={}", sent["partition"], sent["offset"].as_str().unwrap());
    let copy = visitor.get(&format!("record?topic=retry&{place}"));
    assert_eq!(copy["value"]["text"], all[301]["value"]);
    assert!(copy["timestamp"].as_i64().unwrap() >= before);

    visitor.post("topics", json!({ "name": "small", "partitions": 1, "settings": { "max.message.bytes": "1KiB" } }));
    for (asked, status, reason) in [
        (resend("small", &[(0, 1), (1, 1)]), 400, "has no partition 1"),
        (resend("small", &[(0, 0)]), 400, "max.message.bytes"),
        (resend("missing", &[(0, 0)]), 404, "missing does not exist"),
        (resend("__consumer_offsets", &[(0, 0)]), 400, "only brokers"),
        (resend("small", &[(0, 300)]), 404, "none of these"),
        (resend("small", &[(0, -1)]), 400, "an offset from 0"),
        (resend("small", &[(0, 1); 501]), 400, "1 to 500"),
    ] {
        let reply = visitor.call("records/resend", &asked);
        assert_eq!(reply.status, status, "{reason}: {}", reply.body);
        assert!(reply.body.to_string().to_lowercase().contains(reason), "{reason}: {}", reply.body);
    }
    assert!(exported(visitor, "small").is_empty());
}

fn trimming(visitor: &Visitor) {
    let records = || visitor.get("topic?name=copy")["topic"]["records"].as_i64().unwrap();
    let confirmation = |plan: &Value| json!({ "topic": "copy", "id": plan["id"], "cuts": plan["cuts"] });
    let old = visitor.post("topic/plan-trim", json!({ "topic": "copy", "before": "time", "time": "7d ago" }));
    assert_eq!(old["items"][1], json!({ "partition": 1, "old": "0", "new": "10", "end": "300" }));
    assert_eq!((&old["records"], records()), (&json!(20), 600));
    visitor.post("topic/trim", confirmation(&old));
    assert_eq!(records(), 580);

    for (asked, reason) in [
        (json!({ "topic": "copy", "before": "offset", "offset": "20" }), "Name a partition"),
        (json!({ "topic": "copy", "before": "offset", "offset": "301", "partition": 0 }), "ends at offset 300"),
        (json!({ "topic": "copy", "before": "time", "time": now() + DAY_MS }), "in the future"),
        (json!({ "topic": "copy", "before": "end", "partitions": [0] }), "unknown field"),
        (json!({ "topic": "__consumer_offsets", "before": "end" }), "its own state"),
    ] {
        assert_fails(visitor, "topic/plan-trim", asked, 400, reason);
    }
    let all = visitor.post("topic/plan-trim", json!({ "topic": "copy", "before": "end" }));
    visitor.post("records", json!({ "topic": "copy" }));
    visitor.post("topic/trim", confirmation(&all));
    assert_eq!(records(), 1, "the record that came after the preview stays");
    let half = json!([{ "partition": 0, "offset": "300" }, { "partition": 1, "offset": "999" }]);
    assert_fails(visitor, "topic/trim", json!({ "topic": "copy", "id": all["id"], "cuts": half }), 400, "1 of 2");
}

fn deleting(visitor: &Visitor) {
    let deletion =
        |name: &str| json!({ "topic": name, "id": visitor.get(&format!("topic?name={name}"))["topic"]["id"] });
    let first = deletion("copy");
    assert_fails(visitor, "topic/delete", json!({ "topic": "copy" }), 400, "anew");
    visitor.post("topic/delete", first.clone());
    assert_fails(visitor, "topic/delete", first.clone(), 404, "does not exist");
    visitor.post("topics", json!({ "name": "copy" }));
    assert_fails(visitor, "topic/trim", json!({ "topic": "copy", "id": first["id"], "cuts": [] }), 400, "again");
    assert_fails(visitor, "topic/delete", first, 400, "deleted and created again");
    assert_fails(visitor, "topic/delete", deletion("__consumer_offsets"), 400, "its own state");
    assert_eq!(visitor.status("topic?name=copy"), 200);
}

/// The console reads only as fast as the browser, so it has not read the end when the topic goes.
fn broken_export(visitor: &Visitor, cluster: &mut Cluster) {
    // In JSON, each of these bytes takes six.
    let value = vec![1; 400_000];
    produce(cluster, "copy", (0..20).map(|_| NewRecord { value: Some(value.clone().into()), ..NewRecord::default() }));
    let download = visitor.download("records/export?topic=copy");
    admin_client::remove_topic(cluster, "copy").unwrap();
    let part = download.finish().map(|file| file.len()).expect_err("a download without its last chunk");
    assert!((1..20).contains(&part.matches("\"offset\"").count()));
}
