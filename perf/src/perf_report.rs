//! Runs `pollux perf` as a process of its own, and reads its JSON report.

use harness::process::{self, prefixed};
use harness::{Result, scratch_folder, secured_run, subject};
use serde_json::Value;
use std::net::SocketAddr;
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(600);

pub struct PerfReport(Value);

impl PerfReport {
    /// `words` begin with the subcommand. Fails if records were lost, or if fewer were read than asked for.
    pub fn of_run(broker: SocketAddr, topic: &str, words: &[&str]) -> Result<PerfReport> {
        let scratch = scratch_folder("report")?;
        let file = scratch.path().join("report.json");
        let mut command = prefixed(&[], subject::program()?.as_os_str());
        command.arg("perf").args(words).args(secured_run::tool_arguments());
        command.args(["--bootstrap-server", &broker.to_string(), "--topic", topic, "--json"]).arg(&file);
        let finished = process::run(command, "pollux perf", b"", PATIENCE)?;
        if !finished.success {
            return Err(format!("pollux perf {} failed:\n{}{}", words.join(" "), finished.out, finished.err).into());
        }
        Ok(PerfReport(serde_json::from_slice(&std::fs::read(file)?)?))
    }

    pub fn records(&self) -> Result<f64> {
        number(&self.0, "/records")
    }

    /// The report of `end-to-end` has no such time.
    pub fn seconds(&self) -> Result<f64> {
        number(&self.0, "/seconds")
    }

    pub(crate) fn average_millis(&self) -> Result<f64> {
        number(&self.0, "/latency_ms/average")
    }

    pub fn percentile_millis(&self, percent: u8) -> Result<f64> {
        number(&self.0, &format!("/latency_ms/percentiles/{percent}"))
    }

    /// The time and the total number of records at the end of each interval of the report.
    pub(crate) fn progress(&self) -> Result<Vec<Progress>> {
        let mut last = Progress { seconds: 0.0, records: 0.0 };
        let mut all = Vec::new();
        for interval in self.0["intervals"].as_array().ok_or("the report of pollux perf has no intervals")? {
            let seconds = number(interval, "/end_seconds")?;
            let records = last.records + number(interval, "/records_per_second")? * (seconds - last.seconds);
            last = Progress { seconds, records };
            all.push(last);
        }
        Ok(all)
    }
}

/// The time and the records since the beginning of a run.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Progress {
    pub seconds: f64,
    pub records: f64,
}

fn number(value: &Value, pointer: &str) -> Result<f64> {
    let found = value.pointer(pointer).and_then(Value::as_f64);
    Ok(found.ok_or_else(|| format!("the report of pollux perf has no number at {pointer}"))?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_rates_of_intervals_add_up_to_records() {
        let interval = |end: f64, rate: f64| json!({ "end_seconds": end, "records_per_second": rate });
        let report = PerfReport(json!({ "intervals": [interval(0.5, 100.0), interval(2.5, 10.0)] }));
        let expected = [Progress { seconds: 0.5, records: 50.0 }, Progress { seconds: 2.5, records: 70.0 }];
        assert_eq!(report.progress().expect("intervals"), expected);
        assert!(report.seconds().is_err());
    }
}
