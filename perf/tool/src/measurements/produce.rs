//! `pollux perf produce`: sends records at a fixed rate, or as fast as possible.

use crate::brokers::admin::Admin;
use crate::brokers::links::Links;
use crate::clock::{Clock, due_at};
use crate::error::{PerfError, refused};
use crate::measurements::options::{ClusterArgs, RunArgs, TopicArgs, socket_buffers};
use crate::payload::{KeyDistribution, Keys, Payload, SizeRange};
use crate::producer::{NewRecord, ProducerSettings, record_size_max};
use crate::producers::Producers;
use crate::results::metrics::metrics_table;
use crate::results::produce_stats::{Interval, ProduceStats};
use crate::results::report::{ReportArgs, print_line};
use base::{Monotonic, Now, Random};
use clap::Args;
use serde_json::{Value, json};
use std::io::Write;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// How long records are sent if neither their number nor a duration is given.
const DEFAULT_DURATION: Duration = Duration::from_secs(10);
/// Records that are made before the sockets are looked at again.
const BURST_MAX: usize = 256;

#[derive(Args, Debug, Clone)]
pub struct ProduceArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    #[command(flatten)]
    topic: TopicArgs,
    /// Records to send. Without this and --duration, records are sent for 10 s.
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u64).range(1..))]
    num_records: Option<u64>,
    /// Seconds in which records are sent.
    #[arg(long, value_name = "SECONDS")]
    duration: Option<f64>,
    /// Records per second. -1 sends as fast as possible.
    #[arg(long, value_name = "RATE", default_value_t = -1.0, allow_hyphen_values = true)]
    throughput: f64,
    /// Bytes of a value: a number, or a range such as 100-2000.
    #[arg(long, value_name = "BYTES", default_value = "1024", conflicts_with_all = ["payload_file", "payload_monotonic"])]
    record_size: SizeRange,
    /// A text file with values, one in each line. They are sent in random order.
    #[arg(long, value_name = "FILE", conflicts_with = "payload_monotonic")]
    payload_file: Option<PathBuf>,
    /// What separates the values in the file.
    #[arg(long, value_name = "TEXT", default_value = "\\n")]
    payload_delimiter: String,
    /// Send the number of each record as its value.
    #[arg(long)]
    payload_monotonic: bool,
    /// How keys are chosen. Records with the same key go to the same partition.
    #[arg(long, value_enum, value_name = "HOW", default_value = "none")]
    key_distribution: KeyDistribution,
    /// The number of different keys.
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u64).range(1..))]
    record_key_range: Option<u64>,
    /// The seed of random keys and values.
    #[arg(long, value_name = "SEED", default_value_t = 0)]
    random_seed: u64,
    /// 0, 1 or all [default: all]. The same as --command-property acks=...
    #[arg(long)]
    acks: Option<String>,
    /// none, gzip, snappy, lz4 or zstd [default: none]. The same as --command-property compression.type=...
    #[arg(long, value_name = "CODEC")]
    compression: Option<String>,
    /// The first records are a warm-up. Another summary line is about the records after them.
    #[arg(long, value_name = "COUNT", default_value_t = 0)]
    warmup_records: u64,
    #[command(flatten)]
    run: RunArgs,
    #[command(flatten)]
    report: ReportArgs,
    /// Not supported yet.
    #[arg(long, hide = true)]
    transactional_id: Option<String>,
    /// Not supported yet.
    #[arg(long, hide = true)]
    transaction_duration_ms: Option<u64>,
}

fn usage(text: &str) -> PerfError {
    PerfError::Usage(text.to_owned())
}

impl ProduceArgs {
    fn check(&self) -> Result<(), PerfError> {
        if self.transactional_id.is_some() || self.transaction_duration_ms.is_some() {
            return Err(usage("transactions are not supported yet: remove the options that begin with --transaction"));
        }
        if self.throughput == 0.0 || self.throughput.is_nan() {
            return Err(usage("--throughput is a number of records per second, or -1 for as many as possible"));
        }
        if self.duration.is_some_and(|seconds| seconds.is_nan() || seconds <= 0.0 || seconds > 1e9) {
            return Err(usage("--duration should be greater than zero."));
        }
        if self.num_records.is_some_and(|count| self.warmup_records >= count) {
            let text = "The value for --warmup-records must be strictly fewer than the number of records in the test, \
                        --num-records.";
            return Err(usage(text));
        }
        match (self.key_distribution, self.record_key_range) {
            (KeyDistribution::None, Some(_)) => {
                Err(usage("--key-distribution must be 'range' or 'random' when --record-key-range is specified."))
            }
            (KeyDistribution::Range | KeyDistribution::Random, None) => {
                Err(usage("--record-key-range is required when --key-distribution is 'range' or 'random'."))
            }
            _ => Ok(()),
        }
    }

    fn payload(&self, fresh: bool, random: &mut Random) -> Result<Payload, PerfError> {
        match &self.payload_file {
            Some(path) => Payload::lines(path, &self.payload_delimiter),
            None if self.payload_monotonic => Ok(Payload::Number(Vec::new())),
            None => Ok(Payload::letters(self.record_size, fresh, random)),
        }
    }
}

