//! The transactions of a shard that are ending: which markers are missing, and which clients wait for them.

use super::metadata::TransactionMetadata;
use super::operation::{TransactionContext, TransactionTimer};
use super::settings::STORE_TIMEOUT;
use super::table::TransactionState;
use crate::messages::CoordinatorKind;
use crate::response::Reply;
use crate::transaction_terms::{
    CallAnswer, CallId, MarkerResults, MarkersId, MarkersOrder, PartitionNames, ProducerIdentity,
};
use base::SortedMap;
use std::time::Duration;
use wire::{ErrorCode, KafkaString};

/// How long the answer to EndTxn may wait for the markers, after the result is stored. A client that asks the
/// coordinator before they are written gets CONCURRENT_TRANSACTIONS, and then pauses for at least this long.
const MARKERS_WAIT_MAX: Duration = Duration::from_millis(20);
/// The pause after the first failure to write markers. It doubles with each further one, up to the maximum.
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(10);
pub(super) const RETRY_PAUSE_MAX: Duration = Duration::from_millis(500);
/// After this many failures in a row, the log tells of the transaction. That takes about 10 s.
const FAILURES_TO_REPORT: u32 = 25;

#[derive(Debug, Default)]
pub(super) struct Endings {
    /// The transactions whose result is stored.
    markers: SortedMap<KafkaString, MissingMarkers>,
    clients: SortedMap<KafkaString, EndingClient>,
}

#[derive(Debug)]
struct MissingMarkers {
    partitions: PartitionNames,
    /// The attempt that is under way.
    attempt: Option<MarkersId>,
    failures: u32,
}

/// A client that has sent EndTxn.
#[derive(Debug)]
struct EndingClient {
    call: CallId,
    next_producer: ProducerIdentity,
    is_stored: bool,
}

/// Whether the producer will probably begin its next transaction with Produce v12 or later. That request waits in the
/// node until the markers are written, so the answer to EndTxn need not. TxnOffsetCommit and InitProducerId do not
/// wait. They are likely after a transaction with offsets, and after an abort.
fn expects_produce_next(prepared: &TransactionMetadata) -> bool {
    let has_offsets = prepared.partitions.iter().any(|one| one.topic == CoordinatorKind::Group.topic());
    prepared.is_version_2 && prepared.state == TransactionState::PrepareCommit && !has_offsets
}

impl Endings {
    /// A client has decided how its transaction ends. The record is not stored yet.
    pub fn hold_answer(
        &mut self,
        context: &mut TransactionContext<'_>,
        id: &KafkaString,
        call: CallId,
        next_producer: ProducerIdentity,
    ) {
        let other = self.clients.insert(id.clone(), EndingClient { call, next_producer, is_stored: false });
        assert!(other.is_none(), "a transaction ends after the one before it is answered");
        context.timers.set(TransactionTimer::Answer(id.clone()), context.now.monotonic + STORE_TIMEOUT);
    }

    /// Answers the client that waits, if there is one. It gets `error` unless the result of its transaction is stored.
    pub fn answer(&mut self, context: &mut TransactionContext<'_>, id: &KafkaString, error: ErrorCode) {
        let Some(client) = self.clients.remove(id) else { return };
        context.timers.cancel(&TransactionTimer::Answer(id.clone()));
        let done = CallAnswer::Done(client.next_producer);
        let answer = if client.is_stored { done } else { CallAnswer::not_stored(error) };
        context.replies.push(Reply::Call(client.call, answer));
    }

    pub fn answer_all(&mut self, context: &mut TransactionContext<'_>, error: ErrorCode) {
        while let Some(id) = self.clients.keys().next().cloned() {
            self.answer(context, &id, error);
        }
    }

