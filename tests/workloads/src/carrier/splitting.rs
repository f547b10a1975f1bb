//! Splits a request into parts for several brokers, and joins their responses.

use super::routes::{Routes, Subject};
use crate::{History, VersionedRequest};
use base::{NodeId, SortedMap};
use wire::messages::produce_request::TopicProduceData;
use wire::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use wire::messages::{FetchRequest, FetchResponse, OffsetFetchRequest, ProduceRequest, ProduceResponse};
use wire::{ErrorCode, KafkaString, RequestKind, ResponseKind};

/// The last version of Fetch with topic names. It has leader epochs, without which a consumer could read from a
/// deposed leader.
const FETCH_VERSION: i16 = 12;

#[derive(Debug)]
pub struct Part {
    /// `None` if the client knows no leader or coordinator.
    pub broker: Option<NodeId>,
    pub request: VersionedRequest,
}

/// Copies a request for each leader, with only the partitions of that leader.
macro_rules! by_leader {
    ($request:expr, $topics:ident, $partitions:ident, |$topic:ident, $partition:ident| $leader:expr) => {{
        let mut parts = SortedMap::new();
        for $topic in &$request.$topics {
            for $partition in &$topic.$partitions {
                parts.entry($leader.node).or_insert_with(|| $request.clone());
            }
        }
        for (broker, part) in &mut parts {
            part.$topics.retain_mut(|$topic| {
                $topic.$partitions.retain(|$partition| $leader.node == *broker);
                !$topic.$partitions.is_empty()
            });
        }
        parts.into_iter().map(|(broker, part)| (broker, RequestKind::from(part))).collect()
    }};
}

/// `any` gets the requests that every broker can answer.
pub fn split(request: &VersionedRequest, routes: &mut Routes, brokers: &[NodeId], any: NodeId) -> Vec<Part> {
    let mut version = request.version;
    let parts: Vec<(Option<NodeId>, RequestKind)> = match &request.body {
        RequestKind::Produce(body) => {
            by_leader!(body, topic_data, partition_data, |topic, one| routes.leader(topic.name.as_str(), one.index))
        }
        RequestKind::Fetch(body) if !body.rack_id.is_empty() => vec![(Some(any), request.body.clone())],
        RequestKind::Fetch(body) => {
            version = FETCH_VERSION;
            let mut body = body.clone();
            set_leader_epochs(&mut body, routes);
            by_leader!(body, topics, partitions, |topic, one| routes.leader(topic.topic.as_str(), one.partition))
        }
        RequestKind::OffsetForLeaderEpoch(body) => {
            let mut body = body.clone();
            for topic in &mut body.topics {
                for one in &mut topic.partitions {
                    one.current_leader_epoch = routes.leader(topic.topic.as_str(), one.partition).epoch;
                }
            }
            by_leader!(body, topics, partitions, |topic, one| routes.leader(topic.topic.as_str(), one.partition))
        }
        RequestKind::ListOffsets(body) => {
            by_leader!(body, topics, partitions, |topic, one| routes.leader(topic.name.as_str(), one.partition_index))
        }
        RequestKind::DeleteRecords(body) => {
            by_leader!(body, topics, partitions, |topic, one| routes.leader(topic.name.as_str(), one.partition_index))
        }
        RequestKind::DescribeProducers(body) => {
            by_leader!(body, topics, partition_indexes, |topic, index| routes.leader(topic.name.as_str(), *index))
        }
        RequestKind::OffsetFetch(body) => {
            let parts = body.groups.iter().map(|group| {
                let part = OffsetFetchRequest { groups: vec![group.clone()], ..body.clone() };
                (routes.coordinator(&Subject::Group(group.group_id.to_string())), part.into())
            });
            parts.collect()
        }
        body @ RequestKind::ListTransactions(_) => brokers.iter().map(|broker| (Some(*broker), body.clone())).collect(),
        body => {
            let subject = group_of(body).or_else(|| transaction_of(body));
            vec![(subject.map_or(Some(any), |subject| routes.coordinator(&subject)), body.clone())]
        }
    };
    parts.into_iter().map(|(broker, body)| Part { broker, request: VersionedRequest { version, body } }).collect()
}

