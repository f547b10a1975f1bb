//! The case `backlog`: what consumers that are far behind cost the device and a producer.

use crate::setup::{READ_RATIO_MIN, Setup, drop_from_page_cache, in_mib, verdict};
use harness::topics::prepare_topic;
use harness::usage::device_bytes_read;
use harness::{BrokerProcess, Result};
use perf::compare::{judge, spread};
use perf::loads::numbered_topics::NumberedTopics;
use perf::loads::paced_producer::produce_during;
use std::num::{NonZeroU16, NonZeroU32, NonZeroUsize};
use std::ops::Range;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

const CONSUMERS: usize = 3;
const READ_RATIO_MAX: f64 = 1.2;
const PRODUCER_TOPIC: &str = "beside";
/// Kafka handles one request of a connection at a time, so a single connection would measure its queue.
const PRODUCER_CONNECTIONS: usize = 8;
/// The time that the producer of a later round gets to reach its rate.
const LEAD_TIME: Duration = Duration::from_millis(500);
const MB: usize = 1_000_000;
/// The namespace has so many MiB beside one and a half times the old records.
const SPARE_MIB: u64 = 2048;

#[derive(clap::Args)]
pub struct BacklogOptions {
    /// Each consumer stays at least so many MB behind the end of the topic
    #[arg(long, default_value_t = 10_000, default_value_if("quick", "true", "100"))]
    behind_mb: usize,
    /// What each consumer reads in a round
    #[arg(long, default_value = "1000", default_value_if("quick", "true", "50"))]
    read_mb: NonZeroUsize,
    /// The partitions of the topic that the consumers read
    #[arg(long, default_value = "32", default_value_if("quick", "true", "4"))]
    partitions: NonZeroUsize,
    /// The size of the batches that the consumers read
    #[arg(long, default_value = "16384")]
    batch_bytes: NonZeroUsize,
    /// Requests a second of the producer
    #[arg(long, default_value = "5000")]
    rate: NonZeroU32,
    /// Seconds in which the producer runs before the first round, so that the JVM compiles its path
    #[arg(long, default_value_t = 8, default_value_if("quick", "true", "2"))]
    warm_up: u64,
    /// Seconds of the window without consumers
    #[arg(long, default_value_t = 2, default_value_if("quick", "true", "1"))]
    window: u64,
    #[arg(long, default_value = "3", default_value_if("quick", "true", "1"))]
    rounds: NonZeroU16,
    /// Leave Apache Kafka out
    #[arg(long)]
    pollux_only: bool,
    #[command(flatten)]
    setup: Setup,
}

/// The figures of one round.
struct Round {
    /// Bytes from the device for each byte that the consumers got.
    read_ratio: f64,
    consumed_mib_per_second: f64,
    p99_alone: f64,
    p99_beside_consumers: f64,
}

impl BacklogOptions {
    /// Returns whether the requirement holds.
    pub fn run(&self) -> Result<bool> {
        let BacklogOptions { behind_mb, read_mb, batch_bytes, rate, .. } = *self;
        println!("backlog: {CONSUMERS} consumers are {behind_mb} MB behind, beside {rate} produce requests a second");
        println!("  each reads {read_mb} MB in batches of {batch_bytes} bytes");
        // Kafka ends with this block, and its data is removed before Pollux starts.
        if !self.pollux_only {
            let kafka = self.setup.kafka(&[], &[])?;
            self.measure(&kafka, &kafka.data())?;
        }
        let old_mib = ((behind_mb + CONSUMERS * read_mb.get()) * MB) as u64 >> 20;
        let pollux = self.setup.pollux(old_mib * 3 / 2 + SPARE_MIB, &[])?;
        let ratios: Vec<f64> = self.measure(&pollux, pollux.data())?.iter().map(|round| round.read_ratio).collect();
        let ratios = spread(&ratios).ok_or("no round was measured")?;
        if ratios.min < READ_RATIO_MIN {
            return Ok(verdict(false, "a cache has served the consumers: raise --read-mb, or put TMPDIR on a disk"));
        }
        Ok(judge("the largest ratio of device bytes to consumed bytes", ratios.max, READ_RATIO_MAX))
    }

