//! The cases that count all threads of the data plane, so that work counts wherever it runs. The nodes have
//! `durability = "cache"`. Each case checks that each window has measured what the case names.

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

/// The settings of the cases with one partition.
const SMALL_CACHES: &[&str] = &[
    "tail_cache=4MiB",
    "read_cache=4MiB",
    // The kernel chooses a send buffer that takes a whole response. So the speed of the client does not decide how
    // often the node finds the buffer full.
    "socket.send.buffer.bytes=-1",
];
/// The size of each of these caches.
const SMALL_CACHE_BYTES: usize = 4 << 20;
/// Rounds before the first window in which callgrind counts already.
const WARM_UP_ROUNDS: usize = 2;

pub struct Case {
    pub name: &'static str,
    /// What one unit of the figures is.
    pub unit: &'static str,
    cores: usize,
    partitions: i32,
    /// Caches have fixed sizes, so that the case does not depend on the memory of the machine. Neighbours in
    /// [`CASES`] with the same cores and settings share a node, because a start under Valgrind takes seconds.
    settings: &'static [&'static str],
    /// Each figure is the lowest of so many windows.
    windows: usize,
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
    topic: String,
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

/// Runs these cases one after the other. Gives the windows of each to `evaluate`, with the number by which their counts
/// are divided. `settings` are those of the user.
pub fn run(
    cpus: Cpus,
    settings: &[String],
    cases: &[&Case],
    mut evaluate: impl FnMut(&Case, &[(Profile, f64)]) -> Result<()>,
) -> Result<()> {
    for cases in cases.chunk_by(|a, b| a.cores == b.cores && a.settings == b.settings) {
        let counts = scratch_folder("callgrind")?;
        let own = cases[0].settings_with(settings);
        let prefix = [cpus.prefix(), callgrind::prefix(counts.path())].concat();
        let mut pollux = Pollux::start_new(&BrokerOptions { own, prefix, ..BrokerOptions::default() })?;
        let pid = pollux.dataplane()?;
        let metrics = Metrics::address_of(pid)?;
        let mut counter = Counter::new(pid, counts.path());
        let mut measured = Vec::new();
        for case in cases {
            let process = DataCore::new(pid, cpus);
            let node = Node { address: pollux.address(), metrics, topic: case.topic(), cores: case.cores, process };
            let windows = case.measure(&node, &mut counter);
            measured.push(windows.map_err(|fault| format!("{}: {fault}\n{}", case.name, pollux.log_tail()))?);
        }
        pollux.stop()?;
        cases.iter().zip(measured).try_for_each(|(case, windows)| evaluate(case, &windows))?;
    }
    Ok(())
}

impl Case {
    /// The settings of the node. One of the user replaces the one of the case, because a node refuses to get both.
    fn settings_with(&self, of_user: &[String]) -> Vec<String> {
        let key = |setting: &str| setting.split('=').next().unwrap_or_default().to_owned();
        let mut settings = vec![format!("cores={}", self.cores), "durability=cache".to_owned()];
        settings.extend(self.settings.iter().map(|setting| (*setting).to_owned()));
        settings.retain(|setting| of_user.iter().all(|other| key(other) != key(setting)));
        settings.extend_from_slice(of_user);
        settings
    }

    /// Each case has a topic of its own. The names are equally long, so they cost the same.
    fn topic(&self) -> String {
        let number = CASES.iter().position(|case| case.name == self.name).expect("the case is in the list");
        format!("instructions-{number}")
    }

    fn measure(&self, node: &Node, counter: &mut Counter) -> Result<Vec<(Profile, f64)>> {
        counter.switch_off()?;
        prepare_topic(node.address, &node.topic, self.partitions, &[])?;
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
        (0..self.windows).map(window).collect()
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_setting_of_the_user_replaces_the_one_of_the_case() {
        let settings = CASES[1].settings_with(&["durability=flush".to_owned(), "io=threads".to_owned()]);
        assert_eq!(settings[0], "cores=4");
        assert_eq!(settings[1..], [CASES[1].settings, &["durability=flush", "io=threads"]].concat());
    }
}
