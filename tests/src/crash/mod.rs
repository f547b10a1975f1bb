//! Kills a node again and again under the steady records of `tests/workloads`. After each kill, every acknowledged
//! record that retention has not deleted must be there once, in order.

pub mod bulk;
mod compaction;
mod interruptions;
pub mod transactions;
pub mod value;

use crate::cluster::tier::client::{LOCAL_START, TopicClient};
use crate::compacted::TOPIC_SETTINGS;
use crate::driver::{Driver, lone_carrier_options};
use crate::node::{BrokerProcess, ProcessesToKill};
use crate::{Result, wait};
use base::Random;
use bulk::BulkProducer;
use client::connection::Connection;
use compaction::CompactionLoad;
use std::net::SocketAddr;
use std::time::{Duration, Instant};
use wire::KafkaString;
use wire::messages::{DeleteTopicsRequest, InitProducerIdRequest};
use workloads::records::{SteadyOptions, SteadyRecords};

const COMPACTED_TOPIC: &str = "crash-compacted";
const TIERED: [(&str, &str); 4] = [
    ("segment.bytes", "1048576"),
    ("segment.ms", "5000"),
    ("remote.storage.enable", "true"),
    ("local.retention.bytes", "1"),
];
const PATIENCE: Duration = Duration::from_secs(90);
/// Pollux answers when a stalled write has missed its deadline of 30 s. As in Kafka, the timeout of a request limits
/// only the wait for replicas.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(35);
/// How long after the return of the control plane topics can be created again.
const ADMIN_BACK: Duration = Duration::from_secs(2);

#[derive(Clone, Debug)]
pub struct Plan {
    /// Rounds, at least.
    pub rounds: u32,
    /// Rounds are added until this time has passed.
    pub time: Duration,
    pub records: SteadyOptions,
    /// How long the producers run before each kill.
    pub load: Duration,
    /// So many topics are created and deleted all the time. 0 for none.
    pub bulk: usize,
    /// A compacted topic is written and read, too.
    pub compacted: bool,
    /// The topics move their records to tiered storage, so the audit reads them from there.
    pub tiered: bool,
    pub victims: Vec<ProcessesToKill>,
    pub seed: u64,
}

/// The longest times without a success.
#[derive(Clone, Copy, Debug, Default)]
struct Gaps {
    producers: Duration,
    reader: Duration,
}

impl Gaps {
    fn take(driver: &Driver) -> Gaps {
        Gaps {
            producers: driver.take_longest_gap(|name| name != SteadyRecords::READER),
            reader: driver.take_longest_gap(|name| name == SteadyRecords::READER),
        }
    }
}

pub fn run(broker: &mut dyn BrokerProcess, plan: &Plan) -> Result<()> {
    assert!(!plan.victims.is_empty(), "somebody to kill");
    let address = broker.address();
    if plan.compacted {
        create_with(address, COMPACTED_TOPIC, 1, &TOPIC_SETTINGS)?;
    }
    let mut records = SteadyRecords::new(plan.records.clone(), Random::from_seed(plan.seed));
    let carriers = lone_carrier_options(address, 1, ANSWER_TIME_MAX);
    let mut driver = Driver::start(vec![Box::new(records.clone())], carriers, PATIENCE, Random::from_seed(plan.seed))?;
    if matches!(plan.victims[0], ProcessesToKill::Target(..)) {
        driver.expect_answers();
    }
    // The first success of a producer may be InitProducerId.
    driver.wait_for_progress(&[])?;
    if plan.tiered {
        for (topic, (name, value)) in
            plan.records.topics.iter().flat_map(|topic| TIERED.map(|setting| (topic, setting)))
        {
            harness::topics::change_setting(address, topic, name, value)?;
        }
    }
    let bulk = (plan.bulk > 0).then(|| BulkProducer::start(address, plan.bulk)).transpose()?;
    let compaction = plan.compacted.then(|| CompactionLoad::start(address, COMPACTED_TOPIC)).transpose()?;
    let mut longest = Gaps::default();
    let began = Instant::now();
    for round in (0..).take_while(|round| *round < plan.rounds || began.elapsed() < plan.time) {
        let victim = plan.victims[round as usize % plan.victims.len()];
        let gaps = kill_under_load(broker, victim, plan.load, &mut driver, round)
            .and_then(|gaps| driver.run_to_its_end(records.audit_recent()).map(|()| gaps))
            .map_err(|fault| format!("round {round}, {victim:?}: {fault}\n{}", broker.log_tail()))?;
        longest = Gaps { producers: longest.producers.max(gaps.producers), reader: longest.reader.max(gaps.reader) };
        println!("round {round}: {victim:?} killed; {} records; {gaps:.2?}", records.committed_records());
        bulk.iter().try_for_each(BulkProducer::tell)?;
    }
    bulk.map_or(Ok(()), BulkProducer::finish)?;
    compaction.map_or(Ok(()), CompactionLoad::finish)?;
    if plan.tiered {
        plan.records
            .topics
            .iter()
            .try_for_each(|topic| TopicClient::new(&[address], topic).wait_for(LOCAL_START, 1))?;
        println!("the first records are only in tiered storage");
    }
    driver.end_clients()?;
    driver.audit()?;
    driver.report(&["batches acknowledged with acks=all"])?;
    println!("the longest {longest:.2?}");
    println!("{} records committed, all there, in order, once", records.committed_records());
    Ok(())
}

/// Returns when each client has advanced after the kill.
fn kill_under_load(
    broker: &mut dyn BrokerProcess,
    victim: ProcessesToKill,
    load: Duration,
    driver: &mut Driver,
    round: u32,
) -> Result<Gaps> {
    let end = Instant::now() + load;
    driver.wait_for_progress(&[])?;
    driver.wait_until("the load", |_| Instant::now() >= end)?;
    // Gaps before the kill are the effect of the load, and do not count.
    Gaps::take(driver);
    strike(broker, victim, driver, round)?;
    driver.wait_for_progress(&[])?;
    Ok(Gaps::take(driver))
}

fn strike(broker: &mut dyn BrokerProcess, victim: ProcessesToKill, driver: &Driver, round: u32) -> Result<()> {
    match victim {
        ProcessesToKill::Everything => {
            broker.kill(victim)?;
            broker.start()
        }
        // The supervisor restarts the process.
        ProcessesToKill::Dataplane | ProcessesToKill::Target(..) => broker.kill(victim),
        ProcessesToKill::ControlPlane => {
            let before = driver.situations();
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
            let after = driver.situations();
            if SteadyRecords::disturbances(&after) != SteadyRecords::disturbances(&before) {
                return Err(format!("the kill has disturbed a client; before:\n{before}after:\n{after}").into());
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
    create_with(address, name, partitions, &[])
}

fn create_with(address: SocketAddr, name: &str, partitions: i32, configs: &[(&str, &str)]) -> Result<()> {
    const EXISTS: i16 = 36;
    let request = harness::topics::creation(name, partitions, configs);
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
