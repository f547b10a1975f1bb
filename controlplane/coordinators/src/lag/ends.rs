//! When the measurements first saw each high watermark of a partition. That tells for how long a record has waited,
//! without a read of the log, and whatever timestamp its producer gave it.

use base::{Monotonic, PartitionId, SortedMap};

/// Beyond this, older samples lie further apart.
const SAMPLES_MAX: usize = 32;

pub(super) type Ends = SortedMap<PartitionId, EndHistory>;

#[derive(Clone, Copy)]
struct Sample {
    end: i64,
    seen: Monotonic,
    /// It has the oldest record that some group has not finished.
    is_awaited: bool,
}

#[derive(Default)]
pub(super) struct EndHistory {
    /// Both `end` and `seen` rise.
    samples: Vec<Sample>,
    /// `None` if the leader has not told it to this measurement.
    end: Option<i64>,
}

impl EndHistory {
    pub fn end(&self) -> Option<i64> {
        self.end
    }

    /// Takes the answer of a new measurement, and forgets what no group needed in the last one.
    pub fn update(&mut self, end: Option<i64>, now: Monotonic) {
        self.end = end;
        let Some(end) = end else { return };
        let finished = self.samples.iter().take_while(|sample| !sample.is_awaited).count();
        self.samples.drain(..finished);
        self.samples.retain(|sample| sample.end <= end);
        if self.samples.last().is_none_or(|last| last.end < end) {
            self.samples.push(Sample { end, seen: now, is_awaited: false });
        }
        if self.samples.len() > SAMPLES_MAX {
            self.thin_out(now);
        }
        self.samples.iter_mut().for_each(|sample| sample.is_awaited = false);
    }

    /// The records of a removed sample count from the next one. So this removes the one with the least relative error.
    fn thin_out(&mut self, now: Monotonic) {
        let cost = |at: &usize| {
            let [before, own, after] = [at - 1, *at, at + 1].map(|at| self.samples[at]);
            let millis_since = |time: Monotonic| time.since(before.seen).as_millis();
            (own.is_awaited, millis_since(after.seen) * 1_000_000 / millis_since(now).max(1))
        };
        let cheapest = (1..self.samples.len() - 1).min_by_key(cost).expect("there are many samples");
        self.samples.remove(cheapest);
    }

    /// When a measurement first saw the record at this offset. `None` if the partition has no such record yet.
    pub fn first_seen(&mut self, offset: i64) -> Option<Monotonic> {
        let sample = self.samples.iter_mut().find(|sample| sample.end > offset)?;
        sample.is_awaited = true;
        Some(sample.seen)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn a_long_history_stays_small_and_keeps_the_time_of_each_group_that_stands_still() {
        let at = |second: i64| Monotonic::ZERO + Duration::from_secs(second.unsigned_abs());
        let mut history = EndHistory::default();
        for second in 1..=10_000 {
            history.update(Some(second), at(second));
            assert!(history.samples.len() <= SAMPLES_MAX);
            for stuck in [0, 777].into_iter().filter(|stuck| *stuck < second) {
                assert_eq!(history.first_seen(stuck), Some(at(stuck + 1)));
            }
        }
        for age in [10, 100, 1_000, 5_000] {
            let found = at(10_000).since(history.first_seen(9_999 - age).unwrap()).as_secs().cast_signed();
            assert!((age / 2..=age).contains(&found), "{found} s for {age} s");
        }
    }
}
