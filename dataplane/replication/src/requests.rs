//! The requests that a follower sends.

use crate::fetch_session::SessionRequest;
use crate::options::Options;
use base::{BrokerEpoch, NodeId, PartitionId};
use partition::{FetchPosition, FollowedLog};
use std::time::Duration;
use view::View;
use wire::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use wire::messages::{FetchRequest, ListOffsetsRequest};

/// Every broker of a KRaft cluster has this version.
pub(crate) const LIST_OFFSETS_VERSION: i16 = 7;
/// From this version on, a Fetch has the follower's broker epoch (KIP-903).
const REPLICA_STATE_SINCE: i16 = 15;

/// As in Kafka, `metadata.version` decides, because each registered broker supports it. So a new connection needs no
/// ApiVersions request.
pub(crate) fn fetch_version(view: &View) -> i16 {
    let (_, features) = view.features();
    match features.iter().find(|(name, _)| name == "metadata.version").map_or(0, |(_, level)| *level) {
        27.. => 18, // 4.1-IV1
        21.. => 17, // 3.9-IV0
        19.. => 16, // 3.7-IV4
        10.. => 15, // 3.5-IV1
        9 => 14,    // 3.5-IV0
        _ => 13,
    }
}

pub(crate) fn fetch_request(
    options: &Options,
    version: i16,
    broker_epoch: BrokerEpoch,
    wait: Duration,
    session: SessionRequest,
) -> FetchRequest {
    let partition = |(id, position): &(PartitionId, FetchPosition)| FetchPartition {
        partition: id.index.0,
        current_leader_epoch: position.leader_epoch.0,
        fetch_offset: position.offset.0,
        last_fetched_epoch: position.last_epoch.map_or(-1, |epoch| epoch.0),
        log_start_offset: position.log_start.0,
        partition_max_bytes: options.partition_bytes_max,
        ..FetchPartition::default()
    };
    let topics = session.partitions.chunk_by(|(one, _), (next, _)| one.topic == next.topic).map(|of_topic| {
        let (first, _) = of_topic[0];
        let partitions = of_topic.iter().map(partition).collect();
        FetchTopic { topic_id: first.topic.0, partitions, ..FetchTopic::default() }
    });
    let forgotten = Vec::from_iter(session.forgotten);
    let forgotten = forgotten.chunk_by(|one, next| one.topic == next.topic).map(|of_topic| ForgottenTopic {
        topic_id: of_topic[0].topic.0,
        partitions: of_topic.iter().map(|id| id.index.0).collect(),
        ..ForgottenTopic::default()
    });
    let mut request = FetchRequest {
        max_wait_ms: wait.as_micros().div_ceil(1000).try_into().unwrap_or(i32::MAX),
        min_bytes: options.bytes_min,
        max_bytes: options.response_bytes_max,
        session_id: session.id,
        session_epoch: session.epoch,
        topics: topics.collect(),
        forgotten_topics_data: forgotten.collect(),
        ..FetchRequest::default()
    };
    if version >= REPLICA_STATE_SINCE {
        request.replica_state.replica_id = options.node.0;
        request.replica_state.replica_epoch = broker_epoch.0;
    } else {
        request.replica_id = options.node.0;
    }
    request
}

/// An end of the leader's log, as the timestamp that asks ListOffsets for it. Kafka's leaders tell neither with
/// OFFSET_OUT_OF_RANGE.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LogBound {
    Start = -2,
    End = -1,
}

pub(crate) fn list_offsets_request<'a>(
    node: NodeId,
    questions: impl Iterator<Item = (&'a FollowedLog, LogBound)>,
) -> ListOffsetsRequest {
    let mut topics: Vec<ListOffsetsTopic> = Vec::new();
    for (log, bound) in questions {
        let partition = ListOffsetsPartition {
            partition_index: log.id().index.0,
            current_leader_epoch: log.leader_epoch().0,
            timestamp: bound as i64,
            ..ListOffsetsPartition::default()
        };
        match topics.last_mut().filter(|topic| &*topic.name == log.topic_name()) {
            Some(topic) => topic.partitions.push(partition),
            None => topics.push(ListOffsetsTopic {
                name: log.topic_name().into(),
                partitions: vec![partition],
                ..ListOffsetsTopic::default()
            }),
        }
    }
    ListOffsetsRequest { replica_id: node.0, topics, ..ListOffsetsRequest::default() }
}
