//! `crash` kills a node again and again while clients write with acks=all, and checks that no acknowledged
//! record is lost. With `--transactions`, it checks that no transaction is undone or half visible.
#![forbid(unsafe_code)]

use clap::{Parser, ValueEnum};
use pollux_tests::Result;
use pollux_tests::crash::transactions::{self, TransactionPlan};
use pollux_tests::crash::{self, Plan};
use pollux_tests::guest::{Guest, GuestHardware};
use pollux_tests::node::BrokerOptions;
use pollux_tests::node::wiring::WiringArguments;
use pollux_tests::node::{BrokerProcess, ProcessesToKill, TargetFault};
use pollux_tests::reference::Kafka;
use pollux_tests::subject::{Pollux, program};
use std::process::{Command, ExitCode};
use std::time::Duration;
use workloads::records::{SizeRetention, SteadyOptions};

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum TestedBroker {
    Kafka,
    Pollux,
    /// Pollux with SPDK in QEMU, on an emulated NVMe controller. Each round kills the whole guest.
    /// With `--over tap`, it serves its clients through an emulated card on vfio-pci
    Guest,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Kill {
    Dataplane,
    Controlplane,
    Both,
    /// The data plane, the control plane and both, in turn
    Turns,
    /// With --nvme-tcp: the target dies, removes the namespace and stalls, in turn
    Target,
}

/// Kills a node again and again and checks that no record is lost.
#[derive(Parser)]
struct Arguments {
    #[arg(long, value_enum, default_value = "pollux")]
    against: TestedBroker,
    #[arg(long, value_enum, default_value = "turns")]
    kill: Kill,
    /// Rounds, at least
    #[arg(long, default_value_t = 20)]
    rounds: u32,
    /// Add rounds until so many seconds have passed
    #[arg(long, default_value_t = 0.0)]
    seconds: f64,
    #[arg(long, default_value_t = 1)]
    topics: usize,
    /// Partitions of each topic
    #[arg(long, default_value_t = 4)]
    partitions: i32,
    /// Seconds of load before each kill
    #[arg(long, default_value_t = 1.0)]
    load: f64,
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// The mean pause of a producer in milliseconds. Up to five batches follow each
    #[arg(long, default_value_t = 2.0)]
    between: f64,
    /// Records in a batch, at most. Most records have up to 3,000 bytes
    #[arg(long, default_value_t = 8)]
    batch: u64,
    /// Use another codec in each partition
    #[arg(long)]
    codecs: bool,
    /// Use a producer without idempotence for every third partition
    #[arg(long)]
    plain: bool,
    /// retention.bytes of the topics
    #[arg(long)]
    retention: Option<usize>,
    /// segment.bytes of topics with a retention
    #[arg(long, default_value_t = 1 << 20)]
    segment: usize,
    /// Also create, fill and delete so many topics again and again
    #[arg(long, default_value_t = 0)]
    bulk: usize,
    /// Also write and read a compacted topic, whose log is cleaned all the time
    #[arg(long)]
    compacted: bool,
    /// With `--against guest`: move the records to tiered storage, in a directory of the guest
    #[arg(long, conflicts_with_all = ["retention", "transactions"])]
    tiered: bool,
    /// Run transactional producers instead of the other clients. Rounds are added until each kind of kill has fallen
    /// between PREPARE and COMPLETE
    #[arg(long, conflicts_with_all = [
        "seconds", "topics", "partitions", "between", "batch", "codecs", "plain", "retention", "bulk", "compacted",
    ])]
    transactions: bool,
    /// Run `pollux check` on the stopped node at the end
    #[arg(long)]
    check: bool,
    /// A setting of Pollux as KEY=VALUE, for example cores=[0,1]
    #[arg(long = "set")]
    own: Vec<String>,
    #[command(flatten)]
    wiring: WiringArguments,
    #[command(flatten)]
    hardware: GuestHardware,
    /// Store the records of Pollux on SPDK's target for NVMe over TCP (nvme/SPDK.md)
    #[arg(long, conflicts_with = "over")]
    nvme_tcp: bool,
}

/// A short fault ends before the data plane does. A long stall takes 30 s, so only every tenth round has one.
fn target_faults() -> Vec<ProcessesToKill> {
    use TargetFault::{Death, Removal, Stall};
    let [short, second, keep_alive] = [0, 1, 12].map(|seconds| Some(Duration::from_secs(seconds)));
    let often = [(Death, None), (Removal, None), (Stall, second), (Death, short), (Removal, short)];
    let seldom = [(Stall, keep_alive), (Death, second), (Removal, second), (Death, None), (Stall, None)];
    often.into_iter().chain(seldom).map(|(fault, time)| ProcessesToKill::Target(fault, time)).collect()
}

