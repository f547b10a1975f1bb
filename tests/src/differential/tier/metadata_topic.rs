//! Reads and writes `__remote_log_metadata` as a client of a single node.

use crate::node::tier_directory::METADATA_PARTITIONS;
use crate::node::{NODE_PATIENCE, java, scratch_folder, succeeded};
use crate::raw::RawConnection;
use crate::tools::need;
use crate::{Result, process};
use base::{SortedMap, Uuid};
use batch::{BatchBuilder, Records};
use bytes::Bytes;
use perf::client::{fetch_request, produce_request};
use perf::loads::produce::{PRODUCE_VERSION, before_now, check_produced};
use serde_json::{Value, json};
use std::path::PathBuf;
use std::time::Duration;
use wire::messages::{RemoteLogSegmentMetadataRecord, RemoteLogSegmentMetadataUpdateRecord};
use wire::{Decoder, Message};

const TOPIC: &str = "__remote_log_metadata";
pub(super) const COPY_FINISHED: i8 = 1;
pub(super) const DELETE_STARTED: i8 = 2;
pub(super) const DELETE_FINISHED: i8 = 3;
/// A value begins with the version of its frame, its type and its own version.
const SEGMENT_FRAME: [u8; 3] = [1, 0, 0];
const UPDATE_FRAME: [u8; 3] = [1, 1, 0];
/// More than the scenarios write.
const FETCH_BYTES: i32 = 16 << 20;
/// A later time comes from a clock, and not from the text of a scenario.
const FIXED_TIME_MAX: i64 = 1_700_001_000_000;

/// The partition with the metadata of a user's partition. Its key is Java's `Objects.hash`.
fn partition_for(topic: Uuid, partition: i32) -> i32 {
    let hash_long = |half: u64| (half ^ (half >> 32)) as i32;
    let parts = [hash_long(topic.0 as u64), hash_long((topic.0 >> 64) as u64), partition];
    let hash = parts.into_iter().fold(1_i32, |hash, part| hash.wrapping_mul(31).wrapping_add(part));
    batch::partition_of_key(&hash.to_be_bytes(), METADATA_PARTITIONS.into()) as i32
}

fn batches(raw: &mut RawConnection, partition: i32) -> Result<Bytes> {
    let response = raw.connection()?.call(12, &fetch_request(TOPIC, partition, 0, FETCH_BYTES, Duration::ZERO))?;
    let answer = response.responses.first().and_then(|topic| topic.partitions.first());
    succeeded("Fetch", answer.map(|answer| answer.error_code))?;
    Ok(answer.and_then(|answer| answer.records.clone()).unwrap_or_default())
}

/// The first record of each attempt to copy a segment of this topic's partition 0.
pub(super) fn started_copies(raw: &mut RawConnection, topic: Uuid) -> Result<Vec<RemoteLogSegmentMetadataRecord>> {
    let mut copies = Vec::new();
    for batch in batch::Batches::new(&batches(raw, partition_for(topic, 0))?) {
        let batch = batch?;
        for record in Records::new(batch.body(), batch.records_count()) {
            if let Some(body) = record?.value.and_then(|value| value.strip_prefix(&SEGMENT_FRAME)) {
                copies.push(RemoteLogSegmentMetadataRecord::decode(&mut Decoder::new(body), 0)?);
            }
        }
    }
    copies.retain(|copy| copy.remote_log_segment_id.topic_id_partition.id == topic);
    Ok(copies)
}

pub(super) fn write_segment(raw: &mut RawConnection, segment: &RemoteLogSegmentMetadataRecord) -> Result<()> {
    write(raw, segment, &[[&SEGMENT_FRAME, &*segment.to_bytes(0)?].concat()])
}

/// Writes one batch. A broker that saw only the start of a deletion would finish it with records of its own.
pub(super) fn write_updates(
    raw: &mut RawConnection,
    segment: &RemoteLogSegmentMetadataRecord,
    states: &[i8],
) -> Result<()> {
    let values = states.iter().map(|state| update_of(segment, *state)).collect::<Result<Vec<_>>>()?;
    write(raw, segment, &values)
}

fn update_of(segment: &RemoteLogSegmentMetadataRecord, state: i8) -> Result<Vec<u8>> {
    let mut update = RemoteLogSegmentMetadataUpdateRecord {
        broker_id: segment.broker_id,
        event_timestamp_ms: segment.event_timestamp_ms,
        remote_log_segment_state: state,
        ..Default::default()
    };
    let ids = &segment.remote_log_segment_id;
    update.remote_log_segment_id.id = ids.id;
    update.remote_log_segment_id.topic_id_partition.id = ids.topic_id_partition.id;
    update.remote_log_segment_id.topic_id_partition.name = ids.topic_id_partition.name.clone();
    Ok([&UPDATE_FRAME, &*update.to_bytes(0)?].concat())
}