/// Makes the records when they are due.
struct Source {
    payload: Payload,
    keys: Keys,
    random: Random,
    /// The number of the next record.
    next: u64,
    count: Option<u64>,
    until: Option<Monotonic>,
    /// Records per second. `None` if each record is due when there is room for it.
    rate: Option<f64>,
    warm_up: u64,
}

/// Why no more records were made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Pause {
    /// The next record is due at this time.
    Until(Monotonic),
    /// The memory for records is full.
    Full,
    /// That was the last one.
    Done,
}

impl Source {
    /// When a record has to be sent. The answers to earlier records do not matter.
    fn due(&self, now: Monotonic) -> Monotonic {
        self.rate.map_or(now, |rate| due_at(self.next, rate))
    }

    fn is_done(&self, due: Monotonic) -> bool {
        self.count.is_some_and(|count| self.next >= count) || self.until.is_some_and(|until| due >= until)
    }

    /// Makes all records that are due, but at most `BURST_MAX`. `append` returns false if there is no room for one.
    fn make(&mut self, now: Now, stats: &mut ProduceStats, mut append: impl FnMut(&NewRecord<'_>) -> bool) -> Pause {
        for _ in 0..BURST_MAX {
            let due = self.due(now.monotonic);
            if self.is_done(due) {
                return Pause::Done;
            }
            if due > now.monotonic {
                return Pause::Until(due);
            }
            if self.next == self.warm_up && self.warm_up > 0 && stats.steady.is_none() {
                stats.begin_steady(due);
            }
            let key = self.keys.next(self.next, &mut self.random);
            let value = self.payload.next(self.next, &mut self.random);
            if !append(&NewRecord { number: self.next, due, key, value, headers: &[] }) {
                return Pause::Full;
            }
            self.next += 1;
            if self.rate.is_some() {
                stats.lateness.record(due, now.monotonic);
            }
        }
        Pause::Until(now.monotonic)
    }
}

/// Sends the records and waits for their acknowledgements.
fn send(
    source: &mut Source,
    producers: &mut Producers,
    links: &mut Links,
    interval: Duration,
    stop: &AtomicBool,
    out: &mut dyn Write,
) -> Result<ProduceStats, PerfError> {
    let mut stats = ProduceStats::new(Monotonic::ZERO);
    producers.connect_all(links, &mut stats)?;
    let clock = Clock::start();
    let (mut events, mut report_at, mut is_flushed) = (Vec::new(), Monotonic::ZERO + interval, false);
    loop {
        let now = clock.now();
        let pause = match stop.load(Ordering::Relaxed) {
            true => Pause::Done,
            false => source.make(now, &mut stats, |record| producers.append(now, record)),
        };
        if pause == Pause::Done && !is_flushed {
            producers.flush(now.monotonic);
            is_flushed = true;
        }
        let mut next = producers.advance(links, now.monotonic, &mut stats)?;
        if is_flushed && producers.are_idle() {
            return Ok(stats);
        }
        if now.monotonic >= report_at {
            out.write_all(stats.progress(now.monotonic).as_bytes()).map_err(refused("writing the results"))?;
            report_at = now.monotonic + interval;
        }
        if let Pause::Until(due) = pause {
            next = next.min(due);
        }
        links.wait(clock.now().monotonic, next.min(report_at), &mut events).map_err(refused("waiting for answers"))?;
        for event in events.drain(..) {
            producers.handle(event, links, clock.now().monotonic, &mut stats);
        }
    }
}

/// Writes the files that were asked for. After a warm-up, they are about the steady part.
fn report(args: &ProduceArgs, settings: &ProducerSettings, stats: &ProduceStats) -> Result<(), PerfError> {
    let measured = stats.steady.as_ref().unwrap_or(&stats.total);
    let interval = |interval: &Interval| -> Value {
        json!({
            "end_seconds": interval.ended.since(Monotonic::ZERO).as_secs_f64(),
            "records_per_second": interval.records_per_second(),
            "latency_ms": { "average": interval.average(), "max": interval.latency_max as f64 / 1e3 },
        })
    };
    let (connections, codec) = (args.run.connections(), settings.compression.codec.name());
    let results = json!({
        "records": measured.latencies.count(),
        "seconds": measured.seconds(),
        "records_per_second": measured.records_per_second(),
        "mib_per_second": measured.mib_per_second(),
        "sent_late_ms": { "99": stats.lateness.percentile(99.0), "max": stats.lateness.max() },
        "intervals": stats.intervals.iter().map(interval).collect::<Vec<_>>(),
        "failures": stats.failures,
    });
    let subtitle = format!(
        "{:.0} records/sec ({:.2} MB/sec), connections: {connections}, acks: {}, compression: {codec}, linger: {} ms",
        measured.records_per_second(),
        measured.mib_per_second(),
        if settings.acks == -1 { "all".to_owned() } else { settings.acks.to_string() },
        settings.linger.as_millis(),
    );
    args.report.write("From the due time of a record to its acknowledgement", &subtitle, &measured.latencies, results)
}

/// Returns whether every record was acknowledged.
pub(crate) fn run(args: &ProduceArgs, stop: &AtomicBool, out: &mut dyn Write) -> Result<bool, PerfError> {
    args.check()?;
    let (mut properties, servers) = args.cluster.properties()?;
    args.acks.iter().for_each(|acks| properties.set("acks", acks));
    args.compression.iter().for_each(|codec| properties.set("compression.type", codec));
    let settings = ProducerSettings::from_properties(&mut properties)?;
    let buffers = socket_buffers(&mut properties)?;
    let security = properties.finish()?;
    let mut random = Random::from_seed(args.random_seed);
    let payload = args.payload(settings.compression.codec != batch::Codec::None, &mut random)?;
    let size = record_size_max(20, payload.size_max());
    if size > settings.request_size_max {
        let most = settings.request_size_max;
        return Err(PerfError::Usage(format!(
            "a record of {size} bytes is larger than {most}, which is the value of max.request.size"
        )));
    }
    let mut admin = Admin::connect(&servers, &security)?;
    args.topic.prepare(&mut admin)?;
    let mut links = Links::new(buffers, security, args.run.spin).map_err(refused("epoll"))?;
    let seed = random.next_u64();
    let mut producers = Producers::new(&settings, &args.topic.topic, args.run.connections(), seed, admin, &links)?;
    let duration = args.duration.map(Duration::from_secs_f64);
    let duration = duration.or_else(|| args.num_records.is_none().then_some(DEFAULT_DURATION));
    let mut source = Source {
        payload,
        keys: Keys {
            distribution: args.key_distribution,
            range: args.record_key_range.unwrap_or(1),
            digits: Vec::new(),
        },
        random,
        next: 0,
        count: args.num_records,
        until: duration.map(|duration| Monotonic::ZERO + duration),
        rate: Some(args.throughput).filter(|rate| *rate > 0.0),
        warm_up: args.warmup_records,
    };
    if args.warmup_records > 0 {
        let text = "records. Steady state results will print after the complete test summary.";
        print_line(out, &format!("Warmup first {} {text}", args.warmup_records))?;
    }
    let stats = send(&mut source, &mut producers, &mut links, args.run.interval(), stop, out)?;
    print_line(out, &stats.total.latencies.line())?;
    print_line(out, &stats.total.line(""))?;
    if let Some(steady) = &stats.steady {
        print_line(out, &steady.line(" steady state"))?;
    }
    if args.run.print_metrics {
        let metrics = producers.counts().metrics(stats.total.seconds());
        print_line(out, &metrics_table("producer-metrics", &settings.client_id, &metrics))?;
    }
    report(args, &settings, &stats)?;
    let failed: u64 = stats.failures.values().sum();
    if failed > 0 {
        tracing::error!("{failed} records were not acknowledged");
    }
    Ok(failed == 0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model_broker::ModelBroker;

    /// A producer with little memory that sends 1000 records a second for three seconds. The broker stands still in the
    /// second one.
    fn run_with_a_pause() -> ProduceStats {
        let mut model = ModelBroker::new(1);
        let mut producer = model.producer(&["linger.ms=0", "batch.size=100", "buffer.memory=1000"], 1);
        let mut source = Source {
            payload: Payload::Number(Vec::new()),
            keys: Keys { distribution: KeyDistribution::None, range: 1, digits: Vec::new() },
            random: Random::from_seed(1),
            next: 0,
            count: None,
            until: Some(Monotonic::ZERO + Duration::from_secs(3)),
            rate: Some(1000.0),
            warm_up: 0,
        };
        let mut stats = ProduceStats::new(Monotonic::ZERO);
        let second = Duration::from_secs(1).as_nanos() as u64;
        let mut time = 0;
        loop {
            let now = Now { monotonic: Monotonic(time), ..Now::default() };
            let pause = source.make(now, &mut stats, |record| producer.append(now, record));
            producer.advance(now.monotonic);
            if !(second..2 * second).contains(&time) {
                let mut out = Vec::new();
                producer.write_requests(0, now.monotonic, &mut out);
                for answer in model.answer_all(&out) {
                    producer.answered(0, &answer, now.monotonic, &mut stats).expect("a good answer");
                }
                if pause == Pause::Done && producer.is_idle() {
                    return stats;
                }
            }
            time += 100_000;
        }
    }

    #[test]
    fn a_broker_that_pauses_is_charged_for_every_record_that_was_due_in_the_pause() {
        let stats = run_with_a_pause();
        let latencies = &stats.total.latencies;
        assert_eq!(latencies.count(), 3000, "the schedule does not wait for the broker");
        assert!(latencies.percentile(60.0) < 10.0, "two thirds were answered at once");
        // A third of the records waited between zero and one second.
        for (percent, expected) in [(75.0, 250.0), (83.333, 500.0), (91.667, 750.0), (99.9, 997.0)] {
            let found = latencies.percentile(percent);
            assert!((found - expected).abs() < 15.0, "{percent} %: {found} ms");
        }
        assert!(stats.lateness.max() > 900.0, "the memory was full, so this client sent late");
    }
}
