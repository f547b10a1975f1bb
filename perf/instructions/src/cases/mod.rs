//! The cases that count all threads of the data plane, so that work counts wherever it runs. Each case has a node of
//! its own with `durability = "cache"`, and checks that each window has measured what the case names.

mod compressed;
mod fetch;
mod many_batches;

use crate::callgrind::{self, Counter};
use crate::cpus::Cpus;
use crate::data_core::DataCore;
use crate::lockstep::PATIENCE;
use crate::metrics::Metrics;
use crate::profile::Profile;
use batch::Codec;
use perf::client::Connection;
use perf::nodes::subject::Pollux;
use perf::nodes::{BrokerOptions, BrokerProcess, Result, scratch_folder};
use perf::topics::prepare_topic;
use std::net::SocketAddr;

const TOPIC: &str = "instructions";
/// As for the other cases, each figure is the lowest of several windows.
const WINDOWS: usize = 5;
/// Rounds before the first window in which callgrind counts already.
const WARM_UP_ROUNDS: usize = 2;

pub struct Case {
    pub name: &'static str,
    /// What one unit of the figures is.
    pub unit: &'static str,
    cores: usize,
    partitions: i32,
    /// Caches have fixed sizes, so that the case does not depend on the memory of the machine.
    settings: &'static [&'static str],
    /// Rounds of one window.
    rounds: usize,
    /// Brings the node into a steady state.
    prepare: fn(&Node) -> Result<Box<dyn Workload>>,
}

pub const CASES: [Case; 6] = [
    many_batches::case("50 batches, one core", 1),
    many_batches::case("50 batches, four cores", 4),
    compressed::case("MB of lz4, produced", |node| compressed::prepare(node, Codec::Lz4)),
    compressed::case("MB of zstd, produced", |node| compressed::prepare(node, Codec::Zstd)),
    fetch::AT_THE_END,
    fetch::FROM_THE_DEVICE,
];

trait Workload {
    /// Sends requests to a node that sleeps, and checks the answers. Returns the units that the node has served.
    fn round(&mut self, node: &Node) -> Result<f64>;

    /// Fails if the node did something else in this window than the case names.
    fn verify(&self, window: &Window) -> Result<()>;
}

/// What is known about a window beside its counts.
struct Window {
    rounds: usize,
    units: f64,
    /// By how much the node's metrics have grown.
    growth: Metrics,
    /// The threads whose instructions were counted, without those that only slept.
    threads: usize,
}

/// The node of a case, as its clients see it.
struct Node {
    address: SocketAddr,
    metrics: SocketAddr,
    cores: usize,
    process: DataCore,
}

impl Node {
    fn connect(&self) -> Result<Connection> {
        Ok(Connection::open(self.address, PATIENCE)?)
    }

    fn wait_until_asleep(&self) -> Result<()> {
        self.process.wait_until_all_sleep()
    }
}

impl Case {
    /// Starts a node and runs the case on it. Returns the windows, with the number by which their counts are divided.
    pub fn run(&self, cpus: Cpus, settings: &[String]) -> Result<Vec<(Profile, f64)>> {
        let counts = scratch_folder("callgrind")?;
        let mut own = vec![format!("cores={}", self.cores), "durability=cache".to_owned()];
        own.extend(self.settings.iter().map(|setting| (*setting).to_owned()));
        own.extend_from_slice(settings);
        let prefix = [cpus.prefix(), callgrind::prefix(counts.path())].concat();
        let mut pollux = Pollux::start_new(&BrokerOptions { own, prefix, ..BrokerOptions::default() })?;
        let pid = pollux.dataplane()?;
        let metrics = Metrics::address_of(pid)?;
        let node = Node { address: pollux.address(), metrics, cores: self.cores, process: DataCore::new(pid, cpus) };
        let windows = self.windows(&node, &mut Counter::new(pid, counts.path()));
        let windows = windows.map_err(|fault| format!("{}: {fault}\n{}", self.name, pollux.log_tail()))?;
        pollux.stop()?;
        Ok(windows)
    }

    fn windows(&self, node: &Node, counter: &mut Counter) -> Result<Vec<(Profile, f64)>> {
        prepare_topic(node.address, TOPIC, self.partitions, &[])?;
        let mut workload = (self.prepare)(node)?;
        counter.switch_on()?;
        run_rounds(node, &mut *workload, WARM_UP_ROUNDS)?;
        let window = |_| {
            // The control plane serves the metrics from shared memory, so they cost the data plane nothing.
            let before = Metrics::read(node.metrics)?;
            counter.reset()?;
            let units = run_rounds(node, &mut *workload, self.rounds)?;
            let threads = counter.take_all_threads()?;
            let growth = Metrics::read(node.metrics)?.since(&before);
            workload.verify(&Window { rounds: self.rounds, units, growth, threads: threads.len() })?;
            Ok((Profile::sum(threads), units))
        };
        (0..WINDOWS).map(window).collect()
    }
}

/// Each round begins when the node sleeps, and the node sleeps again at the end. Returns the units of all rounds.
fn run_rounds(node: &Node, workload: &mut dyn Workload, rounds: usize) -> Result<f64> {
    let mut units = 0.0;
    for _ in 0..rounds {
        node.wait_until_asleep()?;
        units += workload.round(node)?;
    }
    node.wait_until_asleep()?;
    Ok(units)
}

#[cfg(test)]
impl Window {
    fn of_test(rounds: usize, units: f64, threads: usize, page: &str) -> Window {
        Window { rounds, units, growth: Metrics::parse(page), threads }
    }
}
