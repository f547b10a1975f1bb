//! Kills a node again and again under load. Writers continue until every record is acknowledged, and then a checker
//! reads all partitions. Every acknowledged record that retention has not deleted must be there once, in order.
//!
//! Each partition has one writer, which numbers its records. Most writers use an idempotent producer.

pub mod bulk;
pub mod check;
mod compaction;
mod interruptions;
pub mod places;
pub mod reader;
pub mod transactions;
pub mod value;
pub mod writer;

use crate::compacted::TOPIC_SETTINGS;
use crate::node::{BrokerProcess, ProcessesToKill};
use crate::{Result, wait};
use bulk::BulkProducer;
use check::{Extent, ReadRange, Retention};
use client::connection::Connection;
use compaction::CompactionLoad;
use places::{PartitionKinds, WriteSpeed, WrittenPartition};
use reader::Reader;
use std::net::SocketAddr;
use std::time::{Duration, Instant};
use wire::KafkaString;
use wire::messages::{DeleteTopicsRequest, InitProducerIdRequest};
use writer::Writers;

const TOPIC: &str = "crash";
const COMPACTED_TOPIC: &str = "crash-compacted";
const PATIENCE: Duration = Duration::from_secs(90);
/// After each kill, the check starts so many records before the last one that it has read.
const OVERLAP: i64 = 1000;
/// How long after the return of the control plane topics can be created again.
const ADMIN_BACK: Duration = Duration::from_secs(2);

#[derive(Clone, Debug)]
pub struct Plan {
    /// Rounds, at least.
    pub rounds: u32,
    /// Rounds are added until this time has passed.
    pub time: Duration,
    pub topics: usize,
    pub partitions: i32,
    /// How long the writers run before each kill.
    pub load: Duration,
    pub pace: WriteSpeed,
    pub mixture: PartitionKinds,
    /// Without it, no record is deleted.
    pub retention: Option<Retention>,
    /// So many topics are created and deleted all the time. 0 for none.
    pub bulk: usize,
    /// A compacted topic is written and read, too.
    pub compacted: bool,
    pub victims: Vec<ProcessesToKill>,
    pub seed: u64,
}

/// The state of a run.
struct Run<'a> {
    plan: &'a Plan,
    places: Vec<WrittenPartition>,
    writers: Writers,
    reader: Reader,
    bulk: Option<BulkProducer>,
    compaction: Option<CompactionLoad>,
    /// The offset from which each partition is read after the next kill.
    from: Vec<i64>,
    longest: [Duration; 2],
}

pub fn run(broker: &mut dyn BrokerProcess, plan: &Plan) -> Result<()> {
    assert!(!plan.victims.is_empty(), "somebody to kill");
    let address = broker.address();
    let numbered = |number: usize| if number == 0 { TOPIC.to_owned() } else { format!("{TOPIC}-{number}") };
    let topics: Vec<String> = (0..plan.topics.max(1)).map(numbered).collect();
    let kept = plan
        .retention
        .map(|kept| [("segment.bytes", kept.segment.to_string()), ("retention.bytes", kept.bytes.to_string())]);
    for topic in &topics {
        create_with(address, topic, plan.partitions, kept.iter().flatten())?;
    }
    if plan.compacted {
        create_with(address, COMPACTED_TOPIC, 1, &TOPIC_SETTINGS.map(|(name, value)| (name, value.to_owned())))?;
    }
    let places = places::places(&topics, plan.partitions, plan.mixture);
    let mut run = Run {
        plan,
        writers: Writers::start(address, &places, plan.pace, plan.seed)?,
        reader: Reader::start(address, TOPIC)?,
        bulk: (plan.bulk > 0).then(|| BulkProducer::start(address, plan.bulk)).transpose()?,
        compaction: plan.compacted.then(|| CompactionLoad::start(address, COMPACTED_TOPIC)).transpose()?,
        from: vec![0; places.len()],
        places,
        longest: [Duration::ZERO; 2],
    };
    let began = Instant::now();
    for round in (0..).take_while(|round| *round < plan.rounds || began.elapsed() < plan.time) {
        run.round(broker, round)?;
    }
    run.finish(address)
}

