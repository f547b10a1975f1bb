//! Runs one seed of the simulation, or many.

use clap::Parser;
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
}

fn main() -> std::process::ExitCode {
    let arguments = Arguments::parse();
    if arguments.verbose {
        tracing_subscriber::fmt().without_time().with_max_level(tracing::Level::DEBUG).init();
    }
    let run = |seed| match arguments.plain {
        true => pollux_sim::run_plain(seed, arguments.steps),
        false => pollux_sim::run_seed(seed, arguments.steps),
    };
    let mut failed = Vec::new();
    for seed in arguments.seed..arguments.seed + arguments.count {
        match std::panic::catch_unwind(AssertUnwindSafe(|| run(seed))) {
            Ok(outcome) => {
                println!(
                    "seed {seed}: {:?} {:?} {:?} {:?}",
                    outcome.simulated, outcome.trace, outcome.fault_counts, outcome.stats
                );
                if arguments.twice {
                    assert_eq!(run(seed).trace, outcome.trace, "seed {seed} repeats");
                }
            }
            Err(_) => {
                println!("seed {seed} failed");
                failed.push(seed);
            }
        }
    }
    println!("failed: {failed:?}");
    if failed.is_empty() { std::process::ExitCode::SUCCESS } else { std::process::ExitCode::FAILURE }
}
