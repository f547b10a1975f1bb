//! Turns tasks into requests for another broker, and its responses into results.

use crate::messages::TopicLookup;
use crate::share::batches::WireBatch;
use crate::share::terms::{
    Progress, ShareError, StateTask, StateTasks, TaskResult, TaskResults, partition_id, per_topic,
};
use base::SortedMap;
use wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use wire::messages::*;
use wire::{KafkaString, RequestKind, ResponseKind};

/// With this replica id and this timestamp, ListOffsets returns the high watermark.
const CONSUMER: i32 = -1;
const LATEST: i64 = -1;

/// All tasks are of one kind, and there is at least one.
pub(super) fn request_for(group_id: KafkaString, tasks: StateTasks) -> RequestKind {
    // The five requests have the same shape, but no type in common.
    macro_rules! request {
        ($request:ident, $schema:ident::$topic:ident, $task:pat => { $($fields:tt)* }) => {{
            let partitions = tasks.into_iter().map(|(id, task)| {
                let $task = task else { unreachable!("a request has tasks of one kind") };
                (id, $schema::PartitionData { partition: id.index.0, $($fields)* ..Default::default() })
            });
            let topic = |(topic_id, partitions)| $schema::$topic { topic_id, partitions, ..Default::default() };
            $request { group_id, topics: per_topic(partitions).map(topic).collect(), ..Default::default() }.into()
        }};
    }
    match tasks[0].1 {
        StateTask::Initialize { .. } => request!(
            InitializeShareGroupStateRequest,
            initialize_share_group_state_request::InitializeStateData,
            StateTask::Initialize { state_epoch, start } => { state_epoch, start_offset: start, }
        ),
        StateTask::Read { .. } => request!(
            ReadShareGroupStateRequest,
            read_share_group_state_request::ReadStateData,
            StateTask::Read { leader_epoch } => { leader_epoch, }
        ),
        StateTask::Write(_) => request!(
            WriteShareGroupStateRequest,
            write_share_group_state_request::WriteStateData,
            StateTask::Write(write) => {
                state_epoch: write.state_epoch,
                leader_epoch: write.leader_epoch,
                start_offset: write.start,
                delivery_complete_count: write.complete_count,
                state_batches: WireBatch::from_batches(&write.batches),
            }
        ),
        StateTask::Delete => request!(
            DeleteShareGroupStateRequest,
            delete_share_group_state_request::DeleteStateData,
            StateTask::Delete => {}
        ),
        StateTask::Summarize => request!(
            ReadShareGroupStateSummaryRequest,
            read_share_group_state_summary_request::ReadStateSummaryData,
            StateTask::Summarize => {}
        ),
        StateTask::ListEnd { .. } => list_offsets(tasks).into(),
    }
}

fn list_offsets(tasks: StateTasks) -> ListOffsetsRequest {
    let mut topics: SortedMap<KafkaString, Vec<ListOffsetsPartition>> = SortedMap::new();
    for (id, task) in tasks {
        let StateTask::ListEnd { topic } = task else { unreachable!("a request has tasks of one kind") };
        let partition = ListOffsetsPartition { partition_index: id.index.0, timestamp: LATEST, ..Default::default() };
        topics.entry(topic).or_default().push(partition);
    }
    let topics =
        topics.into_iter().map(|(name, partitions)| ListOffsetsTopic { name, partitions, ..Default::default() });
    ListOffsetsRequest { replica_id: CONSUMER, topics: topics.collect(), ..Default::default() }
}

pub(super) fn results_of(response: ResponseKind, topics: &dyn TopicLookup) -> TaskResults {
    let mut results = TaskResults::new();
    macro_rules! collect {
        ($response:ident, $it:ident => $progress:expr) => {
            for topic in $response.results {
                for $it in topic.partitions {
                    let result = checked($progress, $it.error_code, $it.error_message);
                    results.insert(partition_id(topic.topic_id, $it.partition), result);
                }
            }
        };
    }
    match response {
        ResponseKind::InitializeShareGroupState(response) => collect!(response, it => Progress::default()),
        ResponseKind::WriteShareGroupState(response) => collect!(response, it => Progress::default()),
        ResponseKind::DeleteShareGroupState(response) => collect!(response, it => Progress::default()),
        ResponseKind::ReadShareGroupState(response) => collect!(response, it => Progress {
            state_epoch: it.state_epoch,
            start: it.start_offset,
            batches: WireBatch::to_batches(&it.state_batches),
            ..Default::default()
        }),
        ResponseKind::ReadShareGroupStateSummary(response) => collect!(response, it => Progress {
            state_epoch: it.state_epoch,
            leader_epoch: it.leader_epoch,
            start: it.start_offset,
            complete_count: it.delivery_complete_count,
            ..Default::default()
        }),
        ResponseKind::ListOffsets(response) => {
            for topic in response.topics {
                let Some(id) = topics.id(&topic.name) else { continue };
                for it in topic.partitions {
                    let result = checked(Progress { start: it.offset, ..Default::default() }, it.error_code, None);
                    results.insert(partition_id(id.0, it.partition_index), result);
                }
            }
        }
        other => unreachable!("no task becomes a request of {}", other.api()),
    }
    results
}

fn checked(progress: Progress, error_code: i16, message: Option<KafkaString>) -> TaskResult {
    if error_code == 0 { Ok(progress) } else { Err(ShareError::from_code(error_code, message)) }
}
