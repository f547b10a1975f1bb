//! Cases about first batches: of a producer in a new partition, and of each partition in a fetch response.

use super::records::{batch, fetch, produce, sequenced};
use crate::cases::case::CaseContext;
use crate::raw::RawConnection;
use crate::topics::create;
use crate::{Result, wait};
use serde_json::{Value, json};
use std::time::{Duration, Instant};
use wire::messages::{DeleteTopicsRequest, FetchRequest};

type Run = fn(&mut CaseContext<'_>) -> Result<Value>;

pub const CASES: &[(&str, Run)] = &[
    ("trap/producer-outlives-topic", producer_outlives_topic),
    ("trap/refused-batch-overtaken", refused_batch_overtaken),
    ("trap/fetch-behind", fetch_behind),
];

const MIB: i32 = 1 << 20;
const UNKNOWN_TOPIC_OR_PARTITION: i64 = 3;

/// Returns the error code of each batch.
fn send(raw: &mut RawConnection, name: &str, producer: i64, sequences: &[i32]) -> Result<Vec<i64>> {
    sequences.iter().map(|sequence| sequenced(raw, name, producer, *sequence)).collect()
}

/// Deletes a topic, and waits until the broker has dropped it.
fn delete(raw: &mut RawConnection, name: &str) -> Result<()> {
    let request = DeleteTopicsRequest { topic_names: vec![name.into()], timeout_ms: 30_000, ..Default::default() };
    raw.ask(5, &request.into())?;
    wait::until(&format!("the deletion of {name}"), Duration::from_secs(30), || {
        let answer = raw.ask(12, &fetch(name, &[(0, 0, 1)], 1).into())?;
        Ok((answer["answer"]["Responses"][0]["Partitions"][0]["ErrorCode"] == UNKNOWN_TOPIC_OR_PARTITION).then_some(()))
    })
}

/// An idempotent producer goes on with its sequence after its topic was deleted and created again.
fn producer_outlives_topic(context: &mut CaseContext<'_>) -> Result<Value> {
    let mut raw = context.raw();
    let name = context.name("outlived");
    let too_early = send(&mut raw, &name, 5101, &[0])?;
    create(&mut raw, &name, 1, &[])?;
    let before = send(&mut raw, &name, 5101, &[0, 1])?;
    delete(&mut raw, &name)?;
    create(&mut raw, &name, 1, &[])?;
    Ok(json!({ "too early": too_early, "before": before, "after": send(&mut raw, &name, 5101, &[2, 3, 5])? }))
}

/// The first batch of a producer comes before its topic, and the second one over another connection after it.
fn refused_batch_overtaken(context: &mut CaseContext<'_>) -> Result<Value> {
    let mut raw = context.raw();
    let name = context.name("late");
    let too_early = send(&mut raw, &name, 5102, &[0])?;
    create(&mut raw, &name, 1, &[])?;
    let overtaking = send(&mut context.raw(), &name, 5102, &[1, 0])?;
    Ok(json!({
        "too early": too_early,
        "overtaking": overtaking,
        "in the end": send(&mut raw, &name, 5102, &[1, 2])?,
        "another producer": send(&mut raw, &name, 5103, &[1])?,
    }))
}

/// A consumer is behind on eight partitions. Kafka ends each partition with a part of a batch, which no client uses. So
/// this compares whole batches, and whether the response has the minimum of bytes.
fn fetch_behind(context: &mut CaseContext<'_>) -> Result<Value> {
    let mut raw = context.raw();
    let name = context.name("behind");
    create(&mut raw, &name, 8, &[("retention.ms", "-1")])?;
    let large = batch(&[0], &vec![7; 500_000]);
    for number in 0..24 {
        raw.ask(9, &produce(&name, vec![(number / 3, large.clone())]))?;
    }
    let mut found = Vec::new();
    let limits = [
        Limits { min: 1, partition: MIB, response: 50 * MIB },
        Limits { min: 4_000_000, partition: MIB, response: 50 * MIB },
        Limits { min: 8 * MIB, partition: MIB, response: 50 * MIB },
        Limits { min: 2 * MIB, partition: MIB, response: 3 * MIB },
        Limits { min: 1, partition: 1000, response: 50 * MIB },
        Limits { min: 1, partition: MIB, response: 1000 },
    ];
    for limits in limits {
        let partitions: Vec<(i32, i64, i32)> = (0..8).map(|partition| (partition, 0, limits.partition)).collect();
        for isolation_level in [0, 1] {
            let behind = fetch(&name, &partitions, limits.response);
            let request = FetchRequest { min_bytes: limits.min, max_wait_ms: 12_000, isolation_level, ..behind };
            let began = Instant::now();
            let response = raw.connection()?.call(12, &request).map_err(|error| error.to_string())?;
            let answered = response.responses.iter().flat_map(|topic| &topic.partitions);
            let bytes: Vec<usize> = answered.map(|one| one.records.as_ref().map_or(0, |bytes| bytes.len())).collect();
            found.push(json!({
                "request": format!("{limits:?}, isolation level {isolation_level}"),
                "whole batches": bytes.iter().map(|bytes| bytes / large.len()).collect::<Vec<_>>(),
                "has the minimum": bytes.iter().sum::<usize>() >= limits.min as usize,
                "has waited": began.elapsed() > Duration::from_secs(10),
            }));
        }
    }
    Ok(json!(found))
}

/// The limits of a fetch, in bytes.
#[derive(Clone, Copy, Debug)]
struct Limits {
    min: i32,
    partition: i32,
    response: i32,
}
