//! The results of a run as files: JSON for programs, and a picture of the percentiles.

use crate::error::{PerfError, refused};
use crate::results::arguments::without_secrets;
use crate::results::files::write_file;
use crate::results::latencies::Latencies;
use crate::results::picture::picture;
use clap::Args;
use serde_json::{Value, json};
use std::io::Write;
use std::path::PathBuf;

const PERCENTS: [f64; 9] = [50.0, 75.0, 90.0, 95.0, 99.0, 99.9, 99.99, 99.999, 99.9999];

/// Writes a line of the results.
pub(crate) fn print_line(out: &mut dyn Write, line: &str) -> Result<(), PerfError> {
    writeln!(out, "{line}").map_err(refused("writing the results"))
}

#[derive(Args, Debug, Clone)]
pub struct ReportArgs {
    /// Write the results to this file as JSON.
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
    /// Write a picture of the latencies' percentiles to this file as SVG.
    #[arg(long, value_name = "FILE")]
    svg: Option<PathBuf>,
}

/// Latencies in milliseconds.
fn latency_json(latencies: &Latencies) -> Value {
    let percentiles = PERCENTS.iter().map(|percent| (percent.to_string(), json!(latencies.percentile(*percent))));
    json!({
        "count": latencies.count(),
        // JSON has no "not a number". This is null if there are no latencies.
        "average": latencies.average(),
        "max": latencies.max(),
        "percentiles": percentiles.collect::<serde_json::Map<_, _>>(),
    })
}

impl ReportArgs {
    /// Writes the files that were asked for. `results` are the fields that this kind of measurement has.
    pub(crate) fn write(
        &self,
        title: &str,
        subtitle: &str,
        latencies: &Latencies,
        results: Value,
    ) -> Result<(), PerfError> {
        if let Some(path) = &self.json {
            let mut report = json!({
                "title": title,
                // Apart from the secrets, these words repeat the run.
                "arguments": without_secrets(std::env::args_os().skip(1)),
                "latency_ms": latency_json(latencies),
            });
            if let (Some(report), Value::Object(results)) = (report.as_object_mut(), results) {
                report.extend(results);
            }
            write_file(path, &format!("{report:#}\n"))?;
        }
        if let Some(path) = &self.svg {
            write_file(path, &picture(title, subtitle, latencies))?;
        }
        Ok(())
    }
}
