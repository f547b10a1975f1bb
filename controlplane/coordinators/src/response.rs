//! Responses on their way to clients. If a request names groups of several shards, each shard makes a part of the
//! response.

use crate::messages::RequestToken;
use crate::transaction_terms::{CallAnswer, CallId, MarkerResults, MarkersId};
use base::PartitionIndex;
use std::mem::take;
use wire::messages::add_partitions_to_txn_response::AddPartitionsToTxnResult;
use wire::messages::delete_groups_response::DeletableGroupResult;
use wire::messages::describe_groups_response::DescribedGroup;
use wire::messages::list_groups_response::ListedGroup;
use wire::messages::offset_fetch_response::OffsetFetchResponseGroup;
use wire::messages::{
    LeaveGroupResponse, OffsetDeleteResponse, describe_transactions_response, list_transactions_response,
};
use wire::{ErrorCode, KafkaString, ResponseKind};

/// A client that waits for a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct WaitingClient {
    pub token: RequestToken,
    /// The version of the request, and so of the response.
    pub version: i16,
}

/// Names a response that is combined from parts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct CombinedId(pub u64);

/// What a shard hands back: a response or a part of one, with its recipient, or a notice.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Reply {
    Whole(WaitingClient, ResponseKind),
    Part(CombinedId, ResponsePart),
    /// From the transaction coordinator.
    Call(CallId, CallAnswer),
    /// The transaction of this transactional id has all its markers, so the next one may begin.
    MarkersWritten(KafkaString),
    /// The result of a marker in this partition of `__consumer_offsets`.
    Marker(MarkersId, PartitionIndex, ErrorCode),
}

/// What one shard adds to a combined response. Each `usize` is the position of a group or a transactional id in the
/// request.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum ResponsePart {
    Fetched(usize, OffsetFetchResponseGroup),
    Described(Vec<(usize, DescribedGroup)>),
    Deleted(Vec<(usize, DeletableGroupResult)>),
    Listed(Result<Vec<ListedGroup>, ErrorCode>),
    Added(usize, AddPartitionsToTxnResult),
    /// The results of a marker, with its producer id.
    Marked(i64, MarkerResults),
    DescribedTransactions(Vec<(usize, describe_transactions_response::TransactionState)>),
    ListedTransactions(Result<Vec<list_transactions_response::TransactionState>, ErrorCode>),
}

impl Reply {
    pub fn whole(client: WaitingClient, response: impl Into<ResponseKind>) -> Reply {
        Reply::Whole(client, response.into())
    }

    /// The same reply after the append of its records, or of records before it, failed. Items that already have an
    /// error keep it.
    pub fn failed(mut self, error: ErrorCode) -> Reply {
        let code = error.code();
        let fail = |item: &mut i16| {
            if *item == ErrorCode::None.code() {
                *item = code;
            }
        };
        match &mut self {
            Reply::Whole(_, ResponseKind::OffsetCommit(response)) => {
                let partitions = response.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
                partitions.for_each(|partition| fail(&mut partition.error_code));
            }
            Reply::Whole(_, ResponseKind::TxnOffsetCommit(response)) => {
                // The runtime gives UNKNOWN_SERVER_ERROR for records that are too large. That would end the producer.
                let is_too_large = error == ErrorCode::UnknownServerError;
                let error = if is_too_large { ErrorCode::InvalidCommitOffsetSize } else { error };
                let partitions = response.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
                partitions.filter(|one| one.error_code == 0).for_each(|one| one.error_code = error.code());
            }
            Reply::Whole(_, ResponseKind::Heartbeat(response)) => response.error_code = code,
            Reply::Whole(_, ResponseKind::OffsetDelete(response)) => {
                *response = OffsetDeleteResponse { error_code: code, ..Default::default() };
            }
            Reply::Whole(_, ResponseKind::LeaveGroup(response)) => {
                *response = LeaveGroupResponse { error_code: code, ..Default::default() };
            }
            Reply::Whole(_, other) => unreachable!("{other:?} does not wait for records"),
            Reply::Part(_, ResponsePart::Fetched(_, group)) => {
                let group_id = take(&mut group.group_id);
                *group = OffsetFetchResponseGroup { group_id, error_code: code, ..Default::default() };
            }
            Reply::Part(_, ResponsePart::Described(groups)) => {
                for (_, group) in groups {
                    let group_id = take(&mut group.group_id);
                    *group = DescribedGroup { group_id, error_code: code, ..Default::default() };
                }
            }
            Reply::Part(_, ResponsePart::Deleted(results)) => {
                results.iter_mut().for_each(|(_, result)| fail(&mut result.error_code));
            }
            Reply::Part(_, ResponsePart::Listed(groups)) => *groups = Err(error),
            Reply::Part(_, ResponsePart::DescribedTransactions(states)) => {
                for (_, state) in states {
                    *state = describe_transactions_response::TransactionState {
                        transactional_id: take(&mut state.transactional_id),
                        error_code: CallAnswer::not_stored(error).error().code(),
                        ..Default::default()
                    };
                }
            }
            // The client asks every node, so it expects no NOT_COORDINATOR.
            Reply::Part(_, ResponsePart::ListedTransactions(states)) => {
                *states = Err(ErrorCode::CoordinatorNotAvailable)
            }
            Reply::Part(_, part @ (ResponsePart::Added(..) | ResponsePart::Marked(..))) => {
                unreachable!("{part:?} does not wait for records")
            }
            Reply::MarkersWritten(_) => unreachable!("this notice does not wait for records"),
            Reply::Call(_, answer) => *answer = CallAnswer::not_stored(error),
            Reply::Marker(_, _, result) => *result = error,
        }
        self
    }
}
