//! Cases about transactions that span several APIs: recovery by a repeated EndTxn, timeouts, the three levels of
//! `transaction.version`, and partitions that vanish or are compacted.

use super::coordinator_logs::{offset_batches, transaction_records};
use super::records::delete_records;
use crate::cases::case::CaseContext;
use crate::differential::{Script, transcript};
use crate::raw::RawConnection;
use crate::tools::{need, tool};
use crate::transactional::TransactionProtocol::{Explicit, Implicit};
use crate::transactional::{
    LONGEST_TIMEOUT_MS, NamedTopic, RawProducer, TransactionProtocol, error_codes, insist, wait_for_coordinators,
};
use crate::{Result, wait};
use serde_json::{Value, json};
use std::time::{Duration, Instant};
use wire::ErrorCode;
use wire::messages::{DeleteTopicsRequest, FetchRequest, MetadataRequest};

type Run = fn(&mut CaseContext<'_>) -> Result<Value>;

pub const CASES: &[(&str, Run)] = &[
    ("trap/transaction-repeated-end", |context| play(context, repeated_end)),
    ("trap/transaction-empty-abort", |context| play(context, empty_abort)),
    ("trap/transaction-timeout", |context| play(context, timeout)),
    ("trap/transaction-wakes-consumer", |context| play(context, wakes_consumer)),
    ("trap/transaction-loses-records", |context| play(context, loses_records)),
    ("trap/transaction-versions", versions),
];

const PATIENCE: Duration = Duration::from_secs(60);

fn play(context: &CaseContext<'_>, script: impl FnOnce(&mut Script<'_>) -> Result<()>) -> Result<Value> {
    wait_for_coordinators(&mut context.raw())?;
    let found = transcript(context.address(), &context.prefix, script)?;
    delete_topics(&mut context.raw(), &context.prefix)?;
    Ok(found)
}

/// Deletes the topics whose names begin with `prefix`, and waits until they are gone. A case here may create more
/// topics in one broker than in the other, and later cases compare the lists of all topics.
fn delete_topics(raw: &mut RawConnection, prefix: &str) -> Result<()> {
    wait::until("the topics to vanish", PATIENCE, || {
        let all = raw.connection()?.call(12, &MetadataRequest { topics: None, ..Default::default() })?;
        let names = all.topics.into_iter().filter_map(|topic| topic.name);
        let topic_names: Vec<_> = names.filter(|name| name.starts_with(prefix)).collect();
        if topic_names.is_empty() {
            return Ok(Some(()));
        }
        raw.connection()?.call(5, &DeleteTopicsRequest { topic_names, timeout_ms: 30_000, ..Default::default() })?;
        Ok(None)
    })
}

fn start(s: &mut Script<'_>, name: &str) -> Result<RawProducer> {
    RawProducer::start(s.raw, &s.name(name), LONGEST_TIMEOUT_MS)
}

/// Flink stores the producer id and the epoch in a checkpoint. After a failure it commits with them from a new
/// connection, and does not know whether the first EndTxn has arrived.
fn repeated_end(s: &mut Script<'_>) -> Result<()> {
    let topic = NamedTopic::create(s.raw, &s.name("repeated"), 1)?;
    for (result, committed) in [("commit", true), ("abort", false)] {
        let stored = start(s, result)?;
        stored.write(s.raw, Implicit, (&topic, 0), 0)?;
        s.reconnect();
        let next = stored.as_told(&insist(s.raw, 5, stored.end(committed))?)?;
        // While the markers are written, the answer is CONCURRENT_TRANSACTIONS.
        let concurrent = [i64::from(ErrorCode::ConcurrentTransactions.code())];
        let repeated = wait::until("the markers", PATIENCE, || {
            s.reconnect();
            Ok(Some(s.prepare(5, stored.end(committed))?).filter(|answer| error_codes(answer) != concurrent))
        })?;
        s.note(&format!("{result}: gets the same producer"), json!(stored.as_told(&repeated["answer"])? == next));
        s.note(&format!("{result}: repeated"), repeated);
        s.observe(&format!("{result}: the opposite"), 5, stored.end(!committed))?;
        next.write(s.raw, Implicit, (&topic, 0), 0)?;
        s.observe(&format!("{result}: while the next transaction runs"), 5, stored.end(committed))?;
        next.finish(s.raw, Implicit, committed)?;
        s.observe(&format!("{result}: after the next transaction"), 5, stored.end(committed))?;
    }
    s.observe("the log", 12, topic.fetch(0, 0))
}

