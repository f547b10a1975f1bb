//! Combines responses from the parts of several shards, and fits responses to the version of the request.

use crate::group::no_offset;
use crate::messages::{Output, TopicLookup};
use crate::response::{CombinedId, ResponsePart, WaitingClient};
use crate::transaction_terms::PartitionName;
use access::{AclOperation, AclResource, Rights};
use base::{SortedMap, Uuid};
use wire::messages::add_partitions_to_txn_response::AddPartitionsToTxnResult;
use wire::messages::delete_groups_response::DeletableGroupResult;
use wire::messages::describe_groups_response::DescribedGroup;
use wire::messages::describe_share_group_offsets_response::DescribeShareGroupOffsetsResponseGroup;
use wire::messages::describe_transactions_response::TransactionState;
use wire::messages::list_groups_response::ListedGroup;
use wire::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use wire::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions, OffsetFetchResponseTopic,
    OffsetFetchResponseTopics,
};
use wire::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use wire::messages::{
    AddPartitionsToTxnResponse, ConsumerGroupDescribeResponse, DeleteGroupsResponse, DescribeGroupsResponse,
    DescribeShareGroupOffsetsResponse, DescribeTransactionsResponse, LeaveGroupResponse, ListGroupsResponse,
    ListTransactionsResponse, OffsetFetchResponse, ShareGroupDescribeResponse, StreamsGroupDescribeResponse,
    WriteTxnMarkersResponse, consumer_group_describe_response, share_group_describe_response,
    streams_group_describe_response,
};
use wire::{ErrorCode, ResponseKind};

/// From this version on, the protocol name in JoinGroup may be null.
const NULL_PROTOCOL_SINCE: i16 = 7;
/// From this version on, LeaveGroup names several members (KIP-345).
pub(crate) const LEAVES_SEVERAL_SINCE: i16 = 3;
/// From this version on, OffsetFetch has an error code for the whole response.
const FETCH_ERROR_SINCE: i16 = 2;
/// From this version on, OffsetFetch has several groups.
pub(crate) const FETCHES_GROUPS_SINCE: i16 = 8;
/// From this version on, OffsetFetch has topic ids.
pub(crate) const TOPIC_IDS_SINCE: i16 = 10;
/// From this version on, AddPartitionsToTxn has several transactions, and only brokers send it (KIP-890).
pub(crate) const BATCHED_ADD_SINCE: i16 = 4;
/// From this version on, clients expect COORDINATOR_LOAD_IN_PROGRESS from TxnOffsetCommit.
const COMMIT_KNOWS_LOADING_SINCE: i16 = 2;

/// Fits a response to the version of the request.
pub(crate) fn in_version(response: ResponseKind, version: i16) -> ResponseKind {
    match response {
        ResponseKind::JoinGroup(mut response) => {
            // Old versions have an empty name instead of null.
            let name = response.protocol_name.take().filter(|name| !name.is_empty());
            response.protocol_name = if version < NULL_PROTOCOL_SINCE { Some(name.unwrap_or_default()) } else { name };
            response.into()
        }
        ResponseKind::LeaveGroup(response) if version < LEAVES_SEVERAL_SINCE => {
            // Old versions name one member, whose error is that of the response.
            let own = response.members.first().map_or(0, |member| member.error_code);
            let error_code = if response.error_code == 0 { own } else { response.error_code };
            LeaveGroupResponse { error_code, ..Default::default() }.into()
        }
        ResponseKind::TxnOffsetCommit(mut response) if version < COMMIT_KNOWS_LOADING_SINCE => {
            let partitions = response.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
            let loading = partitions.filter(|one| one.error_code == ErrorCode::CoordinatorLoadInProgress.code());
            loading.for_each(|one| one.error_code = ErrorCode::CoordinatorNotAvailable.code());
            response.into()
        }
        other => other,
    }
}

/// Responses that wait for parts from several shards.
#[derive(Debug, Default)]
pub(crate) struct CombinedResponses {
    waiting: SortedMap<CombinedId, CombinedResponse>,
    last_id: u64,
}

#[derive(Debug)]
struct CombinedResponse {
    client: WaitingClient,
    missing_parts: usize,
    parts: Parts,
}

/// The parts of a response, in the order of the request.
#[derive(Debug)]
pub(crate) enum Parts {
    Fetch(Vec<FetchedGroup>, Rights),
    Describe {
        groups: Vec<Option<DescribedGroup>>,
        /// Set if the client asks for its authorized operations.
        rights: Option<Rights>,
    },
    DescribeConsumers(SortedMap<usize, consumer_group_describe_response::DescribedGroup>),
    DescribeStreams(SortedMap<usize, streams_group_describe_response::DescribedGroup>),
    DescribeShare(SortedMap<usize, share_group_describe_response::DescribedGroup>),
    ShareOffsets(SortedMap<usize, DescribeShareGroupOffsetsResponseGroup>),
    Delete(Vec<Option<DeletableGroupResult>>),
    List(Result<Vec<ListedGroup>, ErrorCode>),
    Add(Vec<Option<AddPartitionsToTxnResult>>),
    /// By producer id.
    Markers(SortedMap<i64, SortedMap<PartitionName, ErrorCode>>),
    DescribeTransactions(Vec<Option<TransactionState>>),
    ListTransactions(ListTransactionsResponse),
}