    /// The number of batches in each partition that make up so many MB in the topic.
    fn offsets_of(&self, mb: usize) -> usize {
        (mb * MB).div_ceil(self.partitions.get() * self.batch_bytes.get())
    }

    fn measure(&self, node: &dyn BrokerProcess, data: &Path) -> Result<Vec<Round>> {
        let began = Instant::now();
        prepare_topic(node.address(), PRODUCER_TOPIC, 1, &[])?;
        let mut topics = NumberedTopics::create(node.address(), self.partitions.get())?;
        let offsets = self.offsets_of(self.behind_mb) + CONSUMERS * self.offsets_of(self.read_mb.get());
        topics.send_rounds(offsets, self.batch_bytes.get())?;
        println!("  {} took {:.0} MiB in {:.0?}", node.name(), in_mib(topics.acknowledged_bytes()), began.elapsed());
        let mut rounds = Vec::new();
        for _ in 0..self.rounds.get() {
            rustix::fs::sync();
            drop_from_page_cache(data)?;
            let lead_time = if rounds.is_empty() { Duration::from_secs(self.warm_up) } else { LEAD_TIME };
            rounds.push(self.round(node, &topics, lead_time)?);
        }
        let print = |name: &str, figure: fn(&Round) -> f64| {
            if let Some(figures) = spread(&rounds.iter().map(figure).collect::<Vec<_>>()) {
                println!("    {name:38} {figures:9.3}");
            }
        };
        print("device bytes per consumed byte", |round| round.read_ratio);
        print("consumed MiB/s", |round| round.consumed_mib_per_second);
        print("p99 of produce in ms, alone", |round| round.p99_alone);
        print("p99 of produce in ms, with consumers", |round| round.p99_beside_consumers);
        Ok(rounds)
    }

    /// The producer runs for `lead_time` before the first window.
    fn round(&self, node: &dyn BrokerProcess, topics: &NumberedTopics, lead_time: Duration) -> Result<Round> {
        let pids = node.pids()?;
        let window = Duration::from_secs(self.window);
        let windows = || {
            thread::sleep(lead_time);
            let alone_began = Instant::now();
            thread::sleep(window);
            let read_before = device_bytes_read(&pids)?;
            let consumers_began = Instant::now();
            let consumed_bytes = self.consume(topics)?;
            Ok(Windows {
                alone: alone_began..consumers_began,
                beside_consumers: consumers_began..Instant::now(),
                device_bytes: device_bytes_read(&pids)? - read_before,
                consumed_bytes,
            })
        };
        let (windows, requests) =
            produce_during(node.address(), PRODUCER_TOPIC, self.rate.get(), PRODUCER_CONNECTIONS, windows)?;
        let consuming = windows.beside_consumers.end - windows.beside_consumers.start;
        Ok(Round {
            read_ratio: windows.device_bytes as f64 / windows.consumed_bytes as f64,
            consumed_mib_per_second: in_mib(windows.consumed_bytes) / consuming.as_secs_f64(),
            p99_alone: requests.percentile(99, &[&windows.alone]),
            p99_beside_consumers: requests.percentile(99, &[&windows.beside_consumers]),
        })
    }

    /// Lets each consumer read its own part of the oldest records. Returns the bytes that they got together.
    fn consume(&self, topics: &NumberedTopics) -> Result<u64> {
        let part = self.offsets_of(self.read_mb.get());
        thread::scope(|scope| {
            let start = |consumer| scope.spawn(move || topics.read(consumer * part..(consumer + 1) * part));
            let consumers: Vec<_> = (0..CONSUMERS).map(start).collect();
            consumers.into_iter().map(|consumer| consumer.join().map_err(|_| "a consumer panicked")?).sum()
        })
    }
}

/// The two windows of a round, and the bytes of the second one.
struct Windows {
    alone: Range<Instant>,
    beside_consumers: Range<Instant>,
    device_bytes: u64,
    consumed_bytes: u64,
}
