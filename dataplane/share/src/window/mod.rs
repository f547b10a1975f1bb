//! The *window* of a share partition: the records from its start offset up to the last one that was delivered. This
//! file has the ways in which an acquired record ends. `acquisition.rs` acquires records, and `stored.rs` has what the
//! share coordinator gets.

pub(crate) mod acquisition;
mod runs;
mod stored;

use crate::outputs::ShareCounts;
use base::{Monotonic, Offset};
use handoff::{AcknowledgeKind, AcknowledgedRange, LockHolder, ShareConsumer, ShareError};
use link::{DeadLetterCause, DeadLetterRange};
use runs::{Index, Lock, RecordState, Run, Runs, Saving};
use settings::DeliverySettings;
use std::ops::Range;
use std::sync::Arc;

#[derive(Debug)]
pub(crate) struct Window {
    runs: Runs,
    state_epoch: i32,
    /// Whether the start offset needs a write of its own. It needs none after it has passed stored records.
    start_saving: Saving,
    /// `share.auto.offset.reset` has chosen the start offset, and would choose a later one after a crash.
    is_start_tentative: bool,
}

impl Window {
    pub(crate) fn bytes_max(&self) -> usize {
        self.runs.bytes_max()
    }

    /// Applies all ranges or none. Returns whether the confirmation has to wait for the next write.
    pub(crate) fn acknowledge(
        &mut self,
        now: Monotonic,
        consumer: &Arc<ShareConsumer>,
        ranges: &[AcknowledgedRange],
        counts: &mut ShareCounts,
    ) -> Result<bool, ShareError> {
        self.check(consumer, ranges)?;
        for AcknowledgedRange { offsets, kind } in ranges {
            let acquired = self.runs.overlapping(offsets.clone()).filter(|run| run.state == RecordState::Acquired);
            let parts: Vec<Range<i64>> = acquired.map(|run| common(&run.offsets, offsets)).collect();
            for part in parts {
                self.runs.update(part, |run| acknowledge_run(now, consumer, *kind, run, counts));
            }
        }
        // A range may have changed nothing because its offsets were skipped. That has to be stored as well.
        let waits = !self.is_saved() && ranges.iter().any(|range| range.kind != AcknowledgeKind::Renew);
        if waits {
            self.start_saving = Saving::Changed;
        }
        Ok(waits)
    }

    fn check(&self, consumer: &ShareConsumer, ranges: &[AcknowledgedRange]) -> Result<(), ShareError> {
        let mut checked_until = i64::MIN;
        // As in Kafka, offsets before the start offset are ignored.
        for AcknowledgedRange { offsets, kind } in ranges.iter().filter(|range| range.offsets.end > self.runs.start()) {
            if self.runs.start() == self.runs.end() || offsets.start < checked_until {
                return Err(ShareError::NotAcquired);
            }
            if offsets.end > self.runs.end() {
                return Err(ShareError::NeverDelivered);
            }
            for run in self.runs.overlapping(offsets.clone()).filter(|run| run.state != RecordState::Skipped) {
                let lock = run.lock.as_ref().filter(|_| run.state == RecordState::Acquired);
                if lock.ok_or(ShareError::NotAcquired)?.holder.member != consumer.member {
                    return Err(ShareError::AcquiredByAnother);
                }
            }
            if *kind == AcknowledgeKind::Renew && !consumer.settings.allows_renew {
                return Err(ShareError::RenewDisabled);
            }
            checked_until = offsets.end;
        }
        Ok(())
    }

    /// Ends the locks of a holder that is gone. Returns whether it had any.
    pub(crate) fn release(
        &mut self,
        holder: &LockHolder,
        settings: &DeliverySettings,
        counts: &mut ShareCounts,
    ) -> bool {
        let is_its = |lock: &Lock| match holder {
            LockHolder::Member(member) => lock.holder.member == *member,
            LockHolder::Connection(connection) => lock.holder.connection == *connection,
        };
        let unsaved = self.runs.indexed(Index::Changed).chain(self.runs.indexed(Index::Writing));
        let held = self.runs.acquired().chain(unsaved).filter(|run| run.lock.as_ref().is_some_and(is_its));
        let held: Vec<Range<i64>> = held.map(|run| run.offsets.clone()).collect();
        for offsets in &held {
            self.runs.update(offsets.clone(), |run| {
                run.lock = None;
                if run.state == RecordState::Acquired {
                    counts.released += run.len() as u64;
                    give_back(run, settings, counts);
                }
            });
        }
        !held.is_empty()
    }

    pub(crate) fn next_expiry(&self) -> Option<Monotonic> {
        Some(self.runs.acquired().next()?.lock.as_ref()?.until)
    }

