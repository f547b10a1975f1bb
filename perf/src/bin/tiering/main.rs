//! `tiering` measures how fast a broker copies segments to a store, and serves them from there. `perf/TIER.md` has the
//! method.
#![forbid(unsafe_code)]

mod backlog;
mod directory;
mod s3;
mod setup;
mod slow_link;

use clap::{Parser, ValueEnum};
use harness::Result;
use std::process::ExitCode;

#[derive(Clone, Copy, ValueEnum)]
enum Store {
    /// Copy to a directory and read from it, in Apache Kafka and in Pollux
    Directory,
    /// Read from SeaweedFS, with a consumer of Pollux and with curl
    S3,
    /// The same over a simulated network with 2.5 Gbit/s and 20 ms
    DistantS3,
}

/// Measures tiered storage, and says whether each requirement holds.
///
/// POLLUX_BIN names the executable. The nodes and the stores keep their data in TMPDIR.
#[derive(Parser)]
struct Arguments {
    #[arg(default_values = ["directory", "s3", "distant-s3"])]
    stores: Vec<Store>,
    #[command(flatten)]
    setup: setup::Setup,
}

fn main() -> Result<ExitCode> {
    let Arguments { stores, setup } = Arguments::parse();
    let mut holds = true;
    for store in stores {
        holds &= match store {
            Store::Directory => directory::run(&setup)?,
            Store::S3 => s3::run(&setup)?,
            Store::DistantS3 => s3::run_over_slow_link(&setup)?,
        };
    }
    Ok(ExitCode::from(u8::from(!holds)))
}
