//! Measures replicated writes of 1 KiB with acks=all: records per second, the CPU time of all nodes, and latencies.

use super::member::Product;
use super::nodes::{Cluster, RECOVERY};
use crate::node::BrokerProcess;
use crate::tools::need;
use crate::{Result, process, subject};
use serde_json::Value;
use std::process::Command;
use std::time::Duration;

const TOPIC: &str = "throughput";
const PARTITIONS: i32 = 6;
/// A run needs little room, however fast it is.
const RETENTION: [(&str, &str); 3] =
    [("retention.bytes", "33554432"), ("segment.bytes", "33554432"), ("file.delete.delay.ms", "0")];
/// Each record travels in a request of its own.
const UNBATCHED: &str = "--connections 8 --command-property linger.ms=0 batch.size=0";

/// `flushes` makes Apache Kafka flush each append. The first run of each workload is a warm-up.
pub fn measure(cluster: &mut Cluster, flushes: bool, seconds: u64, rate: u32) -> Result<()> {
    let product = cluster.members[0].product;
    let flush = (flushes && product == Product::Kafka).then_some(("flush.messages", "1"));
    cluster.create_topic(TOPIC, PARTITIONS, &[&RETENTION, flush.as_slice()].concat())?;
    for (workload, arguments) in [
        ("batches at full speed".to_owned(), String::new()),
        ("single records at full speed".to_owned(), UNBATCHED.to_owned()),
        (format!("single records at {rate}/s"), format!("--throughput {rate} {UNBATCHED}")),
    ] {
        produce(cluster, seconds, &arguments)?;
        let pids = cluster.pids()?;
        let before = perf::process::usage(&pids)?;
        let report = produce(cluster, seconds, &arguments)?;
        let cpu = perf::process::usage(&pids)?.since(before).cpu;
        let number = |path| report.pointer(path).and_then(Value::as_f64).ok_or("the report lacks a number");
        println!(
            "{product:?}, {}, {workload}: {:.0} records/s, {:.1} us of CPU per record, p50 {:.2} ms, p99 {:.2} ms",
            if flushes { "flush" } else { "cache" },
            number("/records_per_second")?,
            cpu.as_micros() as f64 / number("/records")?,
            number("/latency_ms/percentiles/50")?,
            number("/latency_ms/percentiles/99")?,
        );
    }
    Ok(())
}

fn produce(cluster: &Cluster, seconds: u64, arguments: &str) -> Result<Value> {
    let report = cluster.scratch.path().join("report.json");
    let mut command = Command::new(subject::program()?);
    command.args(["perf", "produce", "--topic", TOPIC, "--bootstrap-server", &cluster.bootstrap()]);
    command.args(["--duration", &seconds.to_string(), "--json"]).arg(&report).args(arguments.split_whitespace());
    need(process::run(command, "pollux perf", b"", RECOVERY + Duration::from_secs(seconds))?, "pollux perf")?;
    Ok(serde_json::from_slice(&std::fs::read(report)?)?)
}
