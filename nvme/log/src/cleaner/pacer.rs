//! Decides when a pass may give the device its next request, and how large. It keeps to the pass's limit of bytes per
//! second, and gives way to commits (nvme/README.md rule 14).

use crate::commits::Commits;
use crate::device_requests::READ_BLOCKS;
use base::{BLOCK_SIZE, Monotonic};
use std::time::Duration;

const REQUEST_MAX: usize = READ_BLOCKS as usize * BLOCK_SIZE;
/// Requests in flight while nobody appends.
const ALONE: usize = 8;
/// The journal counts as busy for so long after a commit.
const BUSY_FOR: Duration = Duration::from_millis(20);
/// A limited pass makes at least so many requests a second, if they then have a block each.
const REQUESTS_A_SECOND: u64 = 10;
/// A pass that was late, for example because a timer was, may make up for so much time.
const CREDIT: Duration = Duration::from_millis(5);

pub struct Pacer {
    bytes_per_second: Option<u64>,
    /// Bytes that the pass is ahead of its limit, at the time `settled`.
    debt: f64,
    settled: Monotonic,
    total: u64,
}

/// Why no request may begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pause {
    Until(Monotonic),
    /// A request that is in flight has to complete.
    ForCompletion,
}

impl Pacer {
    pub fn new(now: Monotonic, bytes_per_second: Option<u64>) -> Pacer {
        Pacer { bytes_per_second, debt: 0.0, settled: now, total: 0 }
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
        let Some(rate) = self.bytes_per_second.map(|rate| rate.max(1) as f64) else {
            self.debt = 0.0;
            return None;
        };
        self.debt = (self.debt - rate * passed.as_secs_f64()).max(-rate * CREDIT.as_secs_f64());
        (self.debt >= 1.0).then(|| now + Duration::from_secs_f64(self.debt / rate) + Duration::from_nanos(1))
    }

    /// Returns the most bytes of the next request, in whole blocks. The pass has `in_flight` requests in flight.
    pub fn allowance(&mut self, now: Monotonic, commits: &Commits, in_flight: usize) -> Result<usize, Pause> {
        let is_busy = commits.any_in_flight() || now.since(commits.last_activity()) < BUSY_FOR;
        if in_flight >= if is_busy { 1 } else { ALONE } {
            return Err(Pause::ForCompletion);
        }
        if let Some(at) = self.paid_at(now) {
            return Err(Pause::Until(at));
        }
        let limited = self.bytes_per_second.map_or(u64::MAX, |rate| rate / REQUESTS_A_SECOND);
        Ok((limited.min(REQUEST_MAX as u64) as usize / BLOCK_SIZE).max(1) * BLOCK_SIZE)
    }
}
