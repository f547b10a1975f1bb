//! What the share coordinator and its callers tell each other.

use base::{LeaderEpoch, Monotonic, NodeId, Offset, PartitionId, PartitionIndex, SortedMap, TopicId, Uuid};
use link::{ShareAnswer, ShareCall, ShareStateBatch};
use std::sync::Arc;
use std::time::Duration;
use wire::{ApiKey, ErrorCode, KafkaString, RequestKind, ResponseKind};

/// Kafka's start offset of a share partition that has not begun to deliver.
pub(crate) const NO_START: i64 = -1;
/// Kafka's value for an unknown number of finished records.
pub(crate) const NO_COUNT: i32 = -1;
/// How long the group coordinator repeats a call. Kafka's clients wait 30 s for a response.
pub(crate) const GROUP_CALL_TIMEOUT: Duration = Duration::from_secs(20);
/// The groups, topics and partitions in one request about the state or the offsets of share groups.
pub(crate) const REQUEST_ENTRIES_MAX: usize = 250_000;

#[derive(Clone, Debug)]
pub enum ShareEvent {
    /// A read or a write. It gets one `ShareOutput::Answer`, unless the link is lost.
    Call(ShareCall),
    /// The result of `ShareOutput::Ask`. Without a response, the broker may still carry out the request.
    Answered { id: u64, response: Option<Box<ResponseKind>> },
    /// A result of `ShareOutput::ListEnd`: the high watermark, or an error code.
    EndListed { id: u64, end: Result<Offset, i16> },
}

#[derive(Clone, Debug, PartialEq)]
pub enum ShareOutput {
    Answer(ShareAnswer),
    /// Send this request to another broker.
    Ask {
        id: u64,
        to: NodeId,
        request: Box<RequestKind>,
    },
    /// Ask the data plane for the high watermark of a partition.
    ListEnd {
        id: u64,
        partition: PartitionId,
    },
    /// Delete the records of a partition of `__share_group_state` before this offset.
    Prune {
        partition: PartitionId,
        expected_epoch: LeaderEpoch,
        before: Offset,
    },
    /// Create `__share_group_state`.
    CreateTopic,
}

/// Names a share partition. The keys of one topic are neighbours.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ShareKey {
    pub partition: PartitionId,
    pub group: KafkaString,
}

impl ShareKey {
    /// No key of this topic is smaller.
    pub fn first_of(topic: Uuid) -> ShareKey {
        ShareKey { partition: partition_id(topic, i32::MIN), group: KafkaString::default() }
    }

    /// The key of FindCoordinator. Its hash selects the partition of `__share_group_state`.
    pub fn coordinator_key(&self) -> String {
        format!("{}:{}:{}", self.group, self.partition.topic.0, self.partition.index.0)
    }
}

/// The usual spelling of a key of FindCoordinator, or `None` if it is not `GROUP:TOPIC_ID:PARTITION`.
pub fn share_coordinator_key(text: &str) -> Option<String> {
    let (rest, index) = text.trim_end_matches(':').rsplit_once(':')?;
    let (group, topic) = rest.rsplit_once(':').filter(|(group, _)| !group.trim().is_empty())?;
    let partition = partition_id(topic.parse().ok()?, index.parse().ok()?);
    Some(ShareKey { partition, group: group.into() }.coordinator_key())
}

pub(crate) fn partition_id(topic: Uuid, index: i32) -> PartitionId {
    PartitionId { topic: TopicId(topic), index: PartitionIndex(index) }
}

/// Puts the values of each topic together, as messages have them.
pub(crate) fn per_topic<T>(values: impl Iterator<Item = (PartitionId, T)>) -> impl Iterator<Item = (Uuid, Vec<T>)> {
    let mut topics: SortedMap<Uuid, Vec<T>> = SortedMap::new();
    values.for_each(|(partition, value)| topics.entry(partition.topic.0).or_default().push(value));
    topics.into_iter()
}

/// The state of a share partition, or a change of it. Each task reads the fields that its request has.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    pub state_epoch: i32,
    pub leader_epoch: i32,
    pub start: i64,
    /// The finished records from `start` on (KIP-1226).
    pub complete_count: i32,
    pub batches: Arc<[ShareStateBatch]>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum StateTask {
    Initialize {
        state_epoch: i32,
        start: i64,
    },
    Read {
        leader_epoch: i32,
    },
    Write(Progress),
    Delete,
    Summarize,
    /// This one goes to the leader of the partition. The `start` of its result is the high watermark.
    ListEnd {
        topic: KafkaString,
    },
}

impl StateTask {
    pub fn api(&self) -> ApiKey {
        match self {
            StateTask::Initialize { .. } => ApiKey::InitializeShareGroupState,
            StateTask::Read { .. } => ApiKey::ReadShareGroupState,
            StateTask::Write(_) => ApiKey::WriteShareGroupState,
            StateTask::Delete => ApiKey::DeleteShareGroupState,
            StateTask::Summarize => ApiKey::ReadShareGroupStateSummary,
            StateTask::ListEnd { .. } => ApiKey::ListOffsets,
        }
    }
}