impl Run<'_> {
    fn round(&mut self, broker: &mut dyn BrokerProcess, round: u32) -> Result<()> {
        let Run { plan, writers, reader, .. } = self;
        let victim = plan.victims[round as usize % plan.victims.len()];
        progress(writers, "progress under load", Instant::now() + plan.load)?;
        // Gaps before the kill are the effect of the load, and do not count.
        writers.take_longest_gap();
        reader.take_longest_gap();
        strike(broker, victim, writers, reader, round)?;
        let with_log = |fault| format!("round {round}, {victim:?}: {fault}\n{}", broker.log_tail());
        progress(writers, "progress after the kill", Instant::now()).map_err(with_log)?;
        if matches!(victim, ProcessesToKill::Target(..)) && writers.unanswered() > 0 {
            return Err(with_log("a request got no answer, and its connection stayed open".into()).into());
        }
        let answers = reader.answers();
        wait::until("the reader's progress", PATIENCE, || Ok((reader.answers() > answers).then_some(())))?;
        let gaps = [writers.take_longest_gap(), reader.take_longest_gap()];
        self.longest = [self.longest[0].max(gaps[0]), self.longest[1].max(gaps[1])];
        let found = check::verify(
            broker.address(),
            &self.places,
            &self.from,
            self.writers.acknowledged_records(),
            Extent::Acknowledged,
            plan.retention,
        )
        .map_err(with_log)?;
        if plan.retention.is_none() {
            // Older records were checked after an earlier kill, and are checked again at the end.
            self.from = found.iter().map(|found| (found.end - OVERLAP).max(0)).collect();
        }
        let read = found.iter().map(|found| found.end).sum::<i64>();
        println!("round {round}: {victim:?} killed; {read} records, {} batches sent again", self.writers.resent());
        println!("  longest without an acknowledgement {:?}, without records to read {:?}", gaps[0], gaps[1]);
        println!("  the last disturbance: {}", self.writers.last_disturbance());
        self.bulk.as_ref().map_or(Ok(()), |bulk| bulk.tell())
    }

    fn finish(self, address: SocketAddr) -> Result<()> {
        if let Some(bulk) = self.bulk {
            bulk.finish()?;
        }
        self.compaction.map_or(Ok(()), CompactionLoad::finish)?;
        let (places, retention) = (&self.places, self.plan.retention);
        let acknowledged_records = self.writers.finish()?;
        let all = |address| {
            check::verify(address, places, &vec![0; places.len()], &acknowledged_records, Extent::Everything, retention)
        };
        let mut found = all(address)?;
        if let Some(kept) = retention {
            // Retention keeps the active segment, and the segment that reaches `retention.bytes`.
            let most = kept.bytes + 2 * kept.segment;
            found = wait::until("retention to take what it should", PATIENCE, || {
                let found = all(address)?;
                Ok(found.iter().all(|found| found.bytes <= most).then_some(found))
            })?;
        }
        let total: u64 = acknowledged_records.iter().map(|records| records.count()).sum();
        for ((place, found), acknowledged_records) in places.iter().zip(&found).zip(&acknowledged_records) {
            if place.idempotent && found.end != acknowledged_records.count() as i64 {
                let WrittenPartition { topic, partition, .. } = place;
                let written = acknowledged_records.count();
                return Err(
                    format!("{topic}-{partition}: {} records are there, {written} were written", found.end).into()
                );
            }
        }
        let [written, read] = self.longest;
        println!("longest gaps: {written:?} without an acknowledgement, {read:?} without records to read");
        if retention.is_some() {
            let left = found.iter().map(|ReadRange { start, end, .. }| end - start).sum::<i64>();
            println!("retention left {left} of them, {} bytes", found.iter().map(|found| found.bytes).sum::<u64>());
        }
        println!("{total} records acknowledged, all there, in order, once");
        Ok(())
    }
}

