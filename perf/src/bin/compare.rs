//! `compare` measures Pollux and Apache Kafka under the same load, in alternating windows of one run. The brokers run on
//! one core and the client on another. The broker that is not measured is paused (SIGSTOP).
#![forbid(unsafe_code)]

use base::Durability;
use clap::{Parser, Subcommand};
use harness::reference::Kafka;
use harness::subject::Pollux;
use harness::topics::{delete_topic, prepare_topic};
use harness::usage::{self, PausedProcesses};
use harness::{BrokerOptions, BrokerProcess, Result, java, scratch_folder};
use perf::awake_cores::AwakeCores;
use perf::compare::{self, Comparison, MeasuredWindow, spread};
use perf::floor::{self, IdealBroker};
use perf::producer_test::{self, ProduceSummary, one_record_a_request};
use perf::workloads::WorkloadsArguments;
use std::cell::Cell;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

/// Compares Pollux with Apache Kafka, with both kinds of durability.
#[derive(Parser)]
#[command(args_conflicts_with_subcommands = true, disable_help_subcommand = true)]
struct Arguments {
    #[command(subcommand)]
    group: Option<Group>,
    /// Run only scenarios whose name starts with one of these words
    filters: Vec<String>,
    /// Pairs of windows for each scenario
    #[arg(long, default_value_t = 5)]
    pairs: usize,
    /// Seconds of each window. cache-minute and cache-java have their own length
    #[arg(long, default_value_t = 10)]
    duration: u64,
    #[arg(long, default_value_t = 0)]
    broker_core: usize,
    #[arg(long, default_value_t = 1)]
    client_core: usize,
    /// Keep a pair also when other processes or the hypervisor took more than 1 % of a core
    #[arg(long)]
    keep_disturbed: bool,
    /// Keep both cores awake, and run brokers and client before the services of the machine (needs root). Only for
    /// `durability = "cache"`
    #[arg(long)]
    steady: bool,
    /// Compare with this executable of Pollux instead of Kafka or the device. The targets do not apply then
    #[arg(long, value_name = "OLD")]
    against: Option<PathBuf>,
}

/// Scenarios that have options of their own, and run only if their group is named.
#[derive(Subcommand)]
enum Group {
    /// Keys, many partitions, compression and consumers that are behind. Prints tables in Markdown
    Workloads(WorkloadsArguments),
}

#[derive(Clone, Copy, PartialEq)]
enum Load {
    /// As many requests as the broker answers, each with one record of so many bytes. `in_flight` is for each
    /// connection.
    Highest { connections: usize, size: usize, in_flight: usize },
    /// Records of 1 KiB over 64 connections, each in a request of its own, at this share of the highest rate of Kafka.
    Share(f64),
    /// `kafka-producer-perf-test` with its defaults, and records of 1 KiB without a rate limit. `from_file`: it
    /// reads the value from a file. Otherwise it draws each letter at random, which takes much of its core.
    KafkasTool { from_file: bool },
}

