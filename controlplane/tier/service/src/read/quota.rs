//! The quota of remote reads (KIP-956).
//!
//! Kafka measures this rate otherwise than those of clients: over the time since the oldest sample, and at least over
//! one window. So a quiet time allows the bytes of one window at once, and not those of all windows.

use base::Monotonic;
use std::collections::VecDeque;
use std::time::Duration;
use tier_link::TierLimits;

#[derive(Default)]
pub(super) struct FetchQuota {
    bytes_per_second: Option<u64>,
    window: Duration,
    windows: u32,
    /// The oldest first.
    samples: VecDeque<Sample>,
}

struct Sample {
    start: Monotonic,
    bytes: u64,
}

impl FetchQuota {
    pub fn configure(&mut self, limits: &TierLimits) {
        self.bytes_per_second = limits.fetch_bytes_per_second;
        self.window = Duration::from_secs(limits.fetch_window_seconds.max(1).into());
        self.windows = limits.fetch_windows.max(1);
    }

    pub fn charge(&mut self, now: Monotonic, bytes: u64) {
        self.expire(now);
        match self.samples.back_mut().filter(|newest| now < newest.start + self.window) {
            Some(newest) => newest.bytes += bytes,
            None => self.samples.push_back(Sample { start: now, bytes }),
        }
    }

    pub fn is_exceeded(&mut self, now: Monotonic) -> bool {
        self.expire(now);
        let (Some(rate), Some(oldest)) = (self.bytes_per_second, self.samples.front()) else { return false };
        let bytes: u64 = self.samples.iter().map(|sample| sample.bytes).sum();
        bytes as f64 > rate as f64 * now.since(oldest.start).max(self.window).as_secs_f64()
    }

    fn expire(&mut self, now: Monotonic) {
        let age_max = self.window.saturating_mul(self.windows);
        while self.samples.pop_front_if(|oldest| now.since(oldest.start) >= age_max).is_some() {}
    }
}
