//! Cases from the list of traps about compaction: reading across gaps, a log with nothing to clean, and a consumer that
//! reads while passes replace the log.

use super::records::{TIME, by_time, delete_records, fetch, produce};
use super::retention::{EARLIEST, LATEST, MAX_TIMESTAMP};
use crate::cases::case::{CaseContext, KafkaCannotRun};
use crate::compacted::{CompactedPartition, TOPIC_SETTINGS};
use crate::node::{BrokerOptions, BrokerProcess};
use crate::raw::RawConnection;
use crate::topics::create;
use crate::{Result, wait};
use base::{ProducerEpoch, ProducerId, Sequence, WallMillis};
use batch::{BatchBuilder, BatchProducer};
use serde_json::{Value, json};
use std::time::{Duration, Instant};
use wire::messages::FetchRequest;

type Run = fn(&mut CaseContext<'_>) -> Result<Value>;

pub const CASES: &[(&str, Run)] = &[
    ("trap/compacted-gaps", gaps),
    ("trap/compacted-nothing-to-clean", nothing_to_clean),
    ("trap/compacted-100-times", hundred_times),
];

const PATIENCE: Duration = Duration::from_secs(60);
const PASSES: &str = "pollux_cleaner_passes_total";

fn record(time: i64, key: &str, value: Option<&[u8]>) -> BatchBuilder {
    let mut builder = BatchBuilder::new();
    builder.append(WallMillis(TIME + time), Some(key.as_bytes()), value, &[]);
    builder
}

fn send(raw: &mut RawConnection, name: &str, batch: &BatchBuilder) -> Result<Value> {
    let answer = raw.ask(9, &produce(name, vec![(0, batch.build().into())]))?;
    let answer = &answer["answer"]["Responses"][0]["PartitionResponses"][0];
    if answer["ErrorCode"] == 0 { Ok(answer["BaseOffset"].clone()) } else { Err(format!("refused: {answer}").into()) }
}

/// The first batch of a fetch from this offset.
fn batch_from(raw: &mut RawConnection, name: &str, offset: i64) -> Result<Value> {
    let answer = raw.ask(11, &fetch(name, &[(0, offset, 1)], 1).into())?;
    Ok(answer["answer"]["Responses"][0]["Partitions"][0]["Records"][0].clone())
}

/// Waits until the cleaner has removed the batch at this offset.
fn wait_until_removed(raw: &mut RawConnection, name: &str, offset: i64) -> Result<()> {
    wait::until(&format!("the cleaner to remove offset {offset}"), PATIENCE, || {
        Ok((batch_from(raw, name, offset)?["base_offset"].as_i64() > Some(offset)).then_some(()))
    })
}

/// The offsets of the batches that a consumer gets until its position is the end offset that ListOffsets names.
fn read_to_the_end(raw: &mut RawConnection, name: &str) -> Result<Vec<i64>> {
    let mut offset_at = |time| by_time(raw, name, time, 7)?["Offset"].as_i64().ok_or_else(|| "no offset".into());
    let (start, end): (Result<i64>, Result<i64>) = (offset_at(EARLIEST), offset_at(LATEST));
    let (mut position, end, mut bases) = (start?, end?, Vec::new());
    while position < end {
        let batch = batch_from(raw, name, position)?;
        let offsets = batch["base_offset"].as_i64().zip(batch["last_offset_delta"].as_i64());
        let (base, delta) = offsets.ok_or_else(|| format!("the position stays at {position}, and the end is {end}"))?;
        bases.push(base);
        position = base + delta + 1;
    }
    Ok(bases)
}

/// A cleaned log has gaps, and an empty batch that keeps the last sequence of a producer. This batch has the largest
/// timestamp of the log.
fn gaps(context: &mut CaseContext<'_>) -> Result<Value> {
    let (mut raw, name) = (context.raw(), context.name("gaps"));
    create(&mut raw, &name, 1, &[("cleanup.policy", "compact"), ("segment.bytes", "1048576")])?;
    let mut sequenced = record(900, "b", Some(b"old"));
    let base_sequence = Some(Sequence(0));
    sequenced.producer(BatchProducer { id: ProducerId(7001), epoch: ProducerEpoch(0), base_sequence });
    let mut partly_superseded = record(30, "c", Some(b"old"));
    partly_superseded.append(WallMillis(TIME + 40), Some(b"a"), Some(b"new"), &[]);
    partly_superseded.append(WallMillis(TIME + 45), Some(b"c"), Some(b"old"), &[]);
    let (old, new) = (|time, key| record(time, key, Some(b"old")), |time, key| record(time, key, Some(b"new")));
    // The last batch does not fit into the first segment.
    let large = record(5, "d", Some(&vec![7; 1_048_400]));
    for batch in [&old(10, "a"), &partly_superseded, &sequenced, &old(50, "b"), &new(60, "b"), &new(70, "c"), &large] {
        send(&mut raw, &name, batch)?;
    }
    wait_until_removed(&mut raw, &name, 0)?;
    let batches: Result<Vec<Value>> = (0..8).map(|offset| batch_from(&mut raw, &name, offset)).collect();
    let times = [0, 35, 41, 65, 71, 901].map(|time| TIME + time).into_iter().chain([EARLIEST, LATEST, MAX_TIMESTAMP]);
    let listed: Result<Vec<Value>> = times.map(|time| by_time(&mut raw, &name, time, 7)).collect();
    let (max_wait_ms, began) = (12_000, Instant::now());
    let for_more = FetchRequest { min_bytes: 8 << 20, max_wait_ms, ..fetch(&name, &[(0, 0, 1000)], 16 << 20) };
    raw.ask(11, &for_more.into())?;
    Ok(json!({
        "waits for more bytes behind an older segment": began.elapsed().as_millis() >= max_wait_ms as u128 * 9 / 10,
        "batches": batches?,
        "by time": listed?,
        "read to the end": read_to_the_end(&mut raw, &name)?,
        "offset of the repeated batch": send(&mut raw, &name, &sequenced)?,
    }))
}

/// A node of Pollux for one case, whose metrics count only what this case does.
fn counting_node(context: &CaseContext<'_>) -> Result<Box<dyn BrokerProcess>> {
    let settings = [("log.cleaner.backoff.ms".to_owned(), "10".to_owned())].into();
    context.own_node(&BrokerOptions { settings, ..BrokerOptions::default() })
}

/// Waits until a node has written nothing for a while. It must not begin a pass meanwhile, but keep looking for work.
fn wait_until_idle(node: &dyn BrokerProcess, passes: f64, quiet_for: Duration) -> Result<()> {
    let (mut written, mut since) = (-1.0, Instant::now());
    wait::until("the node to write nothing", PATIENCE + quiet_for, || {
        let now_written = node.metric("pollux_device_write_bytes_total")?;
        if std::mem::replace(&mut written, now_written) != now_written {
            since = Instant::now();
        }
        let looks = node.metric("pollux_cleaner_last_run_age_seconds")? < quiet_for.as_secs_f64() / 2.0;
        Ok((looks && since.elapsed() >= quiet_for).then_some(()))
    })?;
    let begun = [PASSES, "pollux_cleaner_interrupted_passes_total", "pollux_cleaner_failed_passes_total"];
    let begun = begun.iter().map(|name| node.metric(name)).sum::<Result<f64>>()?;
    if begun == passes { Ok(()) } else { Err(format!("{begun} passes instead of {passes}").into()) }
}

/// After DeleteRecords into the active segment, the offset up to which the log is clean lies below the log start. The
/// cleaner must neither choose this log again and again, nor stop cleaning it.
fn nothing_to_clean(context: &mut CaseContext<'_>) -> Result<Value> {
    let mut node = (context.broker.name() != "kafka").then(|| counting_node(context)).transpose()?;
    let mut raw = RawConnection::new(node.as_ref().map_or(context.address(), |node| node.address()));
    let (name, quiet_for) = (context.name("nothing"), Duration::from_secs(if context.long { 60 } else { 1 }));
    let settings = [("cleanup.policy", "compact,delete"), ("segment.ms", "1000"), ("min.cleanable.dirty.ratio", "0")];
    create(&mut raw, &name, 1, &settings)?;
    for (time, key) in [(0, "a"), (1, "a"), (2000, "b"), (2001, "b"), (2002, "b")] {
        send(&mut raw, &name, &record(time, key, Some(b"v")))?;
    }
    wait_until_removed(&mut raw, &name, 0)?;
    let mut found = vec![read_to_the_end(&mut raw, &name)?];
    delete_records(&mut raw, &name, 3)?;
    node.as_deref().map_or(Ok(()), |node| wait_until_idle(node, 1.0, quiet_for))?;
    found.push(read_to_the_end(&mut raw, &name)?);
    // The last record of the log is a tombstone.
    send(&mut raw, &name, &record(4000, "c", None))?;
    wait_until_removed(&mut raw, &name, 3)?;
    node.as_deref().map_or(Ok(()), |node| wait_until_idle(node, 2.0, quiet_for))?;
    found.push(read_to_the_end(&mut raw, &name)?);
    node.as_mut().map_or(Ok(()), |node| node.stop())?;
    Ok(json!(found))
}

/// A consumer reads the topic again and again while it is compacted 100 times. Whenever it reaches the end, it has seen
/// the newest record of every key. No request may fail.
fn hundred_times(context: &mut CaseContext<'_>) -> Result<Value> {
    if context.broker.name() == "kafka" {
        return Err(KafkaCannotRun("it has no metric that counts passes".into()).into());
    }
    let (mut node, name) = (counting_node(context)?, context.name("hundred"));
    let mut raw = RawConnection::new(node.address());
    create(&mut raw, &name, 1, &TOPIC_SETTINGS)?;
    let mut partition = CompactedPartition::new(&name);
    let passes = wait::until("100 passes", 2 * PATIENCE, || {
        let reads = partition.complete_reads();
        while partition.complete_reads() == reads {
            partition.advance(raw.connection()?)?;
        }
        Ok(Some(node.metric(PASSES)?).filter(|passes| *passes >= 100.0))
    })?;
    node.stop()?;
    if !partition.has_seen_gaps() {
        return Err("no pass has removed a record".into());
    }
    Ok(json!({ "aside": { "passes": passes, "complete reads": partition.complete_reads() } }))
}
