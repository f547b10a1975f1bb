//! `abuse`: hostile clients, full disks and idle hours against a node of Pollux.
#![forbid(unsafe_code)]

use clap::{Parser, Subcommand};
use pollux_tests::Result;
use pollux_tests::abuse::{
    connections, frames, full, handshakes, hosts_disk, idle, many, neighbours, quotas, share, tricklers,
};
use pollux_tests::node::wiring::WiringArguments;
use std::num::NonZeroUsize;
use std::process::ExitCode;
use std::time::Duration;

/// Tests how a node copes with hostile clients, full disks and idle hours. POLLUX_BIN names the executable.
#[derive(Parser)]
struct Arguments {
    #[command(subcommand)]
    mode: Mode,
    /// A setting of Pollux as KEY=VALUE, for example cores=2
    #[arg(long = "set", global = true)]
    own: Vec<String>,
    #[command(flatten)]
    wiring: WiringArguments,
}

#[derive(Subcommand)]
enum Mode {
    /// Consumers that never read and batches that inflate, beside a steady load
    Neighbours {
        /// Pairs of windows, one without and one with the hostile clients
        #[arg(long, default_value_t = NonZeroUsize::new(5).expect("not 0"))]
        pairs: NonZeroUsize,
        /// While the medians miss the ratio, measure further pairs, up to so many in all
        #[arg(long, default_value_t = 0)]
        pairs_max: usize,
        #[arg(long, default_value_t = 500)]
        consumers: usize,
        #[arg(long, default_value_t = 5000.0)]
        rate: f64,
        /// Seconds of each measured window
        #[arg(long, default_value_t = 10.0)]
        duration: f64,
        #[arg(long, default_value_t = 2.0)]
        warm_up: f64,
        /// MiB of old data that consumers ask for
        #[arg(long, default_value_t = 256)]
        old: u64,
        #[arg(long, default_value_t = 2.0)]
        ratio_max: f64,
        #[arg(long, default_value_t = 300)]
        resident_max: u64,
        /// Run only the consumers
        #[arg(long)]
        without_bombs: bool,
        /// The CPU for this program
        #[arg(long)]
        client_core: Option<usize>,
    },
    /// Mutated frames of every API, random bytes, and other protocols
    Frames {
        /// Frames for each API, at least. The full campaign uses 10000
        #[arg(long, default_value_t = 200)]
        count: usize,
        /// Repeat until so many seconds have passed
        #[arg(long, default_value_t = 0.0)]
        seconds: f64,
        #[arg(long, default_value_t = 1)]
        seed: u64,
        /// Test only these APIs
        only: Vec<String>,
    },
    /// Thousands of half and slow TLS handshakes and failed logins, beside a good client
    Handshakes(handshakes::HandshakeFlood),
    /// A full namespace
    Full {
        #[arg(long, default_value = "64MiB")]
        size: String,
    },
    /// A full file system below the namespace and the metadata log (needs root)
    HostsDisk,
    /// Slow, half-closed, too many, short-lived and unread connections
    Connections {
        #[arg(long, default_value_t = 2000)]
        many: usize,
    },
    /// Bytes one at a time, thousands of connections, resets, and acknowledgements that nobody reads
    Tricklers {
        #[arg(long, default_value_t = 400)]
        connections: usize,
        #[arg(long, default_value_t = 20.0)]
        duration: f64,
        #[arg(long, default_value_t = 300)]
        resident_max: u64,
    },
    /// Requests that name very many topics, and how long they keep a loop busy
    Many {
        #[arg(long, default_value_t = 20_000)]
        topics: usize,
        /// Fail if one step of a turn takes more microseconds
        #[arg(long)]
        longest: Option<u64>,
    },
    Quotas(quotas::QuotasOptions),
    Share(share::ShareFlood),
    /// CPU and memory of an idle node
    Idle {
        #[arg(long, default_value_t = 100)]
        connections: usize,
        #[arg(long, default_value_t = 60.0)]
        duration: f64,
        #[arg(long, default_value_t = 0.5)]
        percent_max: f64,
        /// MiB of resident memory. The default is for a release executable with one data core
        #[arg(long, default_value_t = perf::IDLE_MIB_MAX)]
        resident_max: u64,
    },
}

fn run(arguments: Arguments) -> Result<()> {
    arguments.wiring.apply()?;
    let own = arguments.own;
    let seconds = Duration::from_secs_f64;
    match arguments.mode {
        Mode::Neighbours {
            pairs,
            pairs_max,
            consumers,
            rate,
            duration,
            warm_up,
            old,
            ratio_max,
            resident_max,
            without_bombs,
            client_core,
        } => {
            let (warm_up, duration) = (seconds(warm_up), seconds(duration));
            neighbours::run(&neighbours::Plan {
                pairs: pairs.get(),
                pairs_max,
                consumers,
                rate,
                warm_up,
                duration,
                old,
                ratio_max,
                resident_max,
                own,
                client_core,
                without_bombs,
            })
        }
        Mode::Frames { count, seconds: time, seed, only } => {
            frames::run(&frames::Plan { frames: count, time: seconds(time), seed, only, own })
        }
        Mode::Handshakes(flood) => flood.run(own),
        Mode::Full { size } => full::run(&full::Plan { size, own }),
        Mode::HostsDisk => hosts_disk::run(&own),
        Mode::Connections { many } => connections::run(&connections::ConnectionsOptions { many, own }),
        Mode::Tricklers { connections, duration, resident_max } => {
            tricklers::run(&tricklers::Plan { connections, duration: seconds(duration), resident_max, own })
        }
        Mode::Many { topics, longest } => {
            many::run(&many::Plan { topics, longest: longest.map(Duration::from_micros), own })
        }
        Mode::Quotas(options) => quotas::run(&options, own),
        Mode::Share(flood) => flood.run(own),
        Mode::Idle { connections, duration, percent_max, resident_max } => {
            idle::run(&idle::Plan { connections, duration: seconds(duration), percent_max, resident_max, own })
        }
    }
}

fn main() -> ExitCode {
    match run(Arguments::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(fault) => {
            println!("FAILED: {fault}");
            ExitCode::FAILURE
        }
    }
}
