//! DescribeTransactions for one shard (KIP-664).

use super::operation::TransactionOutcome;
use super::transactional_ids::TransactionalIds;
use crate::response::{CombinedId, Reply, ResponsePart};
use crate::transaction_terms::by_topic;
use wire::messages::describe_transactions_response::{self, TopicData};
use wire::{ErrorCode, KafkaString};

/// Describes ids, each of which has its position in the request. `may_describe` says which topics the client may see.
pub(crate) fn describe_transactions(
    ids: &TransactionalIds,
    response: CombinedId,
    requested: &[(usize, KafkaString)],
    may_describe: impl Fn(&str) -> bool,
) -> TransactionOutcome {
    let describe = |id: &KafkaString| {
        let unknown = describe_transactions_response::TransactionState {
            transactional_id: id.clone(),
            error_code: ErrorCode::TransactionalIdNotFound.code(),
            ..Default::default()
        };
        let Some(known) = ids.get(id) else { return unknown };
        let topics = by_topic(&known.partitions).into_iter().filter(|(topic, _)| may_describe(topic));
        describe_transactions_response::TransactionState {
            error_code: ErrorCode::None.code(),
            transaction_state: known.state.name().into(),
            transaction_timeout_ms: known.timeout_ms,
            transaction_start_time_ms: known.started.map_or(-1, |at| at.0),
            producer_id: known.producer.id.0,
            producer_epoch: known.producer.epoch.0,
            topics: topics.map(|(topic, partitions)| TopicData { topic, partitions, ..Default::default() }).collect(),
            ..unknown
        }
    };
    let described = requested.iter().map(|(position, id)| (*position, describe(id))).collect();
    TransactionOutcome::reply(Reply::Part(response, ResponsePart::DescribedTransactions(described)))
}
