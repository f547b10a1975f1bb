//! Records that are larger than the node's memory budgets: stored, compacted, searched and read back.

use crate::common;
use harness::topics;

use base::WallMillis;
use batch::{BatchBuilder, Codec};
use common::records::{is_final_response, read};
use common::*;
use perf::client::{Connection, produce_request};
use std::time::Duration;
use wire::messages::ListOffsetsRequest;
use wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};

/// The cleaner's thread has a low priority. On a busy machine, it gets a tenth of the CPU time of other threads.
const CLEANER_PATIENCE: Duration = Duration::from_secs(600);
const TOPIC: &str = "large";
const FIRST_TIME: i64 = 1_700_000_000_000;
/// Each record is so much later than the one before, so that it begins a segment.
const TIME_STEP: i64 = 10_000;
/// ListOffsets asks for the largest timestamp with this one.
const MAX_TIMESTAMP: i64 = -3;
const SETTINGS: &[&str] = &[
    "size=\"1GiB\"",
    "cores=2",
    "log.cleaner.backoff.ms=50",
    "copy_out_window=\"8MiB\"",
    "tail_cache=\"4MiB\"",
    "read_cache=\"4MiB\"",
];

fn create_topic(client: &mut Connection) {
    let settings = [
        ("max.message.bytes", "2147483647"),
        ("cleanup.policy", "compact"),
        ("segment.ms", "1000"),
        ("min.cleanable.dirty.ratio", "0"),
    ];
    topics::create(client, &topics::creation(TOPIC, 1, &settings)).expect("a new topic");
}

/// Bytes in which a misplaced block shows. The length of the pattern is a prime number.
fn value(bytes: usize) -> Vec<u8> {
    let mut pattern = vec![0; 1_000_003];
    base::Random::from_seed(1).fill(&mut pattern);
    let mut value = pattern.repeat(bytes.div_ceil(pattern.len()));
    value.truncate(bytes);
    value
}

/// Appends one batch, whose records are keys with values. It has to get this offset.
fn produce(client: &mut Connection, offset: i64, codec: Codec, records: &[(&str, &[u8])]) {
    let mut builder = BatchBuilder::new();
    for (offset, (key, value)) in (offset..).zip(records) {
        builder.append(WallMillis(FIRST_TIME + offset * TIME_STEP), Some(key.as_bytes()), Some(value), &[]);
    }
    let request = produce_request(TOPIC, 0, builder.compression(codec.into()).build().into(), -1, PATIENCE);
    let answer = until("a final response to a produce request", || {
        let answer = client.call(9, &request).expect("answered").responses.remove(0).partition_responses.remove(0);
        is_final_response(answer.error_code).then_some(answer)
    });
    assert_eq!((answer.error_code, answer.base_offset), (0, offset), "{:?}", answer.error_message);
}

fn offset_at(client: &mut Connection, timestamp: i64) -> i64 {
    let answer = until("a final response to ListOffsets", || {
        let answer = client.call(7, &list_offsets(timestamp)).expect("answered").topics.remove(0).partitions.remove(0);
        is_final_response(answer.error_code).then_some(answer)
    });
    assert_eq!(answer.error_code, 0);
    answer.offset
}

fn list_offsets(timestamp: i64) -> ListOffsetsRequest {
    let partition = ListOffsetsPartition { timestamp, ..Default::default() };
    let topic = ListOffsetsTopic { name: TOPIC.into(), partitions: vec![partition], ..Default::default() };
    ListOffsetsRequest { replica_id: -1, topics: vec![topic], ..Default::default() }
}

/// Several clients search the large batch at the same time.
fn assert_searches_take_turns(node: &Running) {
    let mut clients: Vec<Connection> = (0..3).map(|_| node.client()).collect();
    let send = |client: &mut Connection| client.send(7, &list_offsets(FIRST_TIME)).expect("the socket takes it");
    let sent: Vec<_> = clients.iter_mut().map(send).collect();
    for (client, sent) in clients.iter_mut().zip(sent) {
        let answer = client.receive::<ListOffsetsRequest>(7, sent).expect("answered");
        assert_eq!(answer.topics[0].partitions[0].offset, 2);
    }
}

fn assert_compacted_log(client: &mut Connection, large: &[u8]) {
    let records = read(client, TOPIC, 0, 0).expect("the log can be read");
    let lengths: Vec<(i64, usize)> = records.iter().map(|(offset, value)| (*offset, value.len())).collect();
    assert_eq!(lengths, [(2, large.len()), (3, 3), (4, 3)]);
    assert!(records[0].1 == large, "the large record has changed");
    assert_eq!(offset_at(client, FIRST_TIME + 1), 2);
    assert_eq!(offset_at(client, FIRST_TIME + 2 * TIME_STEP + 1), 3);
}

fn store_compact_and_read_back(bytes: usize) {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let mut node = Running::start(&data, SETTINGS).ready();
    let mut client = node.client();
    create_topic(&mut client);
    let large = value(bytes);
    produce(&mut client, 0, Codec::Zstd, &[("large", &vec![0; bytes])]);
    // The cleaner has to build this batch anew, without its first record.
    produce(&mut client, 1, Codec::None, &[("small", b"old"), ("large", &large)]);
    assert!(read(&mut client, TOPIC, 0, 2) == Ok(vec![(2, large.clone())]), "the large record is not read back");
    assert_eq!(offset_at(&mut client, MAX_TIMESTAMP), 2);
    produce(&mut client, 3, Codec::None, &[("small", b"new")]);
    produce(&mut client, 4, Codec::None, &[("last", b"end")]);
    // Each of the two old records may take a pass of its own.
    for removed in 1..=2 {
        let has_removed = || (node.metric("cleaner_removed_records_total") >= removed).then_some(());
        until_within(CLEANER_PATIENCE, "the cleaner", has_removed);
    }
    assert_eq!(offset_at(&mut client, FIRST_TIME), 2);
    assert_compacted_log(&mut client, &large);
    node.stop();

    let mut node = Running::start(&data, SETTINGS).ready();
    assert_compacted_log(&mut node.client(), &large);
    assert_searches_take_turns(&node);
    node.stop();
}

#[test]
fn a_record_that_is_larger_than_the_caches_is_stored_compacted_and_read_back() {
    store_compact_and_read_back(7 << 20);
}

/// The record is larger than an extent, and nearly fills the largest request.
#[test]
fn a_record_of_90_mib_is_stored_compacted_and_read_back() {
    store_compact_and_read_back(90 << 20);
}
