//! One run: the setup, work with faults, work without faults, and an audit of every replica.

use super::checks::{SharedLedger, audit_replicas};
use super::clients::{TopicSetup, record_clients};
use super::fabric::{RETRANSMISSION_MAX, Weather};
use super::faults::{Faults, delay_verifications};
use super::machine::Machine;
use super::scenario::{COORDINATOR_PARTITIONS, ClusterScenario};
use super::world::World;
use crate::trace::Trace;
use base::{Monotonic, Random};
use counters::Counter;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;
use workloads::{Audit, Checked, Setup, Situations, Violation, workload_clients};

const TIME_WITH_FAULTS: Duration = Duration::from_secs(60);

/// The situations that the data planes count.
const COUNTED: [(Counter, &str); 3] = [
    (Counter::FollowerTruncations, "truncations"),
    (Counter::FollowerEmptyEpochs, "empty leader epochs removed"),
    (Counter::FollowerRestarts, "logs started again at the leader's log start"),
];

#[derive(Debug, PartialEq, Eq)]
pub struct ClusterOutcome {
    pub simulated: Duration,
    pub trace: Trace,
    pub situations: Situations,
}

/// Runs a seed. Two runs of the same seed have the same outcome. A panic of a node counts as a violation.
pub fn run_cluster_seed(seed: u64) -> Checked<ClusterOutcome> {
    let mut random = Random::from_seed(seed);
    let scenario = ClusterScenario::of(seed, &mut random);
    tracing::info!(?scenario);
    run_world(&scenario, random, |world, random| run_phases(world, &scenario, random))
}

/// Builds the machines of a scenario, and lets `phases` run them.
pub fn run_world(
    scenario: &ClusterScenario,
    mut random: Random,
    phases: impl FnOnce(&mut World, Random) -> Checked<()>,
) -> Checked<ClusterOutcome> {
    let mut world = World::new(scenario, Random::from_seed(random.next_u64()));
    let result = catch_unwind(AssertUnwindSafe(|| phases(&mut world, random))).unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref::<&str>().copied());
        Err(Violation(format!("a panic: {}", text.unwrap_or_default())))
    });
    let simulated = world.time().since(Monotonic::ZERO);
    result.map_err(|Violation(what)| Violation(format!("at {simulated:.6?}: {what}")))?;
    world.count_totals(&COUNTED);
    let mut situations = world.observer.take_situations();
    situations.add(world.history.situations());
    Ok(ClusterOutcome { simulated, trace: world.trace(), situations })
}

fn run_phases(world: &mut World, scenario: &ClusterScenario, mut random: Random) -> Checked<()> {
    set_up_cluster(world, scenario)?;
    let ledger = start_workload(world, scenario, &mut random);
    Faults::new(scenario, Random::from_seed(random.next_u64())).run(world, &ledger, TIME_WITH_FAULTS)?;
    end_workload(world, scenario, &ledger)?;
    delay_verifications(world, &scenario.workload, Random::from_seed(random.next_u64()))?;
    audit_cluster(world, &ledger, random)
}

pub fn set_up_cluster(world: &mut World, scenario: &ClusterScenario) -> Checked<()> {
    world.run_until("the start of all nodes", World::is_healthy)?;
    world.add_client(Box::new(TopicSetup::default()));
    world.add_client(Box::new(Setup::new(&scenario.workload)));
    world.run_clients("the setup")
}

pub fn start_workload(world: &mut World, scenario: &ClusterScenario, random: &mut Random) -> SharedLedger {
    let ledger = SharedLedger::default();
    let clients = workload_clients(&scenario.workload, random);
    for client in clients.into_iter().chain(record_clients(scenario, &ledger, random)) {
        world.add_client(client);
    }
    ledger
}

/// Runs until the cluster has recovered from the faults, and each client has had a last success.
pub fn end_workload(world: &mut World, scenario: &ClusterScenario, ledger: &SharedLedger) -> Checked<()> {
    ledger.lock().end_administration();
    world.fabric.set_weather(Weather { loss: None, ..scenario.weather });
    world.run_for(RETRANSMISSION_MAX)?;
    world.run_until("ready nodes and full ISRs after the faults", World::is_healthy)?;
    let commits = world.history.commits().to_vec();
    world.run_until("a new commit of every transactional id", |world| {
        (0..commits.len()).all(|id| world.history.has_committed_since(id, &commits))
    })?;
    world.history.end_workload();
    world.run_clients("a last success of every client")
}

pub fn audit_cluster(world: &mut World, ledger: &SharedLedger, random: Random) -> Checked<()> {
    world.expect_answers();
    world.add_client(Box::new(Audit::new(COORDINATOR_PARTITIONS as i32, random)));
    world.run_clients("the end of all transactions")?;
    world.run_until("equal replicas", |world| world.is_healthy() && world.observer.is_settled())?;
    let brokers: Vec<_> = world.machines.iter().filter_map(Machine::data_plane).collect();
    audit_replicas(&brokers, &mut world.observer, &mut ledger.lock())
}
