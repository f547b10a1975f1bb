//! The response to a request that the control plane cannot answer now (dataplane/README.md rule 20). Requests of groups
//! and of transactions get COORDINATOR_NOT_AVAILABLE, so that clients retry.

use crate::api::init_producer_id;
use crate::request::RequestInfo;
use crate::request::response::{ResponseBytes, response_bytes};
use crate::route::is_telemetry;
use wire::messages::*;
use wire::{ApiKey, Decoder, ErrorCode, KafkaString, Message};

/// `None` if the API has no error that makes clients retry, or if the body is needed and cannot be decoded.
pub fn unavailable_response(info: RequestInfo, body: &[u8]) -> Option<ResponseBytes> {
    let RequestInfo { api, version, .. } = info;
    let code = retriable_error(api).code();
    let mut d = Decoder::new(body);
    // A response with one error for the whole request.
    macro_rules! plain {
        ($response:ident) => {
            response_bytes(info, &$response { error_code: code, ..Default::default() })
        };
    }
    Some(match api {
        ApiKey::Heartbeat => plain!(HeartbeatResponse),
        ApiKey::ConsumerGroupHeartbeat => plain!(ConsumerGroupHeartbeatResponse),
        ApiKey::StreamsGroupHeartbeat => plain!(StreamsGroupHeartbeatResponse),
        ApiKey::StreamsGroupTopologyDescriptionUpdate => plain!(StreamsGroupTopologyDescriptionUpdateResponse),
        ApiKey::JoinGroup => plain!(JoinGroupResponse),
        ApiKey::SyncGroup => plain!(SyncGroupResponse),
        ApiKey::LeaveGroup => plain!(LeaveGroupResponse),
        ApiKey::ListGroups => plain!(ListGroupsResponse),
        ApiKey::OffsetDelete => plain!(OffsetDeleteResponse),
        ApiKey::OffsetCommit => response_bytes(info, &offset_commit(Message::decode(&mut d, version).ok()?, code)),
        ApiKey::OffsetFetch => {
            response_bytes(info, &offset_fetch(Message::decode(&mut d, version).ok()?, version, code))
        }
        ApiKey::FindCoordinator => {
            response_bytes(info, &find_coordinator(Message::decode(&mut d, version).ok()?, version, code))
        }
        ApiKey::DescribeGroups => response_bytes(info, &describe_groups(Message::decode(&mut d, version).ok()?, code)),
        ApiKey::ConsumerGroupDescribe => {
            response_bytes(info, &consumer_group_describe(Message::decode(&mut d, version).ok()?, code))
        }
        ApiKey::StreamsGroupDescribe => {
            response_bytes(info, &streams_group_describe(Message::decode(&mut d, version).ok()?, code))
        }
        ApiKey::DeleteGroups => {
            let request = DeleteGroupsRequest::decode(&mut d, version).ok()?;
            let results = request.groups_names.into_iter().map(|group_id| {
                delete_groups_response::DeletableGroupResult { group_id, error_code: code, ..Default::default() }
            });
            response_bytes(info, &DeleteGroupsResponse { results: results.collect(), ..Default::default() })
        }
        ApiKey::InitProducerId => response_bytes(info, &init_producer_id::refused(ErrorCode::CoordinatorNotAvailable)),
        ApiKey::AddOffsetsToTxn => plain!(AddOffsetsToTxnResponse),
        ApiKey::EndTxn => plain!(EndTxnResponse),
        ApiKey::ListTransactions => plain!(ListTransactionsResponse),
        ApiKey::AddPartitionsToTxn if version >= ADD_PARTITIONS_BATCHED_SINCE => plain!(AddPartitionsToTxnResponse),
        ApiKey::AddPartitionsToTxn => {
            response_bytes(info, &add_partitions_to_txn(Message::decode(&mut d, version).ok()?, code))
        }
        ApiKey::TxnOffsetCommit => {
            response_bytes(info, &txn_offset_commit(Message::decode(&mut d, version).ok()?, code))
        }
        // Its senders retry after NOT_LEADER_OR_FOLLOWER, but not after an error about a coordinator.
        ApiKey::WriteTxnMarkers => {
            let request = Message::decode(&mut d, version).ok()?;
            response_bytes(info, &wire::refused_markers(&request, ErrorCode::NotLeaderOrFollower))
        }
        ApiKey::DescribeTransactions => {
            response_bytes(info, &describe_transactions(Message::decode(&mut d, version).ok()?, code))
        }
        ApiKey::ShareGroupHeartbeat => plain!(ShareGroupHeartbeatResponse),
        ApiKey::AlterShareGroupOffsets => plain!(AlterShareGroupOffsetsResponse),
        ApiKey::DeleteShareGroupOffsets => plain!(DeleteShareGroupOffsetsResponse),
        ApiKey::GetTelemetrySubscriptions => plain!(GetTelemetrySubscriptionsResponse),
        ApiKey::PushTelemetry => plain!(PushTelemetryResponse),
        _ => return share_response(info, &mut d, code),
    })
}

