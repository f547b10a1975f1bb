//! Restoring appends: batches that keep their offsets (dataplane/PRODUCE.md#restoring-appends). All batches of an entry
//! are checked first. They then take one place in the queue of their partition, and reach the log over several turns.

use crate::effects::{Context, JobOwner};
use crate::partition_table::{Partition, PartitionTable};
use crate::produce::append::Appender;
use crate::produce::append_queue::BatchBytes;
use crate::produce::restore_turns::check_partition;
use crate::refusals::of_restore;
use crate::tokens::{PartitionToken, QueuedBatchId};
use crate::transactions::parked_batches::ClientBatch;
use base::{Offset, Work};
use batch::restore::RestoreCheck;
use std::any::Any;

/// Begins the restoring append of a client that expects the log to end at `log_end`.
#[inline(never)]
pub(crate) fn begin(
    context: &mut Context<'_>,
    appender: &mut Appender,
    (token, partition): (PartitionToken, &mut Partition),
    ClientBatch { owner, bytes, .. }: ClientBatch,
    log_end: Offset,
) {
    let replica = &partition.replica;
    if let Err(error) = check_partition(replica) {
        return appender.finish(context, replica, owner, Err(error));
    }
    let bytes = bytes.map(BatchBytes::into_shared).unwrap_or_default();
    let check = RestoreCheck::new(bytes, log_end, replica.rules().inflate.batch_bytes_max);
    let id = QueuedBatchId { partition: token, number: partition.append_queue.push_restoring(owner, log_end) };
    if check.suits_loop() {
        finish_check(context, appender, partition, id, check);
    } else {
        context.effects.send_job(JobOwner::CheckRestore(id), Box::new(check));
    }
}

/// A helper thread has checked the batches.
pub(crate) fn on_checked(
    context: &mut Context<'_>,
    table: &mut PartitionTable,
    appender: &mut Appender,
    id: QueuedBatchId,
    work: Box<dyn Work>,
) {
    let check: Box<RestoreCheck> = (work as Box<dyn Any>).downcast().expect("the job is a check");
    if let Some(partition) = table.get_mut(id.partition) {
        finish_check(context, appender, partition, id, *check);
    }
}

fn finish_check(
    context: &mut Context<'_>,
    appender: &mut Appender,
    partition: &mut Partition,
    id: QueuedBatchId,
    check: RestoreCheck,
) {
    if let Some((owner, refusal)) = partition.append_queue.finish_restore_check(id.number, check.finish()) {
        appender.finish(context, &partition.replica, owner, Err(of_restore(refusal)));
    }
    appender.run_queue(context, id.partition, partition);
}

/// Goes on with the paused appends, the one that has waited longest first.
pub(crate) fn on_next_turn(context: &mut Context<'_>, table: &mut PartitionTable, appender: &mut Appender) {
    for _ in 0..appender.restores.begin_turn() {
        let Some(token) = appender.restores.resume() else { break };
        if let Some(partition) = table.get_mut(token) {
            appender.run_queue(context, token, partition);
        }
    }
    appender.restores.await_next_turn(context);
}
