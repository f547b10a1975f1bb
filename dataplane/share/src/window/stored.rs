//! Turns runs into the state batches of the share coordinator, and back.

use super::runs::{Index, RecordState, Run, Runs, Saving};
use base::{ColdSort, Offset};
use link::{DeadLetterCause, ShareStateBatch};
use settings::DeliverySettings;

/// Kafka's numbers of the delivery states.
const AVAILABLE: i8 = 0;
const ACKNOWLEDGED: i8 = 2;
const ARCHIVING: i8 = 3;
const ARCHIVED: i8 = 4;

/// Offsets between the batches have never been written.
pub(super) fn runs_of(start: Offset, mut batches: Vec<ShareStateBatch>, settings: &DeliverySettings) -> Runs {
    let mut runs = Runs::new(start.0.max(0));
    batches.cold_sort_by_key(|batch| batch.first);
    for batch in batches {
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
    runs
}

/// Marks the changed runs as being written, and returns their batches.
pub(super) fn take_changes(runs: &mut Runs) -> Vec<ShareStateBatch> {
    let mut batches: Vec<ShareStateBatch> = Vec::new();
    runs.drain(Index::Changed, |run| {
        run.saving = Saving::Writing;
        let batch = batch_of(run);
        match batches.last_mut().filter(|last| continues(last, &batch)) {
            Some(last) => last.last = batch.last,
            None => batches.push(batch),
        }
    });
    batches
}

/// The cause of a dead letter is not stored, so the delivery count tells it, as in Kafka. An unknown state counts as
/// available, which loses no record.
fn state_of(batch: ShareStateBatch, settings: &DeliverySettings) -> RecordState {
    let is_exhausted = batch.delivery_count >= settings.delivery_limit;
    match batch.delivery_state {
        ACKNOWLEDGED => RecordState::Accepted,
        ARCHIVING if is_exhausted => RecordState::Archiving(DeadLetterCause::DeliveryLimit),
        ARCHIVING => RecordState::Archiving(DeadLetterCause::Rejected),
        ARCHIVED if batch.delivery_count == 0 => RecordState::Skipped,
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
