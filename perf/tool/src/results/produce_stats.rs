//! What happened to the records that were sent, and the lines that `kafka-producer-perf-test` prints about it.

use crate::producer::{DeliverySink, RecordMark};
use crate::results::latencies::{Latencies, micros_between};
use base::{Monotonic, SortedMap};

const MIB: f64 = 1_048_576.0;

/// The records of a whole run, or of its steady part.
#[derive(Clone, Debug)]
pub(crate) struct Delivered {
    pub started: Monotonic,
    /// The last acknowledgement.
    pub ended: Monotonic,
    pub bytes: u64,
    pub latencies: Latencies,
}

impl Delivered {
    pub fn new(started: Monotonic) -> Delivered {
        Delivered { started, ended: started, bytes: 0, latencies: Latencies::new() }
    }

    fn note(&mut self, record: RecordMark, micros: u64, now: Monotonic) {
        self.ended = now;
        self.bytes += u64::from(record.bytes);
        self.latencies.record_micros(micros);
    }

    pub fn seconds(&self) -> f64 {
        self.ended.since(self.started).as_secs_f64()
    }

    pub fn records_per_second(&self) -> f64 {
        self.latencies.count() as f64 / self.seconds()
    }

    pub fn mib_per_second(&self) -> f64 {
        self.bytes as f64 / self.seconds() / MIB
    }

    /// Kafka's last line. It has whole milliseconds there.
    pub fn line(&self, what: &str) -> String {
        let latencies = &self.latencies;
        format!(
            "{}{what} records sent, {:.6} records/sec ({:.2} MB/sec), {:.3} ms avg latency, {:.3} ms max latency, \
             {:.3} ms 50th, {:.3} ms 95th, {:.3} ms 99th, {:.3} ms 99.9th.",
            latencies.count(),
            self.records_per_second(),
            self.mib_per_second(),
            latencies.average(),
            latencies.max(),
            latencies.percentile(50.0),
            latencies.percentile(95.0),
            latencies.percentile(99.0),
            latencies.percentile(99.9),
        )
    }
}

/// The records between two progress lines.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Interval {
    pub started: Monotonic,
    pub ended: Monotonic,
    pub records: u64,
    pub bytes: u64,
    /// In microseconds.
    pub latency_sum: u64,
    pub latency_max: u64,
}

impl Interval {
    fn new(started: Monotonic) -> Interval {
        Interval { started, ended: started, records: 0, bytes: 0, latency_sum: 0, latency_max: 0 }
    }

    pub fn records_per_second(&self) -> f64 {
        self.records as f64 / self.ended.since(self.started).as_secs_f64()
    }

    /// In milliseconds. Zero without records, which Kafka's tool does not report at all.
    pub fn average(&self) -> f64 {
        self.latency_sum as f64 / self.records.max(1) as f64 / 1e3
    }

    /// Kafka's progress line. It has one decimal for latencies there.
    fn line(&self) -> String {
        format!(
            "{} records sent, {:.1} records/sec ({:.2} MB/sec), {:.3} ms avg latency, {:.3} ms max latency.",
            self.records,
            self.records_per_second(),
            self.bytes as f64 / self.ended.since(self.started).as_secs_f64() / MIB,
            self.average(),
            self.latency_max as f64 / 1e3,
        )
    }
}

#[derive(Debug)]
pub(crate) struct ProduceStats {
    pub total: Delivered,
    /// Records after the warm-up, if there is one.
    pub steady: Option<Delivered>,
    pub intervals: Vec<Interval>,
    /// How many records have failed, by reason.
    pub failures: SortedMap<String, u64>,
    /// The delay between due time and sending. It is large if this client cannot keep up.
    pub lateness: Latencies,
    interval: Interval,
}

impl ProduceStats {
    pub fn new(started: Monotonic) -> ProduceStats {
        ProduceStats {
            total: Delivered::new(started),
            steady: None,
            intervals: Vec::new(),
            failures: SortedMap::new(),
            lateness: Latencies::new(),
            interval: Interval::new(started),
        }
    }

    /// The warm-up is over. Records that are due from now on count as steady.
    pub fn begin_steady(&mut self, now: Monotonic) {
        self.steady = Some(Delivered::new(now));
        self.interval = Interval::new(now);
    }

