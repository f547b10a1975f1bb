//! Decides when the scrub reads. It reads in bursts, so that an idle node sleeps between them. Within a burst it keeps to its
//! budget. The pauses spread a cycle over its time.

use base::Monotonic;
use std::time::Duration;

/// A burst ends after so many bytes.
const BURST_BYTES: u64 = 4 << 20;
/// A request waits at most so long for commits.
const PATIENCE: Duration = Duration::from_millis(20);

pub struct Pace {
    bytes_per_second: u64,
    /// When the budget allows all bytes so far.
    paid_at: Monotonic,
    /// The bytes of the burst, and when it began.
    burst_bytes: u64,
    burst_began: Monotonic,
    /// Since when the next request waits for commits.
    yields_since: Option<Monotonic>,
}

impl Pace {
    pub fn new(bytes_per_second: u64) -> Pace {
        Pace {
            bytes_per_second: bytes_per_second.max(1),
            paid_at: Monotonic::ZERO,
            burst_bytes: 0,
            burst_began: Monotonic::ZERO,
            yields_since: None,
        }
    }

    pub fn charge(&mut self, now: Monotonic, bytes: u64) {
        if self.burst_bytes == 0 {
            self.burst_began = now;
        }
        self.burst_bytes += bytes;
        self.paid_at = self.paid_at.max(now) + Duration::from_secs_f64(bytes as f64 / self.bytes_per_second as f64);
    }

    /// When the scrub may read on.
    pub fn resumes_at(&self) -> Monotonic {
        self.paid_at
    }

    /// Returns until when the next request gives way, if a commit is in flight. The end of the commit ends the wait too.
    pub fn yields_until(&mut self, now: Monotonic, is_committing: bool) -> Option<Monotonic> {
        let until = *self.yields_since.get_or_insert(now) + PATIENCE;
        self.yields_since.take_if(|_| !is_committing || now >= until);
        self.yields_since.map(|_| until)
    }

    pub fn is_burst_over(&self) -> bool {
        self.burst_bytes >= BURST_BYTES
    }

    /// Ends the burst, and returns its bytes. At the pace of the pause that follows, `stored` bytes take the time `cycle`.
    pub fn end_burst(&mut self, stored: u64, cycle: Duration) -> u64 {
        let bytes = std::mem::take(&mut self.burst_bytes);
        let share = bytes as f64 / stored.max(bytes).max(1) as f64;
        self.paid_at = self.paid_at.max(self.burst_began + cycle.mul_f64(share));
        bytes
    }
}