/// With what Pollux is compared.
#[derive(Clone, Copy, PartialEq)]
enum Reference {
    /// `BrokerPair::reference`, with these settings of the topic.
    Broker(&'static [(&'static str, &'static str)]),
    /// Sequential writes to the device without a broker. A flush follows every `flush_mib` MiB, and the last write.
    Device { flush_mib: Option<u64> },
}

/// A limit for the median of all pairs: Pollux's figure as a multiple of the reference's.
#[derive(Clone, Copy)]
enum Target {
    AtMost(&'static str, f64),
    AtLeast(&'static str, f64),
}

impl Target {
    fn check(self, rows: &[Comparison]) -> Option<(String, bool)> {
        let ratio = |name: &str| rows.iter().find(|row| row.name == name).map(|row| row.ratio.median);
        Some(match self {
            Target::AtMost(name, times) => {
                let ratio = ratio(name)?;
                (format!("{name}: {ratio:.3} times the reference, required: at most {times}"), ratio <= times)
            }
            Target::AtLeast(name, times) => {
                let ratio = ratio(name)?;
                (format!("{name}: {ratio:.2} times the reference, required: at least {times}"), ratio >= times)
            }
        })
    }
}

#[derive(Clone, Copy)]
struct Scenario {
    name: &'static str,
    /// The settings of Pollux.
    settings: &'static [&'static str],
    reference: Reference,
    load: Load,
    /// Seconds, if that is part of the scenario.
    duration: Option<u64>,
    targets: &'static [Target],
}

const CACHE: &[&str] = &["durability=\"cache\""];
const FLUSH: &[&str] = &["durability=\"flush\""];
const COALESCED: &[&str] = &[CACHE[0], "coalesce_us=400"];
const COALESCED_FLUSH: &[&str] = &[FLUSH[0], COALESCED[1]];
const DEFAULTS: Reference = Reference::Broker(&[]);
const FLUSHED: Reference = Reference::Broker(&[("flush.messages", "1")]);
const SMALL: Load = Load::Highest { connections: 64, size: 1024, in_flight: 1 };
/// Batches of 64 KiB with their headers. Kafka's producers have five requests in flight.
const fn large(connections: usize) -> Load {
    Load::Highest { connections, size: 65_450, in_flight: 5 }
}

const fn scenario(
    name: &'static str,
    settings: &'static [&'static str],
    reference: Reference,
    load: Load,
    targets: &'static [Target],
) -> Scenario {
    Scenario { name, settings, reference, load, duration: None, targets }
}

const SCENARIOS: &[Scenario] = &[
    scenario("cache-requests", CACHE, DEFAULTS, SMALL, &[Target::AtLeast("records/s", 3.0)]),
    scenario("cache-batches", CACHE, DEFAULTS, large(4), &[Target::AtLeast("MiB/s", 1.5)]),
    Scenario {
        duration: Some(60),
        ..scenario(
            "cache-minute",
            CACHE,
            Reference::Device { flush_mib: None },
            large(4),
            &[Target::AtLeast("MiB/s", 0.8)],
        )
    },
    scenario(
        "cache-java",
        CACHE,
        DEFAULTS,
        Load::KafkasTool { from_file: false },
        &[Target::AtLeast("records/s", 1.2), Target::AtMost("p99 ms", 0.5)],
    ),
    scenario(
        "cache-java-file",
        CACHE,
        DEFAULTS,
        Load::KafkasTool { from_file: true },
        &[Target::AtLeast("records/s", 1.2), Target::AtMost("p99 ms", 0.5)],
    ),
    scenario("cache-at-10", CACHE, DEFAULTS, Load::Share(0.1), &[Target::AtMost("p99 ms", 0.4)]),
    scenario("cache-at-30", CACHE, DEFAULTS, Load::Share(0.3), &[Target::AtMost("p99 ms", 0.4)]),
    scenario(
        "cache-at-70",
        CACHE,
        DEFAULTS,
        Load::Share(0.7),
        &[Target::AtMost("p99 ms", 0.2), Target::AtMost("cpu us/record", 0.333)],
    ),
    scenario("coalesced-at-30", COALESCED, DEFAULTS, Load::Share(0.3), &[Target::AtMost("p99 ms", 0.4)]),
    scenario(
        "coalesced-at-70",
        COALESCED,
        DEFAULTS,
        Load::Share(0.7),
        &[Target::AtMost("p99 ms", 0.2), Target::AtMost("cpu us/record", 0.333)],
    ),
    // Kafka acknowledges from its cache here, while Pollux flushes first.
    scenario("flush-requests", FLUSH, DEFAULTS, SMALL, &[Target::AtLeast("records/s", 2.2)]),
    scenario("flush-both", FLUSH, FLUSHED, SMALL, &[Target::AtLeast("records/s", 35.0)]),
    scenario(
        "flush-batches",
        FLUSH,
        Reference::Device { flush_mib: None },
        large(16),
        &[Target::AtLeast("MiB/s", 0.7)],
    ),
    // These producers wait once 16 * 5 batches of 64 KiB are unanswered. So a broker has to flush every 5 MiB.
    scenario("flush-limit", FLUSH, Reference::Device { flush_mib: Some(5) }, large(16), &[]),
    scenario("flush-at-10", FLUSH, DEFAULTS, Load::Share(0.1), &[Target::AtMost("p99 ms", 1.2)]),
    scenario("flush-at-30", FLUSH, DEFAULTS, Load::Share(0.3), &[Target::AtMost("p99 ms", 0.9)]),
    scenario("flush-at-70", FLUSH, DEFAULTS, Load::Share(0.7), &[Target::AtMost("p99 ms", 0.3)]),
    scenario("coalesced-flush-at-30", COALESCED_FLUSH, DEFAULTS, Load::Share(0.3), &[Target::AtMost("p99 ms", 0.9)]),
    scenario("coalesced-flush-at-70", COALESCED_FLUSH, DEFAULTS, Load::Share(0.7), &[Target::AtMost("p99 ms", 0.3)]),
];

fn durability(settings: &[&str]) -> Durability {
    if settings.contains(&CACHE[0]) { Durability::Cache } else { Durability::Flush }
}

/// Batches that each producer keeps ready, beside those in flight.
const BATCHES_QUEUED: usize = 4;

/// Sends records to the topic. Kafka's tool sends a fixed number, and `pollux perf` sends for so many seconds.
fn produce(broker: SocketAddr, topic: &str, load: Load, seconds: u64, kafkas_highest: f64) -> Result<ProduceSummary> {
    let seconds = seconds.to_string();
    let ours = |connections: usize, size: usize, rate: f64, in_flight: usize| {
        let properties = one_record_a_request(size);
        // The default of 32 MiB does not fit the caches of the CPU, and the client would be the limit.
        let memory = format!("buffer.memory={}", connections * (in_flight + BATCHES_QUEUED) * size);
        let in_flight = format!("max.in.flight.requests.per.connection={in_flight}");
        let (connections, size, rate) = (connections.to_string(), size.to_string(), rate.to_string());
        let mut words = vec!["--topic", topic, "--duration", &seconds, "--spin", "--connections", &connections];
        words.extend(["--record-size", &size, "--throughput", &rate, "--command-property", &in_flight, &memory]);
        words.extend(properties.iter().map(String::as_str));
        producer_test::perf_produce(broker, &words)
    };
    match load {
        Load::Highest { connections, size, in_flight } => ours(connections, size, -1.0, in_flight),
        Load::Share(share) => ours(64, 1024, (share * kafkas_highest).round(), 5),
        Load::KafkasTool { from_file } => {
            let scratch = scratch_folder("payload")?;
            let file = scratch.path().join("value").display().to_string();
            std::fs::write(&file, [b'A'; 1024])?;
            let (flag, value) = if from_file { ("--payload-file", file.as_str()) } else { ("--record-size", "1024") };
            // Its JVM compiles the client while the first records are sent.
            let words = ["--topic", topic, flag, value, "--throughput", "-1"];
            let counts = ["--num-records", "2500000", "--warmup-records", "1000000"];
            producer_test::produce_with_kafkas_tool(broker, &[&words[..], &counts[..]].concat())
        }
    }
}

/// The broker that runs beside Pollux.
#[derive(Clone, Copy, PartialEq)]
enum Rival {
    Kafka,
    /// The executable of `--against`.
    OldPollux,
}

impl Rival {
    fn name(self) -> &'static str {
        match self {
            Rival::Kafka => "kafka",
            Rival::OldPollux => "old",
        }
    }

