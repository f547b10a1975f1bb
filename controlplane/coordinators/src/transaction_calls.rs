//! The calls that wait for a transaction coordinator, and what follows from each answer: a response to a client, the
//! answer to a partition's question, or a commit of offsets.

use crate::group::{TransactionalCommit, commit_transactional_offsets};
use crate::messages::{Output, RequestToken, TopicEvent};
use crate::offset_guards::OffsetGuards;
use crate::remote_calls::{ask_other_broker, remote_answer};
use crate::response::{CombinedId, Reply, ResponsePart, WaitingClient};
use crate::runtime::{ShardContext, Timers};
use crate::transaction::TransactionCall;
use crate::transaction_terms::{CallAnswer, CallId, PartitionName, PartitionNames, ProducerIdentity};
use crate::turn::CoordinatorTurn;
use base::{Monotonic, PartitionId, PartitionIndex, ProducerId, SortedMap, SortedSet};
use link::VerificationMessage;
use std::time::Duration;
use wire::messages::add_partitions_to_txn_request::AddPartitionsToTxnTransaction;
use wire::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
};
use wire::messages::{AddOffsetsToTxnResponse, EndTxnResponse, InitProducerIdResponse};
use wire::{ErrorCode, KafkaString};

/// The versions from which a fenced producer gets PRODUCER_FENCED instead of INVALID_PRODUCER_EPOCH (KIP-588): that of
/// InitProducerId, and that of AddPartitionsToTxn, AddOffsetsToTxn and EndTxn.
const INIT_KNOWS_FENCED_SINCE: i16 = 4;
const KNOWS_FENCED_SINCE: i16 = 2;
/// From this version on, TxnOffsetCommit may get TRANSACTION_ABORTABLE (KIP-890).
const COMMIT_KNOWS_ABORTABLE_SINCE: i16 = 4;
/// Another broker does not tell when its markers are written. So the first repetition of a call to it comes this soon,
/// and the pause doubles up to `add.partitions.to.txn.retry.backoff.ms`.
const REMOTE_PAUSE_MIN: Duration = Duration::from_millis(1);
/// Kafka's values for a response without a producer.
const NO_PRODUCER: (i64, i16) = (-1, -1);

/// Who waits for the answer to a call.
#[derive(Debug)]
pub(crate) enum TransactionCaller {
    Init(WaitingClient),
    End(WaitingClient),
    AddOffsets(WaitingClient),
    /// One transaction of an AddPartitionsToTxn request of this version, with its position in the request.
    AddPartitions {
        response: CombinedId,
        position: usize,
        version: i16,
        request: AddPartitionsToTxnTransaction,
    },
    Partitions(Box<PartitionsQuestion>),
}

/// Partitions of the data plane wait with a transactional batch.
#[derive(Debug)]
pub(crate) struct PartitionsQuestion {
    token: RequestToken,
    transactional_id: KafkaString,
    call: TransactionCall,
    /// In the order of the question. `None` for a partition that does not exist.
    partitions: Vec<Option<PartitionName>>,
    /// Until then, CONCURRENT_TRANSACTIONS is not passed on. The call is repeated instead.
    retry_until: Monotonic,
    /// The last pause before a repetition, if another broker coordinates the transaction.
    remote_pause: Option<Duration>,
}

#[derive(Debug)]
pub(crate) struct TransactionCalls {
    callers: SortedMap<CallId, TransactionCaller>,
    /// A partition's call waits while the markers of the last transaction are written. This says when it is repeated.
    retries: Timers<CallId>,
    /// The calls in `retries`, each with its transactional id.
    waiting: SortedSet<(KafkaString, CallId)>,
    /// The TxnOffsetCommit requests that wait for a coordinator.
    commits: SortedMap<CallId, TransactionalCommit>,
    guards: OffsetGuards,
}

impl TransactionCalls {
    pub fn new() -> TransactionCalls {
        TransactionCalls {
            callers: SortedMap::new(),
            retries: Timers::new(),
            waiting: SortedSet::new(),
            commits: SortedMap::new(),
            guards: OffsetGuards::default(),
        }
    }

    /// Calls the coordinator of a transactional id.
    pub fn call(
        &mut self,
        turn: &mut CoordinatorTurn<'_>,
        caller: TransactionCaller,
        id: &str,
        call: &TransactionCall,
    ) {
        let call_id = CallId(turn.context.next_id());
        send(turn, call_id, id, call);
        self.callers.insert(call_id, caller);
    }

    /// Commits offsets to a partition of `__consumer_offsets` when the coordinator has confirmed their transaction.
    pub fn verify_offsets(
        &mut self,
        turn: &mut CoordinatorTurn<'_>,
        commit: TransactionalCommit,
        partition: PartitionIndex,
        call: &TransactionCall,
    ) {
        let call_id = CallId(turn.context.next_id());
        let producer = ProducerIdentity::new(commit.request.producer_id, commit.request.producer_epoch);
        self.guards.begin(call_id, producer, partition, matches!(call, TransactionCall::Add { .. }));
        send_verification(turn, call_id, &commit.request.transactional_id, call);
        self.commits.insert(call_id, commit);
    }

