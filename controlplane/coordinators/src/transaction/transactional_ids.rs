//! The transactional ids of one partition of `__transaction_state`, as a state machine of the runtime.
//!
//! An event is decided on the newest metadata, whose record may not be stored yet. That is safe, because the records of
//! a shard reach the log in their order, and each answer but CONCURRENT_TRANSACTIONS waits for those before it. Markers
//! wait for the record with their result.

use super::call::TransactionCall;
use super::endings::{Endings, RETRY_PAUSE_MAX};
use super::metadata::{NoProducerId, TransactionMetadata};
use super::operation::{
    IdEntry, TransactionContext, TransactionEffect, TransactionOutcome, TransactionRecord, TransactionTimer,
};
use super::records;
use super::settings::TransactionSettings;
use super::table::{TransactionEvent, TransactionState, Transition, transition};
use crate::response::Reply;
use crate::runtime::{EncodedRecord, RecordPosition, StateMachine, millis};
use crate::transaction_terms::{CallAnswer, CallId, MarkerResults, MarkersId, PartitionNames};
use base::{Monotonic, Now, Offset, ProducerId, RepeatedEvents, SortedMap, WallMillis};
use mistakes::Mistake;
use std::ops::Bound;
use std::time::Duration;
use wire::{DecodeError, EncodeError, ErrorCode, KafkaString};

/// For how long after the last record a commit counts as `TransactionEvent::HastyCommit`.
const HASTY_WITHIN: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct TransactionalIds {
    entries: SortedMap<KafkaString, IdEntry>,
    endings: Endings,
    /// Results of transactions that were too large to be stored.
    oversized: RepeatedEvents,
}

/// What follows from a call.
enum Decision {
    /// The metadata is written. Then the call is answered with the error.
    Write(TransactionMetadata, ErrorCode),
    Answer(CallAnswer),
}

