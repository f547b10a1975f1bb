//! The scenario `commit`: producers commit small transactions in quick succession, in Apache Kafka and in Pollux.

use crate::load_client::{Commits, Library, LoadClient, PARTITIONS, TOPIC};
use crate::setup::{Setup, on_cores};
use crate::state_topic::STATE_TOPIC;
use base::SortedMap;
use harness::reference::Kafka;
use harness::subject::Pollux;
use harness::topics::{change_setting, prepare_topic};
use harness::usage::{self, PausedProcesses};
use harness::{BrokerProcess, NODE_PATIENCE, Result, wait};
use perf::committed::CommittedReader;
use perf::compare::{Comparison, spread};
use std::time::Duration;

/// The brokers are a node of Pollux for each of these, and then Apache Kafka.
const DURABILITIES: [&str; 2] = ["flush", "cache"];
const KAFKA_INDEX: usize = DURABILITIES.len();

/// A broker with one of its settings. Each side has a window in each round.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Side {
    name: &'static str,
    broker_index: usize,
    /// One Kafka serves as two sides, so both are equally warm.
    flush_messages: Option<i64>,
}

const FLUSH: Side = Side { name: DURABILITIES[0], broker_index: 0, flush_messages: None };
const CACHE: Side = Side { name: DURABILITIES[1], broker_index: 1, flush_messages: None };
const KAFKA: Side = Side { name: "kafka", broker_index: KAFKA_INDEX, flush_messages: Some(i64::MAX) };
const FLUSHING_KAFKA: Side = Side { name: "kafka flush", broker_index: KAFKA_INDEX, flush_messages: Some(1) };
const SIDES: [Side; 4] = [FLUSH, CACHE, KAFKA, FLUSHING_KAFKA];
/// Pollux, Kafka, and whether Pollux must be better. It must if both make the same promise: both flush before they
/// answer, or neither does.
const COMPARISONS: [(Side, Side, bool); 3] =
    [(CACHE, KAFKA, true), (FLUSH, FLUSHING_KAFKA, true), (FLUSH, KAFKA, false)];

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
    /// Leave out Apache Kafka, and judge nothing
    #[arg(long)]
    pollux_only: bool,
}

/// A broker that is stopped with SIGSTOP unless it is measured.
struct MeasuredBroker {
    paused: Option<PausedProcesses>,
    broker: Box<dyn BrokerProcess>,
    reader: CommittedReader,
}

impl MeasuredBroker {
    fn new(broker: Box<dyn BrokerProcess>) -> Result<MeasuredBroker> {
        prepare_topic(broker.address(), TOPIC, PARTITIONS, &[])?;
        let reader = CommittedReader::new(broker.address(), TOPIC, PARTITIONS)?;
        Ok(MeasuredBroker { paused: Some(PausedProcesses::begin(broker.pids()?)?), broker, reader })
    }

    /// Resumes Kafka, and makes it flush the topic and `__transaction_state` after every `count` records.
    fn set_flush_messages(&mut self, count: i64) -> Result<()> {
        self.paused = None;
        let change = |topic| change_setting(self.broker.address(), topic, "flush.messages", &count.to_string());
        [TOPIC, STATE_TOPIC].into_iter().try_for_each(change)
    }

