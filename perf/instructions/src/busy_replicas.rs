//! What replication costs a busy leader and a busy follower, on a port or on kernel sockets.
//!
//! Only node 1 runs under Valgrind, so it is 50 times slower than its peers and its clients, and hardly ever waits. It leads
//! one topic and follows in another, and one of them has the load at a time.

use crate::callgrind::Counter;
use crate::cpus::Cpus;
use crate::lockstep::PATIENCE;
use crate::profile::Profile;
use crate::replicated::{NODES, start_cluster};
use crate::saturation::{BusyLoad, PARTITIONS, REPLICATED_BUSY_LOADS};
use harness::subject::Pollux;
use harness::wiring::WiringOptions;
use harness::{BrokerProcess, ProcessesToKill, Result, scratch_folder, wait};
use perf::topics::prepare_replicated_topic;

/// What node 1 does in a topic of this name, and the replicas of that topic. The first one leads.
const ROLES: [(&str, [i32; 3]); 2] = [("leader", NODES), ("follower", [2, 1, 3])];
/// Node 1 has to stay in the ISR.
const PATIENT: &str = "replica.lag.time.max.ms=120000";

const EMPTY_TURNS: f64 = 20_000.0;
const EMPTY_WINDOWS: usize = 2;

/// One load in one role.
pub struct BusyReplica {
    pub case: String,
    pub load: &'static BusyLoad,
    /// Each with the number by which its counts are divided.
    pub windows: Vec<(Profile, f64)>,
}

pub struct BusyReplicas {
    /// For each load, the leader and then the follower.
    pub cases: Vec<BusyReplica>,
    /// Windows without requests, each with its number of turns. Only a loop with a port has them.
    pub empty_turns: Vec<(Profile, f64)>,
}

pub fn run(cpus: Cpus, settings: &[String]) -> Result<BusyReplicas> {
    let is_on_port = WiringOptions::of_program().is_some();
    if is_on_port {
        // The program has a network namespace of its own, whose kernel routes between the TAP devices.
        std::fs::write("/proc/sys/net/ipv4/ip_forward", "1")?;
    }
    let counts = scratch_folder("callgrind")?;
    let settings = [&[PATIENT.to_owned()], settings].concat();
    let mut nodes = start_cluster(cpus, &settings, counts.path(), 1)?;
    let mut counter = Counter::new(nodes[0].dataplane()?, counts.path());
    let leader_of = |replicas: &[i32]| nodes[replicas[0] as usize - 1].address();
    for (role, replicas) in &ROLES {
        prepare_replicated_topic(leader_of(replicas), role, PARTITIONS, replicas)?;
    }
    counter.switch_on()?;
    let mut measured = Vec::new();
    for load in &REPLICATED_BUSY_LOADS {
        for (role, replicas) in &ROLES {
            let windows = load.windows(leader_of(replicas), role, &mut counter);
            let windows = windows.map_err(|fault| format!("{fault}\n{}", nodes[0].log_tail()))?;
            measured.push(BusyReplica { case: format!("{}, {role}", load.name), load, windows });
        }
    }
    let empty_turns = if is_on_port { count_empty_turns(&nodes[0], &mut counter)? } else { Vec::new() };
    nodes.iter_mut().try_for_each(|node| node.kill(ProcessesToKill::Everything))?;
    Ok(BusyReplicas { cases: measured, empty_turns })
}

fn count_empty_turns(node: &Pollux, counter: &mut Counter) -> Result<Vec<(Profile, f64)>> {
    let turns = || node.metric("pollux_loop_turns_total");
    let mut before = counter.take_while_busy(turns)?.1?;
    let window = |_| {
        wait::until("empty turns", PATIENCE, || Ok((turns()? >= before + EMPTY_TURNS).then_some(())))?;
        let (profile, after) = counter.take_while_busy(turns)?;
        let after = after?;
        Ok((profile, after - std::mem::replace(&mut before, after)))
    };
    (0..EMPTY_WINDOWS).map(window).collect()
}