    pub(crate) fn expire(&mut self, now: Monotonic, settings: &DeliverySettings, counts: &mut ShareCounts) {
        while let Some(until) = self.next_expiry().filter(|until| *until <= now) {
            self.runs.drain(Index::LockedUntil(until), |run| {
                counts.expired += run.len() as u64;
                run.lock = None;
                give_back(run, settings, counts);
            });
        }
    }

    /// Finishes the offsets before the log start. Acquired ones stay with their holder, who may still acknowledge them.
    pub(crate) fn follow_log_start(&mut self, log_start: i64) {
        if self.runs.start() < log_start {
            self.skip(self.runs.start()..log_start);
            self.advance_start();
        }
    }

    /// Finishes those of the offsets that wait for a delivery.
    fn skip(&mut self, offsets: Range<i64>) {
        while let Some(part) = self.first_deliverable(&offsets).map(|run| run.offsets) {
            self.runs.update(part, |run| run.change(RecordState::Skipped));
        }
        if offsets.contains(&self.runs.end()) {
            let run = Run::new(self.runs.end()..offsets.end, RecordState::Skipped);
            self.runs.put(Run { saving: Saving::Changed, ..run });
        }
    }

    /// The first run that waits for a delivery, cut to these offsets.
    fn first_deliverable(&self, within: &Range<i64>) -> Option<Run> {
        let run = self.runs.indexed_from(Index::Deliverable, within.start).next()?;
        Some(Run { offsets: common(&run.offsets, within), ..run.clone() }).filter(|run| !run.offsets.is_empty())
    }

    /// Skipped offsets need not be stored first, because no failed write takes their state back.
    fn advance_start(&mut self) {
        let is_done =
            |run: &Run| run.state == RecordState::Skipped || run.state.is_finished() && run.saving == Saving::Stored;
        while let Some(run) = self.runs.pop_first_if(is_done) {
            if run.saving != Saving::Stored {
                self.start_saving = Saving::Changed;
            }
        }
    }

    /// The records that are stored as archiving.
    pub(crate) fn dead_letters(&self) -> impl Iterator<Item = DeadLetterRange> {
        self.runs.indexed(Index::Archiving).map(|run| {
            let RecordState::Archiving(cause) = run.state else { unreachable!("the index has no other runs") };
            DeadLetterRange {
                first: Offset(run.offsets.start),
                last: Offset(run.offsets.end - 1),
                delivery_count: run.delivery_count,
                cause,
            }
        })
    }

    /// The dead letters of these records are written.
    pub(crate) fn archive(&mut self, letters: &[DeadLetterRange]) {
        for letter in letters {
            self.runs.update(letter.first.0..letter.last.0 + 1, |run| run.change(RecordState::Archived));
        }
    }

    /// Whether a load would give the same window, and nothing remains to be done.
    pub(crate) fn is_at_rest(&self) -> bool {
        self.is_saved() && self.next_expiry().is_none() && !self.runs.has(Index::Archiving)
    }
}

fn acknowledge_run(
    now: Monotonic,
    consumer: &Arc<ShareConsumer>,
    kind: AcknowledgeKind,
    run: &mut Run,
    counts: &mut ShareCounts,
) {
    let records = run.len() as u64;
    match kind {
        AcknowledgeKind::Gap => run.change(RecordState::Archived),
        AcknowledgeKind::Accept => {
            counts.accepted += records;
            run.change(RecordState::Accepted);
        }
        AcknowledgeKind::Release => {
            counts.released += records;
            give_back(run, &consumer.settings, counts);
        }
        AcknowledgeKind::Reject => {
            counts.rejected += records;
            give_up(run, &consumer.settings, DeadLetterCause::Rejected);
        }
        AcknowledgeKind::Renew => {
            counts.renewed += records;
            run.lock = Some(Lock { holder: Arc::clone(consumer), until: now + consumer.settings.lock_duration });
        }
    }
}

/// Makes acquired records available again, unless that was their last delivery.
fn give_back(run: &mut Run, settings: &DeliverySettings, counts: &mut ShareCounts) {
    if run.delivery_count < settings.delivery_limit {
        run.change(RecordState::Available);
    } else {
        counts.exhausted += run.len() as u64;
        give_up(run, settings, DeadLetterCause::DeliveryLimit);
    }
}

fn give_up(run: &mut Run, settings: &DeliverySettings, cause: DeadLetterCause) {
    run.change(if settings.has_dead_letters { RecordState::Archiving(cause) } else { RecordState::Archived });
}

/// The offsets that both ranges have.
fn common(one: &Range<i64>, other: &Range<i64>) -> Range<i64> {
    one.start.max(other.start)..one.end.min(other.end)
}
