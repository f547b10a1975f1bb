//! Ends a step: one journal record replaces its records by the output.

use super::output::Output;
use super::steps::Step;
use super::worker::Rewritten;
use crate::api::{ChangeError, LogPart, LogSlot};
use crate::cleaning::PassError;
use crate::partition::Partition;
use crate::partition::extent::Extent;
use crate::resources::Resources;
use crate::write::changes::change;
use base::{Monotonic, Offset, Position};
use nvme_format::blob::CleanedLog;
use nvme_format::record::{CleanerStep, JournalChange};

/// Returns the journal record of a step. The pass has read the keys below `keys_read_until`.
pub fn record(step: &Step, keys_read_until: Offset, output: &Output, rewritten: &Rewritten) -> CleanerStep {
    let log = CleanedLog {
        end: step.end,
        end_position: Position(output.positions().end),
        records: rewritten.records,
        segments: rewritten.segments.clone(),
        extents: output.extents().to_vec(),
    };
    let aborted_kept = rewritten.aborted_kept.clone();
    CleanerStep { from: step.from, log, cut: Position(step.cut), keys_read_until, aborted_kept }
}

/// The extents that hold nothing but batches which the step replaces, or which were gone before.
fn replaced_extents<'a>(step: &Step, partition: &'a Partition) -> impl Iterator<Item = (LogPart, &'a Extent)> {
    let parts = partition.parts().iter_from(step.from.unwrap_or(Offset::ZERO)).zip(&step.positions);
    parts.flat_map(|(placed, (_, positions))| {
        placed.part.bytes().extents_before(positions.end).map(move |it| (placed.kind, it))
    })
}

/// Stages the record of a step whose output is flushed. Returns false if that has to wait.
pub fn swap(
    now: Monotonic,
    slot: LogSlot,
    step: &Step,
    record: CleanerStep,
    resources: &mut Resources,
) -> Result<bool, PassError> {
    let partition = resources.partitions.get_mut(slot).expect("the log is unchanged");
    let is_wanted = |(_, extent): &(LogPart, &Extent)| extent.located_until() > now && extent.state().len > 0;
    let wanted: Vec<_> =
        replaced_extents(step, partition).filter(is_wanted).map(|(part, it)| (part, it.clone())).collect();
    if wanted.iter().any(|(_, extent)| !extent.is_complete()) {
        // The swap drops the bytes in memory, so readers under way have to find them on the device.
        resources.copy_outs.push(slot);
        return Ok(false);
    }
    let (segments, transactions) = (record.log.segments.len(), record.aborted_kept.len());
    let record = JournalChange::CleanerStep(record);
    if !resources.journal.can_hold(record.encoded_len()) {
        return Err(PassError::StepTooLong { segments, transactions });
    }
    // A reader that knows only a position has no lease. The hold keeps its extent in quarantine.
    for (_, copy) in &wanted {
        let extent = partition.parts_mut().extent_mut(copy.state().tenancy).expect("the extent is from this log");
        extent.leases_mut().hold(copy.located_until());
    }
    match change(resources, slot, record) {
        Ok(()) => wanted.into_iter().for_each(|(part, extent)| resources.replaced.add(slot, part, extent)),
        Err(ChangeError::Pressure) => return Ok(false),
        Err(_) => return Err(PassError::Interrupted),
    }
    Ok(true)
}
