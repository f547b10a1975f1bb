//! Tells callers that were refused when to try again, and producers when to slow down.
//!
//! A caller is refused with `Pressure` if the journal, the memory or the copy-outs have to catch up first, and with
//! `Full` if the namespace has no space. The store does not remember the callers. One `LogEvent::Room` makes all of
//! them try again:
//!
//! - After `Pressure`, it comes at the end of the first turn in which something was freed: a commit, copy-out or
//!   checkpoint is complete. While no request is in flight, it comes every millisecond, since other cores may give back
//!   memory.
//! - After `Full` for a new partition, it comes when blocks arrive, and after 100 ms, since other cores may free
//!   some.

use crate::api::{LogEvent, PressureLevel};
use crate::space::core_space::SPACE_RETRY;
use base::{Monotonic, Now};
use std::time::Duration;

const IDLE_RETRY: Duration = Duration::from_millis(1);

#[derive(Default)]
pub struct Backpressure {
    /// Callers that were refused for pressure wait for `Room`.
    anyone_waits: bool,
    /// Something was freed in this turn. If a caller waits, or is refused in the rest of the turn, `Room` follows at
    /// the end of the turn.
    was_freed: bool,
    /// Earliest retry while no request is in flight.
    next_idle_retry: Monotonic,
    /// When callers that were refused for space try again.
    space_retry: Option<Monotonic>,
    /// The store is about to stop. Callers that were refused for space do not try again.
    is_stopping: bool,
    level: PressureLevel,
}

impl Backpressure {
    /// A caller was refused for pressure.
    pub fn on_refused(&mut self) {
        self.anyone_waits = true;
    }

    /// Memory, ring space or an extent was freed, or a flush has made room in the page cache.
    pub fn on_freed(&mut self) {
        self.was_freed = true;
    }

    /// A caller was refused for want of space in the namespace.
    pub fn on_refused_for_space(&mut self, now: Now) {
        if !self.is_stopping {
            self.space_retry.get_or_insert(now.monotonic + SPACE_RETRY);
        }
    }

    /// The slab pool gave blocks to this core.
    pub fn on_slab(&mut self, now: Now) {
        self.space_retry = self.space_retry.map(|_| now.monotonic);
        self.on_freed();
    }

    /// Returns whether something was freed since the last turn ended.
    pub fn was_freed(&self) -> bool {
        self.was_freed
    }

    /// Returns whether callers that were refused for pressure wait for `Room`.
    pub fn anyone_waits(&self) -> bool {
        self.anyone_waits
    }

    /// Returns whether the next turn will send `Room`.
    pub fn has_room_to_report(&self) -> bool {
        self.anyone_waits && self.was_freed
    }

    /// Ends a turn. `is_idle`: no request is in flight. A checkpoint will free `used` of the ring's `blocks`.
    #[inline]
    pub fn end_turn(&mut self, now: Now, is_idle: bool, (used, blocks): (u64, u64), events: &mut Vec<LogEvent>) {
        let level = level_of(used, blocks);
        if level != self.level {
            self.level = level;
            events.push(LogEvent::Pressure { level });
        }
        if self.anyone_waits || self.space_retry.is_some() {
            self.tell_of_room(now, is_idle, events);
        }
        self.was_freed = false;
    }

    #[cold]
    fn tell_of_room(&mut self, now: Now, is_idle: bool, events: &mut Vec<LogEvent>) {
        let idle_retry = self.idle_deadline(is_idle).is_some_and(|at| at <= now.monotonic);
        if idle_retry {
            self.next_idle_retry = now.monotonic + IDLE_RETRY;
        }
        let space_retry = self.space_retry.is_some_and(|at| at <= now.monotonic);
        if self.has_room_to_report() || idle_retry || space_retry {
            (self.anyone_waits, self.space_retry) = (false, None);
            events.push(LogEvent::Room);
        }
    }