    /// The result of a transaction is stored, so its markers may be written (controlplane/README.md rule 21).
    /// EndTxn is answered now, or begins to wait for them.
    pub fn begin(&mut self, context: &mut TransactionContext<'_>, id: &KafkaString, prepared: &TransactionMetadata) {
        if let Some(client) = self.clients.get_mut(id) {
            client.is_stored = true;
            if expects_produce_next(prepared) {
                self.answer(context, id, ErrorCode::None);
            } else {
                context.timers.set(TransactionTimer::Answer(id.clone()), context.now.monotonic + MARKERS_WAIT_MAX);
            }
        }
        let partitions = prepared.partitions.clone();
        self.markers.insert(id.clone(), MissingMarkers { partitions, attempt: None, failures: 0 });
        self.order_markers(context, id, prepared);
    }

    /// Asks for the markers that are missing. If none are, `on_results` follows at once.
    pub fn order_markers(
        &mut self,
        context: &mut TransactionContext<'_>,
        id: &KafkaString,
        prepared: &TransactionMetadata,
    ) {
        let missing = self.markers.get_mut(id).expect("the transaction is ending");
        let attempt = *missing.attempt.insert(MarkersId(context.next_id()));
        context.markers_orders.push(MarkersOrder {
            id: attempt,
            transactional_id: id.clone(),
            producer: prepared.producer,
            commits: prepared.state == TransactionState::PrepareCommit,
            // The highest epoch cannot rise.
            raises_epoch: prepared.is_version_2 && prepared.producer.epoch.0 < i16::MAX,
            is_repeated: missing.failures > 0,
            partitions: missing.partitions.clone(),
        });
    }

    /// Takes the results of an attempt. Returns true if no marker is missing any more. Then EndTxn and the calls of
    /// partitions wait no longer. Otherwise the timer `Retry` follows, unless the attempt is from before the shard was
    /// loaded.
    pub fn on_results(
        &mut self,
        context: &mut TransactionContext<'_>,
        id: &KafkaString,
        (attempt, results): (MarkersId, MarkerResults),
    ) -> bool {
        let Some(missing) = self.markers.get_mut(id).filter(|it| it.attempt == Some(attempt)) else { return false };
        missing.attempt = None;
        let mut failure = None;
        for (partition, error) in results {
            match error {
                ErrorCode::None => {}
                // No later attempt could succeed. If this one counted as missing, the id could never be used again.
                ErrorCode::InvalidProducerEpoch => tracing::warn!(
                    transactional_id = id.as_str(),
                    topic = %partition.topic,
                    partition = %partition.index,
                    "a partition refused a transaction marker, because it has seen a later epoch of the producer. \
                     Run `pollux transaction hanging` to see whether a transaction is left open there"
                ),
                _ => {
                    failure = Some((partition, error));
                    continue;
                }
            }
            missing.partitions.remove(&partition);
        }
        let Some((partition, error)) = failure else {
            self.markers.remove(id);
            self.answer(context, id, ErrorCode::None);
            context.replies.push(Reply::MarkersWritten(id.clone()));
            return true;
        };
        let pause = RETRY_PAUSE_MIN.saturating_mul(2u32.saturating_pow(missing.failures)).min(RETRY_PAUSE_MAX);
        context.timers.set(TransactionTimer::Retry(id.clone()), context.now.monotonic + pause);
        missing.failures = missing.failures.saturating_add(1);
        if missing.failures == FAILURES_TO_REPORT {
            tracing::warn!(
                transactional_id = id.as_str(),
                topic = %partition.topic,
                partition = %partition.index,
                ?error,
                "a transaction marker cannot be written, so the producer and read_committed consumers wait. The node \
                 keeps trying. controlplane/pollux/docs/troubleshooting.md#transactions says what helps"
            );
        }
        false
    }

    /// All markers are written, but the record that says so was refused. The timer `Retry` follows.
    pub fn complete_later(&mut self, context: &mut TransactionContext<'_>, id: &KafkaString) {
        let none = MissingMarkers { partitions: PartitionNames::new(), attempt: None, failures: 0 };
        self.markers.insert(id.clone(), none);
        context.timers.set(TransactionTimer::Retry(id.clone()), context.now.monotonic + RETRY_PAUSE_MAX);
    }
}
