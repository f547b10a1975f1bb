//! Requests between nodes that fail because the sender lacks a right.

use wire::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use wire::messages::*;
use wire::{ErrorCode, RequestKind, ResponseKind};

/// From this version on, a Fetch that fails as a whole names no partitions.
const FETCH_BY_ID_SINCE: i16 = 13;

/// The response to a request of the quorum that its sender may not make.
pub(super) fn quorum_denial(version: i16, request: &RequestKind) -> ResponseKind {
    let error_code = ErrorCode::ClusterAuthorizationFailed.code();
    match request {
        RequestKind::Vote(_) => VoteResponse { error_code, ..Default::default() }.into(),
        RequestKind::BeginQuorumEpoch(_) => BeginQuorumEpochResponse { error_code, ..Default::default() }.into(),
        RequestKind::EndQuorumEpoch(_) => EndQuorumEpochResponse { error_code, ..Default::default() }.into(),
        RequestKind::FetchSnapshot(_) => FetchSnapshotResponse { error_code, ..Default::default() }.into(),
        RequestKind::Fetch(request) => {
            let denied = |partition_index| PartitionData {
                partition_index,
                error_code,
                high_watermark: -1,
                records: Some(Default::default()),
                ..Default::default()
            };
            let topics = request.topics.iter().filter(|_| version < FETCH_BY_ID_SINCE);
            let responses = topics.map(|topic| FetchableTopicResponse {
                topic: topic.topic.clone(),
                partitions: topic.partitions.iter().map(|it| denied(it.partition)).collect(),
                ..Default::default()
            });
            let responses = responses.collect();
            FetchResponse { error_code, session_id: request.session_id, responses, ..Default::default() }.into()
        }
        other => unreachable!("{} is no request of the quorum", other.api()),
    }
}

/// The right on the cluster that this node lacks, if the response of another node is a denial.
pub(super) fn missing_right(response: &ResponseKind) -> Option<&'static str> {
    use ResponseKind as Kind;
    let denial = ErrorCode::ClusterAuthorizationFailed.code();
    let code = match response {
        Kind::CreateTopics(r) => {
            let is_denied = r.topics.first()?.error_code == ErrorCode::TopicAuthorizationFailed.code();
            return is_denied.then_some("Create");
        }
        Kind::DescribeQuorum(r) => return (r.error_code == denial).then_some("Describe"),
        Kind::AddRaftVoter(r) => return (r.error_code == denial).then_some("Alter"),
        Kind::RemoveRaftVoter(r) => return (r.error_code == denial).then_some("Alter"),
        Kind::UpdateRaftVoter(r) => r.error_code,
        Kind::Vote(r) => r.error_code,
        Kind::BeginQuorumEpoch(r) => r.error_code,
        Kind::EndQuorumEpoch(r) => r.error_code,
        Kind::Fetch(r) => r.error_code,
        Kind::FetchSnapshot(r) => r.error_code,
        Kind::Envelope(r) => r.error_code,
        Kind::AllocateProducerIds(r) => r.error_code,
        Kind::AlterPartition(r) => r.error_code,
        Kind::BrokerHeartbeat(r) => r.error_code,
        Kind::BrokerRegistration(r) => r.error_code,
        Kind::ControllerRegistration(r) => r.error_code,
        Kind::AddPartitionsToTxn(r) => r.error_code,
        Kind::WriteTxnMarkers(r) => r.markers.first()?.topics.first()?.partitions.first()?.error_code,
        Kind::InitializeShareGroupState(r) => r.results.first()?.partitions.first()?.error_code,
        Kind::ReadShareGroupState(r) => r.results.first()?.partitions.first()?.error_code,
        Kind::WriteShareGroupState(r) => r.results.first()?.partitions.first()?.error_code,
        Kind::DeleteShareGroupState(r) => r.results.first()?.partitions.first()?.error_code,
        Kind::ReadShareGroupStateSummary(r) => r.results.first()?.partitions.first()?.error_code,
        _ => return None,
    };
    (code == denial).then_some("ClusterAction")
}
