//! `transactions` measures transactions: their rate and the time of a commit against Apache Kafka, and the start of a
//! node whose `__transaction_state` was cleaned. `perf/TRANSACTIONS.md` describes the scenarios.
#![forbid(unsafe_code)]

mod commit;
mod load_client;
mod setup;
mod start;
mod state_topic;

use clap::{Parser, ValueEnum};
use harness::Result;
use std::process::ExitCode;

#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Scenario {
    /// Commit transactions in quick succession, in Apache Kafka and in Pollux
    Commit,
    /// Start a node after many transactions
    Start,
}

/// Measures transactions, and says whether each requirement holds.
///
/// POLLUX_BIN names the executable. The nodes store their data in TMPDIR.
#[derive(Parser)]
struct Arguments {
    /// The scenarios to run [default: all]
    scenarios: Vec<Scenario>,
    #[command(flatten)]
    setup: setup::Setup,
    #[command(flatten)]
    commit: commit::CommitOptions,
    #[command(flatten)]
    start: start::StartOptions,
}

fn main() -> Result<ExitCode> {
    let Arguments { scenarios, setup, commit, start } = Arguments::parse();
    let is_chosen = |scenario| scenarios.is_empty() || scenarios.contains(&scenario);
    let mut holds = true;
    if is_chosen(Scenario::Commit) {
        holds &= commit.run(&setup)?;
    }
    if is_chosen(Scenario::Start) {
        holds &= start.run(&setup)?;
    }
    println!("{}", if holds { "all requirements hold" } else { "MISSED: see above" });
    Ok(if holds { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
