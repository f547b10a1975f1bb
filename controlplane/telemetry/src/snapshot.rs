//! What a receiver has at one moment, for the metrics page.

use crate::values::{ClientValues, Sample};
use base::SortedMap;
use std::fmt;
use std::sync::Arc;

#[derive(Clone, Copy, Debug, Default)]
pub struct TelemetryCounts {
    pub instances: usize,
    pub series: usize,
    pub accepted_pushes: u64,
    pub throttled_pushes: u64,
    /// Pushes with an unknown subscription id.
    pub outdated_pushes: u64,
    pub oversized_pushes: u64,
    pub invalid_pushes: u64,
    /// Data points of accepted pushes that have no series.
    pub dropped_points: u64,
}

/// It shares the values with the receiver, so it is cheap to take. `Display` writes the clients' series in the text
/// format of Prometheus.
#[derive(Debug, Default)]
pub struct TelemetrySnapshot {
    counts: TelemetryCounts,
    clients: Vec<Arc<ClientValues>>,
}

impl TelemetrySnapshot {
    pub(crate) fn new(counts: TelemetryCounts, clients: Vec<Arc<ClientValues>>) -> TelemetrySnapshot {
        TelemetrySnapshot { counts, clients }
    }

    pub fn counts(&self) -> TelemetryCounts {
        self.counts
    }
}

struct Line<'a> {
    identity: &'a str,
    labels: &'a str,
    sample: Sample,
}

impl fmt::Display for TelemetrySnapshot {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The format wants all series of a name together.
        let mut by_name: SortedMap<&str, Vec<Line<'_>>> = SortedMap::new();
        for client in &self.clients {
            for (key, sample) in client.samples() {
                let line = Line { identity: client.identity(), labels: key.labels(), sample: *sample };
                by_name.entry(key.name()).or_default().push(line);
            }
        }
        for (name, lines) in by_name {
            let kind = match lines.iter().filter(|line| line.sample.is_counter).count() {
                0 => "gauge",
                counters if counters == lines.len() => "counter",
                _ => "untyped",
            };
            writeln!(out, "# TYPE {name} {kind}")?;
            for Line { identity, labels, sample } in lines {
                write!(out, "{name}{{{identity}{labels}}} ")?;
                match sample.value {
                    f64::INFINITY => writeln!(out, "+Inf")?,
                    f64::NEG_INFINITY => writeln!(out, "-Inf")?,
                    // `Debug` uses an exponent where `Display` would write hundreds of digits.
                    value => writeln!(out, "{value:?}")?,
                }
            }
        }
        Ok(())
    }
}
