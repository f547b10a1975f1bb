//! Decides which events are logged if they repeat: an event is logged when it begins to happen, and when it no longer
//! happens.

use crate::Monotonic;
use crate::limits::REPEATED_CALM;
use std::time::Duration;

/// Events that are remembered at once. Further ones are not logged.
const EVENTS_MAX: usize = 64;

/// Events that may repeat. `K` tells different events apart. An event has ended when it has not happened for the time
/// `calm`.
#[derive(Clone, Debug)]
pub struct RepeatedEvents<K = ()> {
    calm: Duration,
    events: Vec<RepeatedEvent<K>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RepeatedEvent<K = ()> {
    pub what: K,
    /// How often the event has happened.
    pub times: u64,
    pub first: Monotonic,
    pub last: Monotonic,
}

impl<K> Default for RepeatedEvents<K> {
    fn default() -> RepeatedEvents<K> {
        RepeatedEvents { calm: REPEATED_CALM, events: Vec::new() }
    }
}

impl<K: PartialEq> RepeatedEvents<K> {
    pub fn new(calm: Duration) -> RepeatedEvents<K> {
        RepeatedEvents { calm, events: Vec::new() }
    }

    /// An event has happened. Returns whether to log it, because it had not happened before or had ended.
    pub fn begins(&mut self, now: Monotonic, what: K) -> bool {
        if let Some(event) = self.events.iter_mut().find(|event| event.what == what) {
            let begins = event.last + self.calm <= now;
            if begins {
                (event.times, event.first) = (0, now);
            }
            event.times += 1;
            event.last = now;
            return begins;
        }
        if self.events.len() == EVENTS_MAX {
            let calm = self.calm;
            self.events.retain(|event| event.last + calm > now);
        }
        let begins = self.events.len() < EVENTS_MAX;
        if begins {
            self.events.push(RepeatedEvent { what, times: 1, first: now, last: now });
        }
        begins
    }

    /// An event that has ended. Each is returned once.
    pub fn take_ended(&mut self, now: Monotonic) -> Option<RepeatedEvent<K>> {
        let at = self.events.iter().position(|event| event.last + self.calm <= now)?;
        Some(self.events.swap_remove(at))
    }

    /// When the next event ends, if it does not happen again.
    pub fn next_deadline(&self) -> Option<Monotonic> {
        self.events.iter().map(|event| event.last + self.calm).min()
    }
}

impl RepeatedEvents<String> {
    /// An error of the system has happened. Returns its text if it is to be logged.
    pub fn error_begins(&mut self, now: Monotonic, error: &std::io::Error) -> Option<String> {
        // The system's texts begin with a capital letter.
        let mut reason = error.to_string();
        if let Some(first) = reason.get_mut(..1) {
            first.make_ascii_lowercase();
        }
        self.begins(now, reason.clone()).then_some(reason)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CALM: Duration = Duration::from_secs(5);

    fn at(millis: u64) -> Monotonic {
        Monotonic(1_000_000_000 + millis * 1_000_000)
    }

    #[test]
    fn an_event_is_logged_when_it_begins_and_when_it_ends() {
        let mut repeated = RepeatedEvents::new(CALM);
        assert_eq!(repeated.next_deadline(), None);
        for outage in [0, 60_000] {
            for tenth in 0..100 {
                let now = at(outage + tenth * 100);
                assert_eq!(repeated.begins(now, ()), tenth == 0);
                assert_eq!(repeated.take_ended(now), None);
            }
            let (first, last) = (at(outage), at(outage + 9_900));
            assert_eq!(repeated.next_deadline(), Some(last + CALM));
            assert_eq!(repeated.take_ended(at(outage + 14_899)), None);
            assert_eq!(repeated.take_ended(last + CALM), Some(RepeatedEvent { what: (), times: 100, first, last }));
            assert_eq!((repeated.take_ended(last + CALM), repeated.next_deadline()), (None, None));
        }
    }

    #[test]
    fn an_event_begins_again_after_a_pause() {
        let mut repeated = RepeatedEvents::new(CALM);
        let begins = [0, 4_000, 8_000, 13_000, 17_999, 30_000].map(|millis| repeated.begins(at(millis), ()));
        assert_eq!(begins, [true, false, false, true, false, true]);
        let over = repeated.take_ended(at(35_000)).unwrap();
        assert_eq!((over.times, over.first), (1, at(30_000)));
    }

    #[test]
    fn errors_with_different_texts_are_different_events() {
        let mut repeated = RepeatedEvents::new(CALM);
        let mut begins = |number| repeated.error_begins(at(0), &std::io::Error::from_raw_os_error(number));
        let (no_descriptors, no_memory) = (24, 12);
        assert!(begins(no_descriptors).is_some_and(|reason| reason.starts_with("too many open files")));
        assert!(begins(no_memory).is_some_and(|reason| reason.contains("memory")));
        assert_eq!((begins(no_memory), begins(no_descriptors)), (None, None));
    }

    #[test]
    fn a_limited_number_of_events_is_remembered() {
        let mut repeated = RepeatedEvents::new(CALM);
        let most = EVENTS_MAX as u32;
        assert!((0..most).all(|what| repeated.begins(at(0), what)));
        assert!((0..=most).all(|what| !repeated.begins(at(1_000), what)));
        assert!(repeated.begins(at(6_000), most), "the other events have ended");
    }
}