/// A client aborts when it does not know whether a partition was added.
fn empty_abort(s: &mut Script<'_>) -> Result<()> {
    let topic = NamedTopic::create(s.raw, &s.name("empty"), 1)?;
    let mut producer = start(s, "empty")?;
    for (round, writes) in [false, false, true, false].into_iter().enumerate() {
        if writes {
            producer.write(s.raw, Implicit, (&topic, 0), 0)?;
            producer = producer.finish(s.raw, Implicit, true)?;
        }
        s.observe(&format!("{round}: an empty commit"), 5, producer.end(true))?;
        let next = producer.finish(s.raw, Implicit, false)?;
        s.observe(&format!("{round}: the abort, repeated"), 5, producer.end(false))?;
        s.observe(&format!("{round}: a late batch"), 12, producer.produce(&topic, 0, 0))?;
        s.observe_state(&format!("{round}: state"), &producer)?;
        producer = next;
    }
    let records = transaction_records(s.raw, producer.name())?;
    s.note("records", records);
    s.observe("the log", 12, topic.fetch(0, 0))
}

/// Opens a transaction with a record and an offset, and lets it time out. On a busy machine the timeout may come before
/// the offset is staged. Then the next attempt has a new name and more time.
fn timed_out(
    s: &mut Script<'_>,
    label: &str,
    protocol: TransactionProtocol,
) -> Result<(RawProducer, NamedTopic, String)> {
    let mut fault = "there was no attempt".into();
    for (attempt, timeout_ms) in [400, 2000, 10_000].into_iter().enumerate() {
        let name = s.name(&format!("{label}-{attempt}"));
        let (topic, group) = (NamedTopic::create(s.raw, &name, 3)?, name.clone());
        super::groups::coordinated(s.raw, &group)?;
        let (producer, began) = (RawProducer::start(s.raw, &name, timeout_ms)?, Instant::now());
        let written = producer.write(s.raw, protocol, (&topic, 0), 0);
        let staged = written.and_then(|()| producer.stage(s.raw, protocol, &group, (&topic, 0), 7));
        if let Err(error) = staged {
            fault = error;
        } else if began.elapsed().as_millis() < timeout_ms as u128 {
            producer.wait_for_state(s.raw, |state| state == "CompleteAbort")?;
            if began.elapsed().as_millis() + 1 < timeout_ms as u128 {
                return Err(format!("a timeout of {timeout_ms} ms fired after {:?}", began.elapsed()).into());
            }
            return Ok((producer, topic, group));
        }
    }
    Err(fault)
}

/// Removes what tells the attempts of `timed_out` apart.
fn without_attempt(s: &mut Script<'_>, name: &str) {
    s.edit_answers(|_, value| {
        crate::differential::mask::hide_fields(value, &["TransactionTimeoutMs"]);
        let text = value.to_string().replace(name, "<name>");
        *value = serde_json::from_str(&text).expect("a name has no quotes");
        hide_offsets_partitions(value);
    });
}

/// The partition of `__consumer_offsets` follows from the name of the group.
fn hide_offsets_partitions(value: &mut Value) {
    match value {
        Value::Object(map) if map.get("Topic").is_some_and(|topic| topic == super::coordinator_logs::OFFSETS_TOPIC) => {
            map.values_mut().filter_map(Value::as_array_mut).flatten().for_each(|partition| *partition = Value::Null);
        }
        Value::Object(map) => map.values_mut().for_each(hide_offsets_partitions),
        Value::Array(values) => values.iter_mut().for_each(hide_offsets_partitions),
        _ => {}
    }
}

