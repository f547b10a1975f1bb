//! The transactions that coordinators know.

use crate::cluster::fan_out::PerKey;
use crate::cluster::fan_out::ask_all_brokers;
use crate::cluster::fan_out::ask_coordinators;
use crate::cluster::metadata::TopicPartition;
use crate::cluster::session::Session;
use crate::cluster::{Cluster, CoordinatorType};
use crate::error::{ErrorKind, Result, Subject, check};
use serde::Serialize;
use std::collections::BTreeSet;
use wire::messages::{DescribeTransactionsRequest, ListTransactionsRequest};

/// In these states, a transaction holds up the consumers that read only committed records.
const OPEN_STATES: [&str; 4] = ["Ongoing", "PrepareCommit", "PrepareAbort", "PrepareEpochFence"];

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
    pub partitions: BTreeSet<TopicPartition>,
}

/// The open transactions that the user may see. The oldest comes first.
pub fn open_transactions(cluster: &mut Cluster) -> Result<Vec<Transaction>> {
    let state_filters = OPEN_STATES.map(Into::into).into();
    let request = ListTransactionsRequest { state_filters, ..Default::default() };
    let responses = ask_all_brokers(cluster, 1, &request, |response| response.error_code)?;
    let listed = responses.iter().flat_map(|response| &response.transaction_states);
    let ids: Vec<&str> = listed.map(|found| &*found.transactional_id).collect();
    let described = ask_coordinators(cluster, CoordinatorType::Transaction, &ids, describe).into_values();
    // Most transactions are short, and end between the two requests.
    let open = described.filter(|result| match result {
        Ok(transaction) => OPEN_STATES.contains(&transaction.state.as_str()),
        Err(error) => error.kind() != ErrorKind::NotFound,
    });
    let mut open: Vec<Transaction> = open.collect::<Result<_>>()?;
    open.sort_by_key(|transaction| transaction.start_time);
    Ok(open)
}

/// The producer ids of the transactional ids that the user may see and that are in one of these states, or in any.
pub fn transactional_producers(cluster: &mut Cluster, states: &[&str]) -> Result<BTreeSet<i64>> {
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