    /// Ends an interval, and returns its lines.
    pub fn progress(&mut self, now: Monotonic) -> String {
        let interval = std::mem::replace(&mut self.interval, Interval::new(now));
        let interval = Interval { ended: now, ..interval };
        let is_first = self.steady.as_ref().is_some_and(|steady| steady.started == interval.started);
        self.intervals.push(interval);
        format!("{}{}\n", if is_first { "In steady state.\n" } else { "" }, interval.line())
    }
}

impl DeliverySink for ProduceStats {
    fn delivered(&mut self, records: &[RecordMark], now: Monotonic) {
        for record in records {
            let micros = micros_between(record.due, now);
            self.total.note(*record, micros, now);
            if let Some(steady) = &mut self.steady {
                if record.due < steady.started {
                    continue;
                }
                steady.note(*record, micros, now);
            }
            let interval = &mut self.interval;
            interval.records += 1;
            interval.bytes += u64::from(record.bytes);
            interval.latency_sum += micros;
            interval.latency_max = interval.latency_max.max(micros);
        }
    }

    fn failed(&mut self, records: &[RecordMark], reason: &str) {
        if !self.failures.contains_key(reason) {
            tracing::error!("{} records were not acknowledged: {reason}", records.len());
        }
        *self.failures.entry(reason.to_owned()).or_default() += records.len() as u64;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    /// The text with a mark for each number.
    fn shape(text: &str) -> String {
        let mut shape = String::new();
        for c in text.chars() {
            match c {
                '0'..='9' if shape.ends_with('#') => {}
                '0'..='9' => shape.push('#'),
                c => shape.push(c),
            }
        }
        // Some of Kafka's numbers have no decimals.
        shape.replace("#.#", "#").replace("#th", "#.#th").replace("#.#.#th", "#.#th")
    }

    fn stats() -> ProduceStats {
        let second = |seconds| Monotonic::ZERO + Duration::from_secs(seconds);
        let mut stats = ProduceStats::new(Monotonic::ZERO);
        stats.delivered(&[RecordMark { number: 0, due: Monotonic::ZERO, bytes: 1 << 20 }; 3], second(1));
        stats.begin_steady(second(1));
        stats.delivered(&[RecordMark { number: 0, due: Monotonic::ZERO, bytes: 1 << 20 }], second(2));
        stats.delivered(&[RecordMark { number: 0, due: second(1), bytes: 1 << 20 }; 2], second(2));
        stats
    }

    #[test]
    fn lines_are_those_of_kafka_with_more_decimals() {
        // Printed by Kafka 4.4.
        let progress = "In steady state.\n9952 records sent, 9912.4 records/sec (1.89 MB/sec), 5.6 ms avg latency, \
                        19.0 ms max latency.\n";
        let total = "30000 records sent, 9897.723524 records/sec (1.89 MB/sec), 23.81 ms avg latency, 744.00 ms max \
                     latency, 6 ms 50th, 78 ms 95th, 101 ms 99th, 119 ms 99.9th.";
        let steady = "20000 steady state records sent, 9799.118079 records/sec (1.87 MB/sec), 4.81 ms avg latency, \
                      19.00 ms max latency, 4 ms 50th, 10 ms 95th, 17 ms 99th, 19 ms 99.9th.";
        let mut stats = stats();
        assert_eq!(shape(&stats.progress(Monotonic::ZERO + Duration::from_secs(2))), shape(progress));
        assert_eq!(shape(&stats.total.line("")), shape(total));
        assert_eq!(shape(&stats.steady.expect("the warm-up is over").line(" steady state")), shape(steady));
    }

    #[test]
    fn a_record_counts_as_steady_if_it_was_due_after_the_warm_up() {
        let mut stats = stats();
        let progress = stats.progress(Monotonic::ZERO + Duration::from_secs(2));
        let expected =
            "2 records sent, 2.0 records/sec (2.00 MB/sec), 1000.000 ms avg latency, 1000.000 ms max latency.";
        assert_eq!(progress, format!("In steady state.\n{expected}\n"));
        assert_eq!(stats.total.latencies.count(), 6);
        assert!(
            stats.total.line("").starts_with("6 records sent, 3.000000 records/sec (3.00 MB/sec), 1166.667 ms avg")
        );
        assert_eq!(stats.progress(Monotonic::ZERO + Duration::from_secs(3)).lines().count(), 1, "steady is said once");
    }
}
