//! `conformance` runs the same cases against Apache Kafka and Pollux, and prints the differences.
#![forbid(unsafe_code)]

use clap::{Parser, ValueEnum};
use pollux_tests::cases::answers::KafkaAnswers;
use pollux_tests::cases::known::KnownDifferences;
use pollux_tests::cases::run::{Detail, Queue, Summary};
use pollux_tests::cases::stand::ComparedBrokers;
use pollux_tests::cases::tier::{self, TieredBroker};
use pollux_tests::cluster::{self, Product};
use pollux_tests::differential::{self, mask};
use pollux_tests::jvm::{Classes, Runner};
use pollux_tests::node::BrokerOptions;
use pollux_tests::node::secured_run::{Protection, SecuredRun};
use pollux_tests::node::wiring::{WiringArguments, WiringOptions};
use pollux_tests::node::{BrokerProcess, scratch_folder};
use pollux_tests::reference::Kafka;
use pollux_tests::subject::Pollux;
use pollux_tests::{Fault, Result, applications, cases};
use std::cell::RefCell;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use wire::ApiKey;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Brokers {
    /// Only Apache Kafka, to test the cases themselves
    Kafka,
    /// Apache Kafka twice, to find results that differ from run to run
    KafkaTwice,
    Pollux,
    /// Apache Kafka and Pollux, compared
    Both,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Recording {
    /// The cases whose stored answer is missing, or belongs to other jars or sources
    Missing,
    /// All cases whose answer can be stored
    All,
}

/// Compares Pollux with Apache Kafka.
#[derive(Parser)]
struct Arguments {
    #[arg(long, value_enum, default_value = "both")]
    against: Brokers,
    /// Run only cases whose name contains one of these words
    filters: Vec<String>,
    /// Leave out cases whose name contains one of these words
    #[arg(long)]
    without: Vec<String>,
    /// Run the applications that use transactions and groups, instead of the other cases
    #[arg(long)]
    applications: bool,
    /// Run the cases of tiered storage, instead of the other cases
    #[arg(long, conflicts_with_all = ["applications", "cluster", "tls", "nvme_tcp", "jobs", "repeat_timeouts"])]
    tiered: bool,
    /// A setting of Pollux as KEY=VALUE, for example cores=[0,1]
    #[arg(long = "set")]
    own: Vec<String>,
    #[command(flatten)]
    wiring: WiringArguments,
    /// Store the records of Pollux on SPDK's target for NVMe over TCP (nvme/SPDK.md)
    #[arg(long, conflicts_with = "over")]
    nvme_tcp: bool,
    /// Compare clusters of three nodes. Cases that start a node of their own are skipped
    #[arg(long, conflicts_with_all = ["over", "nvme_tcp"])]
    cluster: bool,
    /// Give all listeners and clients TLS
    #[arg(long, conflicts_with = "applications")]
    tls: bool,
    /// Run so many cases at the same time, each on its own nodes
    #[arg(long, default_value_t = 1)]
    jobs: usize,
    /// List the names of the cases
    #[arg(long)]
    list: bool,
    /// Print the answers of the first broker
    #[arg(long)]
    show: bool,
    /// Print so many differences for each case
    #[arg(long, default_value_t = 12)]
    differences: usize,
    /// Run cases about size at full size, which takes long: trap/idle-consumers, trap/large-topics,
    /// trap/order-of-replies, tools/many-transactions, raw/roles, and applications
    #[arg(long)]
    long: bool,
    /// Run a case once more if it has timed out. A case with a wrong answer is never repeated
    #[arg(long)]
    repeat_timeouts: bool,
    /// Count a skipped case as failed
    #[arg(long)]
    no_skips: bool,
    /// A file of known differences, one case and path per line; may be repeated. Any other difference fails the run
    #[arg(long, value_name = "FILE")]
    known: Vec<std::path::PathBuf>,
    /// A file of Kafka's answers. Kafka runs a case only if its answer is missing, stale, or not that of Pollux
    #[arg(long, value_name = "FILE", conflicts_with_all = ["against", "applications", "tiered", "cluster", "tls", "long", "over"])]
    answers: Option<std::path::PathBuf>,
    /// Run these cases against both brokers, and store the answers of those that pass
    #[arg(long, value_enum, requires = "answers")]
    record: Option<Recording>,
}

impl Arguments {
    fn products(&self) -> &[Product] {
        match self.against {
            Brokers::Kafka => &[Product::Kafka],
            Brokers::KafkaTwice => &[Product::Kafka, Product::Kafka],
            Brokers::Pollux => &[Product::Pollux],
            Brokers::Both => &[Product::Kafka, Product::Pollux],
        }
    }

    fn is_chosen(&self, case: &str) -> bool {
        let has_any = |words: &[String]| words.iter().any(|word| case.contains(word.as_str()));
        (self.filters.is_empty() || has_any(&self.filters)) && !has_any(&self.without)
    }

    fn detail(&self) -> Detail {
        Detail { answers: self.show, differences: self.differences, long: self.long }
    }
}

fn start(arguments: &Arguments, product: Product, options: &BrokerOptions) -> Result<Box<dyn BrokerProcess>> {
    Ok(match product {
        _ if arguments.cluster => Box::new(cluster::for_conformance(product, options)?),
        Product::Kafka => Box::new(Kafka::start_new(options)?),
        Product::Pollux => Box::new(Pollux::start_new(options)?),
    })
}

/// Starts another set of nodes, with its own log.
fn stand(arguments: &Arguments, classes: &Arc<Classes>, scratch: &tempfile::TempDir) -> Result<ComparedBrokers> {
    static NUMBER: AtomicUsize = AtomicUsize::new(0);
    let log = scratch.path().join(format!("log-{}", NUMBER.fetch_add(1, Ordering::Relaxed)));
    let java = RefCell::new(Runner::start(classes, &log)?);
    let mut options = BrokerOptions {
        settings: differential::broker_settings(),
        own: arguments.own.clone(),
        nvme_tcp: arguments.nvme_tcp,
        ..BrokerOptions::default()
    };
    if arguments.applications {
        options.settings.extend(applications::broker_settings());
    }
    let deferred_kafka = arguments.answers.is_some().then(|| options.clone());
    let products = if deferred_kafka.is_some() { &[Product::Pollux] } else { arguments.products() };
    let brokers = products.iter().map(|product| start(arguments, *product, &options));
    Ok(ComparedBrokers { brokers: brokers.collect::<Result<_>>()?, java, deferred_kafka })
}

fn run_tiered(arguments: &Arguments) -> Result<bool> {
    let mut names = tier::names();
    names.retain(|name| arguments.is_chosen(name));
    if arguments.list {
        println!("{}", names.join("\n"));
        return Ok(true);
    }
    let known = KnownDifferences::read(&arguments.known)?;
    let start_one =
        |product: &Product| TieredBroker::start(&arguments.own, |options| start(arguments, *product, options));
    let brokers: Vec<_> = arguments.products().iter().map(start_one).collect::<Result<_>>()?;
    Ok(conclude(arguments, &tier::run(&brokers, &names, &known, arguments.detail())?, &known))
}

fn run(arguments: &Arguments) -> Result<bool> {
    arguments.wiring.apply()?;
    if arguments.tiered {
        return run_tiered(arguments);
    }
    let is_on_loopback = WiringOptions::of_program().is_none();
    let _client_file = arguments.tls.then(|| SecuredRun::begin(Protection::Tls, is_on_loopback)).transpose()?;
    let scratch = scratch_folder("runner")?;
    let classes = Arc::new(Classes::compile()?);
    let first = stand(arguments, &classes, &scratch)?;
    let subject = first.brokers.last().ok_or("a broker was started")?;
    let mut advertised = differential::advertised_apis(subject.address())?;
    if subject.name() == "kafka" {
        // Kafka has APIs for which there is no script yet. A script is only required for APIs that Pollux has.
        let scripted: Vec<ApiKey> = differential::scripts::apis().collect();
        advertised.retain(|api, _| scripted.contains(api));
    }
    let served: Vec<ApiKey> = advertised.keys().copied().collect();
    let java = first.java.borrow_mut().cases()?;
    let cases = if arguments.applications { applications::cases() } else { cases::all(&java, &advertised) };
    let mut chosen: Vec<usize> = (0..cases.len()).filter(|number| arguments.is_chosen(&cases[*number].name)).collect();
    let mut answers = arguments.answers.as_ref().map(|file| KafkaAnswers::read(file, &cases)).transpose()?;
    if let Some(recording) = arguments.record
        && let Some(answers) = &mut answers
    {
        if recording == Recording::All {
            chosen.iter().for_each(|number| answers.forget(&cases[*number].name));
        }
        chosen.retain(|number| answers.lacks(&cases[*number].name));
        println!("{} answers are to be recorded", chosen.len());
    }
    if arguments.list || (arguments.record.is_some() && chosen.is_empty()) {
        chosen.iter().for_each(|number| println!("{}", cases[*number].name));
        first.stop()?;
        return Ok(true);
    }
    mask::print();
    let known = KnownDifferences::read(&arguments.known)?;
    let queue = Queue {
        cases: &cases,
        chosen: &chosen,
        answers: answers.as_ref(),
        served: &served,
        known: &known,
        detail: arguments.detail(),
        repeats_timeouts: arguments.repeat_timeouts,
    };
    let more = arguments.jobs.saturating_sub(1);
    let summary = queue.run(first, more, || stand(arguments, &classes, &scratch));
    match answers {
        // A recording that broke off keeps what it has.
        Some(answers) if arguments.record.is_some() => answers.write()?,
        Some(answers) => answers.print_outdated(),
        None => {}
    }
    Ok(conclude(arguments, &summary?, &known))
}

/// Prints the summary, and returns whether the run has passed.
fn conclude(arguments: &Arguments, summary: &Summary, known: &KnownDifferences) -> bool {
    for line in known.stale() {
        println!("listed as a known difference, and equal: {line}");
    }
    summary.print();
    let ran = !(summary.passed.is_empty() && summary.failed.is_empty());
    if !ran {
        println!("no case has run");
    }
    let skips = arguments.no_skips && !summary.skipped.is_empty();
    ran && summary.failed.is_empty() && !skips
}

fn main() -> ExitCode {
    let report = |fault: Fault| {
        println!("the run broke off: {fault}");
        ExitCode::FAILURE
    };
    match run(&Arguments::parse()) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(fault) => report(fault),
    }
}
