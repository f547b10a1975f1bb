//! `builds` tells whether a change has made the latency of produce requests worse, or the start of a node.
//!
//! Two nodes run the old executable, and one runs the new one. Each round measures all three, in another order. The two
//! old nodes show how much the machine alone changes a figure.
#![forbid(unsafe_code)]

mod new_nodes;
mod setup;

use clap::Parser;
use harness::subject::Pollux;
use harness::{BrokerOptions, BrokerProcess, Result, topics, usage};
use perf::awake_cores::AwakeCores;
use perf::compare::{self, Comparison, MeasuredWindow};
use setup::{Arguments, BROKER_CORE, CLIENT_CORE, PARTITIONS, SIDES, TOPIC, produce, turns};
use std::path::Path;
use std::process::ExitCode;

/// A new node first fills its ring with zeroes, and its caches with new pages. That would hide any change.
const WARM_UP_SECONDS: u64 = 10;
/// The figures that decide. On a noisy machine, a change shows in the p50 long before it does in the p99.
const JUDGED: [&str; 2] = ["p50 ms", "p99 ms"];

/// Starts a node with its topic, and warms it up.
fn start(arguments: &Arguments, program: &Path) -> Result<Pollux> {
    let node = Pollux::start_new(&BrokerOptions {
        program: Some(program.to_owned()),
        prefix: usage::taskset(BROKER_CORE),
        own: arguments.settings.clone(),
        // The node is stopped while the others are measured.
        settings: [("broker.session.timeout.ms".to_owned(), "3600000".to_owned())].into(),
        ..BrokerOptions::default()
    })?;
    topics::prepare_topic(node.address(), TOPIC, PARTITIONS, &[])?;
    produce(node.address(), arguments.rate, 1, WARM_UP_SECONDS)?;
    Ok(node)
}

/// Prints the table of these pairs, and returns its rows that decide.
fn report(title: &str, reference: &[MeasuredWindow], subject: &[MeasuredWindow]) -> Vec<Comparison> {
    let rows = compare::table(&reference.iter().cloned().zip(subject.iter().cloned()).collect::<Vec<_>>());
    println!("{title}");
    rows.iter().for_each(|row| println!("  {row}"));
    rows.into_iter().filter(|row| JUDGED.contains(&row.name)).collect()
}

/// Returns whether the latency of a warm node is no worse.
fn compare_warm_nodes(arguments: &Arguments) -> Result<bool> {
    usage::pin_to(CLIENT_CORE)?;
    let steady = if arguments.steady { AwakeCores::begin(&[BROKER_CORE, CLIENT_CORE])? } else { AwakeCores::default() };
    let start = |program| start(arguments, program);
    let mut nodes = [start(&arguments.old)?, start(&arguments.old)?, start(&arguments.new)?];
    let pids = nodes.iter().map(Pollux::pids).collect::<Result<Vec<_>>>()?.concat();
    let mut windows = [const { Vec::new() }; SIDES];
    for side in turns(arguments.rounds) {
        let client = |address| produce(address, arguments.rate, 1, arguments.duration);
        windows[side].push(compare::window(&nodes[side], &pids, BROKER_CORE, &steady, client)?);
    }
    nodes.iter_mut().try_for_each(Pollux::stop)?;
    let [old, old_again, new] = &windows;
    let noise = report("the old executable against itself", old, old_again);
    let change = report("the new executable against the old one", old, new);
    let mut holds = true;
    for (Comparison { name, ratio, .. }, allowed) in change.iter().zip(noise.iter().map(|row| row.ratio.max)) {
        let verdict = if ratio.median <= allowed { "held" } else { "MISSED" };
        println!("{verdict}: {name} is {:.2} times the old figure; the noise allows {allowed:.2}", ratio.median);
        holds &= ratio.median <= allowed;
    }
    Ok(holds)
}

fn main() -> Result<ExitCode> {
    let arguments = Arguments::parse();
    let holds = if arguments.new_nodes { new_nodes::compare(&arguments)? } else { compare_warm_nodes(&arguments)? };
    Ok(if holds { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
