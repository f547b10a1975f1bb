//! Decides when a quiet queue of a card sends fillers, to find out whether the card still sends.
//!
//! The stall guard sees a dead card only when its ring is full. Clients that get no answer cause too few frames for that.

use base::Monotonic;
use std::time::Duration;

/// Fillers in one burst. virtio frees frames when more than four are finished.
pub(super) const FILLERS: u64 = 8;
/// A queue is quiet if it sends fewer than `FILLERS` frames in this time.
const INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(super) struct Probe {
    /// Descriptors of the transmit ring.
    ring: u64,
    /// A card that was reset receives nothing, so the queue may never have a frame of its own again.
    is_endless: bool,
    next_look: Monotonic,
    /// The frames that the queue had sent at the last look, without fillers.
    sent: u64,
    /// After so many further fillers, the card must have sent the last of those frames.
    owed: u64,
}

impl Probe {
    pub(super) fn new(ring: u16, is_endless: bool) -> Probe {
        Probe { ring: ring.into(), is_endless, next_look: Monotonic::ZERO + INTERVAL, sent: 0, owed: 0 }
    }

    /// Whether the queue sends a burst of fillers now. `sent` counts its other frames.
    #[inline]
    pub(super) fn is_due(&mut self, now: Monotonic, sent: u64) -> bool {
        if now < self.next_look {
            return false;
        }
        self.next_look = now + INTERVAL;
        let recent = sent - std::mem::replace(&mut self.sent, sent);
        if recent > 0 {
            self.owed = self.ring;
        }
        let is_due = recent < FILLERS && (self.owed > 0 || self.is_endless);
        if is_due {
            self.owed = self.owed.saturating_sub(FILLERS);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The fillers of 100 intervals. `sent` gets the number of each.
    fn fillers(is_endless: bool, sent: impl Fn(u64) -> u64) -> u64 {
        let mut probe = Probe::new(128, is_endless);
        let is_due = |look: &u32| probe.is_due(Monotonic::ZERO + *look * INTERVAL, sent((*look).into()));
        (1..=100).filter(is_due).count() as u64 * FILLERS
    }

    #[test]
    fn one_ring_of_fillers_follows_the_last_frame() {
        assert_eq!(fillers(false, |_| 0), 0);
        assert_eq!(fillers(false, |_| 1), 128);
        assert_eq!(fillers(true, |_| 0), 800);
        assert_eq!(fillers(true, |look| look * FILLERS), 0);
    }
}
