//! The errors of each API, on each of the ways that a response can take.

use super::{parse, series};
use crate::common::records::{create_topic, one_record};
use crate::common::{PATIENCE, Running, until};
use base::SortedMap;
use harness::topics::{creation, end_offsets};
use perf::client::{Connection, fetch_request, produce_request};
use std::time::Duration;
use wire::messages::metadata_request::MetadataRequestTopic;
use wire::messages::{MetadataRequest, SaslHandshakeRequest, ShareFetchRequest};

const EXPECTED: [(&str, usize); 10] = [
    ("CreateTopics INVALID_PARTITIONS", 1),
    ("CreateTopics TOPIC_ALREADY_EXISTS", 1),
    ("Fetch OFFSET_OUT_OF_RANGE", 1),
    ("Fetch UNKNOWN_TOPIC_OR_PARTITION", 1),
    ("ListOffsets UNKNOWN_TOPIC_OR_PARTITION", 2),
    ("Metadata UNKNOWN_TOPIC_OR_PARTITION", 1),
    ("Produce CORRUPT_MESSAGE", 3),
    ("Produce UNKNOWN_TOPIC_OR_PARTITION", 1),
    ("SaslHandshake ILLEGAL_SASL_STATE", 1),
    ("ShareFetch INVALID_REQUEST", 1),
];

fn cause_errors(mut client: Connection) {
    let mut topics = creation("secret", 1, &[]);
    topics.topics.extend(creation("empty", 0, &[]).topics);
    client.call(7, &topics).unwrap();
    for topic in ["secret", "missing"] {
        client.call(11, &fetch_request(topic, 0, 99, 1000, Duration::ZERO)).unwrap();
    }
    // A helper thread answers the long request.
    for partitions in [5, 2000] {
        client.call(7, &end_offsets("secret", partitions)).unwrap();
    }
    let topics = Some(vec![MetadataRequestTopic { name: Some("missing".into()), ..Default::default() }]);
    client.call(12, &MetadataRequest { topics, allow_auto_topic_creation: false, ..Default::default() }).unwrap();
    client.call(1, &SaslHandshakeRequest::default()).unwrap();
    client.call(1, &ShareFetchRequest::default()).unwrap();
    let mut corrupt = one_record(b"value");
    *corrupt.last_mut().unwrap() ^= 1;
    // One partition is on the core of the connection, one on the other core, and one does not exist.
    for partition in 0..3 {
        client.call(9, &produce_request("secret", partition, corrupt.clone().into(), 1, PATIENCE)).unwrap();
    }
    assert!(client.call(9, &produce_request("secret", 0, corrupt.into(), 0, PATIENCE)).is_err());
}

#[test]
fn errors_are_counted_by_api_and_outlive_the_control_plane() {
    let folder = tempfile::tempdir().unwrap();
    let node = Running::start(&folder.path().join("data"), &["cores=2", "metrics_series_max=0"]).ready();
    create_topic(&mut node.client(), "secret", 2);
    [node.client(), node.client()].into_iter().for_each(cause_errors);
    let expected = SortedMap::from(EXPECTED.map(|(labels, count)| (labels.to_owned(), 2 * count)));
    until("the last error", || (node.metric("api_errors_total") as usize >= expected.values().sum()).then_some(()));
    let page = node.metrics();
    let samples = parse(&page);
    assert_eq!(series(&samples, "api_errors_total"), expected);
    assert_eq!(series(&samples, "request_seconds_count")["CreateTopics"], 3);
    let older = series(&samples, "request_errors_total");
    assert_eq!(["Produce", "Fetch", "ListOffsets"].map(|api| older[api]), [8, 4, 0]);
    assert!(!page.contains("secret"));
    assert_eq!(samples["pollux_topics_omitted"], 1.0);

    node.kill_part("controlplane");
    assert_eq!(series(&parse(&node.metrics()), "api_errors_total"), expected);
}
