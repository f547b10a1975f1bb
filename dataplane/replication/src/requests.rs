//! The requests that a follower sends, and the answers to its questions.

use crate::fetch_session::{RECYCLED_PARTITIONS_MAX, SessionRequest, Wanted};
use crate::options::Options;
use crate::setback::Setback;
use base::{BrokerEpoch, LeaderEpoch, NodeId, Offset, PartitionId};
use partition::{FollowError, FollowedLog};
use std::time::Duration;
use view::View;
use wire::ErrorCode;
use wire::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use wire::messages::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use wire::messages::{
    FetchRequest, ListOffsetsRequest, ListOffsetsResponse, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse,
};

/// Every broker of a KRaft cluster has this version.
pub(crate) const EPOCH_ENDS_VERSION: i16 = 4;
/// From this version on, a Fetch has the follower's broker epoch (KIP-903).
const REPLICA_STATE_SINCE: i16 = 15;

/// As in Kafka, `metadata.version` decides, because each registered broker supports it. So a new connection needs no
/// ApiVersions request to choose the version.
pub(crate) fn fetch_version(view: &View) -> i16 {
    match metadata_level(view) {
        27.. => 18, // 4.1-IV1
        21.. => 17, // 3.9-IV0
        19.. => 16, // 3.7-IV4
        10.. => 15, // 3.5-IV1
        9 => 14,    // 3.5-IV0
        _ => 13,
    }
}

fn metadata_level(view: &View) -> i16 {
    let (_, features) = view.features();
    features.iter().find(|(name, _)| name == "metadata.version").map_or(0, |(_, level)| *level)
}

/// The emptied lists of the last Fetch, which serve the next one.
#[derive(Default)]
pub(crate) struct FetchLists {
    topics: Vec<FetchTopic>,
    partitions: Vec<Vec<FetchPartition>>,
}

impl FetchLists {
    /// Takes the lists of a request that was sent.
    pub(crate) fn recycle(&mut self, request: FetchRequest) {
        self.topics = request.topics;
        self.partitions.extend(self.topics.drain(..).rev().map(|topic| topic.partitions));
        self.partitions.iter_mut().for_each(Vec::clear);
        // A list has room for four, or for up to twice what it has needed.
        if self.partitions.iter().map(Vec::capacity).sum::<usize>() > 4 * RECYCLED_PARTITIONS_MAX {
            *self = FetchLists::default();
        }
    }
}

