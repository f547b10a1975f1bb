//! Spreads the blobs of a checkpoint over time, if nobody waits for it (nvme/CHECKPOINTS.md#pace).

use base::Monotonic;
use std::time::Duration;

/// A blob is due this long after the one before, at the latest.
const BLOB_INTERVAL: Duration = Duration::from_millis(3);
/// All blobs are due after this time, or when the journal has taken this part of its ring. A round begins with half of
/// the ring in use, and producers pause at three quarters.
const TIME_MAX: Duration = Duration::from_secs(1);
const RING_PART: u64 = 10;

#[derive(Clone, Copy, Debug)]
pub struct Pace {
    began: Monotonic,
    /// The position of the journal at the beginning, and the blocks after which all blobs are due.
    position: u64,
    span: u64,
    expected_blobs: u64,
}

impl Pace {
    pub fn new(now: Monotonic, position: u64, ring_blocks: u64, expected_blobs: u64) -> Pace {
        Pace { began: now, position, span: ring_blocks / RING_PART, expected_blobs }
    }

    /// Returns how many blobs the round may have by now. `position` is that of the journal.
    pub fn blobs_due(&self, now: Monotonic, position: u64) -> u64 {
        let elapsed = now.since(self.began);
        let written = position - self.position;
        if elapsed >= TIME_MAX || written >= self.span {
            return u64::MAX;
        }
        let by_time = elapsed.as_nanos() as u64 / BLOB_INTERVAL.as_nanos() as u64;
        1 + by_time.max(self.expected_blobs * written / self.span)
    }

    /// Returns when the blob after so many is due, if the journal takes nothing.
    pub fn next_due(&self, blobs: u64) -> Monotonic {
        self.began + (BLOB_INTERVAL * u32::try_from(blobs).unwrap_or(u32::MAX)).min(TIME_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
