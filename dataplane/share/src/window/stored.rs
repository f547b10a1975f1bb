//! A window as the share coordinator stores it: loading it, and writing its changes.

use super::Window;
use super::runs::{Index, RecordState, Run, Runs, Saving};
use base::Offset;
use link::{DeadLetterCause, ShareState, ShareStateBatch, ShareTask};
use settings::{DeliverySettings, ShareOffsetReset};

/// Kafka's numbers of the delivery states.
const AVAILABLE: i8 = 0;
const ACKNOWLEDGED: i8 = 2;
const ARCHIVING: i8 = 3;
const ARCHIVED: i8 = 4;

impl Window {
    /// `start` is the stored start offset, or the one that `share.auto.offset.reset` has chosen.
    pub(crate) fn load(start: Offset, mut stored: ShareState, settings: &DeliverySettings) -> Window {
        let mut runs = Runs::new(start.0.max(0));
        stored.batches.sort_by_key(|batch| batch.first);
        for batch in stored.batches {
            let offsets = batch.first.0.max(runs.end())..batch.last.0.saturating_add(1);
            if offsets.is_empty() {
                continue;
            }
            if runs.end() < offsets.start {
                runs.put(Run::new(runs.end()..offsets.start, RecordState::Unread));
            }
            let run = Run::new(offsets, state_of(batch, settings));
            runs.put(Run { delivery_count: batch.delivery_count.max(0), ..run });
        }
        let mut window = Window {
            runs,
            state_epoch: stored.state_epoch,
            start_saving: Saving::Stored,
            is_start_tentative: stored.start.is_none() && settings.offset_reset != ShareOffsetReset::Earliest,
        };
        window.advance_start();
        window
    }

    /// Has a tentative start offset written. Returns whether the start offset survives a crash already.
    pub(crate) fn secure_start(&mut self) -> bool {
        if self.is_start_tentative && self.start_saving == Saving::Stored {
            self.start_saving = Saving::Changed;
        }
        !self.is_start_tentative
    }

    pub(crate) fn has_changes(&self) -> bool {
        self.start_saving == Saving::Changed || self.runs.has(Index::Changed)
    }

    pub(super) fn is_saved(&self) -> bool {
        self.start_saving == Saving::Stored && !self.runs.has(Index::Changed) && !self.runs.has(Index::Writing)
    }

    /// Takes all changes. As in Kafka, the write has the start offset from before them.
    pub(crate) fn begin_write(&mut self) -> ShareTask {
        debug_assert!(!self.runs.has(Index::Writing), "one write is under way at most");
        let mut batches: Vec<ShareStateBatch> = Vec::new();
        self.runs.drain(Index::Changed, |run| {
            run.saving = Saving::Writing;
            let batch = batch_of(run);
            match batches.last_mut().filter(|last| continues(last, &batch)) {
                Some(last) => last.last = batch.last,
                None => batches.push(batch),
            }
        });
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
}

/// The cause of a dead letter is not stored, so the delivery count tells it, as in Kafka. An unknown state counts as
/// available, which loses no record.
fn state_of(batch: ShareStateBatch, settings: &DeliverySettings) -> RecordState {
    let is_exhausted = batch.delivery_count >= settings.delivery_limit;
    match batch.delivery_state {
        ACKNOWLEDGED => RecordState::Accepted,
        ARCHIVING if is_exhausted => RecordState::Archiving(DeadLetterCause::DeliveryLimit),
        ARCHIVING => RecordState::Archiving(DeadLetterCause::Rejected),
        ARCHIVED => RecordState::Archived,
        _ => RecordState::Available,
    }
}

fn batch_of(run: &Run) -> ShareStateBatch {
    let delivery_state = match run.state {
        RecordState::Available => AVAILABLE,
        RecordState::Accepted => ACKNOWLEDGED,
        RecordState::Archiving(_) => ARCHIVING,
        RecordState::Archived | RecordState::Skipped => ARCHIVED,
        RecordState::Unread | RecordState::Acquired => unreachable!("these states are never written"),
    };
    ShareStateBatch {
        first: Offset(run.offsets.start),
        last: Offset(run.offsets.end - 1),
        delivery_state,
        delivery_count: run.delivery_count,
    }
}

fn continues(before: &ShareStateBatch, next: &ShareStateBatch) -> bool {
    before.last.0 + 1 == next.first.0
        && before.delivery_state == next.delivery_state
        && before.delivery_count == next.delivery_count
}