pub(crate) type StateTasks = Vec<(PartitionId, StateTask)>;
pub(crate) type TaskResult = Result<Progress, ShareError>;
pub(crate) type TaskResults = SortedMap<PartitionId, TaskResult>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ShareError {
    pub error: ErrorCode,
    /// `None` stands for Kafka's usual message.
    pub message: Option<KafkaString>,
}

impl ShareError {
    pub fn new(error: ErrorCode, message: impl Into<KafkaString>) -> ShareError {
        ShareError { error, message: Some(message.into()) }
    }

    pub fn from_code(code: i16, message: Option<KafkaString>) -> ShareError {
        ShareError { error: ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError), message }
    }

    pub fn code(&self) -> i16 {
        self.error.code()
    }

    pub fn text(&self) -> Option<KafkaString> {
        self.message.clone().or_else(|| usual_message(self.error).map(KafkaString::from_static))
    }

    /// The coordinator is loading, has moved, or cannot append now.
    pub fn is_temporary(&self) -> bool {
        use ErrorCode::{CoordinatorLoadInProgress, CoordinatorNotAvailable, NotCoordinator};
        matches!(self.error, CoordinatorLoadInProgress | CoordinatorNotAvailable | NotCoordinator)
    }
}

impl From<ErrorCode> for ShareError {
    fn from(error: ErrorCode) -> ShareError {
        ShareError { error, message: None }
    }
}

/// Kafka's tools print these messages.
fn usual_message(error: ErrorCode) -> Option<&'static str> {
    Some(match error {
        ErrorCode::ClusterAuthorizationFailed => "Cluster authorization failed.",
        ErrorCode::CoordinatorLoadInProgress => "The coordinator is loading and hence can't process requests.",
        ErrorCode::CoordinatorNotAvailable => "The coordinator is not available.",
        ErrorCode::FencedLeaderEpoch => "The leader epoch in the request is older than the epoch on the broker.",
        ErrorCode::FencedStateEpoch => "The coordinator rejected the request because the state epoch did not match.",
        ErrorCode::GroupAuthorizationFailed => "Group authorization failed.",
        ErrorCode::InvalidGroupId => "The group id is invalid.",
        ErrorCode::NonEmptyGroup => "The group is not empty.",
        ErrorCode::NotCoordinator => "This is not the correct coordinator.",
        ErrorCode::TopicAuthorizationFailed => "Topic authorization failed.",
        ErrorCode::UnknownServerError => "The server experienced an unexpected error when processing the request.",
        ErrorCode::UnknownTopicOrPartition => "This server does not host this topic-partition.",
        ErrorCode::UnsupportedVersion => "The version of API is not supported.",
        _ => return None,
    })
}

pub(crate) fn check_request_size(entries: usize) -> Result<(), ShareError> {
    if entries <= REQUEST_ENTRIES_MAX {
        return Ok(());
    }
    let text =
        format!("A request may name {REQUEST_ENTRIES_MAX} groups, topics and partitions. Send several requests.");
    Err(ShareError::new(ErrorCode::InvalidRequest, text))
}

/// A group has stored that it initializes these share partitions.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Initialization {
    pub group: KafkaString,
    pub tasks: StateTasks,
    /// From then on, the group may begin another attempt. So a later result does not count.
    pub expires: Monotonic,
}

/// What a measurement of lag asks about a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum LagQuestion {
    End,
    /// The state of a share partition, for the series with this number.
    Summary {
        series: usize,
    },
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum ShareReply {
    /// A share coordinator of this node answers one attempt of a call.
    Attempted {
        call: u64,
        result: TaskResult,
    },
    /// A call of a flow has ended.
    Called {
        flow: u64,
        partition: PartitionId,
        result: TaskResult,
    },
    /// A call of a measurement of lag has ended.
    Measured {
        question: LagQuestion,
        partition: PartitionId,
        result: TaskResult,
    },
    /// The records that a flow has written about its group are appended or refused.
    Stored {
        flow: u64,
        result: Result<(), ErrorCode>,
    },
    Initialize(Initialization),
    /// Waits for the snapshots that make the older records redundant. `None` if they were refused.
    Prune(Option<ShareOutput>),
}

impl ShareReply {
    pub fn fail(&mut self, error: ErrorCode) {
        match self {
            ShareReply::Attempted { result, .. } => *result = Err(error.into()),
            ShareReply::Stored { result, .. } => *result = Err(error),
            ShareReply::Prune(output) => *output = None,
            ShareReply::Called { .. } | ShareReply::Measured { .. } | ShareReply::Initialize(_) => {
                unreachable!("this reply does not wait for records")
            }
        }
    }
}
