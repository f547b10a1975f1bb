//! Collects the latencies of one step, as a whole and over time.

use super::report::{Distribution, Step, Timeline};
use super::schedule::{Load, Schedule};
use crate::results::latencies::{Latencies, micros_between};
use base::Monotonic;

/// A step's timeline has so many slices. Each keeps its maximum, so a stall shows however long the step is.
const SLICES: u64 = 200;
/// Unsent records are counted in at most so many groups.
const UNSENT_GROUPS: u64 = 10_000;

/// Microseconds.
#[derive(Clone, Copy, Debug, Default)]
struct Slice {
    count: u64,
    sum: f64,
    max: u64,
}

struct Series {
    start: Monotonic,
    slice_nanos: u64,
    all: Latencies,
    slices: Vec<Slice>,
}

impl Series {
    fn new(load: &Load) -> Series {
        Series {
            start: load.start,
            slice_nanos: (load.length.as_nanos() as u64 / SLICES).max(1),
            all: Latencies::new(),
            slices: vec![Slice::default(); SLICES as usize],
        }
    }

    fn record(&mut self, due: Monotonic, now: Monotonic, count: u64) {
        let micros = micros_between(due, now);
        self.all.record_many(micros, count);
        let index = (due.0.saturating_sub(self.start.0) / self.slice_nanos).min(SLICES - 1);
        let slice = &mut self.slices[index as usize];
        slice.count += count;
        slice.sum += micros as f64 * count as f64;
        slice.max = slice.max.max(micros);
    }

    fn add(&mut self, other: &Series) {
        self.all.add(&other.all);
        for (slice, other) in self.slices.iter_mut().zip(&other.slices) {
            slice.count += other.count;
            slice.sum += other.sum;
            slice.max = slice.max.max(other.max);
        }
    }

    fn millis(&self, micros: impl Fn(&Slice) -> f64) -> Vec<Option<f64>> {
        self.slices.iter().map(|slice| (slice.count > 0).then(|| micros(slice).round() / 1e3)).collect()
    }

    fn maxima(&self) -> Vec<Option<f64>> {
        self.millis(|slice| slice.max as f64)
    }
}

pub(super) struct Tally {
    load: Load,
    produce: Series,
    end_to_end: Series,
    lag: Series,
    acknowledged: u64,
    last_acknowledgement: Monotonic,
    failed: u64,
    unsent: u64,
    unanswered: u64,
    busy: f64,
}

impl Tally {
    pub fn new(load: Load) -> Tally {
        Tally {
            load,
            produce: Series::new(&load),
            end_to_end: Series::new(&load),
            lag: Series::new(&load),
            acknowledged: 0,
            last_acknowledgement: load.start,
            failed: 0,
            unsent: 0,
            unanswered: 0,
            busy: 0.0,
        }
    }

    /// The producer has got a record. `is_held_back` says that the cluster has made it late.
    pub fn sent(&mut self, due: Monotonic, now: Monotonic, is_held_back: bool) {
        self.lag.record(due, if is_held_back { due } else { now }, 1);
    }

    pub fn acknowledged(&mut self, due: Monotonic, now: Monotonic) {
        self.produce.record(due, now, 1);
        self.acknowledged += 1;
        self.last_acknowledgement = now;
    }

    /// The record counts with the time until its failure.
    pub fn failed(&mut self, due: Monotonic, now: Monotonic) {
        self.produce.record(due, now, 1);
        self.failed += 1;
    }

    /// The run ends without the acknowledgement of a record. It counts with the time that it has waited until now.
    pub fn unanswered(&mut self, due: Monotonic, now: Monotonic) {
        self.produce.record(due, now, 1);
        self.unanswered += 1;
    }

    pub fn read(&mut self, due: Monotonic, now: Monotonic) {
        self.end_to_end.record(due, now, 1);
    }

    /// The step ends without the records from `next` on. They count with the time that they have waited until now.
    pub fn give_up(&mut self, schedule: &Schedule, next: u64, now: Monotonic) {
        let end = schedule.end();
        self.unsent = end - next;
        let group = self.unsent.div_ceil(UNSENT_GROUPS).max(1);
        for number in (next..end).step_by(group as usize) {
            let due = schedule.due(number).expect("the record belongs to this step");
            self.produce.record(due, now, group.min(end - number));
        }
    }

    /// The share of its time in which the thread has worked.
    pub fn set_busy(&mut self, share: f64) {
        self.busy = share.clamp(0.0, 1.0);
    }

    /// Adds what another thread has counted.
    pub fn add(&mut self, other: &Tally) {
        self.produce.add(&other.produce);
        self.end_to_end.add(&other.end_to_end);
        self.lag.add(&other.lag);
        self.acknowledged += other.acknowledged;
        self.last_acknowledgement = self.last_acknowledgement.max(other.last_acknowledgement);
        self.failed += other.failed;
        self.unsent += other.unsent;
        self.unanswered += other.unanswered;
        self.busy = self.busy.max(other.busy);
    }

    /// The step as the client has seen it. It is not judged yet.
    pub fn step(&self) -> Step {
        let taken = self.last_acknowledgement.since(self.load.start).max(self.load.length);
        Step {
            rate: self.load.rate,
            acknowledged_per_second: self.acknowledged as f64 / taken.as_secs_f64(),
            failed: self.failed,
            unsent: self.unsent,
            unanswered: self.unanswered,
            produce_ms: Distribution::of(&self.produce.all),
            end_to_end_ms: Distribution::of(&self.end_to_end.all),
            client_lag_ms: Distribution::of(&self.lag.all),
            client_busy: self.busy,
            timeline: Timeline {
                slice_seconds: self.produce.slice_nanos as f64 / 1e9,
                produce_mean_ms: self.produce.millis(|slice| slice.sum / slice.count as f64),
                produce_max_ms: self.produce.maxima(),
                end_to_end_max_ms: self.end_to_end.maxima(),
                client_lag_max_ms: self.lag.maxima(),
            },
            ..Step::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    const LOAD: Load = Load { start: Monotonic::ZERO, length: Duration::from_secs(10), rate: 1000, threads: 1 };

    fn at(millis: u64) -> Monotonic {
        Monotonic(millis * 1_000_000)
    }

    #[test]
    fn a_stall_shows_at_its_time_and_in_the_p99() {
        let mut threads = [Tally::new(LOAD), Tally::new(LOAD)];
        for due in 0..10_000 {
            let answered = if (4000..4200).contains(&due) { 4200 } else { due + 1 };
            threads[due as usize % 2].acknowledged(at(due), at(answered));
        }
        let [mut tally, other] = threads;
        tally.add(&other);
        let step = tally.step();
        assert_eq!(step.timeline.produce_max_ms[79..85], [1.0, 200.0, 150.0, 100.0, 50.0, 1.0].map(Some));
        assert!((step.produce_ms.p99 - 100.0).abs() < 1.5, "{}", step.produce_ms.p99);
        assert_eq!(step.acknowledged_per_second, 1000.0);
    }

    #[test]
    fn records_that_were_never_sent_count_as_late_and_the_cluster_s_delay_is_no_lag() {
        let mut tally = Tally::new(LOAD);
        tally.sent(at(0), at(2), false);
        tally.sent(at(1), at(900), true);
        tally.give_up(&Schedule { load: LOAD, thread: 0, first: 0 }, 2, at(11_000));
        let step = tally.step();
        assert_eq!((step.unsent, step.produce_ms.count, step.produce_ms.max), (9998, 9998, 10_998.0));
        assert_eq!(step.client_lag_ms.max, 2.0);
    }
}
