//! Transaction markers that a transaction coordinator asks for. The markers of a command are appended in one turn, so
//! they share a commit. A marker queues behind the batches that its partition has accepted before.

use crate::effects::Context;
use crate::partition_table::{Partition, PartitionTable};
use crate::produce::append::Appender;
use crate::produce::append_queue::{AppendOwner, BatchBytes};
use crate::producers::producer_checks::KnownProducer;
use crate::refusals::of_validation;
use crate::replica::Replica;
use crate::tokens::{PartitionToken, RequestToken};
use base::ProducerId;
use batch::check::check_batch;
use batch::{AppendOrigin, AppendRules, EndTransaction};
use handoff::{PartitionError, ProduceError, WriteMarkers};

pub(crate) fn on_write_markers(
    context: &mut Context<'_>,
    table: &mut PartitionTable,
    appender: &mut Appender,
    command: WriteMarkers,
) {
    let WriteMarkers { id, producer_id, producer_epoch, commits, coordinator_epoch, raises_epoch, .. } = command;
    let marker = EndTransaction { committed: commits, coordinator_epoch };
    let batch = marker.build(producer_id, producer_epoch, context.now.wall).build();
    let request = appender.markers.begin(id, &command.partitions);
    for partition in command.partitions {
        let place = table.find_mut(partition).ok_or(ProduceError::Partition(PartitionError::Unknown));
        if place.as_ref().is_ok_and(|(_, place)| needs_no_marker(context, &place.replica, producer_id)) {
            appender.markers.answer(context.effects, request, partition, Ok(()));
            continue;
        }
        let owner = AppendOwner::Marker { request, raises_epoch };
        if let Err(error) = place.and_then(|place| append_marker(context, appender, place, owner, &batch)) {
            appender.markers.answer(context.effects, request, partition, Err(error));
        }
    }
    appender.markers.await_markers(context.effects, request, command.deadline);
}

/// A producer can add a partition to its transaction while a restore refuses its batches. The marker would end nothing
/// there, and would take the offset of a restored record.
fn needs_no_marker(context: &Context<'_>, replica: &Replica, producer: ProducerId) -> bool {
    replica.config().is_being_restored()
        && replica.check_leader(None).is_ok()
        && KnownProducer::find(replica.id(), context.store.partition(replica.log()).producers(), producer).is_unknown()
}

fn append_marker(
    context: &mut Context<'_>,
    appender: &mut Appender,
    (token, partition): (PartitionToken, &mut Partition),
    owner: AppendOwner,
    batch: &[u8],
) -> Result<(), ProduceError> {
    partition.replica.check_leader(None).map_err(ProduceError::Partition)?;
    if !partition.replica.has_min_isr() {
        return Err(ProduceError::NotEnoughReplicas);
    }
    // No limit of the topic may keep a transaction from ending.
    let (origin, batch_bytes_max, segment_bytes) = (AppendOrigin::Coordinator, u32::MAX, u32::MAX);
    let rules = AppendRules { origin, batch_bytes_max, segment_bytes, ..*partition.replica.rules() };
    let checked = check_batch(batch, &rules, context.now.wall).map_err(of_validation)?;
    let bytes = BatchBytes::Rebuilt(batch.to_vec());
    appender.append_or_queue(context, (token, partition), owner, bytes, &rules, Some(&checked));
    Ok(())
}

/// The coordinator asks again for the markers that are not below the high watermark. Those that are still queued are
/// dropped when it is their turn.
pub(crate) fn on_markers_deadline(
    context: &mut Context<'_>,
    table: &mut PartitionTable,
    appender: &mut Appender,
    request: RequestToken,
) {
    for id in appender.markers.unanswered(request).unwrap_or_default().to_vec() {
        if let Some((_, partition)) = table.find_mut(id) {
            partition.acknowledgements.forget_marker(request);
        }
        appender.markers.answer(context.effects, request, id, Err(ProduceError::TimedOut));
    }
}