#[derive(Debug)]
pub(crate) struct FetchedGroup {
    pub request: OffsetFetchRequestGroup,
    /// Results for topics that do not exist, or that the client may not see.
    pub refused: Vec<OffsetFetchResponseTopics>,
    pub response: Option<OffsetFetchResponseGroup>,
}

impl FetchedGroup {
    /// A request for all topics gets those that the client may see. Named topics were checked before.
    fn hide_topics(&mut self, rights: &Rights) {
        if let (None, Some(response)) = (&self.request.topics, &mut self.response) {
            response.topics.retain(|it| rights.allows_quietly(AclOperation::Describe, AclResource::Topic(&it.name)));
        }
    }
}

impl CombinedResponses {
    /// Starts a response that waits for `missing_parts` parts.
    pub fn begin(&mut self, client: WaitingClient, missing_parts: usize, parts: Parts) -> CombinedId {
        self.last_id += 1;
        self.waiting.insert(CombinedId(self.last_id), CombinedResponse { client, missing_parts, parts });
        CombinedId(self.last_id)
    }

    /// The response waits for one more part.
    pub fn expect_part(&mut self, id: CombinedId) {
        self.waiting.get_mut(&id).expect("a response waits until it has all parts").missing_parts += 1;
    }

    pub fn add_part(&mut self, id: CombinedId, part: ResponsePart) {
        let response = self.waiting.get_mut(&id).expect("a response waits until it has all parts");
        response.missing_parts -= 1;
        response.parts.add(part);
    }

    /// Ends a response if no parts are missing.
    pub fn finish(&mut self, id: CombinedId, topics: &dyn TopicLookup) -> Option<Output> {
        if self.waiting.get(&id)?.missing_parts > 0 {
            return None;
        }
        let CombinedResponse { client: WaitingClient { token, version }, parts, .. } = self.waiting.remove(&id)?;
        let response = match parts {
            Parts::Fetch(mut groups, rights) => {
                groups.iter_mut().for_each(|group| group.hide_topics(&rights));
                fetch_response(groups, version, topics)
            }
            Parts::Describe { groups, rights } => {
                let mut groups: Vec<DescribedGroup> = groups.into_iter().flatten().collect();
                for group in groups.iter_mut().filter(|group| group.error_code == 0) {
                    let Some(rights) = &rights else { break };
                    group.authorized_operations = rights.authorized_operations(AclResource::Group(&group.group_id));
                }
                DescribeGroupsResponse { groups, ..Default::default() }.into()
            }
            Parts::DescribeConsumers(groups) => {
                ConsumerGroupDescribeResponse { groups: groups.into_values().collect(), ..Default::default() }.into()
            }
            Parts::DescribeStreams(groups) => {
                StreamsGroupDescribeResponse { groups: groups.into_values().collect(), ..Default::default() }.into()
            }
            Parts::DescribeShare(groups) => {
                ShareGroupDescribeResponse { groups: groups.into_values().collect(), ..Default::default() }.into()
            }
            Parts::ShareOffsets(groups) => {
                DescribeShareGroupOffsetsResponse { groups: groups.into_values().collect(), ..Default::default() }
                    .into()
            }
            Parts::Delete(results) => {
                DeleteGroupsResponse { results: results.into_iter().flatten().collect(), ..Default::default() }.into()
            }
            Parts::List(Ok(groups)) => ListGroupsResponse { groups, ..Default::default() }.into(),
            Parts::List(Err(error)) => ListGroupsResponse { error_code: error.code(), ..Default::default() }.into(),
            Parts::Add(results) => add_response(results.into_iter().flatten().collect(), version).into(),
            Parts::Markers(results) => {
                let markers = results.into_iter().map(marker_result).collect();
                WriteTxnMarkersResponse { markers, ..Default::default() }.into()
            }
            Parts::DescribeTransactions(states) => {
                let transaction_states = states.into_iter().flatten().collect();
                DescribeTransactionsResponse { transaction_states, ..Default::default() }.into()
            }
            Parts::ListTransactions(response) => response.into(),
        };
        Some(Output::Respond { token, response })
    }
}

