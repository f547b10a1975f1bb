//! Scripts for the APIs of the transaction coordinator. After each request that may end a transaction, a script waits
//! for the markers. So CONCURRENT_TRANSACTIONS appears only where it does not depend on timing.

use super::fixtures::{GROUP_TOPIC, NOWHERE, impostors, producer, text};
use super::groups;
use crate::Result;
use crate::differential::script::Script;
use crate::transactional::TransactionProtocol::{Explicit, Implicit};
use crate::transactional::{
    LONGEST_TIMEOUT_MS, NamedTopic, RawProducer, TransactionProtocol, describe_transactions, insist,
};
use serde_json::Value;
use wire::RequestKind;
use wire::messages::{AddPartitionsToTxnRequest, ListTransactionsRequest};

/// What a producer has done so far.
#[derive(Clone, Copy, Debug)]
enum Past {
    Nothing,
    Open(TransactionProtocol),
    Commit(TransactionProtocol),
    Abort(TransactionProtocol),
}

const PASTS: [Past; 7] = [
    Past::Nothing,
    Past::Open(Explicit),
    Past::Open(Implicit),
    Past::Commit(Explicit),
    Past::Commit(Implicit),
    Past::Abort(Explicit),
    Past::Abort(Implicit),
];

/// A new producer with this past in partition 0 of the topic.
fn producer_after(s: &mut Script<'_>, past: Past, label: &str, topic: &NamedTopic) -> Result<RawProducer> {
    let producer = producer(s, label)?;
    let (Past::Open(protocol) | Past::Commit(protocol) | Past::Abort(protocol)) = past else { return Ok(producer) };
    producer.write(s.raw, protocol, (topic, 0), 0)?;
    match past {
        Past::Commit(_) => producer.finish(s.raw, protocol, true),
        Past::Abort(_) => producer.finish(s.raw, protocol, false),
        Past::Nothing | Past::Open(_) => Ok(producer),
    }
}

/// Sends a request, and notes the state in which it leaves the transaction.
fn step(s: &mut Script<'_>, label: &str, of: &RawProducer, request: impl Into<RequestKind>) -> Result<Value> {
    let answer = s.send(label, request)?;
    s.observe_state(&format!("{label}: state"), of)?;
    Ok(answer)
}

/// The part of the script for InitProducerId that has transactional ids.
pub fn init_producer_id(s: &mut Script<'_>) -> Result<()> {
    let topic = NamedTopic::create(s.raw, &s.name("inits"), 1)?;
    let new = RawProducer::unnumbered(&s.name("new"));
    for timeout_ms in [0, -1, LONGEST_TIMEOUT_MS + 1, LONGEST_TIMEOUT_MS, 1] {
        step(s, &format!("timeout {timeout_ms}"), &new, new.init(timeout_ms))?;
    }
    let long = RawProducer::unnumbered(&s.name(&"é".repeat(10_000)));
    s.send("a long transactional id", long.init(1000))?;
    for past in PASTS {
        let label = format!("successor, {past:?}");
        let successor = RawProducer::unnumbered(producer_after(s, past, &label, &topic)?.name());
        step(s, &label, &successor, successor.init(5000))?;
        step(s, &format!("{label}, again"), &successor, successor.init(6000))?;
        if s.version >= 3 {
            with_an_epoch(s, past, &topic)?;
        }
    }
    s.observe("the log", 12, topic.fetch(0, 0))
}

/// A producer asks for its next epoch (KIP-360).
fn with_an_epoch(s: &mut Script<'_>, past: Past, topic: &NamedTopic) -> Result<()> {
    let label = format!("the same producer, {past:?}");
    let producer = producer_after(s, past, &label, topic)?;
    step(s, &label, &producer, producer.init(5000))?;
    step(s, &format!("{label}, repeated"), &producer, producer.init(6000))?;
    let label = format!("impostors, {past:?}");
    let producer = producer_after(s, past, &label, topic)?;
    for (who, impostor) in impostors(&producer) {
        step(s, &format!("{label}, {who}"), &producer, impostor.init(5000))?;
    }
    Ok(())
}

