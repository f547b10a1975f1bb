//! Asks for checkpoints while the journal has recent changes, however slowly it fills. So no change depends on the journal
//! for long, and the scrub need not read it (nvme/RECOVERY.md#a-corrupt-journal).

use crate::checkpoint::checkpointer::Checkpointer;
use crate::numbers::Numbers;
use base::Monotonic;
use std::time::Duration;

/// The newest checkpoint has a change after this time, and both have it after twice this time.
const INTERVAL_MAX: Duration = Duration::from_secs(600);

pub struct JournalRenewal {
    interval: Duration,
    /// `None` before the first turn.
    next_look: Option<Monotonic>,
    /// The next version of the core at the last look. Each change takes a version.
    next_version: u64,
    /// The checkpoints that may lack the last change.
    outdated: u8,
}

impl JournalRenewal {
    /// `numbers` are those with which the core starts.
    pub fn new(cycle_time: Duration, numbers: Numbers) -> JournalRenewal {
        let interval = INTERVAL_MAX.min(cycle_time / 4);
        JournalRenewal { interval, next_look: None, next_version: numbers.next_version(), outdated: 0 }
    }

    /// Returns when to call again.
    pub fn poll(&mut self, now: Monotonic, numbers: Numbers, checkpointer: &mut Checkpointer) -> Monotonic {
        let next_look = self.next_look.get_or_insert(now + self.interval);
        if now >= *next_look {
            *next_look = now + self.interval;
            if numbers.next_version() != self.next_version {
                self.next_version = numbers.next_version();
                self.outdated = 2;
            }
            if self.outdated > 0 {
                self.outdated -= 1;
                checkpointer.request();
            }
        }
        *next_look
    }
}