/// Notes what a producer meets after its timeout, and all that was stored about it.
fn after_a_timeout(s: &mut Script<'_>, protocol: TransactionProtocol) -> Result<()> {
    let (label, version) = (format!("timeout-{protocol:?}"), protocol.version());
    let (late, topic, group) = timed_out(s, &label, protocol)?;
    s.observe_state(&format!("{label}: state"), &late)?;
    s.observe(&format!("{label}: offsets"), 9, topic.offsets(&group, true))?;
    s.observe(&format!("{label}: produce"), protocol.produce_version(), late.produce(&topic, 0, 1))?;
    s.observe(&format!("{label}: produce elsewhere"), protocol.produce_version(), late.produce(&topic, 1, 0))?;
    s.observe(&format!("{label}: add"), 3, late.add_partitions(3, &[(topic.name(), &[1])]))?;
    s.observe(&format!("{label}: stage"), version, late.commit_offset(&group, &topic, 0, 8))?;
    s.observe(&format!("{label}: commit"), version, late.end(true))?;
    s.observe(&format!("{label}: abort"), version, late.end(false))?;
    s.observe(&format!("{label}: asks for its next epoch"), 4, late.init(LONGEST_TIMEOUT_MS))?;
    s.observe(&format!("{label}: the log"), 12, topic.fetch(0, 0))?;
    let stored = json!([transaction_records(s.raw, late.name())?, offset_batches(s.raw, &group, late.id())?]);
    s.note(&format!("{label}: stored"), stored);
    without_attempt(s, late.name());
    Ok(())
}

fn timeout(s: &mut Script<'_>) -> Result<()> {
    TransactionProtocol::BOTH.into_iter().try_for_each(|protocol| after_a_timeout(s, protocol))
}

/// A fetch that waits behind an open transaction is answered when the marker is written.
fn wakes_consumer(s: &mut Script<'_>) -> Result<()> {
    const WAIT: Duration = Duration::from_secs(12);
    let topic = NamedTopic::create(s.raw, &s.name("wakes"), 2)?;
    for (partition, committed) in [(0, true), (1, false)] {
        let producer = start(s, &format!("wakes-{partition}"))?;
        producer.write(s.raw, Implicit, (&topic, partition), 0)?;
        let mut consumer = perf::client::Connection::open(s.raw.address(), PATIENCE)?;
        let request = FetchRequest { min_bytes: 1, max_wait_ms: WAIT.as_millis() as i32, ..topic.fetch(partition, 0) };
        let (correlation, began) = (consumer.send(12, &request)?, Instant::now());
        producer.write(s.raw, Implicit, (&topic, partition), 1)?;
        producer.finish(s.raw, Implicit, committed)?;
        let body = consumer.receive_body(wire::ApiKey::Fetch, 12, correlation)?;
        s.note(&format!("committed {committed}"), crate::raw::describe_response(wire::ApiKey::Fetch, 12, &body));
        s.note(&format!("committed {committed}: before the wait was over"), json!(began.elapsed() < WAIT));
    }
    Ok(())
}

/// A transaction completes although a topic of it is deleted, or its first records are.
fn loses_records(s: &mut Script<'_>) -> Result<()> {
    let (kept, gone) = (NamedTopic::create(s.raw, &s.name("kept"), 1)?, NamedTopic::create(s.raw, &s.name("gone"), 1)?);
    let producer = start(s, "loses")?;
    producer.write(s.raw, Implicit, (&gone, 0), 0)?;
    (0..3).try_for_each(|sequence| producer.write(s.raw, Implicit, (&kept, 0), sequence))?;
    delete_topics(s.raw, gone.name())?;
    delete_records(s.raw, kept.name(), 2)?;
    s.observe("open, from the log start", 12, kept.fetch(0, 2))?;
    s.observe("open, producers", 0, kept.producers(0))?;
    let next = producer.finish(s.raw, Implicit, false)?;
    s.observe("aborted, from the log start", 12, kept.fetch(0, 2))?;
    next.write(s.raw, Implicit, (&kept, 0), 0)?;
    next.finish(s.raw, Implicit, true)?;
    delete_records(s.raw, kept.name(), 4)?;
    s.observe("behind the abort", 12, kept.fetch(0, 4))
}

/// Sets `transaction.version` with `kafka-features`, and waits until the broker uses the level.
fn set_level(context: &CaseContext<'_>, change: &str, level: i64) -> Result<String> {
    let words = [change, "--feature", &format!("transaction.version={level}")];
    let changed = need(tool(context, "org.apache.kafka.tools.FeatureCommand", &words, "")?, "kafka-features")?;
    let mut raw = context.raw();
    wait::until("the new level", PATIENCE, || {
        let told = insist(&mut raw, 4, perf::client::api_versions_request())?;
        let mut features = told["FinalizedFeatures"].as_array().into_iter().flatten();
        let feature = features.find(|feature| feature["Name"] == "transaction.version");
        Ok((feature.map_or(Some(0), |feature| feature["MaxVersionLevel"].as_i64()) == Some(level)).then_some(()))
    })?;
    Ok(changed.out)
}

