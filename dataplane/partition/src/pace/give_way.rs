//! When a replica that catches up gives way to the clients of a core.

use base::{Monotonic, Offset};
use std::time::Duration;

/// The bytes of one round for replicas that give way.
pub const GIVE_WAY_BYTES: u32 = 256 << 10;
/// A core has clients for this long after it has worked for one.
const CLIENTS_STAY: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ClientActivity {
    until: Monotonic,
}

impl ClientActivity {
    #[inline]
    pub(crate) fn note(&mut self, now: Monotonic) {
        self.until = now + CLIENTS_STAY;
    }

    pub(crate) fn is_recent(self, now: Monotonic) -> bool {
        now < self.until
    }
}

/// The ends of a follower's log and of its leader's at one time.
#[derive(Clone, Copy, Debug)]
pub struct LogEnds {
    pub follower: Offset,
    pub leader: Offset,
}

impl LogEnds {
    /// Whether the follower has copied at least twice as many records as producers have added. Only such a follower
    /// gives way, so producers cannot keep it from catching up.
    pub fn has_gained_since(self, earlier: LogEnds) -> bool {
        (self.follower.0 - earlier.follower.0) / 2 >= self.leader.0 - earlier.leader.0
    }
}
