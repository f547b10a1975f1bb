//! Writes metrics in the text format of Prometheus, version 0.0.4.

use counters::HistogramSnapshot;
use std::fmt::{Display, Write};
use std::time::Duration;

/// The start of every name.
const PREFIX: &str = "pollux_";

/// Upper bounds of the buckets. Between 30 us and 30 ms, each is at most 50 % above the one before. Between 200 us and
/// 1 ms, each is at most 25 % above. Prometheus can compute useful quantiles from these.
const BOUNDS: [Duration; 34] = [
    Duration::from_micros(30),
    Duration::from_micros(40),
    Duration::from_micros(50),
    Duration::from_micros(70),
    Duration::from_micros(100),
    Duration::from_micros(150),
    Duration::from_micros(200),
    Duration::from_micros(250),
    Duration::from_micros(300),
    Duration::from_micros(350),
    Duration::from_micros(400),
    Duration::from_micros(500),
    Duration::from_micros(600),
    Duration::from_micros(700),
    Duration::from_micros(850),
    Duration::from_millis(1),
    Duration::from_micros(1500),
    Duration::from_millis(2),
    Duration::from_millis(3),
    Duration::from_millis(4),
    Duration::from_millis(5),
    Duration::from_millis(7),
    Duration::from_millis(10),
    Duration::from_millis(15),
    Duration::from_millis(20),
    Duration::from_millis(30),
    Duration::from_millis(50),
    Duration::from_millis(100),
    Duration::from_millis(200),
    Duration::from_millis(500),
    Duration::from_secs(1),
    Duration::from_secs(5),
    Duration::from_secs(10),
    Duration::from_secs(30),
];

/// Up to `FINE_END`, the buckets of a fine histogram have this width. Further ones are those of `BOUNDS`.
const FINE_STEP: Duration = Duration::from_micros(10);
const FINE_END: Duration = Duration::from_millis(1);

/// The quantiles of a summary. Quantile 1 is the longest time.
const QUANTILES: [f64; 5] = [0.5, 0.9, 0.99, 0.999, 1.0];

/// Any text as the value of a label.
pub(crate) fn escaped(text: &str) -> String {
    text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}

/// Durations, counted by bucket.
#[derive(Clone, Debug)]
pub(crate) struct Durations {
    /// The last bucket has what exceeds all bounds.
    buckets: [u64; BOUNDS.len() + 1],
    sum: Duration,
    longest: Duration,
}

impl Default for Durations {
    fn default() -> Durations {
        Durations { buckets: [0; _], sum: Duration::ZERO, longest: Duration::ZERO }
    }
}

impl Durations {
    pub fn record(&mut self, duration: Duration) {
        self.buckets[BOUNDS.partition_point(|bound| *bound < duration)] += 1;
        self.sum += duration;
        self.longest = self.longest.max(duration);
    }

    pub fn longest(&self) -> Duration {
        self.longest
    }
}

/// A text with metrics. Callers pass names without the prefix, and labels as `name="value"`.
#[derive(Default)]
pub(crate) struct Page {
    text: String,
}

impl Page {
    pub fn into_text(self) -> String {
        self.text
    }

    fn line(&mut self, arguments: std::fmt::Arguments<'_>) {
        self.text.write_fmt(arguments).expect("writing to a string cannot fail");
        self.text.push('\n');
    }

    pub fn begin(&mut self, name: &str, kind: &str, help: &str) {
        self.line(format_args!("# HELP {PREFIX}{name} {help}"));
        self.line(format_args!("# TYPE {PREFIX}{name} {kind}"));
    }

    pub fn sample(&mut self, name: &str, labels: &str, value: impl Display) {
        if labels.is_empty() {
            self.line(format_args!("{PREFIX}{name} {value}"));
        } else {
            self.line(format_args!("{PREFIX}{name}{{{labels}}} {value}"));
        }
    }

