//! What a replicated request costs a leader and a follower: three nodes, three replicas, acks=all, and 64 connections
//! that each send a record of 1 KiB at the same time. Node 1 leads all partitions.

use crate::callgrind::{self, Counter};
use crate::cpus::Cpus;
use crate::data_core::DataCore;
use crate::lockstep::{Lockstep, PATIENCE};
use crate::profile::Profile;
use crate::security::{Endpoint, VOTER_LOGIN, create_acls, has_authorizer};
use harness::subject::Pollux;
use harness::{BrokerOptions, BrokerProcess, ProcessesToKill, Result, free_ports, scratch_folder, wait};
use perf::topics::prepare_replicated_topic;
use std::path::Path;

/// Two cases that are counted in the same windows.
pub struct ReplicatedLoad {
    /// The names for the leader and for a follower.
    pub cases: [&'static str; 2],
    /// Partitions without traffic, in the same fetch sessions as the busy ones.
    idle_partitions: i32,
    connections: usize,
}

pub const REPLICATED_LOADS: [ReplicatedLoad; 2] = [
    ReplicatedLoad { cases: ["replicas, leader", "replicas, follower"], idle_partitions: 0, connections: CONNECTIONS },
    ReplicatedLoad {
        cases: ["idle replicas, leader", "idle replicas, follower"],
        idle_partitions: 5000,
        connections: CONNECTIONS,
    },
];
/// Each request has its own Fetch of each follower, which shows the fixed cost of a round.
pub const LONE_LOAD: ReplicatedLoad =
    ReplicatedLoad { cases: ["lone, leader", "lone, follower"], idle_partitions: 0, connections: 1 };

/// The most that a request may take on the leader and on a follower, whatever the budget file says.
const INSTRUCTIONS_MAX: [f64; 2] = [16_000.0, 6_000.0];
/// Idle partitions may make a request so many times as expensive.
const IDLE_RATIO_MAX: f64 = 1.2;

pub const NODES: [i32; 3] = [1, 2, 3];
const CLUSTER_ID: &str = "AAAAAAAAAAAAAAAAAAAAAg";
const SETTINGS: [&str; 6] = [
    "cores=1",
    "durability=cache",
    "tail_cache=4MiB",
    "min.insync.replicas=3",
    // Kafka's default. The nodes of tests would look at every partition twice a second.
    "log.retention.check.interval.ms=300000",
    // A data plane under Valgrind can be silent for seconds.
    "broker.session.timeout.ms=120000",
];
const TOPIC: &str = "instructions";
const PARTITIONS: i32 = 4;
const CONNECTIONS: usize = 64;
pub const RECORD_BYTES: usize = 1024;
/// So many rounds fill the tail cache.
const FILLING_ROUNDS: usize = 72;
/// The cheapest window counts, so each has a copy-out of every partition.
const WINDOW_REQUESTS: usize = 1024;
const WINDOWS: usize = 4;

/// The counts of each window, with the number of its requests.
type Windows = Vec<(Profile, f64)>;

/// A node that runs under callgrind.
struct CountedNode {
    core: DataCore,
    counter: Counter,
}

/// Runs the loads one after the other on one cluster. Returns the windows of each case.
pub fn run(cpus: Cpus, settings: &[String], loads: &[&ReplicatedLoad]) -> Result<Vec<(&'static str, Windows)>> {
    let counts = scratch_folder("callgrind")?;
    let mut nodes = start_cluster(cpus, settings, counts.path(), 2)?;
    let counted = |pid| CountedNode { core: DataCore::new(pid, cpus), counter: Counter::new(pid, counts.path()) };
    let mut counted = [nodes[0].dataplane()?, nodes[1].dataplane()?].map(counted);
    let leader = nodes[0].address();
    create_acls(leader, settings)?;
    prepare_replicated_topic(leader, TOPIC, PARTITIONS, &NODES)?;
    let core = counted[0].core;
    let open =
        |connections| Lockstep::open(&Endpoint::plain(leader), core, (TOPIC, PARTITIONS), connections, RECORD_BYTES);
    let mut lockstep = open(CONNECTIONS)?;
    let mut measured = Vec::new();
    for load in loads {
        if load.idle_partitions > 0 {
            prepare_replicated_topic(leader, "idle", load.idle_partitions, &NODES)?;
        }
        for follower in &nodes[1..] {
            let all = f64::from(PARTITIONS + load.idle_partitions);
            wait::until("the followers", PATIENCE, || {
                Ok((follower.metric("pollux_follower_partitions")? == all).then_some(()))
            })?;
        }
        run_rounds(&mut lockstep, &counted, FILLING_ROUNDS)?;
        let mut own = (load.connections != CONNECTIONS).then(|| open(load.connections)).transpose()?;
        let copied = || nodes[1].metric("pollux_follower_bytes_total");
        let before = copied()?;
        measured
            .extend(load.cases.into_iter().zip(count_windows(own.as_mut().unwrap_or(&mut lockstep), &mut counted)?));
        if copied()? - before < (WINDOWS * WINDOW_REQUESTS * RECORD_BYTES) as f64 {
            return Err(format!("the follower has not copied all records:\n{}", nodes[1].log_tail()).into());
        }
    }
    // A clean stop would first move thousands of leaders.
    nodes.iter_mut().try_for_each(|node| node.kill(ProcessesToKill::Everything))?;
    Ok(measured)
}

/// The first `counted` nodes run under callgrind. A single one has its CPU alone.
pub fn start_cluster(cpus: Cpus, settings: &[String], counts: &Path, counted: usize) -> Result<Vec<Pollux>> {
    let ports = free_ports(NODES.len())?;
    let voters: Vec<_> = NODES.iter().zip(ports).map(|(id, port)| format!("{id}@127.0.0.1:{port}")).collect();
    let mut nodes = Vec::new();
    for id in NODES {
        let mut own = vec![format!("node.id={id}"), format!("controller.quorum.voters={}", voters.join(","))];
        own.extend(SETTINGS.map(str::to_owned));
        if has_authorizer(settings) {
            own.extend(VOTER_LOGIN.map(str::to_owned));
        }
        own.extend_from_slice(settings);
        let prefix = match nodes.len() < counted {
            true => [cpus.prefix(), callgrind::prefix(counts)].concat(),
            false if counted == 1 => Vec::new(),
            false => cpus.prefix(),
        };
        let mut node = Pollux::prepare(&BrokerOptions { own, prefix, ..BrokerOptions::default() })?;
        node.format(&["--cluster-id", CLUSTER_ID])?;
        node.launch()?;
        nodes.push(node);
    }
    nodes.iter_mut().try_for_each(Pollux::wait_until_ready)?;
    Ok(nodes)
}

fn count_windows(lockstep: &mut Lockstep, counted: &mut [CountedNode; 2]) -> Result<[Windows; 2]> {
    let mut windows = [Vec::new(), Vec::new()];
    counted.iter().try_for_each(|node| node.counter.switch_on())?;
    for _ in 0..WINDOWS {
        counted.iter().try_for_each(|node| node.counter.reset())?;
        run_rounds(lockstep, counted, WINDOW_REQUESTS / lockstep.connections())?;
        for (node, windows) in counted.iter_mut().zip(&mut windows) {
            windows.push((Profile::sum(node.counter.take_all_threads()?), WINDOW_REQUESTS as f64));
        }
    }
    counted.iter().try_for_each(|node| node.counter.switch_off())?;
    Ok(windows)
}

fn run_rounds(lockstep: &mut Lockstep, counted: &[CountedNode], rounds: usize) -> Result<()> {
    for _ in 0..rounds {
        lockstep.round()?;
        counted.iter().try_for_each(|node| node.core.wait_until_asleep())?;
    }
    Ok(())
}

/// A sentence for each role that takes more than `INSTRUCTIONS_MAX`.
pub fn missed_targets(total: impl Fn(&str) -> Option<f64>) -> impl Iterator<Item = String> {
    REPLICATED_LOADS[0].cases.into_iter().zip(INSTRUCTIONS_MAX).filter_map(move |(case, limit)| {
        let taken = total(case).filter(|taken| *taken > limit)?;
        Some(format!("MISSED: `{case}` takes {taken:.0} instructions, required: at most {limit}."))
    })
}

/// A sentence for each role in which idle partitions cost too much. `total` returns the instructions of a measured case.
pub fn idle_excesses(total: impl Fn(&str) -> Option<f64>) -> impl Iterator<Item = String> {
    let [without, with] = REPLICATED_LOADS;
    without.cases.into_iter().zip(with.cases).filter_map(move |(without, with)| {
        let ratio = total(with)? / total(without)?;
        let sentence = format!("The case `{with}` takes {ratio:.2} times `{without}`, and may take {IDLE_RATIO_MAX}.");
        (ratio > IDLE_RATIO_MAX).then_some(sentence)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_partitions_may_cost_a_fifth_more() {
        let excesses = |with| idle_excesses(|case| if case.starts_with("idle") { with } else { Some(100.0) }).count();
        assert_eq!([None, Some(119.0), Some(121.0)].map(excesses), [0, 0, 2]);
    }
}
