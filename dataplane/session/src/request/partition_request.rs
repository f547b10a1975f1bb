//! Requests that the cores of their partitions answer, other than Fetch. The response is filled as the cores answer.

use crate::cluster::client_view::ClientView;
use crate::context::NodeContext;
use crate::produce::PendingProduce;
use crate::request::RequestInfo;
use crate::request::errors;
use crate::request::log_dirs_query::LogDirsQuery;
use crate::request::producers_query::ProducersQuery;
use crate::request::questions::Questions;
use crate::request::response::response_bytes;
use access::{AclOperation, AclResource, Rights};
use arena::BufferRef;
use base::{ColdSort, CoreId, LeaderEpoch, Monotonic, NodeId, Offset};
use handoff::*;
use std::collections::{HashMap, HashSet};
use std::time::Duration;
use wire::messages::delete_records_response::{DeleteRecordsPartitionResult, DeleteRecordsTopicResult};
use wire::messages::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use wire::messages::offset_for_leader_epoch_response::{EpochEndOffset, OffsetForLeaderTopicResult};
use wire::messages::*;
use wire::{ApiKey, DecodeError, Decoder, ErrorCode, ErrorSet, Message};

/// From this version on, a ListOffsets response has the leader epoch of the record.
const LIST_OFFSETS_EPOCH_SINCE: i16 = 4;

#[derive(Debug)]
pub enum PartitionRequest {
    Produce(PendingProduce),
    ListOffsets {
        reader: ReaderKind,
        version: i16,
        time: SearchTime,
        questions: Questions<ListOffsetsPartitionResponse, ListOffsetsEntry>,
    },
    EpochEnds(Questions<EpochEndOffset, EpochEndsEntry>),
    DeleteRecords {
        deadline: Monotonic,
        questions: Questions<DeleteRecordsPartitionResult, DeleteRecordsEntry>,
    },
    Producers(ProducersQuery),
    LogDirs(LogDirsQuery),
    /// A DescribeLogDirs of a client that may not describe the cluster.
    DeniedLogDirs,
}

impl PartitionRequest {
    /// Reads a request from its frame. The decoder is at the body. `began` is when the request began: its deadline
    /// counts from then.
    pub fn read(
        node: &NodeContext,
        rights: &Rights,
        info: RequestInfo,
        frame: &[u8],
        began: Monotonic,
        d: &mut Decoder<'_>,
    ) -> Result<PartitionRequest, DecodeError> {
        let (cluster, version) = (node.client_view(info.listener), info.version);
        Ok(match info.api {
            ApiKey::Produce => {
                PartitionRequest::Produce(PendingProduce::read(cluster, rights, node.cores, info, frame, began, d)?)
            }
            ApiKey::ListOffsets => list_offsets(cluster, rights, version, began, &Message::decode(d, version)?),
            ApiKey::OffsetForLeaderEpoch => epoch_ends(cluster, rights, &Message::decode(d, version)?),
            ApiKey::DeleteRecords => delete_records(cluster, rights, began, &Message::decode(d, version)?),
            ApiKey::DescribeProducers => {
                PartitionRequest::Producers(ProducersQuery::new(cluster, rights, &Message::decode(d, version)?))
            }
            ApiKey::DescribeLogDirs => LogDirsQuery::new(node, rights, &Message::decode(d, version)?)
                .map_or(PartitionRequest::DeniedLogDirs, PartitionRequest::LogDirs),
            other => unreachable!("{other:?} is not answered by partitions"),
        })
    }

    /// How many partitions and producers the response has.
    pub fn item_count(&self) -> usize {
        match self {
            PartitionRequest::Produce(produce) => produce.partition_count(),
            PartitionRequest::ListOffsets { questions, .. } => questions.partition_count(),
            PartitionRequest::EpochEnds(questions) => questions.partition_count(),
            PartitionRequest::DeleteRecords { questions, .. } => questions.partition_count(),
            PartitionRequest::Producers(query) => query.item_count(),
            PartitionRequest::DeniedLogDirs => 0,
            PartitionRequest::LogDirs(query) => query.partition_count(),
        }
    }

