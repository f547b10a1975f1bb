//! Restoring appends: batches that keep their offsets (dataplane/PRODUCE.md#restoring-appends). All batches of an entry
//! are checked first. They then take one place in the queue of their partition, and reach the log over several turns.

use crate::effects::{Context, JobOwner, Timer};
use crate::partition_table::{Partition, PartitionTable};
use crate::produce::acknowledgements::PendingAck;
use crate::produce::append::Appender;
use crate::produce::append_queue::{BatchBytes, BatchState, QueuedBatch};
use crate::refusals::{of_append, of_restore};
use crate::replica::Replica;
use crate::tokens::{PartitionToken, QueuedBatchId};
use crate::transactions::parked_batches::ClientBatch;
use base::{Monotonic, Offset, Work};
use batch::CheckedBatch;
use batch::restore::{RestoreCheck, empty_batch_at};
use handoff::{AppendedBatch, ProduceError, RestoreError};
use nvme_log::{AppendMode, Store};
use std::any::Any;
use std::collections::VecDeque;

/// The work of one turn (dataplane/README.md rule 1). A batch is one unit, and one more for each `BYTES_PER_UNIT`.
const UNITS_PER_TURN: usize = 256;
const BYTES_PER_UNIT: usize = 4096;

/// Shares the time of a core among its restoring appends.
#[derive(Debug, Default)]
pub(crate) struct Restores {
    /// The work since `on_next_turn`.
    used_units: usize,
    /// Partitions that go on in a later turn. A timer is set while there are some.
    paused: VecDeque<PartitionToken>,
}

pub(crate) enum RestoreStep {
    /// The append goes on after its check, or in a later turn.
    Waits,
    /// The store has no room for the next batch.
    NoRoom,
    /// After an error, the batches that are in the log stay there.
    Done(Result<PendingAck, ProduceError>),
}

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

fn check_partition(replica: &Replica) -> Result<(), ProduceError> {
    replica.check_producer().map_err(ProduceError::Partition)?;
    // An assignment brings the settings with it, so a leader knows those that its topic was created with.
    if !replica.config().is_being_restored() {
        return Err(ProduceError::Restore(RestoreError::NotRunning));
    }
    if replica.has_min_isr() { Ok(()) } else { Err(ProduceError::NotEnoughReplicas) }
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
    appender.restores.used_units = 0;
    let mut waiting = std::mem::take(&mut appender.restores.paused);
    while appender.restores.used_units < UNITS_PER_TURN
        && let Some(token) = waiting.pop_front()
    {
        if let Some(partition) = table.get_mut(token) {
            appender.run_queue(context, token, partition);
        }
    }
    if appender.restores.paused.is_empty() && !waiting.is_empty() {
        context.effects.set_timer(Monotonic::ZERO, Timer::ContinueRestores);
    }
    waiting.append(&mut appender.restores.paused);
    appender.restores.paused = waiting;
}

/// Whether the log is tiered, and its leader epoch has no batch yet. A follower takes the start of an epoch from its
/// first batch. After a gap it would get another start than the leader, and take remote segments for those of another log.
fn needs_epoch_mark(store: &Store, replica: &Replica) -> bool {
    let log = store.partition(replica.log());
    replica.config().is_tiered() && log.epochs().latest().is_some_and(|start| start.offset == log.end())
}

impl Restores {
    /// Appends batches of the restoring append at the front of the partition's queue, as long as the turn has time.
    #[inline(never)]
    pub(crate) fn append_some(
        &mut self,
        context: &mut Context<'_>,
        token: PartitionToken,
        partition: &mut Partition,
    ) -> RestoreStep {
        let Partition { replica, append_queue, byte_count, load, produced, .. } = partition;
        let Some(QueuedBatch { owner, state: BatchState::Restoring(append), .. }) = append_queue.first_mut() else {
            unreachable!("a restoring append is at the front")
        };
        let Some(batches) = &mut append.batches else { return RestoreStep::Waits };
        if let Err(error) = check_partition(replica) {
            return RestoreStep::Done(Err(error));
        }
        let log = replica.log();
        let end = context.store.partition(log).end();
        if end != append.log_end {
            let error = RestoreError::OtherEnd { expected: append.log_end, end };
            return RestoreStep::Done(Err(ProduceError::Restore(error)));
        }
        let mode = AppendMode::Restore { epoch: replica.leadership().epoch() };
        while let Some(batch) = batches.first() {
            if self.used_units >= UNITS_PER_TURN {
                self.pause(context, token);
                return RestoreStep::Waits;
            }
            let marks_epoch = batch.header().base_offset > append.log_end && needs_epoch_mark(context.store, replica);
            let mark = marks_epoch.then(|| empty_batch_at(append.log_end));
            let batch = mark.as_ref().map_or(batch, |mark| CheckedBatch::check(mark).expect("it was just built").0);
            if let Err(error) = context.store.append_batch(context.now, log, &batch, mode) {
                return of_append(error).map_or(RestoreStep::NoRoom, |error| RestoreStep::Done(Err(error)));
            }
            let header = batch.header();
            let size = batch.bytes().len();
            append.log_end = header.next_offset();
            self.used_units += 1 + size / BYTES_PER_UNIT;
            byte_count.append(append.log_end, size);
            load.add(size as u64);
            produced.add(size as u64, header.records_count as u64);
            context.effects.counts().batches += 1;
            context.effects.counts().bytes += size as u64;
            context.effects.unannounced().note(token, replica.leadership_mut());
            if !marks_epoch {
                append.first.get_or_insert(header.base_offset);
                batches.remove_first();
            }
        }
        let answer = AppendedBatch {
            base_offset: append.first.expect("the check demands a batch"),
            append_time: None,
            log_start: context.store.partition(log).log_start(),
        };
        RestoreStep::Done(Ok(PendingAck {
            owner: *owner,
            end: append.log_end,
            answer,
            appended_at: context.now.monotonic,
            late: false,
            durable_at: None,
        }))
    }

    fn pause(&mut self, context: &mut Context<'_>, token: PartitionToken) {
        if self.paused.is_empty() {
            context.effects.set_timer(Monotonic::ZERO, Timer::ContinueRestores);
        }
        self.paused.push_back(token);
    }
}
