//! Reads and writes the records of `__transaction_state` and `__consumer_offsets` as a client.

use crate::Result;
use crate::differential::mask;
use crate::raw::{RawConnection, describe_stored};
use crate::transactional::{NamedTopic, coordinator_partition, insist};
use base::{Uuid, WallMillis};
use batch::BatchBuilder;
use bytes::{BufMut, BytesMut};
use perf::client::produce_request;
use serde_json::{Value, json};
use std::time::Duration;
use wire::Message;
use wire::messages::{ProduceRequest, TransactionLogKey, TransactionLogValue};

const TRANSACTION_TOPIC: &str = "__transaction_state";
pub(super) const OFFSETS_TOPIC: &str = "__consumer_offsets";
/// Only this client may write to internal topics.
const INTERNAL_CLIENT: &str = "__admin_client";
const TIMES: [&str; 3] = ["TransactionLastUpdateTimestampMs", "TransactionStartTimestampMs", "commitTimestamp"];

/// All batches of the partition that has this id.
fn batches(raw: &mut RawConnection, topic: &str, id: &str) -> Result<Vec<Value>> {
    let (topic, mut found) = (NamedTopic::new(topic, Uuid::ZERO), Vec::<Value>::new());
    loop {
        let last =
            found.iter().rev().find_map(|batch| batch["base_offset"].as_i64().zip(batch["last_offset_delta"].as_i64()));
        let mut request = topic.fetch(coordinator_partition(id), last.map_or(0, |(base, delta)| base + delta + 1));
        request.isolation_level = 0;
        match insist(raw, 12, request)?["Responses"][0]["Partitions"][0]["Records"].take() {
            Value::Array(more) if !more.is_empty() => found.extend(more),
            _ => return Ok(found),
        }
    }
}

/// Replaces each producer id by the order of its first appearance.
fn number_producers(value: &mut Value, seen: &mut Vec<i64>) {
    for (name, field) in value.as_object_mut().into_iter().flatten() {
        if let Some(id) = field.as_i64().filter(|id| *id >= 0 && name.ends_with("ProducerId")) {
            if !seen.contains(&id) {
                seen.push(id);
            }
            *field = json!({ "producer": seen.iter().position(|other| *other == id) });
        }
    }
}

/// The values of all records of a transactional id, without times. A repetition counts once, because Pollux repeats a record
/// to prove that it leads.
pub(super) fn transaction_records(raw: &mut RawConnection, name: &str) -> Result<Value> {
    let (mut values, mut producers) = (Vec::new(), Vec::new());
    for batch in batches(raw, TRANSACTION_TOPIC, name)? {
        for record in batch["records"].as_array().into_iter().flatten() {
            if describe_stored("TransactionLogKey", Some(0), &record["key"])["TransactionalId"] == name {
                let mut value = describe_stored("TransactionLogValue", None, &record["value"]);
                mask::hide_fields(&mut value, &TIMES);
                number_producers(&mut value, &mut producers);
                values.push(json!({ "attributes": batch["attributes"], "value": value }));
            }
        }
    }
    values.dedup();
    if values.is_empty() {
        Err(format!("{TRANSACTION_TOPIC} has no record of {name}").into())
    } else {
        Ok(json!(values))
    }
}

/// The batches and markers of one producer in the partition of a group, without offsets and times.
pub(super) fn offset_batches(raw: &mut RawConnection, group: &str, producer: i64) -> Result<Value> {
    let mut found = batches(raw, OFFSETS_TOPIC, group)?;
    found.retain(|batch| batch["ProducerId"] == producer);
    for batch in &mut found {
        if !mask::is_marker(batch) {
            for record in batch["records"].as_array_mut().into_iter().flatten() {
                record["key"] = describe_stored("OffsetCommitKey", Some(0), &record["key"]);
                record["value"] = describe_stored("OffsetCommitValue", None, &record["value"]);
            }
        }
        mask::hide_fields(batch, &[&TIMES[..], &mask::BATCH_TIMES, &["base_offset", "topicId"]].concat());
        batch["records"].as_array_mut().into_iter().flatten().for_each(|record| record["offset"] = Value::Null);
    }
    if found.is_empty() { Err(format!("{OFFSETS_TOPIC} has no batch for {group}").into()) } else { Ok(json!(found)) }
}

/// Appends a record to `__transaction_state`. The coordinator reads it at its next start.
pub(super) fn store_transaction(raw: &mut RawConnection, name: &str, state: &TransactionLogValue) -> Result<()> {
    let (mut key, mut value, mut frame) = (BytesMut::new(), BytesMut::new(), BytesMut::new());
    key.put_i16(0);
    TransactionLogKey { transactional_id: name.into() }.encode(&mut key, 0)?;
    value.put_i16(1);
    state.encode(&mut value, 1)?;
    let mut batch = BatchBuilder::new();
    batch.append(WallMillis(crate::recovery::client::wall()), Some(&key), Some(&value), &[]);
    let (partition, patience) = (coordinator_partition(name), Duration::from_secs(30));
    let request = produce_request(TRANSACTION_TOPIC, partition, batch.build().into(), -1, patience);
    wire::encode_request(&mut frame, 11, 0, Some(INTERNAL_CLIENT), &request)?;
    raw.connection()?.send_bytes(&frame)?;
    match raw.connection()?.receive::<ProduceRequest>(11, 0)?.responses[0].partition_responses[0].error_code {
        0 => Ok(()),
        code => Err(format!("{TRANSACTION_TOPIC} refuses the record of {name} with error {code}").into()),
    }
}
