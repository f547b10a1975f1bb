//! `recovery` measures the time until a node serves clients.
#![forbid(unsafe_code)]

use clap::{Parser, Subcommand, ValueEnum};
use pollux_tests::Result;
use pollux_tests::node::BrokerOptions;
use pollux_tests::node::BrokerProcess;
use pollux_tests::recovery::costs::CostLimits;
use pollux_tests::recovery::{self, Plan, start};
use pollux_tests::reference::Kafka;
use pollux_tests::subject::Pollux;
use std::process::ExitCode;
use std::time::Duration;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum TestedBroker {
    Kafka,
    Pollux,
}

/// Measures how long a node needs until it serves clients.
#[derive(Parser)]
struct Arguments {
    #[arg(long, value_enum, default_value = "pollux", global = true)]
    against: TestedBroker,
    /// A setting of Pollux as KEY=VALUE, for example cores=2
    #[arg(long = "set", global = true)]
    own: Vec<String>,
    /// Fail if a start takes more milliseconds
    #[arg(long, global = true)]
    at_most: Option<u64>,
    #[command(subcommand)]
    what: Test,
}

#[derive(Subcommand)]
enum Test {
    /// Fill a node, kill it, start it, and wait until every partition accepts and returns records
    Kill {
        #[arg(long, default_value_t = 10 << 10)]
        mib: u64,
        /// MiB to write before each further kill
        #[arg(long, default_value_t = 512)]
        mib_between: u64,
        /// Batches below 16 KiB pass the journal, so a start has to replay them
        #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u16).range(1..=512))]
        batch_kib: u16,
        #[arg(long, default_value_t = 1000)]
        partitions: i32,
        #[arg(long, default_value_t = 3)]
        rounds: u32,
        /// Kill both processes and let the supervisor start them again
        #[arg(long)]
        supervised: bool,
        #[command(flatten)]
        limits: CostLimits,
    },
    /// Time from the launch of a new node to its first acknowledged record
    First {
        #[arg(long, default_value_t = 5)]
        rounds: u32,
    },
    /// Time from the launch of `pollux start --ephemeral` to its ready line
    Ephemeral {
        #[arg(long, default_value_t = 5)]
        rounds: u32,
    },
    /// The same with `--nodes 3`
    ThreeNodes {
        #[arg(long, default_value_t = 5)]
        rounds: u32,
    },
}

fn prepare(arguments: &Arguments) -> Result<Box<dyn BrokerProcess>> {
    let options = BrokerOptions { own: arguments.own.clone(), ..BrokerOptions::default() };
    Ok(match arguments.against {
        TestedBroker::Kafka => Box::new(Kafka::prepare(&options)?),
        TestedBroker::Pollux => Box::new(Pollux::prepare(&options)?),
    })
}

fn measure(arguments: &Arguments) -> Result<Vec<Duration>> {
    match arguments.what {
        Test::Kill { mib, mib_between, batch_kib, partitions, rounds, supervised, limits } => {
            let mut broker = prepare(arguments)?;
            broker.start()?;
            let plan = Plan {
                bytes: mib << 20,
                bytes_between: mib_between << 20,
                batch_kib: batch_kib.into(),
                partitions,
                rounds,
                supervised,
                limits,
            };
            let served = recovery::run(broker.as_mut(), &plan);
            let served = served.map_err(|fault| format!("{fault}\n{}", broker.log_tail()))?;
            broker.stop()?;
            Ok(served.iter().map(|served| served.all_fetched).collect())
        }
        Test::First { rounds } => (0..rounds)
            .map(|_| {
                let took = start::first_start(prepare(arguments)?.as_mut())?;
                println!("first produce {took:?} after the launch");
                Ok(took)
            })
            .collect(),
        Test::ThreeNodes { rounds } => (0..rounds).map(|_| start::three_nodes(&arguments.own)).collect(),
        Test::Ephemeral { rounds } => (0..rounds)
            .map(|_| {
                let told = start::ephemeral(&arguments.own)?;
                println!("ready {:?}, first produce {:?} after the launch", told.ready, told.produced);
                Ok(told.ready)
            })
            .collect(),
    }
}

fn run(arguments: &Arguments) -> Result<()> {
    let mut times = measure(arguments)?;
    times.sort_unstable();
    let (Some(fastest), Some(slowest)) = (times.first(), times.last()) else { return Err("no rounds".into()) };
    println!("{} measurements: {fastest:?}, median {:?}, {slowest:?}", times.len(), times[times.len() / 2]);
    match arguments.at_most.map(Duration::from_millis) {
        Some(limit) if *slowest > limit => Err(format!("{slowest:?} is longer than {limit:?}").into()),
        _ => Ok(()),
    }
}

fn main() -> ExitCode {
    match run(&Arguments::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(fault) => {
            println!("FAILED: {fault}");
            ExitCode::FAILURE
        }
    }
}
