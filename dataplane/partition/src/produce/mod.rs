//! Produce: what happens before a batch may queue for its log. The first batch of a transaction waits for the
//! transaction coordinator (dataplane/PRODUCE.md#transactions). Then every batch is checked. `append.rs` has the steps
//! that follow.

pub(crate) mod acknowledgements;
pub(crate) mod append;
pub(crate) mod append_queue;
pub(crate) mod append_requests;
pub(crate) mod check_queue;
pub(crate) mod coordinator_append;
pub(crate) mod restore;
pub(crate) mod restore_turns;

use crate::effects::Context;
use crate::partition_table::{Partition, PartitionTable};
use crate::produce::append::Appender;
use crate::produce::append_queue::{AppendOwner, BatchBytes, ProduceId};
use crate::producers::producer_checks::KnownProducer;
use crate::refusals::{of_ended_transaction, of_validation};
use crate::tokens::PartitionToken;
use crate::transactions::parked_batches::{ClientBatch, ParkedBatch};
use base::{Offset, PartitionId};
use batch::check::check_inline;
use batch::{AppendRules, BatchView};
use handoff::{
    Acks, BatchTimes, DirectAnswer, DirectAppend, EntryIndex, MalformedRecords, NoteRefusals, Outcome, PartitionError,
    Produce, ProduceError, Produced, RestoreError, VerificationError,
};
use std::ops::Range;

/// The first version of Produce that may carry zstd (KIP-110).
const ZSTD_SINCE: i16 = 7;

pub(crate) fn on_produce(
    context: &mut Context<'_>,
    table: &mut PartitionTable,
    appender: &mut Appender,
    command: Produce,
) {
    let Produce { request_id, acks, is_sampled, version, deadline, transactional_id, mut entries, answers } = command;
    if entries.is_empty() {
        let outcome = Outcome::Produced { request_id, last: true, entries: answers, spent: entries };
        return context.effects.answer(request_id.core, outcome);
    }
    let request = appender.requests.begin_produce(request_id, entries.len(), answers);
    let mut queued_in = appender.requests.take_partition_list();
    for entry in entries.drain(..) {
        let owner =
            AppendOwner::Producer { request: ProduceId::Command(request), index: entry.index, acks, is_sampled };
        let batch = ClientBatch { owner, version, bytes: entry.records.map(BatchBytes::Received) };
        let Some((token, partition)) = table.find_mut(entry.partition) else {
            note_unready(context, appender, entry.partition, &batch);
            appender.requests.answer_entry(context.effects, request, unknown_partition(entry.index));
            continue;
        };
        if let Some(log_end) = entry.restore_at {
            restore::begin(context, appender, (token, partition), batch, log_end);
        } else if transactional_id.is_none() && appender.parked.is_empty() {
            append_batch(context, appender, (token, partition), batch);
        } else {
            park_or_append(context, appender, (token, partition), batch, transactional_id.as_deref());
        }
        queued_in.push(token);
        // As on the direct path, a short check ends before the next batch begins.
        appender.run_checks(context, table);
    }
    appender.requests.await_produce(context.effects, request, deadline, queued_in, entries);
}

/// Appends a batch that a session of this core has received.
pub(crate) fn on_direct_append(
    context: &mut Context<'_>,
    table: &mut PartitionTable,
    appender: &mut Appender,
    append: DirectAppend,
) {
    let DirectAppend { request_id, index, partition, acks, is_sampled, version, frame, records, transactional_id } =
        append;
    let owner = AppendOwner::Producer { request: ProduceId::Direct(request_id), index, acks, is_sampled };
    let batch = |frame| ClientBatch { owner, version, bytes: Some(BatchBytes::InFrame(frame, records)) };
    let Some(place) = table.find_mut(partition) else {
        note_unready(context, appender, partition, &batch(frame));
        return context.effects.answer_directly(DirectAnswer { request_id, produced: unknown_partition(index) });
    };
    if transactional_id.is_none() && appender.parked.is_empty() {
        return append_batch(context, appender, place, batch(frame));
    }
    // The id is copied, because the log writes a large batch in place only if nothing else refers to the frame.
    let text = |at: Range<u32>| String::from_utf8_lossy(&frame[at.start as usize..at.end as usize]);
    let transactional_id = transactional_id.map(|at| text(at).into_owned());
    park_or_append(context, appender, place, batch(frame), transactional_id.as_deref());
}

