//! What a coordinator does with the transactions that it finds at its start. The case writes their records into
//! `__transaction_state` itself, and restarts the node. So it reaches states that would need a kill at the right moment, a
//! wrong clock, a week, or 32,000 transactions.

use super::coordinator_logs::{OFFSETS_TOPIC, store_transaction, transaction_records};
use crate::Result;
use crate::cases::case::CaseContext;
use crate::differential::{Script, transcript};
use crate::node::{BrokerOptions, ProcessesToKill};
use crate::recovery::client::wall;
use crate::transactional::TransactionProtocol::{Explicit, Implicit};
use crate::transactional::{
    LONGEST_TIMEOUT_MS, NamedTopic, RawProducer, coordinator_partition, insist, wait_for_coordinators,
};
use serde_json::{Value, json};
use wire::messages::TransactionLogValue;
use wire::messages::transaction_log_value::PartitionsSchema;

type Run = fn(&mut CaseContext<'_>) -> Result<Value>;

pub const CASES: &[(&str, Run)] = &[("trap/transactions-at-the-start", at_the_start)];

const HOUR: i64 = 3_600_000;
const DAY: i64 = 24 * HOUR;
/// The last epoch in which a producer may begin a transaction.
const LAST_EPOCH: i16 = i16::MAX - 1;
/// No broker gives out producer ids from here on in a test.
const FOREIGN_IDS: i64 = 1 << 40;

/// The states of a transaction, with their numbers in a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Status {
    Empty = 0,
    Ongoing = 1,
    PrepareCommit = 2,
    PrepareAbort = 3,
    CompleteCommit = 4,
}

/// A transaction before the kill. Its id is also the name of its topic and of its group.
struct Stored {
    label: &'static str,
    producer: RawProducer,
    topic: NamedTopic,
}

impl Stored {
    /// Begins a transaction with a record and an offset.
    fn open(s: &mut Script<'_>, label: &'static str) -> Result<Stored> {
        let name = s.name(label);
        let (producer, topic) =
            (RawProducer::start(s.raw, &name, LONGEST_TIMEOUT_MS)?, NamedTopic::create(s.raw, &name, 3)?);
        producer.write(s.raw, Implicit, (&topic, 0), 0)?;
        producer.stage(s.raw, Implicit, &name, (&topic, 0), 7)?;
        Ok(Stored { label, producer, topic })
    }

    /// A producer that the coordinator does not know yet.
    fn foreign(s: &mut Script<'_>, label: &'static str, number: usize, epoch: i16) -> Result<Stored> {
        let name = s.name(label);
        let producer = RawProducer::claiming(&name, FOREIGN_IDS + number as i64, epoch);
        Ok(Stored { label, producer, topic: NamedTopic::create(s.raw, &name, 3)? })
    }

    /// Stores a state. The start and the last update are given in milliseconds from now.
    fn store(&self, s: &mut Script<'_>, status: Status, start: i64, update: i64) -> Result<()> {
        let is_prepared = matches!(status, Status::PrepareCommit | Status::PrepareAbort);
        let partitions = [(self.topic.name(), 0), (OFFSETS_TOPIC, coordinator_partition(self.producer.name()))];
        let partitions =
            partitions.iter().filter(|_| is_prepared || status == Status::Ongoing).map(|(topic, index)| {
                PartitionsSchema { topic: (*topic).into(), partition_ids: vec![*index], ..Default::default() }
            });
        let value = TransactionLogValue {
            producer_id: self.producer.id(),
            producer_epoch: self.producer.epoch() + i16::from(is_prepared),
            transaction_timeout_ms: LONGEST_TIMEOUT_MS,
            transaction_status: status as i8,
            transaction_partitions: Some(partitions.collect()),
            transaction_start_timestamp_ms: wall() + start,
            transaction_last_update_timestamp_ms: wall() + update,
            client_transaction_version: 2,
            ..Default::default()
        };
        store_transaction(s.raw, self.producer.name(), &value)
    }

    fn observe(
        &self,
        s: &mut Script<'_>,
        step: &str,
        version: i16,
        request: impl Into<wire::RequestKind>,
    ) -> Result<()> {
        s.observe(&format!("{}: {step}", self.label), version, request)?;
        s.observe_state(&format!("{}: {step}: state", self.label), &self.producer)
    }