fn retriable_error(api: ApiKey) -> ErrorCode {
    // After an error that KIP-714 does not name, a client sends no metrics any more.
    if is_telemetry(api) { ErrorCode::ThrottlingQuotaExceeded } else { ErrorCode::CoordinatorNotAvailable }
}

/// The responses that have an error for each share group or share partition.
fn share_response(info: RequestInfo, d: &mut Decoder<'_>, code: i16) -> Option<ResponseBytes> {
    macro_rules! of_partitions {
        ($request:ident, $response:ident, $module:ident::$topic:ident) => {{
            let result = |partition| $module::PartitionResult { partition, error_code: code, ..Default::default() };
            let results = $request::decode(d, info.version).ok()?.topics.into_iter().map(|topic| $module::$topic {
                topic_id: topic.topic_id,
                partitions: topic.partitions.iter().map(|asked| result(asked.partition)).collect(),
                ..Default::default()
            });
            response_bytes(info, &$response { results: results.collect(), ..Default::default() })
        }};
    }
    Some(match info.api {
        ApiKey::ShareGroupDescribe => {
            response_bytes(info, &share_group_describe(Message::decode(d, info.version).ok()?, code))
        }
        ApiKey::DescribeShareGroupOffsets => {
            response_bytes(info, &describe_share_offsets(Message::decode(d, info.version).ok()?, code))
        }
        ApiKey::InitializeShareGroupState => of_partitions!(
            InitializeShareGroupStateRequest,
            InitializeShareGroupStateResponse,
            initialize_share_group_state_response::InitializeStateResult
        ),
        ApiKey::ReadShareGroupState => of_partitions!(
            ReadShareGroupStateRequest,
            ReadShareGroupStateResponse,
            read_share_group_state_response::ReadStateResult
        ),
        ApiKey::WriteShareGroupState => of_partitions!(
            WriteShareGroupStateRequest,
            WriteShareGroupStateResponse,
            write_share_group_state_response::WriteStateResult
        ),
        ApiKey::DeleteShareGroupState => of_partitions!(
            DeleteShareGroupStateRequest,
            DeleteShareGroupStateResponse,
            delete_share_group_state_response::DeleteStateResult
        ),
        ApiKey::ReadShareGroupStateSummary => of_partitions!(
            ReadShareGroupStateSummaryRequest,
            ReadShareGroupStateSummaryResponse,
            read_share_group_state_summary_response::ReadStateSummaryResult
        ),
        _ => return None,
    })
}

fn share_group_describe(request: ShareGroupDescribeRequest, code: i16) -> ShareGroupDescribeResponse {
    let groups = request.group_ids.into_iter().map(|group_id| share_group_describe_response::DescribedGroup {
        error_code: code,
        group_id,
        ..Default::default()
    });
    ShareGroupDescribeResponse { groups: groups.collect(), ..Default::default() }
}