impl TransactionalIds {
    pub fn count(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn get(&self, id: &str) -> Option<&TransactionMetadata> {
        self.entries.get(id).map(|entry| &entry.metadata)
    }

    /// The ids that follow `last` in their order, or all ids.
    pub(super) fn after(
        &self,
        last: Option<KafkaString>,
    ) -> impl Iterator<Item = (&KafkaString, &TransactionMetadata)> {
        let start = last.map_or(Bound::Unbounded, Bound::Excluded);
        self.entries.range((start, Bound::Unbounded)).map(|(id, entry)| (id, &entry.metadata))
    }

    /// Handles a call about `id`. Exactly one `Reply::Call` follows, at once or later.
    pub fn call(
        &mut self,
        context: &mut TransactionContext<'_>,
        id: &KafkaString,
        (call_id, call): (CallId, &TransactionCall),
    ) -> TransactionOutcome {
        let reply = |answer| Reply::Call(call_id, answer);
        let (after, error) = match self.decide(context, id, call) {
            Decision::Write(after, error) => (after, error),
            Decision::Answer(answer) if answer.error() == ErrorCode::ConcurrentTransactions => {
                // This answer promises nothing, so it need not wait for earlier records.
                context.replies.push(reply(answer));
                return TransactionOutcome::nothing();
            }
            Decision::Answer(answer) => {
                let needs_proof = call.needs_proof_of_leadership(self.get(id).map(|known| known.producer), &answer);
                let proof =
                    if needs_proof { self.prove_leadership(context, id) } else { TransactionOutcome::nothing() };
                return proof.with_reply(reply(answer));
            }
        };
        if Mistake::MarkerBeforePrepare.is_made() && after.state.is_prepared() {
            self.endings.begin(context, id, &after);
        }
        let next_producer = after.next_producer();
        let outcome = self.write(context, id, after);
        match (call, error) {
            (TransactionCall::End { .. }, _) => {
                self.endings.hold_answer(context, id, call_id, next_producer);
                outcome
            }
            (_, ErrorCode::None) => outcome.with_reply(reply(CallAnswer::Done(next_producer))),
            (_, error) => outcome.with_reply(reply(CallAnswer::Refused(error))),
        }
    }

    fn decide(&mut self, context: &mut TransactionContext<'_>, id: &str, call: &TransactionCall) -> Decision {
        let now = context.now.wall;
        let ids = &mut context.shared.producer_ids;
        let event = self.entries.get_mut(id).map(|entry| event_of(entry, call, context.now.monotonic));
        let (after, error) = match (self.get(id).zip(event), call) {
            (None, TransactionCall::Init { timeout_ms, .. }) => {
                (TransactionMetadata::first(*timeout_ms, now, ids), ErrorCode::None)
            }
            (None, _) => return Decision::Answer(CallAnswer::Refused(ErrorCode::InvalidProducerIdMapping)),
            (Some((known, event)), _) => match (transition(known.state, event), call) {
                (Transition::Stay(ErrorCode::None), TransactionCall::Verify { partitions, .. }) => {
                    return Decision::Answer(CallAnswer::Outside(
                        partitions.difference(&known.partitions).cloned().collect(),
                    ));
                }
                (Transition::Stay(ErrorCode::None), _) => return Decision::Answer(CallAnswer::Done(known.producer)),
                (Transition::Stay(error), _) => return Decision::Answer(CallAnswer::Refused(error)),
                (Transition::Write(next, error), _) => {
                    (known.after_call(call, next, (now, ids), context.settings.aborts_as_version_2()), error)
                }
                (Transition::Delete, _) => unreachable!("the table deletes an id only when it expires"),
            },
        };
        let Ok(after) = after else {
            return Decision::Answer(CallAnswer::Refused(ErrorCode::CoordinatorLoadInProgress));
        };
        if !after.state.is_prepared() && !records::fits(id, &after.partitions, context.batch_bytes_max) {
            return Decision::Answer(CallAnswer::Refused(ErrorCode::InvalidRequest));
        }
        Decision::Write(after, error)
    }

    /// The outcome that writes the last record of `id` again, or a tombstone if the id is unknown. Another broker may have
    /// taken over the partition without this node's knowledge (KAFKA-21181). Then the append fails, and the client looks
    /// for its coordinator again.
    fn prove_leadership(&self, context: &TransactionContext<'_>, id: &KafkaString) -> TransactionOutcome {
        let entry = self.entries.get(id);
        let none = PartitionNames::new();
        let partitions = entry.map_or(&none, |entry| &entry.metadata.partitions);
        // A record that is too large needs no proof, because no other coordinator could store it either.
        if !records::fits(id, partitions, context.batch_bytes_max) || Mistake::DeposedCoordinatorAnswers.is_made() {
            return TransactionOutcome::nothing();
        }
        let record = TransactionRecord { id: id.clone(), entry: entry.cloned(), level: context.settings.level };
        TransactionOutcome::records(vec![record])
    }

    /// The outcome that writes new metadata. A transaction that begins with it gets its timer.
    fn write(
        &self,
        context: &mut TransactionContext<'_>,
        id: &KafkaString,
        metadata: TransactionMetadata,
    ) -> TransactionOutcome {
        let (now, state) = (context.now.monotonic, metadata.state);
        let open = self.entries.get(id).filter(|entry| entry.metadata.state == TransactionState::Ongoing);
        let timeout_at = open.map_or(now + millis(metadata.timeout_ms.into()), |entry| entry.timeout_at);
        if open.is_none() && state == TransactionState::Ongoing {
            context.timers.set(TransactionTimer::Timeout(id.clone()), context.settings.timeout_check_at(timeout_at));
        }
        let entry = Some(IdEntry {
            metadata,
            timeout_at,
            idle_since: now,
            idle_before: Duration::ZERO,
            had_hasty_commit: false,
        });
        let record = TransactionRecord { id: id.clone(), entry, level: context.settings.level };
        let outcome = TransactionOutcome::records(vec![record]);
        if state.is_prepared() { outcome.with_effect(TransactionEffect::Prepared(id.clone())) } else { outcome }
    }

    /// Takes the results of an attempt to write the markers of `id`, and completes the transaction if none is missing.
    pub fn on_markers(
        &mut self,
        context: &mut TransactionContext<'_>,
        id: &KafkaString,
        results: (MarkersId, MarkerResults),
    ) -> TransactionOutcome {
        let is_complete = self.endings.on_results(context, id, results);
        let Some((known, next)) = self.next_state(id, TransactionEvent::MarkersWritten).filter(|_| is_complete) else {
            return TransactionOutcome::nothing();
        };
        let outcome = self.write(context, id, known.completed(next, context.now.wall));
        // Nobody waits for this record. It usually shares its append with the beginning of the next transaction.
        TransactionOutcome { may_linger: true, ..outcome }.with_effect(TransactionEffect::Completed(id.clone()))
    }

    /// The metadata of `id`, if the table names a next state for this event.
    fn next_state(&self, id: &str, event: TransactionEvent) -> Option<(&TransactionMetadata, TransactionState)> {
        let known = self.get(id)?;
        match transition(known.state, event) {
            Transition::Write(next, _) => Some((known, next)),
            Transition::Stay(_) | Transition::Delete => None,
        }
    }

    fn on_timeout(&self, context: &mut TransactionContext<'_>, id: &KafkaString) -> TransactionOutcome {
        let Some((known, next)) = self.next_state(id, TransactionEvent::Timeout) else {
            return TransactionOutcome::nothing();
        };
        let is_version_2 = context.settings.aborts_as_version_2();
        match known.fenced(next, (context.now.wall, &mut context.shared.producer_ids), is_version_2) {
            Ok(fenced) => self.write(context, id, fenced),
            Err(NoProducerId) => {
                self.watch_timeout(context, id);
                TransactionOutcome::nothing()
            }
        }
    }

    /// Sets the timer of a transaction that stays open, because its end could not be written.
    fn watch_timeout(&self, context: &mut TransactionContext<'_>, id: &KafkaString) {
        if let Some(entry) = self.entries.get(id) {
            let at = context.settings.timeout_check_at(entry.timeout_at).max(context.now.monotonic + RETRY_PAUSE_MAX);
            context.timers.set(TransactionTimer::Timeout(id.clone()), at);
        }
    }

    fn expire_ids(&self, context: &mut TransactionContext<'_>) -> TransactionOutcome {
        let TransactionSettings { level, id_expiration, id_expiration_check_interval, .. } = *context.settings;
        context.timers.set(TransactionTimer::Expiry, context.now.monotonic + id_expiration_check_interval);
        let expires = |entry: &IdEntry| {
            transition(entry.metadata.state, TransactionEvent::Expiry) == Transition::Delete
                && idle_time(entry, context.now) >= id_expiration
        };
        let expired = self.entries.iter().filter(|(_, entry)| expires(entry));
        let tombstones = expired.map(|(id, _)| TransactionRecord { id: id.clone(), entry: None, level });
        TransactionOutcome { divisible: true, ..TransactionOutcome::records(tombstones.collect()) }
    }

    fn replace(&mut self, id: KafkaString, entry: Option<IdEntry>) -> Option<IdEntry> {
        match entry {
            Some(entry) => self.entries.insert(id, entry),
            None => self.entries.remove(&id),
        }
    }
}

/// The row of the table for a call.
fn event_of(entry: &mut IdEntry, call: &TransactionCall, now: Monotonic) -> TransactionEvent {
    let event = entry.metadata.event_of(call);
    if event != TransactionEvent::CommitV2 || entry.had_hasty_commit || now.since(entry.idle_since) >= HASTY_WITHIN {
        return event;
    }
    entry.had_hasty_commit = true;
    TransactionEvent::HastyCommit
}

/// For how long an id has certainly not been used (controlplane/README.md rule 23). Only the wall clock knows the time
/// before the load, and it counts only as far as it still says so.
fn idle_time(entry: &IdEntry, now: Now) -> Duration {
    let in_this_run = now.monotonic.since(entry.idle_since);
    in_this_run.max((in_this_run + entry.idle_before).min(age(entry.metadata.updated, now.wall)))
}

/// Zero if `time` is in the future.
fn age(time: WallMillis, now: WallMillis) -> Duration {
    millis(now.0.saturating_sub(time.0))
}

impl StateMachine for TransactionalIds {
    type Record = TransactionRecord;
    type Undo = (KafkaString, Option<IdEntry>);
    type Effect = TransactionEffect;
    type Timer = TransactionTimer;
    type Settings = TransactionSettings;

