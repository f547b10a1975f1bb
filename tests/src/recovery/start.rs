//! Measures the first start of a node, and of `--ephemeral`.

use super::client::{KnownRecord, PRODUCE_VERSION, ReadinessCheck, bulk_produce_request, partition_data, small_batch};
use crate::node::process::Process;
use crate::node::{BrokerProcess, scratch_folder};
use crate::process::prefixed;
use crate::{Result, crash, subject};
use perf::client::Connection;
use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

const TOPIC: &str = "first";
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
    let mut command = prefixed(&[], subject::program()?.as_os_str());
    command.args(["start", "--ephemeral"]);
    for setting in own {
        command.args(["--set", setting]);
    }
    let beginning = Instant::now();
    let mut process = Process::start(command, "pollux start --ephemeral", &scratch.path().join("log"), true)?;
    let out = process.child().stdout.take().ok_or("its output was asked for")?;
    let mut line = String::new();
    BufReader::new(out).read_line(&mut line)?;
    let ready = beginning.elapsed();
    let told: serde_json::Value = serde_json::from_str(&line).map_err(|error| format!("{line:?}: {error}"))?;
    let address: SocketAddr = told["bootstrap"].as_str().ok_or("a line without an address")?.parse()?;
    // After the ready line, the node must answer at once.
    crash::create(address, TOPIC, 1)?;
    let mut connection = Connection::open(address, PATIENCE)?;
    let request = bulk_produce_request(TOPIC, vec![partition_data(0, small_batch(0, 0))]);
    let answer = connection.call(PRODUCE_VERSION, &request)?;
    let produced = beginning.elapsed();
    let codes = answer.responses.iter().flat_map(|topic| &topic.partition_responses);
    if let Some(refused) = codes.into_iter().find(|partition| partition.error_code != 0) {
        return Err(format!("the first produce is answered with {}", refused.error_code).into());
    }
    process.stop()?;
    Ok(Ephemeral { ready, produced })
}
