//! `groups` measures groups of the consumer protocol (KIP-848) and share groups (KIP-932) against Apache Kafka.
//! `perf/GROUPS.md` and `perf/SHARE_GROUPS.md` have the methods.
#![forbid(unsafe_code)]

mod commit;
mod figures;
mod large;
mod many;
mod setup;
mod share;
mod side;
mod slow_events;

use clap::{Parser, ValueEnum};
use harness::Result;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::process::ExitCode;

#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Scenario {
    /// The time until one large group is stable, and the records that one more member causes
    Large,
    /// The memory, the CPU time and the load time of many small groups
    Many,
    /// The rate and the latency of offset commits
    Commit,
    /// The rate and the latencies of share consumers, and the CPU time of idle ones
    Share,
}

/// Measures consumer groups and share groups, and says whether each requirement holds.
///
/// POLLUX_BIN names the executable. The nodes store their data in TMPDIR.
#[derive(Parser)]
struct Arguments {
    /// The scenarios to run [default: all]
    scenarios: Vec<Scenario>,
    #[command(flatten)]
    setup: setup::Setup,
    #[command(flatten)]
    large: large::LargeOptions,
    #[command(flatten)]
    many: many::ManyOptions,
    #[command(flatten)]
    commit: commit::CommitOptions,
    #[command(flatten)]
    share: share::ShareOptions,
}

fn main() -> ExitCode {
    run(Arguments::parse()).unwrap_or_else(|fault| {
        eprintln!("error: {fault}");
        ExitCode::FAILURE
    })
}

fn run(arguments: Arguments) -> Result<ExitCode> {
    let Arguments { scenarios, setup, large, many, commit, share } = arguments;
    // The usual limit of 1,024 files is too low for the connections. The brokers inherit the new limit.
    let limit = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit })?;
    let is_chosen = |scenario| scenarios.is_empty() || scenarios.contains(&scenario);
    let mut missed = Vec::new();
    if is_chosen(Scenario::Large) {
        missed.extend(large.run(&setup)?);
    }
    if is_chosen(Scenario::Many) {
        missed.extend(many.run(&setup)?);
    }
    if is_chosen(Scenario::Commit) {
        missed.extend(commit.run(&setup)?);
    }
    if is_chosen(Scenario::Share) {
        missed.extend(share.run(&setup)?);
    }
    println!("all checks of members, assignments and offsets have passed");
    if setup.is_quick() {
        return Ok(ExitCode::SUCCESS);
    }
    missed.iter().for_each(|finding| println!("MISSED: {finding}"));
    Ok(if missed.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
