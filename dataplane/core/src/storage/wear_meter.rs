//! How many bytes a core writes to its drive in a day, at the pace of the last hour.

use base::Monotonic;

/// A write counts for 1/e of its bytes after this time.
const SECONDS: f64 = 3600.0;
const SECONDS_A_DAY: f64 = 86_400.0;

#[derive(Debug, Default)]
pub(crate) struct WearMeter {
    /// Bytes since `at`.
    new: u64,
    /// What the earlier ones counted for at that time.
    earlier: f64,
    at: Monotonic,
}

impl WearMeter {
    #[inline]
    pub(crate) fn add(&mut self, bytes: u64) {
        self.new += bytes;
    }

    #[inline]
    pub(crate) fn take_back(&mut self, bytes: u64) {
        self.new = self.new.saturating_sub(bytes);
    }

    pub(crate) fn daily_bytes(&mut self, now: Monotonic) -> u64 {
        let seconds = now.since(std::mem::replace(&mut self.at, now)).as_secs_f64();
        self.earlier = self.earlier * (-seconds / SECONDS).exp() + std::mem::take(&mut self.new) as f64;
        (self.earlier * SECONDS_A_DAY / SECONDS) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn a_steady_rate_gives_its_bytes_of_a_day_and_fades_when_it_ends() {
        let (mut meter, mut now, mut daily) = (WearMeter::default(), Monotonic::ZERO, 0);
        for _ in 0..6 * 3600 {
            now = now + Duration::from_secs(1);
            meter.add(1000);
            daily = meter.daily_bytes(now);
        }
        assert!(daily.abs_diff(86_400_000) < 500_000, "{daily}");
        assert!(meter.daily_bytes(now + Duration::from_secs(3 * 3600)) < daily / 20);
    }
}
