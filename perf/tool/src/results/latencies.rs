//! Collects latencies: their number, sum and maximum exactly, and the percentiles from a histogram.

use base::Monotonic;
use hdrhistogram::Histogram;

/// Longer latencies count as this one: an hour, in microseconds.
const MICROS_MAX: u64 = 3_600_000_000;
/// The histogram is exact to one part in a thousand.
const DIGITS: u8 = 3;

#[derive(Clone, Debug)]
pub(crate) struct Latencies {
    micros: Histogram<u64>,
    sum: u64,
    max: u64,
}

impl Latencies {
    pub fn new() -> Latencies {
        let micros = Histogram::new_with_bounds(1, MICROS_MAX, DIGITS).expect("the bounds are in order");
        Latencies { micros, sum: 0, max: 0 }
    }

    pub fn record(&mut self, from: Monotonic, to: Monotonic) {
        self.record_micros(micros_between(from, to));
    }

    pub fn record_micros(&mut self, micros: u64) {
        self.record_many(micros, 1);
    }

    /// Counts several latencies of the same length.
    pub fn record_many(&mut self, micros: u64, count: u64) {
        self.micros.saturating_record_n(micros, count);
        self.sum = self.sum.saturating_add(micros.saturating_mul(count));
        self.max = self.max.max(micros);
    }

    pub fn add(&mut self, other: &Latencies) {
        self.micros.add(&other.micros).expect("all histograms have the same bounds");
        self.sum = self.sum.saturating_add(other.sum);
        self.max = self.max.max(other.max);
    }

    pub fn count(&self) -> u64 {
        self.micros.len()
    }

    /// In milliseconds. Like Kafka's, not a number if there are none.
    pub fn average(&self) -> f64 {
        self.sum as f64 / self.count() as f64 / 1e3
    }

    /// In milliseconds.
    pub fn max(&self) -> f64 {
        self.max as f64 / 1e3
    }

    /// The percentiles that Kafka's tools do not print.
    pub fn line(&self) -> String {
        let mut line = "Latency in ms:".to_owned();
        for percent in [50.0, 90.0, 99.0, 99.9, 99.99, 99.999] {
            line += &format!(" {percent} % {:.3},", self.percentile(percent));
        }
        line + &format!(" max {:.3}", self.max())
    }

    /// In milliseconds: so many percent of the latencies are not longer.
    pub fn percentile(&self, percent: f64) -> f64 {
        self.micros.value_at_percentile(percent).min(self.max) as f64 / 1e3
    }
}

/// The time between two moments, rounded to microseconds.
pub(crate) fn micros_between(from: Monotonic, to: Monotonic) -> u64 {
    (to.0.saturating_sub(from.0) + 500) / 1000
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_milliseconds_with_three_decimals() {
        let mut latencies = Latencies::new();
        assert!(latencies.average().is_nan());
        for nanos in 1..=1000 {
            latencies.record(Monotonic(7), Monotonic(7 + nanos * 1_234_000));
        }
        assert_eq!(latencies.max(), 1234.0);
        assert!((latencies.average() - 617.617).abs() < 0.001);
        assert!((latencies.percentile(50.0) - 617.0).abs() < 1.0);
        assert_eq!(latencies.percentile(100.0), 1234.0, "not the end of the histogram's bucket");
    }
}