fn plan(arguments: &Arguments) -> Plan {
    let victims = match (arguments.against, arguments.kill) {
        // Apache Kafka has only one process.
        (TestedBroker::Kafka | TestedBroker::Guest, _) | (TestedBroker::Pollux, Kill::Both) => {
            vec![ProcessesToKill::Everything]
        }
        (TestedBroker::Pollux, Kill::Dataplane) => vec![ProcessesToKill::Dataplane],
        (TestedBroker::Pollux, Kill::Controlplane) => vec![ProcessesToKill::ControlPlane],
        (TestedBroker::Pollux, Kill::Target) => target_faults(),
        (TestedBroker::Pollux, Kill::Turns) => {
            vec![ProcessesToKill::Dataplane, ProcessesToKill::ControlPlane, ProcessesToKill::Everything]
        }
    };
    Plan {
        rounds: arguments.rounds,
        time: Duration::from_secs_f64(arguments.seconds),
        load: Duration::from_secs_f64(arguments.load),
        records: SteadyOptions {
            topics: (0..arguments.topics.max(1)).map(|number| &*format!("crash-{number}").leak()).collect(),
            partitions: arguments.partitions,
            mean_pause: Duration::from_secs_f64(arguments.between / 1000.0),
            batch_records_max: arguments.batch.max(1),
            varies_codecs: arguments.codecs,
            varies_idempotence: arguments.plain,
            retention: arguments
                .retention
                .map(|retention_bytes| SizeRetention { retention_bytes, segment_bytes: arguments.segment }),
        },
        bulk: arguments.bulk,
        compacted: arguments.compacted,
        tiered: arguments.tiered,
        victims,
        seed: arguments.seed,
    }
}

fn kill_and_check(broker: &mut dyn BrokerProcess, arguments: &Arguments) -> Result<()> {
    let plan = plan(arguments);
    if !arguments.transactions {
        return crash::run(broker, &plan);
    }
    let Plan { rounds, load, victims, seed, .. } = plan;
    transactions::run(broker, &TransactionPlan { rounds, load, victims, seed })
}

fn run_in_guest(mut options: BrokerOptions, arguments: &Arguments) -> Result<()> {
    options.own.extend(arguments.tiered.then(Guest::tier_settings).into_iter().flatten());
    let mut guest = Guest::start_new(&options, arguments.hardware)?;
    kill_and_check(&mut guest, arguments)?;
    guest.check_card()?;
    guest.replace_card()?;
    guest.replace_drive()?;
    let usual = plan(arguments);
    let records = SteadyOptions { topics: vec!["on-the-new-drive"], ..usual.records.clone() };
    crash::run(&mut guest, &Plan { rounds: 1, time: Duration::ZERO, records, compacted: false, tiered: false, ..usual })
}

fn run(arguments: &Arguments) -> Result<()> {
    if arguments.tiered && arguments.against != TestedBroker::Guest {
        return Err("--tiered needs `--against guest`; the program `tier` has the kills of other nodes".into());
    }
    arguments.wiring.apply()?;
    let backoff = arguments.compacted.then(|| ("log.cleaner.backoff.ms".to_owned(), "10".to_owned()));
    let is_kafka = arguments.against == TestedBroker::Kafka;
    let of_transactions = arguments.transactions.then(|| transactions::broker_settings(is_kafka));
    let settings = backoff.into_iter().chain(of_transactions.into_iter().flatten()).collect();
    let options = BrokerOptions {
        settings,
        own: arguments.own.clone(),
        nvme_tcp: arguments.nvme_tcp,
        ..BrokerOptions::default()
    };
    if is_kafka {
        let mut kafka = Kafka::start_new(&options)?;
        kill_and_check(&mut kafka, arguments)?;
        return kafka.stop();
    }
    if arguments.against == TestedBroker::Guest {
        return run_in_guest(options, arguments);
    }
    let mut pollux = Pollux::start_new(&options)?;
    kill_and_check(&mut pollux, arguments)?;
    pollux.stop()?;
    if arguments.check {
        let status = Command::new(program()?).arg("check").arg(pollux.data()).status()?;
        if !status.success() {
            return Err(format!("check of the stopped node ends with {status}").into());
        }
    }
    Ok(())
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