/// Waits until every writer has received an acknowledgement, and at least until the given time.
fn progress(writers: &Writers, what: &str, at_least_until: Instant) -> Result<()> {
    let before = writers.acknowledged();
    wait::until(what, PATIENCE, || {
        writers.fail_early()?;
        let grown = writers.acknowledged().iter().zip(&before).all(|(now, then)| now > then);
        Ok((grown && Instant::now() >= at_least_until).then_some(()))
    })
    .map_err(|fault| format!("{fault}; the last disturbance: {}", writers.last_disturbance()).into())
}

fn strike(
    broker: &mut dyn BrokerProcess,
    victim: ProcessesToKill,
    writers: &Writers,
    reader: &Reader,
    round: u32,
) -> Result<()> {
    match victim {
        ProcessesToKill::Everything => {
            broker.kill(victim)?;
            broker.start()
        }
        // The supervisor restarts the process.
        ProcessesToKill::Dataplane | ProcessesToKill::Target(..) => broker.kill(victim),
        ProcessesToKill::ControlPlane => {
            let disturbed = [writers.disturbances(), reader.disturbances()];
            broker.kill(victim)?;
            // New producers must get an id while the control plane is down.
            let mut connection = Connection::open(broker.address(), PATIENCE)?;
            let id = connection.call(
                4,
                &InitProducerIdRequest { transactional_id: None, transaction_timeout_ms: 60_000, ..Default::default() },
            )?;
            if id.error_code != 0 {
                return Err(format!("without a control plane InitProducerId answers {}", id.error_code).into());
            }
            admin_returns(broker, &format!("admin-{round}"))?;
            if [writers.disturbances(), reader.disturbances()] != disturbed {
                let last = writers.last_disturbance();
                return Err(format!("killing the control plane disturbed a writer or the reader: {last}").into());
            }
            Ok(())
        }
    }
}

/// Waits until a topic can be created and deleted. The time counts from the restart of the control plane.
fn admin_returns(broker: &dyn BrokerProcess, name: &str) -> Result<()> {
    wait::until("the control plane's process", PATIENCE, || Ok((broker.pids()?.len() >= 3).then_some(())))?;
    let back = Instant::now();
    create(broker.address(), name, 1)?;
    let took = back.elapsed();
    let mut connection = Connection::open(broker.address(), PATIENCE)?;
    let names = vec![KafkaString::from(name)];
    connection.call(5, &DeleteTopicsRequest { topic_names: names, timeout_ms: 10_000, ..Default::default() })?;
    if took > ADMIN_BACK {
        return Err(format!("admin took {took:?} after the control plane's return").into());
    }
    Ok(())
}

/// Creates a topic, and waits for the controller if necessary.
pub fn create(address: SocketAddr, name: &str, partitions: i32) -> Result<()> {
    create_with(address, name, partitions, [])
}

fn create_with<'a>(
    address: SocketAddr,
    name: &str,
    partitions: i32,
    configs: impl IntoIterator<Item = &'a (&'a str, String)>,
) -> Result<()> {
    const EXISTS: i16 = 36;
    let configs = Vec::from_iter(configs.into_iter().map(|(name, value)| (*name, value.as_str())));
    let request = harness::topics::creation(name, partitions, &configs);
    let mut last = String::from("no answer");
    wait::until("the topic's creation", PATIENCE, || {
        let answer = Connection::open(address, PATIENCE).and_then(|mut connection| connection.call(7, &request));
        last = match &answer {
            Ok(answer) => format!("{:?}", answer.topics.iter().map(|topic| topic.error_code).collect::<Vec<_>>()),
            Err(error) => error.to_string(),
        };
        let made = |code: i16| code == 0 || code == EXISTS;
        Ok(answer.ok().filter(|a| a.topics.iter().all(|topic| made(topic.error_code))).map(|_| ()))
    })
    .map_err(|fault| format!("{fault}: {last}").into())
}
