//! When the next tick comes. An idle node *rests* between two ticks, because waking up is nearly all of its work.

use super::patience::TICK;
use base::Monotonic;
use std::time::Duration;

/// The time between two ticks of an idle node is so much longer.
pub(super) const REST: Duration = Duration::from_millis(150);

#[derive(Debug)]
pub(super) struct Pace {
    period: Duration,
    /// The time of the next tick if the node does not rest.
    earliest: Monotonic,
    /// The time of the next tick, which a rest may put after `earliest`. `None` before the first tick.
    due: Option<Monotonic>,
    /// The node was idle at the last tick, and its pulse has said so.
    may_rest: bool,
}

impl Pace {
    pub fn new() -> Pace {
        Pace { period: TICK, earliest: Monotonic::ZERO, due: None, may_rest: false }
    }

    pub fn period(&self) -> Duration {
        self.period
    }

    pub fn due(&self) -> Option<Monotonic> {
        self.due
    }

    pub fn may_rest(&self) -> bool {
        self.may_rest
    }

    /// The rest before the next tick.
    pub fn rest(&self) -> Duration {
        self.due.map_or(Duration::ZERO, |due| due.since(self.earliest))
    }

    pub fn lateness(&self, now: Monotonic) -> Duration {
        now.since(self.due.unwrap_or(now))
    }

    pub fn on_tick(&mut self, period: Duration, is_idle: bool, now: Monotonic) {
        *self = Pace { period, earliest: now + period, due: Some(now + period), may_rest: is_idle };
    }

    /// Begins, shortens or ends the rest. `until` takes the end of a full rest, and returns the end that others allow.
    pub fn plan(&mut self, until: impl FnOnce(Monotonic) -> Monotonic, now: Monotonic) {
        if self.may_rest {
            let full = self.earliest + REST;
            self.due = Some(until(full).max(now).clamp(self.earliest, full));
        }
    }
}
