//! The scenarios `clean` and `clean-producing`: Apache Kafka and Pollux clean the same log in turns.

use crate::cleaning_broker::CleaningBroker;
use crate::keyed_log::{KeyedLog, LogContents, read_partition};
use crate::setup::{MIB, Setup};
use harness::reference::Kafka;
use harness::subject::Pollux;
use harness::topics::{change_setting, delete_topic, prepare_topic};
use harness::usage::{self, PausedProcesses};
use harness::{Result, wait};
use perf::compare::{Comparison, judge, spread};
use perf::loads::paced_producer::{RequestTimes, produce_during};
use perf::restarts::CLEANING_TIME_MAX;
use std::ops::Range;
use std::time::{Duration, Instant};

/// Pollux's time and CPU time as a share of Kafka's.
const COST_RATIO_MAX: f64 = 0.7;
/// Pollux's p99 during the cleaning as a multiple of that without.
const LATENCY_RATIO_MAX: f64 = 1.5;
/// The last one is judged. The others depend less on the noise of the machine.
const PERCENTILES: [usize; 3] = [50, 90, 99];
const PRODUCER_TOPIC: &str = "beside";

#[derive(clap::Args)]
#[command(next_help_heading = "Options of clean and clean-producing")]
pub struct CleanOptions {
    /// The size of the log
    #[arg(long, default_value_t = 1024)]
    mib: u64,
    /// Records in the log. Their size follows from --mib
    #[arg(long, default_value_t = 12_000_000)]
    records: u32,
    /// Different keys among the records
    #[arg(long, default_value_t = 10_000_000, value_parser = clap::value_parser!(u32).range(1..))]
    keys: u32,
    /// segment.bytes of the topic
    #[arg(long, default_value_t = 1024)]
    segment_mib: u64,
    /// log.cleaner.dedupe.buffer.size of both brokers
    #[arg(long, default_value_t = 128)]
    map_mib: u64,
    /// Requests a second of the producer
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u32).range(1..))]
    rate: u32,
    /// Seconds of the warm-up, and of each of the windows before and after the cleaning
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u64).range(1..))]
    window: u64,
    /// Leave out Apache Kafka, and the requirements that compare with it
    #[arg(long)]
    pollux_only: bool,
}

/// What a broker used in a span of time.
struct Span {
    time: Range<Instant>,
    cpu: Duration,
    cleaner_cpu: Option<Duration>,
    /// The peak of the resident memory above that at the start, in bytes.
    memory_growth: u64,
}

impl Span {
    fn of(broker: &dyn CleaningBroker, work: impl FnOnce() -> Result<()>) -> Result<Span> {
        let pids = broker.pids()?;
        let resident = usage::reset_resident_peak(&pids)?;
        let (cpu, cleaner_cpu, start) = (usage::usage(&pids)?.cpu, broker.cleaner_cpu()?, Instant::now());
        work()?;
        Ok(Span {
            time: start..Instant::now(),
            cpu: usage::usage(&pids)?.cpu - cpu,
            cleaner_cpu: broker.cleaner_cpu()?.zip(cleaner_cpu).map(|(after, before)| after - before),
            memory_growth: usage::resident_peak(&pids)?.saturating_sub(resident),
        })
    }

    fn seconds(&self) -> f64 {
        (self.time.end - self.time.start).as_secs_f64()
    }
}

/// The figures of one broker for one log. Times are seconds, and latencies are milliseconds.
struct Cleaning {
    time: f64,
    /// Without what the broker uses in the same time when it does not clean.
    cpu: f64,
    cleaner_cpu: Option<f64>,
    memory_growth: u64,
    /// For each of `PERCENTILES`, the latency during the cleaning, and that without.
    latencies: [(f64, f64); 3],
    remains: LogContents,
}

impl Cleaning {
    fn new([before, during, after]: &[Span; 3], requests: &RequestTimes, remains: LogContents) -> Cleaning {
        let usual_load = (before.cpu + after.cpu).as_secs_f64() / (before.seconds() + after.seconds());
        Cleaning {
            time: during.seconds(),
            cpu: during.cpu.as_secs_f64() - usual_load * during.seconds(),
            cleaner_cpu: during.cleaner_cpu.map(|cpu| cpu.as_secs_f64()),
            memory_growth: during.memory_growth,
            latencies: PERCENTILES.map(|percent| {
                let without = requests.percentile(percent, &[&before.time, &after.time]);
                (requests.percentile(percent, &[&during.time]), without)
            }),
            remains,
        }
    }

    fn print(&self, broker: &str) {
        let Cleaning { time, cpu, latencies, remains: LogContents { records, bytes }, .. } = self;
        print!("  {broker:6} {time:7.2} s, CPU {cpu:6.2} s");
        if let Some(thread) = self.cleaner_cpu {
            print!(" (cleaner thread {thread:.2} s)");
        }
        for (percent, (during, without)) in
            PERCENTILES.iter().zip(latencies).filter(|(_, (during, _))| !during.is_nan())
        {
            print!(", p{percent} {during:.3} ms against {without:.3}");
        }
        let (growth, size) = (self.memory_growth as f64 / MIB, *bytes as f64 / MIB);
        println!(", memory +{growth:.1} MiB; {records} records of {size:.1} MiB remain");
    }
}

