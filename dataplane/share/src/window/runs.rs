//! The states of consecutive offsets. A *run* is a range of offsets that have the same state, so a gap of a million
//! offsets costs as little as one record. Indexes find the runs that something has to be done with.

use crate::limits::{OVERSHOOT_RECORDS_MAX, RUN_BYTES};
use base::{Monotonic, SortedMap, SortedSet};
use handoff::ShareConsumer;
use link::DeadLetterCause;
use std::ops::Range;
use std::sync::Arc;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RecordState {
    /// The share coordinator has no state for these offsets. They are acquired like new records.
    Unread,
    Available,
    Acquired,
    Accepted,
    /// The records wait for their dead letters.
    Archiving(DeadLetterCause),
    Archived,
    /// The log has nothing to deliver at these offsets. They are stored as archived.
    Skipped,
}

impl RecordState {
    pub(super) fn is_finished(self) -> bool {
        matches!(self, RecordState::Accepted | RecordState::Archived | RecordState::Skipped)
    }
}

/// Whether the share coordinator has the state of a run. An acquisition is never written, so it counts as stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Saving {
    Stored,
    Changed,
    Writing,
}

#[derive(Clone, Debug)]
pub(super) struct Lock {
    pub holder: Arc<ShareConsumer>,
    pub until: Monotonic,
}

#[derive(Clone, Debug)]
pub(super) struct Run {
    pub offsets: Range<i64>,
    /// The in-flight batch: the offsets that were first acquired together. As in Kafka, they are delivered again
    /// together, and their number decides how far that is throttled.
    pub batch: Range<i64>,
    pub state: RecordState,
    pub delivery_count: i16,
    pub saving: Saving,
    /// An acknowledged run keeps its lock until it is stored, because a failed write gives it back to its holder.
    pub lock: Option<Lock>,
}

impl Run {
    pub(super) fn new(offsets: Range<i64>, state: RecordState) -> Run {
        Run { batch: offsets.clone(), offsets, state, delivery_count: 0, saving: Saving::Stored, lock: None }
    }

    pub(super) fn len(&self) -> i64 {
        self.offsets.end - self.offsets.start
    }

    pub(super) fn change(&mut self, state: RecordState) {
        debug_assert!(!self.state.is_finished(), "a finished record stays so");
        self.state = state;
        self.saving = Saving::Changed;
    }

    /// Into how many runs acknowledgements could split this one.
    fn parts_max(&self) -> i64 {
        let may_split = matches!(self.state, RecordState::Available | RecordState::Acquired);
        if may_split { self.len().min(2 * OVERSHOOT_RECORDS_MAX) } else { 1 }
    }

    fn index_entry(&self) -> Option<(Index, i64)> {
        let index = match (self.saving, self.state) {
            (Saving::Changed, _) => Index::Changed,
            (Saving::Writing, _) => Index::Writing,
            (_, RecordState::Unread | RecordState::Available) => Index::Deliverable,
            (_, RecordState::Archiving(_)) => Index::Archiving,
            (_, RecordState::Acquired) => Index::LockedUntil(self.lock.as_ref().expect("it is acquired").until),
            (_, RecordState::Accepted | RecordState::Archived | RecordState::Skipped) => return None,
        };
        Some((index, self.offsets.start))
    }
}

/// A run is in one index at most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Index {
    Deliverable,
    Archiving,
    Changed,
    Writing,
    LockedUntil(Monotonic),
}

/// The runs cover `offsets` without a gap.
#[derive(Debug)]
pub(super) struct Runs {
    offsets: Range<i64>,
    by_start: SortedMap<i64, Run>,
    indexes: SortedSet<(Index, i64)>,
    finished: i64,
    skipped: i64,
    parts_max: i64,
}

impl Runs {
    pub(super) fn new(start: i64) -> Runs {
        Runs {
            offsets: start..start,
            by_start: SortedMap::new(),
            indexes: SortedSet::new(),
            finished: 0,
            skipped: 0,
            parts_max: 0,
        }
    }

    pub(super) fn start(&self) -> i64 {
        self.offsets.start
    }

    pub(super) fn end(&self) -> i64 {
        self.offsets.end
    }

    pub(super) fn finished(&self) -> i64 {
        self.finished
    }

    /// The offsets that count towards `share.partition.max.record.locks`.
    pub(super) fn in_flight(&self) -> i64 {
        self.end() - self.start() - self.skipped
    }

    /// The most memory that the runs can take before the next acquisition.
    pub(super) fn bytes_max(&self) -> usize {
        self.parts_max as usize * RUN_BYTES
    }

    /// The runs that have any of these offsets, in ascending order.
    pub(super) fn overlapping(&self, offsets: Range<i64>) -> impl Iterator<Item = &Run> {
        let runs = self.by_start.range(self.start_of_run(offsets.start)..).map(|(_, run)| run);
        runs.take_while(move |run| run.offsets.start.max(offsets.start) < offsets.end)
    }

    /// The runs of an index that have this offset or later ones, in ascending order.
    pub(super) fn indexed_from(&self, index: Index, from: i64) -> impl Iterator<Item = &Run> {
        let entries = self.indexes.range((index, self.start_of_run(from))..=(index, i64::MAX));
        entries.map(|(_, start)| &self.by_start[start])
    }

