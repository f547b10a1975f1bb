//! Runs the clients of a workload against one broker.

use super::catalog::{JSON_FILE, Load, Workload};
use super::catching_up::CatchUp;
use super::figures::{ClientResult, Figure, Figures};
use super::handshakes;
use crate::perf_report::PerfReport;
use crate::producer_test::{produce_with_kafkas_tool, run_kafkas_tool};
use base::Random;
use harness::topics::{prepare_topic, summed_offsets};
use harness::{Result, scratch_folder};
use std::net::SocketAddr;
use std::time::Duration;
use tempfile::TempDir;

pub(super) struct Clients {
    /// Holds `json_file`.
    _scratch: TempDir,
    json_file: String,
    /// All times and numbers of records are divided by this.
    divisor: u64,
}

impl Clients {
    pub fn new(divisor: u64) -> Result<Clients> {
        let scratch = scratch_folder("payload")?;
        let json_file = scratch.path().join("json").display().to_string();
        std::fs::write(&json_file, json_values())?;
        Ok(Clients { _scratch: scratch, json_file, divisor })
    }

    /// Creates the topic, with the records that the workload needs.
    pub fn prepare(&self, broker: SocketAddr, workload: &Workload) -> Result<()> {
        if workload.load == Load::CatchUp {
            return CatchUp::new(broker, workload, self.divisor).prepare();
        }
        prepare_topic(broker, workload.name, workload.partitions, &[])?;
        if let Load::Consume { records } | Load::JavaConsume { records } = workload.load {
            let records = (records / self.divisor).to_string();
            let words = ["produce", "--num-records", &records, "--command-property", "batch.size=131072"];
            PerfReport::of_run(broker, workload.name, &words)?;
        }
        Ok(())
    }

    /// Does what each window needs first, and is not measured.
    pub fn before_window(&self, broker: SocketAddr, workload: &Workload) -> Result<()> {
        if workload.load == Load::CatchUp { CatchUp::new(broker, workload, self.divisor).fall_behind() } else { Ok(()) }
    }

    pub fn window(&self, broker: SocketAddr, workload: &Workload) -> Result<ClientResult> {
        let topic = workload.name;
        match workload.load {
            Load::Produce { seconds, arguments } => {
                let seconds = (seconds / self.divisor as f64).to_string();
                let words = self.words(&["produce", "--duration", &seconds], arguments);
                ClientResult::of_producer(&PerfReport::of_run(broker, topic, &words)?)
            }
            Load::EndToEnd { records } => {
                let words = ["end-to-end", "--num-records", &(records / self.divisor).to_string()];
                let report = PerfReport::of_run(broker, topic, &words)?;
                ClientResult::with_latencies(&report, 1e3 / report.average_millis()?)
            }
            Load::Consume { .. } => {
                let report = PerfReport::of_run(broker, topic, &["consume"])?;
                Ok(ClientResult::of_consumer(report.records()?, report.records()? / report.seconds()?))
            }
            Load::JavaProduce { records, arguments } => {
                self.produce_with_java(broker, workload, records / self.divisor, arguments)
            }
            Load::JavaConsume { records } => {
                let records = records / self.divisor;
                let words = ["--topic", topic, "--num-records", &records.to_string()];
                let rate = run_kafkas_tool("ConsumerPerformance", broker, &words, |out| fetch_rate(out, records))?;
                Ok(ClientResult::of_consumer(records as f64, rate))
            }
            Load::Connect { seconds } => {
                handshakes::window(broker, Duration::from_secs_f64(seconds / self.divisor as f64))
            }
            Load::CatchUp => CatchUp::new(broker, workload, self.divisor).window(),
        }
    }

    fn produce_with_java(
        &self,
        broker: SocketAddr,
        workload: &Workload,
        records: u64,
        arguments: &[&str],
    ) -> Result<ClientResult> {
        let all = records.to_string();
        let warm_up = (records / 2).to_string();
        let first = ["--topic", workload.name, "--num-records", &all, "--warmup-records", &warm_up];
        let end = || summed_offsets(broker, workload.name, workload.partitions).map(|offsets| offsets.end);
        let end_before = end()?;
        let steady = produce_with_kafkas_tool(broker, &self.words(&first, arguments))?;
        // The tool also succeeds if the broker refuses records.
        let stored = end()? - end_before;
        if stored != records as i64 {
            return Err(format!("the broker has stored {stored} of {records} records").into());
        }
        let [p50, _, p99, _] = steady.percentiles;
        let figures =
            Figures::from([(Figure::Rate, steady.records_per_second), (Figure::P50, p50), (Figure::P99, p99)]);
        Ok(ClientResult { records: records as f64, figures })
    }

    fn words<'a>(&'a self, first: &[&'a str], arguments: &[&'a str]) -> Vec<&'a str> {
        let rest = arguments.iter().flat_map(|text| text.split(' '));
        first.iter().copied().chain(rest.map(|word| if word == JSON_FILE { &self.json_file } else { word })).collect()
    }
}

/// Objects of 40 fields and about 1 KiB, one in each line. Their values come from 300 words, each with a number.
fn json_values() -> String {
    let mut random = Random::from_seed(1);
    let words: Vec<u64> = (0..300).map(|_| random.below(1 << 24)).collect();
    let mut field = |index| {
        let word = words[random.below(words.len() as u64) as usize];
        format!("\"field_{index}\": \"{word:x}{}\"", random.below(1000))
    };
    let objects = (0..2000).map(|_| format!("{{{}}}", (0..40).map(&mut field).collect::<Vec<_>>().join(", ")));
    objects.collect::<Vec<_>>().join("\n")
}

/// The records per second of `kafka-consumer-perf-test`, without the time in which it joins its group. `None` unless it
/// has read so many records: the tool also succeeds after a timeout.
fn fetch_rate(output: &str, records: u64) -> Option<f64> {
    let names = output.lines().find(|line| line.starts_with("start.time"))?.split(", ");
    let values = output.lines().last()?.split(", ");
    let column = |wanted| names.clone().zip(values.clone()).find(|(name, _)| *name == wanted)?.1.parse::<f64>().ok();
    column("fetch.nMsg.sec").filter(|_| column("data.consumed.in.nMsg") == Some(records as f64))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_of_kafkas_consumer_counts_only_if_it_has_read_all() {
        let output = "start.time, end.time, data.consumed.in.MB, MB.sec, data.consumed.in.nMsg, nMsg.sec, \
            rebalance.time.ms, fetch.time.ms, fetch.MB.sec, fetch.nMsg.sec\n\
            2026-01-01 00:00:00:000, 2026-01-01 00:00:02:500, 97.6563, 39.0625, 100000, 40000.0000, \
            500, 2000, 48.8281, 50000.0000\n";
        assert_eq!(fetch_rate(output, 100_000), Some(50_000.0));
        assert_eq!(fetch_rate(output, 100_001), None);
        assert_eq!(fetch_rate("", 0), None);
    }

    #[test]
    fn each_value_is_a_json_object_of_about_a_kibibyte() {
        for line in json_values().lines().take(10) {
            assert!(serde_json::from_str::<serde_json::Value>(line).is_ok_and(|value| value["field_39"].is_string()));
            assert!((950..1024).contains(&line.len()), "{line}");
        }
    }
}
