//! Responses on their way to clients. If a request names groups of several shards, each shard makes a part of the
//! response.

use crate::messages::RequestToken;
use crate::share::terms::{ShareError, ShareReply};
use crate::transaction_terms::{CallAnswer, CallId, MarkerResults, MarkersId};
use base::PartitionIndex;
use std::mem::take;
use wire::messages::add_partitions_to_txn_response::AddPartitionsToTxnResult;
use wire::messages::consumer_group_describe_response::DescribedGroup as DescribedConsumerGroup;
use wire::messages::create_topics_request::CreatableTopic;
use wire::messages::delete_groups_response::DeletableGroupResult;
use wire::messages::describe_groups_response::DescribedGroup;
use wire::messages::describe_share_group_offsets_response::DescribeShareGroupOffsetsResponseGroup;
use wire::messages::list_groups_response::ListedGroup;
use wire::messages::offset_fetch_response::OffsetFetchResponseGroup;
use wire::messages::share_group_describe_response::DescribedGroup as DescribedShareGroup;
use wire::messages::streams_group_describe_response::DescribedGroup as DescribedStreamsGroup;
use wire::messages::{
    ConsumerGroupHeartbeatResponse, JoinGroupResponse, LeaveGroupResponse, OffsetDeleteResponse,
    ShareGroupHeartbeatResponse, StreamsGroupHeartbeatResponse, SyncGroupResponse, describe_transactions_response,
    list_transactions_response,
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
    /// The response to a member of a streams group whose internal topics have to be created.
    MissingTopics(WaitingClient, Box<StreamsGroupHeartbeatResponse>, Vec<CreatableTopic>),
    Part(CombinedId, ResponsePart),
    Share(ShareReply),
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
    DescribedConsumers(usize, Box<DescribedConsumerGroup>),
    DescribedStreams(usize, Box<DescribedStreamsGroup>),
    DescribedShare(usize, Box<DescribedShareGroup>),
    ShareOffsets(usize, DescribeShareGroupOffsetsResponseGroup),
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
        match &mut self {
            Reply::Whole(_, response) => fail_response(response, error),
            Reply::MissingTopics(client, response, _) => {
                return Reply::whole(*client, take(&mut **response)).failed(error);
            }
            Reply::Part(_, part) => fail_part(part, error),
            Reply::Share(reply) => reply.fail(error),
            Reply::MarkersWritten(_) => unreachable!("this notice does not wait for records"),
            Reply::Call(_, answer) => *answer = CallAnswer::not_stored(error),
            Reply::Marker(_, _, result) => *result = error,
        }
        self
    }
}

/// The runtime gives UNKNOWN_SERVER_ERROR for records that are too large. Its other errors need no message.
pub(crate) fn why_not_stored(error: ErrorCode) -> Option<KafkaString> {
    let text = "The records of the member do not fit into a batch of __consumer_offsets. Raise max.message.bytes of \
                that topic, or use more members.";
    (error == ErrorCode::UnknownServerError).then(|| KafkaString::from_static(text))
}

fn fail_item(code: &mut i16, error: ErrorCode) {
    if *code == ErrorCode::None.code() {
        *code = error.code();
    }
}

fn fail_response(response: &mut ResponseKind, error: ErrorCode) {
    let error_code = error.code();
    match response {
        ResponseKind::OffsetCommit(response) => {
            let partitions = response.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
            partitions.for_each(|partition| fail_item(&mut partition.error_code, error));
        }
        ResponseKind::TxnOffsetCommit(response) => {
            // The runtime gives UNKNOWN_SERVER_ERROR for records that are too large. That would end the producer.
            let is_too_large = error == ErrorCode::UnknownServerError;
            let error = if is_too_large { ErrorCode::InvalidCommitOffsetSize } else { error };
            let partitions = response.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
            partitions.for_each(|partition| fail_item(&mut partition.error_code, error));
        }
        ResponseKind::Heartbeat(response) => response.error_code = error_code,
        ResponseKind::OffsetDelete(response) => *response = OffsetDeleteResponse { error_code, ..Default::default() },
        ResponseKind::JoinGroup(response) => *response = JoinGroupResponse { error_code, ..Default::default() },
        ResponseKind::SyncGroup(response) => *response = SyncGroupResponse { error_code, ..Default::default() },
        ResponseKind::LeaveGroup(response) => *response = LeaveGroupResponse { error_code, ..Default::default() },
        ResponseKind::ConsumerGroupHeartbeat(response) => {
            *response = ConsumerGroupHeartbeatResponse {
                error_code,
                error_message: why_not_stored(error),
                ..Default::default()
            }
        }
        ResponseKind::StreamsGroupHeartbeat(response) => {
            *response =
                StreamsGroupHeartbeatResponse { error_code, error_message: why_not_stored(error), ..Default::default() }
        }
        ResponseKind::ShareGroupHeartbeat(response) => {
            *response =
                ShareGroupHeartbeatResponse { error_code, error_message: why_not_stored(error), ..Default::default() }
        }
        other => unreachable!("{} does not wait for records", other.api()),
    }
}

