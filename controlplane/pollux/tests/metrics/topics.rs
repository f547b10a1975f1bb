//! The traffic and the size of each topic.

use super::{parse, series};
use crate::common::records::{create_topic, one_record};
use crate::common::{PATIENCE, Running, signal, until};
use base::{SortedMap, WallMillis};
use batch::BatchBuilder;
use harness::topics::{creation, delete_topic, prepare_topic};
use perf::client::{Connection, fetch_request, produce_request};
use rustix::process::Signal;
use std::time::{Duration, Instant, UNIX_EPOCH};
use wire::messages::share_fetch_request::FetchTopic;
use wire::messages::{ShareFetchRequest, ShareGroupHeartbeatRequest};

/// For each topic: produced bytes, produced records, fetched bytes, and its size.
type Usage = SortedMap<String, [usize; 4]>;

fn usage(node: &Running) -> Usage {
    let samples = parse(&node.metrics());
    let names = ["produce_bytes_total", "produce_records_total", "consume_bytes_total", "size_bytes"];
    let metrics = names.map(|name| series(&samples, &format!("topic_{name}")));
    let topics = metrics[0].keys().filter(|topic| !topic.starts_with("__"));
    topics.map(|topic| (topic.clone(), metrics.each_ref().map(|metric| metric[topic]))).collect()
}

/// On a loaded machine, a scrape may show the values of the one before.
#[track_caller]
fn expect_usage(node: &Running, expected: &Usage) {
    let deadline = Instant::now() + PATIENCE / 2;
    let found =
        until("the metrics", || Some(usage(node)).filter(|found| found == expected || Instant::now() > deadline));
    assert_eq!(found, *expected);
}

/// Appends one batch, and returns its size as sent.
fn produce(client: &mut Connection, topic: &str, partition: i32, records: usize) -> usize {
    let mut builder = BatchBuilder::new();
    for _ in 0..records {
        builder.append(WallMillis(UNIX_EPOCH.elapsed().unwrap().as_millis() as i64), None, Some(&[7; 100]), &[]);
    }
    let batch = builder.build();
    let bytes = batch.len();
    let response = client.call(9, &produce_request(topic, partition, batch.into(), -1, PATIENCE)).unwrap();
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    bytes
}

/// Fetches the start of the first partition of these topics with one request. Returns the bytes of all records.
fn fetch(client: &mut Connection, topics: &[&str], bytes_max: i32) -> usize {
    let one = |topic| fetch_request(topic, 0, 0, bytes_max, Duration::ZERO);
    let mut request = one("");
    request.topics = topics.iter().flat_map(|topic| one(topic).topics).collect();
    let response = client.call(11, &request).unwrap();
    response.responses.iter().flat_map(|topic| &topic.partitions[0].records).map(|records| records.len()).sum()
}

/// Produces until a new share consumer gets records. Returns the usage that this causes.
fn use_as_queue(client: &mut Connection, topic: &str) -> [usize; 4] {
    let topic_id = client.call(7, &creation(topic, 1, &[])).unwrap().topics[0].topic_id;
    let join = ShareGroupHeartbeatRequest {
        group_id: "workers".into(),
        member_id: "AAECAwQFBgcICQoLDA0ODw".into(),
        subscribed_topic_names: Some(vec![topic.into()]),
        ..Default::default()
    };
    let find = wire::messages::FindCoordinatorRequest { key: join.group_id.clone(), ..Default::default() };
    until("a coordinator", || (client.call(3, &find).unwrap().error_code == 0).then_some(()));
    let request = ShareFetchRequest {
        group_id: Some(join.group_id.clone()),
        member_id: Some(join.member_id.clone()),
        max_wait_ms: 20,
        max_records: 10,
        batch_size: 10,
        topics: vec![FetchTopic { topic_id, partitions: vec![Default::default()], ..Default::default() }],
        ..Default::default()
    };
    let mut batches = Vec::new();
    let fetched = until("records for a share consumer", || {
        client.call(1, &join).unwrap();
        batches.push(produce(client, topic, 0, 1));
        let response = client.call(1, &request).unwrap();
        Some(response.responses.first()?.partitions[0].records.len()).filter(|bytes| *bytes > 0)
    });
    let produced = batches.iter().sum();
    [produced, batches.len(), fetched, produced]
}