fn describe_share_offsets(request: DescribeShareGroupOffsetsRequest, code: i16) -> DescribeShareGroupOffsetsResponse {
    use describe_share_group_offsets_response::DescribeShareGroupOffsetsResponseGroup;
    let groups = request.groups.into_iter().map(|group| DescribeShareGroupOffsetsResponseGroup {
        group_id: group.group_id,
        error_code: code,
        ..Default::default()
    });
    DescribeShareGroupOffsetsResponse { groups: groups.collect(), ..Default::default() }
}

fn describe_groups(request: DescribeGroupsRequest, code: i16) -> DescribeGroupsResponse {
    let groups = request.groups.into_iter().map(|group_id| describe_groups_response::DescribedGroup {
        error_code: code,
        group_id,
        ..Default::default()
    });
    DescribeGroupsResponse { groups: groups.collect(), ..Default::default() }
}

fn consumer_group_describe(request: ConsumerGroupDescribeRequest, code: i16) -> ConsumerGroupDescribeResponse {
    let groups = request.group_ids.into_iter().map(|group_id| consumer_group_describe_response::DescribedGroup {
        error_code: code,
        group_id,
        ..Default::default()
    });
    ConsumerGroupDescribeResponse { groups: groups.collect(), ..Default::default() }
}

fn streams_group_describe(request: StreamsGroupDescribeRequest, code: i16) -> StreamsGroupDescribeResponse {
    let groups = request.group_ids.into_iter().map(|group_id| streams_group_describe_response::DescribedGroup {
        error_code: code,
        group_id,
        ..Default::default()
    });
    StreamsGroupDescribeResponse { groups: groups.collect(), ..Default::default() }
}

/// First version with several transactions in one request, and with one error for all of them.
const ADD_PARTITIONS_BATCHED_SINCE: i16 = 4;

fn add_partitions_to_txn(request: AddPartitionsToTxnRequest, code: i16) -> AddPartitionsToTxnResponse {
    use add_partitions_to_txn_response::{AddPartitionsToTxnPartitionResult, AddPartitionsToTxnTopicResult};
    let partition = |partition_index| AddPartitionsToTxnPartitionResult {
        partition_index,
        partition_error_code: code,
        ..Default::default()
    };
    let topics = request.v3_and_below_topics.into_iter().map(|topic| AddPartitionsToTxnTopicResult {
        name: topic.name,
        results_by_partition: topic.partitions.into_iter().map(partition).collect(),
        ..Default::default()
    });
    AddPartitionsToTxnResponse { results_by_topic_v3_and_below: topics.collect(), ..Default::default() }
}

fn txn_offset_commit(request: TxnOffsetCommitRequest, code: i16) -> TxnOffsetCommitResponse {
    use txn_offset_commit_response::{TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic};
    let partition =
        |partition_index| TxnOffsetCommitResponsePartition { partition_index, error_code: code, ..Default::default() };
    let topics = request.topics.into_iter().map(|topic| TxnOffsetCommitResponseTopic {
        name: topic.name,
        topic_id: topic.topic_id,
        partitions: topic.partitions.iter().map(|asked| partition(asked.partition_index)).collect(),
        ..Default::default()
    });
    TxnOffsetCommitResponse { topics: topics.collect(), ..Default::default() }
}

fn describe_transactions(request: DescribeTransactionsRequest, code: i16) -> DescribeTransactionsResponse {
    let states = request.transactional_ids.into_iter().map(|transactional_id| {
        describe_transactions_response::TransactionState { error_code: code, transactional_id, ..Default::default() }
    });
    DescribeTransactionsResponse { transaction_states: states.collect(), ..Default::default() }
}