    fn emptied(&self) -> TransactionalIds {
        TransactionalIds::default()
    }

    fn load(&mut self, _: RecordPosition, key: &[u8], value: Option<&[u8]>) -> Result<(), DecodeError> {
        if let Some((id, metadata)) = records::decode(key, value)? {
            // `on_loaded` sets the times.
            let (timeout_at, idle_since, idle_before) = (Monotonic::ZERO, Monotonic::ZERO, Duration::ZERO);
            self.replace(
                id,
                metadata.map(|metadata| IdEntry {
                    metadata,
                    timeout_at,
                    idle_since,
                    idle_before,
                    had_hasty_commit: false,
                }),
            );
        }
        Ok(())
    }

    /// This topic takes part in no transaction, so a marker ends nothing here.
    fn load_marker(&mut self, _: ProducerId, _: bool) {}

    fn on_loaded(&mut self, context: &mut TransactionContext<'_>) -> TransactionOutcome {
        let now = context.now;
        context.timers.set(TransactionTimer::Expiry, now.monotonic + context.settings.id_expiration_check_interval);
        for (id, entry) in &mut self.entries {
            let metadata = &entry.metadata;
            let open_for = age(metadata.started.unwrap_or(now.wall), now.wall);
            entry.timeout_at = now.monotonic + millis(metadata.timeout_ms.into()).saturating_sub(open_for);
            (entry.idle_since, entry.idle_before) = (now.monotonic, age(metadata.updated, now.wall));
            if metadata.state == TransactionState::Ongoing {
                let at = context.settings.timeout_check_at(entry.timeout_at);
                context.timers.set(TransactionTimer::Timeout(id.clone()), at);
            } else if metadata.state.is_prepared() {
                self.endings.begin(context, id, metadata);
            }
        }
        TransactionOutcome::nothing()
    }

