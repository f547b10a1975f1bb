//! Asks a silent peer whether it is still there, with the defaults of Linux (RFC 9293, section 3.8.4).

use base::Monotonic;
use std::time::Duration;

const IDLE: Duration = Duration::from_secs(7200);
const INTERVAL: Duration = Duration::from_secs(75);
const PROBES_MAX: u32 = 9;

#[derive(Clone, Copy, Debug)]
pub(crate) struct KeepAlive {
    last_heard: Monotonic,
    probes: u32,
}

impl KeepAlive {
    pub(crate) fn new(last_heard: Monotonic) -> KeepAlive {
        KeepAlive { last_heard, probes: 0 }
    }

    pub(crate) fn last_heard(&self) -> Monotonic {
        self.last_heard
    }

    pub(crate) fn deadline(&self) -> Monotonic {
        self.last_heard + (IDLE + INTERVAL * self.probes)
    }

    /// Returns whether a probe is to be sent.
    pub(crate) fn on_time(&mut self, now: Monotonic) -> bool {
        let is_due = now >= self.deadline();
        self.probes += u32::from(is_due);
        is_due
    }

    pub(crate) fn has_unanswered_probe(&self) -> bool {
        self.probes > 1
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.probes > PROBES_MAX
    }
}
