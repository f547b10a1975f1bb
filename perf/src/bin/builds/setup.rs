//! What both comparisons share: their options, their load, and the order of their three sides.

use clap::Parser;
use harness::Result;
use perf::producer_test::{self, ProduceSummary};
use std::net::SocketAddr;
use std::path::PathBuf;

pub const BROKER_CORE: usize = 0;
pub const CLIENT_CORE: usize = 1;
pub const TOPIC: &str = "builds";
pub const PARTITIONS: i32 = 4;
/// The old executable, the old one again, and the new one.
pub const SIDES: usize = 3;

/// Compares two executables of Pollux under the same load: records of 1 KiB, each in a request of its own.
///
/// Each round gives two ratios of the p99: new to old, and old to old. The program fails if the median of the first
/// exceeds the maximum of the second. The same holds for the p50. The nodes store their data in TMPDIR.
#[derive(Parser)]
pub struct Arguments {
    pub old: PathBuf,
    pub new: PathBuf,
    #[arg(long, default_value_t = 9, default_value_if("quick", "true", "1"))]
    #[arg(value_parser = clap::value_parser!(u16).range(1..))]
    pub rounds: u16,
    /// Compare new nodes instead: the time of a first start and of `--ephemeral`, the memory of an idle node, and the
    /// latency of the first seconds
    #[arg(long, conflicts_with = "steady")]
    pub new_nodes: bool,
    /// With --new-nodes: one round with short waits. That tries the program, and shows no requirement
    #[arg(long, requires = "new_nodes")]
    pub quick: bool,
    /// Seconds of each window [default with --new-nodes: 10]
    #[arg(long, default_value_t = 3, default_value_ifs([("quick", "true", "1"), ("new_nodes", "true", "10")]))]
    pub duration: u64,
    /// Requests per second
    #[arg(long, default_value_t = 5000)]
    pub rate: u64,
    /// Keep both cores awake, and run nodes and client before the services of the machine (needs root). Only for
    /// `durability = "cache"`
    #[arg(long)]
    pub steady: bool,
    /// A setting as KEY=VALUE, for the old and the new executable
    #[arg(long = "set")]
    pub settings: Vec<String>,
}

/// The sides in the order in which they are measured, through all rounds. Each round begins with the next side.
pub fn turns(rounds: u16) -> impl Iterator<Item = usize> {
    (0..usize::from(rounds)).flat_map(|round| (round..round + SIDES).map(|turn| turn % SIDES))
}

/// Sends for `warm_up` seconds, and then measures for `seconds`.
pub fn produce(address: SocketAddr, rate: u64, warm_up: u64, seconds: u64) -> Result<ProduceSummary> {
    let counts = format!("--warmup-records {} --num-records {}", rate * warm_up, rate * (warm_up + seconds));
    let words = format!("--topic {TOPIC} --spin --connections 16 --throughput {rate} {counts}");
    producer_test::produce_one_by_one(address, &words.split(' ').collect::<Vec<_>>())
}
