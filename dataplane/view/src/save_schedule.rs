//! When the view is saved. A save costs as much as the whole view, so it must not follow every change.

use base::Monotonic;
use std::time::Duration;

/// The shortest time between two saves. After a crash, the saved view lacks the changes of about this long.
const SAVE_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(crate) struct SaveSchedule {
    /// A view was published that no save includes.
    has_changed: bool,
    /// The earliest time of the next save.
    next_save: Monotonic,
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

    pub(crate) fn on_save_begun(&mut self, now: Monotonic) {
        self.has_changed = false;
        self.next_save = now + SAVE_INTERVAL;
    }
}
