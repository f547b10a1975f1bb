//! Verifications whose transaction has its coordinator on another broker.
//!
//! The answer may be old when it arrives. If the transaction's marker has reached `__consumer_offsets` meanwhile, offsets
//! after it would open a transaction that nobody ends. So such an answer is *outdated*, and the caller asks again.

use crate::messages::{BrokerQuestion, CoordinatorKind, Output, TopicLookup};
use crate::transaction::TransactionCall;
use crate::transaction_terms::{CallAnswer, CallId, PartitionName, PartitionNames};
use crate::turn::CoordinatorTurn;
use base::{PartitionId, ProducerId};
use link::VerificationMessage;
use std::collections::{BTreeMap, BTreeSet};
use wire::{ErrorCode, KafkaString};

#[derive(Debug)]
struct RemoteCall {
    transactional_id: KafkaString,
    producer: ProducerId,
    call: TransactionCall,
}

/// A call that another broker has answered.
pub(crate) struct AnsweredCall {
    pub transactional_id: KafkaString,
    pub call: TransactionCall,
    pub is_outdated: bool,
}

#[derive(Debug, Default)]
pub(crate) struct RemoteCalls {
    open: BTreeMap<CallId, RemoteCall>,
    /// The open calls that are not outdated.
    current: BTreeSet<(ProducerId, CallId)>,
}

impl RemoteCalls {
    /// Sends a verification to the broker that coordinates the id. Returns false if no other broker does.
    pub fn send(&mut self, turn: &mut CoordinatorTurn<'_>, call_id: CallId, id: &str, call: &TransactionCall) -> bool {
        let (TransactionCall::Add { producer, partitions, .. } | TransactionCall::Verify { producer, partitions }) =
            call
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
        self.open
            .insert(call_id, RemoteCall { transactional_id: id.into(), producer: producer.id, call: call.clone() });
        self.current.insert((producer.id, call_id));
        true
    }

    /// A marker of this producer is about to be written on this node.
    pub fn on_marker(&mut self, producer: ProducerId) {
        self.current.extract_if((producer, CallId(0))..=(producer, CallId(u64::MAX)), |_| true).for_each(drop);
    }

    /// A partition of `__consumer_offsets` has moved, so another broker may have written markers to it.
    pub fn on_groups_moved(&mut self) {
        self.current.clear();
    }

    pub fn finish(&mut self, id: CallId) -> Option<AnsweredCall> {
        let RemoteCall { transactional_id, producer, call } = self.open.remove(&id)?;
        Some(AnsweredCall { transactional_id, call, is_outdated: !self.current.remove(&(producer, id)) })
    }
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
