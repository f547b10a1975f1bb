//! Finds a transmit queue that has stopped for good.

use crate::interface::STALL_TIME;
use base::Monotonic;

#[derive(Debug, Default)]
pub(super) struct StallGuard {
    /// Since when frames have waited while the link was up.
    since: Option<Monotonic>,
    /// Frames that the driver had taken by then.
    taken: u64,
}

impl StallGuard {
    /// No frame waits, or the link is down.
    pub(super) fn reset(&mut self) {
        self.since = None;
    }

    /// Call this when frames wait although the link is up. `taken` counts the frames that the driver has ever taken.
    pub(super) fn has_stalled(&mut self, now: Monotonic, taken: u64) -> bool {
        if taken != self.taken {
            self.taken = taken;
            self.since = None;
        }
        now.since(*self.since.get_or_insert(now)) >= STALL_TIME
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn a_taken_frame_or_a_reset_starts_the_time_again() {
        let at = |seconds| Monotonic::ZERO + Duration::from_secs(seconds);
        let mut guard = StallGuard::default();
        assert!(!guard.has_stalled(at(100), 0));
        assert!(!guard.has_stalled(at(104), 0));
        assert!(!guard.has_stalled(at(110), 1));
        guard.reset();
        assert!(!guard.has_stalled(at(120), 1));
        assert!(guard.has_stalled(at(125), 1));
    }
}