fn offset_commit(request: OffsetCommitRequest, code: i16) -> OffsetCommitResponse {
    use offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic};
    let topics = request.topics.into_iter().map(|topic| OffsetCommitResponseTopic {
        name: topic.name,
        topic_id: topic.topic_id,
        partitions: topic
            .partitions
            .into_iter()
            .map(|partition| OffsetCommitResponsePartition {
                partition_index: partition.partition_index,
                error_code: code,
                ..Default::default()
            })
            .collect(),
        ..Default::default()
    });
    OffsetCommitResponse { topics: topics.collect(), ..Default::default() }
}

/// First version with several groups in one request.
const OFFSET_FETCH_GROUPS_SINCE: i16 = 8;
/// First version with one error for the whole request.
const OFFSET_FETCH_ERROR_SINCE: i16 = 2;

fn offset_fetch(request: OffsetFetchRequest, version: i16, code: i16) -> OffsetFetchResponse {
    use offset_fetch_response::{OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponseTopic};
    if version >= OFFSET_FETCH_GROUPS_SINCE {
        let groups = request.groups.into_iter().map(|group| OffsetFetchResponseGroup {
            group_id: group.group_id,
            error_code: code,
            ..Default::default()
        });
        return OffsetFetchResponse { groups: groups.collect(), ..Default::default() };
    }
    if version >= OFFSET_FETCH_ERROR_SINCE {
        return OffsetFetchResponse { error_code: code, ..Default::default() };
    }
    let topics = request.topics.unwrap_or_default().into_iter().map(|topic| OffsetFetchResponseTopic {
        name: topic.name,
        partitions: topic
            .partition_indexes
            .into_iter()
            .map(|partition_index| OffsetFetchResponsePartition {
                partition_index,
                committed_offset: -1,
                metadata: Some(KafkaString::from_static("")),
                error_code: code,
                ..Default::default()
            })
            .collect(),
        ..Default::default()
    });
    OffsetFetchResponse { topics: topics.collect(), ..Default::default() }
}

