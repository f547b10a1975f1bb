//! What share consumers have measured.

use hdrhistogram::Histogram;
use std::time::{Duration, Instant};

/// The histograms are exact to one part in a thousand.
const LATENCY_DIGITS: u8 = 3;

/// The responses that have arrived during one window.
pub struct ShareTraffic {
    began: Instant,
    /// The time until the last acknowledgement was confirmed.
    time: Duration,
    records: i64,
    fetches: u64,
    acknowledgement_micros: Histogram<u64>,
    delivery_micros: Histogram<u64>,
}

impl ShareTraffic {
    pub(super) fn begin() -> ShareTraffic {
        let histogram = || Histogram::new(LATENCY_DIGITS).expect("at most 5 digits");
        ShareTraffic {
            began: Instant::now(),
            time: Duration::ZERO,
            records: 0,
            fetches: 0,
            acknowledgement_micros: histogram(),
            delivery_micros: histogram(),
        }
    }

    pub(super) fn add_fetch(&mut self) {
        self.fetches += 1;
    }

    pub(super) fn add_delivery(&mut self, latency: Duration) {
        self.delivery_micros += latency.as_micros() as u64;
    }

    pub(super) fn add_acknowledgement(&mut self, records: i64, latency: Duration) {
        self.time = self.began.elapsed();
        self.records += records;
        self.acknowledgement_micros += latency.as_micros() as u64;
    }

    /// The acknowledged records.
    pub fn records(&self) -> i64 {
        self.records
    }

    pub fn records_per_second(&self) -> f64 {
        self.records as f64 / self.time.as_secs_f64()
    }

    pub fn records_per_acknowledgement(&self) -> f64 {
        self.records as f64 / self.acknowledgement_micros.len() as f64
    }

    pub fn fetches(&self) -> u64 {
        self.fetches
    }

    /// A percentile of the time from sending ShareAcknowledge to its response.
    pub fn acknowledgement_latency(&self, percent: f64) -> Duration {
        Duration::from_micros(self.acknowledgement_micros.value_at_percentile(percent))
    }

    /// A percentile of the time from when a record was due at the producer until a consumer had it.
    pub fn delivery_latency(&self, percent: f64) -> Duration {
        Duration::from_micros(self.delivery_micros.value_at_percentile(percent))
    }
}
