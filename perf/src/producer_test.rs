//! Runs a producer test against a broker: `pollux perf produce` inside this process, or `kafka-producer-perf-test`.
//! They share most arguments, and end with the same kind of line.

use clap::Parser;
use harness::{Result, java, process};
use perf_tool::PerfCommand;
use std::net::SocketAddr;
use std::time::Duration;

/// Time for a test of Kafka's tool.
const PATIENCE: Duration = Duration::from_secs(600);

/// Properties with which every record has a request of its own. `size` is that of its value, at least 400 bytes.
pub fn one_record_a_request(size: usize) -> [String; 3] {
    // A second record, for another partition, has no room in the request.
    let request = size + OVERHEAD_MAX;
    ["linger.ms=0".to_owned(), "batch.size=1".to_owned(), format!("max.request.size={request}")]
}

/// Most bytes that a request has beside the value of its record.
const OVERHEAD_MAX: usize = 400;

/// Runs `pollux perf` with these arguments. Returns its output, or an error if it has failed.
pub fn pollux_perf(words: &[&str]) -> Result<String> {
    #[derive(Parser)]
    struct Words {
        #[command(subcommand)]
        command: PerfCommand,
    }
    let given = ["pollux perf"].iter().chain(words).map(ToString::to_string);
    let words = Words::try_parse_from(given.chain(harness::secured_run::tool_arguments()))?;
    let mut out = Vec::new();
    let is_complete = perf_tool::run_perf(&words.command, &mut out)?;
    let out = String::from_utf8_lossy(&out).into_owned();
    if is_complete { Ok(out) } else { Err(format!("the measurement has failed:\n{out}").into()) }
}

/// Runs `pollux perf produce` with these arguments.
pub fn perf_produce(broker: SocketAddr, words: &[&str]) -> Result<ProduceSummary> {
    let broker = broker.to_string();
    let out = pollux_perf(&[&["produce", "--bootstrap-server", &broker], words].concat())?;
    ProduceSummary::find(&out).ok_or_else(|| format!("pollux perf printed no summary:\n{out}").into())
}

/// The same, with records of 1 KiB that each have a request of their own.
pub fn produce_one_by_one(broker: SocketAddr, words: &[&str]) -> Result<ProduceSummary> {
    let [one, two, three] = one_record_a_request(1024);
    perf_produce(broker, &[words, &["--command-property", &one, &two, &three]].concat())
}

/// Runs `kafka-producer-perf-test` with these arguments, in a JVM of its own with the options of Kafka's script.
pub fn produce_with_kafkas_tool(broker: SocketAddr, words: &[&str]) -> Result<ProduceSummary> {
    run_kafkas_tool("ProducerPerformance", broker, words, ProduceSummary::find)
}

/// Runs a class of `org.apache.kafka.tools`. `summary` finds the result in its output.
pub(crate) fn run_kafkas_tool<T>(
    class: &str,
    broker: SocketAddr,
    words: &[&str],
    summary: impl FnOnce(&str) -> Option<T>,
) -> Result<T> {
    let mut command = java::java(&["-Xmx512M".to_owned()], &[])?;
    command.arg(format!("org.apache.kafka.tools.{class}"));
    command.args(["--bootstrap-server", &broker.to_string()]).args(words);
    let finished = process::run(command, class, b"", PATIENCE)?;
    let summary = summary(&finished.out).filter(|_| finished.success);
    summary.ok_or_else(|| format!("Kafka's {class} failed:\n{}{}", finished.out, finished.err).into())
}

/// The figures of a summary line. Latencies are milliseconds.
#[derive(Clone, Debug, PartialEq)]
pub struct ProduceSummary {
    pub records: u64,
    pub records_per_second: f64,
    pub mib_per_second: f64,
    pub average: f64,
    pub max: f64,
    /// 50th, 95th, 99th and 99.9th.
    pub percentiles: [f64; 4],
}

impl ProduceSummary {
    /// The last summary in the output of either tool. After a warm-up, it is about the records that followed.
    pub fn find(output: &str) -> Option<ProduceSummary> {
        output.lines().rev().find_map(ProduceSummary::parse)
    }

    fn parse(line: &str) -> Option<ProduceSummary> {
        let parts: Vec<&str> = line.strip_suffix('.')?.split(", ").collect();
        let [records, rates, average, max, percentiles @ ..] = &parts[..] else { return None };
        let number = |part: &str, unit: &str| part.strip_suffix(unit)?.trim().parse::<f64>().ok();
        let (per_second, mib) = rates.split_once(" records/sec (")?;
        let names = [" ms 50th", " ms 95th", " ms 99th", " ms 99.9th"];
        let percentiles: Vec<f64> =
            percentiles.iter().zip(names).map_while(|(part, name)| number(part, name)).collect();
        Some(ProduceSummary {
            // After a warm-up there is a second line, about the "steady state records".
            records: records.strip_suffix(" records sent")?.split(' ').next()?.parse().ok()?,
            records_per_second: per_second.parse().ok()?,
            mib_per_second: number(mib, " MB/sec)")?,
            average: number(average, " ms avg latency")?,
            max: number(max, " ms max latency")?,
            percentiles: percentiles.try_into().ok()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_parser_reads_the_output_of_both_tools() {
        let kafka = "In steady state.\n\
            9952 records sent, 9912.4 records/sec (1.89 MB/sec), 5.6 ms avg latency, 19.0 ms max latency.\n\
            30000 records sent, 9897.723524 records/sec (1.89 MB/sec), 23.81 ms avg latency, 744.00 ms max latency, \
            6 ms 50th, 78 ms 95th, 101 ms 99th, 119 ms 99.9th.\n";
        let pollux = "Latency in ms: 50 % 0.213, 90 % 0.310, 99 % 0.402, 99.9 % 0.811, 99.99 % 1.2, max 1.377\n\
            30000 records sent, 9999.723524 records/sec (1.91 MB/sec), 0.220 ms avg latency, 1.377 ms max latency, \
            0.213 ms 50th, 0.350 ms 95th, 0.402 ms 99th, 0.811 ms 99.9th.\n";
        let found = ProduceSummary::find(kafka).expect("a summary");
        assert_eq!((found.records, found.records_per_second, found.max), (30_000, 9897.723524, 744.0));
        assert_eq!(found.percentiles, [6.0, 78.0, 101.0, 119.0]);
        let found = ProduceSummary::find(pollux).expect("a summary");
        assert_eq!((found.records, found.mib_per_second, found.average), (30_000, 1.91, 0.22));
        assert_eq!(found.percentiles, [0.213, 0.35, 0.402, 0.811]);
        let steady = pollux.replace("30000 records", "20000 steady state records");
        assert_eq!(ProduceSummary::find(&format!("{pollux}{steady}")).map(|found| found.records), Some(20_000));
        assert_eq!(ProduceSummary::find("9 records sent, 9.0 records/sec (1.89 MB/sec), 5 ms avg latency."), None);
    }
}
