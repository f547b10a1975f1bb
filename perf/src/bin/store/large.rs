//! The case `large`: a very large record in a compacted topic is stored, superseded, compacted and read back.

use crate::setup::{Setup, verdict};
use base::Random;
use batch::BatchBuilder;
use harness::topics::{LogDirSpace, prepare_topic};
use harness::{BrokerProcess, NODE_PATIENCE, Result, wait};
use perf::client::{Connection, produce_request};
use perf::committed::CommittedReader;
use perf::loads::produce::{PRODUCE_VERSION, before_now, check_produced};
use perf::restarts::kill;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

const TOPIC: &str = "large";
const BROKER_SETTINGS: [(&str, &str); 1] = [("log.cleaner.backoff.ms", "100")];
/// Kafka keeps a request, the map of its cleaner and two buffers of the largest batch on its heap.
const KAFKA_HEAP: [&str; 1] = ["-Xmx2G"];
/// The age of the large records. It exceeds the default of `segment.ms`, so a record of today begins a new segment.
const AGE: Duration = Duration::from_secs(8 * 24 * 3600);

#[derive(clap::Args)]
pub struct LargeOptions {
    /// The size of the record's value
    #[arg(long, default_value_t = 90, default_value_if("quick", "true", "20"))]
    #[arg(value_parser = clap::value_parser!(u64).range(1..100))]
    record_mib: u64,
    /// The size of Pollux's namespace
    #[arg(long, default_value_t = 1024)]
    mib: u64,
    /// Leave Apache Kafka out
    #[arg(long)]
    pollux_only: bool,
    #[command(flatten)]
    setup: Setup,
}

#[derive(PartialEq)]
struct KeyedRecord {
    key: Vec<u8>,
    value: Vec<u8>,
}

impl LargeOptions {
    /// Returns whether the requirement holds.
    pub fn run(&self) -> Result<bool> {
        println!("large: a record of {} MiB", self.record_mib);
        let mut holds = true;
        if !self.pollux_only {
            holds &= report("kafka", self.supersede(&self.setup.kafka(&BROKER_SETTINGS, &KAFKA_HEAP)?).map(drop));
        }
        let mut pollux = self.setup.pollux(self.mib, &BROKER_SETTINGS)?;
        let outcome = self.supersede(&pollux).and_then(|remaining| {
            kill(&mut pollux)?;
            step("pollux", "start after kill -9, and read", || {
                pollux.start()?;
                self.prepare_topic(pollux.address())?;
                expect_records(pollux.address(), &remaining)
            })
        });
        Ok(holds & report("pollux", outcome))
    }

    /// Creates the topic unless it exists, and waits until it is served.
    fn prepare_topic(&self, broker: SocketAddr) -> Result<()> {
        let batch_bytes_max = ((self.record_mib + 1) << 20).to_string();
        Ok(prepare_topic(broker, TOPIC, 1, &[("cleanup.policy", "compact"), ("max.message.bytes", &batch_bytes_max)])?)
    }

    fn large_record(&self, seed: u64) -> KeyedRecord {
        let mut value = vec![0; (self.record_mib << 20) as usize];
        Random::from_seed(seed).fill(&mut value);
        KeyedRecord { key: b"large".to_vec(), value }
    }

    /// Both large records share a segment, so the cleaner must drop one and copy the other. Returns what remains.
    fn supersede(&self, node: &dyn BrokerProcess) -> Result<[KeyedRecord; 2]> {
        let broker = node.address();
        let name = node.name();
        let first = self.large_record(1);
        let remaining = [self.large_record(2), KeyedRecord { key: b"last".to_vec(), value: b"small".to_vec() }];
        step(name, "create the topic", || self.prepare_topic(broker))?;
        step(name, "store", || produce(broker, &first, AGE))?;
        step(name, "read", || expect_records(broker, std::slice::from_ref(&first)))?;
        step(name, "supersede", || produce(broker, &remaining[0], AGE))?;
        step(name, "compact", || {
            produce(broker, &remaining[1], Duration::ZERO)?;
            let has_shrunk = || Ok((LogDirSpace::describe(broker)?.held_bytes() < self.record_mib << 21).then_some(()));
            wait::until("the cleaner to remove the first record", NODE_PATIENCE, has_shrunk)
        })?;
        step(name, "read what remains", || expect_records(broker, &remaining))?;
        Ok(remaining)
    }
}

/// Prints the time of the work, or names the step in its error.
fn step(broker: &str, name: &str, work: impl FnOnce() -> Result<()>) -> Result<()> {
    let began = Instant::now();
    work().map_err(|fault| format!("{name}: {fault}"))?;
    println!("  {broker:7} {name:30} {:7.2} s", began.elapsed().as_secs_f64());
    Ok(())
}

fn report(broker: &str, outcome: Result<()>) -> bool {
    match outcome {
        Ok(()) => verdict(true, &format!("{broker} has stored, compacted and returned the record")),
        Err(fault) => verdict(false, &format!("{broker} could not {fault}")),
    }
}

fn produce(broker: SocketAddr, record: &KeyedRecord, age: Duration) -> Result<()> {
    let batch = BatchBuilder::new().append(before_now(age)?, Some(&record.key), Some(&record.value), &[]).build();
    let request = produce_request(TOPIC, 0, batch.into(), -1, NODE_PATIENCE);
    check_produced(&Connection::open(broker, NODE_PATIENCE)?.call(PRODUCE_VERSION, &request)?)
}

/// Fails unless the topic has exactly these records.
fn expect_records(broker: SocketAddr, expected: &[KeyedRecord]) -> Result<()> {
    let mut found = Vec::new();
    CommittedReader::new(broker, TOPIC, 1)?.read(|record| {
        let key = record.key.unwrap_or_default().to_vec();
        found.push(KeyedRecord { key, value: record.value.unwrap_or_default().to_vec() });
    })?;
    if found == expected {
        return Ok(());
    }
    Err(format!("the topic has {} records, which differ from the {} expected", found.len(), expected.len()).into())
}
