//! `pollux perf consume`: reads records as fast as possible.

use crate::brokers::admin::{Admin, END_OFFSET, FIRST_OFFSET};
use crate::brokers::group::Group;
use crate::brokers::links::Links;
use crate::clock::Clock;
use crate::error::{PerfError, refused};
use crate::fetcher::Fetcher;
use crate::fetchers::{FetchSettings, Fetchers};
use crate::measurements::options::{ClusterArgs, RunArgs, socket_buffers};
use crate::results::consume_stats::{ConsumeStats, Consumed};
use crate::results::date_format::DateFormat;
use crate::results::latencies::Latencies;
use crate::results::metrics::metrics_table;
use crate::results::report::{ReportArgs, print_line};
use base::{Monotonic, WallMillis};
use clap::Args;
use serde_json::json;
use std::io::Write;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

#[derive(Args, Debug, Clone)]
pub struct ConsumeArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// The topic to read.
    #[arg(long)]
    topic: String,
    /// Records to read [default: those that the topic has now].
    #[arg(long, value_name = "COUNT", alias = "messages", value_parser = clap::value_parser!(u64).range(1..))]
    num_records: Option<u64>,
    /// Begin where this consumer group has committed, and commit at the end. This client does not join the group, so
    /// rebalance.time.ms is 0.
    #[arg(long)]
    group: Option<String>,
    /// Begin with new records where the group has committed nothing.
    #[arg(long)]
    from_latest: bool,
    /// The most bytes of one partition in a response.
    #[arg(long, value_name = "BYTES", default_value_t = 1 << 20, value_parser = clap::value_parser!(i32).range(1..))]
    fetch_size: i32,
    /// The size of the socket's receive buffer. -1 leaves it to the system.
    #[arg(long, value_name = "BYTES", default_value_t = 2 << 20, allow_hyphen_values = true)]
    socket_buffer_size: i64,
    /// End after so many milliseconds without a record.
    #[arg(long, value_name = "MS", default_value_t = 10_000)]
    timeout: u64,
    /// Print a line for each reporting interval, and not one for the whole run.
    #[arg(long)]
    show_detailed_stats: bool,
    /// Print no header.
    #[arg(long)]
    hide_header: bool,
    /// The format of times, as in java.text.SimpleDateFormat. They are in UTC.
    #[arg(long, value_name = "FORMAT", default_value = "yyyy-MM-dd HH:mm:ss:SSS")]
    date_format: DateFormat,
    #[command(flatten)]
    run: RunArgs,
    #[command(flatten)]
    report: ReportArgs,
    /// Not supported yet.
    #[arg(long, hide = true)]
    include: Option<String>,
}

/// What to read: where to begin in each partition, and how many records.
struct Plan {
    offsets: Vec<i64>,
    records: u64,
}

fn plan(args: &ConsumeArgs, group: Option<&str>, admin: &mut Admin) -> Result<Plan, PerfError> {
    let cluster = admin.led_cluster(&args.topic)?;
    let first = admin.offsets(&args.topic, &cluster, FIRST_OFFSET)?;
    let end = admin.offsets(&args.topic, &cluster, END_OFFSET)?;
    let mut offsets = if args.from_latest { end.clone() } else { first };
    if let Some(group) = group {
        let committed = Group::find(admin, group)?.committed(&args.topic, offsets.len())?;
        offsets.iter_mut().zip(committed).for_each(|(offset, committed)| *offset = committed.unwrap_or(*offset));
    }
    let there: i64 = end.iter().zip(&offsets).map(|(end, offset)| (end - offset).max(0)).sum();
    let records = args.num_records.unwrap_or(there as u64);
    if records == 0 {
        let text = "there are no records to read: send some, or set --num-records to wait for new ones";
        return Err(PerfError::Usage(text.to_owned()));
    }
    Ok(Plan { offsets, records })
}

/// Reads until all records were read, or none has come for too long. Returns when the run began.
fn read(
    args: &ConsumeArgs,
    fetchers: &mut Fetchers,
    links: &mut Links,
    stats: &mut ConsumeStats,
    stop: &AtomicBool,
    out: &mut dyn Write,
) -> Result<WallMillis, PerfError> {
    let (clock, timeout) = (Clock::start(), Duration::from_millis(args.timeout));
    let (start, mut events) = (clock.now().wall, Vec::new());
    let mut report_at = Monotonic::ZERO + args.run.interval();
    while !stats.is_done() && !stop.load(Ordering::Relaxed) {
        let now = clock.now().monotonic;
        let give_up_at = stats.total().at + timeout;
        if now > give_up_at {
            // Kafka's tool prints the same.
            let text = "WARNING: Exiting before consuming the expected number of records: timeout";
            let advice = "You can use the --timeout option to increase the timeout.";
            print_line(out, &format!("{text} ({} ms) exceeded. {advice}", args.timeout))?;
            break;
        }
        if now >= report_at {
            report_at = now + args.run.interval();
            let interval = stats.interval(now);
            if args.show_detailed_stats {
                print_line(out, &ConsumeStats::detailed_line(interval, start, &args.date_format))?;
            } else {
                let (mib, records) = interval.1.rates(&interval.0);
                let count = interval.1.records;
                tracing::info!("{count} records read, {records:.1} records/sec ({mib:.2} MB/sec)");
            }
        }
        let next = fetchers.advance(links, now).min(report_at).min(give_up_at + Duration::from_millis(1));
        links.wait(clock.now().monotonic, next, &mut events).map_err(refused("waiting for records"))?;
        for event in events.drain(..) {
            fetchers.handle(event, links, clock.now().monotonic, stats);
        }
    }
    Ok(start)
}