    /// Answers the question of partitions whether they belong to a transaction.
    pub fn verify(&mut self, turn: &mut CoordinatorTurn<'_>, token: RequestToken, verification: VerificationMessage) {
        let name = |partition: &PartitionId| {
            let topic = turn.context.topics.name(partition.topic)?;
            turn.context
                .topics
                .has_partition(&topic, partition.index.0)
                .then_some(PartitionName { topic, index: partition.index })
        };
        let named: Vec<Option<PartitionName>> = verification.partitions.iter().map(name).collect();
        let producer = ProducerIdentity { id: verification.producer_id, epoch: verification.producer_epoch };
        let (now, partitions) = (turn.context.now.monotonic, named.iter().flatten().cloned().collect());
        let (call, retry_until) = if verification.adds && named.iter().any(Option::is_some) {
            let retry_until = now + turn.transactions.settings().add_retry_time_max;
            (TransactionCall::Add { producer, partitions, is_version_2: true }, retry_until)
        } else {
            (TransactionCall::Verify { producer, partitions }, now)
        };
        let transactional_id = KafkaString::from(verification.transactional_id);
        let call_id = CallId(turn.context.next_id());
        send_verification(turn, call_id, &transactional_id, &call);
        let question =
            PartitionsQuestion { token, transactional_id, call, partitions: named, retry_until, remote_pause: None };
        self.callers.insert(call_id, TransactionCaller::Partitions(Box::new(question)));
    }

    pub fn on_answer(&mut self, turn: &mut CoordinatorTurn<'_>, id: CallId, answer: &CallAnswer) {
        if let Some(commit) = self.commits.remove(&id) {
            let guard = self.guards.finish(id, ProducerId(commit.request.producer_id));
            return commit_offsets(turn, commit, answer, guard, true);
        }
        let now = turn.context.now.monotonic;
        if let Some(TransactionCaller::Partitions(question)) = self.callers.get(&id)
            && answer.error() == ErrorCode::ConcurrentTransactions
            && now < question.retry_until
        {
            let backoff = turn.transactions.settings().add_retry_backoff;
            let at = now + question.remote_pause.map_or(backoff, |pause| pause.min(backoff));
            self.waiting.insert((question.transactional_id.clone(), id));
            return self.retries.set(id, at.min(question.retry_until));
        }
        answer_caller(turn, self.callers.remove(&id).expect("a call has one answer"), answer);
    }

    /// Takes the answer of a coordinator on another broker.
    pub fn on_remote_answer(&mut self, turn: &mut CoordinatorTurn<'_>, id: u64, error_codes: &[(PartitionId, i16)]) {
        let id = CallId(id);
        let answer = remote_answer(error_codes, turn.context.topics);
        if let Some(commit) = self.commits.remove(&id) {
            let guard = self.guards.finish(id, ProducerId(commit.request.producer_id));
            commit_offsets(turn, commit, &answer, guard, false);
        } else if let Some(TransactionCaller::Partitions(question)) = self.callers.get_mut(&id) {
            // A partition of the data plane has a guard of its own.
            question.remote_pause = Some(question.remote_pause.map_or(REMOTE_PAUSE_MIN, |last| last.saturating_mul(2)));
            self.on_answer(turn, id, &answer);
        }
    }

    /// A marker of this producer is about to be written to these partitions.
    pub fn on_marker(&mut self, producer: ProducerIdentity, raises_epoch: bool, partitions: &PartitionNames) {
        self.guards.on_marker(producer, raises_epoch, partitions);
    }

    pub fn on_group_topic_event(&mut self, event: &TopicEvent) {
        self.guards.on_topic_event(event);
    }

    /// The last transaction of this id has its markers. The calls that wait for that are repeated at once.
    pub fn on_markers_written(&mut self, turn: &mut CoordinatorTurn<'_>, id: &KafkaString) {
        let calls_of_id = (id.clone(), CallId(0))..=(id.clone(), CallId(u64::MAX));
        for call_id in self.waiting.range(calls_of_id).map(|(_, call_id)| *call_id).collect::<Vec<_>>() {
            self.retries.cancel(&call_id);
            self.repeat(turn, call_id);
        }
    }

    /// Repeats the calls that are due at `until`.
    pub fn on_time(&mut self, turn: &mut CoordinatorTurn<'_>, until: Monotonic) {
        while let Some(id) = self.retries.pop_due(until) {
            self.repeat(turn, id);
        }
    }

    fn repeat(&mut self, turn: &mut CoordinatorTurn<'_>, id: CallId) {
        let Some(TransactionCaller::Partitions(question)) = self.callers.get(&id) else {
            unreachable!("only the calls of partitions are repeated")
        };
        self.waiting.remove(&(question.transactional_id.clone(), id));
        send_verification(turn, id, &question.transactional_id, &question.call);
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        self.retries.next()
    }
}

/// Asks the coordinator of the id, on this node or on another.
fn send_verification(turn: &mut CoordinatorTurn<'_>, call_id: CallId, id: &str, call: &TransactionCall) {
    if !ask_other_broker(turn, call_id, id, call) {
        send(turn, call_id, id, call);
    }
}