fn check_cheap_scrapes(node: &Running) {
    let page = until("the series of the node", || {
        node.http("/metrics?x=1&series=node").filter(|page| page.contains("pollux_controlplane_up 1"))
    });
    assert!(page.contains("pollux_produce_bytes_total{"), "{page}");
    assert!(!page.contains("pollux_topic_") && !page.contains("pollux_group_lag_"), "{page}");
    until("a refusal", || node.http("/metrics?series=nodes").filter(|answer| answer.starts_with("HTTP/1.1 400")));
    until("a scrape that reuses a measurement", || {
        let began = Instant::now();
        let age = *parse(&node.metrics()).get("pollux_group_lag_age_seconds")?;
        (age > began.elapsed().as_secs_f64()).then_some(())
    });
}

#[test]
fn topics_have_exact_traffic_and_sizes_until_they_are_deleted() {
    let folder = tempfile::tempdir().unwrap();
    let settings = ["cores=2", "offsets.topic.num.partitions=1", "share.coordinator.state.topic.num.partitions=1"];
    let node = Running::start(&folder.path().join("data"), &settings).ready();
    let [mut client, mut other] = [node.client(), node.client()];
    create_topic(&mut client, "plain", 2);
    let mut expected = Usage::from([("plain".to_owned(), [0; 4])]);
    expect_usage(&node, &expected);

    let batches =
        [(0, 3), (0, 4), (1, 5)].map(|(partition, records)| produce(&mut client, "plain", partition, records));
    client.call(9, &produce_request("plain", 0, one_record(b"cut")[..65].to_vec().into(), 1, PATIENCE)).unwrap();
    let fetched = fetch(&mut client, &["plain"], 1) + fetch(&mut other, &["plain"], 1 << 20);
    assert_eq!(fetched, 2 * batches[0] + batches[1]);
    let produced = batches.iter().sum();
    expected.insert("plain".to_owned(), [produced, 12, fetched, produced]);

    prepare_topic(node.address(), "zipped", 1, &[("compression.type", "gzip")]).unwrap();
    let sent = produce(&mut client, "zipped", 0, 50);
    let stored = fetch(&mut client, &["zipped"], 1);
    assert!(stored < sent / 2);
    expected.insert("zipped".to_owned(), [stored, 50, stored, stored]);
    // A helper thread copies this batch too, but only for its timestamp.
    prepare_topic(node.address(), "stamped", 1, &[("message.timestamp.type", "LogAppendTime")]).unwrap();
    let large = produce(&mut client, "stamped", 0, 8000);
    expected.insert("stamped".to_owned(), [large, 8000, fetch(&mut client, &["stamped"], 1), large]);
    expected.insert("queue".to_owned(), use_as_queue(&mut client, "queue"));
    expect_usage(&node, &expected);
    assert_eq!(node.metric("recompressed_batches_total"), 1);
    check_cheap_scrapes(&node);

    let dataplane = node.part("dataplane").unwrap();
    signal(dataplane, Signal::STOP);
    let without_answer = usage(&node);
    signal(dataplane, Signal::CONT);
    assert_eq!(without_answer, expected);
    node.kill_part("controlplane");
    node.wait_ready();
    for topic in ["plain", "zipped"] {
        delete_topic(node.address(), topic).unwrap();
        expected.remove(topic);
    }
    create_topic(&mut node.client(), "plain", 1);
    expected.insert("plain".to_owned(), [0; 4]);
    expect_usage(&node, &expected);
}

/// The core needs several pages for these topics, and a helper thread for the response that has them all.
#[test]
fn the_first_topics_by_name_get_the_series() {
    let folder = tempfile::tempdir().unwrap();
    let settings = ["cores=1", "durability=cache", "metrics_series_max=290"];
    let node = Running::start(&folder.path().join("data"), &settings).ready();
    let mut client = node.client();
    let names: Vec<String> = (0..300).map(|number| format!("topic-{number:03}")).collect();
    let mut request = creation("", 1, &[]);
    request.topics = names.iter().rev().flat_map(|name| creation(name, 1, &[]).topics).collect();
    client.call(7, &request).unwrap();
    let mut expected = Usage::new();
    for (name, records) in names.iter().zip((1..8).cycle()) {
        let bytes = produce(&mut client, name, 0, records);
        expected.insert(name.clone(), [bytes, records, bytes, bytes]);
    }
    let fetched = fetch(&mut client, &names.iter().map(String::as_str).collect::<Vec<_>>(), 1 << 20);
    assert_eq!(fetched, expected.values().map(|usage| usage[0]).sum::<usize>());
    expected.retain(|name, _| *name < names[290]);
    expect_usage(&node, &expected);
    assert_eq!(parse(&node.metrics())["pollux_topics_omitted"], 10.0);
}