    /// Whether the frame of the request is still needed.
    pub fn needs_frame(&self) -> bool {
        matches!(self, PartitionRequest::Produce(produce) if produce.has_unsent())
    }

    /// Sends the next commands. `frame` is the request. Returns how many commands are outstanding then: none when all
    /// partitions have answered. Only a Produce may have outstanding ones before.
    pub fn send_commands(
        &mut self,
        request_id: PendingRequestId,
        outstanding: usize,
        frame: &BufferRef,
        commands: &mut Vec<(CoreId, Command)>,
    ) -> usize {
        match self {
            PartitionRequest::Produce(produce) => produce.send_commands(request_id, outstanding, frame, commands),
            PartitionRequest::ListOffsets { reader, version, time, questions } => {
                let (reader, version) = (*reader, *version);
                questions.send(commands, |entries| {
                    Command::ListOffsets(ListOffsets { request_id, reader, version, time: *time, entries })
                })
            }
            PartitionRequest::EpochEnds(questions) => {
                let command = |entries| Command::EpochEnds(EpochEnds { request_id, entries });
                questions.send(commands, command)
            }
            PartitionRequest::DeleteRecords { deadline, questions } => {
                let deadline = *deadline;
                let command = |entries| Command::DeleteRecords(DeleteRecords { request_id, deadline, entries });
                questions.send(commands, command)
            }
            PartitionRequest::Producers(query) => query.send_commands(request_id, commands),
            PartitionRequest::DeniedLogDirs => 0,
            PartitionRequest::LogDirs(query) => query.send_commands(request_id, commands),
        }
    }

    /// Takes answers. Returns whether they were the last ones to their command.
    pub fn on_outcome(&mut self, outcome: Outcome) -> bool {
        match (self, outcome) {
            (PartitionRequest::Produce(produce), Outcome::Produced { last, entries, .. }) => {
                produce.on_produced(entries);
                return last;
            }
            (PartitionRequest::ListOffsets { version, questions, .. }, Outcome::OffsetsListed { entries, .. }) => {
                questions.fill(entries, |answer, result| fill_offset(answer, *version, result));
            }
            (PartitionRequest::EpochEnds(questions), Outcome::EpochEnds { entries, .. }) => {
                questions.fill(entries, |answer, result| match result {
                    Ok(found) => {
                        answer.leader_epoch = found.epoch.map_or(-1, |epoch| epoch.0);
                        answer.end_offset = found.end.map_or(-1, |end| end.0);
                    }
                    Err(error) => answer.error_code = errors::of_partition(error).code(),
                });
            }
            (PartitionRequest::DeleteRecords { questions, .. }, Outcome::RecordsDeleted { entries, .. }) => {
                questions.fill(entries, |answer, result| match result {
                    Ok(low_watermark) => answer.low_watermark = low_watermark.0,
                    Err(error) => answer.error_code = errors::of_delete_records(error).code(),
                });
            }
            (PartitionRequest::Producers(query), Outcome::ProducersDescribed { entries, .. }) => {
                entries.into_iter().for_each(|(index, result)| query.on_described(index, result));
            }
            (PartitionRequest::LogDirs(query), Outcome::LogsDescribed { logs, drive, .. }) => {
                query.on_described(drive, logs)
            }
            (request, outcome) => panic!("{outcome:?} does not answer {request:?}"),
        }
        true
    }

