//! Rebuilds what a power cut could have left: the durable state at that moment, any of the unflushed writes, and any of
//! the writes in flight.

use super::events::{EventKind, RecordedOperation, RecordedRun};
use crate::cache::Cache;
use crate::medium::Medium;
use crate::sim::options::Tear;
use base::{Monotonic, Random, SortedMap};
use nvme_plan::Promise;

/// Assumptions about the device.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ImageOptions {
    /// A completed write may be lost until it is flushed.
    pub volatile_write_cache: bool,
    pub tear: Tear,
}

/// A state that a power cut could have left.
#[derive(Clone, Debug)]
pub struct CrashImage {
    /// Number of events before the power cut.
    pub cut: usize,
    /// Time of the last event before the power cut. Records that were acknowledged until then must be there.
    pub time: Monotonic,
    pub medium: Medium,
}

/// The state of the device after a number of events.
#[derive(Clone)]
struct Replay<'a> {
    run: &'a RecordedRun,
    /// Number of events so far.
    at: usize,
    cache: Cache,
    /// Operations that were submitted and are not complete. The key is the index of the event, and the value the number
    /// of completions before it. A flush covers those.
    in_flight: SortedMap<usize, u64>,
    reported: u64,
}

impl<'a> Replay<'a> {
    fn new(run: &'a RecordedRun, base: Medium, volatile_write_cache: bool) -> Replay<'a> {
        Replay { run, at: 0, cache: Cache::new(base, volatile_write_cache), in_flight: SortedMap::new(), reported: 0 }
    }

    fn advance_to(&mut self, cut: usize) {
        for index in self.at..cut {
            match self.run.events[index].kind {
                EventKind::Submitted(_) => drop(self.in_flight.insert(index, self.reported)),
                EventKind::Completed { submitted, ok } => self.complete(submitted, ok),
                EventKind::Mark(_) => {}
            }
        }
        self.at = cut;
    }

    fn complete(&mut self, submitted: usize, ok: bool) {
        let covers = self.in_flight.remove(&submitted).expect("an operation completes once");
        match self.run.operation(submitted) {
            RecordedOperation::Flush if ok => self.cache.flush(covers, None),
            RecordedOperation::Flush => self.cache.fail_flush(),
            RecordedOperation::Write { promise: Promise::Flushed, .. } if ok => {
                self.land(submitted, Promise::Accepted);
                self.cache.flush(covers, Some(submitted as u64));
            }
            // Nobody knows whether the write or the flush failed, so the worst is assumed of both.
            RecordedOperation::Write { promise: Promise::Flushed, .. } => {
                self.land(submitted, Promise::Cached);
                self.cache.fail_flush();
            }
            RecordedOperation::Write { range, promise, .. } if ok => {
                self.land(submitted, *promise);
                self.reported += 1;
                self.cache.report(*range, submitted as u64, self.reported);
            }
            // After a failed write, the contents are unknown until the end.
            RecordedOperation::Write { .. } => self.land(submitted, Promise::Cached),
            RecordedOperation::Grow { .. } if ok => self.land(submitted, Promise::Accepted),
            RecordedOperation::Grow { .. } => {}
        }
    }

    /// Carries out a write or a growth.
    fn land(&mut self, submitted: usize, promise: Promise) {
        match self.run.operation(submitted) {
            RecordedOperation::Write { range, contents, .. } => {
                self.cache.write(range.start, contents, promise, submitted as u64);
            }
            RecordedOperation::Grow { range } => self.cache.grow_to(range.end().0),
            RecordedOperation::Flush => {}
        }
    }

    /// Carries out all operations in flight. `pick` chooses the next one among the remaining.
    fn land_in_flight(&mut self, mut pick: impl FnMut(usize) -> usize) {
        let mut flying: Vec<usize> = std::mem::take(&mut self.in_flight).into_keys().collect();
        while !flying.is_empty() {
            let next = flying.swap_remove(pick(flying.len()));
            self.land(next, Promise::Cached);
        }
    }
}

/// Returns every state that a power cut after `cut` events could have left, if there are at most `max`. Each block is
/// either old or new. Overlapping writes in flight are carried out in the order of their submission.
#[cfg(test)]
pub(super) fn every_image(
    run: &RecordedRun,
    base: Medium,
    cut: usize,
    volatile_write_cache: bool,
    max: usize,
) -> Option<Vec<Medium>> {
    let mut replay = Replay::new(run, base, volatile_write_cache);
    replay.advance_to(cut);
    replay.land_in_flight(|_| 0);
    replay.cache.every_outcome(max)
}

/// Random crash images of a run, in the order of their power cuts.
pub struct CrashImages<'a> {
    tear: Tear,
    /// In descending order, so that the next one is the last.
    cuts: Vec<usize>,
    replay: Replay<'a>,
    random: Random,
}

impl<'a> CrashImages<'a> {
    /// `count` images of a run that began with `base`. Half of the power cuts are at any event. The others are right
    /// before or after the completion of a flush or durable write, where a store that acknowledges too early is caught.
    pub fn new(
        run: &'a RecordedRun,
        base: Medium,
        options: ImageOptions,
        count: usize,
        mut random: Random,
    ) -> CrashImages<'a> {
        let turning = turning_points(run);
        let mut cuts: Vec<usize> = (0..count)
            .map(|_| match turning.len() as u64 {
                points if points > 0 && random.chance(1, 2) => {
                    turning[random.below(points) as usize] + random.below(2) as usize
                }
                _ => random.below(run.events.len() as u64 + 1) as usize,
            })
            .collect();
        cuts.sort_unstable_by(|one, other| other.cmp(one));
        let replay = Replay::new(run, base, options.volatile_write_cache);
        CrashImages { tear: options.tear, cuts, replay, random }
    }
}

/// Returns the indices of the completions that made something durable.
fn turning_points(run: &RecordedRun) -> Vec<usize> {
    let makes_durable = |index: &usize| match run.events[*index].kind {
        EventKind::Completed { submitted, .. } => matches!(
            run.operation(submitted),
            RecordedOperation::Flush | RecordedOperation::Write { promise: Promise::Durable | Promise::Flushed, .. }
        ),
        _ => false,
    };
    (0..run.events.len()).filter(makes_durable).collect()
}

impl Iterator for CrashImages<'_> {
    type Item = CrashImage;

    fn next(&mut self) -> Option<CrashImage> {
        let cut = self.cuts.pop()?;
        self.replay.advance_to(cut);
        let mut crashed = self.replay.clone();
        let random = &mut self.random;
        crashed.land_in_flight(|remaining| random.below(remaining as u64) as usize);
        crashed.cache.lose_power(self.tear, random, &mut Vec::new());
        let time = cut.checked_sub(1).map_or(Monotonic::ZERO, |last| self.replay.run.events[last].time);
        Some(CrashImage { cut, time, medium: crashed.cache.durable().clone() })
    }
}