    fn idle_deadline(&self, is_idle: bool) -> Option<Monotonic> {
        (self.anyone_waits && is_idle).then_some(self.next_idle_retry)
    }

    /// When `end_turn` will send `Room` though nothing is freed.
    #[inline]
    pub fn next_deadline(&self, is_idle: bool) -> Option<Monotonic> {
        self.idle_deadline(is_idle).into_iter().chain(self.space_retry).min()
    }

    /// The store is about to stop.
    pub fn stop(&mut self) {
        (self.is_stopping, self.space_retry) = (true, None);
    }
}

/// Three quarters of the ring stop the reading from producers, and 15/16 stop appends (nvme/README.md rule 9).
pub fn level_of(used: u64, blocks: u64) -> PressureLevel {
    if used * 16 >= blocks * 15 {
        PressureLevel::Refusing
    } else if used * 4 >= blocks * 3 {
        PressureLevel::StopReading
    } else {
        PressureLevel::None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Clone, Copy, Debug)]
    enum Step {
        Refused,
        Freed,
        RefusedForSpace,
        Slab,
    }

    #[test]
    fn room_follows_what_was_refused_and_freed() {
        use Step::*;
        // What happens in a turn; whether a request is in flight; `Room` at its end, in the next turn, and 100 ms
        // later.
        let rows: [(&[Step], bool, [bool; 3]); 12] = [
            (&[], true, [false, false, false]),
            (&[Freed], true, [false, false, false]),
            (&[Refused], true, [false, false, false]),
            (&[Refused, Freed], true, [true, false, false]),
            (&[Freed, Refused], true, [true, false, false]),
            (&[Refused, Refused, Freed, Freed], true, [true, false, false]),
            (&[Refused], false, [true, false, false]),
            (&[Freed], false, [false, false, false]),
            (&[RefusedForSpace], true, [false, false, true]),
            (&[RefusedForSpace], false, [false, false, true]),
            (&[RefusedForSpace, Slab], true, [true, false, false]),
            (&[Slab], true, [false, false, false]),
        ];
        for (steps, in_flight, expected) in rows {
            let mut pressure = Backpressure::default();
            let at = |millis: u64| Now { monotonic: Monotonic(1_000_000_000 + millis * 1_000_000), ..Now::default() };
            for step in steps {
                match step {
                    Refused => pressure.on_refused(),
                    Freed => pressure.on_freed(),
                    RefusedForSpace => pressure.on_refused_for_space(at(0)),
                    Slab => pressure.on_slab(at(0)),
                }
            }
            let room = [0, 0, 100].map(|millis| {
                let mut events = Vec::new();
                pressure.end_turn(at(millis), !in_flight, (0, 100), &mut events);
                !events.is_empty()
            });
            assert_eq!(room, expected, "{steps:?}, a request in flight: {in_flight}");
        }
    }

    #[test]
    fn a_waiting_caller_is_told_in_the_turn_in_which_something_is_freed() {
        let (mut pressure, mut events, now) = (Backpressure::default(), Vec::new(), Now::default());
        pressure.on_refused();
        pressure.end_turn(now, false, (0, 100), &mut events);
        assert!(events.is_empty() && !pressure.has_room_to_report());
        pressure.on_freed();
        assert!(pressure.has_room_to_report());
        pressure.end_turn(now, false, (0, 100), &mut events);
        assert!(matches!(events[..], [LogEvent::Room]));
    }

    #[test]
    fn no_caller_waits_for_space_when_the_store_stops() {
        let mut pressure = Backpressure::default();
        pressure.on_refused_for_space(Now::default());
        pressure.stop();
        pressure.on_refused_for_space(Now::default());
        assert_eq!(pressure.next_deadline(true), None);
    }

    #[test]
    fn the_level_follows_the_ring() {
        let levels = [0, 74, 75, 93, 94, 100].map(|used| level_of(used, 100));
        use PressureLevel::*;
        assert_eq!(levels, [None, None, StopReading, StopReading, Refusing, Refusing]);
    }
}