/// Remembers a batch that is refused because its partition is not ready on this core.
#[cold]
fn note_unready(context: &mut Context<'_>, appender: &mut Appender, partition: PartitionId, batch: &ClientBatch) {
    if let Some(producer) = batch.producer() {
        appender.refused.refuse(context.now.monotonic, context.effects, partition, &producer);
    }
}

/// A session has refused batches. The outcome lets it send its response.
pub(crate) fn on_note_refusals(context: &mut Context<'_>, appender: &mut Appender, command: NoteRefusals) {
    let NoteRefusals { request_id, batches } = command;
    batches.iter().for_each(|batch| appender.refused.note(context.now.monotonic, batch.clone()));
    let outcome = Outcome::Produced { request_id, last: true, entries: Vec::new(), spent: Vec::new() };
    context.effects.answer(request_id.core, outcome);
}

fn unknown_partition(index: EntryIndex) -> Produced {
    let result = Err(ProduceError::Partition(PartitionError::Unknown));
    Produced { index, result, log_start: Offset::ZERO, times: BatchTimes::default() }
}

/// Parks a batch that would begin a transaction, and every batch whose producer has parked ones. As in Kafka, that
/// comes before the checks of the batch.
#[inline(never)]
fn park_or_append(
    context: &mut Context<'_>,
    appender: &mut Appender,
    (token, partition): (PartitionToken, &mut Partition),
    batch: ClientBatch,
    transactional_id: Option<&str>,
) {
    let replica = &partition.replica;
    let view = batch.bytes.as_ref().and_then(|bytes| BatchView::parse(bytes.as_slice()).ok());
    // A leader that is cut off reaches no coordinator. Only its own refusal makes the client look for the new leader.
    let takes_batches = replica.check_producer().is_ok() && !replica.config().is_being_restored();
    let header = view.map(|(view, _)| view.header()).filter(|_| takes_batches);
    let Some((header, producer)) = header.and_then(|header| Some((header, header.producer()?))) else {
        return append_batch(context, appender, (token, partition), batch);
    };
    let (id, owner) = (replica.id(), batch.owner);
    let mut waits = appender.parked.has_producer(id, producer.id);
    let may_ask = transactional_id.is_some() && (appender.verifies() || batch.adds_partition());
    if !waits && may_ask && header.attributes.is_transactional() {
        let known = KnownProducer::find(id, context.store.partition(replica.log()).producers(), producer.id);
        if known.check_epoch(&producer).is_err() {
            let error = ProduceError::Unverified(VerificationError::StaleEpoch);
            return appender.finish(context, replica, owner, Err(error));
        }
        let is_verified = appender.guards.get(id, producer.id).is_some_and(|guard| guard.is_verified(producer.epoch));
        waits = !known.has_open_transaction(producer.epoch) && !is_verified;
        if waits {
            appender.guards.note(context.now.monotonic, id, &producer, batch.adds_partition());
        }
    }
    // A batch that is too large is refused whatever the coordinator says, so it takes no memory.
    if !waits || header.size > replica.rules().batch_bytes_max {
        append_batch(context, appender, (token, partition), batch);
    } else if !appender.parked.park((context.now.monotonic, context.effects), (id, &producer), batch, transactional_id)
    {
        context.effects.transaction_counts().verification_failures += 1;
        appender.finish(context, replica, owner, Err(ProduceError::Unverified(VerificationError::NoAnswer)));
    }
}