    pub fn gauge(&mut self, name: &str, help: &str, value: impl Display) {
        self.begin(name, "gauge", help);
        self.sample(name, "", value);
    }

    pub fn counter(&mut self, name: &str, help: &str, value: impl Display) {
        self.begin(name, "counter", help);
        self.sample(name, "", value);
    }

    /// Writes buckets, sum and count of a histogram. Call `begin` before the first one.
    pub fn distribution(&mut self, name: &str, labels: &str, snapshot: &HistogramSnapshot) {
        self.buckets(name, labels, &BOUNDS, &snapshot.counts_up_to(&BOUNDS), snapshot.count(), snapshot.sum());
    }

    /// Writes a whole histogram without labels, whose buckets resolve `FINE_STEP`.
    pub fn fine_histogram(&mut self, name: &str, help: &str, snapshot: &HistogramSnapshot) {
        let fine = (1..).map(|step| FINE_STEP * step).take_while(|bound| *bound <= FINE_END);
        let bounds = Vec::from_iter(fine.chain(BOUNDS.into_iter().filter(|bound| *bound > FINE_END)));
        self.begin(name, "histogram", help);
        self.buckets(name, "", &bounds, &snapshot.counts_up_to(&bounds), snapshot.count(), snapshot.sum());
    }

    /// Writes a whole histogram without labels.
    pub fn histogram(&mut self, name: &str, help: &str, durations: &Durations) {
        self.begin(name, "histogram", help);
        self.durations(name, "", durations);
    }

    /// As `distribution`, for durations of this process.
    pub fn durations(&mut self, name: &str, labels: &str, durations: &Durations) {
        let mut total = 0;
        let up_to = durations.buckets.map(|count| {
            total += count;
            total
        });
        self.buckets(name, labels, &BOUNDS, &up_to, total, durations.sum);
    }

    /// `up_to` has, for each bound, the number of durations that do not exceed it.
    fn buckets(&mut self, name: &str, labels: &str, bounds: &[Duration], up_to: &[u64], total: u64, sum: Duration) {
        let separator = if labels.is_empty() { "" } else { "," };
        let bucket = format!("{name}_bucket");
        for (bound, count) in bounds.iter().zip(up_to) {
            let le = format!("{labels}{separator}le=\"{}\"", bound.as_secs_f64());
            self.sample(&bucket, &le, count);
        }
        self.sample(&bucket, &format!("{labels}{separator}le=\"+Inf\""), total);
        self.sample(&format!("{name}_sum"), labels, sum.as_secs_f64());
        self.sample(&format!("{name}_count"), labels, total);
    }

    /// Writes quantiles, sum and count of a summary. Call `begin` before the first one.
    pub fn summary(&mut self, name: &str, labels: &str, snapshot: &HistogramSnapshot) {
        for share in QUANTILES {
            if let Some(value) = snapshot.quantile(share) {
                self.sample(name, &format!("{labels},quantile=\"{share}\""), value.as_secs_f64());
            }
        }
        self.sample(&format!("{name}_sum"), labels, snapshot.sum().as_secs_f64());
        self.sample(&format!("{name}_count"), labels, snapshot.count());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bucket_includes_its_bound() {
        let mut durations = Durations::default();
        for micros in [60_000_000, 9_999, 10_000, 10_001] {
            durations.record(Duration::from_micros(micros));
        }
        assert_eq!(durations.longest(), Duration::from_secs(60));
        let mut page = Page::default();
        page.histogram("t", "A time.", &durations);
        let text = page.into_text();
        for (bound, count) in [("0.007", 0), ("0.01", 2), ("0.015", 3), ("30", 3), ("+Inf", 4)] {
            assert!(text.contains(&format!("pollux_t_bucket{{le=\"{bound}\"}} {count}\n")), "{text}");
        }
        assert!(text.ends_with("pollux_t_sum 60.03\npollux_t_count 4\n"), "{text}");
    }
}
