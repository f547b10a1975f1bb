//! Spreads the blobs of a checkpoint over time, unless it is urgent (nvme/RECOVERY.md#pace).

use base::Monotonic;
use std::time::Duration;

/// A blob is due this long after the one before, or earlier if the blobs would not fit into `TIME_MAX`.
const BLOB_INTERVAL: Duration = Duration::from_millis(3);
/// All blobs are due after this time, or when the journal has written this part of its ring. A round begins with half
/// of the ring in use, and producers pause at three quarters.
const TIME_MAX: Duration = Duration::from_secs(1);
const RING_PART: u64 = 10;

#[derive(Clone, Copy, Debug)]
pub struct Pace {
    began: Monotonic,
    /// The position of the journal at the beginning, and the blocks after which all blobs are due.
    position: u64,
    span: u64,
    expected_blobs: u64,
    interval_nanos: u64,
}

impl Pace {
    pub fn new(now: Monotonic, position: u64, ring_blocks: u64, expected_blobs: u64) -> Pace {
        let share = TIME_MAX.as_nanos() as u64 / expected_blobs.max(1);
        let interval_nanos = share.clamp(1, BLOB_INTERVAL.as_nanos() as u64);
        Pace { began: now, position, span: ring_blocks / RING_PART, expected_blobs, interval_nanos }
    }

    /// Returns how many blobs the round may have by now. `position` is that of the journal.
    pub fn blobs_due(&self, now: Monotonic, position: u64) -> u64 {
        let elapsed = now.since(self.began);
        let written = position - self.position;
        if elapsed >= TIME_MAX || written >= self.span {
            return u64::MAX;
        }
        let by_time = elapsed.as_nanos() as u64 / self.interval_nanos;
        1 + by_time.max(self.expected_blobs * written / self.span)
    }

    /// Returns when blob number `blobs + 1` is due by time alone.
    pub fn next_due(&self, blobs: u64) -> Monotonic {
        self.began + Duration::from_nanos(self.interval_nanos * blobs).min(TIME_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thousands_of_blobs_are_spread_evenly_too() {
        let pace = Pace::new(Monotonic::ZERO, 0, 10_000, 5000);
        assert_eq!(pace.blobs_due(Monotonic::ZERO + TIME_MAX / 2, 0), 2501);
    }

    #[test]
    fn blobs_follow_the_time_or_the_journal_whichever_is_faster() {
        let pace = Pace::new(Monotonic::ZERO, 500, 10_000, 200);
        for (millis, written, due) in
            [(0, 0, 1), (30, 5, 11), (30, 500, 101), (30, 1000, u64::MAX), (1000, 0, u64::MAX)]
        {
            assert_eq!(pace.blobs_due(Monotonic::ZERO + Duration::from_millis(millis), 500 + written), due);
        }
        for blobs in [1, 7, 333, 334, 100_000] {
            let due = pace.next_due(blobs);
            assert!(pace.blobs_due(Monotonic(due.0 - 1), 500) <= blobs && blobs < pace.blobs_due(due, 500));
        }
    }
}
