//! Measures how long a node needs until it serves clients: after `kill -9` with much data, at the first start, and
//! with `--ephemeral`.

pub mod client;
pub mod costs;
pub mod fill;
pub mod start;

use crate::{Result, crash};
use client::{KnownRecord, ReadinessCheck, Served};
use costs::{CostLimits, Costs};
use harness::{BrokerProcess, ProcessesToKill};
use std::time::Instant;

const TOPIC: &str = "recovery";

#[derive(Clone, Copy, Debug)]
pub struct Plan {
    pub bytes: u64,
    /// Bytes that are written before each further kill, so that the journal has the same length each time.
    pub bytes_between: u64,
    pub batch_kib: usize,
    pub partitions: i32,
    pub rounds: u32,
    /// The supervisor restarts the processes. Otherwise the supervisor is killed too, and the test runs `pollux
    /// start` again.
    pub supervised: bool,
    pub limits: CostLimits,
}

/// Fills the node, kills it several times, and measures the time until a client is served on every partition.
pub fn run(broker: &mut dyn BrokerProcess, plan: &Plan) -> Result<Vec<Served>> {
    let first_costs = Costs::of(broker)?;
    crash::create(broker.address(), TOPIC, plan.partitions)?;
    let mut all = Vec::new();
    for round in 1..=plan.rounds {
        let bytes = if round == 1 { plan.bytes } else { plan.bytes_between };
        let mut known = fill::fill(broker.address(), TOPIC, plan.partitions, bytes, plan.batch_kib)?;
        known.sort_by_key(|known| known.partition);
        if known.len() != plan.partitions as usize {
            return Err(format!("{} of {} partitions were written", known.len(), plan.partitions).into());
        }
        let served = strike(broker, plan, &known, u64::from(round))?;
        println!(
            "{} round {round}: connected {:?}, first produce {:?}, all produced {:?}, all fetched {:?}",
            broker.name(),
            served.first_connected,
            served.first_produced,
            served.all_produced,
            served.all_fetched
        );
        Costs::of(broker)?.check(first_costs, plan.limits)?;
        all.push(served);
    }
    Ok(all)
}

fn strike(broker: &mut dyn BrokerProcess, plan: &Plan, known: &[KnownRecord], round: u64) -> Result<Served> {
    let beginning = if plan.supervised {
        let beginning = Instant::now();
        broker.kill(ProcessesToKill::ControlPlane)?;
        broker.kill(ProcessesToKill::Dataplane)?;
        beginning
    } else {
        broker.kill(ProcessesToKill::Everything)?;
        let beginning = Instant::now();
        broker.launch()?;
        beginning
    };
    let waiting = ReadinessCheck { address: broker.address(), topic: TOPIC, known, beginning, round };
    waiting.serve()
}
