//! Cases from the list of traps that need raw requests: version negotiation, metadata, produce, fetch, offsets.

use crate::Result;
use crate::cases::case::CaseContext;
use crate::differential::mask;
use crate::raw::RawConnection;
use crate::topics::create;
use base::{ProducerEpoch, ProducerId, Sequence, Uuid, WallMillis};
use batch::{BatchBuilder, BatchProducer, Compression};
use bytes::{Bytes, BytesMut};
use serde_json::{Value, json};
use std::time::{Duration, Instant};
use wire::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use wire::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use wire::messages::fetch_request::{FetchPartition, FetchTopic};
use wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use wire::messages::metadata_request::MetadataRequestTopic;
use wire::messages::{
    CreateTopicsRequest, DeleteRecordsRequest, DeleteTopicsRequest, FetchRequest, ListOffsetsRequest, MetadataRequest,
};
use wire::{ApiKey, KafkaString, Message, RequestKind};

type Run = fn(&mut CaseContext<'_>) -> Result<Value>;

pub const CASES: &[(&str, Run)] = &[
    ("trap/unknown-version-of-api-versions", unknown_version),
    ("trap/empty-record-sets", empty_record_sets),
    ("trap/auto-creation", auto_creation),
    ("trap/batch-per-partition", batch_per_partition),
    ("trap/append-time", append_time),
    ("trap/times-out-of-order", times_out_of_order),
    ("trap/nothing-at-that-time", nothing_at_that_time),
    ("trap/first-batch-whole", first_batch_whole),
    ("trap/incremental-fetch", incremental_fetch),
    ("trap/topic-created-again", topic_created_again),
    ("trap/first-sequence", first_sequence),
    ("trap/empty-fetch", empty_fetch),
    ("trap/topics-as-made", topics_as_made),
];

pub(crate) const TIME: i64 = 1_700_000_000_000;
const UNKNOWN_TOPIC_OR_PARTITION: i32 = 3;
const INCONSISTENT_TOPIC_ID: i32 = 103;

fn text(text: &str) -> KafkaString {
    KafkaString::from(text)
}

pub(crate) fn produce(name: &str, partitions: Vec<(i32, Bytes)>) -> RequestKind {
    harness::produce::request(name, partitions, std::time::Duration::from_secs(10)).into()
}

pub(crate) fn batch(times: &[i64], value: &[u8]) -> Bytes {
    let mut builder = BatchBuilder::new();
    for time in times {
        builder.append(WallMillis(TIME + time), Some(b"key"), Some(value), &[]);
    }
    builder.build().into()
}

fn masked(mut value: Value) -> Value {
    mask::apply(&mut value);
    value
}

fn unknown_version(context: &mut CaseContext<'_>) -> Result<Value> {
    use perf::client::Connection;
    let mut connection = Connection::open(context.address(), Duration::from_secs(20))?;
    // A broker can read only the fixed part of the header of an unknown version. It must ignore the rest.
    connection.send_body(ApiKey::ApiVersions, 127, b"\xFF\xFFjunk after the header")?;
    let frame = connection.receive_frame()?;
    let answer = crate::raw::describe_response(ApiKey::ApiVersions, 0, &frame.slice(4..));
    let after = connection.call(3, &perf::client::api_versions_request())?;
    Ok(json!({ "answer": answer, "the connection lives": after.error_code }))
}

pub(super) fn fetch(name: &str, partitions: &[(i32, i64, i32)], max_bytes: i32) -> FetchRequest {
    let one = |(partition, offset, bytes): &(i32, i64, i32)| FetchPartition {
        partition: *partition,
        fetch_offset: *offset,
        partition_max_bytes: *bytes,
        ..Default::default()
    };
    let topic =
        FetchTopic { topic: text(name), partitions: partitions.iter().map(one).collect(), ..Default::default() };
    FetchRequest { max_wait_ms: 100, min_bytes: 1, max_bytes, topics: vec![topic], ..Default::default() }
}

fn empty_record_sets(context: &mut CaseContext<'_>) -> Result<Value> {
    let (mut raw, name) = (context.raw(), context.name("none"));
    create(&mut raw, &name, 1, &[])?;
    let mut found = Vec::new();
    for version in [4, 7, 11, 12] {
        // An empty partition, a missing partition, and an offset past the end.
        for (partition, offset) in [(0, 0), (5, 0), (0, 9)] {
            let answer = raw.ask(version, &fetch(&name, &[(partition, offset, 1000)], 1000).into())?;
            found.push(json!([version, answer["answer"]["Responses"][0]["Partitions"][0]["Records"]]));
        }
    }
    Ok(json!(found))
}

fn auto_creation(context: &mut CaseContext<'_>) -> Result<Value> {
    let mut raw = context.raw();
    let mut ask = |name: &str, auto: bool| {
        let topic = MetadataRequestTopic { name: Some(text(name)), ..Default::default() };
        let request =
            MetadataRequest { topics: Some(vec![topic]), allow_auto_topic_creation: auto, ..Default::default() };
        raw.ask(12, &request.into())
    };
    let never = context.name("never");
    let refused = ask(&never, false)?;
    let still = ask(&never, false)?;
    let wanted = context.name("wanted");
    let first = ask(&wanted, true)?;
    let made = crate::wait::until("the topic", Duration::from_secs(30), || {
        let answer = ask(&wanted, true)?;
        let code = answer["answer"]["Topics"][0]["ErrorCode"].as_i64();
        let led = answer["answer"]["Topics"][0]["Partitions"][0]["LeaderId"].as_i64() >= Some(1);
        Ok((code == Some(0) && led).then_some(answer))
    })?;
    // The first answer depends on how fast the broker creates the topic.
    let retriable = [0, 3, 5].contains(&first["answer"]["Topics"][0]["ErrorCode"].as_i64().unwrap_or(-1));
    Ok(json!({
        "refused": refused["answer"]["Topics"][0]["ErrorCode"],
        "still": still["answer"]["Topics"][0]["ErrorCode"],
        "retriable": retriable,
        "made": masked(made["answer"]["Topics"][0].clone()),
    }))
}

fn batch_per_partition(context: &mut CaseContext<'_>) -> Result<Value> {
    let (mut raw, name) = (context.raw(), context.name("one-batch"));
    create(&mut raw, &name, 2, &[])?;
    let mut zstd = BatchBuilder::new();
    zstd.compression(Compression::from(batch::Codec::Zstd)).append(WallMillis(TIME), None, Some(&[7; 300]), &[]);
    let zstd: Bytes = zstd.build().into();
    let two: Bytes = [batch(&[0], b"a"), batch(&[0], b"b")].concat().into();
    let mut found = Vec::new();
    for (label, version, bytes) in
        [("two batches", 9, two), ("zstd before its time", 6, zstd.clone()), ("zstd", 7, zstd.clone())]
    {
        let answer = raw.ask(version, &produce(&name, vec![(0, bytes), (1, batch(&[0], b"beside"))]))?;
        found.push(json!([label, masked(answer)]));
    }
    // Consumers that are too old for zstd get an error from a topic that has zstd batches.
    let recompressed = context.name("zstd-topic");
    create(&mut raw, &recompressed, 1, &[("compression.type", "zstd")])?;
    raw.ask(9, &produce(&recompressed, vec![(0, batch(&[0], b"a"))]))?;
    for version in [9, 10] {
        let answer = raw.ask(version, &fetch(&recompressed, &[(0, 0, 1000)], 1000).into())?;
        found.push(json!(["fetched", version, answer["answer"]["Responses"][0]["Partitions"][0]["ErrorCode"]]));
    }
    Ok(json!(found))
}

fn append_time(context: &mut CaseContext<'_>) -> Result<Value> {
    let mut raw = context.raw();
    let mut found = Vec::new();
    for kind in ["LogAppendTime", "CreateTime"] {
        let name = context.name(kind);
        create(&mut raw, &name, 1, &[("message.timestamp.type", kind)])?;
        let produced = raw.ask(9, &produce(&name, vec![(0, batch(&[0, 5], b"v"))]))?;
        let told = &produced["answer"]["Responses"][0]["PartitionResponses"][0]["LogAppendTimeMs"];
        let fetched = raw.ask(12, &fetch(&name, &[(0, 0, 10_000)], 10_000).into())?;
        let stored = &fetched["answer"]["Responses"][0]["Partitions"][0]["Records"][0];
        found.push(json!({
            "told": told.as_i64() == Some(-1),
            "attributes": stored["attributes"],
            "stored as told": stored["max_timestamp"] == *told,
            "stored as sent": stored["max_timestamp"] == TIME + 5,
            "a good batch": stored["bad batch"],
        }));
    }
    Ok(json!(found))
}

pub(super) fn by_time(raw: &mut RawConnection, name: &str, timestamp: i64, version: i16) -> Result<Value> {
    let partition = ListOffsetsPartition { timestamp, ..Default::default() };
    let topic = ListOffsetsTopic { name: text(name), partitions: vec![partition], ..Default::default() };
    let request = ListOffsetsRequest { replica_id: -1, topics: vec![topic], ..Default::default() };
    let answer = raw.ask(version, &request.into())?;
    Ok(answer["answer"]["Topics"][0]["Partitions"][0].clone())
}

fn times_out_of_order(context: &mut CaseContext<'_>) -> Result<Value> {
    let (mut raw, name) = (context.raw(), context.name("disorder"));
    create(&mut raw, &name, 1, &[])?;
    for times in [&[5, 9], &[1, 2], &[7, 8]] {
        raw.ask(9, &produce(&name, vec![(0, batch(times, b"v"))]))?;
    }
    let found: Result<Vec<Value>> = [3, 6, 8, 9, 10].iter().map(|t| by_time(&mut raw, &name, TIME + t, 7)).collect();
    Ok(json!(found?))
}

/// Deletes the records before `offset`. With -1, deletes all.
pub(super) fn delete_records(raw: &mut RawConnection, name: &str, offset: i64) -> Result<Value> {
    let partition = DeleteRecordsPartition { partition_index: 0, offset, ..Default::default() };
    let topic = DeleteRecordsTopic { name: text(name), partitions: vec![partition], ..Default::default() };
    let request = DeleteRecordsRequest { topics: vec![topic], timeout_ms: 10_000, ..Default::default() };
    raw.ask(2, &request.into())
}

fn nothing_at_that_time(context: &mut CaseContext<'_>) -> Result<Value> {
    let (mut raw, name) = (context.raw(), context.name("later"));
    create(&mut raw, &name, 1, &[])?;
    let mut found = Vec::new();
    for version in [1, 5, 7] {
        found.push(by_time(&mut raw, &name, TIME, version)?);
    }
    raw.ask(9, &produce(&name, vec![(0, batch(&[0, 1], b"v"))]))?;
    found.push(by_time(&mut raw, &name, TIME + 2, 7)?);
    delete_records(&mut raw, &name, -1)?;
    for time in [0, TIME, TIME + 1, -1, -2, -3] {
        found.push(by_time(&mut raw, &name, time, 7)?);
    }
    Ok(json!(found))
}

fn first_batch_whole(context: &mut CaseContext<'_>) -> Result<Value> {
    let (mut raw, name) = (context.raw(), context.name("whole"));
    create(&mut raw, &name, 3, &[])?;
    let large = vec![1; 5000];
    raw.ask(9, &produce(&name, vec![(0, batch(&[0], &large)), (1, batch(&[0], &large)), (2, batch(&[0], b"s"))]))?;
    let mut found = Vec::new();
    for order in [[0, 1, 2], [1, 2, 0], [2, 0, 1]] {
        for limit in [1, 1024, 5100, 20_000] {
            let partitions: Vec<(i32, i64, i32)> = order.iter().map(|partition| (*partition, 0, limit)).collect();
            let answer = raw.ask(12, &fetch(&name, &partitions, limit).into())?;
            let listed = answer["answer"]["Responses"][0]["Partitions"].clone();
            let sizes: Vec<Value> = listed
                .as_array()
                .map_or(&[][..], Vec::as_slice)
                .iter()
                .map(|partition| {
                    let whole = partition["Records"][0].get("base_offset").is_some();
                    json!([partition["PartitionIndex"], partition["ErrorCode"], whole])
                })
                .collect();
            found.push(json!([order, limit, sizes]));
        }
    }
    Ok(json!(found))
}

fn incremental_fetch(context: &mut CaseContext<'_>) -> Result<Value> {
    let (mut raw, name) = (context.raw(), context.name("session"));
    create(&mut raw, &name, 2, &[])?;
    let mut writer = context.raw();
    raw.ask(9, &produce(&name, vec![(0, batch(&[0, 1, 2], b"v"))]))?;
    let full = fetch(&name, &[(0, 3, 10_000), (1, 0, 10_000)], 10_000);
    let begun = raw.ask(12, &FetchRequest { session_epoch: 0, ..full }.into())?;
    let session_id = begun["answer"]["SessionId"].as_i64().unwrap_or(0) as i32;
    let mut found = vec![json!(["begun", masked(begun)])];
    let mut epoch = 0;
    let mut next = |label: &str, raw: &mut RawConnection, partitions: &[(i32, i64, i32)]| {
        epoch += 1;
        let mut request = FetchRequest { session_id, session_epoch: epoch, ..fetch(&name, partitions, 10_000) };
        if partitions.is_empty() {
            request.topics.clear();
        }
        let answer = raw.ask(12, &request.into())?;
        found.push(json!([label, masked(answer)]));
        Ok::<(), crate::Fault>(())
    };
    next("quiet", &mut raw, &[])?;
    writer.ask(9, &produce(&name, vec![(0, batch(&[3], b"v"))]))?;
    next("records", &mut raw, &[])?;
    next("taken", &mut raw, &[(0, 4, 10_000)])?;
    next("quiet again", &mut raw, &[])?;
    let partition = DeleteRecordsPartition { partition_index: 0, offset: 2, ..Default::default() };
    let topic = DeleteRecordsTopic { name: text(&name), partitions: vec![partition], ..Default::default() };
    let request = DeleteRecordsRequest { topics: vec![topic], timeout_ms: 10_000, ..Default::default() };
    writer.ask(2, &request.into())?;
    next("the start has moved", &mut raw, &[])?;
    next("quiet after the move", &mut raw, &[])?;
    next("an error", &mut raw, &[(0, 99, 10_000)])?;
    next("the error stays", &mut raw, &[])?;
    next("the error is cleared", &mut raw, &[(0, 4, 10_000)])?;
    next("quiet at last", &mut raw, &[])?;
    Ok(json!(found))
}

/// Deletes a topic while a fetch session has it, and creates another with the same name.
fn topic_created_again(context: &mut CaseContext<'_>) -> Result<Value> {
    let (mut raw, mut admin, name) = (context.raw(), context.raw(), context.name("again"));
    let mut found = Vec::new();
    for version in [13, 17] {
        let by_id = |id: Uuid, partitions: &[(i32, i64, i32)]| {
            let mut request = fetch(&name, partitions, 10_000);
            request.topics.iter_mut().for_each(|topic| topic.topic_id = id);
            request
        };
        let old = create(&mut admin, &name, 2, &[])?;
        let full = by_id(old, &[(0, 0, 10_000), (1, 0, 10_000)]);
        let begun = raw.ask(version, &FetchRequest { session_epoch: 0, ..full }.into())?;
        let session_id = begun["answer"]["SessionId"].as_i64().unwrap_or(0) as i32;
        let mut epoch = 0;
        // Fetches in the session until the first partition has this error, and returns the answer.
        let mut told = |code: i32, topics: Vec<FetchTopic>| {
            crate::wait::until(&format!("error {code}"), Duration::from_secs(30), || {
                epoch += 1;
                let request =
                    FetchRequest { session_id, session_epoch: epoch, topics: topics.clone(), ..fetch("", &[], 10_000) };
                let answer = masked(raw.ask(version, &request.into())?);
                let topics = answer["answer"]["Responses"].as_array().map_or(&[][..], Vec::as_slice);
                let is_told = topics.iter().any(|topic| topic["Partitions"][0]["ErrorCode"] == code);
                Ok(is_told.then_some(answer))
            })
        };
        let request = DeleteTopicsRequest { topic_names: vec![text(&name)], timeout_ms: 30_000, ..Default::default() };
        admin.ask(5, &request.into())?;
        // Kafka may confirm a deletion before it applies it, one partition after the other. A fetch that waits at that
        // moment names only some of them. So the case compares the answer of the next fetch.
        told(UNKNOWN_TOPIC_OR_PARTITION, Vec::new())?;
        found.push(json!(["deleted", told(UNKNOWN_TOPIC_OR_PARTITION, Vec::new())?]));
        let new = create(&mut admin, &name, 1, &[])?;
        found.push(json!(["created again", told(INCONSISTENT_TOPIC_ID, Vec::new())?]));
        found.push(json!([
            "asked for by its new id",
            told(INCONSISTENT_TOPIC_ID, by_id(new, &[(0, 0, 10_000)]).topics)?
        ]));
        let sessionless =
            raw.ask(version, &FetchRequest { session_epoch: -1, ..by_id(old, &[(0, 0, 10_000)]) }.into())?;
        found.push(json!(["without a session", masked(sessionless)]));
        admin.ask(
            5,
            &DeleteTopicsRequest { topic_names: vec![text(&name)], timeout_ms: 30_000, ..Default::default() }.into(),
        )?;
    }
    Ok(json!(found))
}

/// Sends a batch of an idempotent producer with this first sequence. Returns the error code.
pub(super) fn sequenced(raw: &mut RawConnection, name: &str, producer: i64, sequence: i32) -> Result<i64> {
    let mut builder = BatchBuilder::new();
    let producer =
        BatchProducer { id: ProducerId(producer), epoch: ProducerEpoch(0), base_sequence: Some(Sequence(sequence)) };
    builder.producer(producer).append(WallMillis(TIME), None, Some(b"v"), &[]);
    let answer = raw.ask(9, &produce(name, vec![(0, builder.build().into())]))?;
    let code = &answer["answer"]["Responses"][0]["PartitionResponses"][0]["ErrorCode"];
    code.as_i64().ok_or_else(|| format!("no code in {answer}").into())
}

/// The second batch of a new producer arrives before its first.
fn first_sequence(context: &mut CaseContext<'_>) -> Result<Value> {
    let (mut raw, name) = (context.raw(), context.name("overtaken"));
    create(&mut raw, &name, 1, &[])?;
    let mut send = |producer: i64| -> Result<Vec<i64>> {
        [1, 0, 1].iter().map(|sequence| sequenced(&mut raw, &name, producer, *sequence)).collect()
    };
    let (never_written, written) = (send(5001)?, send(5002)?);
    delete_records(&mut context.raw(), &name, -1)?;
    Ok(json!({ "never-written": never_written, "written": written, "emptied": send(5003)? }))
}

/// A consumer ends its fetch session with this request when it closes, and waits for the answer.
fn empty_fetch(context: &mut CaseContext<'_>) -> Result<Value> {
    let mut raw = context.raw();
    let mut found = Vec::new();
    for session_epoch in [-1, 0] {
        let request = FetchRequest { max_wait_ms: 8000, min_bytes: 1, session_epoch, ..Default::default() };
        let start = Instant::now();
        let answer = raw.ask(12, &request.into())?;
        found.push(json!([masked(answer), start.elapsed() < Duration::from_secs(4)]));
    }
    Ok(json!(found))
}

fn topics_as_made(context: &mut CaseContext<'_>) -> Result<Value> {
    let mut raw = context.raw();
    let mut found = Vec::new();
    for version in [5, 7] {
        let config =
            CreatableTopicConfig { name: text("retention.ms"), value: Some(text("4321")), ..Default::default() };
        let topic = CreatableTopic {
            name: text(&context.name(&format!("made-v{version}"))),
            num_partitions: -1,
            replication_factor: -1,
            configs: vec![config],
            ..Default::default()
        };
        let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 30_000, ..Default::default() };
        let mut body = BytesMut::new();
        request.encode(&mut body, version).map_err(|error| error.to_string())?;
        found.push(masked(raw.exchange(ApiKey::CreateTopics, version, &body)?));
    }
    let no_id = Uuid::ZERO.to_string();
    let id = found.last().map(|answer| answer["answer"]["Topics"][0]["TopicId"] != json!(no_id));
    Ok(json!({ "answers": found, "an id": id }))
}
