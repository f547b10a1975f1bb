//! How long a node waits before it takes a delay for an illness. The limit follows the delays that the node has seen.

use base::{ColdSort, Monotonic};
use std::collections::VecDeque;
use std::time::Duration;

/// The unit of all waits.
pub(super) const TICK: Duration = Duration::from_millis(100);
/// The limit on a quiet host. Linux repeats a lost segment after half of it.
pub(super) const PATIENCE_MIN: Duration = Duration::from_millis(400);
/// A drive may be slow if all its commits take so long, for `SLOW_FOR`.
pub(super) const SLOW_COMMIT: Duration = Duration::from_millis(100);
pub(super) const SLOW_FOR: Duration = Duration::from_secs(2);
/// The time of a commit says something about the drive for so long.
pub(super) const COMMIT_MEMORY: Duration = Duration::from_secs(10);
/// The limit is so many times the delay to expect.
const FACTOR: u32 = 4;
/// A longer delay is an outage, and says nothing about the usual ones.
const DELAY_MAX: Duration = Duration::from_millis(2500);
pub(super) const PATIENCE_MAX: Duration = DELAY_MAX.saturating_mul(FACTOR);
/// A single delay below the limit counts for this time.
const SHORT_MEMORY: Duration = Duration::from_secs(30);
/// Any delay counts for this time, if there are `RECURRENCES` of its length.
const LONG_MEMORY: Duration = Duration::from_secs(600);
const RECURRENCES: usize = 3;
/// Delays that end so close together have one cause.
const SAME_CAUSE: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug)]
struct Delay {
    ended: Monotonic,
    length: Duration,
    /// The limit at that time.
    limit: Duration,
}

#[derive(Debug, Default)]
pub(super) struct Patience {
    /// Oldest first.
    delays: VecDeque<Delay>,
    expected: Duration,
}

impl Patience {
    pub fn limit(&self) -> Duration {
        PATIENCE_MIN.max(self.expected * FACTOR)
    }

    pub fn on_delay(&mut self, length: Duration, now: Monotonic) {
        if length <= PATIENCE_MIN / FACTOR || length > DELAY_MAX {
            return;
        }
        match self.delays.back_mut().filter(|last| now.since(last.ended) < SAME_CAUSE) {
            Some(last) => last.length = last.length.max(length),
            None => self.delays.push_back(Delay { ended: now, length, limit: self.limit() }),
        }
        self.update(now);
    }

    /// Forgets old delays.
    pub fn update(&mut self, now: Monotonic) {
        while self.delays.pop_front_if(|delay| now.since(delay.ended) > LONG_MEMORY).is_some() {}
        let mut longest = [Duration::ZERO; RECURRENCES];
        let mut near_miss = Duration::ZERO;
        for delay in &self.delays {
            longest[0] = longest[0].max(delay.length);
            longest.cold_sort();
            if delay.length < delay.limit && now.since(delay.ended) <= SHORT_MEMORY {
                near_miss = near_miss.max(delay.length);
            }
        }
        self.expected = near_miss.max(longest[0]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The limit in milliseconds at a second, after delays of so many milliseconds that end one second apart.
    fn limit_at(second: u64, delays: &[u64]) -> u128 {
        let at = |second| Monotonic::ZERO + Duration::from_secs(second);
        let mut patience = Patience::default();
        (0..).zip(delays).for_each(|(second, millis)| patience.on_delay(Duration::from_millis(*millis), at(second)));
        patience.update(at(second));
        patience.limit().as_millis()
    }

    #[test]
    fn a_near_miss_widens_the_limit_for_a_short_time() {
        assert_eq!(limit_at(5, &[50, 90]), 400);
        assert_eq!(limit_at(5, &[300]), 1200);
        assert_eq!(limit_at(5, &[300, 1000]), 4000);
        assert_eq!(limit_at(40, &[300, 1000]), 400);
    }

    #[test]
    fn a_long_delay_counts_only_if_it_recurs() {
        assert_eq!(limit_at(5, &[800, 900]), 400);
        assert_eq!(limit_at(590, &[800, 900, 700]), 2800);
        assert_eq!(limit_at(610, &[800, 900, 700]), 400);
        assert_eq!(limit_at(5, &[20_000; 4]), 400);
    }
}
