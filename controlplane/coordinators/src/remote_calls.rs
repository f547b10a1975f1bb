//! Verifications whose transaction has its coordinator on another broker.

use crate::messages::{BrokerQuestion, CoordinatorKind, Output, TopicLookup};
use crate::transaction::TransactionCall;
use crate::transaction_terms::{CallAnswer, CallId, PartitionName, PartitionNames};
use crate::turn::CoordinatorTurn;
use base::PartitionId;
use link::VerificationMessage;
use wire::ErrorCode;

/// Sends a verification to the broker that coordinates the id. Returns false if no other broker does.
pub(crate) fn ask_other_broker(
    turn: &mut CoordinatorTurn<'_>,
    call_id: CallId,
    id: &str,
    call: &TransactionCall,
) -> bool {
    let (TransactionCall::Add { producer, partitions, .. } | TransactionCall::Verify { producer, partitions }) = call
    else {
        unreachable!("only verifications go to other brokers")
    };
    let topics = turn.context.topics;
    let home = topics.id(CoordinatorKind::Transaction.topic()).zip(turn.transactions.partition_of(id));
    let Some(to) = home.and_then(|(topic, index)| topics.other_leader(PartitionId { topic, index })) else {
        return false;
    };
    let with_id = |name: &PartitionName| Some(PartitionId { topic: topics.id(&name.topic)?, index: name.index });
    let Some(partitions) = partitions.iter().map(with_id).collect() else { return false };
    let message = VerificationMessage {
        id: call_id.0,
        transactional_id: id.to_owned(),
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        adds: matches!(call, TransactionCall::Add { .. }),
        partitions,
    };
    turn.context.outputs.push(Output::AskBroker { to, question: BrokerQuestion::Verification(Box::new(message)) });
    true
}

/// The answer that the error codes of an AddPartitionsToTxn response stand for.
pub(crate) fn remote_answer(error_codes: &[(PartitionId, i16)], topics: &dyn TopicLookup) -> CallAnswer {
    let mut outside = PartitionNames::new();
    for (partition, code) in error_codes {
        match (ErrorCode::from_code(*code), topics.name(partition.topic)) {
            (Some(ErrorCode::None), _) => {}
            (Some(ErrorCode::TransactionAbortable), Some(topic)) => {
                outside.insert(PartitionName { topic, index: partition.index });
            }
            // The metadata of the two brokers differs, which does not last.
            (None | Some(ErrorCode::UnknownTopicOrPartition | ErrorCode::OperationNotAttempted), _) => {
                return CallAnswer::Refused(ErrorCode::CoordinatorNotAvailable);
            }
            (Some(error), _) => return CallAnswer::Refused(error),
        }
    }
    CallAnswer::Outside(outside)
}
