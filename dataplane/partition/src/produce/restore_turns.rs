//! Writes the checked batches of restoring appends to their logs, some in each turn.

use crate::effects::{Context, Timer};
use crate::partition_table::Partition;
use crate::produce::acknowledgements::PendingAck;
use crate::produce::append_queue::{BatchState, QueuedBatch};
use crate::refusals::of_append;
use crate::replica::Replica;
use crate::tokens::PartitionToken;
use base::Monotonic;
use batch::CheckedBatch;
use batch::restore::empty_batch_at;
use handoff::{AppendedBatch, ProduceError, RestoreError};
use nvme_log::{AppendMode, Store};
use std::collections::VecDeque;

/// The work of one turn (dataplane/README.md rule 1). A batch is one unit, and one more for each `BYTES_PER_UNIT`.
const UNITS_PER_TURN: usize = 256;
const BYTES_PER_UNIT: usize = 4096;

/// Shares the time of a core among its restoring appends.
#[derive(Debug, Default)]
pub(crate) struct Restores {
    /// The work since `begin_turn`.
    used_units: usize,
    /// Partitions that go on in a later turn. A timer is set while there are some.
    paused: VecDeque<PartitionToken>,
    has_timer: bool,
}

pub(crate) enum RestoreStep {
    /// The append goes on after its check, or in a later turn.
    Waits,
    /// The store has no room for the next batch.
    NoRoom,
    /// After an error, the batches that are in the log stay there.
    Done(Result<PendingAck, ProduceError>),
}

pub(crate) fn check_partition(replica: &Replica) -> Result<(), ProduceError> {
    replica.check_producer().map_err(ProduceError::Partition)?;
    // An assignment brings the settings with it, so a leader knows those that its topic was created with.
    if !replica.config().is_being_restored() {
        return Err(ProduceError::Restore(RestoreError::NotRunning));
    }
    if replica.has_min_isr() { Ok(()) } else { Err(ProduceError::NotEnoughReplicas) }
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
        if !append.is_checked() {
            return RestoreStep::Waits;
        }
        if let Err(error) = check_partition(replica) {
            return RestoreStep::Done(Err(error));
        }
        let log = replica.log();
        let end = context.store.partition(log).end();
        if end != append.log_end() {
            let error = RestoreError::OtherEnd { expected: append.log_end(), end };
            return RestoreStep::Done(Err(ProduceError::Restore(error)));
        }
        let mode = AppendMode::Restore { epoch: replica.leadership().epoch() };
        while let Some(batch) = append.next_batch() {
            if self.used_units >= UNITS_PER_TURN {
                self.paused.push_back(token);
                self.await_next_turn(context);
                return RestoreStep::Waits;
            }
            let marks_epoch = batch.header().base_offset > append.log_end() && needs_epoch_mark(context.store, replica);
            let mark = marks_epoch.then(|| empty_batch_at(append.log_end()));
            let batch = mark.as_ref().map_or(batch, |mark| CheckedBatch::check(mark).expect("it was just built").0);
            if let Err(error) = context.store.append_batch(context.now, log, &batch, mode) {
                return of_append(error).map_or(RestoreStep::NoRoom, |error| RestoreStep::Done(Err(error)));
            }
            let header = *batch.header();
            let size = batch.bytes().len();
            append.set_log_end(header.next_offset());
            self.used_units += 1 + size / BYTES_PER_UNIT;
            byte_count.append(append.log_end(), size);
            load.add(size as u64);
            produced.add(size as u64, header.records_count as u64);
            context.effects.counts().batches += 1;
            context.effects.counts().bytes += size as u64;
            context.effects.unannounced().note(token, replica.leadership_mut());
            if !marks_epoch {
                append.on_appended(header.base_offset);
            }
        }
        let answer = AppendedBatch {
            base_offset: append.first().expect("the check demands a batch"),
            append_time: None,
            log_start: context.store.partition(log).log_start(),
        };
        RestoreStep::Done(Ok(PendingAck {
            owner: *owner,
            end: append.log_end(),
            answer,
            appended_at: context.now.monotonic,
            late: false,
            durable_at: None,
        }))
    }

    /// Returns the number of paused partitions.
    pub(crate) fn begin_turn(&mut self) -> usize {
        self.used_units = 0;
        self.has_timer = false;
        self.paused.len()
    }

    /// The next paused partition, if the turn has time for it.
    pub(crate) fn resume(&mut self) -> Option<PartitionToken> {
        if self.used_units < UNITS_PER_TURN { self.paused.pop_front() } else { None }
    }

    pub(crate) fn await_next_turn(&mut self, context: &mut Context<'_>) {
        if !self.paused.is_empty() && !std::mem::replace(&mut self.has_timer, true) {
            context.effects.set_timer(Monotonic::ZERO, Timer::ContinueRestores);
        }
    }
}