fn write(raw: &mut RawConnection, segment: &RemoteLogSegmentMetadataRecord, values: &[Vec<u8>]) -> Result<()> {
    let mut batch = BatchBuilder::new();
    for value in values {
        batch.append(before_now(Duration::ZERO)?, None, Some(value), &[]);
    }
    let partition = partition_for(segment.remote_log_segment_id.topic_id_partition.id, 0);
    let request = produce_request(TOPIC, partition, batch.build().into(), -1, NODE_PATIENCE);
    check_produced(&raw.connection()?.call(PRODUCE_VERSION, &request)?)
}

/// The records of each segment whose copy has finished, as `kafka-dump-log` decodes them. Fails while a deletion runs,
/// and if a record lies in the wrong partition.
pub(crate) fn decoded_by_kafka(raw: &mut RawConnection) -> Result<Value> {
    let mut segments: SortedMap<String, Vec<String>> = SortedMap::new();
    for (partition, text) in (0..).zip(dump(raw)?) {
        for line in text.lines().filter(|line| line.starts_with('|')) {
            let (topic_id, name) = field(line, "topicIdPartition=")?.split_once(':').ok_or(line)?;
            let index = name.rsplit('-').next().ok_or(line)?.parse()?;
            if partition != partition_for(topic_id.parse()?, index) {
                return Err(format!("partition {partition} has {line}").into());
            }
            let id = field(line, " id=")?;
            let record = without_clock(line)?.replace(&format!("{topic_id}:"), "").replace(id, "ID");
            segments.entry(id.to_owned()).or_default().push(record);
        }
    }
    let mut decoded = SortedMap::<String, Vec<Value>>::new();
    for mut records in segments.into_values().filter(|records| records.concat().contains("COPY_SEGMENT_FINISHED")) {
        // A broker may repeat a step.
        records.dedup();
        if let Some(last) = records.last().filter(|last| last.contains("_STARTED")) {
            return Err(format!("the last record of a segment is {last}").into());
        }
        let name = format!("{} {}", field(&records[0], "topicIdPartition=")?, field(&records[0], "Epochs={")?);
        for record in &records {
            let fields = record.split(", ").map(|field| field.split_once('=').unwrap_or((field, "")));
            decoded.entry(name.clone()).or_default().push(fields.collect());
        }
    }
    Ok(json!(decoded))
}

fn dump(raw: &mut RawConnection) -> Result<Vec<String>> {
    let scratch = scratch_folder("dump")?;
    let mut files = Vec::new();
    for partition in 0..METADATA_PARTITIONS.into() {
        // The tool wants a number as the name.
        let file = scratch.path().join(format!("0.{partition}.log"));
        std::fs::write(&file, batches(raw, partition)?)?;
        files.push(file);
    }
    dump_log(&["--remote-log-metadata-decoder"], &files)
}

/// What `kafka-dump-log` prints about each file.
pub(crate) fn dump_log(options: &[&str], files: &[PathBuf]) -> Result<Vec<String>> {
    let files: Vec<_> = files.iter().map(|file| file.to_string_lossy()).collect();
    let mut command = java::java(&java::quick_options(), &[])?;
    command.arg("org.apache.kafka.tools.DumpLogSegments").args(options).args(["--files", &files.join(",")]);
    let printed = need(process::run(command, "kafka-dump-log", b"", NODE_PATIENCE)?, "kafka-dump-log")?.out;
    Ok(printed.split("Dumping ").skip(1).map(str::to_owned).collect())
}

/// The size of the key, and the decoded value without the times that come from a clock.
fn without_clock(line: &str) -> Result<String> {
    let (_, payload) = line.split_once("payload: ").ok_or(line)?;
    let mut record = format!("key {}, {payload}", field(line, "keySize: ")?);
    for time in ["eventTimestampMs=", "maxTimestampMs="].into_iter().flat_map(|name| field(line, name)) {
        if time.parse::<i64>()? > FIXED_TIME_MAX {
            record = record.replace(time, "NOW");
        }
    }
    Ok(record)
}

fn field<'a>(line: &'a str, name: &str) -> Result<&'a str> {
    let value = line.split_once(name).and_then(|(_, rest)| rest.split([',', '}', ' ']).next());
    Ok(value.ok_or_else(|| format!("{name} is missing in {line}"))?)
}
