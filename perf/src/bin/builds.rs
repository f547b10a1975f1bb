//! `builds` tells whether a change has made the latency of produce requests worse.
//!
//! Two nodes run the old executable, and one runs the new one. Each round measures all three, in another order. The two
//! old nodes show how much the machine alone changes a figure.
#![forbid(unsafe_code)]

use clap::Parser;
use perf::awake_cores::AwakeCores;
use perf::compare::{self, Comparison, MeasuredWindow};
use perf::nodes::subject::Pollux;
use perf::nodes::{BrokerOptions, BrokerProcess, Result};
use perf::producer_test::{self, ProduceSummary};
use perf::{process, topics};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

const BROKER_CORE: usize = 0;
const CLIENT_CORE: usize = 1;
const TOPIC: &str = "builds";
const PARTITIONS: i32 = 4;
/// A new node first fills its ring with zeroes, and its caches with new pages. That would hide any change.
const WARM_UP_SECONDS: u64 = 10;
/// The figures that decide. On a noisy machine, a change shows in the p50 long before it does in the p99.
const JUDGED: [&str; 2] = ["p50 ms", "p99 ms"];

/// Compares two executables of Pollux under the same load: records of 1 KiB, each in a request of its own.
///
/// Each round gives two ratios of the p99: new to old, and old to old. The program fails if the median of the first
/// exceeds the maximum of the second. The same holds for the p50. The nodes store their data in TMPDIR.
#[derive(Parser)]
struct Arguments {
    old: PathBuf,
    new: PathBuf,
    #[arg(long, default_value_t = 9, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: u16,
    /// Seconds of each window
    #[arg(long, default_value_t = 3)]
    duration: u64,
    /// Requests per second
    #[arg(long, default_value_t = 5000)]
    rate: u64,
    /// Keep both cores awake, and run nodes and client before the services of the machine (needs root). Only for
    /// `durability = "cache"`
    #[arg(long)]
    steady: bool,
    /// A setting as KEY=VALUE, for the old and the new executable
    #[arg(long = "set")]
    settings: Vec<String>,
}

/// Starts a node with its topic, and warms it up.
fn start(arguments: &Arguments, program: &Path) -> Result<Pollux> {
    let node = Pollux::start_new(&BrokerOptions {
        program: Some(program.to_owned()),
        prefix: process::taskset(BROKER_CORE),
        own: arguments.settings.clone(),
        // The node is stopped while the others are measured.
        settings: [("broker.session.timeout.ms".to_owned(), "3600000".to_owned())].into(),
        ..BrokerOptions::default()
    })?;
    topics::prepare_topic(node.address(), TOPIC, PARTITIONS, &[])?;
    produce(node.address(), arguments.rate, WARM_UP_SECONDS)?;
    Ok(node)
}

/// Sends for a second, and then measures for so many seconds.
fn produce(address: SocketAddr, rate: u64, seconds: u64) -> Result<ProduceSummary> {
    let counts = format!("--warmup-records {rate} --num-records {}", rate * (1 + seconds));
    let words = format!("--topic {TOPIC} --spin --connections 16 --throughput {rate} {counts}");
    producer_test::produce_one_by_one(address, &words.split(' ').collect::<Vec<_>>())
}

/// Prints the table of these pairs, and returns its rows that decide.
fn report(title: &str, reference: &[MeasuredWindow], subject: &[MeasuredWindow]) -> Vec<Comparison> {
    let rows = compare::table(&reference.iter().cloned().zip(subject.iter().cloned()).collect::<Vec<_>>());
    println!("{title}");
    rows.iter().for_each(|row| println!("  {row}"));
    rows.into_iter().filter(|row| JUDGED.contains(&row.name)).collect()
}

fn main() -> Result<ExitCode> {
    let arguments = Arguments::parse();
    process::pin_to(CLIENT_CORE)?;
    let steady = if arguments.steady { AwakeCores::begin(&[BROKER_CORE, CLIENT_CORE])? } else { AwakeCores::default() };
    let start = |program| start(&arguments, program);
    let mut nodes = [start(&arguments.old)?, start(&arguments.old)?, start(&arguments.new)?];
    let pids = nodes.iter().map(Pollux::pids).collect::<Result<Vec<_>>>()?.concat();
    let mut windows = [const { Vec::new() }; 3];
    for round in 0..usize::from(arguments.rounds) {
        for index in (round..round + nodes.len()).map(|turn| turn % nodes.len()) {
            let client = |address| produce(address, arguments.rate, arguments.duration);
            windows[index].push(compare::window(&nodes[index], &pids, BROKER_CORE, &steady, client)?);
        }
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
    Ok(if holds { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