    /// An old executable gets the same topic as the new one, and has no targets.
    fn adapt(self, scenario: &Scenario) -> Scenario {
        match self {
            Rival::Kafka => *scenario,
            Rival::OldPollux => Scenario { reference: DEFAULTS, targets: &[], ..*scenario },
        }
    }
}

/// Both brokers of a run.
struct BrokerPair {
    rival: Rival,
    reference: Box<dyn BrokerProcess>,
    pollux: Pollux,
    /// Stops when the brokers stop.
    steady: AwakeCores,
    /// Requests a second that Kafka answers when its code is compiled, or `ASSUMED_HIGHEST`.
    kafkas_highest: f64,
    /// Windows so far. Each has a topic of its own.
    windows: Cell<usize>,
}

/// The JVM compiles Kafka's code while it runs. So uncounted windows come first, until Kafka gets no faster. If it
/// still does after so many, the run fails.
const WARMING_MAX: usize = 24;
/// If a window has more than this multiple of the best one before, the code is still being compiled.
const SETTLED: f64 = 1.05;
/// The warm-up ends after so many windows without a rise.
const SETTLED_WINDOWS: usize = 3;
/// With `--against`, Kafka does not run. The fixed rates are then shares of this many requests a second.
const ASSUMED_HIGHEST: f64 = 25_000.0;
const PARTITIONS: i32 = 4;
/// How long the device is written to before and after each window.
const DEVICE_TIME: Duration = Duration::from_secs(4);

