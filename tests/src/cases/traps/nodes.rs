//! Cases from the list of traps that need their own node: a new one, one with other settings, a restarted one, or one
//! with a full device.

use super::records::{batch, produce, sequenced};
use crate::cases::case::{CaseContext, KafkaCannotRun, Skip};
use crate::node::BrokerOptions;
use crate::node::{BrokerProcess, ProcessesToKill, free_ports};
use crate::process;
use crate::raw::RawConnection;
use crate::topics::create;
use crate::{Result, wait};
use base::{SortedMap, SortedSet};
use batch::BatchView;
use bytes::{Buf, Bytes};
use perf::client::{Connection, fetch_request};
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::process::Command;
use std::time::Duration;
use wire::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use wire::messages::metadata_request::MetadataRequestTopic;
use wire::messages::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use wire::messages::{
    DeleteTopicsRequest, FindCoordinatorRequest, IncrementalAlterConfigsRequest, MetadataRequest,
    OffsetForLeaderEpochRequest,
};
use wire::{KafkaString, RequestKind};

type Run = fn(&mut CaseContext<'_>) -> Result<Value>;

pub const CASES: &[(&str, Run)] = &[
    ("trap/fresh-cluster", fresh_cluster),
    ("trap/other-settings", other_settings),
    ("trap/advertised-wildcard", advertised_wildcard),
    ("trap/leader-epochs", leader_epochs),
    ("trap/full-device", full_device),
];

const PATIENCE: Duration = Duration::from_secs(60);
const NO_ERROR: i64 = 0;

fn text(text: &str) -> KafkaString {
    KafkaString::from(text)
}

fn with(settings: &[(&str, &str)]) -> BrokerOptions {
    let settings = settings.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    BrokerOptions { settings: settings.collect(), ..BrokerOptions::default() }
}

/// The first request to a new cluster comes from a consumer that asks for committed offsets.
fn fresh_cluster(context: &mut CaseContext<'_>) -> Result<Value> {
    let mut node = context.own_node(&BrokerOptions::default())?;
    let first = context.java.borrow_mut().run("group/aFirstCommittedOffset", node.address(), &context.prefix)?;
    node.stop()?;
    Ok(first)
}

/// A node without automatic topic creation, with a short `producer.id.expiration.ms`, and with two listeners.
fn other_settings(context: &mut CaseContext<'_>) -> Result<Value> {
    let second = free_ports(1)?[0];
    let settings = with(&[
        ("auto.create.topics.enable", "false"),
        ("producer.id.expiration.ms", "1000"),
        ("producer.id.expiration.check.interval.ms", "200"),
    ]);
    let mut node = context.own_node(&BrokerOptions { second_listener: Some(second), ..settings })?;
    let mut raw = RawConnection::new(node.address());
    let name = context.name("first-by-kcat");
    create(&mut raw, &name, 1, &[])?;
    let second = SocketAddr::new(node.address().ip(), second);
    // On a busy machine, kcat may give up on a new node of Kafka. With Pollux, its first try counts.
    let first_read = wait::until("kcat to read", PATIENCE, || {
        Ok(Some(stored_offset(node.address(), &name)?).filter(|read| read[0] == true || node.name() != "kafka"))
    })?;
    let found = json!({
        "kcat asks for committed offsets first": first_read,
        "creation": creation_is_off(&mut raw, &context.name("unmade"))?,
        "an expired producer": expired_producer(&mut raw, &context.name("expiring"))?,
        "listeners": [
            told_address(&mut raw, node.address())?,
            told_address(&mut RawConnection::new(second), second)?,
        ],
    });
    node.stop()?;
    Ok(found)
}

/// kcat reads from the committed offset of a group that has none.
fn stored_offset(address: SocketAddr, topic: &str) -> Result<Value> {
    let mut command = Command::new("kcat");
    command.args(crate::node::secured_run::kcat_arguments());
    command.args(["-b", &address.to_string(), "-q", "-C", "-t", topic, "-p", "0", "-o", "stored", "-e"]);
    command.args(["-X", "group.id=firsts", "-X", "auto.offset.reset=earliest"]);
    match process::run(command, "kcat", b"", PATIENCE) {
        Err(fault) if fault.to_string().contains("does not start") => Err(Skip("kcat is not installed".into()).into()),
        Ok(finished) => Ok(json!([finished.success, finished.out])),
        Err(fault) => Err(fault),
    }
}

fn creation_is_off(raw: &mut RawConnection, name: &str) -> Result<Value> {
    let mut found = Vec::new();
    for allow_auto_topic_creation in [true, false, true] {
        let topic = MetadataRequestTopic { name: Some(text(name)), ..Default::default() };
        let request = MetadataRequest { topics: Some(vec![topic]), allow_auto_topic_creation, ..Default::default() };
        found.push(raw.ask(12, &request.into())?["answer"]["Topics"][0]["ErrorCode"].clone());
    }
    Ok(json!(found))
}

/// While the broker knows the producer, it refuses a gap in the sequences. Later, any sequence is accepted.
fn expired_producer(raw: &mut RawConnection, name: &str) -> Result<Value> {
    const LAST_PRODUCER: i64 = 4715;
    create(raw, name, 1, &[])?;
    // The producer may expire between its two batches, in Kafka at any check, because their timestamps are old. Then the
    // gap is accepted, and another producer tries.
    let mut producer = 4711;
    let (first, gap) = loop {
        let codes = (sequenced(raw, name, producer, 0)?, sequenced(raw, name, producer, 10)?);
        if codes.1 != NO_ERROR || producer == LAST_PRODUCER {
            break codes;
        }
        producer += 1;
    };
    let later = wait::until("the producer to expire", PATIENCE, || {
        Ok(Some(sequenced(raw, name, producer, 10)?).filter(|code| *code == NO_ERROR))
    })?;
    Ok(json!([first, gap, later]))
}

/// Returns whether Metadata names the address that the request was sent to.
fn told_address(raw: &mut RawConnection, asked: SocketAddr) -> Result<bool> {
    let answer = raw.ask(12, &MetadataRequest { topics: Some(vec![]), ..Default::default() }.into())?;
    let brokers = answer["answer"]["Brokers"].as_array().cloned().unwrap_or_default();
    let own = |broker: &Value| broker["Host"] == asked.ip().to_string() && broker["Port"] == asked.port();
    Ok(brokers.len() == 1 && brokers.iter().all(own))
}

fn advertised_wildcard(context: &mut CaseContext<'_>) -> Result<Value> {
    let options = with(&[("advertised.listeners", "PLAINTEXT://0.0.0.0:9092")]);
    match context.own_node(&options) {
        Ok(mut node) => {
            node.stop()?;
            Ok(json!("started"))
        }
        Err(fault) if crate::cases::case::skipped(&fault).is_some() => Err(fault),
        // The process must end by itself (Kafka's does so at the format). A process that hangs is another result.
        Err(fault) => {
            let fault = fault.to_string();
            let refused = ["has ended with an unplanned exit status", "kafka-storage failed", "pollux format failed"]
                .iter()
                .any(|text| fault.contains(text));
            if refused { Ok(json!({ "refused, naming it": fault.contains("0.0.0.0") })) } else { Err(fault.into()) }
        }
    }
}

/// Three restarts change the leader epoch at least three times. The epochs themselves differ between brokers, but the
/// answers about them must follow the same rules.
fn leader_epochs(context: &mut CaseContext<'_>) -> Result<Value> {
    let mut node = context.own_node(&BrokerOptions::default())?;
    let coordinators = first_coordinator_answers(node.as_ref())?;
    let name = context.name("led");
    create(&mut RawConnection::new(node.address()), &name, 1, &[])?;
    // Epoch and first offset of each run of records.
    let mut written: Vec<(i64, i64)> = Vec::new();
    let mut lowered = Vec::new();
    for round in 0..if context.long { 4 } else { 3 } {
        if round > 0 {
            node.kill(ProcessesToKill::Everything)?;
            node.start()?;
        }
        let mut raw = RawConnection::new(node.address());
        let least = written.last().map_or(-1, |(epoch, _)| *epoch);
        let epoch = wait::until("the partition to be led", PATIENCE, || {
            let told = partition_metadata(&mut raw, &name)?;
            let (leader, epoch) = (told["LeaderId"].as_i64(), told["LeaderEpoch"].as_i64().unwrap_or(-1));
            if epoch != -1 && epoch < least {
                lowered.push(told.clone());
            }
            let taken = raw.ask(9, &produce(&name, vec![(0, batch(&[0, 1], b"v"))]))?;
            let taken = &taken["answer"]["Responses"][0]["PartitionResponses"][0];
            let offset = taken["BaseOffset"].as_i64().filter(|_| taken["ErrorCode"] == 0);
            // The leader accepts the record in the epoch that Metadata has just named, or in a later one.
            let after = partition_metadata(&mut raw, &name)?["LeaderEpoch"].as_i64().unwrap_or(-1);
            Ok(offset.filter(|_| leader == Some(1)).map(|offset| (after, offset)))
        })?;
        written.push(epoch);
    }
    let current = written.last().map_or(0, |(epoch, _)| *epoch);
    let mut raw = RawConnection::new(node.address());
    let mut told = Vec::new();
    for asked in 0..=current + 1 {
        let answer = epoch_end(&mut raw, &name, asked)?;
        // The answer must name the largest known epoch up to the one in the request. It is compared by its place
        // among the epochs with records.
        let known = written.iter().rposition(|(epoch, _)| *epoch <= asked);
        let epoch = answer["LeaderEpoch"].as_i64();
        let of = written.iter().position(|(written, _)| Some(*written) == epoch);
        told.push((known, of, answer["EndOffset"].clone(), answer["ErrorCode"].clone(), epoch == Some(-1)));
    }
    node.stop()?;
    let above = told.pop();
    let by_epoch: SortedMap<usize, SortedSet<String>> = told.iter().fold(SortedMap::new(), |mut found, entry| {
        if let (Some(known), of, end, error, _) = entry {
            let told = json!([*of == Some(*known), end, error]).to_string();
            found.entry(*known).or_insert_with(SortedSet::new).insert(told);
        }
        found
    });
    Ok(json!({
        "coordinators": coordinators,
        "lowered": lowered,
        "rises": written.windows(2).all(|pair| pair[0].0 < pair[1].0),
        "offsets": written.iter().map(|(_, offset)| *offset).collect::<Vec<_>>(),
        "above": above.map(|(_, _, end, error, unknown)| json!([end, error, unknown])),
        "by epoch": by_epoch,
    }))
}

/// The errors of FindCoordinator until it names a coordinator. Clients must be able to retry each.
fn first_coordinator_answers(node: &dyn BrokerProcess) -> Result<Value> {
    const NOT_AVAILABLE: i64 = 15;
    let mut raw = RawConnection::new(node.address());
    let mut others = SortedSet::new();
    wait::until("a coordinator", PATIENCE, || {
        let find = FindCoordinatorRequest { coordinator_keys: vec![text("anyone")], ..Default::default() };
        let code = raw.ask(4, &find.into())?["answer"]["Coordinators"][0]["ErrorCode"].as_i64().unwrap_or(i64::MIN);
        if code != NO_ERROR && code != NOT_AVAILABLE {
            others.insert(code);
        }
        Ok((code == NO_ERROR).then_some(()))
    })?;
    Ok(json!({ "other errors": others }))
}

fn partition_metadata(raw: &mut RawConnection, name: &str) -> Result<Value> {
    let topic = MetadataRequestTopic { name: Some(text(name)), ..Default::default() };
    let request = MetadataRequest { topics: Some(vec![topic]), ..Default::default() };
    Ok(raw.ask(12, &request.into())?["answer"]["Topics"][0]["Partitions"][0].clone())
}

fn epoch_end(raw: &mut RawConnection, name: &str, leader_epoch: i64) -> Result<Value> {
    let leader_epoch = i32::try_from(leader_epoch)?;
    let partition = OffsetForLeaderPartition { leader_epoch, current_leader_epoch: -1, ..Default::default() };
    let topic = OffsetForLeaderTopic { topic: text(name), partitions: vec![partition], ..Default::default() };
    let request = OffsetForLeaderEpochRequest { replica_id: -1, topics: vec![topic], ..Default::default() };
    Ok(raw.ask(3, &request.into())?["answer"]["Topics"][0]["Partitions"][0].clone())
}

const STORAGE_ERROR: i64 = 56;

/// Writes until the broker refuses a record. Returns the number of accepted records and the error code.
fn fill(raw: &mut RawConnection, name: &str) -> Result<(i64, i64)> {
    const MOST: i64 = 2000;
    let large: Bytes = batch(&[0], &vec![9; 900_000]);
    for taken in 0..MOST {
        let answer = raw.ask(9, &produce(name, vec![(0, large.clone())]))?;
        let code = answer["answer"]["Responses"][0]["PartitionResponses"][0]["ErrorCode"].as_i64();
        match code {
            Some(NO_ERROR) => {}
            Some(code) => return Ok((taken, code)),
            None => return Err(format!("no code in {answer}").into()),
        }
    }
    Err(format!("{MOST} records were taken by a device that cannot hold them").into())
}

/// Counts the records from the start of the log. Each is one batch. The answers are too large for JSON.
fn readable(raw: &RawConnection, name: &str) -> Result<i64> {
    let mut connection = Connection::open(raw.address(), PATIENCE)?;
    let mut next = 0;
    loop {
        let answer = connection.call(11, &fetch_request(name, 0, next, 4 << 20, Duration::from_millis(100)))?;
        let partition = answer.responses.first().and_then(|topic| topic.partitions.first()).ok_or("no partition")?;
        if partition.error_code != 0 {
            return Err(format!("offset {next} cannot be read: error {}", partition.error_code).into());
        }
        let before = next;
        let mut bytes = partition.records.clone().unwrap_or_default();
        while let Ok((batch, _)) = BatchView::parse(&bytes) {
            let size = batch.size();
            next = batch.base_offset().0 + 1;
            bytes.advance(size);
        }
        if next == before {
            return Ok(next);
        }
    }
}

pub(super) fn set_topic(raw: &mut RawConnection, name: &str, setting: &str, value: &str) -> Result<()> {
    let config = AlterableConfig { name: text(setting), value: Some(text(value)), ..Default::default() };
    let resource = AlterConfigsResource {
        resource_type: 2,
        resource_name: text(name),
        configs: vec![config],
        ..Default::default()
    };
    let request = IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
    let answer = raw.ask(1, &RequestKind::from(request))?;
    if answer["answer"]["Responses"][0]["ErrorCode"] == 0 { Ok(()) } else { Err(answer.to_string().into()) }
}

/// On a full device, appends fail, reads work, and a restart works. Freed space can be written again, first after
/// retention and then after the topic is deleted. This test cannot give Apache Kafka a full device.
fn full_device(context: &mut CaseContext<'_>) -> Result<Value> {
    if context.broker.name() == "kafka" {
        return Err(KafkaCannotRun("its log directory has no size of its own".into()).into());
    }
    let options = BrokerOptions { own: vec!["data.size=\"192MiB\"".into()], ..BrokerOptions::default() };
    let mut node = context.own_node(&options)?;
    let mut raw = RawConnection::new(node.address());
    let (name, beside) = (context.name("fills"), context.name("fills-beside"));
    create(&mut raw, &name, 1, &[("segment.bytes", "1048576")])?;
    create(&mut raw, &beside, 1, &[])?;
    let (taken, refusal) = fill(&mut raw, &name)?;
    if refusal != STORAGE_ERROR || taken < 20 {
        return Err(format!("{taken} records were taken, then error {refusal}").into());
    }
    let before = readable(&raw, &name)?;
    node.kill(ProcessesToKill::Everything)?;
    node.start()?;
    let mut raw = RawConnection::new(node.address());
    crate::topics::wait_until_usable(&mut raw, &name, 1)?;
    let after = readable(&raw, &name)?;
    // The restart may have freed some space, which is soon used.
    let (more, refusal) = fill(&mut raw, &name)?;
    let held = readable(&raw, &name)?;
    if (before, after, held, refusal) != (taken, taken, taken + more, STORAGE_ERROR) {
        return Err(format!("{taken} and {more} records were taken; {before}, {after}, {held} could be read").into());
    }
    set_topic(&mut raw, &name, "retention.bytes", "10485760")?;
    writes_again(&mut raw, &beside)?;
    fill(&mut raw, &beside)?;
    let request = DeleteTopicsRequest { topic_names: vec![text(&beside)], timeout_ms: 30_000, ..Default::default() };
    raw.ask(5, &request.into())?;
    writes_again(&mut raw, &name)?;
    node.stop()?;
    Ok(json!({ "refusal": refusal, "nothing lost": true, "writes again": true }))
}

fn writes_again(raw: &mut RawConnection, name: &str) -> Result<()> {
    wait::until("room for records", PATIENCE, || {
        let answer = raw.ask(9, &produce(name, vec![(0, batch(&[0], &vec![9; 900_000]))]))?;
        Ok((answer["answer"]["Responses"][0]["PartitionResponses"][0]["ErrorCode"] == 0).then_some(()))
    })
}
