//! Remembers for a time why internal topics of streams groups could not be created.

use base::{Monotonic, SortedMap, SortedSet};

/// As in Kafka. Beyond this number, the failure that ends first is forgotten, and its topic is requested again.
const FAILURES_MAX: usize = 1000;
/// A longer reason is cut. It may quote a value that the client has chosen.
const REASON_BYTES_MAX: usize = 1024;

struct Failure {
    reason: String,
    until: Monotonic,
}

#[derive(Default)]
pub(super) struct CreationFailures {
    by_topic: SortedMap<String, Failure>,
    by_end: SortedSet<(Monotonic, String)>,
}

impl CreationFailures {
    pub fn remember(&mut self, topic: &str, reason: &str, until: Monotonic) {
        let reason = reason[..reason.floor_char_boundary(REASON_BYTES_MAX)].to_owned();
        if let Some(earlier) = self.by_topic.insert(topic.to_owned(), Failure { reason, until }) {
            self.by_end.remove(&(earlier.until, topic.to_owned()));
        }
        self.by_end.insert((until, topic.to_owned()));
        if self.by_end.len() > FAILURES_MAX
            && let Some((_, first)) = self.by_end.pop_first()
        {
            self.by_topic.remove(&first);
        }
        debug_assert_eq!(self.by_topic.len(), self.by_end.len());
    }

    pub fn reason(&self, topic: &str, now: Monotonic) -> Option<&str> {
        self.by_topic.get(topic).filter(|failure| now < failure.until).map(|failure| failure.reason.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_are_bounded_in_time_number_and_length() {
        let mut failures = CreationFailures::default();
        failures.remember("again", "first", Monotonic(1));
        failures.remember("again", &"€".repeat(REASON_BYTES_MAX), Monotonic(5000));
        for number in 1..=FAILURES_MAX as u64 {
            failures.remember(&number.to_string(), "refused", Monotonic(10 + number));
        }
        assert_eq!(failures.reason("1", Monotonic(0)), None);
        assert_eq!(failures.reason("2", Monotonic(11)), Some("refused"));
        assert_eq!(failures.reason("2", Monotonic(12)), None);
        assert_eq!(failures.reason("again", Monotonic(12)).map(str::len), Some(REASON_BYTES_MAX - 1));
    }
}
