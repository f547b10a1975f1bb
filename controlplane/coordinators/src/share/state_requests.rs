//! Serves the five APIs of the share coordinator to other brokers.

use super::batches::WireBatch;
use super::calls::router::Attempts;
use super::flows::Flow;
use super::terms::{
    Progress, REQUEST_ENTRIES_MAX, ShareError, StateTask, StateTasks, TaskResults, partition_id, per_topic,
};
use crate::response::WaitingClient;
use access::{AclOperation, AclResource, Rights};
use wire::messages::*;
use wire::{ApiKey, ErrorCode, KafkaString, RequestKind, ResponseKind};

struct StateRequest {
    group: KafkaString,
    tasks: StateTasks,
    has_empty_topic: bool,
}

pub(super) fn serve_state_request(flow: &mut Flow<'_, '_>, client: WaitingClient, rights: &Rights, body: RequestKind) {
    let api = body.api();
    let respond = move |flow: &mut Flow<'_, '_>, results| flow.turn().respond(client, response_for(api, results));
    let StateRequest { group, tasks, has_empty_topic } = tasks_of(body);
    if !rights.allows(AclOperation::ClusterAction, AclResource::Cluster) {
        let denied = tasks.into_iter().map(|(id, _)| (id, Err(ErrorCode::ClusterAuthorizationFailed.into())));
        return respond(flow, denied.collect());
    }
    // These responses have no error code of their own. Kafka answers a malformed request without results.
    if group.is_empty() || (has_empty_topic && api != ApiKey::InitializeShareGroupState) {
        return respond(flow, TaskResults::new());
    }
    flow.call_with(Attempts::OnceHere, &group, tasks, respond);
}

/// A request with too many partitions has no tasks.
fn tasks_of(body: RequestKind) -> StateRequest {
    // The five requests have the same shape, but no type in common.
    macro_rules! tasks {
        ($body:ident, $it:ident => $task:expr) => {{
            let count: usize = $body.topics.iter().map(|topic| topic.partitions.len()).sum();
            let tasks = $body.topics.iter().filter(|_| count <= REQUEST_ENTRIES_MAX).flat_map(|topic| {
                topic.partitions.iter().map(|$it| (partition_id(topic.topic_id, $it.partition), $task))
            });
            let has_empty_topic = $body.topics.iter().any(|topic| topic.partitions.is_empty());
            StateRequest { tasks: tasks.collect(), has_empty_topic, group: $body.group_id }
        }};
    }
    match body {
        RequestKind::InitializeShareGroupState(body) => {
            tasks!(body, it => StateTask::Initialize { state_epoch: it.state_epoch, start: it.start_offset })
        }
        RequestKind::ReadShareGroupState(body) => tasks!(body, it => StateTask::Read { leader_epoch: it.leader_epoch }),
        RequestKind::WriteShareGroupState(body) => tasks!(body, it => StateTask::Write(Progress {
            state_epoch: it.state_epoch,
            leader_epoch: it.leader_epoch,
            start: it.start_offset,
            complete_count: it.delivery_complete_count,
            batches: WireBatch::to_batches(&it.state_batches),
        })),
        RequestKind::DeleteShareGroupState(body) => tasks!(body, it => StateTask::Delete),
        RequestKind::ReadShareGroupStateSummary(body) => tasks!(body, it => StateTask::Summarize),
        other => unreachable!("SHARE_APIS does not contain {}", other.api()),
    }
}

fn response_for(api: ApiKey, results: TaskResults) -> ResponseKind {
    macro_rules! response {
        ($response:ident, $schema:ident::$topic:ident, $action:literal, $progress:pat => { $($fields:tt)* }) => {{
            let partitions = results.into_iter().map(|(id, result)| {
                let empty = $schema::PartitionResult { partition: id.index.0, ..Default::default() };
                (id, match result {
                    Ok($progress) => $schema::PartitionResult { error_code: 0, $($fields)* ..empty },
                    Err(error) => {
                        let error_message = message_for(&error, $action);
                        $schema::PartitionResult { error_code: error.code(), error_message, ..empty }
                    }
                })
            });
            let topic = |(topic_id, partitions)| $schema::$topic { topic_id, partitions, ..Default::default() };
            $response { results: per_topic(partitions).map(topic).collect(), ..Default::default() }.into()
        }};
    }
    match api {
        ApiKey::InitializeShareGroupState => response!(
            InitializeShareGroupStateResponse, initialize_share_group_state_response::InitializeStateResult,
            "initialize share group state", _ => {}
        ),
        ApiKey::ReadShareGroupState => response!(
            ReadShareGroupStateResponse, read_share_group_state_response::ReadStateResult,
            "read share group state", progress => {
                state_epoch: progress.state_epoch,
                start_offset: progress.start,
                state_batches: WireBatch::from_batches(&progress.batches),
            }
        ),
        ApiKey::WriteShareGroupState => response!(
            WriteShareGroupStateResponse, write_share_group_state_response::WriteStateResult,
            "write share group state", _ => {}
        ),
        ApiKey::DeleteShareGroupState => response!(
            DeleteShareGroupStateResponse, delete_share_group_state_response::DeleteStateResult,
            "delete share group state", _ => {}
        ),
        ApiKey::ReadShareGroupStateSummary => response!(
            ReadShareGroupStateSummaryResponse, read_share_group_state_summary_response::ReadStateSummaryResult,
            "read share group state summary", progress => {
                state_epoch: progress.state_epoch,
                leader_epoch: progress.leader_epoch,
                start_offset: progress.start,
                delivery_complete_count: progress.complete_count,
            }
        ),
        other => unreachable!("SHARE_APIS does not contain {other}"),
    }
}

fn message_for(error: &ShareError, action: &str) -> Option<KafkaString> {
    error.text().map(|text| if error.is_temporary() { format!("Unable to {action}: {text}").into() } else { text })
}
