//! The queues of a simulated switch: one in front of each card.

use base::Monotonic;
use std::time::Duration;

/// A switch whose ports have a speed and a limited queue. It drops the frames that find no room.
#[derive(Clone, Copy, Debug)]
pub struct SimSwitch {
    pub bytes_per_second: u64,
    pub queue_bytes: u64,
    /// Bytes of the longest IP packet. The switch drops longer ones, and tells nobody.
    pub mtu: u16,
}

/// The queue in front of one card.
#[derive(Debug, Default)]
pub(super) struct SwitchQueue {
    /// When the last frame has left.
    empty_at: Monotonic,
}

impl SwitchQueue {
    /// A frame of this length enters the queue. Returns when it has left, or None if it is dropped.
    pub(super) fn pass(&mut self, switch: SimSwitch, now: Monotonic, len: usize) -> Option<Monotonic> {
        let time_for = |bytes: u64| Duration::from_nanos((bytes * 1_000_000_000).div_ceil(switch.bytes_per_second));
        let leaves_at = self.empty_at.max(now) + time_for(len as u64);
        if leaves_at.since(now) > time_for(switch.queue_bytes) {
            return None;
        }
        self.empty_at = leaves_at;
        Some(leaves_at)
    }
}