pub(crate) fn fetch_request(
    options: &Options,
    version: i16,
    broker_epoch: BrokerEpoch,
    wait: Duration,
    bytes_max: usize,
    session: &SessionRequest,
    lists: &mut FetchLists,
) -> FetchRequest {
    let partition = |(id, Wanted { position, bytes_max }): &(PartitionId, Wanted)| FetchPartition {
        partition: id.index.0,
        current_leader_epoch: position.leader_epoch.0,
        fetch_offset: position.offset.0,
        last_fetched_epoch: position.last_epoch.map_or(-1, |epoch| epoch.0),
        log_start_offset: position.log_start.0,
        partition_max_bytes: *bytes_max,
        ..FetchPartition::default()
    };
    let mut topics = std::mem::take(&mut lists.topics);
    for of_topic in session.partitions.chunk_by(|(one, _), (next, _)| one.topic == next.topic) {
        let (first, _) = of_topic[0];
        let mut partitions = lists.partitions.pop().unwrap_or_default();
        partitions.extend(of_topic.iter().map(partition));
        topics.push(FetchTopic { topic_id: first.topic.0, partitions, ..FetchTopic::default() });
    }
    let forgotten = Vec::from_iter(&session.forgotten);
    let forgotten = forgotten.chunk_by(|one, next| one.topic == next.topic).map(|of_topic| ForgottenTopic {
        topic_id: of_topic[0].topic.0,
        partitions: of_topic.iter().map(|id| id.index.0).collect(),
        ..ForgottenTopic::default()
    });
    let mut request = FetchRequest {
        max_wait_ms: wait.as_micros().div_ceil(1000).try_into().unwrap_or(i32::MAX),
        min_bytes: options.bytes_min,
        max_bytes: bytes_max.try_into().expect("no limit is above the setting"),
        session_id: session.id,
        session_epoch: session.epoch,
        topics,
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

/// An offset of the leader's log, as the timestamp that asks ListOffsets for it. Kafka's leaders tell none with
/// OFFSET_OUT_OF_RANGE.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LogBound {
    End = -1,
    Start = -2,
    LocalStart = -4,
    LastTiered = -5,
    /// The first offset that is not uploaded.
    FirstPending = -6,
}

impl LogBound {
    /// The first version of ListOffsets that has it. Every broker of a KRaft cluster has version 7.
    fn version(self) -> i16 {
        match self {
            LogBound::End | LogBound::Start => 7,
            LogBound::LocalStart => 8,
            LogBound::LastTiered => 9,
            LogBound::FirstPending => 11,
        }
    }

    /// Whether all brokers of the cluster answer for it.
    pub(crate) fn is_known_in(self, view: &View) -> bool {
        let known = match metadata_level(view) {
            29.. => 11, // 4.2-IV1
            21.. => 9,  // 3.9-IV0
            9.. => 8,   // 3.5-IV0
            _ => 7,
        };
        self.version() <= known
    }
}

/// What a follower asks its leader about one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Question {
    Offset(LogBound),
    /// The leader's newest epoch that is not newer than this one, and its end.
    EpochEnd(LeaderEpoch),
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct LeaderAnswer {
    pub offset: Option<Offset>,
    /// Negative if the leader knows none.
    pub epoch: LeaderEpoch,
}

/// Questions of one kind.
pub(crate) enum QuestionsRequest {
    Offsets { version: i16, request: ListOffsetsRequest },
    EpochEnds(OffsetForLeaderEpochRequest),
}

impl QuestionsRequest {
    /// An empty request that takes such a question.
    pub(crate) fn like(node: NodeId, question: Question) -> QuestionsRequest {
        match question {
            Question::Offset(bound) => QuestionsRequest::Offsets {
                version: bound.version(),
                request: ListOffsetsRequest { replica_id: node.0, ..Default::default() },
            },
            Question::EpochEnd(_) => {
                QuestionsRequest::EpochEnds(OffsetForLeaderEpochRequest { replica_id: node.0, ..Default::default() })
            }
        }
    }

    /// Returns false for a question of the other kind. The partitions of a topic have to follow each other.
    pub(crate) fn add(&mut self, log: &FollowedLog, question: Question) -> bool {
        let name = log.topic_name();
        match (self, question) {
            (QuestionsRequest::Offsets { version, request }, Question::Offset(bound)) => {
                *version = bound.version().max(*version);
                let topic = request.topics.pop_if(|topic| &*topic.name == name);
                let mut topic = topic.unwrap_or_else(|| ListOffsetsTopic { name: name.into(), ..Default::default() });
                topic.partitions.push(ListOffsetsPartition {
                    partition_index: log.id().index.0,
                    current_leader_epoch: log.leader_epoch().0,
                    timestamp: bound as i64,
                    ..ListOffsetsPartition::default()
                });
                request.topics.push(topic);
            }
            (QuestionsRequest::EpochEnds(request), Question::EpochEnd(epoch)) => {
                let topic = request.topics.pop_if(|topic| &*topic.topic == name);
                let mut topic =
                    topic.unwrap_or_else(|| OffsetForLeaderTopic { topic: name.into(), ..Default::default() });
                topic.partitions.push(OffsetForLeaderPartition {
                    partition: log.id().index.0,
                    current_leader_epoch: log.leader_epoch().0,
                    leader_epoch: epoch.0,
                    ..OffsetForLeaderPartition::default()
                });
                request.topics.push(topic);
            }
            _ => return false,
        }
        true
    }
}

pub(crate) enum QuestionsResponse {
    Offsets(ListOffsetsResponse),
    EpochEnds(OffsetForLeaderEpochResponse),
}

impl QuestionsResponse {
    pub(crate) fn answer_for(&self, log: &FollowedLog) -> Result<LeaderAnswer, Setback> {
        let index = log.id().index.0;
        let answer = match self {
            QuestionsResponse::Offsets(response) => {
                let topics = response.topics.iter().filter(|topic| &*topic.name == log.topic_name());
                let found = topics.flat_map(|topic| &topic.partitions).find(|it| it.partition_index == index);
                found.map(|it| leader_answer(it.error_code, it.offset, it.leader_epoch))
            }
            QuestionsResponse::EpochEnds(response) => {
                let topics = response.topics.iter().filter(|topic| &*topic.topic == log.topic_name());
                let found = topics.flat_map(|topic| &topic.partitions).find(|it| it.partition == index);
                found.map(|it| leader_answer(it.error_code, it.end_offset, it.leader_epoch))
            }
        };
        answer.unwrap_or(Err(FollowError::Unfitting.into()))
    }
}

fn leader_answer(error_code: i16, offset: i64, epoch: i32) -> Result<LeaderAnswer, Setback> {
    if error_code != ErrorCode::None.code() {
        return Err(Setback::Leader(error_code));
    }
    Ok(LeaderAnswer { offset: (0..i64::MAX).contains(&offset).then_some(Offset(offset)), epoch: LeaderEpoch(epoch) })
}
