//! Asks for checkpoints while the journal has recent changes, however slowly it fills. So no commit is needed for long
//! enough to decay, and the scrub need not read the journal.

use crate::checkpoint::checkpointer::Checkpointer;
use crate::numbers::Numbers;
use base::Monotonic;
use std::time::Duration;

/// The newest checkpoint has a change after this time, and both have it after twice this time.
const INTERVAL_MAX: Duration = Duration::from_secs(600);

pub struct JournalRenewal {
    interval: Duration,
    next_look: Monotonic,
    /// The next version of the core at the last two looks, the older one first.
    versions: Option<[u64; 2]>,
}

impl JournalRenewal {
    pub fn new(cycle_time: Duration) -> JournalRenewal {
        JournalRenewal { interval: INTERVAL_MAX.min(cycle_time / 4), next_look: Monotonic::ZERO, versions: None }
    }

    /// Returns when to call again.
    pub fn poll(&mut self, now: Monotonic, numbers: Numbers, checkpointer: &mut Checkpointer) -> Monotonic {
        if now >= self.next_look {
            let version = numbers.next_version();
            // Each start writes two checkpoints, and the first turn may have changes that they lack.
            let [older, newer] = self.versions.unwrap_or([version, 0]);
            if version != older {
                checkpointer.request();
            }
            self.versions = Some([newer, version]);
            self.next_look = now + self.interval;
        }
        self.next_look
    }
}