    fn on_unloading(&mut self, context: &mut TransactionContext<'_>, error: ErrorCode) {
        self.endings.answer_all(context, error);
        *self = self.emptied();
    }

    fn encode(record: &TransactionRecord) -> Result<EncodedRecord, EncodeError> {
        records::encode(&record.id, record.entry.as_ref().map(|entry| &entry.metadata), record.level)
    }

    fn apply(&mut self, _: Offset, record: TransactionRecord) -> Self::Undo {
        (record.id.clone(), self.replace(record.id, record.entry))
    }

    fn undo(&mut self, (id, entry): Self::Undo) {
        self.replace(id, entry);
    }

    fn settle(
        &mut self,
        context: &mut TransactionContext<'_>,
        effect: TransactionEffect,
        result: Result<(), ErrorCode>,
    ) -> TransactionOutcome {
        match (effect, result) {
            (TransactionEffect::Prepared(id), Ok(())) => {
                let entry = self.entries.get(&id).filter(|entry| entry.metadata.state.is_prepared());
                let entry = entry.expect("a transaction stays prepared until its markers are written");
                if entry.metadata.state == TransactionState::PrepareAbort && entry.timeout_at <= entry.idle_since {
                    tracing::info!(transactional_id = id.as_str(), "a transaction has ended after its timeout");
                }
                context.timers.cancel(&TransactionTimer::Timeout(id.clone()));
                self.endings.begin(context, &id, &entry.metadata);
            }
            (TransactionEffect::Prepared(id), Err(error)) => {
                if error == ErrorCode::UnknownServerError && self.oversized.begins(context.now.monotonic, ()) {
                    tracing::warn!(
                        transactional_id = id.as_str(),
                        "a transaction cannot end, because its record is too large. Raise max.message.bytes of the \
                         topic __transaction_state to the value that it had when the transaction began"
                    );
                }
                self.endings.answer(context, &id, error);
                self.watch_timeout(context, &id);
            }
            (TransactionEffect::Completed(_), Ok(())) => {}
            (TransactionEffect::Completed(id), Err(_)) => self.endings.complete_later(context, &id),
        }
        TransactionOutcome::nothing()
    }

    fn on_timer(&mut self, context: &mut TransactionContext<'_>, timer: TransactionTimer) -> TransactionOutcome {
        match timer {
            TransactionTimer::Timeout(id) => return self.on_timeout(context, &id),
            TransactionTimer::Expiry => return self.expire_ids(context),
            TransactionTimer::Answer(id) => self.endings.answer(context, &id, ErrorCode::RequestTimedOut),
            TransactionTimer::Retry(id) => {
                let entry = self.entries.get(&id).expect("a prepared transaction does not expire");
                self.endings.order_markers(context, &id, &entry.metadata);
            }
        }
        TransactionOutcome::nothing()
    }
}