    /// Notes the records of the transactional id, and what consumers see.
    fn conclude(&self, s: &mut Script<'_>) -> Result<()> {
        let records = transaction_records(s.raw, self.producer.name())?;
        s.note(&format!("{}: records", self.label), records);
        s.observe(&format!("{}: the log", self.label), 12, self.topic.fetch(0, 0))?;
        s.observe(&format!("{}: offsets", self.label), 9, self.topic.offsets(self.producer.name(), true))
    }
}

fn at_the_start(context: &mut CaseContext<'_>) -> Result<Value> {
    let settings = [("transaction.remove.expired.transaction.cleanup.interval.ms".to_owned(), "200".to_owned())].into();
    let mut node = context.own_node(&BrokerOptions { settings, ..BrokerOptions::default() })?;
    let mut found = transcript(node.address(), &context.prefix, |s| {
        wait_for_coordinators(s.raw)?;
        let (all, java) = (before_the_kill(s)?, Stored::foreign(s, "java", 100, LAST_EPOCH - 5)?);
        java.store(s, Status::Empty, 0, 0)?;
        // After a kill, Kafka 4.4 loads its transactions before it counts itself as alive. It then takes their
        // partitions for deleted, and completes them without markers.
        if node.name() == "kafka" {
            node.stop()?
        } else {
            node.kill(ProcessesToKill::Everything)?
        }
        node.start()?;
        s.reconnect();
        wait_for_coordinators(s.raw)?;
        for stored in &all {
            crate::topics::wait_until_usable(s.raw, stored.topic.name(), 3)?;
            super::groups::coordinated(s.raw, stored.producer.name())?;
            after_the_kill(s, stored)?;
            stored.conclude(s)?;
        }
        // A Java producer gets its next producer id in the middle of these transactions.
        let words = [&node.address().to_string(), java.producer.name(), "12"];
        let finished = context.java.borrow_mut().tool("TransactionLoop", &words, "")?;
        s.note("java", json!(crate::tools::need(finished, "TransactionLoop")?.out));
        Ok(())
    })?;
    node.stop()?;
    hide_leader_epochs(&mut found);
    Ok(found)
}

/// A restart raises leader epochs by different numbers. The value of a marker has that of its coordinator.
fn hide_leader_epochs(value: &mut Value) {
    if crate::differential::mask::is_marker(value) {
        crate::differential::mask::hide_fields(value, &["value"]);
    }
    match value {
        Value::Object(map) => {
            map.remove("leader_epoch");
            map.values_mut().for_each(hide_leader_epochs);
        }
        Value::Array(values) => values.iter_mut().for_each(hide_leader_epochs),
        _ => {}
    }
}

/// The producers that are near their last epoch.
const EXHAUSTED: [&str; 6] = ["last-commit", "last-abort", "last-explicit", "last-init", "last-bump", "last-fence"];

fn before_the_kill(s: &mut Script<'_>) -> Result<Vec<Stored>> {
    // The times of a clock that was set back later lie in the future.
    let begun = [
        ("prepared-commit", Status::PrepareCommit, HOUR, HOUR),
        ("prepared-abort", Status::PrepareAbort, 0, 0),
        ("half-marked", Status::PrepareCommit, -DAY, -8 * DAY),
        ("clock-set-back", Status::Ongoing, HOUR, HOUR),
        ("overdue", Status::Ongoing, -HOUR, 0),
        ("open-and-old", Status::Ongoing, 0, -8 * DAY),
    ];
    let mut all = begun.iter().map(|(label, ..)| Stored::open(s, label)).collect::<Result<Vec<_>>>()?;
    let half = &all[2];
    let mut marker = half.producer.with_epoch(half.producer.epoch() + 1).marker(half.topic.name(), &[0], true);
    marker.markers[0].transaction_version = 2;
    insist(s.raw, 2, marker)?;
    let running = Stored::open(s, "running")?;
    let idle = [
        ("expired", 3, Status::CompleteCommit, -8 * DAY, -7 * DAY - HOUR),
        ("not-expired", 3, Status::CompleteCommit, -8 * DAY, -7 * DAY + HOUR),
        ("last-timeout", LAST_EPOCH, Status::Ongoing, -HOUR, 0),
    ];
    let idle = idle.into_iter().chain(EXHAUSTED.map(|label| (label, LAST_EPOCH, Status::Empty, 0, 0)));
    let mut states: Vec<_> = begun.iter().map(|(_, status, start, update)| (*status, *start, *update)).collect();
    for (number, (label, epoch, status, start, update)) in idle.enumerate() {
        all.push(Stored::foreign(s, label, number, epoch)?);
        states.push((status, start, update));
    }
    // The coordinator writes nothing from here on.
    for (stored, (status, start, update)) in all.iter().zip(states) {
        stored.store(s, status, start, update)?;
    }
    all.push(running);
    Ok(all)
}

