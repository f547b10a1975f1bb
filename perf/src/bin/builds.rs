//! `builds` tells whether a change has made the p99 latency of produce requests worse.
//!
//! Each round measures the old executable twice and the new one once, each on a new node, and in another order. The two
//! windows of the old executable show how much the machine alone changes a figure.
#![forbid(unsafe_code)]

use clap::Parser;
use perf::awake_cores::AwakeCores;
use perf::compare::{self, Comparison, MeasuredWindow};
use perf::nodes::subject::Pollux;
use perf::nodes::{BrokerOptions, BrokerProcess, Result};
use perf::{process, producer_test, topics};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

const BROKER_CORE: usize = 0;
const CLIENT_CORE: usize = 1;
const TOPIC: &str = "builds";
const PARTITIONS: i32 = 4;
/// The figure that decides.
const P99: &str = "p99 ms";

/// Compares two executables of Pollux under the same load: records of 1 KiB, each in a request of its own.
///
/// Each round gives two ratios of the p99: new to old, and old to old. The program fails if the median of the first
/// exceeds the maximum of the second. The nodes store their data in TMPDIR.
#[derive(Parser)]
struct Arguments {
    old: PathBuf,
    new: PathBuf,
    #[arg(long, default_value_t = 9, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: u16,
    /// Seconds of each window. A warm-up of one second comes before it
    #[arg(long, default_value_t = 3)]
    duration: u64,
    /// Requests per second
    #[arg(long, default_value_t = 5000)]
    rate: u64,
    /// A setting of both executables as KEY=VALUE
    #[arg(long = "set")]
    settings: Vec<String>,
}

fn window(arguments: &Arguments, program: &Path) -> Result<MeasuredWindow> {
    let mut node = Pollux::start_new(&BrokerOptions {
        program: Some(program.to_owned()),
        prefix: process::taskset(BROKER_CORE),
        own: arguments.settings.clone(),
        ..BrokerOptions::default()
    })?;
    topics::prepare_topic(node.address(), TOPIC, PARTITIONS, &[])?;
    let Arguments { rate, duration, .. } = arguments;
    let words = format!(
        "--topic {TOPIC} --spin --connections 16 --throughput {rate} --warmup-records {rate} --num-records {}",
        rate * (1 + duration)
    );
    let window = compare::window(&node, &node.pids()?, BROKER_CORE, &AwakeCores::default(), |address| {
        producer_test::produce_one_by_one(address, &words.split(' ').collect::<Vec<_>>())
    })?;
    node.stop()?;
    Ok(window)
}

/// Prints the table of these pairs, and returns its row of the p99.
fn report(title: &str, reference: &[MeasuredWindow], subject: &[MeasuredWindow]) -> Comparison {
    let rows = compare::table(&reference.iter().cloned().zip(subject.iter().cloned()).collect::<Vec<_>>());
    println!("{title}");
    rows.iter().for_each(|row| println!("  {row}"));
    *rows.iter().find(|row| row.name == P99).expect("a window has a p99")
}

fn main() -> Result<ExitCode> {
    let arguments = Arguments::parse();
    process::pin_to(CLIENT_CORE)?;
    let programs = [&arguments.old, &arguments.old, &arguments.new];
    let mut windows = programs.map(|_| Vec::new());
    for round in 0..usize::from(arguments.rounds) {
        for index in (round..round + programs.len()).map(|turn| turn % programs.len()) {
            windows[index].push(window(&arguments, programs[index])?);
        }
    }
    let [old, old_again, new] = &windows;
    let noise = report("the old executable against itself", old, old_again).ratio;
    let change = report("the new executable against the old one", old, new).ratio;
    let holds = change.median <= noise.max;
    let verdict = if holds { "held" } else { "MISSED" };
    println!("{verdict}: the new p99 is {:.2} times the old p99; the noise allows {:.2}", change.median, noise.max);
    Ok(if holds { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
