//! Which records a consumer gets: those that wait for another delivery first, then new ones. The rules are Kafka's.

use super::runs::{Index, Lock, RecordState, Run, Runs, common};
use crate::limits::OVERSHOOT_RECORDS_MAX;
use crate::logs::ReadBatch;
use base::Monotonic;
use handoff::{AcquireLimits, AcquiredRange, ShareAcquire};
use settings::DeliverySettings;
use std::ops::Range;
use std::sync::Arc;

/// How large a window may grow.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Room {
    records: i64,
    overshoot: i64,
}

impl Room {
    /// Without memory, a window has one record. So each share partition in memory still makes progress.
    pub(crate) fn new(settings: &DeliverySettings, has_memory: bool) -> Room {
        if has_memory {
            Room { records: settings.record_locks_max.into(), overshoot: OVERSHOOT_RECORDS_MAX }
        } else {
            Room { records: 1, overshoot: 0 }
        }
    }
}

/// The offset of the next delivery. `None` if the window is full, and none of its records waits for a delivery.
pub(super) fn next_offset(runs: &Runs, room: Room) -> Option<i64> {
    let again = runs.indexed(Index::Deliverable).next().map(|run| run.offsets.start);
    again.or((free(runs, room) > 0).then_some(runs.end()))
}

/// An acquisition of so many records needs the batches before this offset.
pub(super) fn wanted_end(runs: &Runs, room: Room, records_max: u32) -> i64 {
    let mut left = records_allowed(runs, room, records_max);
    let mut end = runs.start();
    for run in runs.indexed(Index::Deliverable) {
        end = run.offsets.start + left.min(run.len());
        left -= run.len();
        if left <= 0 {
            let overshoot = if run.state == RecordState::Unread { 0 } else { room.overshoot };
            return run.batch.end.min(end.saturating_add(overshoot));
        }
    }
    if free(runs, room) > 0 { runs.end().saturating_add(left) } else { end }
}

/// `batches` are all that the log has from the offset `from` up to the last of them. That offset was once the
/// result of `next_offset`. Other consumers may have acquired records since.
pub(super) fn acquire(
    runs: &mut Runs,
    now: Monotonic,
    room: Room,
    command: &ShareAcquire,
    from: i64,
    batches: &[ReadBatch],
) -> Vec<AcquiredRange> {
    assert!(from <= runs.end(), "the end of a window never falls");
    let consumer = &command.consumer;
    let mut acquisition = Acquisition {
        left: records_allowed(runs, room, command.limits.records_max),
        may_grow: free(runs, room) > 0,
        runs,
        lock: Lock { holder: Arc::clone(consumer), until: now + consumer.settings.lock_duration },
        limits: command.limits,
        overshoot: room.overshoot,
        batches,
        acquired: Vec::new(),
    };
    acquisition.run(from);
    acquisition.acquired
}

fn free(runs: &Runs, room: Room) -> i64 {
    room.records - runs.in_flight()
}

fn records_allowed(runs: &Runs, room: Room, records_max: u32) -> i64 {
    let free = free(runs, room);
    i64::from(records_max).min(if free > 0 { free } else { room.records })
}

struct Acquisition<'a> {
    runs: &'a mut Runs,
    lock: Lock,
    limits: AcquireLimits,
    /// Records that the consumer still wants. It is negative after a batch that was acquired whole.
    left: i64,
    overshoot: i64,
    may_grow: bool,
    batches: &'a [ReadBatch],
    acquired: Vec<AcquiredRange>,
}