/// librdkafka sends a Produce request for each partition.
pub fn split_by_partition(part: Part, history: &mut History) -> Vec<Part> {
    let RequestKind::Produce(body) = &part.request.body else { return vec![part] };
    let mut parts = Vec::new();
    for topic in &body.topic_data {
        for partition in &topic.partition_data {
            let topic_data = vec![TopicProduceData { partition_data: vec![partition.clone()], ..topic.clone() }];
            let request = VersionedRequest::new(part.request.version, ProduceRequest { topic_data, ..body.clone() });
            parts.push(Part { broker: part.broker, request });
        }
    }
    if parts.len() > 1 {
        history.count("Produce requests split by partition");
    }
    parts
}

fn set_leader_epochs(request: &mut FetchRequest, routes: &mut Routes) {
    for topic in &mut request.topics {
        for partition in &mut topic.partitions {
            partition.current_leader_epoch = routes.leader(topic.topic.as_str(), partition.partition).epoch;
        }
    }
}

pub fn group_of(request: &RequestKind) -> Option<Subject> {
    let group = match request {
        RequestKind::OffsetCommit(request) => &request.group_id,
        RequestKind::TxnOffsetCommit(request) => &request.group_id,
        RequestKind::JoinGroup(request) => &request.group_id,
        RequestKind::SyncGroup(request) => &request.group_id,
        RequestKind::Heartbeat(request) => &request.group_id,
        RequestKind::LeaveGroup(request) => &request.group_id,
        RequestKind::ConsumerGroupHeartbeat(request) => &request.group_id,
        RequestKind::StreamsGroupHeartbeat(request) => &request.group_id,
        RequestKind::ShareGroupHeartbeat(request) => &request.group_id,
        RequestKind::DescribeShareGroupOffsets(request) => &request.groups.first()?.group_id,
        RequestKind::DescribeGroups(request) => request.groups.first()?,
        RequestKind::ConsumerGroupDescribe(request) => request.group_ids.first()?,
        RequestKind::StreamsGroupDescribe(request) => request.group_ids.first()?,
        RequestKind::OffsetFetch(request) => &request.groups.first()?.group_id,
        _ => return None,
    };
    Some(Subject::Group(group.to_string()))
}

pub fn transaction_of(request: &RequestKind) -> Option<Subject> {
    let id: &KafkaString = match request {
        RequestKind::Produce(request) => request.transactional_id.as_ref()?,
        RequestKind::InitProducerId(request) => request.transactional_id.as_ref()?,
        RequestKind::AddPartitionsToTxn(request) => &request.v3_and_below_transactional_id,
        RequestKind::AddOffsetsToTxn(request) => &request.transactional_id,
        RequestKind::TxnOffsetCommit(request) => &request.transactional_id,
        RequestKind::EndTxn(request) => &request.transactional_id,
        _ => return None,
    };
    Some(Subject::Transaction(id.to_string()))
}

/// What stands for the lost response to a part, if the other parts are of use without it.
pub fn substitute(request: &RequestKind) -> Option<ResponseKind> {
    let error_code = ErrorCode::NetworkException.code();
    match request {
        RequestKind::Fetch(_) => Some(FetchResponse { error_code, ..Default::default() }.into()),
        RequestKind::Produce(request) => {
            let failure = |index| PartitionProduceResponse { index, error_code, ..Default::default() };
            let topics = request.topic_data.iter().map(|topic| TopicProduceResponse {
                name: topic.name.clone(),
                partition_responses: topic.partition_data.iter().map(|partition| failure(partition.index)).collect(),
                ..Default::default()
            });
            Some(ProduceResponse { responses: topics.collect(), ..Default::default() }.into())
        }
        _ => None,
    }
}

pub fn join(mut whole: ResponseKind, part: ResponseKind) -> ResponseKind {
    let first_error = |one, other| if one == 0 { other } else { one };
    match (&mut whole, part) {
        (ResponseKind::Produce(whole), ResponseKind::Produce(part)) => whole.responses.extend(part.responses),
        (ResponseKind::OffsetFetch(whole), ResponseKind::OffsetFetch(part)) => whole.groups.extend(part.groups),
        (ResponseKind::DescribeProducers(whole), ResponseKind::DescribeProducers(part)) => {
            whole.topics.extend(part.topics)
        }
        (ResponseKind::Fetch(whole), ResponseKind::Fetch(part)) => {
            whole.error_code = first_error(whole.error_code, part.error_code);
            whole.responses.extend(part.responses);
        }
        (ResponseKind::ListTransactions(whole), ResponseKind::ListTransactions(part)) => {
            whole.error_code = first_error(whole.error_code, part.error_code);
            whole.transaction_states.extend(part.transaction_states);
        }
        (_, part) => unreachable!("no client sends {} to several brokers", part.api()),
    }
    whole
}
