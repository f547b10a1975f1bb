//! Runs one seed of the simulation, or many.

use clap::Parser;
use pollux_sim::{SimOutcome, Trace};
use std::panic::AssertUnwindSafe;

/// Runs the data plane in the simulator.
#[derive(Parser)]
struct Arguments {
    /// The first seed. From 12000000000 on, clients use TCP over a simulated port
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// The number of seeds
    #[arg(long, default_value_t = 1)]
    count: u64,
    /// Steps of each seed
    #[arg(long, default_value_t = 20_000)]
    steps: u64,
    /// Print the log
    #[arg(long)]
    verbose: bool,
    /// Run without faults
    #[arg(long)]
    plain: bool,
    /// Run each seed twice and compare the traces
    #[arg(long)]
    twice: bool,
    /// Run transactions, with the real control plane. Their seeds have a fixed length
    #[arg(long, conflicts_with_all = ["plain", "steps"])]
    transactions: bool,
    /// With --transactions and --verbose: also print every request, response and message on the link
    #[arg(long)]
    messages: bool,
}

/// Runs a seed and prints its result. Panics if it fails.
fn run(arguments: &Arguments, seed: u64) -> Trace {
    if arguments.transactions {
        let outcome = pollux_sim::run_transaction_seed(seed).unwrap_or_else(|violation| panic!("{violation}"));
        println!("seed {seed}: {outcome:?}");
        return outcome.trace;
    }
    let SimOutcome { simulated, trace, fault_counts, stats, .. } = match arguments.plain {
        true => pollux_sim::run_plain(seed, arguments.steps),
        false => pollux_sim::run_seed(seed, arguments.steps),
    };
    println!("seed {seed}: {simulated:?} {trace:?} {fault_counts:?} {stats:?}");
    trace
}

fn main() -> std::process::ExitCode {
    let arguments = Arguments::parse();
    if arguments.verbose {
        let level = if arguments.messages { tracing::Level::TRACE } else { tracing::Level::DEBUG };
        tracing_subscriber::fmt().without_time().with_max_level(level).init();
    }
    let mut failed = Vec::new();
    for seed in arguments.seed..arguments.seed + arguments.count {
        match std::panic::catch_unwind(AssertUnwindSafe(|| run(&arguments, seed))) {
            Ok(trace) if arguments.twice => assert_eq!(run(&arguments, seed), trace, "seed {seed} repeats"),
            Ok(_) => {}
            Err(_) => {
                println!("seed {seed} failed");
                failed.push(seed);
            }
        }
    }
    println!("failed: {failed:?}");
    if failed.is_empty() { std::process::ExitCode::SUCCESS } else { std::process::ExitCode::FAILURE }
}
