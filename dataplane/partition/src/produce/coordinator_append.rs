//! Appends by this node's control plane: the coordinators' records, and the dead letters of share groups.
//!
//! Dead letters go to a user's topic. They get the checks of a client's batch, and cannot use the space that is
//! reserved for internal topics.

use crate::effects::Context;
use crate::partition_table::PartitionTable;
use crate::produce::append::Appender;
use crate::produce::append_queue::{AppendOwner, BatchBytes, SharedParcel};
use crate::refusals::of_validation;
use crate::tokens::{PartitionToken, QueuedBatchId};
use base::{LeaderEpoch, PartitionId, WallMillis, is_internal_topic};
use batch::check::check_inline;
use batch::{AppendOrigin, AppendRules, Batches, ValidationResult};
use bytes::Bytes;
use handoff::{InternalAppend, InternalAppendError, Outcome, PartitionError, ProduceError, RestoreError};
use std::ops::Range;

pub(crate) fn on_coordinator_append(
    context: &mut Context<'_>,
    table: &mut PartitionTable,
    appender: &mut Appender,
    command: InternalAppend,
) {
    let InternalAppend { id, partition, expected_epoch, batches, deadline } = command;
    let now = context.now.wall;
    let checked = check_partition(table, partition, expected_epoch).and_then(|(token, rules)| {
        let checked = check_batches(&batches, &rules, now).map_err(InternalAppendError::Refused)?;
        Ok((token, rules, checked))
    });
    let (token, rules, checked) = match checked {
        Ok(checked) => checked,
        Err(error) => return context.effects.answer_coordinator(Outcome::InternalAppended { id, result: Err(error) }),
    };
    let partition = table.get_mut(token).expect("it was just checked");
    partition.replica.allow_reserve(context.store);
    let request = appender.requests.begin_coordinator(id, token, checked.len());
    let batches = Bytes::from_owner(SharedParcel(batches));
    for (range, checked) in checked {
        let (owner, bytes) = (AppendOwner::Coordinator { request }, BatchBytes::Shared(batches.slice(range)));
        if let Some((number, check)) = partition.append_queue.push(now, owner, bytes, &rules, checked) {
            appender.checks_mut().push(context.effects, QueuedBatchId { partition: token, number }, check);
        }
    }
    appender.run_queue(context, token, partition);
    appender.requests.await_coordinator(context.effects, request, deadline);
}

/// Checks that this node leads the partition, under the epoch that the control plane expects.
fn check_partition(
    table: &PartitionTable,
    partition: PartitionId,
    expected_epoch: LeaderEpoch,
) -> Result<(PartitionToken, AppendRules), InternalAppendError> {
    match table.leader(partition, None) {
        Ok((_, replica)) if !replica.has_min_isr() => {
            Err(InternalAppendError::Refused(ProduceError::NotEnoughReplicas))
        }
        Ok((token, replica)) if replica.leadership().epoch() == expected_epoch => {
            if is_internal_topic(replica.topic_name()) {
                return Ok((token, AppendRules { origin: AppendOrigin::Coordinator, ..*replica.rules() }));
            }
            replica.check_producer().map_err(|error| InternalAppendError::Refused(ProduceError::Partition(error)))?;
            if replica.config().is_being_restored() {
                return Err(InternalAppendError::Refused(ProduceError::Restore(RestoreError::Running)));
            }
            Ok((token, *replica.rules()))
        }
        Ok((_, replica)) => Err(InternalAppendError::OtherEpoch { current: Some(replica.leadership().epoch()) }),
        Err(PartitionError::NotLeader) => Err(InternalAppendError::OtherEpoch { current: None }),
        Err(error) => Err(InternalAppendError::Refused(ProduceError::Partition(error))),
    }
}

/// Splits an append into its batches, each with the result of `check_inline`.
#[allow(clippy::type_complexity, reason = "the pairs are used once")]
fn check_batches(
    bytes: &[u8],
    rules: &AppendRules,
    now: WallMillis,
) -> Result<Vec<(Range<usize>, Option<ValidationResult>)>, ProduceError> {
    let (mut checked, mut at) = (Vec::new(), 0);
    for view in &mut Batches::new(bytes) {
        let corrupt = |error: batch::BatchError| ProduceError::Corrupt(error.to_string());
        let view = view.map_err(corrupt)?;
        // Nothing on this path checks a producer's sequences or verifies its transaction.
        if rules.origin == AppendOrigin::Client && view.producer().is_some() {
            let message = "the control plane must not append a producer's batch to a user's topic".to_owned();
            return Err(ProduceError::InvalidRecord { message, records: Vec::new() });
        }
        let range = at..at + view.size();
        at = range.end;
        let result = check_inline(&bytes[range.clone()], rules, now).transpose().map_err(of_validation)?;
        checked.push((range, result));
    }
    if checked.is_empty() || at != bytes.len() {
        let message = "an append is one or more whole batches".to_owned();
        return Err(ProduceError::InvalidRecord { message, records: Vec::new() });
    }
    Ok(checked)
}