fn find_coordinator(request: FindCoordinatorRequest, version: i16, code: i16) -> FindCoordinatorResponse {
    if version < 4 {
        return FindCoordinatorResponse { error_code: code, node_id: -1, port: -1, ..Default::default() };
    }
    let coordinators = request.coordinator_keys.into_iter().map(|key| find_coordinator_response::Coordinator {
        key,
        node_id: -1,
        port: -1,
        error_code: code,
        ..Default::default()
    });
    FindCoordinatorResponse { coordinators: coordinators.collect(), ..Default::default() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::route::{self, Route};
    use base::ListenerId;
    use wire::{RequestKind, ResponseKind};

    fn decoded_response(request: &RequestKind, version: i16) -> ResponseKind {
        let api = request.api();
        let mut out = bytes::BytesMut::new();
        request.encode(&mut out, version).unwrap();
        let info = RequestInfo::new(ListenerId(0), api, version, 7);
        let bytes = unavailable_response(info, &out).expect("a response").frame;
        let mut d = Decoder::new(&bytes[4..]);
        assert_eq!(wire::read_response_header(&mut d, api, version), Ok(7));
        let response = ResponseKind::decode(api, version, &mut d).unwrap();
        d.finish().unwrap();
        response
    }

    #[test]
    fn every_request_to_a_coordinator_gets_a_response_in_every_version() {
        let requests: [RequestKind; 18] = [
            InitProducerIdRequest::default().into(),
            AddPartitionsToTxnRequest::default().into(),
            AddOffsetsToTxnRequest::default().into(),
            EndTxnRequest::default().into(),
            WriteTxnMarkersRequest::default().into(),
            TxnOffsetCommitRequest::default().into(),
            DescribeTransactionsRequest::default().into(),
            ListTransactionsRequest::default().into(),
            HeartbeatRequest::default().into(),
            JoinGroupRequest::default().into(),
            SyncGroupRequest::default().into(),
            LeaveGroupRequest::default().into(),
            ListGroupsRequest::default().into(),
            OffsetDeleteRequest::default().into(),
            OffsetCommitRequest::default().into(),
            OffsetFetchRequest::default().into(),
            DescribeGroupsRequest::default().into(),
            DeleteGroupsRequest::default().into(),
        ];
        for request in requests {
            let api = request.api();
            assert!(route::route(api) == Some(Route::ControlPlane) || api == ApiKey::InitProducerId);
            for version in api.stable_versions().iter() {
                decoded_response(&request, version);
            }
        }
    }

    #[test]
    fn consumer_groups_and_streams_groups_are_told_to_retry() {
        let group_ids = vec![KafkaString::from_static("g")];
        let requests: [RequestKind; 5] = [
            ConsumerGroupHeartbeatRequest::default().into(),
            ConsumerGroupDescribeRequest { group_ids: group_ids.clone(), ..Default::default() }.into(),
            StreamsGroupHeartbeatRequest::default().into(),
            StreamsGroupDescribeRequest { group_ids, ..Default::default() }.into(),
            StreamsGroupTopologyDescriptionUpdateRequest::default().into(),
        ];
        for request in requests {
            assert_eq!(route::route(request.api()), Some(Route::ControlPlane));
            for version in request.api().stable_versions().iter() {
                let code = match decoded_response(&request, version) {
                    ResponseKind::ConsumerGroupHeartbeat(response) => response.error_code,
                    ResponseKind::ConsumerGroupDescribe(response) => response.groups[0].error_code,
                    ResponseKind::StreamsGroupHeartbeat(response) => response.error_code,
                    ResponseKind::StreamsGroupDescribe(response) => response.groups[0].error_code,
                    ResponseKind::StreamsGroupTopologyDescriptionUpdate(response) => response.error_code,
                    other => panic!("{other:?}"),
                };
                assert_eq!(code, ErrorCode::CoordinatorNotAvailable.code(), "{} {version}", request.api());
            }
        }
    }

    #[test]
    fn share_groups_and_telemetry_are_told_to_retry() {
        macro_rules! of_one_partition {
            ($request:ident) => {{
                let mut request = $request { topics: vec![Default::default()], ..Default::default() };
                request.topics[0].partitions.push(Default::default());
                request.into()
            }};
        }
        let requests: [RequestKind; 12] = [
            ShareGroupHeartbeatRequest::default().into(),
            ShareGroupDescribeRequest { group_ids: vec!["g".into()], ..Default::default() }.into(),
            DescribeShareGroupOffsetsRequest { groups: vec![Default::default()], ..Default::default() }.into(),
            AlterShareGroupOffsetsRequest::default().into(),
            DeleteShareGroupOffsetsRequest::default().into(),
            GetTelemetrySubscriptionsRequest::default().into(),
            PushTelemetryRequest::default().into(),
            of_one_partition!(InitializeShareGroupStateRequest),
            of_one_partition!(ReadShareGroupStateRequest),
            of_one_partition!(WriteShareGroupStateRequest),
            of_one_partition!(DeleteShareGroupStateRequest),
            of_one_partition!(ReadShareGroupStateSummaryRequest),
        ];
        for request in requests {
            let expected = if is_telemetry(request.api()) { "error_code: 89," } else { "error_code: 15," };
            for version in request.api().stable_versions().iter() {
                let response = format!("{:?}", decoded_response(&request, version));
                assert!(response.contains(expected), "{response}");
            }
        }
    }

    #[test]
    fn admin_requests_and_malformed_ones_get_no_response() {
        let info = |api, version| RequestInfo::new(ListenerId(0), api, version, 1);
        let response = |api, version, body: &[u8]| unavailable_response(info(api, version), body);
        assert!(response(ApiKey::CreateTopics, 7, &[]).is_none());
        assert!(response(ApiKey::OffsetCommit, 9, &[1, 2, 3]).is_none());
    }
}
