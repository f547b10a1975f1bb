//! Decides when a pass may give the device its next request, and how large. It keeps to the pass's limit of bytes per
//! second, and gives way to commits (nvme/README.md rule 14).

use crate::device::device_requests::READ_BLOCKS;
use base::{BLOCK_SIZE, Monotonic};
use std::time::Duration;

/// Requests in flight and their bytes, while nobody appends and beside commits. A commit may have to wait for them.
const ALONE: (usize, usize) = (8, READ_BLOCKS as usize * BLOCK_SIZE);
const BESIDE_COMMITS: (usize, usize) = (1, 64 << 10);
/// A pass expects another commit for so long after the last one.
const BUSY_FOR: Duration = Duration::from_millis(20);
/// A pass waits for commits at most half of its time, and at most so long at once.
const PATIENCE_MAX: Duration = Duration::from_millis(20);
/// A limited pass makes at least so many requests a second, if they then have a block each.
const REQUESTS_A_SECOND: u64 = 10;
/// A pass that was late, for example because a timer was, may make up for so much time.
const CREDIT: Duration = Duration::from_millis(5);

/// What the journal of the same core does.
#[derive(Clone, Copy, Debug)]
pub enum JournalLoad {
    /// A commit or its flush is in flight.
    Writing,
    IdleSince(Monotonic),
}

/// Why no request may begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pause {
    Until(Monotonic),
    /// A request of the pass has to complete.
    ForCompletion,
}

pub struct Pacer {
    bytes_per_second: Option<u64>,
    /// When the debt and the patience were brought up to date.
    settled: Monotonic,
    /// Bytes that the pass is ahead of its limit.
    debt: f64,
    /// How long the pass may still wait for commits. It grows while the pass does not wait for them.
    patience: Duration,
    waits_for_commit: bool,
    total: u64,
}

impl Pacer {
    pub fn new(now: Monotonic, bytes_per_second: Option<u64>) -> Pacer {
        Pacer { bytes_per_second, settled: now, debt: 0.0, patience: PATIENCE_MAX, waits_for_commit: false, total: 0 }
    }

    pub fn limit(&mut self, bytes_per_second: Option<u64>) {
        self.bytes_per_second = bytes_per_second;
    }

    /// Counts bytes that are read or written.
    pub fn charge(&mut self, bytes: usize) {
        self.debt += bytes as f64;
        self.total += bytes as u64;
    }

    /// All bytes that were counted.
    pub fn total(&self) -> u64 {
        self.total
    }

    /// Returns the time at which the limit allows all bytes so far, if it is not yet reached.
    pub fn paid_at(&mut self, now: Monotonic) -> Option<Monotonic> {
        let passed = now.since(std::mem::replace(&mut self.settled, now));
        self.patience = match std::mem::take(&mut self.waits_for_commit) {
            true => self.patience.saturating_sub(passed),
            false => (self.patience + passed).min(PATIENCE_MAX),
        };
        let Some(rate) = self.bytes_per_second.map(|rate| rate.max(1) as f64) else {
            self.debt = 0.0;
            return None;
        };
        self.debt = (self.debt - rate * passed.as_secs_f64()).max(-rate * CREDIT.as_secs_f64());
        (self.debt >= 1.0).then(|| now + Duration::from_secs_f64(self.debt / rate) + Duration::from_nanos(1))
    }

    /// Returns the most bytes of the next request, in whole blocks. The pass has `in_flight` requests in flight.
    pub fn allowance(&mut self, now: Monotonic, journal: JournalLoad, in_flight: usize) -> Result<usize, Pause> {
        let is_alone = matches!(journal, JournalLoad::IdleSince(since) if now.since(since) >= BUSY_FOR);
        let (requests_max, len_max) = if is_alone { ALONE } else { BESIDE_COMMITS };
        if in_flight >= requests_max {
            return Err(Pause::ForCompletion);
        }
        if let Some(at) = self.paid_at(now) {
            return Err(Pause::Until(at));
        }
        if matches!(journal, JournalLoad::Writing) && !self.patience.is_zero() {
            self.waits_for_commit = true;
            return Err(Pause::Until(now + self.patience));
        }
        let limited = self.bytes_per_second.map_or(u64::MAX, |rate| rate / REQUESTS_A_SECOND);
        Ok((limited.min(len_max as u64) as usize / BLOCK_SIZE).max(1) * BLOCK_SIZE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Monotonic = Monotonic(1_000_000_000);

    #[test]
    fn beside_commits_a_pass_has_one_small_request_and_begins_it_between_them() {
        let mut pacer = Pacer::new(START, None);
        assert_eq!(pacer.allowance(START, JournalLoad::IdleSince(Monotonic::ZERO), 7), Ok(128 << 10));
        assert_eq!(pacer.allowance(START, JournalLoad::IdleSince(START), 1), Err(Pause::ForCompletion));
        assert_eq!(pacer.allowance(START, JournalLoad::Writing, 0), Err(Pause::Until(START + PATIENCE_MAX)));
        assert_eq!(pacer.allowance(START, JournalLoad::IdleSince(START), 0), Ok(64 << 10));
    }

    #[test]
    fn commits_without_a_pause_leave_a_pass_half_of_the_time() {
        let (mut pacer, mut now, mut requests) = (Pacer::new(START, None), START, 0);
        while now < START + Duration::from_secs(1) {
            match pacer.allowance(now, JournalLoad::Writing, 0) {
                Ok(_) => (now, requests) = (now + Duration::from_millis(1), requests + 1),
                Err(Pause::Until(at)) => now = at,
                Err(Pause::ForCompletion) => panic!("nothing is in flight"),
            }
        }
        assert_eq!(requests, 490);
    }
}