fn fail_part(part: &mut ResponsePart, error: ErrorCode) {
    let error_code = error.code();
    match part {
        ResponsePart::Fetched(_, group) => {
            *group = OffsetFetchResponseGroup { group_id: take(&mut group.group_id), error_code, ..Default::default() };
        }
        ResponsePart::Described(groups) => {
            for (_, group) in groups {
                *group = DescribedGroup { group_id: take(&mut group.group_id), error_code, ..Default::default() };
            }
        }
        ResponsePart::DescribedConsumers(_, group) => {
            **group = ModernDescription::refused(take(&mut group.group_id), error, None)
        }
        ResponsePart::DescribedStreams(_, group) => {
            **group = ModernDescription::refused(take(&mut group.group_id), error, None)
        }
        ResponsePart::DescribedShare(_, group) => {
            **group = ModernDescription::refused(take(&mut group.group_id), error, None)
        }
        ResponsePart::Deleted(results) => {
            results.iter_mut().for_each(|(_, result)| fail_item(&mut result.error_code, error))
        }
        ResponsePart::Listed(groups) => *groups = Err(error),
        ResponsePart::DescribedTransactions(states) => {
            for (_, state) in states {
                *state = describe_transactions_response::TransactionState {
                    transactional_id: take(&mut state.transactional_id),
                    error_code: CallAnswer::not_stored(error).error().code(),
                    ..Default::default()
                };
            }
        }
        // The client asks every node, so it expects no NOT_COORDINATOR.
        ResponsePart::ListedTransactions(states) => *states = Err(ErrorCode::CoordinatorNotAvailable),
        ResponsePart::Added(..) | ResponsePart::Marked(..) | ResponsePart::ShareOffsets(..) => {
            unreachable!("this part of a response does not wait for records")
        }
    }
}

/// A group in the response to ConsumerGroupDescribe, StreamsGroupDescribe or ShareGroupDescribe.
pub(crate) trait ModernDescription {
    fn refused(group_id: KafkaString, error: ErrorCode, error_message: Option<KafkaString>) -> Self;
    fn into_part(self, position: usize) -> ResponsePart;
}

impl ModernDescription for DescribedConsumerGroup {
    fn refused(group_id: KafkaString, error: ErrorCode, error_message: Option<KafkaString>) -> Self {
        Self { group_id, error_code: error.code(), error_message, ..Default::default() }
    }

    fn into_part(self, position: usize) -> ResponsePart {
        ResponsePart::DescribedConsumers(position, Box::new(self))
    }
}

impl ModernDescription for DescribedStreamsGroup {
    fn refused(group_id: KafkaString, error: ErrorCode, error_message: Option<KafkaString>) -> Self {
        Self { group_id, error_code: error.code(), error_message, ..Default::default() }
    }

    fn into_part(self, position: usize) -> ResponsePart {
        ResponsePart::DescribedStreams(position, Box::new(self))
    }
}

impl ModernDescription for DescribedShareGroup {
    fn refused(group_id: KafkaString, error: ErrorCode, message: Option<KafkaString>) -> Self {
        let refusal = ShareError { error, message };
        let error_message = if refusal.is_temporary() { refusal.text() } else { refusal.message };
        Self { group_id, error_code: error.code(), error_message, ..Default::default() }
    }

    fn into_part(self, position: usize) -> ResponsePart {
        ResponsePart::DescribedShare(position, Box::new(self))
    }
}