    /// The response, once all partitions have answered, and its errors. `None` if the client wants no response.
    pub fn finish(self, node: &NodeContext, info: RequestInfo) -> (Option<Vec<u8>>, ErrorSet) {
        let bytes = match self {
            PartitionRequest::Produce(produce) => return produce.finish(node.client_view(info.listener), info),
            PartitionRequest::ListOffsets { questions, .. } => {
                let topic = |name, partitions| ListOffsetsTopicResponse { name, partitions, ..Default::default() };
                let topics = questions.into_topics(topic);
                response_bytes(info, &ListOffsetsResponse { topics, ..Default::default() })
            }
            PartitionRequest::EpochEnds(questions) => {
                let topic = |topic, partitions| OffsetForLeaderTopicResult { topic, partitions, ..Default::default() };
                let topics = questions.into_topics(topic);
                response_bytes(info, &OffsetForLeaderEpochResponse { topics, ..Default::default() })
            }
            PartitionRequest::DeleteRecords { questions, .. } => {
                let topic = |name, partitions| DeleteRecordsTopicResult { name, partitions, ..Default::default() };
                let topics = questions.into_topics(topic);
                response_bytes(info, &DeleteRecordsResponse { topics, ..Default::default() })
            }
            PartitionRequest::Producers(query) => response_bytes(info, &query.into_response()),
            PartitionRequest::DeniedLogDirs => {
                let error_code = ErrorCode::ClusterAuthorizationFailed.code();
                response_bytes(info, &DescribeLogDirsResponse { error_code, ..Default::default() })
            }
            PartitionRequest::LogDirs(query) => response_bytes(info, &query.response(node)),
        };
        (Some(bytes.frame), bytes.errors)
    }
}

/// Each topic, and whether it is allowed. As in Kafka, the allowed ones come first.
fn allowed_first<T>(topics: &[T], is_allowed: impl Fn(&T) -> bool) -> Vec<(&T, bool)> {
    let mut topics: Vec<_> = topics.iter().map(|topic| (topic, is_allowed(topic))).collect();
    topics.cold_sort_by_key(|(_, is_allowed)| !is_allowed);
    topics
}

fn epoch(epoch: i32) -> Option<LeaderEpoch> {
    (epoch >= 0).then_some(LeaderEpoch(epoch))
}

fn list_offsets(
    cluster: ClientView<'_>,
    rights: &Rights,
    version: i16,
    began: Monotonic,
    request: &ListOffsetsRequest,
) -> PartitionRequest {
    let reader = match request.replica_id {
        -2 => ReaderKind::Debugging,
        node if node >= 0 => ReaderKind::Follower(NodeId(node)),
        _ if request.isolation_level == 1 => ReaderKind::Consumer(Isolation::ReadCommitted),
        _ => ReaderKind::Consumer(Isolation::ReadUncommitted),
    };
    let mut times: HashMap<(&str, i32), u32> = HashMap::new();
    for topic in &request.topics {
        for partition in &topic.partitions {
            *times.entry((topic.name.as_str(), partition.partition_index)).or_default() += 1;
        }
    }
    let mut questions = Questions::new();
    let may_describe = |name: &str| rights.allows(AclOperation::Describe, AclResource::Topic(name));
    for (topic, is_allowed) in allowed_first(&request.topics, |topic| may_describe(&topic.name)) {
        let mut seen = HashSet::new();
        for partition in &topic.partitions {
            let index = partition.partition_index;
            // A partition that the request names twice gets one error.
            if is_allowed && !seen.insert(index) {
                continue;
            }
            let mut answer = ListOffsetsPartitionResponse {
                partition_index: index,
                timestamp: -1,
                offset: -1,
                leader_epoch: -1,
                ..Default::default()
            };
            let location = cluster.locate_replica_by_name(&topic.name, index);
            match (location, offset_query(partition.timestamp, version)) {
                _ if !is_allowed => answer.error_code = ErrorCode::TopicAuthorizationFailed.code(),
                _ if times[&(topic.name.as_str(), index)] > 1 => {
                    answer.error_code = ErrorCode::InvalidRequest.code();
                }
                (_, None) => answer.error_code = ErrorCode::UnsupportedVersion.code(),
                (Err(error), _) => answer.error_code = error.code(),
                (Ok((partition_id, core)), Some(query)) => {
                    let current_epoch = epoch(partition.current_leader_epoch);
                    let entry = |index| ListOffsetsEntry { index, partition: partition_id, current_epoch, query };
                    questions.ask(core, entry);
                }
            }
            questions.push(answer);
        }
        questions.end_topic(&topic.name);
    }
    let timeout = (request.timeout_ms > 0).then(|| Duration::from_millis(request.timeout_ms as u64));
    PartitionRequest::ListOffsets { reader, version, time: SearchTime { began, timeout }, questions }
}