/// The coordinator has answered a question with these error codes, in the order of its partitions. Without a code, a
/// partition gets no answer any more.
pub(crate) fn on_verified(
    context: &mut Context<'_>,
    table: &mut PartitionTable,
    appender: &mut Appender,
    question: u64,
    error_codes: &[i16],
) {
    let Some(released) = appender.parked.release(context.effects, question) else { return };
    for (number, (id, batches)) in released.batches.into_iter().enumerate() {
        let Some((token, partition)) = table.find_mut(id).filter(|_| !batches.is_empty()) else { continue };
        let error = match error_codes.get(number) {
            // A queued batch is from before the last marker. The confirmation would let it into this transaction.
            Some(0) if partition.append_queue.has_client_batch(released.producer, released.epoch) => {
                Some(VerificationError::NoAnswer)
            }
            Some(0) => None,
            Some(code) => Some(VerificationError::Refused(*code)),
            None => Some(VerificationError::NoAnswer),
        };
        match error {
            None => appender.guards.on_verified(id, released.producer, released.epoch),
            Some(_) => context.effects.transaction_counts().verification_failures += 1,
        }
        for (place, parked) in batches.into_iter().enumerate() {
            let ParkedBatch { batch, transactional_id, is_overdue, has_outlived_transaction } = parked;
            let owner = batch.owner;
            // The answer is about the first batch. The others begin again, unless their transaction has ended.
            match error.filter(|error| place == 0 || *error == VerificationError::NoAnswer) {
                Some(error) => {
                    appender.finish(context, &partition.replica, owner, Err(ProduceError::Unverified(error)))
                }
                None if place == 0 => append_batch(context, appender, (token, partition), batch),
                None if has_outlived_transaction => appender.finish(
                    context,
                    &partition.replica,
                    owner,
                    Err(of_ended_transaction(released.producer, id)),
                ),
                None => park_or_append(context, appender, (token, partition), batch, transactional_id.as_deref()),
            }
            if let Some(request) = owner.produce_id().filter(|_| is_overdue) {
                appender.expire(context, partition, request);
            }
        }
    }
}

/// Checks a batch of a client, and appends it.
#[inline]
fn append_batch(
    context: &mut Context<'_>,
    appender: &mut Appender,
    (token, partition): (PartitionToken, &mut Partition),
    batch: ClientBatch,
) {
    if let Err(error) = partition.replica.check_producer() {
        note_unready(context, appender, partition.replica.id(), &batch);
        return appender.finish(context, &partition.replica, batch.owner, Err(ProduceError::Partition(error)));
    }
    if partition.replica.config().is_being_restored() {
        note_unready(context, appender, partition.replica.id(), &batch);
        let error = ProduceError::Restore(RestoreError::Running);
        return appender.finish(context, &partition.replica, batch.owner, Err(error));
    }
    let ClientBatch { owner, version, bytes } = batch;
    let rules = AppendRules { zstd_allowed: version >= ZSTD_SINCE, ..*partition.replica.rules() };
    // The size of the ISR is checked before the batch (dataplane/README.md rule 10).
    let needs_min_isr = matches!(owner, AppendOwner::Producer { acks: Acks::All, .. });
    let error = match bytes {
        _ if needs_min_isr && !partition.replica.has_min_isr() => ProduceError::NotEnoughReplicas,
        None => {
            let message = "the request carries no records for the partition".to_owned();
            ProduceError::Malformed(MalformedRecords::NotOneBatch(message))
        }
        Some(bytes) => match check_inline(bytes.as_slice(), &rules, context.now.wall) {
            Some(Err(refusal)) => of_validation(refusal),
            ref passed => {
                let checked = passed.as_ref().and_then(|checked| checked.as_ref().ok());
                return appender.append_or_queue(context, (token, partition), owner, bytes, &rules, checked);
            }
        },
    };
    appender.finish(context, &partition.replica, owner, Err(error));
}
