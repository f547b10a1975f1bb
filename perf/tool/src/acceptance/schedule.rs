//! When each record of one thread is due in a step. No answer of the cluster changes that.

use crate::clock::due_at;
use base::Monotonic;
use std::time::Duration;

/// The load of all threads in one step.
#[derive(Clone, Copy, Debug)]
pub(super) struct Load {
    pub start: Monotonic,
    pub length: Duration,
    /// Records per second.
    pub rate: u64,
    pub threads: u64,
}

/// The threads take turns, so that their records are evenly spaced together.
#[derive(Clone, Copy, Debug)]
pub(super) struct Schedule {
    pub load: Load,
    pub thread: u64,
    /// The number of the thread's first record in this step.
    pub first: u64,
}

impl Schedule {
    /// The number after that of the last record.
    pub fn end(&self) -> u64 {
        let of_all_threads = (self.load.rate as f64 * self.load.length.as_secs_f64()).ceil() as u64;
        self.first + of_all_threads.saturating_sub(self.thread).div_ceil(self.load.threads)
    }

    /// `None` for a record of an earlier step.
    pub fn due(&self, number: u64) -> Option<Monotonic> {
        let turn = number.checked_sub(self.first)? * self.load.threads + self.thread;
        Some(Monotonic(self.load.start.0 + due_at(turn, self.load.rate as f64).0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_threads_together_send_evenly() {
        let load = Load { start: Monotonic(5_000_000_000), length: Duration::from_secs(2), rate: 4, threads: 3 };
        let schedules = (0..3).map(|thread| Schedule { load, thread, first: 70 });
        let dues = schedules.flat_map(|it| (69..it.end()).filter_map(move |number| it.due(number)));
        let mut millis: Vec<u64> = dues.map(Monotonic::millis).collect();
        millis.sort_unstable();
        assert_eq!(millis, [5000, 5250, 5500, 5750, 6000, 6250, 6500, 6750]);
    }
}