impl Acquisition<'_> {
    fn run(&mut self, from: i64) {
        let Some(last) = self.batches.last() else { return };
        let read = from..last.offsets.end;
        self.skip_within_window(from);
        while self.left > 0
            && let Some(run) = self.runs.first_deliverable(&read)
        {
            match run.state {
                RecordState::Unread => self.take_new(run.offsets),
                _ => self.take_again(&run.batch, common(&run.batch, &read)),
            }
        }
        if self.left > 0 && self.may_grow {
            self.take_new(self.runs.end()..read.end);
        }
    }

    /// Finishes the offsets of the window at which the log has nothing to deliver, for example after compaction.
    fn skip_within_window(&mut self, mut at: i64) {
        let end = self.runs.end();
        for batch in self.batches {
            let until = next_deliverable(batch).min(end);
            if at < until {
                self.runs.skip(at..until);
            }
            at = batch.offsets.end;
        }
    }

    /// Acquires records for the first time, and forms their in-flight batches.
    fn take_new(&mut self, offsets: Range<i64>) {
        let first = self.batches.partition_point(|batch| batch.offsets.end <= offsets.start);
        let mut open = offsets.start..offsets.start;
        for batch in self.batches[first..].iter().take_while(|batch| batch.offsets.start < offsets.end) {
            let next = next_deliverable(batch).min(offsets.end).max(open.end);
            let is_full = !self.limits.is_exact && open.end - open.start >= self.limits.batch_size.into();
            if open.end < next || is_full {
                self.take_batch(open.clone());
                self.runs.skip(open.end..next);
                open = next..next;
            }
            if open.end - open.start >= self.left {
                break;
            }
            open.end = batch.offsets.end.min(offsets.end).min(open.start + self.left + self.overshoot);
            if open.end < batch.offsets.end {
                break;
            }
        }
        self.take_batch(open);
    }

    fn take_batch(&mut self, batch: Range<i64>) {
        if !batch.is_empty() {
            self.runs.put(Run::new(batch.clone(), RecordState::Available));
            self.take(batch.start..batch.end.min(batch.start + self.most()));
        }
    }

    /// Acquires the available records of an in-flight batch, as far as they lie in `offsets`.
    ///
    /// A record that fails often may be the cause of the failures of its whole batch. So from half of the delivery
    /// limit on, each delivery has half as many records, and nothing of other batches. The last one has one record.
    fn take_again(&mut self, batch: &Range<i64>, offsets: Range<i64>) {
        let limit = self.lock.holder.settings.delivery_limit;
        let throttled_from = ((limit + 1) / 2).max(2);
        let is_throttled = self
            .runs
            .indexed_from(Index::Deliverable, offsets.start)
            .take_while(|run| run.offsets.start < offsets.end)
            .any(|run| run.delivery_count >= throttled_from);
        let mut allowed = if is_throttled && !self.acquired.is_empty() { 0 } else { self.most() };
        let mut taken = 0;
        while let Some(run) = self.runs.first_deliverable(&offsets) {
            if run.delivery_count >= throttled_from {
                let halvings = (run.delivery_count - throttled_from + 1).min(62);
                let is_last = run.delivery_count == limit - 1;
                allowed = allowed.min(if is_last { 1 } else { ((batch.end - batch.start) >> halvings).max(1) });
            }
            let count = run.len().min(allowed - taken);
            if count <= 0 {
                break;
            }
            self.take(run.offsets.start..run.offsets.start + count);
            taken += count;
        }
        if is_throttled {
            self.left = 0;
        }
    }

    /// The most records that the next in-flight batch may add.
    fn most(&self) -> i64 {
        if self.limits.is_exact { self.left } else { self.left + self.overshoot }
    }

    fn take(&mut self, offsets: Range<i64>) {
        self.runs.update(offsets, |run| {
            debug_assert!(run.state == RecordState::Available && run.lock.is_none(), "a record has one holder");
            run.state = RecordState::Acquired;
            run.delivery_count = run.delivery_count.saturating_add(1);
            run.lock = Some(self.lock.clone());
            self.left -= run.len();
            let continues = |last: &&mut AcquiredRange| {
                last.offsets.end == run.offsets.start
                    && last.delivery_count == run.delivery_count
                    && run.batch.start < run.offsets.start
            };
            match self.acquired.last_mut().filter(continues) {
                Some(last) => last.offsets.end = run.offsets.end,
                None => self
                    .acquired
                    .push(AcquiredRange { offsets: run.offsets.clone(), delivery_count: run.delivery_count }),
            }
        });
    }
}

/// The log has nothing to deliver between the batch before this one and the returned offset.
fn next_deliverable(batch: &ReadBatch) -> i64 {
    if batch.is_deliverable { batch.offsets.start } else { batch.offsets.end }
}
