//! What a node with 48 cores takes against one with 4: for a record that is replicated and consumed, and for an empty turn.
//! perf/CPU_TIME.md#many-cores has the method.

use crate::callgrind::{self, Counter};
use crate::cases::{FETCH_VERSION, advance};
use crate::costs::{Costs, Program};
use crate::cpus::Cpus;
use crate::data_core::DataCore;
use crate::lockstep::{Lockstep, PATIENCE};
use crate::profile::Profile;
use crate::replicated::{NODES, RECORD_BYTES, start_cluster};
use crate::security::Endpoint;
use harness::{BrokerProcess, ProcessesToKill, Result, scratch_folder, succeeded, wait};
use perf::client::{Connection, fetch_request};
use perf::topics::prepare_replicated_topic;
use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use wire::messages::FetchRequest;
use wire::messages::fetch_request::FetchPartition;

pub struct NodeSize {
    cores: usize,
    peers: usize,
    /// The titles of two columns of the table: for the costs on the leader, and for those on a follower.
    cases: [&'static str; 2],
}

pub const SIZES: [NodeSize; 2] = [
    NodeSize { cores: 4, peers: 2, cases: ["4 cores, leader", "4 cores, follower"] },
    NodeSize { cores: 48, peers: 29, cases: ["48 cores, leader", "48 cores, follower"] },
];
pub const RECORD_RATIO_MAX: f64 = 1.3;
pub const EMPTY_TURN_RATIO_MAX: f64 = 1.5;

const TOPIC: &str = "instructions";
/// Each core has the same load, whatever the size of the node. A consumer reads as many partitions as a core has.
const PARTITIONS_A_CORE: usize = 4;
const PRODUCERS_A_PARTITION: usize = 4;
const WARM_UP_ROUNDS: usize = 8;
const ROUNDS: usize = 4;
const WINDOWS: usize = 3;
const EMPTY_TURNS: usize = 10_000;
/// Callgrind counts no kernel either.
const WITHOUT_SIMULATED_EPOLL: [&str; 2] = ["--toggle-collect=<pollux_net::sim::*Host>::poll", "--collect-atstart=yes"];

struct Consumer {
    connection: Connection,
    request: FetchRequest,
}

impl Consumer {
    fn new(endpoint: &Endpoint, first: usize) -> Result<Consumer> {
        let mut request = fetch_request(TOPIC, 0, 0, 1 << 20, PATIENCE);
        let template = request.topics[0].partitions[0].clone();
        let of_index = |index| FetchPartition { partition: index as i32, ..template.clone() };
        request.topics[0].partitions = (first..first + PARTITIONS_A_CORE).map(of_index).collect();
        Ok(Consumer { connection: endpoint.connect(PATIENCE)?, request })
    }