pub fn add_partitions_to_txn(s: &mut Script<'_>) -> Result<()> {
    let (version, topic) = (s.version, NamedTopic::create(s.raw, &s.name("adds"), 4)?);
    let (adder, name) = (producer(s, "adder")?, topic.name());
    groups::offsets_topic(s)?;
    s.malform(RawProducer::claiming(&s.name("nobody"), 5, 0).add_partitions(version, &[(name, &[0])]))?;
    type Topics<'a> = &'a [(&'a str, &'a [i32])];
    let requests: [(&str, Topics<'_>); 10] = [
        ("missing topic", &[(name, &[0]), (NOWHERE, &[0])]),
        ("success", &[(name, &[0])]),
        ("again", &[(name, &[0])]),
        ("one more", &[(name, &[0, 1])]),
        ("missing partition", &[(name, &[2, 9])]),
        ("negative partition", &[(name, &[-1])]),
        ("a partition twice", &[(name, &[2, 2])]),
        ("no partitions", &[(name, &[])]),
        ("empty topic name", &[("", &[0])]),
        ("internal topic", &[(GROUP_TOPIC, &[0])]),
    ];
    for (label, topics) in requests {
        step(s, label, &adder, adder.add_partitions(version, topics))?;
    }
    let idle = producer(s, "idle")?;
    step(s, "no topics", &idle, idle.add_partitions(version, &[]))?;
    for past in PASTS {
        let label = format!("{past:?}");
        let producer = producer_after(s, past, &label, &topic)?;
        for (who, sender) in impostors(&producer).into_iter().chain([("the producer", producer.clone())]) {
            let request = sender.add_partitions(version, &[(name, &[0, 3])]);
            if version >= 4 {
                s.send(&format!("{label}, {who} verifies"), only_verifying(request.clone()))?;
            }
            s.send(&format!("{label}, {who}"), request)?;
        }
        s.observe_state(&format!("{label}: state"), &producer)?;
    }
    if version >= 4 { several_transactions(s, &adder, name) } else { Ok(()) }
}

fn only_verifying(mut request: AddPartitionsToTxnRequest) -> AddPartitionsToTxnRequest {
    request.transactions.iter_mut().for_each(|transaction| transaction.verify_only = true);
    request
}

/// Brokers send several transactions in one request. Kafka never answers one without transactions.
fn several_transactions(s: &mut Script<'_>, open: &RawProducer, name: &str) -> Result<()> {
    let version = s.version;
    s.send("verifies a missing topic", only_verifying(open.add_partitions(version, &[(name, &[0]), (NOWHERE, &[0])])))?;
    let (second, third) = (producer(s, "second")?, producer(s, "third")?);
    let parts = [
        only_verifying(open.add_partitions(version, &[(name, &[0, 3])])),
        second.add_partitions(version, &[(name, &[1, 2])]),
        third.add_partitions(version, &[(name, &[0]), (NOWHERE, &[0])]),
        RawProducer::claiming(&s.name("nobody"), 5, 0).add_partitions(version, &[(name, &[0])]),
    ];
    let transactions = parts.into_iter().flat_map(|part| part.transactions).collect();
    s.send("several", AddPartitionsToTxnRequest { transactions, ..Default::default() })?;
    s.observe("several: states", 0, describe_transactions(&[open.name(), second.name(), third.name()]))
}

pub fn add_offsets_to_txn(s: &mut Script<'_>) -> Result<()> {
    let (topic, group) = (NamedTopic::create(s.raw, &s.name("adds-offsets"), 1)?, s.name("group"));
    groups::offsets_topic(s)?;
    s.malform(RawProducer::claiming(&s.name("nobody"), 5, 0).add_offsets(&group))?;
    let adder = producer(s, "adder")?;
    for (label, group) in [("success", &*group), ("again", &group), ("another group", "g"), ("no group", "")] {
        step(s, label, &adder, adder.add_offsets(group))?;
    }
    for past in PASTS {
        let label = format!("{past:?}");
        let producer = producer_after(s, past, &label, &topic)?;
        for (who, impostor) in impostors(&producer) {
            s.send(&format!("{label}, {who}"), impostor.add_offsets(&group))?;
        }
        step(s, &label, &producer, producer.add_offsets(&group))?;
    }
    Ok(())
}

pub fn end_txn(s: &mut Script<'_>) -> Result<()> {
    let topic = NamedTopic::create(s.raw, &s.name("ends"), 1)?;
    s.malform(RawProducer::claiming(&s.name("nobody"), 5, 0).end(true))?;
    for (past, committed) in PASTS.into_iter().flat_map(|past| [(past, true), (past, false)]) {
        let label = format!("{past:?}, {}", if committed { "commit" } else { "abort" });
        let producer = producer_after(s, past, &label, &topic)?;
        for (who, impostor) in impostors(&producer) {
            s.send(&format!("{label}, {who}"), impostor.end(committed))?;
        }
        step(s, &label, &producer, producer.end(committed))?;
        step(s, &format!("{label}, repeated"), &producer, producer.end(committed))?;
        step(s, &format!("{label}, the opposite"), &producer, producer.end(!committed))?;
    }
    s.observe("the log", 12, topic.fetch(0, 0))?;
    let without_records = producer(s, "without-records")?;
    insist(s.raw, 3, without_records.add_partitions(3, &[(topic.name(), &[0])]))?;
    step(s, "a partition without records", &without_records, without_records.end(true))?;
    s.observe("its producers", 0, topic.producers(0))
}

pub fn describe(s: &mut Script<'_>) -> Result<()> {
    let topic = NamedTopic::create(s.raw, &s.name("described"), 3)?;
    let mut names = Vec::new();
    for past in PASTS {
        let producer = producer_after(s, past, &format!("{past:?}"), &topic)?;
        s.send(&format!("{past:?}"), producer.describe())?;
        names.push(producer.name().to_owned());
    }
    let wide = producer(s, "wide")?;
    insist(s.raw, 3, wide.add_partitions(3, &[(topic.name(), &[2, 0])]))?;
    wide.stage(s.raw, Explicit, "g", (&topic, 0), 1)?;
    s.send("several partitions", wide.describe())?;
    s.send("unknown", describe_transactions(&[&s.name("nobody")]))?;
    s.send("empty id", describe_transactions(&[""]))?;
    s.send("no ids", describe_transactions(&[]))?;
    s.send("several", describe_transactions(&[&names[3], "", &names[1], &s.name("nobody"), &names[0]]))?;
    s.send("an id twice", describe_transactions(&[&names[1], &names[1]]))?;
    Ok(())
}

/// Keeps the transactional ids of this script, sorted. Other scripts leave ids behind.
pub fn only_own(s: &Script<'_>, value: &mut Value) {
    if let Some(states) = value.pointer_mut("/answer/TransactionStates").and_then(Value::as_array_mut) {
        states.retain(|state| state["TransactionalId"].as_str().is_some_and(|name| s.has_named(name)));
        states.sort_by_key(|state| state["TransactionalId"].to_string());
    }
}

pub fn list(s: &mut Script<'_>) -> Result<()> {
    let topic = NamedTopic::create(s.raw, &s.name("listed"), 1)?;
    let pasts = [("empty", Past::Nothing), ("open", PASTS[1]), ("commit", PASTS[4]), ("abort", PASTS[5])];
    let ids = pasts.iter().map(|(label, past)| Ok(producer_after(s, *past, label, &topic)?.id()));
    let ids = ids.collect::<Result<Vec<i64>>>()?;
    let of = |states: &[&str], ids: &[i64]| ListTransactionsRequest {
        state_filters: states.iter().map(|state| text(state)).collect(),
        producer_id_filters: ids.to_vec(),
        ..Default::default()
    };
    s.send("success", of(&[], &[]))?;
    let states = ["Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort"];
    for state in states.into_iter().chain(["Dead", "PrepareEpochFence", "ongoing", "ONGOING", "Odd", ""]) {
        s.send(&format!("state {state}"), of(&[state], &[]))?;
    }
    s.send("several states", of(&["Odd", "Empty", "Ongoing", "Even", "Odd"], &[]))?;
    s.send("producer ids", of(&[], &[ids[1], ids[2], ids[2]]))?;
    s.send("unknown producer ids", of(&[], &[-1, i64::MAX]))?;
    s.send("a state and producer ids", of(&["Ongoing", "Empty"], &ids[1..]))?;
    if s.version >= 1 {
        // A transaction that began in this millisecond has not run for longer than 0 ms.
        let (open, since) = (of(&["Ongoing"], &[ids[1]]), std::time::Instant::now());
        crate::wait::until("2 ms to pass", super::fixtures::PATIENCE, || {
            Ok((since.elapsed().as_millis() > 2).then_some(()))
        })?;
        for duration_filter in [0, -7, 3_600_000, i64::MAX] {
            s.send(
                &format!("longer than {duration_filter} ms"),
                ListTransactionsRequest { duration_filter, ..of(&[], &[]) },
            )?;
        }
        s.send("open for longer than 1 ms", ListTransactionsRequest { duration_filter: 1, ..open })?;
    }
    if s.version >= 2 {
        let whole = s.name("open");
        let good =
            [&*whole, "", ".*", "open", ".*open.*", ".*(open|abort)-v\\d", "(?i).*OPEN.*", "^c.*t-v2$", ".*\\Qy-v\\E."];
        let more = ["[[:alpha:]]\\d+-e.*", ".*-(?P<state>open)-.*", ".*open.*|x", "x|.*-open", "(?s).{2,}?commit.*"];
        let bad = ["(", "[a", "*", "a{2,1}", "(?=a)a", "(a)\\1", "\\", "a)(b", "\\p{Letter}", "\\p{L", "\\p"];
        let patterns = good.into_iter().chain(more).chain(bad).map(|pattern| (format!("pattern {pattern}"), pattern));
        let unusual =
            [("a Unicode class", "\\pL.*open.*"), ("a repeated repetition", "a**"), ("1001 repetitions", "a{1001}")];
        for (label, pattern) in patterns.chain(unusual.map(|(label, pattern)| (label.to_owned(), pattern))) {
            s.send(&label, ListTransactionsRequest { transactional_id_pattern: Some(text(pattern)), ..of(&[], &[]) })?;
        }
        let transactional_id_pattern = Some(text(".*(open|empty).*"));
        s.send("a pattern and a state", ListTransactionsRequest { transactional_id_pattern, ..of(&["Empty"], &[]) })?;
    }
    Ok(())
}
