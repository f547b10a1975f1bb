//! The *window* of a share partition: the records from its start offset up to the last one that was delivered.
//! `runs.rs` keeps their states, `acquisition.rs` chooses the records of a delivery, and `stored.rs` has the form in
//! which the share coordinator stores them.

pub(crate) mod acquisition;
mod runs;
mod stored;

use crate::logs::ReadBatch;
use crate::outputs::ShareCounts;
use acquisition::Room;
use base::{Monotonic, Offset};
use handoff::{AcknowledgeKind, AcknowledgedRange, AcquiredRange, LockHolder, ShareAcquire, ShareConsumer, ShareError};
use link::{DeadLetterCause, DeadLetterRange, ShareState, ShareTask};
use runs::{Index, Lock, RecordState, Run, Runs, Saving, common};
use settings::{DeliverySettings, ShareOffsetReset};
use std::ops::Range;
use std::sync::Arc;

#[derive(Debug)]
pub(crate) struct Window {
    runs: Runs,
    state_epoch: i32,
    /// Whether the start offset needs a write of its own. Moving past records that are stored as finished needs none,
    /// because a load moves past them too.
    start_saving: Saving,
    /// `share.auto.offset.reset` has chosen the start offset, and would choose a later one after a crash.
    is_start_tentative: bool,
    /// A load would begin at this offset or a later one.
    stored_start: Option<i64>,
}

/// Loading and writing.
impl Window {
    /// `start` is the stored start offset, or the one that `share.auto.offset.reset` has chosen.
    pub(crate) fn load(start: Offset, stored: ShareState, settings: &DeliverySettings) -> Window {
        let mut window = Window {
            runs: stored::runs_of(start, stored.batches, settings),
            stored_start: None,
            state_epoch: stored.state_epoch,
            start_saving: Saving::Stored,
            is_start_tentative: stored.start.is_none() && settings.offset_reset != ShareOffsetReset::Earliest,
        };
        window.advance_start();
        window.stored_start = stored.start.map(|_| window.runs.start());
        window
    }

    /// Schedules a write if the start offset is tentative. Returns true if it is not tentative.
    pub(crate) fn secure_start(&mut self) -> bool {
        if self.is_start_tentative && self.start_saving == Saving::Stored {
            self.start_saving = Saving::Changed;
        }
        !self.is_start_tentative
    }

    pub(crate) fn has_changes(&self) -> bool {
        self.start_saving == Saving::Changed || self.runs.has(Index::Changed)
    }

    fn is_saved(&self) -> bool {
        self.start_saving == Saving::Stored && !self.runs.has(Index::Changed) && !self.runs.has(Index::Writing)
    }

    /// Takes all changes. As in Kafka, the write has the start offset from before them.
    pub(crate) fn begin_write(&mut self) -> ShareTask {
        debug_assert!(!self.runs.has(Index::Writing), "one write is under way at most");
        let batches = stored::take_changes(&mut self.runs);
        self.start_saving = Saving::Writing;
        ShareTask::Write {
            state: ShareState { state_epoch: self.state_epoch, start: Some(Offset(self.runs.start())), batches },
            delivery_complete_count: i32::try_from(self.runs.finished()).unwrap_or(i32::MAX),
        }
    }

    pub(crate) fn on_written(&mut self) {
        self.is_start_tentative = false;
        if self.start_saving == Saving::Writing {
            self.start_saving = Saving::Stored;
        }
        self.runs.drain(Index::Writing, |run| {
            run.saving = Saving::Stored;
            run.lock = None;
        });
        self.advance_start();
        if self.start_saving == Saving::Stored {
            self.stored_start = Some(self.runs.start());
        }
    }

    /// Acknowledged records go back to their holder, who may acknowledge them again. Other changes are written again.
    pub(crate) fn on_write_failed(&mut self) {
        self.start_saving = Saving::Changed;
        self.runs.drain(Index::Writing, |run| {
            if run.lock.is_some() {
                run.state = RecordState::Acquired;
                run.saving = Saving::Stored;
            } else {
                run.saving = Saving::Changed;
            }
        });
    }

    /// Whether the stored state can be the result of this window's writes. Otherwise an operator has changed it.
    pub(crate) fn agrees_with(&self, stored: ShareState, settings: &DeliverySettings) -> bool {
        let is_ahead = stored.start.is_some_and(|start| start.0 > self.runs.start());
        let has_same_epoch = stored.state_epoch == self.state_epoch;
        let loaded_start = stored.start.and_then(|start| Window::load(start, stored, settings).stored_start);
        has_same_epoch && !is_ahead && loaded_start >= self.stored_start
    }
}

/// Delivering and finishing records.
impl Window {
    pub(crate) fn next_offset(&self, room: Room) -> Option<i64> {
        acquisition::next_offset(&self.runs, room)
    }

    pub(crate) fn wanted_end(&self, room: Room, records_max: u32) -> i64 {
        acquisition::wanted_end(&self.runs, room, records_max)
    }

    pub(crate) fn acquire(
        &mut self,
        now: Monotonic,
        room: Room,
        command: &ShareAcquire,
        from: i64,
        batches: &[ReadBatch],
    ) -> Vec<AcquiredRange> {
        let acquired = acquisition::acquire(&mut self.runs, now, room, command, from, batches);
        self.advance_start();
        acquired
    }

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
        // The offsets may have been skipped, and that may not be stored yet. So this forces a write even if no run has
        // changed.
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
        let is_its = |lock: &Lock| lock.holder.member == holder.member && lock.holder.session <= holder.session;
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
            self.runs.skip(self.runs.start()..log_start);
            self.advance_start();
        }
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

    /// Whether a load would give the same window.
    pub(crate) fn is_restorable(&self) -> bool {
        self.is_saved() && self.next_expiry().is_none()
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