/// Exactly one `Reply::Call` follows.
fn send(turn: &mut CoordinatorTurn<'_>, call_id: CallId, id: &str, call: &TransactionCall) {
    match if id.is_empty() { Err(ErrorCode::InvalidRequest) } else { turn.transactions.of_key(id) } {
        Ok(at) => turn.run_transactions(at, |ids, context| ids.call(context, &id.into(), (call_id, call))),
        Err(error) => turn.context.replies.push(Reply::Call(call_id, CallAnswer::Refused(error))),
    }
}

pub(crate) fn answer_caller(turn: &mut CoordinatorTurn<'_>, caller: TransactionCaller, answer: &CallAnswer) {
    let (producer_id, producer_epoch) = match answer {
        CallAnswer::Done(producer) => (producer.id.0, producer.epoch.0),
        CallAnswer::Outside(_) | CallAnswer::Refused(_) => NO_PRODUCER,
    };
    match caller {
        TransactionCaller::Init(client) => {
            let error_code = fenced_as(answer.error(), client.version >= INIT_KNOWS_FENCED_SINCE).code();
            turn.respond(
                client,
                InitProducerIdResponse { error_code, producer_id, producer_epoch, ..Default::default() },
            );
        }
        TransactionCaller::End(client) => {
            let error_code = fenced_as(answer.error(), client.version >= KNOWS_FENCED_SINCE).code();
            turn.respond(client, EndTxnResponse { error_code, producer_id, producer_epoch, ..Default::default() });
        }
        TransactionCaller::AddOffsets(client) => {
            let error_code = fenced_as(answer.error(), client.version >= KNOWS_FENCED_SINCE).code();
            turn.respond(client, AddOffsetsToTxnResponse { error_code, ..Default::default() });
        }
        TransactionCaller::AddPartitions { response, position, version, request } => {
            let error =
                |partition: &PartitionName| fenced_as(answer.error_of(partition), version >= KNOWS_FENCED_SINCE);
            add_result(&mut turn.context, (response, position), &request, error);
        }
        TransactionCaller::Partitions(question) => {
            let error = |partition: &Option<PartitionName>| match partition {
                Some(partition) => answer.error_of(partition).code(),
                None => ErrorCode::UnknownTopicOrPartition.code(),
            };
            let error_codes = question.partitions.iter().map(error).collect();
            turn.context.outputs.push(Output::Verified { token: question.token, error_codes });
        }
    }
}

/// Gives an AddPartitionsToTxn response the result of the transaction at `position`, with an error for each partition.
pub(crate) fn add_result(
    context: &mut ShardContext<'_>,
    (response, position): (CombinedId, usize),
    request: &AddPartitionsToTxnTransaction,
    error: impl Fn(&PartitionName) -> ErrorCode,
) {
    let topic_results = request.topics.iter().map(|topic| {
        let result = |index: &i32| AddPartitionsToTxnPartitionResult {
            partition_index: *index,
            partition_error_code: error(&PartitionName::new(&topic.name, *index)).code(),
            ..Default::default()
        };
        let results_by_partition = topic.partitions.iter().map(result).collect();
        AddPartitionsToTxnTopicResult { name: topic.name.clone(), results_by_partition, ..Default::default() }
    });
    let (transactional_id, topic_results) = (request.transactional_id.clone(), topic_results.collect());
    let result = AddPartitionsToTxnResult { transactional_id, topic_results, ..Default::default() };
    context.replies.push(Reply::Part(response, ResponsePart::Added(position, result)));
}

/// Commits offsets if their partition of `__consumer_offsets` belongs to the transaction. Only the answer of this
/// node's coordinator is recent enough for `has_current_epoch`.
fn commit_offsets(
    turn: &mut CoordinatorTurn<'_>,
    mut commit: TransactionalCommit,
    answer: &CallAnswer,
    guard: Result<(), ErrorCode>,
    has_current_epoch: bool,
) {
    commit.refuse_deleted(turn.context.topics);
    let shard = match answer {
        CallAnswer::Refused(error) => Err(fenced_as(*error, false)),
        CallAnswer::Outside(outside) if !outside.is_empty() => {
            let is_known = commit.client.version >= COMMIT_KNOWS_ABORTABLE_SINCE;
            Err(if is_known { ErrorCode::TransactionAbortable } else { ErrorCode::InvalidTxnState })
        }
        CallAnswer::Done(_) | CallAnswer::Outside(_) => {
            guard.and_then(|()| turn.groups.of_key(&commit.request.group_id))
        }
    };
    match shard {
        Ok(at) => turn
            .run_groups(at, |groups, context| commit_transactional_offsets(context, groups, commit, has_current_epoch)),
        Err(error) => turn.context.replies.push(commit.refused_with(error)),
    }
}

/// Replaces PRODUCER_FENCED if the client does not know it.
fn fenced_as(error: ErrorCode, is_known: bool) -> ErrorCode {
    if error == ErrorCode::ProducerFenced && !is_known { ErrorCode::InvalidProducerEpoch } else { error }
}