    /// Fails unless each partition has brought records.
    fn receive(&mut self, correlation: i32) -> Result<()> {
        let response = self.connection.receive::<FetchRequest>(FETCH_VERSION, correlation)?;
        let mut answers = response.responses.iter().flat_map(|topic| &topic.partitions);
        for asked in &mut self.request.topics[0].partitions {
            let answer = answers.next().ok_or("Fetch has left a partition out")?;
            succeeded("Fetch", Some(answer.error_code))?;
            advance(&mut asked.fetch_offset, answer.records.as_deref().unwrap_or_default())?;
        }
        Ok(())
    }
}

/// Returns the costs of a record on its leader and on one follower, and the time of a round. A counted round takes at least
/// `round_min`. Timers cost the same for each core and second, so two sizes compare only at the same pace.
pub fn count_records(
    cpus: Cpus,
    size: &NodeSize,
    round_min: Duration,
    settings: &[String],
    program: &mut Program<'_>,
) -> Result<(Vec<Costs>, Duration)> {
    let counts = scratch_folder("callgrind")?;
    let of_each_core = |name: &str, mebibytes: usize| format!("{name}={}MiB", mebibytes * size.cores);
    let mut own = vec![format!("cores={}", size.cores), "size=8GiB".to_owned(), "fast_failover=false".to_owned()];
    own.extend([of_each_core("tail_cache", 2), of_each_core("lane_ring", 8)]);
    own.extend_from_slice(settings);
    let mut nodes = start_cluster(cpus, &own, counts.path(), 2)?;
    let pids = [nodes[0].dataplane()?, nodes[1].dataplane()?];
    let processes = pids.map(|pid| DataCore::new(pid, cpus));
    let mut counters = pids.map(|pid| Counter::new(pid, counts.path()));
    let leader = Endpoint::plain(nodes[0].address());
    let partitions = size.cores * PARTITIONS_A_CORE;
    prepare_replicated_topic(nodes[0].address(), TOPIC, partitions as i32, &NODES)?;
    for follower in &nodes[1..] {
        let follows_all = || Ok((follower.metric("pollux_follower_partitions")? == partitions as f64).then_some(()));
        wait::until("the followers", PATIENCE, follows_all)?;
    }
    let records = partitions * PRODUCERS_A_PARTITION;
    let mut producers = Lockstep::open(&leader, processes[0], (TOPIC, partitions as i32), records, RECORD_BYTES)?;
    let consumers = (0..partitions).step_by(PARTITIONS_A_CORE).map(|first| Consumer::new(&leader, first));
    let mut consumers = consumers.collect::<Result<Vec<_>>>()?;
    let mut round = || -> Result<()> {
        producers.round()?;
        let send = |it: &mut Consumer| Ok(it.connection.send(FETCH_VERSION, &it.request)?);
        let sent: Vec<i32> = processes[0].hold(|| consumers.iter_mut().map(send).collect())?;
        consumers.iter_mut().zip(sent).try_for_each(|(consumer, correlation)| consumer.receive(correlation))
    };
    (0..WARM_UP_ROUNDS).try_for_each(|_| round())?;
    counters.iter().try_for_each(Counter::switch_on)?;
    let mut windows = [Vec::new(), Vec::new()];
    let mut shortest = Duration::MAX;
    for _ in 0..WINDOWS {
        counters.iter().try_for_each(Counter::reset)?;
        let began = Instant::now();
        for number in 1..=ROUNDS as u32 {
            round()?;
            std::thread::sleep((round_min * number).saturating_sub(began.elapsed()));
        }
        shortest = shortest.min(began.elapsed() / ROUNDS as u32);
        for (counter, windows) in counters.iter_mut().zip(&mut windows) {
            windows.push((Profile::sum(counter.take_all_threads()?), (ROUNDS * records) as f64));
        }
    }
    nodes.iter_mut().try_for_each(|node| node.kill(ProcessesToKill::Everything))?;
    let costs = size.cases.into_iter().zip(windows).map(|(case, windows)| Costs::of_windows(case, &windows, program));
    Ok((costs.collect::<Result<_>>()?, shortest))
}

/// The instructions of an empty turn in the simulator, whose executable lies beside this one.
pub fn count_empty_turn(size: &NodeSize) -> Result<f64> {
    let counts = scratch_folder("callgrind")?;
    let prefix = callgrind::prefix(counts.path());
    let mut command = Command::new(&prefix[0]);
    command.args(&prefix[1..]).args(WITHOUT_SIMULATED_EPOLL).arg(std::env::current_exe()?.with_file_name("sim"));
    command.args(["--empty-turns", &size.cores.to_string(), &size.peers.to_string()]);
    let mut simulator = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    let mut orders = simulator.stdin.take().expect("it is a pipe");
    let mut answers = BufReader::new(simulator.stdout.take().expect("it is a pipe")).lines();
    let mut await_answer = || -> Result<()> {
        let answer = answers.next().transpose()?;
        if answer.as_deref() == Some("ready") { Ok(()) } else { Err(format!("the simulator said {answer:?}").into()) }
    };
    let mut counter = Counter::new(simulator.id(), counts.path());
    await_answer()?;
    counter.switch_on()?;
    writeln!(orders, "{EMPTY_TURNS}")?;
    await_answer()?;
    let total = counter.take()?.total;
    simulator.kill()?;
    simulator.wait()?;
    Ok(total as f64 / EMPTY_TURNS as f64)
}
