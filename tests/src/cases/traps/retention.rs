//! Cases from the list of traps about retention and time: fetches while records are deleted, offsets by time, and
//! wrong clocks.

use super::records::{TIME, by_time, delete_records, fetch, produce};
use crate::cases::case::CaseContext;
use crate::topics::create;
use crate::{Result, wait};
use base::WallMillis;
use batch::BatchBuilder;
use bytes::Bytes;
use serde_json::{Value, json};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

type Run = fn(&mut CaseContext<'_>) -> Result<Value>;

pub const CASES: &[(&str, Run)] = &[
    ("trap/fetch-races-retention", fetch_races_retention),
    ("trap/after-retention", after_retention),
    ("trap/wrong-clocks", wrong_clocks),
    ("trap/largest-time-deleted", largest_time_deleted),
];

const PATIENCE: Duration = Duration::from_secs(60);
pub(super) const EARLIEST: i64 = -2;
pub(super) const LATEST: i64 = -1;
pub(super) const MAX_TIMESTAMP: i64 = -3;
const OFFSET_OUT_OF_RANGE: i64 = 1;

fn now_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as i64)
}

fn at(time: i64, value: &[u8]) -> Bytes {
    let mut builder = BatchBuilder::new();
    builder.append(WallMillis(time), None, Some(value), &[]);
    builder.build().into()
}

/// Retention deletes records of a topic while it is written. A fetch from offset 0 gets OFFSET_OUT_OF_RANGE for this
/// topic only, and records for the other topic in the same response. A fetch from the offset that ListOffsets returns
/// for EARLIEST succeeds.
fn fetch_races_retention(context: &mut CaseContext<'_>) -> Result<Value> {
    let (mut raw, mut writer) = (context.raw(), context.raw());
    let (short, long) = (context.name("short-lived"), context.name("long-lived"));
    create(&mut raw, &short, 1, &[("retention.ms", "1000"), ("segment.ms", "1000")])?;
    create(&mut raw, &long, 1, &[])?;
    writer.ask(9, &produce(&long, vec![(0, at(now_ms(), b"it stays"))]))?;
    let (mut raced, mut served_beside, mut read, mut moved) = (0, 0, 0, 0);
    let (mut odd, mut last_start) = (Vec::new(), -1);
    let until = Instant::now() + Duration::from_secs(if context.long { 60 } else { 6 });
    while Instant::now() < until || moved < 2 {
        if Instant::now() > until + PATIENCE {
            return Err(format!("retention moved the start {moved} times only").into());
        }
        let produced = writer.ask(9, &produce(&short, vec![(0, at(now_ms(), b"it goes"))]))?;
        if produced["answer"]["Responses"][0]["PartitionResponses"][0]["ErrorCode"] != 0 {
            odd.push(produced);
        }
        let mut both = fetch(&short, &[(0, 0, 10_000)], 100_000);
        both.topics.extend(fetch(&long, &[(0, 0, 10_000)], 100_000).topics);
        let answer = raw.ask(11, &both.into())?;
        let topics = &answer["answer"]["Responses"];
        let (of_short, of_long) = (&topics[0]["Partitions"][0], &topics[1]["Partitions"][0]);
        raced += i64::from(of_short["ErrorCode"] == OFFSET_OUT_OF_RANGE);
        served_beside += i64::from(of_long["ErrorCode"] == 0 && of_long["Records"] != json!([]));
        if (of_short["ErrorCode"] != OFFSET_OUT_OF_RANGE && of_short["ErrorCode"] != 0) || of_long["ErrorCode"] != 0 {
            odd.push(answer);
            continue;
        }
        // The log start may have moved between the two requests. Then the loop tries again.
        let start = by_time(&mut raw, &short, EARLIEST, 7)?["Offset"].as_i64().unwrap_or(-1);
        let there = raw.ask(11, &fetch(&short, &[(0, start, 10_000)], 10_000).into())?;
        let error = &there["answer"]["Responses"][0]["Partitions"][0]["ErrorCode"];
        let start_after = by_time(&mut raw, &short, EARLIEST, 7)?["Offset"].as_i64().unwrap_or(-1);
        read += i64::from(*error == 0);
        if *error != 0 && start == start_after {
            odd.push(json!({ "start": start, "answer": there }));
        }
        moved += i64::from(start > last_start && last_start >= 0);
        last_start = start;
    }
    Ok(json!({ "raced": raced > 0, "served beside it": served_beside > 0, "read": read > 0, "odd": odd }))
}