/// What a timestamp asks for. The negative ones have special meanings. `None` if the version does not have that meaning
/// yet.
fn offset_query(timestamp: i64, version: i16) -> Option<OffsetQuery> {
    let (query, since) = match timestamp {
        -1 => (OffsetQuery::Latest, 1),
        -2 => (OffsetQuery::Earliest, 1),
        -3 => (OffsetQuery::MaxTimestamp, 7),
        -4 => (OffsetQuery::EarliestLocal, 8),
        -5 => (OffsetQuery::LatestTiered, 9),
        -6 => (OffsetQuery::EarliestPendingUpload, 11),
        at => (OffsetQuery::At(at), 1),
    };
    (version >= since).then_some(query)
}

fn fill_offset(
    answer: &mut ListOffsetsPartitionResponse,
    version: i16,
    result: Result<ListedOffset, ListOffsetsError>,
) {
    match result {
        Ok(listed) => {
            answer.offset = listed.offset.map_or(-1, |offset| offset.0);
            answer.timestamp = listed.timestamp.unwrap_or(-1);
            if version >= LIST_OFFSETS_EPOCH_SINCE {
                answer.leader_epoch = listed.epoch.map_or(-1, |epoch| epoch.0);
            }
        }
        Err(error) => answer.error_code = errors::of_list_offsets(error).code(),
    }
}

fn epoch_ends(cluster: ClientView<'_>, rights: &Rights, request: &OffsetForLeaderEpochRequest) -> PartitionRequest {
    let mut questions = Questions::new();
    let is_broker = rights.allows_quietly(AclOperation::ClusterAction, AclResource::Cluster);
    let may_describe = |name: &str| is_broker || rights.allows(AclOperation::Describe, AclResource::Topic(name));
    for (topic, is_allowed) in allowed_first(&request.topics, |topic| may_describe(&topic.topic)) {
        for partition in &topic.partitions {
            let index = partition.partition;
            let mut answer =
                EpochEndOffset { partition: index, leader_epoch: -1, end_offset: -1, ..Default::default() };
            match cluster.locate_replica_by_name(&topic.topic, index) {
                _ if !is_allowed => answer.error_code = ErrorCode::TopicAuthorizationFailed.code(),
                Err(error) => answer.error_code = error.code(),
                Ok((id, core)) => questions.ask(core, |index| EpochEndsEntry {
                    index,
                    partition: id,
                    current_epoch: epoch(partition.current_leader_epoch),
                    epoch: LeaderEpoch(partition.leader_epoch),
                }),
            }
            questions.push(answer);
        }
        questions.end_topic(&topic.topic);
    }
    PartitionRequest::EpochEnds(questions)
}

fn delete_records(
    cluster: ClientView<'_>,
    rights: &Rights,
    began: Monotonic,
    request: &DeleteRecordsRequest,
) -> PartitionRequest {
    let mut questions = Questions::new();
    for topic in &request.topics {
        let is_allowed = rights.allows(AclOperation::Delete, AclResource::Topic(&topic.name));
        // Clients may not delete records of the coordinators' topics.
        let is_internal = cluster.view.topic(&topic.name).is_some_and(|topic| topic.is_internal());
        for partition in &topic.partitions {
            let partition_index = partition.partition_index;
            let mut answer = DeleteRecordsPartitionResult { partition_index, low_watermark: -1, ..Default::default() };
            match cluster.locate_by_name(&topic.name, partition_index) {
                _ if !is_allowed => answer.error_code = ErrorCode::TopicAuthorizationFailed.code(),
                Err(error) => answer.error_code = error.code(),
                Ok(_) if is_internal => answer.error_code = ErrorCode::InvalidTopicException.code(),
                Ok(_) if partition.offset < -1 => answer.error_code = ErrorCode::OffsetOutOfRange.code(),
                Ok((id, core)) => {
                    let before = (partition.offset >= 0).then_some(Offset(partition.offset));
                    questions.ask(core, |index| DeleteRecordsEntry { index, partition: id, before });
                }
            }
            questions.push(answer);
        }
        questions.end_topic(&topic.name);
    }
    let deadline = began + Duration::from_millis(request.timeout_ms.max(0) as u64);
    PartitionRequest::DeleteRecords { deadline, questions }
}
