//! Measures replicated writes of 1 KiB: records per second, the CPU time of all nodes, and latencies.

use super::side_by_side::SideBySide;
use crate::Result;
use crate::node::BrokerProcess;
use harness::cluster::{Cluster, Product};
use perf::compare::{Comparison, judge};
use perf::perf_report::PerfReport;

const TOPIC: &str = "throughput";
const PARTITIONS: i32 = 6;
/// A run needs little room, however fast it is.
const RETENTION: [(&str, &str); 3] =
    [("retention.bytes", "33554432"), ("segment.bytes", "33554432"), ("file.delete.delay.ms", "0")];
/// Each record travels in a request of its own. A small buffer lets a slow cluster end its window in time.
const UNBATCHED: &str = "--connections 8 --command-property linger.ms=0 batch.size=0 buffer.memory=4194304";
/// The CPU time of a record over all nodes, as a ratio to Kafka's. No other figure may be worse than Kafka's.
const CPU_RATIO_MAX: f64 = 0.5;
const FIGURES: [&str; 4] = ["records/s", "CPU us/record", "p50 in ms", "p99 in ms"];

#[derive(Clone, Copy, clap::Args)]
pub struct Throughput {
    /// Use durability=flush and Kafka's flush.messages=1, instead of durability=cache and Kafka's default
    #[arg(long)]
    pub flush: bool,
    /// Produce with acks=1 instead of acks=all. No figure is required then
    #[arg(long)]
    acks_one: bool,
    /// Windows of each cluster for each workload
    #[arg(long, default_value_t = 5)]
    pairs: usize,
    /// The length of a window
    #[arg(long, default_value_t = 3)]
    seconds: u64,
    /// Seconds of load in which Kafka's JVMs compile their code
    #[arg(long, default_value_t = 300)]
    warm_up: u64,
}

impl Throughput {
    pub fn measure(self, clusters: &mut SideBySide) -> Result<()> {
        for cluster in clusters.both() {
            let is_kafka = cluster.product() == Product::Kafka;
            let flush = (self.flush && is_kafka).then_some(("flush.messages", "1"));
            cluster.create_topic(TOPIC, PARTITIONS, &[&RETENTION, flush.as_slice()].concat())?;
            window(cluster, self.seconds, "")?;
            window(cluster, if is_kafka { self.warm_up } else { self.seconds }, UNBATCHED)?;
        }
        let mut holds = true;
        let mut compare = |title: &str, arguments: &str| -> Result<Vec<Comparison>> {
            let arguments = format!("--acks {} {arguments}", if self.acks_one { "1" } else { "all" });
            let rows =
                clusters.compare(title, FIGURES, self.pairs, |cluster| window(cluster, self.seconds, &arguments))?;
            if self.acks_one {
                return Ok(rows);
            }
            if !arguments.contains("--throughput") {
                holds &= judge("Kafka's rate as a ratio to that of Pollux", 1.0 / rows[0].ratio.median, 1.0);
            }
            for (row, limit) in rows[1..].iter().zip([CPU_RATIO_MAX, 1.0, 1.0]) {
                holds &= judge(&format!("the ratio of {}", row.name), row.ratio.median, limit);
            }
            Ok(rows)
        };
        let highest = compare("single records at full speed", UNBATCHED)?[0].reference.median;
        for percent in [70.0, 30.0] {
            let arguments = format!("--throughput {:.0} {UNBATCHED}", highest * percent / 100.0);
            compare(&format!("single records at {percent} % of Kafka's highest rate"), &arguments)?;
        }
        compare("batches of 16 KiB at full speed", "")?;
        if holds { Ok(()) } else { Err("a requirement was missed".into()) }
    }
}

/// Returns the `FIGURES`.
fn window(cluster: &Cluster, seconds: u64, arguments: &str) -> Result<[f64; 4]> {
    // This window must not pay for writing the pages of the one before.
    rustix::fs::sync();
    let words = format!("produce --duration {seconds} {arguments}");
    let pids = cluster.pids()?;
    let before = harness::usage::usage(&pids)?;
    let report = PerfReport::of_run(cluster.address(), TOPIC, &Vec::from_iter(words.split_whitespace()))?;
    let cpu = harness::usage::usage(&pids)?.since(before).cpu;
    let records = report.records()?;
    Ok([
        records / report.seconds()?,
        cpu.as_micros() as f64 / records,
        report.percentile_millis(50)?,
        report.percentile_millis(99)?,
    ])
}
