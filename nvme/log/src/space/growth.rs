//! Decides by how many blocks the extent of a partition grows beyond what a batch needs (nvme/SPACE.md#extents).

use crate::api::SpaceLevel;
use base::{BLOCK_SIZE, Monotonic};
use std::time::Duration;

/// An increment that lasted less than this is doubled, and one that lasted more than `SLOW` is halved.
const FAST: Duration = Duration::from_secs(10);
const SLOW: Duration = Duration::from_secs(60);
/// The smallest increment while the namespace has plenty of space, in blocks. A smaller log grows by its own size.
const INCREMENT_MIN: u64 = 8;
/// An increment is at most this part of the log. So retention limits the increments, too.
const LOG_PART: u64 = 4;
const LOG_PART_WHEN_SHORT: u64 = 64;

#[derive(Clone, Copy, Debug, Default)]
pub struct ExtentGrowth {
    /// The blocks of the last increment, and when it was taken.
    increment: u64,
    at: Monotonic,
}

impl ExtentGrowth {
    /// The blocks of the next increment in a log of `log_bytes`.
    pub fn next_increment(&self, now: Monotonic, level: SpaceLevel, log_bytes: u64) -> u64 {
        let by_rate = match now.since(self.at) {
            lasted if lasted < FAST => self.increment * 2,
            lasted if lasted < SLOW => self.increment,
            _ => self.increment / 2,
        };
        let log_blocks = log_bytes / BLOCK_SIZE as u64;
        match level {
            SpaceLevel::Plenty => by_rate.min(log_blocks / LOG_PART).max(INCREMENT_MIN.min(log_blocks)),
            SpaceLevel::Short => by_rate.min(log_blocks / LOG_PART_WHEN_SHORT),
            SpaceLevel::Exhausted => 0,
        }
    }

    /// The extent has got so many blocks.
    pub fn on_grown(&mut self, now: Monotonic, blocks: u64) {
        *self = ExtentGrowth { increment: blocks, at: now };
    }

    /// Returns whether the extent keeps so many unused blocks, while the namespace has plenty of space.
    pub fn keeps(&self, now: Monotonic, unused: u64) -> bool {
        unused <= INCREMENT_MIN || now.since(self.at) < SLOW
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_increment_follows_the_rate_and_the_size_of_the_log() {
        let mut growth = ExtentGrowth::default();
        growth.on_grown(Monotonic::ZERO, 1000);
        let increment = |seconds, level, log_blocks: u64| {
            growth.next_increment(Monotonic::ZERO + Duration::from_secs(seconds), level, log_blocks * 4096)
        };
        assert_eq!([1, 30, 100].map(|seconds| increment(seconds, SpaceLevel::Plenty, 1 << 20)), [2000, 1000, 500]);
        assert_eq!(increment(1, SpaceLevel::Plenty, 400), 100);
        assert_eq!([0, 3, 20].map(|log_blocks| increment(1, SpaceLevel::Plenty, log_blocks)), [0, 3, INCREMENT_MIN]);
        assert_eq!(increment(1, SpaceLevel::Short, 640), 10);
        assert_eq!(increment(1, SpaceLevel::Exhausted, 1 << 20), 0);
    }
}
