//! Measures the first start of a node, and of `--ephemeral`.

use super::client::{KnownRecord, PRODUCE_VERSION, ReadinessCheck, small_batch};
use crate::{Result, crash, subject};
use harness::{BrokerProcess, NodeProcess, produce, scratch_folder};
use perf::client::Connection;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

const TOPIC: &str = "first";
const THREE_NODES_SECONDS_MAX: f64 = 3.0;
const PATIENCE: Duration = Duration::from_secs(60);

/// Returns the time from the launch of a new node to its first acknowledged record.
pub fn first_start(broker: &mut dyn BrokerProcess) -> Result<Duration> {
    let beginning = Instant::now();
    broker.launch()?;
    let produced = first_produce(broker.address(), beginning)?;
    broker.stop()?;
    Ok(produced)
}

/// Waits for the node, creates a topic and writes to it.
fn first_produce(address: SocketAddr, beginning: Instant) -> Result<Duration> {
    while Connection::open(address, PATIENCE).is_err() {
        if beginning.elapsed() > PATIENCE {
            return Err("nobody listens".into());
        }
        std::thread::sleep(Duration::from_millis(1));
    }
    crash::create(address, TOPIC, 1)?;
    let known = [KnownRecord { partition: 0, offset: 0 }];
    let served = ReadinessCheck { address, topic: TOPIC, known: &known, beginning, round: 0 }.serve()?;
    Ok(served.first_produced)
}

/// Times from the launch of `pollux start --ephemeral`.
#[derive(Clone, Copy, Debug)]
pub struct Ephemeral {
    /// Until the line with the address.
    pub ready: Duration,
    /// Until a topic was created and a record acknowledged.
    pub produced: Duration,
}

pub fn ephemeral(own: &[String]) -> Result<Ephemeral> {
    let scratch = scratch_folder("ephemeral")?;
    let program = subject::program()?;
    let beginning = Instant::now();
    let (mut process, address) = NodeProcess::start_ephemeral(&program, 1, own, &scratch.path().join("log"))?;
    let ready = beginning.elapsed();
    // After the ready line, the node must answer at once.
    crash::create(address, TOPIC, 1)?;
    let mut connection = Connection::open(address, PATIENCE)?;
    let request = produce::request(TOPIC, [(0, small_batch(0, 0))], PATIENCE);
    let answer = connection.call(PRODUCE_VERSION, &request)?;
    let produced = beginning.elapsed();
    produce::check_produced(&answer)?;
    process.stop()?;
    Ok(Ephemeral { ready, produced })
}

/// Returns the time from the launch of `pollux start --ephemeral --nodes 3` to the line with its addresses.
pub fn three_nodes(own: &[String]) -> Result<Duration> {
    let scratch = scratch_folder("ephemeral")?;
    let program = subject::program()?;
    let beginning = Instant::now();
    let (mut process, _) = NodeProcess::start_ephemeral(&program, 3, own, &scratch.path().join("log"))?;
    let ready = beginning.elapsed();
    process.stop()?;
    let holds =
        perf::compare::judge("the start of three nodes in seconds", ready.as_secs_f64(), THREE_NODES_SECONDS_MAX);
    if holds { Ok(ready) } else { Err("a requirement was missed".into()) }
}
