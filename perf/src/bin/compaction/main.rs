//! `compaction` measures log compaction: the cleaner against that of Apache Kafka, and the start of a node whose
//! `__consumer_offsets` was cleaned. `perf/COMPACTION.md` describes the scenarios.
#![forbid(unsafe_code)]

mod clean;
mod cleaning_broker;
mod keyed_log;
mod setup;
mod start;

use clap::{Parser, ValueEnum};
use harness::Result;
use perf::awake_cores::AwakeCores;
use std::process::ExitCode;

#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Scenario {
    /// Clean one large partition, in Apache Kafka and in Pollux
    Clean,
    /// The same while a producer sends to another topic
    CleanProducing,
    /// Start a node after many offset commits
    Start,
}

/// Measures log compaction, and says whether each requirement holds.
///
/// POLLUX_BIN names the executable. The nodes store their data in TMPDIR.
#[derive(Parser)]
struct Arguments {
    /// The scenarios to run [default: all]
    scenarios: Vec<Scenario>,
    /// Keep the cores awake, and run nodes and clients before the services of the machine (needs root). Only for
    /// `durability = "cache"`
    #[arg(long)]
    steady: bool,
    /// The CPU of the clients
    #[arg(long, default_value_t = 0)]
    client_core: usize,
    #[command(flatten)]
    setup: setup::Setup,
    #[command(flatten)]
    clean: clean::CleanOptions,
    #[command(flatten)]
    start: start::StartOptions,
}

fn main() -> Result<ExitCode> {
    let Arguments { scenarios, steady, client_core, setup, clean, start } = Arguments::parse();
    let mut cores = [setup.broker_cores(), &[client_core]].concat();
    cores.sort_unstable();
    cores.dedup();
    let _awake = if steady { AwakeCores::begin(&cores)? } else { AwakeCores::default() };
    harness::usage::pin_to(client_core)?;
    let is_chosen = |scenario| scenarios.is_empty() || scenarios.contains(&scenario);
    let mut holds = true;
    for (scenario, with_producer) in [(Scenario::Clean, false), (Scenario::CleanProducing, true)] {
        if is_chosen(scenario) {
            holds &= clean.run(&setup, with_producer)?;
        }
    }
    if is_chosen(Scenario::Start) {
        holds &= start.run(&setup)?;
    }
    println!("{}", if holds { "all requirements hold" } else { "MISSED: see above" });
    Ok(if holds { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
