//! Runs one seed of the simulation, or many.

use clap::Parser;
use pollux_sim::{ClusterCampaign, SimOutcome, Trace};
use std::panic::AssertUnwindSafe;
use std::process::ExitCode;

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
    /// Run a cluster of several nodes. Each seed has 60 simulated seconds of faults
    #[arg(long, conflicts_with_all = ["plain", "steps", "transactions"])]
    cluster: bool,
    /// Run consumer groups and streams groups on one or three nodes. Each seed has 30 simulated seconds of faults
    #[arg(long, conflicts_with_all = ["plain", "steps", "transactions", "cluster"])]
    groups: bool,
    /// Run share groups on one or three nodes. Each seed has 15 simulated seconds of faults
    #[arg(long, conflicts_with_all = ["plain", "steps", "transactions", "cluster", "groups"])]
    share: bool,
    /// Run a cluster with tiered storage. Each seed has 15 simulated seconds of faults
    #[arg(long, conflicts_with_all = ["plain", "steps", "transactions", "cluster", "groups", "share"])]
    tier: bool,
    /// Run a cluster whose voters change, and whose devices decay or are lost. Each seed has 20 simulated seconds of
    /// faults
    #[arg(long, conflicts_with_all = ["plain", "steps", "transactions", "cluster", "groups", "share", "tier"])]
    upkeep: bool,
    /// With --verbose and one of the flags from --transactions on: also print every request, response and link message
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

fn run_campaign(arguments: &Arguments, mut campaign: ClusterCampaign) -> ExitCode {
    for seed in arguments.seed..arguments.seed + arguments.count {
        match campaign.run(seed) {
            Ok(outcome) => {
                println!("seed {seed}: {:.1?} {:?}", outcome.simulated, outcome.trace);
                if arguments.twice {
                    assert_eq!(campaign.repeat(seed), Ok(outcome), "seed {seed} repeats");
                }
            }
            Err(violation) => println!("seed {seed} failed {violation}"),
        }
    }
    println!("{campaign}");
    if campaign.has_passed() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    if arguments.verbose {
        let level = if arguments.messages { tracing::Level::TRACE } else { tracing::Level::DEBUG };
        tracing_subscriber::fmt().without_time().log_internal_errors(false).with_max_level(level).init();
    }
    if arguments.cluster {
        return run_campaign(&arguments, ClusterCampaign::begin());
    }
    if arguments.groups {
        return run_campaign(&arguments, pollux_sim::group_campaign());
    }
    if arguments.share {
        return run_campaign(&arguments, pollux_sim::share_campaign());
    }
    if arguments.tier {
        return run_campaign(&arguments, pollux_sim::tier_campaign());
    }
    if arguments.upkeep {
        return run_campaign(&arguments, pollux_sim::upkeep_campaign());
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
    if failed.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