fn metrics(fetchers: &Fetchers, latencies: &Latencies, stats: &ConsumeStats) -> [(&'static str, f64); 7] {
    let (total, requests) = (stats.total(), fetchers.fetchers().iter().map(Fetcher::requests).sum::<u64>() as f64);
    [
        ("bytes-consumed-total", total.bytes as f64),
        ("fetch-latency-avg", latencies.average()),
        ("fetch-latency-max", latencies.max()),
        ("fetch-rate", requests / total.at.since(Monotonic::ZERO).as_secs_f64()),
        ("fetch-total", requests),
        ("records-consumed-total", total.records as f64),
        ("records-per-request-avg", total.records as f64 / requests),
    ]
}

/// Writes the files that were asked for.
fn report(args: &ConsumeArgs, latencies: &Latencies, stats: &ConsumeStats) -> Result<(), PerfError> {
    let total = stats.total();
    let (mib, records) = total.rates(&Consumed::default());
    let interval = |(earlier, now): &(Consumed, Consumed)| {
        let (mib, records) = now.rates(earlier);
        let end = now.at.since(Monotonic::ZERO).as_secs_f64();
        json!({ "end_seconds": end, "records_per_second": records, "mib_per_second": mib })
    };
    let results = json!({
        "records": total.records,
        "seconds": total.at.since(Monotonic::ZERO).as_secs_f64(),
        "records_per_second": records,
        "mib_per_second": mib,
        "intervals": stats.intervals.iter().map(interval).collect::<Vec<_>>(),
    });
    let connections = args.run.connections();
    let subtitle = format!("{records:.0} records/sec ({mib:.2} MB/sec), connections: {connections}");
    args.report.write("From a fetch request to a response with records", &subtitle, latencies, results)
}

/// Returns whether as many records were read as asked for.
pub(crate) fn run(args: &ConsumeArgs, stop: &AtomicBool, out: &mut dyn Write) -> Result<bool, PerfError> {
    if args.include.is_some() {
        return Err(PerfError::Usage("--include is not supported yet: name the topic with --topic".to_owned()));
    }
    let (mut properties, servers) = args.cluster.properties()?;
    properties.set("max.partition.fetch.bytes", &args.fetch_size.to_string());
    properties.set("receive.buffer.bytes", &args.socket_buffer_size.to_string());
    let settings = FetchSettings::from_properties(&mut properties)?;
    let buffers = socket_buffers(&mut properties)?;
    let group = args.group.clone().or(properties.take("group.id"));
    let security = properties.finish()?;
    let client_id = settings.options.client_id.clone();
    let mut admin = Admin::connect(&servers, &security)?;
    let plan = plan(args, group.as_deref(), &mut admin)?;
    let mut links = Links::new(buffers, security.clone(), args.run.spin).map_err(refused("epoll"))?;
    let mut fetchers = Fetchers::new(settings, &args.topic, &plan.offsets, args.run.connections(), admin, &links)?;
    if !args.hide_header {
        print_line(out, &ConsumeStats::header(args.show_detailed_stats))?;
    }
    let mut stats = ConsumeStats::new(plan.records);
    let start = read(args, &mut fetchers, &mut links, &mut stats, stop, out)?;
    if args.show_detailed_stats {
        let interval = stats.interval(stats.total().at);
        print_line(out, &ConsumeStats::detailed_line(interval, start, &args.date_format))?;
    } else {
        print_line(out, &stats.total_line(start, &args.date_format))?;
    }
    let mut latencies = Latencies::new();
    fetchers.fetchers().iter().for_each(|fetcher| latencies.add(fetcher.latencies()));
    report(args, &latencies, &stats)?;
    if args.run.print_metrics {
        let metrics = metrics(&fetchers, &latencies, &stats);
        print_line(out, &metrics_table("consumer-fetch-manager-metrics", &client_id, &metrics))?;
    }
    if let Some(group) = group {
        Group::find(&mut Admin::connect(&servers, &security)?, &group)?.commit(&args.topic, &fetchers.offsets())?;
    }
    Ok(stats.is_done())
}
