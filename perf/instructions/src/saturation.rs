//! The cases for a node on a port. Its loop polls and never sleeps, so a count of lone requests would mostly show empty
//! turns. Here the clients keep it busy instead: they run at full speed, and the node 50 times slower under Valgrind.
//! So every turn has work, as on a core at its limit.

use crate::callgrind::{self, Counter};
use crate::cpus::Cpus;
use crate::lockstep::{PATIENCE, PRODUCE_VERSION, ensure_appended, one_record};
use crate::profile::Profile;
use harness::subject::Pollux;
use harness::{BrokerOptions, BrokerProcess, Result, scratch_folder, wait};
use perf::client::{Connection, fetch_request};
use perf::topics::prepare_topic;
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use wire::ApiKey;
use wire::messages::ProduceRequest;

const TOPIC: &str = "instructions";
pub const PARTITIONS: i32 = 4;
const FETCH_VERSION: i16 = 12;
const SMALL_RECORD: usize = 1024;
const LARGE_RECORD: usize = 65_000;
/// Each fetch gets so many large batches, which is about 1 MB.
const BATCHES_PER_FETCH: usize = 16;
/// The node has the next request of a connection when it answers one.
const IN_FLIGHT: usize = 2;
const WINDOWS: usize = 3;

pub struct BusyLoad {
    pub name: &'static str,
    connections: usize,
    /// Bytes of the one record in each batch.
    size: usize,
    consumes: bool,
    /// Whether the figures are for one MB of records instead of one request.
    per_megabyte: bool,
    /// From this load on, the clients' kernel sends frames of the MTU, and the node has to verify their checksums.
    stops_offloads: bool,
    /// Requests that are answered before the first window, and in each window.
    warm_up: u64,
    window: u64,
}

/// The first warm-up fills the tail cache. The consumers read batches of the first load again and again, so these come
/// from memory.
pub const BUSY_LOADS: [BusyLoad; 4] = [
    BusyLoad {
        name: "MB, produced",
        connections: 4,
        size: LARGE_RECORD,
        consumes: false,
        per_megabyte: true,
        stops_offloads: false,
        warm_up: 600,
        window: 600,
    },
    BusyLoad {
        name: "MB, consumed",
        connections: 4,
        size: LARGE_RECORD,
        consumes: true,
        per_megabyte: true,
        stops_offloads: false,
        warm_up: 40,
        window: 300,
    },
    BusyLoad {
        name: "request, of 1 KiB",
        connections: 32,
        size: SMALL_RECORD,
        consumes: false,
        per_megabyte: false,
        stops_offloads: false,
        warm_up: 1000,
        window: 5000,
    },
    BusyLoad {
        name: "MB, no offloads",
        connections: 4,
        size: LARGE_RECORD,
        consumes: false,
        per_megabyte: true,
        stops_offloads: true,
        warm_up: 200,
        window: 600,
    },
];

/// A request waits for the followers, so more connections keep a node busy.
pub const REPLICATED_BUSY_LOADS: [BusyLoad; 2] = [
    BusyLoad { name: "MB", connections: 16, ..BUSY_LOADS[0] },
    BusyLoad { name: "request", connections: 64, ..BUSY_LOADS[2] },
];

impl BusyLoad {
    /// Bytes of records in one unit of the figures.
    pub fn unit_bytes(&self) -> f64 {
        if self.per_megabyte { 1e6 } else { self.size as f64 }
    }

    fn units(&self, requests: u64) -> f64 {
        let batches = if self.consumes { BATCHES_PER_FETCH } else { 1 };
        requests as f64 * (batches * self.size) as f64 / self.unit_bytes()
    }

    /// Keeps requests in flight on one connection, and counts the answers.
    fn drive(
        &self,
        node: SocketAddr,
        topic: &str,
        partition: i32,
        answered: &AtomicU64,
        stop: &AtomicBool,
    ) -> Result<()> {
        let mut connection = Connection::open(node, PATIENCE)?;
        let produce = one_record(topic, partition, self.size);
        let fetched = BATCHES_PER_FETCH * self.size;
        let fetch = fetch_request(topic, partition, 0, (fetched + self.size / 2) as i32, PATIENCE);
        let mut sent = VecDeque::new();
        while !stop.load(Ordering::Relaxed) {
            while sent.len() < IN_FLIGHT {
                sent.push_back(match self.consumes {
                    true => connection.send(FETCH_VERSION, &fetch)?,
                    false => connection.send(PRODUCE_VERSION, &produce)?,
                });
            }
            let oldest = sent.pop_front().expect("requests are in flight");
            if !self.consumes {
                ensure_appended(&connection.receive::<ProduceRequest>(PRODUCE_VERSION, oldest)?)?;
            } else if connection.receive_body(ApiKey::Fetch, FETCH_VERSION, oldest)?.len() < fetched {
                return Err(format!("Fetch answered fewer than {BATCHES_PER_FETCH} batches").into());
            }
            answered.fetch_add(1, Ordering::Relaxed);
        }
        Ok(())
    }

    /// `node` leads the topic.
    pub fn windows(&self, node: SocketAddr, topic: &str, counter: &mut Counter) -> Result<Vec<(Profile, f64)>> {
        let (answered, stop) = (&AtomicU64::new(0), &AtomicBool::new(false));
        let count = || answered.load(Ordering::Relaxed);
        let wait_for = |goal| wait::until("the answers of a window", PATIENCE, || Ok((count() >= goal).then_some(())));
        let mut measure = || {
            wait_for(self.warm_up)?;
            let (_, mut before) = counter.take_while_busy(count)?;
            let window = |_| {
                wait_for(before + self.window)?;
                let (profile, after) = counter.take_while_busy(count)?;
                Ok((profile, self.units(after - std::mem::replace(&mut before, after))))
            };
            (0..WINDOWS).map(window).collect()
        };
        std::thread::scope(|scope| {
            let client =
                |number| scope.spawn(move || self.drive(node, topic, number as i32 % PARTITIONS, answered, stop));
            let clients: Vec<_> = (0..self.connections).map(client).collect();
            let windows = measure();
            stop.store(true, Ordering::Relaxed);
            clients.into_iter().try_for_each(|client| client.join().map_err(|_| "a client panicked")?)?;
            windows
        })
    }
}

/// Starts a node with one data core and runs all loads on it. Returns the windows of each load, with the number by
/// which their counts are divided.
pub fn run(cpus: Cpus, settings: &[String]) -> Result<Vec<Vec<(Profile, f64)>>> {
    let counts = scratch_folder("callgrind")?;
    let own = [&["cores=1".to_owned(), "durability=cache".to_owned()], settings].concat();
    let prefix = [cpus.prefix(), callgrind::prefix(counts.path())].concat();
    let mut node = Pollux::start_new(&BrokerOptions { own, prefix, ..BrokerOptions::default() })?;
    let mut counter = Counter::new(node.dataplane()?, counts.path());
    prepare_topic(node.address(), TOPIC, PARTITIONS, &[])?;
    counter.switch_on()?;
    let run_load = |load: &BusyLoad| {
        if load.stops_offloads {
            node.wiring().expect("`--over` gives each node a link").clients().set_offloads(false)?;
        }
        load.windows(node.address(), TOPIC, &mut counter)
    };
    let windows = BUSY_LOADS.iter().map(run_load).collect::<Result<_>>();
    let windows = windows.map_err(|fault| format!("{fault}\n{}", node.log_tail()))?;
    node.stop()?;
    Ok(windows)
}