impl Parts {
    fn add(&mut self, part: ResponsePart) {
        match (self, part) {
            (Parts::Fetch(groups, _), ResponsePart::Fetched(position, response)) => {
                groups[position].response = Some(response);
            }
            (Parts::Describe { groups, .. }, ResponsePart::Described(part)) => {
                part.into_iter().for_each(|(position, group)| groups[position] = Some(group));
            }
            (Parts::DescribeConsumers(groups), ResponsePart::DescribedConsumers(position, group)) => {
                groups.insert(position, *group);
            }
            (Parts::DescribeStreams(groups), ResponsePart::DescribedStreams(position, group)) => {
                groups.insert(position, *group);
            }
            (Parts::DescribeShare(groups), ResponsePart::DescribedShare(position, group)) => {
                groups.insert(position, *group);
            }
            (Parts::ShareOffsets(groups), ResponsePart::ShareOffsets(position, group)) => {
                groups.insert(position, group);
            }
            (Parts::Delete(results), ResponsePart::Deleted(part)) => {
                part.into_iter().for_each(|(position, result)| results[position] = Some(result));
            }
            (Parts::List(all), ResponsePart::Listed(part)) => match (all.as_mut(), part) {
                (Ok(all), Ok(part)) => all.extend(part),
                (Ok(_), Err(error)) => *all = Err(error),
                (Err(_), _) => {}
            },
            (Parts::Add(results), ResponsePart::Added(position, result)) => results[position] = Some(result),
            (Parts::Markers(all), ResponsePart::Marked(producer_id, results)) => {
                all.entry(producer_id).or_default().extend(results);
            }
            (Parts::DescribeTransactions(states), ResponsePart::DescribedTransactions(part)) => {
                part.into_iter().for_each(|(position, state)| states[position] = Some(state));
            }
            (Parts::ListTransactions(response), ResponsePart::ListedTransactions(part)) => match part {
                Ok(states) if response.error_code == 0 => response.transaction_states.extend(states),
                Ok(_) => {}
                Err(error) => *response = ListTransactionsResponse { error_code: error.code(), ..Default::default() },
            },
            _ => unreachable!("a part of a response belongs to another API"),
        }
    }
}

fn add_response(results: Vec<AddPartitionsToTxnResult>, version: i16) -> AddPartitionsToTxnResponse {
    if version >= BATCHED_ADD_SINCE {
        return AddPartitionsToTxnResponse { results_by_transaction: results, ..Default::default() };
    }
    let results_by_topic_v3_and_below = results.into_iter().flat_map(|only| only.topic_results).collect();
    AddPartitionsToTxnResponse { results_by_topic_v3_and_below, ..Default::default() }
}

fn marker_result((producer_id, results): (i64, SortedMap<PartitionName, ErrorCode>)) -> WritableTxnMarkerResult {
    let mut topics: Vec<WritableTxnMarkerTopicResult> = Vec::new();
    for (PartitionName { topic: name, index }, error) in results {
        let (partition_index, error_code) = (index.0, error.code());
        let result = WritableTxnMarkerPartitionResult { partition_index, error_code, ..Default::default() };
        match topics.last_mut().filter(|last| last.name == name) {
            Some(last) => last.partitions.push(result),
            None => topics.push(WritableTxnMarkerTopicResult { name, partitions: vec![result], ..Default::default() }),
        }
    }
    WritableTxnMarkerResult { producer_id, topics, ..Default::default() }
}

fn fetch_response(groups: Vec<FetchedGroup>, version: i16, topics: &dyn TopicLookup) -> ResponseKind {
    let finished = groups.into_iter().map(|group| group_response(group, version, topics));
    if version >= FETCHES_GROUPS_SINCE {
        return OffsetFetchResponse { groups: finished.collect(), ..Default::default() }.into();
    }
    let mut response = OffsetFetchResponse::default();
    for group in finished {
        response.error_code = group.error_code;
        response.topics = group.topics.into_iter().map(old_topic).collect();
    }
    response.into()
}

fn group_response(group: FetchedGroup, version: i16, topics: &dyn TopicLookup) -> OffsetFetchResponseGroup {
    let mut response = group.response.unwrap_or_default();
    if response.error_code != 0 {
        if version < FETCH_ERROR_SINCE {
            let error = ErrorCode::from_code(response.error_code).unwrap_or(ErrorCode::UnknownServerError);
            response.topics = group.request.topics.iter().flatten().map(|topic| refused_topic(topic, error)).collect();
        }
        return response;
    }
    if version >= TOPIC_IDS_SINCE {
        // If the request names no topics, the response needs their ids. Topics that no longer exist are left out.
        for topic in response.topics.iter_mut().filter(|topic| topic.topic_id.is_zero()) {
            topic.topic_id = topics.id(&topic.name).map_or(Uuid::ZERO, |id| id.0);
        }
        response.topics.retain(|topic| !topic.topic_id.is_zero());
    }
    response.topics.extend(group.refused);
    response
}

/// The error for every requested partition of a topic.
pub(crate) fn refused_topic(topic: &OffsetFetchRequestTopics, error: ErrorCode) -> OffsetFetchResponseTopics {
    OffsetFetchResponseTopics {
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        partitions: topic.partition_indexes.iter().map(|index| no_offset(*index, error)).collect(),
        ..Default::default()
    }
}

/// A topic in the form of versions that have one group.
fn old_topic(topic: OffsetFetchResponseTopics) -> OffsetFetchResponseTopic {
    let old = |partition: OffsetFetchResponsePartitions| OffsetFetchResponsePartition {
        partition_index: partition.partition_index,
        committed_offset: partition.committed_offset,
        committed_leader_epoch: partition.committed_leader_epoch,
        metadata: partition.metadata,
        error_code: partition.error_code,
        ..Default::default()
    };
    OffsetFetchResponseTopic {
        name: topic.name,
        partitions: topic.partitions.into_iter().map(old).collect(),
        ..Default::default()
    }
}