fn after_the_kill(s: &mut Script<'_>, stored: &Stored) -> Result<()> {
    let Stored { label, producer, topic } = stored;
    match *label {
        "prepared-commit" | "prepared-abort" | "half-marked" => {
            producer.settle(s.raw)?;
            stored.observe(s, "repeated", 5, producer.end(*label != "prepared-abort"))?;
            let next = producer.with_epoch(producer.epoch() + 1);
            stored.observe(s, "the next transaction", 12, next.produce(topic, 0, 0))?;
            stored.observe(s, "its commit", 5, next.end(true))
        }
        "clock-set-back" | "open-and-old" | "running" => {
            stored.observe(s, "a duplicate", 12, producer.produce(topic, 0, 0))?;
            s.observe(&format!("{label}: pending offsets"), 9, topic.offsets(producer.name(), true))?;
            s.observe(&format!("{label}: the open log"), 12, topic.fetch(0, 0))?;
            producer.write(s.raw, Implicit, (topic, 1), 0)?;
            stored.observe(s, "commit", 5, producer.end(true))
        }
        "overdue" | "last-timeout" => {
            producer.wait_for_state(s.raw, |state| state == "CompleteAbort")?;
            stored.observe(s, "commit", 5, producer.end(true))?;
            stored.observe(s, "abort", 5, producer.end(false))?;
            stored.observe(s, "asks for its next epoch", 4, producer.init(LONGEST_TIMEOUT_MS))
        }
        "expired" | "not-expired" => {
            producer.wait_for_state(s.raw, |state| state.is_empty() == (*label == "expired"))?;
            stored.observe(s, "add", 3, producer.add_partitions(3, &[(topic.name(), &[0])]))?;
            stored.observe(s, "produce", 12, producer.produce(topic, 0, 0))?;
            stored.observe(s, "commit", 5, producer.end(true))?;
            stored.observe(s, "a successor", 4, RawProducer::unnumbered(producer.name()).init(LONGEST_TIMEOUT_MS))
        }
        _ => in_the_last_epoch(s, stored),
    }
}

/// Whatever needs the next epoch gets a new producer id.
fn in_the_last_epoch(s: &mut Script<'_>, stored: &Stored) -> Result<()> {
    let Stored { label, producer, topic } = stored;
    let protocol = if *label == "last-explicit" { Explicit } else { Implicit };
    if !["last-init", "last-bump"].contains(label) {
        producer.write(s.raw, protocol, (topic, 0), 0)?;
    }
    let next = match *label {
        "last-init" | "last-fence" => RawProducer::start(s.raw, producer.name(), LONGEST_TIMEOUT_MS)?,
        "last-bump" => producer.as_told(&insist(s.raw, 4, producer.init(LONGEST_TIMEOUT_MS))?)?,
        _ => producer.finish(s.raw, protocol, *label != "last-abort")?,
    };
    s.note(&format!("{label}: keeps its id, and the epoch"), json!([next.id() == producer.id(), next.epoch()]));
    match *label {
        "last-bump" => stored.observe(s, "repeated", 4, producer.init(LONGEST_TIMEOUT_MS))?,
        _ => stored.observe(s, "repeated", protocol.version(), producer.end(*label != "last-abort"))?,
    }
    stored.observe(s, "a late batch", protocol.produce_version(), producer.produce(topic, 0, 1))?;
    next.write(s.raw, protocol, (topic, 0), i32::from(protocol == Explicit))?;
    if next.id() != producer.id() {
        stored.observe(s, "the old id while the next transaction runs", 5, producer.end(true))?;
    }
    next.finish(s.raw, protocol, true).map(drop)
}