    pub(super) fn indexed(&self, index: Index) -> impl Iterator<Item = &Run> {
        self.indexes.range((index, 0)..=(index, i64::MAX)).map(|(_, start)| &self.by_start[start])
    }

    pub(super) fn has(&self, index: Index) -> bool {
        self.indexed(index).next().is_some()
    }

    /// The acquired runs, in the order in which their locks expire.
    pub(super) fn acquired(&self) -> impl Iterator<Item = &Run> {
        self.indexes.range((Index::LockedUntil(Monotonic::ZERO), 0)..).map(|(_, start)| &self.by_start[start])
    }

    /// Adds a run at the end, or replaces a part of one run.
    pub(super) fn put(&mut self, mut run: Run) {
        if run.offsets.start < self.end() {
            debug_assert_eq!(self.overlapping(run.offsets.clone()).count(), 1);
            return self.update(run.offsets.clone(), |old| *old = run.clone());
        }
        assert_eq!(run.offsets.start, self.end(), "the runs have no gap");
        self.offsets.end = run.offsets.end;
        // Skipped offsets count towards no limit, so they must not pile up as runs.
        if let Some((&start, last)) = self.by_start.last_key_value()
            && last.state == RecordState::Skipped
            && run.state == RecordState::Skipped
            && run.delivery_count == last.delivery_count
        {
            run.offsets.start = self.remove(start).offsets.start;
        }
        self.insert(run);
    }

    /// Changes exactly these offsets, as far as there are runs for them.
    pub(super) fn update(&mut self, offsets: Range<i64>, mut change: impl FnMut(&mut Run)) {
        let end = offsets.end.min(self.end());
        let mut at = offsets.start.max(self.start());
        if at < end {
            self.split_at(at);
            self.split_at(end);
        }
        while at < end {
            let mut run = self.remove(at);
            at = run.offsets.end;
            change(&mut run);
            debug_assert_eq!(run.offsets.end, at, "a change keeps the offsets");
            self.insert(run);
        }
    }

    /// Changes all runs of an index. The change has to take each run out of that index.
    pub(super) fn drain(&mut self, index: Index, mut change: impl FnMut(&mut Run)) {
        while let Some(&(_, start)) = self.indexes.range((index, 0)..=(index, i64::MAX)).next() {
            let mut run = self.remove(start);
            change(&mut run);
            assert_ne!(run.index_entry(), Some((index, start)));
            self.insert(run);
        }
    }

    /// Finishes those of the offsets that wait for a delivery.
    pub(super) fn skip(&mut self, offsets: Range<i64>) {
        while let Some(part) = self.first_deliverable(&offsets).map(|run| run.offsets) {
            self.update(part, |run| run.change(RecordState::Skipped));
        }
        if offsets.contains(&self.end()) {
            let run = Run::new(self.end()..offsets.end, RecordState::Skipped);
            self.put(Run { saving: Saving::Changed, ..run });
        }
    }

    /// The first run that waits for a delivery, cut to these offsets.
    pub(super) fn first_deliverable(&self, within: &Range<i64>) -> Option<Run> {
        let run = self.indexed_from(Index::Deliverable, within.start).next()?;
        Some(Run { offsets: common(&run.offsets, within), ..run.clone() }).filter(|run| !run.offsets.is_empty())
    }

    pub(super) fn pop_first_if(&mut self, is_done: impl Fn(&Run) -> bool) -> Option<Run> {
        self.by_start.first_key_value().filter(|(_, run)| is_done(run))?;
        let run = self.remove(self.start());
        self.offsets.start = run.offsets.end;
        Some(run)
    }

    /// The offset itself if no run has it.
    fn start_of_run(&self, offset: i64) -> i64 {
        let before = self.by_start.range(..=offset).next_back();
        before.filter(|(_, run)| offset < run.offsets.end).map_or(offset, |(start, _)| *start)
    }

    fn split_at(&mut self, offset: i64) {
        let start = self.start_of_run(offset);
        if start < offset {
            let run = self.remove(start);
            self.insert(Run { offsets: offset..run.offsets.end, ..run.clone() });
            self.insert(Run { offsets: start..offset, ..run });
        }
    }

    fn insert(&mut self, run: Run) {
        debug_assert!(run.len() > 0);
        self.count(&run, 1);
        self.indexes.extend(run.index_entry());
        self.by_start.insert(run.offsets.start, run);
    }

    fn remove(&mut self, start: i64) -> Run {
        let run = self.by_start.remove(&start).expect("a run begins here");
        self.count(&run, -1);
        if let Some(entry) = run.index_entry() {
            self.indexes.remove(&entry);
        }
        run
    }

    fn count(&mut self, run: &Run, sign: i64) {
        self.parts_max += sign * run.parts_max();
        self.finished += sign * run.len() * i64::from(run.state.is_finished());
        self.skipped += sign * run.len() * i64::from(run.state == RecordState::Skipped);
    }
}

/// The offsets that both ranges have.
pub(super) fn common(one: &Range<i64>, other: &Range<i64>) -> Range<i64> {
    one.start.max(other.start)..one.end.min(other.end)
}
