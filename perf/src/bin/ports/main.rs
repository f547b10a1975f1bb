//! `ports` measures a node that runs its own TCP on a port: against the kernel's TCP, against `dpdk-testpmd`, and
//! against itself under stress. `perf/PORTS.md` describes the scenarios and how each side is wired.
#![forbid(unsafe_code)]

mod bench_node;
mod clients;
mod frame_loss;
mod scenarios;
mod syn_flood;
mod testpmd;

use bench_node::{BROKER_CORE, CLIENT_CORE, Setup};
use clap::Parser;
use clap::builder::PossibleValuesParser;
use harness::Result;
use perf::awake_cores::AwakeCores;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use scenarios::SCENARIOS;
use std::process::ExitCode;

/// Measures Pollux on a port in alternating windows, and says whether each requirement holds.
///
/// POLLUX_BIN names an executable that was built with DPDK. Needs root, two CPUs, iproute2, ethtool, nftables and
/// dpdk-testpmd.
#[derive(Parser)]
struct Arguments {
    /// The scenarios to run [default: all]
    #[arg(value_parser = PossibleValuesParser::new(SCENARIOS.iter().map(|scenario| scenario.name)))]
    scenarios: Vec<String>,
    /// Keep both cores awake, and run nodes and clients before the services of the machine
    #[arg(long)]
    steady: bool,
    #[command(flatten)]
    setup: Setup,
}

fn main() -> Result<ExitCode> {
    let Arguments { scenarios, steady, setup } = Arguments::parse();
    let most = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: most, maximum: most })?;
    harness::usage::pin_to(CLIENT_CORE)?;
    let _awake = if steady { AwakeCores::begin(&[BROKER_CORE, CLIENT_CORE])? } else { AwakeCores::default() };
    let mut missed = Vec::new();
    for scenario in SCENARIOS.iter().filter(|it| scenarios.is_empty() || scenarios.iter().any(|name| name == it.name)) {
        if !scenario.run(&setup)? {
            missed.push(scenario.name);
        }
    }
    if missed.is_empty() {
        println!("all requirements hold");
        return Ok(ExitCode::SUCCESS);
    }
    println!("MISSED: {}", missed.join(", "));
    Ok(ExitCode::FAILURE)
}
