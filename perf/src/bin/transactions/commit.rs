//! The scenario `commit`: producers commit small transactions in quick succession, in Apache Kafka and in Pollux.

use crate::load_client::{Commits, Library, LoadClient, PARTITIONS, TOPIC};
use crate::setup::{Setup, on_cores};
use perf::committed::CommittedReader;
use perf::compare::{Comparison, spread};
use perf::nodes::reference::Kafka;
use perf::nodes::subject::Pollux;
use perf::nodes::{BrokerProcess, NODE_PATIENCE, Result, wait};
use perf::process::{self, PausedProcesses};
use perf::topics::prepare_topic;
use std::time::Duration;

const KAFKA: &str = "kafka";
const DURABILITIES: [&str; 2] = ["flush", "cache"];
/// Kafka's warm-up has so many rounds with the most producers, and then one round with each other number.
const WARM_UP_ROUNDS: usize = 3;
/// Pollux compiles nothing at run time. Its warm-up creates the coordinator's topic, and fills the caches.
const POLLUX_WARM_UP: Duration = Duration::from_secs(1);

/// The name of a figure, how to get it, and whether more is better.
type Figure = (&'static str, fn(&Commits) -> f64, bool);
const FIGURES: [Figure; 3] = [
    ("transactions/s", Commits::per_second, true),
    ("p50 ms", |commits| commits.percentile_ms(50), false),
    ("p99 ms", |commits| commits.percentile_ms(99), false),
];

#[derive(clap::Args)]
#[command(next_help_heading = "Options of commit")]
pub struct CommitOptions {
    /// Seconds of each window
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u64).range(1..))]
    seconds: u64,
    /// Seconds of Kafka's warm-up
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..))]
    warm_up: u64,
    /// The client libraries, with commas between
    #[arg(long, value_delimiter = ',', default_value = "java,librdkafka")]
    libraries: Vec<Library>,
    /// The numbers of producers, with commas between
    #[arg(long, value_delimiter = ',', default_value = "1,50", value_parser = clap::value_parser!(u32).range(1..))]
    producers: Vec<u32>,
    /// Records in a transaction. Each goes to another partition
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    records: u32,
    /// The CPUs of the clients, as for taskset
    #[arg(long, default_value = "0,1")]
    client_cores: String,
    /// Let Kafka flush every record before it answers, as Pollux does by default
    #[arg(long)]
    kafka_flushes: bool,
    /// Leave out Apache Kafka, and judge nothing
    #[arg(long)]
    pollux_only: bool,
}

/// A broker that is stopped with SIGSTOP unless it is measured.
struct MeasuredBroker {
    name: &'static str,
    paused: Option<PausedProcesses>,
    broker: Box<dyn BrokerProcess>,
    reader: CommittedReader,
}

impl MeasuredBroker {
    fn new(name: &'static str, broker: Box<dyn BrokerProcess>) -> Result<MeasuredBroker> {
        prepare_topic(broker.address(), TOPIC, PARTITIONS, &[])?;
        let reader = CommittedReader::new(broker.address(), TOPIC, PARTITIONS)?;
        Ok(MeasuredBroker { name, paused: Some(PausedProcesses::begin(broker.pids()?)?), broker, reader })
    }

    /// Runs one load, checks that its records have arrived, and prints its figures.
    fn measure(&mut self, client: &mut LoadClient, producers: u32, records: u32, window: Duration) -> Result<Commits> {
        // The writes of earlier windows must not disturb this one.
        rustix::fs::sync();
        self.paused = None;
        let (pids, client_pid) = (self.broker.pids()?, client.pid());
        let usage = || Result::Ok([process::usage(&pids)?.cpu, process::usage(&[client_pid])?.cpu]);
        let before = usage()?;
        let commits = client.run(self.broker.address(), producers, records, window);
        let commits = commits.map_err(|fault| format!("{}: {fault}\n{}", self.name, self.broker.log_tail()))?;
        let after = usage()?;
        self.check_arrival(commits.transactions() * u64::from(records))?;
        self.paused = Some(PausedProcesses::begin(pids)?);
        let [rate, p50, p99] = FIGURES.map(|(_, figure, _)| figure(&commits));
        let [broker_us, client_us] =
            [0, 1].map(|at| (after[at] - before[at]).as_micros() / u128::from(commits.transactions()));
        println!(
            "  {:5} {rate:6.0} transactions/s, p50 {p50:7.3} ms, p99 {p99:7.3} ms; \
             CPU for each: broker {broker_us} us, client {client_us} us",
            self.name
        );
        Ok(commits)
    }

