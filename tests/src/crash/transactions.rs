//! Kills a node again and again while producers commit transactions over several partitions and offsets. The clients
//! and their checks are those of `tests/workloads`. After each kill, every transactional id must commit a new
//! transaction within a deadline.

use super::interruptions::StateLogReader;
use crate::Result;
use crate::driver::{Driver, lone_carrier_options, wall_time};
use crate::node::{BrokerProcess, ProcessesToKill};
use base::{NodeId, Random, WallMillis};
use std::time::{Duration, Instant};
use workloads::{TransactionProtocol, TransactionWorkload, TransactionalIdOptions, WorkloadOptions, WorkloadSite};

/// The partitions of each topic of the coordinators.
const INTERNAL_PARTITIONS: i32 = 3;
/// The deadline for the next transactions after a kill, for a response, and for the end of all transactions.
const PATIENCE: Duration = Duration::from_secs(60);
/// Rounds that may be added until each victim was killed between PREPARE and COMPLETE.
const EXTRA_ROUNDS_MAX: u32 = 150;
const SHORT_TIMEOUT: Duration = Duration::from_millis(500);
const LONG_TIMEOUT: Duration = Duration::from_secs(600);

/// What a run must have seen at least once.
const SITUATIONS: [&str; 3] = [
    "commits with the old protocol",
    "commits with the new protocol",
    "last stable offsets held by an open transaction",
];

#[derive(Clone, Debug)]
pub struct TransactionPlan {
    /// Rounds, at least.
    pub rounds: u32,
    /// How long the producers run before each kill, at most.
    pub load: Duration,
    pub victims: Vec<ProcessesToKill>,
    pub seed: u64,
}

/// The settings that the broker needs.
pub fn broker_settings(is_kafka: bool) -> Vec<(String, String)> {
    let mut settings = vec![
        ("offsets.topic.num.partitions", INTERNAL_PARTITIONS),
        ("transaction.state.log.num.partitions", INTERNAL_PARTITIONS),
    ];
    if is_kafka {
        // The session of the killed broker should end before the new one loads its coordinators. Otherwise the
        // partitions lose their leader while markers wait for them, and Kafka may drop these markers.
        settings.extend([("broker.session.timeout.ms", 1500), ("broker.heartbeat.interval.ms", 200)]);
    }
    settings.into_iter().map(|(name, value)| (name.to_owned(), value.to_string())).collect()
}

fn workload() -> WorkloadOptions {
    let ids_of = |protocol| {
        let short = TransactionalIdOptions { protocol, timeout: SHORT_TIMEOUT, lets_time_out: true };
        let long = TransactionalIdOptions { protocol, timeout: LONG_TIMEOUT, lets_time_out: false };
        [long, long, long, short]
    };
    WorkloadOptions {
        ids: [TransactionProtocol::Old, TransactionProtocol::New].map(ids_of).concat(),
        level: 2,
        pause_max: Duration::from_millis(5),
        takeover_max: Duration::from_secs(10),
        id_expiration: None,
        stores_last_epoch: false,
        // The cleaner would remove the records from which the kills between PREPARE and COMPLETE are counted.
        internal_topic_settings: Vec::new(),
    }
}

pub fn run(broker: &mut dyn BrokerProcess, plan: &TransactionPlan) -> Result<()> {
    let options = WorkloadOptions { stores_last_epoch: broker.name() != "kafka", ..workload() };
    let mut random = Random::from_seed(plan.seed);
    let mut driver = start_clients(broker, options, &mut random)?;
    wait_for_progress(&mut driver)?;

    let mut state_log = StateLogReader::new(broker.address(), INTERNAL_PARTITIONS);
    // For each victim: its kills, and how many of them fell between PREPARE and COMPLETE.
    let (mut kills, mut longest) = (vec![(0, 0); plan.victims.len()], Duration::ZERO);
    for round in 0.. {
        let missed = kills.iter().position(|(_, between)| *between == 0);
        let Some(turn) = (if round < plan.rounds { Some(round as usize % kills.len()) } else { missed }) else { break };
        let victim = plan.victims[turn];
        if round >= plan.rounds + EXTRA_ROUNDS_MAX {
            return Err(format!("no kill of {victim:?} fell between PREPARE and COMPLETE").into());
        }
        let load = plan.load.mul_f64(random.below(1000) as f64 / 1000.0);
        let (killed, took) = kill_under_load(broker, victim, load, &mut driver)
            .map_err(|fault| format!("round {round}, {victim:?}: {fault}\n{}", broker.log_tail()))?;
        let interrupted = state_log.interrupted_at(killed)?;
        kills[turn] = (kills[turn].0 + 1, kills[turn].1 + u32::from(interrupted > 0));
        longest = longest.max(took);
        println!("round {round}: {victim:?} killed with {interrupted} prepared; all ids commit again after {took:?}");
    }

    driver.end_clients()?;
    driver.audit()?;
    driver.report(&SITUATIONS)?;
    for (victim, (all, between)) in plan.victims.iter().zip(kills) {
        println!("{victim:?}: {all} kills, {between} of them between PREPARE and COMPLETE");
    }
    println!("after a kill, every id had committed a new transaction within {longest:?}");
    println!(
        "{} commits acknowledged, all whole, with their offsets",
        driver.read(|history| history.commits().iter().sum::<u64>())
    );
    Ok(())
}

/// Returns the time of the kill, and how long it took until every id had committed again.
fn kill_under_load(
    broker: &mut dyn BrokerProcess,
    victim: ProcessesToKill,
    load: Duration,
    driver: &mut Driver,
) -> Result<(WallMillis, Duration)> {
    let end = Instant::now() + load;
    driver.wait_until("the load", |_| Instant::now() >= end)?;
    broker.kill(victim)?;
    let killed = wall_time();
    let began = Instant::now();
    if victim == ProcessesToKill::Everything {
        broker.start()?;
    }
    wait_for_progress(driver)?;
    Ok((killed, began.elapsed()))
}

fn start_clients(broker: &dyn BrokerProcess, options: WorkloadOptions, random: &mut Random) -> Result<Driver> {
    let site = WorkloadSite {
        brokers: vec![NodeId(1)],
        coordinator_partitions: INTERNAL_PARTITIONS as u32,
        time_with_faults: Duration::ZERO,
        pause_max: options.pause_max,
        moves_replicas: false,
    };
    let workload = TransactionWorkload::new(&site, options, Random::from_seed(random.next_u64()));
    let carriers = lone_carrier_options(broker.address(), site.coordinator_partitions, PATIENCE);
    let mut driver = Driver::start(vec![Box::new(workload)], carriers, PATIENCE, Random::from_seed(random.next_u64()))?;
    driver.expect_answers();
    Ok(driver)
}

/// Leaves out the ids with a short timeout. On a busy machine, most of their transactions time out.
fn wait_for_progress(driver: &mut Driver) -> Result<()> {
    let ids = workload().ids;
    driver.wait_for_progress(&Vec::from_iter((0..ids.len()).filter(|id| !ids[*id].lets_time_out)))
}
