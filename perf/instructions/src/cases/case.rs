//! What a case consists of, and what it gets to see of its node.

use crate::data_core::DataCore;
use crate::lockstep::PATIENCE;
use crate::metrics::Metrics;
use crate::security::Endpoint;
use harness::Result;
use perf::client::Connection;
use std::net::SocketAddr;

/// The settings of the cases with one partition.
pub const SMALL_CACHES: &[&str] = &[
    "tail_cache=4MiB",
    "read_cache=4MiB",
    // The kernel chooses a send buffer that takes a whole response. So the speed of the client does not decide how
    // often the node finds the buffer full.
    "socket.send.buffer.bytes=-1",
];
/// The size of each of these caches.
pub const SMALL_CACHE_BYTES: usize = 4 << 20;
/// Rounds before the first window in which callgrind counts already.
pub const WARM_UP_ROUNDS: usize = 2;

pub struct Case {
    pub name: &'static str,
    /// What one unit of the figures is.
    pub unit: &'static str,
    pub cores: usize,
    pub partitions: i32,
    /// Caches have fixed sizes, so that the case does not depend on the memory of the machine. Neighbours in
    /// `CASES` with the same cores and settings share a node, because a start under Valgrind takes seconds.
    pub settings: &'static [&'static str],
    /// Each figure is the lowest of so many windows.
    pub windows: usize,
    /// Rounds of one window.
    pub rounds: usize,
    /// Brings the node into a steady state.
    pub prepare: fn(&Node) -> Result<Box<dyn Workload>>,
}

pub trait Workload {
    /// Sends requests to a node that sleeps, and checks the answers. Returns the units that the node has served.
    fn round(&mut self, node: &Node) -> Result<f64>;

    /// Fails if the node did something else in this window than the case names.
    fn verify(&self, window: &Window) -> Result<()>;
}

/// What is known about a window beside its counts.
pub struct Window {
    pub rounds: usize,
    pub units: f64,
    /// By how much the node's metrics have grown.
    pub growth: Metrics,
    /// The threads whose instructions were counted, without those that only slept.
    pub threads: usize,
}

/// The node of a case, as its clients see it.
pub struct Node {
    pub address: SocketAddr,
    /// Only the node of a case with `TLS` in its name has this listener.
    pub tls: Option<Endpoint>,
    pub metrics: SocketAddr,
    pub topic: String,
    pub cores: usize,
    pub process: DataCore,
}

impl Node {
    pub fn connect(&self) -> Result<Connection> {
        Ok(Connection::open(self.address, PATIENCE)?)
    }

    pub fn wait_until_asleep(&self) -> Result<()> {
        self.process.wait_until_all_sleep()
    }
}

#[cfg(test)]
impl Window {
    pub fn of_test(rounds: usize, units: f64, threads: usize, page: &str) -> Window {
        Window { rounds, units, growth: Metrics::parse(page), threads }
    }
}