impl BrokerPair {
    fn start(arguments: &Arguments, settings: &[&str]) -> Result<BrokerPair> {
        let cores = [arguments.broker_core, arguments.client_core];
        let steady = if arguments.steady && durability(settings) == Durability::Cache {
            AwakeCores::begin(&cores)?
        } else {
            AwakeCores::default()
        };
        let prefix: Vec<String> = usage::taskset(arguments.broker_core);
        let options = BrokerOptions {
            prefix,
            jvm_options: Some(java::kafka_options()),
            own: settings.iter().map(ToString::to_string).collect(),
            // Kafka's default interval, and a session that does not expire while the broker is stopped. Deleted topics
            // make room at once.
            settings: [
                ("log.retention.check.interval.ms", "300000"),
                ("broker.session.timeout.ms", "3600000"),
                ("log.segment.delete.delay.ms", "0"),
            ]
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .into(),
            ..BrokerOptions::default()
        };
        let (rival, reference): (Rival, Box<dyn BrokerProcess>) = match arguments.against.clone() {
            None => (Rival::Kafka, Box::new(Kafka::start_new(&options)?)),
            program => (Rival::OldPollux, Box::new(Pollux::start_new(&BrokerOptions { program, ..options.clone() })?)),
        };
        let pollux = Pollux::start_new(&options)?;
        let mut pair =
            BrokerPair { rival, reference, pollux, steady, kafkas_highest: ASSUMED_HIGHEST, windows: Cell::new(0) };
        match rival {
            Rival::Kafka => pair.warm(arguments)?,
            Rival::OldPollux => {
                for broker in [&*pair.reference, &pair.pollux] {
                    pair.window(arguments, broker, &[], (SMALL, arguments.duration))?;
                }
            }
        }
        Ok(pair)
    }

    fn pids(&self) -> Result<Vec<u32>> {
        Ok([self.reference.pids()?, self.pollux.pids()?].concat())
    }

    /// `configs` are the settings of the topic.
    fn window(
        &self,
        arguments: &Arguments,
        broker: &dyn BrokerProcess,
        configs: &[(&str, &str)],
        (load, seconds): (Load, u64),
    ) -> Result<MeasuredWindow> {
        self.windows.set(self.windows.get() + 1);
        let topic = format!("window-{}", self.windows.get());
        let name = if broker.address() == self.reference.address() { self.rival.name() } else { broker.name() };
        let with_log = |fault: &dyn std::fmt::Display| format!("{name}: {fault}\n{}", broker.log_tail());
        prepare_topic(broker.address(), &topic, PARTITIONS, configs).map_err(|fault| with_log(&fault))?;
        let window = compare::window(broker, &self.pids()?, arguments.broker_core, &self.steady, |address| {
            produce(address, &topic, load, seconds, self.kafkas_highest)
        });
        let window = window.map_err(|fault| with_log(&fault))?;
        delete_topic(broker.address(), &topic).map_err(|fault| with_log(&fault))?;
        let figures: Vec<String> =
            window.figures().iter().map(|(name, value)| format!("{name} {value:.*}", decimals(*value))).collect();
        println!(
            "  {name:6} {}; others took {:.1} % of a core{}",
            figures.join(", "),
            window.others * 100.0,
            if window.is_disturbed() { " (disturbed)" } else { "" },
        );
        Ok(window)
    }

    fn warm(&mut self, arguments: &Arguments) -> Result<()> {
        let (mut best, mut settled) = (0.0, 0);
        for number in 1..=WARMING_MAX {
            let window = self.window(arguments, &*self.reference, &[], (SMALL, arguments.duration))?;
            let rate = window.sent.records_per_second;
            settled = if rate > best * SETTLED { 0 } else { settled + 1 };
            best = rate.max(best);
            if settled == SETTLED_WINDOWS {
                println!("  kafka is warm after {number} windows, and answers {best:.0} requests/s at most");
                self.kafkas_highest = best;
                return Ok(());
            }
        }
        Err(format!("kafka still gets faster after {WARMING_MAX} windows").into())
    }

    /// Measures the device alone.
    fn device(&self, flush_mib: Option<u64>) -> Result<f64> {
        let _brokers = PausedProcesses::begin(self.pids()?)?;
        rustix::fs::sync();
        let speed = floor::write_speed(&std::env::temp_dir(), DEVICE_TIME, flush_mib)?;
        println!("  device MiB/s {:.1}, or {:.1} without the last flush", speed.stored, speed.accepted);
        Ok(speed.stored)
    }

    /// Measures the p99 of `IdealBroker` in milliseconds, at this share of the highest rate of Kafka.
    fn ideal_p99(&self, arguments: &Arguments, durability: Durability, share: f64) -> Result<f64> {
        let _brokers = PausedProcesses::begin(self.pids()?)?;
        rustix::fs::sync();
        let Arguments { broker_core, client_core, .. } = *arguments;
        let records_per_second = share * self.kafkas_highest;
        let ideal = IdealBroker { durability, broker_core, client_core, records_per_second, record_size: 1024 };
        Ok(ideal.p99(&std::env::temp_dir(), Duration::from_secs(arguments.duration))?.as_secs_f64() * 1e3)
    }

    fn stop(mut self) -> Result<()> {
        self.reference.stop()?;
        self.pollux.stop()
    }
}

fn decimals(value: f64) -> usize {
    if value < 10.0 { 3 } else { 1 }
}