    fn check_arrival(&mut self, sent: u64) -> Result<()> {
        let mut found = 0;
        // The last markers may follow the answers to the commits.
        let waited = wait::until("the committed records", NODE_PATIENCE, || {
            self.reader.read(|_| found += 1)?;
            Ok((found >= sent).then_some(()))
        });
        if found == sent {
            return waited;
        }
        Err(format!("{}: {sent} records were committed, and a consumer finds {found}: {waited:?}", self.name).into())
    }

    fn stop(mut self) -> Result<()> {
        self.paused = None;
        self.broker.stop()
    }
}

impl CommitOptions {
    /// Returns whether each figure of Pollux is better than Kafka's.
    pub fn run(&self, setup: &Setup) -> Result<bool> {
        let start = |library: &Library| LoadClient::start(*library, &on_cores(&self.client_cores));
        let mut clients = self.libraries.iter().map(start).collect::<Result<Vec<_>>>()?;
        let mut brokers = self.start_brokers(setup, &mut clients)?;
        let mut missed = Vec::new();
        for client in &mut clients {
            for producers in &self.producers {
                let load = format!("{:?}, {producers} producers", client.library());
                println!("commit: {load}");
                let mut results: Vec<Vec<Commits>> = brokers.iter().map(|_| Vec::new()).collect();
                for pair in 0..usize::from(setup.pairs()) {
                    for index in (pair..pair + brokers.len()).map(|turn| turn % results.len()).collect::<Vec<_>>() {
                        let window = Duration::from_secs(self.seconds);
                        results[index].push(brokers[index].measure(client, *producers, self.records, window)?);
                    }
                }
                missed.extend(report(&results).into_iter().map(|figure| format!("{load}, {figure}")));
            }
        }
        brokers.into_iter().try_for_each(MeasuredBroker::stop)?;
        missed.iter().for_each(|figure| println!("MISSED: {figure}"));
        Ok(missed.is_empty())
    }

    /// Starts and warms up a node of Pollux for each of `DURABILITIES`, and then Kafka.
    fn start_brokers(&self, setup: &Setup, clients: &mut [LoadClient]) -> Result<Vec<MeasuredBroker>> {
        println!("commit: warm-up");
        let most = self.producers.iter().copied().max().unwrap_or(1);
        let mut brokers = Vec::new();
        for durability in DURABILITIES {
            let mut options = setup.broker_options(&[]);
            options.own.push(format!("durability=\"{durability}\""));
            let mut pollux = MeasuredBroker::new(durability, Box::new(Pollux::start_new(&options)?))?;
            for client in clients.iter_mut() {
                pollux.measure(client, most, self.records, POLLUX_WARM_UP)?;
            }
            brokers.push(pollux);
        }
        if !self.pollux_only {
            let flushes = self.kafka_flushes.then_some(("log.flush.interval.messages", 1));
            let mut kafka =
                MeasuredBroker::new(KAFKA, Box::new(Kafka::start_new(&setup.broker_options(flushes.as_slice()))?))?;
            let mut rounds = vec![most; WARM_UP_ROUNDS];
            rounds.extend(self.producers.iter().filter(|producers| **producers != most));
            let window = Duration::from_secs(self.warm_up) / u32::try_from(rounds.len() * clients.len())?;
            for producers in rounds {
                for client in clients.iter_mut() {
                    kafka.measure(client, producers, self.records, window)?;
                }
            }
            brokers.push(kafka);
        }
        Ok(brokers)
    }
}

/// Prints the medians of one load. `results` has the order of the brokers. Returns the figures that miss.
fn report(results: &[Vec<Commits>]) -> Vec<String> {
    let (pollux, kafka) = results.split_at(DURABILITIES.len());
    let mut missed = Vec::new();
    for (durability, windows) in DURABILITIES.iter().zip(pollux) {
        for (name, figure, more_is_better) in FIGURES {
            let subject: Vec<f64> = windows.iter().map(figure).collect();
            let reference: Vec<f64> = kafka.iter().flatten().map(figure).collect();
            if let Some(row) = Comparison::of_pairs(name, &reference, &subject) {
                println!("  {durability}: {row}");
                let is_better = if more_is_better { row.ratio.median > 1.0 } else { row.ratio.median < 1.0 };
                if !is_better {
                    missed.push(format!("{durability}: the ratio of {name} to Kafka's is {:.3}", row.ratio));
                }
            } else if let Some(alone) = spread(&subject) {
                println!("  {durability}: {name:14} {alone:9.3}");
            }
        }
    }
    missed
}