impl CleanOptions {
    /// Returns whether all requirements hold.
    pub fn run(&self, setup: &Setup, with_producer: bool) -> Result<bool> {
        let CleanOptions { records, keys, .. } = *self;
        if records < keys {
            return Err("each key needs a record: raise --records, or lower --keys".into());
        }
        let log = KeyedLog::new(self.mib << 20, records, keys)?;
        let name = if with_producer { "clean-producing" } else { "clean" };
        println!("{name}: {:.1} MiB, {records} records, {keys} keys", log.bytes() as f64 / MIB);
        let options = setup.broker_options(&[("log.cleaner.dedupe.buffer.size", self.map_mib << 20)]);
        let mut brokers: Vec<Box<dyn CleaningBroker>> = vec![Box::new(Pollux::start_new(&options)?)];
        if !self.pollux_only {
            brokers.push(Box::new(Kafka::start_new(&options)?));
        }
        let mut results = [Vec::new(), Vec::new()];
        for pair in 0..usize::from(setup.pairs()) {
            for index in (pair..pair + brokers.len()).map(|turn| turn % brokers.len()) {
                let other = brokers.get(1 - index).map(|other| other.pids()).transpose()?;
                let _paused = PausedProcesses::begin(other.unwrap_or_default())?;
                let broker = &*brokers[index];
                let cleaning = self.measure(broker, &log, &format!("keyed{pair}"), with_producer);
                let cleaning =
                    cleaning.map_err(|fault| format!("{}: {fault}\n{}", broker.name(), broker.log_tail()))?;
                cleaning.print(broker.name());
                results[index].push(cleaning);
            }
        }
        brokers.iter_mut().try_for_each(|broker| broker.stop())?;
        Ok(self.report(&results[1], &results[0], with_producer))
    }

    /// Fills a new topic, lets the broker clean it, checks what remains, and deletes the topic.
    fn measure(&self, broker: &dyn CleaningBroker, log: &KeyedLog, topic: &str, producing: bool) -> Result<Cleaning> {
        let (address, segment_bytes) = (broker.address(), (self.segment_mib << 20).to_string());
        prepare_topic(address, topic, 1, &[("segment.bytes", &segment_bytes), ("min.cleanable.dirty.ratio", "0")])?;
        prepare_topic(address, PRODUCER_TOPIC, 1, &[])?;
        log.send(address, topic)?;
        // The writes of the filling must not disturb the measurement.
        rustix::fs::sync();
        let spans = || self.clean_between_windows(broker, topic);
        let (spans, requests) = if producing {
            produce_during(address, PRODUCER_TOPIC, self.rate, 1, spans)?
        } else {
            (spans()?, RequestTimes::default())
        };
        let remains = read_partition(address, topic, 0)?;
        // The record in the active segment has a key of its own.
        if remains.records != u64::from(self.keys) + 1 {
            return Err(format!("{} records remain of {} keys and the last record", remains.records, self.keys).into());
        }
        delete_topic(address, topic)?;
        Ok(Cleaning::new(&spans, &requests, remains))
    }

    fn clean_between_windows(&self, broker: &dyn CleaningBroker, topic: &str) -> Result<[Span; 3]> {
        let window = || {
            Span::of(broker, || {
                std::thread::sleep(Duration::from_secs(self.window));
                Ok(())
            })
        };
        let (_warm_up, before) = (window()?, window()?);
        let mut in_force = Instant::now();
        let mut during = Span::of(broker, || {
            change_setting(broker.address(), topic, "cleanup.policy", "compact")?;
            in_force = Instant::now();
            let is_clean = || Ok(broker.dirty_offset(topic)?.filter(|offset| *offset >= u64::from(self.records)));
            wait::until("the end of the last pass", CLEANING_TIME_MAX, is_clean).map(drop)
        })?;
        during.time.start = in_force;
        Ok([before, during, window()?])
    }

    fn report(&self, kafka: &[Cleaning], pollux: &[Cleaning], with_producer: bool) -> bool {
        let all = |side: &[Cleaning], figure: fn(&Cleaning) -> f64| side.iter().map(figure).collect::<Vec<_>>();
        let compared = |name, figure| Comparison::of_pairs(name, &all(kafka, figure), &all(pollux, figure));
        let costs = [compared("time s", |it| it.time), compared("CPU s", |it| it.cpu)];
        let thread = compared("thread's CPU s", |it| it.cleaner_cpu.unwrap_or(it.cpu));
        costs.iter().chain([&thread]).flatten().for_each(|row| println!("  {row}"));
        let mut holds = true;
        for Comparison { name, ratio, .. } in costs.into_iter().flatten() {
            holds &= judge(&format!("the ratio of {name} to Kafka's"), ratio.median, COST_RATIO_MAX);
        }
        // A later pass may find memory that an earlier one has left, so the largest growth counts. Beside a producer,
        // the cache of its newest records grows, too.
        let growth = pollux.iter().map(|it| it.memory_growth).max().unwrap_or(0);
        holds &=
            with_producer || judge("the growth of Pollux's memory in MiB", growth as f64 / MIB, self.map_mib as f64);
        let slowdown = |side| {
            spread(&all(side, |Cleaning { latencies: [.., (during, without)], .. }| during / without))
                .filter(|_| with_producer)
        };
        if let Some(ratio) = slowdown(kafka) {
            println!("  Kafka's p99 during the cleaning to that without:  {ratio:.2}");
        }
        if let Some(ratio) = slowdown(pollux) {
            println!("  Pollux's p99 during the cleaning to that without: {ratio:.2}");
            holds &= judge("the ratio of Pollux's p99", ratio.median, LATENCY_RATIO_MAX);
        }
        holds
    }
}