/// Clients of both protocols commit, abort, and are fenced. The level decides only how the coordinator stores that, and
/// how it aborts by itself.
fn at_one_level(s: &mut Script<'_>, protocol: TransactionProtocol) -> Result<()> {
    let label = format!("{protocol:?}");
    let (topic, group) = (NamedTopic::create(s.raw, &s.name(&label), 3)?, s.name(&label));
    let mut producer = start(s, &label)?;
    for (round, committed) in [Some(true), Some(false), None].into_iter().enumerate() {
        let sequence = if protocol == Explicit { round as i32 } else { 0 };
        producer.write(s.raw, protocol, (&topic, 0), sequence)?;
        producer.stage(s.raw, protocol, &group, (&topic, 0), 10 + round as i64)?;
        producer = match committed {
            Some(committed) => producer.finish(s.raw, protocol, committed)?,
            None => start(s, &label)?,
        };
    }
    s.observe(&format!("{label}: the log"), 12, topic.fetch(0, 0))?;
    s.observe(&format!("{label}: offsets"), 9, topic.offsets(&group, true))?;
    let stored = json!([transaction_records(s.raw, producer.name())?, offset_batches(s.raw, &group, producer.id())?]);
    s.note(&format!("{label}: stored"), stored);
    insist(s.raw, 3, producer.add_partitions(3, &[(topic.name(), &[1])]))?;
    s.observe(&format!("{label}: begins at 7"), protocol.produce_version(), producer.produce(&topic, 1, 7))
}

/// Returns what clients of each protocol see at this level.
fn both_protocols(context: &CaseContext<'_>, prefix: &str, level: i64) -> Result<Vec<Value>> {
    let play = |protocol| {
        transcript(context.address(), prefix, |s| {
            at_one_level(s, protocol)?;
            // Level 2 has the case `trap/transaction-timeout`.
            if level < 2 { after_a_timeout(s, protocol) } else { Ok(()) }
        })
    };
    if level > 0 {
        return TransactionProtocol::BOTH.into_iter().map(play).collect();
    }
    // Kafka 4.4 cannot store a transaction of the new protocol in the record format of level 0. It answers
    // UNSUPPORTED_VERSION, and the transactional id is stuck. Pollux must serve such a client.
    if context.broker.name() != "kafka" {
        play(Implicit)?;
    }
    Ok(vec![play(Explicit)?])
}

/// A transaction stays open across each change of the level. The case leaves the node at level 2.
fn versions(context: &mut CaseContext<'_>) -> Result<Value> {
    let mut raw = context.raw();
    wait_for_coordinators(&mut raw)?;
    let topic = NamedTopic::create(&mut raw, &context.name("across"), 1)?;
    let across = RawProducer::start(&mut raw, &context.name("across"), LONGEST_TIMEOUT_MS)?;
    let mut at_level = |change: &str, level: i64| -> Result<Value> {
        across.write(&mut raw, Explicit, (&topic, 0), level as i32)?;
        let (changed, prefix) = (set_level(context, change, level)?, context.name(&format!("{level}-")));
        across.finish(&mut raw, Explicit, true)?;
        Ok(json!({
            "kafka-features": changed,
            "raw": both_protocols(context, &prefix, level)?,
            "java": context.java.borrow_mut().run("transaction/commitAndAbort", context.address(), &prefix)?,
        }))
    };
    let levels = [("downgrade", 0), ("upgrade", 1), ("upgrade", 2)].map(|(change, level)| at_level(change, level));
    if levels.iter().any(Result::is_err) {
        set_level(context, "upgrade", 2)?;
    }
    delete_topics(&mut raw, &context.prefix)?;
    let levels = levels.into_iter().collect::<Result<Vec<_>>>()?;
    let mut across = transaction_records(&mut raw, across.name())?;
    crate::differential::mask::apply(&mut across);
    Ok(json!({ "levels": levels, "across": across }))
}
