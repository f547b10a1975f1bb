//! When the view is saved. A save costs as much as the whole view, so it must not follow every change.

use base::Monotonic;
use std::time::Duration;

/// The shortest time between two saves.
const SAVE_INTERVAL: Duration = Duration::from_secs(10);
/// A failover changes partitions in many steps, and a save between them would hold it up. A step has at least so many.
const STEP_PARTITIONS_MIN: usize = 64;
/// Such steps put a save off only for this long.
const POSTPONEMENT_MAX: Duration = Duration::from_secs(300);

#[derive(Debug, Default)]
pub(crate) struct SaveSchedule {
    /// A view was published that no save includes.
    has_changed: bool,
    /// The earliest time of the next save.
    next_save: Monotonic,
    /// When steps began to put the next save off.
    postponed_since: Option<Monotonic>,
}

impl SaveSchedule {
    pub(crate) fn set_changed(&mut self, has_changed: bool) {
        self.has_changed = has_changed;
    }

    pub(crate) fn has_changed(&self) -> bool {
        self.has_changed
    }

    /// When the next save is due. The first change after a quiet time is due at once.
    pub(crate) fn due_at(&self) -> Option<Monotonic> {
        self.has_changed.then_some(self.next_save)
    }

    /// The view is about to take a new state for so many partitions.
    pub(crate) fn on_partitions_changed(&mut self, count: usize, now: Monotonic) {
        if count >= STEP_PARTITIONS_MIN && now.since(*self.postponed_since.get_or_insert(now)) < POSTPONEMENT_MAX {
            self.next_save = now + SAVE_INTERVAL;
        }
    }

    pub(crate) fn on_save_begun(&mut self, now: Monotonic) {
        self.postponed_since = None;
        self.has_changed = false;
        self.next_save = now + SAVE_INTERVAL;
    }
}