    /// Runs one load, checks that its records have arrived, and prints its figures under `name`.
    fn measure(
        &mut self,
        name: &str,
        client: &mut LoadClient,
        (producers, records): (u32, u32),
        window: Duration,
    ) -> Result<Commits> {
        // The writes of earlier windows must not disturb this one.
        rustix::fs::sync();
        self.paused = None;
        let (pids, client_pid) = (self.broker.pids()?, client.pid());
        let usage = || Result::Ok([usage::usage(&pids)?.cpu, usage::usage(&[client_pid])?.cpu]);
        let before = usage()?;
        let commits = client.run(self.broker.address(), producers, records, window);
        let commits = commits.map_err(|fault| format!("{name}: {fault}\n{}", self.broker.log_tail()))?;
        let after = usage()?;
        self.check_arrival(commits.transactions() * u64::from(records)).map_err(|fault| format!("{name}: {fault}"))?;
        self.paused = Some(PausedProcesses::begin(pids)?);
        let [rate, p50, p99] = FIGURES.map(|(_, figure, _)| figure(&commits));
        let [broker_us, client_us] =
            [0, 1].map(|at| (after[at] - before[at]).as_micros() / u128::from(commits.transactions()));
        println!(
            "  {name:11} {rate:6.0} transactions/s, p50 {p50:7.3} ms, p99 {p99:7.3} ms; \
             CPU for each: broker {broker_us} us, client {client_us} us"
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
        Err(format!("{sent} records were committed, and a consumer finds {found}: {waited:?}").into())
    }

    fn stop(mut self) -> Result<()> {
        self.paused = None;
        self.broker.stop()
    }
}

impl CommitOptions {
    /// Returns false if a figure of Pollux is not better than that of Kafka with the same promise.
    pub fn run(&self, setup: &Setup) -> Result<bool> {
        let start = |library: &Library| LoadClient::start(*library, &on_cores(&self.client_cores));
        let mut clients = self.libraries.iter().map(start).collect::<Result<Vec<_>>>()?;
        let mut brokers = self.start_brokers(setup, &mut clients)?;
        let mut missed = Vec::new();
        for client in &mut clients {
            for producers in &self.producers {
                let load = format!("{:?}, {producers} producers", client.library());
                println!("commit: {load}");
                let mut results: SortedMap<Side, Vec<Commits>> = SortedMap::new();
                for round in 0..usize::from(setup.pairs()) {
                    for side in SIDES.into_iter().cycle().skip(round).take(SIDES.len()) {
                        let Some(broker) = brokers.get_mut(side.broker_index) else { continue };
                        if let Some(count) = side.flush_messages {
                            broker.set_flush_messages(count)?;
                        }
                        let window = Duration::from_secs(self.seconds);
                        let commits = broker.measure(side.name, client, (*producers, self.records), window)?;
                        results.entry(side).or_default().push(commits);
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
            let mut pollux = MeasuredBroker::new(Box::new(Pollux::start_new(&options)?))?;
            for client in clients.iter_mut() {
                pollux.measure(durability, client, (most, self.records), POLLUX_WARM_UP)?;
            }
            brokers.push(pollux);
        }
        if !self.pollux_only {
            let mut kafka = MeasuredBroker::new(Box::new(Kafka::start_new(&setup.broker_options(&[]))?))?;
            let mut rounds = vec![most; WARM_UP_ROUNDS];
            rounds.extend(self.producers.iter().filter(|producers| **producers != most));
            let window = Duration::from_secs(self.warm_up) / u32::try_from(rounds.len() * clients.len())?;
            for producers in rounds {
                for client in clients.iter_mut() {
                    kafka.measure(KAFKA.name, client, (producers, self.records), window)?;
                }
            }
            brokers.push(kafka);
        }
        Ok(brokers)
    }
}

/// Prints the medians of one load. Returns the figures that miss.
fn report(results: &SortedMap<Side, Vec<Commits>>) -> Vec<String> {
    let mut missed = Vec::new();
    for (pollux, kafka, is_judged) in COMPARISONS {
        let sides = format!("{} against {}", pollux.name, kafka.name);
        for (name, figure, more_is_better) in FIGURES {
            let [subject, reference] =
                [pollux, kafka].map(|side| results.get(&side).into_iter().flatten().map(figure).collect::<Vec<_>>());
            if let Some(row) = Comparison::of_pairs(name, &reference, &subject) {
                println!("  {sides}{}: {row}", if is_judged { " (required: better)" } else { " (not judged)" });
                let is_better = if more_is_better { row.ratio.median > 1.0 } else { row.ratio.median < 1.0 };
                if is_judged && !is_better {
                    missed.push(format!("{sides}: the ratio of {name} is {:.3}", row.ratio));
                }
            } else if let Some(alone) = spread(&subject).filter(|_| is_judged) {
                println!("  {}: {name:14} {alone:9.3}", pollux.name);
            }
        }
    }
    missed
}