/// Measures all pairs. The reference goes first in every other pair. The device is measured before and after Pollux.
fn measure(arguments: &Arguments, scenario: &Scenario, pair: &BrokerPair) -> Result<Vec<Comparison>> {
    let seconds = scenario.duration.unwrap_or(arguments.duration);
    let ours = || pair.window(arguments, &pair.pollux, &[], (scenario.load, seconds));
    let (mut kept, mut speeds, mut dropped) = (Vec::new(), Vec::new(), 0);
    let mut ideals = Vec::new();
    for number in 0..arguments.pairs {
        if let Load::Share(share) = scenario.load
            && pair.rival == Rival::Kafka
        {
            ideals.push(pair.ideal_p99(arguments, durability(scenario.settings), share)?);
        }
        match scenario.reference {
            Reference::Broker(configs) => {
                let reference = || pair.window(arguments, &*pair.reference, configs, (scenario.load, seconds));
                let (theirs, ours) = if number % 2 == 0 {
                    let theirs = reference()?;
                    (theirs, ours()?)
                } else {
                    let ours = ours()?;
                    (reference()?, ours)
                };
                if !arguments.keep_disturbed && (theirs.is_disturbed() || ours.is_disturbed()) {
                    dropped += 1;
                } else {
                    kept.push((theirs, ours));
                }
            }
            Reference::Device { flush_mib } => {
                // The speed of a shared device changes, so it is measured before and after.
                let before = pair.device(flush_mib)?;
                let ours = ours()?;
                speeds.push(((before + pair.device(flush_mib)?) / 2.0, ours.sent.mib_per_second));
            }
        }
    }
    if let Some(ideal) = spread(&ideals) {
        println!("  p99 ms of a broker that only wakes up and writes: {ideal:.3}");
    }
    if dropped > 0 {
        println!("  {dropped} pairs were dropped because others took more than 1 % of a core");
    }
    if speeds.is_empty() {
        return Ok(compare::table(&kept));
    }
    let of = |each: fn(&(f64, f64)) -> f64| spread(&speeds.iter().map(each).collect::<Vec<_>>());
    let (reference, subject) = (of(|(device, _)| *device), of(|(_, ours)| *ours));
    let ratio = of(|(device, ours)| ours / device);
    let row = reference.zip(subject).zip(ratio);
    Ok(row
        .map(|((reference, subject), ratio)| Comparison { name: "MiB/s", reference, subject, ratio })
        .into_iter()
        .collect())
}

/// Runs a scenario. Returns how many targets were missed.
fn run_scenario(arguments: &Arguments, scenario: &Scenario, pair: &BrokerPair) -> Result<usize> {
    println!("{} ({})", scenario.name, scenario.settings.join(", "));
    let rows = measure(arguments, scenario, pair)?;
    rows.iter().for_each(|row| println!("  {row}"));
    if rows.is_empty() && pair.rival == Rival::OldPollux {
        return Err("no pair was undisturbed: add --keep-disturbed".into());
    }
    let mut missed = 0;
    for target in scenario.targets {
        let (text, held) = target.check(&rows).unwrap_or_else(|| ("no undisturbed pair to judge by".to_owned(), false));
        println!("  {}: {text}", if held { "held" } else { "MISSED" });
        missed += usize::from(!held);
    }
    Ok(missed)
}

/// Returns how many targets were missed.
fn run(arguments: &Arguments) -> Result<usize> {
    if let Some(Group::Workloads(options)) = &arguments.group {
        return options.run();
    }
    usage::pin_to(arguments.client_core)?;
    let chosen = |scenario: &&Scenario| {
        arguments.filters.is_empty()
            || arguments.filters.iter().any(|filter| scenario.name.starts_with(filter.as_str()))
    };
    let mut missed = 0;
    let chosen: Vec<&Scenario> = SCENARIOS.iter().filter(chosen).collect();
    // Scenarios with the same settings share their brokers and the warm-up.
    for scenarios in chosen.chunk_by(|a, b| a.settings == b.settings) {
        let pair = BrokerPair::start(arguments, scenarios[0].settings)?;
        for scenario in scenarios {
            missed += run_scenario(arguments, &pair.rival.adapt(scenario), &pair)?;
        }
        pair.stop()?;
    }
    Ok(missed)
}

fn main() -> ExitCode {
    match run(&Arguments::parse()) {
        Ok(0) => ExitCode::SUCCESS,
        Ok(missed) => {
            println!("{missed} targets were missed");
            ExitCode::FAILURE
        }
        Err(fault) => {
            println!("the comparison broke off: {fault}");
            ExitCode::FAILURE
        }
    }
}
