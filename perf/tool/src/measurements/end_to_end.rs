//! `pollux perf end-to-end`: measures the time from sending a record to reading it.

use crate::brokers::admin::{Admin, END_OFFSET};
use crate::brokers::links::Links;
use crate::clock::{Clock, due_at};
use crate::error::{PerfError, refused};
use crate::fetchers::{FetchSettings, Fetchers};
use crate::measurements::options::{ClusterArgs, RunArgs, TopicArgs, socket_buffers};
use crate::producer::{DeliverySink, NewRecord, ProducerSettings, RecordMark};
use crate::producers::Producers;
use crate::results::arrivals::{Arrivals, NUMBER_SIZE, write_number};
use crate::results::report::{ReportArgs, print_line};
use base::{Monotonic, Random};
use batch::HeaderView;
use clap::Args;
use serde_json::json;
use std::io::Write;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Without a record for so long, the measurement fails, as in Kafka's tool.
const ARRIVAL_TIME_MAX: Duration = Duration::from_secs(60);
/// A progress line follows after so many records that are sent one by one, as in Kafka's tool.
const PROGRESS_EVERY: u64 = 1000;

#[derive(Args, Debug, Clone)]
pub struct EndToEndArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    #[command(flatten)]
    topic: TopicArgs,
    /// Records to send.
    #[arg(long, value_name = "COUNT", default_value_t = 10_000, value_parser = clap::value_parser!(u64).range(1..))]
    num_records: u64,
    /// Records per second, sent whether or not earlier ones have arrived [default: each record is sent when the one
    /// before has arrived].
    #[arg(long, value_name = "RATE")]
    throughput: Option<f64>,
    /// 1 or all. A record is read after it was replicated in both cases.
    #[arg(long, value_name = "ACKS", default_value = "all", value_parser = ["1", "all"])]
    producer_acks: String,
    /// Bytes of a value.
    #[arg(long, value_name = "BYTES", default_value_t = 1024)]
    record_size: usize,
    /// Bytes of a key. 0 stands for no key.
    #[arg(long, value_name = "BYTES", default_value_t = 0)]
    record_key_size: usize,
    /// Headers of each record.
    #[arg(long, value_name = "COUNT", default_value_t = 0)]
    num_headers: usize,
    /// Bytes of a header's key.
    #[arg(long, value_name = "BYTES", default_value_t = 0)]
    record_header_key_size: usize,
    /// Bytes of a header's value. -1 stands for null.
    #[arg(long, value_name = "BYTES", default_value_t = 0, allow_hyphen_values = true)]
    record_header_size: i64,
    #[command(flatten)]
    run: RunArgs,
    #[command(flatten)]
    report: ReportArgs,
}

/// Hears of records that nobody will read.
#[derive(Default)]
struct Failures(Option<String>);

impl DeliverySink for Failures {
    fn delivered(&mut self, _: &[RecordMark], _: Monotonic) {}

    fn failed(&mut self, _: &[RecordMark], reason: &str) {
        self.0.get_or_insert_with(|| reason.to_owned());
    }
}

/// The parts of a record, which differ only in the number of the record.
struct Template {
    value: Vec<u8>,
    key: Vec<u8>,
    header_key: Vec<u8>,
    header_value: Option<Vec<u8>>,
    headers: usize,
}

impl Template {
    fn new(args: &EndToEndArgs) -> Template {
        let mut random = Random::from_seed(0);
        let mut letters = |size: usize| (0..size).map(|_| b'A' + random.below(26) as u8).collect::<Vec<u8>>();
        Template {
            value: letters(args.record_size),
            key: letters(args.record_key_size),
            header_key: letters(args.record_header_key_size),
            header_value: usize::try_from(args.record_header_size).ok().map(&mut letters),
            headers: args.num_headers,
        }
    }

    /// Passes on the record with this number.
    fn with_record<T>(&mut self, number: u64, due: Monotonic, take: impl FnOnce(&NewRecord<'_>) -> T) -> T {
        write_number(number, &mut self.value);
        write_number(number, &mut self.key);
        let header = HeaderView { key: &self.header_key, value: self.header_value.as_deref() };
        let (headers, key) = (vec![header; self.headers], Some(&self.key[..]).filter(|key| !key.is_empty()));
        take(&NewRecord { number, due, key, value: &self.value, headers: &headers })
    }
}

/// Producers and consumers, which share one thread.
struct Run<'a> {
    args: &'a EndToEndArgs,
    producers: Producers,
    fetchers: Fetchers,
    links: Links,
    template: Template,
    arrivals: Arrivals,
    failures: Failures,
}