/// After retention has deleted everything, no time has an offset.
fn after_retention(context: &mut CaseContext<'_>) -> Result<Value> {
    let (mut raw, name) = (context.raw(), context.name("gone"));
    create(&mut raw, &name, 1, &[("retention.ms", "1000"), ("segment.ms", "1000")])?;
    let time = now_ms();
    for _ in 0..3 {
        raw.ask(9, &produce(&name, vec![(0, at(time, b"v"))]))?;
    }
    wait::until("retention to take everything", PATIENCE, || {
        let start = by_time(&mut raw, &name, EARLIEST, 7)?;
        Ok((start["Offset"] == 3).then_some(()))
    })?;
    let mut found = Vec::new();
    for asked in [LATEST, EARLIEST, MAX_TIMESTAMP, 0, time, time + 1_000_000] {
        let mut told = by_time(&mut raw, &name, asked, 7)?;
        // Without records, a broker may name the epoch of the leader or none.
        told["LeaderEpoch"] = Value::Null;
        found.push(told);
    }
    Ok(json!(found))
}

/// The record with the largest timestamp is deleted. It is still reported while its segment exists.
fn largest_time_deleted(context: &mut CaseContext<'_>) -> Result<Value> {
    let (mut raw, name) = (context.raw(), context.name("largest-deleted"));
    create(&mut raw, &name, 1, &[("segment.bytes", "1048576"), ("retention.ms", "-1")])?;
    // Two segments with two batches each. The first record has the largest timestamp.
    for before in [0, 7000, 9000, 8000] {
        raw.ask(9, &produce(&name, vec![(0, at(TIME - before, &vec![7; 400_000]))]))?;
    }
    let mut found = vec![by_time(&mut raw, &name, MAX_TIMESTAMP, 7)?];
    for start in [1, 3] {
        delete_records(&mut raw, &name, start)?;
        if start == 3 {
            // Kafka deletes segments before the log start at intervals.
            wait::until("the first segment to go", PATIENCE, || {
                Ok((by_time(&mut raw, &name, MAX_TIMESTAMP, 7)?["Offset"] != 0).then_some(()))
            })?;
        }
        found.extend(
            [EARLIEST, MAX_TIMESTAMP]
                .iter()
                .map(|asked| by_time(&mut raw, &name, *asked, 7))
                .collect::<Result<Vec<_>>>()?,
        );
    }
    Ok(json!(found))
}

/// Timestamps from a wrong clock. Those too far in the future are refused, and wrong ones do not keep records for
/// ever.
fn wrong_clocks(context: &mut CaseContext<'_>) -> Result<Value> {
    let mut raw = context.raw();
    let strict = context.name("strict-times");
    create(&mut raw, &strict, 1, &[("message.timestamp.after.max.ms", "3600000")])?;
    // The second of three records has nanoseconds instead of milliseconds.
    let mut nanoseconds = BatchBuilder::new();
    for time in [now_ms(), now_ms() * 1_000_000, now_ms()] {
        nanoseconds.append(WallMillis(time), None, Some(b"v"), &[]);
    }
    let refused = raw.ask(9, &produce(&strict, vec![(0, nanoseconds.build().into())]))?;
    let mut refused = refused["answer"]["Responses"][0]["PartitionResponses"][0].clone();
    crate::differential::mask::apply(&mut refused);
    // With LogAppendTime, the broker's clock counts, and not the records' timestamps.
    let future = now_ms() + 1_000_000_000_000;
    let by_broker = context.name("broker-times");
    let times = [("message.timestamp.type", "LogAppendTime"), ("retention.ms", "2000"), ("segment.ms", "1000")];
    create(&mut raw, &by_broker, 1, &times)?;
    // Retention by size works for any timestamps that the topic accepts.
    const FAR: (&str, &str) = ("message.timestamp.after.max.ms", "9223372036854775807");
    let by_size = context.name("by-size");
    let sizes = [("retention.ms", "-1"), ("retention.bytes", "1"), ("segment.bytes", "1048576"), FAR];
    create(&mut raw, &by_size, 1, &sizes)?;
    for _ in 0..3 {
        raw.ask(9, &produce(&by_broker, vec![(0, at(future, b"v"))]))?;
        raw.ask(9, &produce(&by_size, vec![(0, at(future, &vec![7; 700_000]))]))?;
    }
    let mut went = |name: &str, start: i64| {
        wait::until(&format!("retention of {name}"), PATIENCE, || {
            Ok((by_time(&mut raw, name, EARLIEST, 7)?["Offset"].as_i64() >= Some(start)).then_some(()))
        })
    };
    went(&by_broker, 3)?;
    went(&by_size, 2)?;
    Ok(json!({ "nanoseconds": refused, "aged by broker time and by size": true }))
}
