//! The transactions that coordinators know.

use base::SortedSet;
use client::{
    ClientResult as Result, Cluster, CoordinatorType, ErrorKind, PerKey, Session, Subject, Target, TopicPartition,
    ask_all_brokers, ask_coordinators, check,
};
use serde::Serialize;
use wire::ErrorCode;
use wire::messages::{DescribeTransactionsRequest, InitProducerIdRequest, ListTransactionsRequest};

/// In these states, a transaction holds up the consumers that read only committed records.
pub const OPEN_TRANSACTION_STATES: [&str; 4] = ["Ongoing", "PrepareCommit", "PrepareAbort", "PrepareEpochFence"];
/// A coordinator refuses a timeout above its transaction.max.timeout.ms. The next real producer sets its own.
const FENCING_TIMEOUT_MS_MAX: i32 = 60_000;

#[derive(Clone, Debug, Serialize)]
pub struct Transaction {
    pub transactional_id: String,
    pub state: String,
    pub producer_id: i64,
    pub producer_epoch: i16,
    /// Milliseconds since 1970.
    pub start_time: Option<i64>,
    pub timeout_ms: i32,
    /// Only those that the user may describe.
    pub partitions: SortedSet<TopicPartition>,
}

/// The open transactions that the user may see. The oldest comes first.
pub fn open_transactions(cluster: &mut Cluster) -> Result<Vec<Transaction>> {
    let mut open = list_transactions(cluster, &OPEN_TRANSACTION_STATES, &[])?;
    open.sort_by_key(|transaction| transaction.start_time);
    Ok(open)
}

/// The last transaction of each transactional id that the user may see, sorted by id. An empty filter chooses all.
pub fn list_transactions(cluster: &mut Cluster, states: &[&str], producer_ids: &[i64]) -> Result<Vec<Transaction>> {
    let request = ListTransactionsRequest {
        state_filters: states.iter().map(|state| (*state).into()).collect(),
        producer_id_filters: producer_ids.to_vec(),
        ..Default::default()
    };
    let responses = ask_all_brokers(cluster, 1, &request, |response| response.error_code)?;
    let listed = responses.iter().flat_map(|response| &response.transaction_states);
    let ids: Vec<&str> = listed.map(|found| &*found.transactional_id).collect();
    // Most transactions are short, and end between the two requests.
    let chosen = describe_each(cluster, &ids).into_values().filter(|result| match result {
        Ok(transaction) => states.is_empty() || states.contains(&transaction.state.as_str()),
        Err(error) => error.kind() != ErrorKind::NotFound,
    });
    chosen.collect()
}

pub fn describe_transaction(cluster: &mut Cluster, id: &str) -> Result<Transaction> {
    describe_each(cluster, &[id]).remove(id).expect("each id has a result")
}

pub(super) fn describe_each(cluster: &mut Cluster, ids: &[&str]) -> PerKey<Transaction> {
    ask_coordinators(cluster, CoordinatorType::Transaction, ids, describe)
}

/// Acts as a new producer of the transactional id, so that the coordinator aborts an open transaction. Returns the state
/// after that.
pub fn fence_producer(cluster: &mut Cluster, transaction: &Transaction) -> Result<Transaction> {
    let id = transaction.transactional_id.as_str();
    let request = InitProducerIdRequest {
        transactional_id: Some(id.into()),
        transaction_timeout_ms: transaction.timeout_ms.clamp(1, FENCING_TIMEOUT_MS_MAX),
        ..Default::default()
    };
    cluster.retry(|cluster| {
        let response = cluster.call(Target::Coordinator(CoordinatorType::Transaction, id), 4, &request)?;
        check(response.error_code, None, Subject::Transaction(id)).map_err(|error| match error.code() {
            // The coordinator is writing the markers.
            Some(ErrorCode::ConcurrentTransactions) => error.retriable(true),
            _ => error,
        })
    })?;
    describe_transaction(cluster, id)
}

/// The producer ids of the transactional ids that the user may see and that are in one of these states, or in any.
pub fn transactional_producers(cluster: &mut Cluster, states: &[&str]) -> Result<SortedSet<i64>> {
    let state_filters = states.iter().map(|state| (*state).into()).collect();
    let request = ListTransactionsRequest { state_filters, ..Default::default() };
    let responses = ask_all_brokers(cluster, 1, &request, |response| response.error_code)?;
    Ok(responses.iter().flat_map(|response| &response.transaction_states).map(|found| found.producer_id).collect())
}

fn describe(session: &mut Session, ids: &[&str]) -> Result<PerKey<Transaction>> {
    let transactional_ids = ids.iter().map(|id| (*id).into()).collect();
    let response = session.call(0, &DescribeTransactionsRequest { transactional_ids, ..Default::default() })?;
    let transactions = response.transaction_states.iter().map(|found| {
        let id = &found.transactional_id;
        let topics = found.topics.iter();
        let partitions = topics.flat_map(|it| it.partitions.iter().map(|index| TopicPartition::new(&it.topic, *index)));
        let transaction = check(found.error_code, None, Subject::Transaction(id)).map(|()| Transaction {
            transactional_id: id.to_string(),
            state: found.transaction_state.to_string(),
            producer_id: found.producer_id,
            producer_epoch: found.producer_epoch,
            start_time: Some(found.transaction_start_time_ms).filter(|time| *time >= 0),
            timeout_ms: found.transaction_timeout_ms,
            partitions: partitions.collect(),
        });
        (id.to_string(), transaction)
    });
    Ok(transactions.collect())
}