impl Run<'_> {
    /// Waits until the consumers are connected, because records would wait for them.
    fn connect(&mut self) -> Result<(), PerfError> {
        self.producers.connect_all(&mut self.links, &mut self.failures)?;
        let (clock, mut events) = (Clock::start(), Vec::new());
        loop {
            let now = clock.now().monotonic;
            let next = self.fetchers.advance(&mut self.links, now);
            if self.fetchers.are_connected(&mut self.links) {
                return Ok(());
            }
            self.links.wait(now, next, &mut events).map_err(refused("waiting for connections"))?;
            for event in events.drain(..) {
                self.fetchers.handle(event, &mut self.links, now, &mut self.arrivals);
            }
        }
    }

    /// When the next record has to be sent. `None` if an earlier one has to arrive first.
    fn due(&self, now: Monotonic) -> Option<Monotonic> {
        match self.args.throughput {
            Some(rate) => Some(due_at(self.arrivals.sent(), rate)),
            None => (self.arrivals.are_complete() && self.producers.are_idle()).then_some(now),
        }
    }

    fn measure(&mut self, stop: &AtomicBool, out: &mut dyn Write) -> Result<(), PerfError> {
        let (clock, mut events, count) = (Clock::start(), Vec::new(), self.args.num_records);
        let (mut reported, mut report_at) = (0, Monotonic::ZERO + self.args.run.interval());
        loop {
            let now = clock.now();
            let mut next = now.monotonic + ARRIVAL_TIME_MAX;
            while self.arrivals.sent() < count && !stop.load(Ordering::Relaxed) {
                let Some(due) = self.due(now.monotonic) else { break };
                if due > now.monotonic {
                    next = due;
                    break;
                }
                let (number, producers) = (self.arrivals.sent(), &mut self.producers);
                if !self.template.with_record(number, due, |record| producers.append(now, record)) {
                    break;
                }
                self.arrivals.send(due);
            }
            next = next.min(self.producers.advance(&mut self.links, now.monotonic, &mut self.failures)?);
            next = next.min(self.fetchers.advance(&mut self.links, now.monotonic));
            self.links.wait(clock.now().monotonic, next, &mut events).map_err(refused("waiting for records"))?;
            for event in events.drain(..) {
                let now = clock.now().monotonic;
                self.fetchers.handle(event, &mut self.links, now, &mut self.arrivals);
                self.producers.handle(event, &mut self.links, now, &mut self.failures);
            }
            self.check(clock.now().monotonic)?;
            let received = self.arrivals.received();
            let is_due = match self.args.throughput {
                Some(_) => now.monotonic >= report_at,
                None => received > reported && (received - 1).is_multiple_of(PROGRESS_EVERY),
            };
            if is_due && received > 0 {
                print_line(out, &format!("{}\t{:.3}", received - 1, self.arrivals.last_latency()))?;
                (reported, report_at) = (received, now.monotonic + self.args.run.interval());
            }
            let is_over = self.arrivals.sent() == count || stop.load(Ordering::Relaxed);
            if is_over && self.arrivals.are_complete() {
                return Ok(());
            }
        }
    }

    fn check(&self, now: Monotonic) -> Result<(), PerfError> {
        if let Some(reason) = &self.failures.0 {
            return Err(PerfError::Cluster(format!("a record was not acknowledged: {reason}")));
        }
        if let Some(reason) = self.arrivals.fault() {
            return Err(PerfError::Cluster(format!("{reason}. Does another client send to this topic?")));
        }
        if now > self.arrivals.last_event() + ARRIVAL_TIME_MAX {
            let millis = ARRIVAL_TIME_MAX.as_millis();
            return Err(PerfError::Cluster(format!("timed out before finding a result (timeout:[{millis}ms])")));
        }
        Ok(())
    }
}

pub(crate) fn run(args: &EndToEndArgs, stop: &AtomicBool, out: &mut dyn Write) -> Result<bool, PerfError> {
    if args.throughput.is_some_and(|rate| rate.is_nan() || rate <= 0.0) {
        return Err(PerfError::Usage("--throughput should be greater than zero".to_owned()));
    }
    if args.throughput.is_some() && args.record_size < NUMBER_SIZE {
        let text = format!("with --throughput, --record-size is at least {NUMBER_SIZE}, because values are numbered");
        return Err(PerfError::Usage(text));
    }
    let (mut properties, servers) = args.cluster.properties()?;
    properties.set("acks", &args.producer_acks);
    properties.set_default("linger.ms", "0");
    let settings = ProducerSettings::from_properties(&mut properties)?;
    let fetch = FetchSettings::from_properties(&mut properties)?;
    let buffers = socket_buffers(&mut properties)?;
    let security = properties.finish()?;
    let (topic, connections) = (&args.topic.topic, args.run.connections());
    let mut admin = Admin::connect(&servers, &security)?;
    args.topic.prepare(&mut admin)?;
    let cluster = admin.led_cluster(topic)?;
    let offsets = admin.offsets(topic, &cluster, END_OFFSET)?;
    let links = Links::new(buffers, security.clone(), args.run.spin).map_err(refused("epoll"))?;
    let mut run = Run {
        args,
        fetchers: Fetchers::new(fetch, topic, &offsets, connections, Admin::connect(&servers, &security)?, &links)?,
        producers: Producers::new(&settings, topic, connections, 0, admin, &links)?,
        links,
        template: Template::new(args),
        arrivals: Arrivals::new(args.throughput, offsets.len()),
        failures: Failures::default(),
    };
    run.connect()?;
    run.measure(stop, out)?;
    let latencies = run.arrivals.latencies();
    let lines = format!(
        "{}\nAvg latency: {:.4} ms\nPercentiles: 50th = {:.3}, 99th = {:.3}, 99.9th = {:.3}",
        latencies.line(),
        latencies.average(),
        latencies.percentile(50.0),
        latencies.percentile(99.0),
        latencies.percentile(99.9),
    );
    print_line(out, &lines)?;
    let rate = args.throughput.map_or("one at a time".to_owned(), |rate| format!("{rate} records/sec"));
    let (count, size, acks) = (latencies.count(), args.record_size, &args.producer_acks);
    let subtitle = format!("{count} records of {size} bytes, {rate}, acks: {acks}");
    let results = json!({ "records": count, "record_bytes": size, "rate": args.throughput });
    args.report.write("From sending a record to reading it", &subtitle, latencies, results)?;
    Ok(true)
}
