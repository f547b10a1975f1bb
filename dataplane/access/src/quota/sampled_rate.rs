//! A rate as Kafka measures it: the sum of some samples, divided by the time that they span.

use settings::{BrokerSettings, Value};
use std::collections::VecDeque;

/// `quota.window.num` and `quota.window.size.seconds`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuotaWindows {
    count: u64,
    length_ms: u64,
}

impl Default for QuotaWindows {
    fn default() -> QuotaWindows {
        QuotaWindows { count: 11, length_ms: 1000 }
    }
}

impl QuotaWindows {
    pub fn of(settings: &BrokerSettings) -> QuotaWindows {
        let number = |name| settings.value(name).and_then(Value::as_integer).unwrap_or(1).max(1) as u64;
        QuotaWindows { count: number("quota.window.num"), length_ms: 1000 * number("quota.window.size.seconds") }
    }

    /// The length of one window. No throttle for request time or for connections is longer.
    pub fn length_ms(self) -> u32 {
        self.length_ms.min(i32::MAX as u64) as u32
    }

    /// What a client may use at once after a quiet time.
    pub fn burst(self, per_second: f64) -> f64 {
        per_second * self.span_ms_min() as f64 / 1000.0
    }

    pub(crate) fn span_ms_max(self) -> u64 {
        (self.count + 1).saturating_mul(self.length_ms)
    }

    fn span_ms_min(self) -> u64 {
        (self.count - 1).saturating_mul(self.length_ms)
    }
}

#[derive(Debug, Default)]
pub(crate) struct SampledRate {
    /// The oldest first. At most one more than there are windows.
    samples: VecDeque<Sample>,
}

#[derive(Debug)]
struct Sample {
    first_ms: u64,
    last_ms: u64,
    amount: f64,
}

impl SampledRate {
    pub(crate) fn add(&mut self, windows: QuotaWindows, now_ms: u64, amount: f64) {
        self.expire(windows, now_ms);
        match self.samples.back_mut().filter(|newest| now_ms < newest.first_ms + windows.length_ms) {
            Some(newest) => {
                newest.last_ms = now_ms;
                newest.amount += amount;
            }
            None => self.samples.push_back(Sample { first_ms: now_ms, last_ms: now_ms, amount }),
        }
        debug_assert!(self.samples.len() as u64 <= windows.count + 1);
    }

    /// Drops the samples that are too old. Returns whether none is left.
    pub(crate) fn expire(&mut self, windows: QuotaWindows, now_ms: u64) -> bool {
        let age_max = windows.count.saturating_mul(windows.length_ms);
        while self.samples.front().is_some_and(|oldest| now_ms.saturating_sub(oldest.last_ms) >= age_max) {
            self.samples.pop_front();
        }
        self.samples.is_empty()
    }

    /// How much longer the samples would have to span, with `further` added, to meet the quota.
    pub(crate) fn throttle_ms(&self, windows: QuotaWindows, now_ms: u64, further: f64, per_second: f64) -> u32 {
        let sum = further + self.samples.iter().map(|sample| sample.amount).sum::<f64>();
        let age = self.samples.front().map_or(0, |oldest| now_ms.saturating_sub(oldest.first_ms));
        // Whole windows that the samples lack count as empty ones.
        let span = age.max(windows.span_ms_min().saturating_add(age % windows.length_ms)).max(1);
        // The conversion makes 0 of a negative number.
        ((1000.0 * sum / per_second - span as f64).round() as u32).min(i32::MAX as u32)
    }
}
