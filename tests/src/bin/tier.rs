//! `tier` runs the campaigns for tiered storage (tests/CLUSTERS.md#tiered-storage).
#![forbid(unsafe_code)]

use clap::{Parser, Subcommand, value_parser};
use pollux_tests::cluster::tier;
use std::process::ExitCode;
use std::time::Instant;

/// Tests tiered storage with real nodes. Without a campaign, it runs a short form of each, all at once.
#[derive(Parser)]
struct Arguments {
    #[command(subcommand)]
    campaign: Option<Campaign>,
    /// Decides the transactions, the damaged bits and the moments of the faults
    #[arg(long, global = true, default_value_t = 1)]
    seed: u64,
}

#[derive(Clone, Copy, Debug, Subcommand)]
enum Campaign {
    /// Writes ten times the namespace, reads it back, and restores it into a new cluster
    Large {
        #[arg(long, default_value_t = 256, value_parser = value_parser!(u64).range(64..))]
        namespace_mib: u64,
    },
    /// Kills processes and moves leaders during uploads and deletions
    Kills {
        #[arg(long, default_value_t = 100, value_parser = value_parser!(u32).range(2..))]
        kills: u32,
    },
    /// Stops the store under load, and then the control plane
    Outage {
        #[arg(long, default_value_t = 600, value_parser = value_parser!(u64).range(1..))]
        seconds: u64,
    },
    /// Damages each kind of object
    Damage,
}

const SHORT: [Campaign; 4] = [
    Campaign::Large { namespace_mib: 64 },
    Campaign::Kills { kills: 5 },
    Campaign::Outage { seconds: 3 },
    Campaign::Damage,
];

fn passes(campaign: Campaign, seed: u64) -> bool {
    let began = Instant::now();
    let result = match campaign {
        Campaign::Large { namespace_mib } => tier::large(namespace_mib, seed),
        Campaign::Kills { kills } => tier::kills(kills, seed),
        Campaign::Outage { seconds } => tier::outage(seconds, seed),
        Campaign::Damage => tier::damage(seed),
    };
    match &result {
        Ok(summary) => println!("{campaign:?} passed in {:.0?}: {summary}", began.elapsed()),
        Err(fault) => println!("{fault}\n{campaign:?} FAILED; with POLLUX_KEEP=1, the logs and the data stay"),
    }
    result.is_ok()
}

fn main() -> ExitCode {
    let Arguments { campaign, seed } = Arguments::parse();
    let campaigns = campaign.map_or(SHORT.to_vec(), |one| vec![one]);
    let runs: Vec<_> = campaigns.into_iter().map(|it| std::thread::spawn(move || passes(it, seed))).collect();
    let failures = runs.into_iter().map(|run| run.join()).filter(|passed| !matches!(passed, Ok(true))).count();
    if failures == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
