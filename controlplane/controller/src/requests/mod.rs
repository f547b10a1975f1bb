//! The requests that the controller serves. Each API has a function that reads the state and returns records and a
//! response.

mod alter_partition;
mod assign_replicas_to_dirs;
mod broker_heartbeat;
mod broker_registration;
mod configs;
mod controllers;
mod create_partitions;
mod create_topics;
mod delete_topics;
mod elect_leaders;
mod features;
mod new_partitions;
mod producer_ids;
mod reassignments;

use crate::error::{ApiError, ApiResult};
use crate::request_context::{ActiveController, Decision};
use crate::security::{acls, client_quotas, scram, tokens};
use base::Principal;
use wire::messages::*;
use wire::{ApiKey, ErrorCode, RequestKind, ResponseKind};

/// The APIs that the controller serves, in all versions of Kafka 4.4.
pub const CONTROLLER_APIS: [ApiKey; 24] = [
    ApiKey::CreateTopics,
    ApiKey::DeleteTopics,
    ApiKey::AlterConfigs,
    ApiKey::CreatePartitions,
    ApiKey::ElectLeaders,
    ApiKey::IncrementalAlterConfigs,
    ApiKey::AlterPartitionReassignments,
    ApiKey::ListPartitionReassignments,
    ApiKey::AlterPartition,
    ApiKey::UpdateFeatures,
    ApiKey::BrokerRegistration,
    ApiKey::BrokerHeartbeat,
    ApiKey::UnregisterBroker,
    ApiKey::AllocateProducerIds,
    ApiKey::ControllerRegistration,
    ApiKey::AssignReplicasToDirs,
    ApiKey::UnregisterController,
    ApiKey::CreateAcls,
    ApiKey::DeleteAcls,
    ApiKey::AlterUserScramCredentials,
    ApiKey::AlterClientQuotas,
    ApiKey::CreateDelegationToken,
    ApiKey::RenewDelegationToken,
    ApiKey::ExpireDelegationToken,
];

/// Decides a request of one of the `CONTROLLER_APIS`.
pub(crate) fn decide(controller: &mut ActiveController<'_>, request: &RequestKind) -> ApiResult<Decision> {
    use RequestKind as Kind;
    let state = controller.state;
    let requester = controller.requester;
    requester.check_cluster(request.api())?;
    if let Some(response) = tokens::denial(controller.version, request, requester) {
        return Ok(Decision::divisible(Vec::new(), response));
    }
    match request {
        Kind::CreateTopics(r) => create_topics::decide(controller, r),
        Kind::DeleteTopics(r) => delete_topics::decide(controller, r),
        Kind::AlterConfigs(r) => configs::replace(&state, requester, r),
        Kind::CreatePartitions(r) => create_partitions::decide(controller, r),
        Kind::ElectLeaders(r) => elect_leaders::decide(controller, r),
        Kind::IncrementalAlterConfigs(r) => configs::alter(&state, requester, r),
        Kind::AlterPartitionReassignments(r) => reassignments::alter(&state, r),
        Kind::ListPartitionReassignments(r) => Ok(reassignments::list(&state, r)),
        Kind::AlterPartition(r) => alter_partition::decide(controller, r),
        Kind::UpdateFeatures(r) => features::decide(controller, r),
        Kind::BrokerRegistration(r) => broker_registration::register(controller, r),
        Kind::BrokerHeartbeat(r) => broker_heartbeat::decide(controller, r),
        Kind::UnregisterBroker(r) => broker_registration::unregister(&state, r),
        Kind::AllocateProducerIds(r) => producer_ids::decide(&state, r),
        Kind::ControllerRegistration(r) => controllers::register(&state, r),
        Kind::AssignReplicasToDirs(r) => assign_replicas_to_dirs::decide(&state, r),
        Kind::UnregisterController(r) => controllers::unregister(&state, r),
        Kind::CreateAcls(r) => acls::create(controller, r),
        Kind::DeleteAcls(r) => acls::delete(&state, r),
        Kind::AlterUserScramCredentials(r) => scram::alter(&state, r),
        Kind::AlterClientQuotas(r) => client_quotas::alter(state.image, r),
        Kind::CreateDelegationToken(r) => Ok(tokens::create(controller, r)),
        Kind::RenewDelegationToken(r) => tokens::renew(controller, r),
        Kind::ExpireDelegationToken(r) => tokens::expire(controller, r),
        other => unreachable!("{:?} is not one of the CONTROLLER_APIS", other.api()),
    }
}

/// The response to a request that fails as a whole. It is of the `CONTROLLER_APIS`, changes the voters, or describes
/// the cluster.
pub fn refusal(version: i16, request: &RequestKind, error: &ApiError) -> ResponseKind {
    use RequestKind as Kind;
    let (error_code, error_message) = (error.code(), error.message());
    match request {
        Kind::CreateTopics(r) => create_topics::refusal(r, error).into(),
        Kind::DeleteTopics(r) => delete_topics::refusal(r, error).into(),
        Kind::AlterConfigs(r) => configs::legacy_refusal(r, error).into(),
        Kind::CreatePartitions(r) => create_partitions::refusal(r, error).into(),
        Kind::ElectLeaders(r) => elect_leaders::refusal(version, r, error).into(),
        Kind::IncrementalAlterConfigs(r) => configs::refusal(r, error).into(),
        Kind::AlterPartitionReassignments(r) => reassignments::refusal(r, error).into(),
        Kind::ListPartitionReassignments(_) => {
            ListPartitionReassignmentsResponse { error_code, error_message, ..Default::default() }.into()
        }
        Kind::AlterPartition(_) => AlterPartitionResponse { error_code, ..Default::default() }.into(),
        Kind::UpdateFeatures(_) => UpdateFeaturesResponse { error_code, error_message, ..Default::default() }.into(),
        Kind::BrokerRegistration(_) => {
            BrokerRegistrationResponse { error_code, broker_epoch: -1, ..Default::default() }.into()
        }
        Kind::BrokerHeartbeat(_) => {
            BrokerHeartbeatResponse { error_code, is_fenced: true, ..Default::default() }.into()
        }
        Kind::UnregisterBroker(_) => {
            UnregisterBrokerResponse { error_code, error_message, ..Default::default() }.into()
        }
        Kind::AllocateProducerIds(_) => AllocateProducerIdsResponse { error_code, ..Default::default() }.into(),
        Kind::ControllerRegistration(_) => {
            ControllerRegistrationResponse { error_code, error_message, ..Default::default() }.into()
        }
        Kind::AssignReplicasToDirs(_) => AssignReplicasToDirsResponse { error_code, ..Default::default() }.into(),
        Kind::UnregisterController(_) => {
            UnregisterControllerResponse { error_code, error_message, ..Default::default() }.into()
        }
        Kind::AddRaftVoter(_) => AddRaftVoterResponse { error_code, error_message, ..Default::default() }.into(),
        Kind::RemoveRaftVoter(_) => RemoveRaftVoterResponse { error_code, error_message, ..Default::default() }.into(),
        Kind::UpdateRaftVoter(_) => UpdateRaftVoterResponse { error_code, ..Default::default() }.into(),
        Kind::CreateAcls(r) => acls::creation_refusal(r, error).into(),
        Kind::DeleteAcls(r) => acls::deletion_refusal(r, error).into(),
        Kind::AlterUserScramCredentials(r) => scram::refusal(r, error).into(),
        Kind::AlterClientQuotas(r) => client_quotas::refusal(r, error).into(),
        Kind::CreateDelegationToken(_) => {
            tokens::not_created(version, error.code, &Principal::anonymous(), &Principal::anonymous()).into()
        }
        Kind::RenewDelegationToken(_) => RenewDelegationTokenResponse { error_code, ..Default::default() }.into(),
        Kind::ExpireDelegationToken(_) => ExpireDelegationTokenResponse { error_code, ..Default::default() }.into(),
        Kind::DescribeDelegationToken(_) => DescribeDelegationTokenResponse { error_code, ..Default::default() }.into(),
        Kind::DescribeAcls(_) => DescribeAclsResponse { error_code, error_message, ..Default::default() }.into(),
        Kind::DescribeUserScramCredentials(r) => scram::description_refusal(r, error).into(),
        Kind::DescribeClientQuotas(_) => {
            DescribeClientQuotasResponse { error_code, error_message, entries: None, ..Default::default() }.into()
        }
        Kind::DescribeCluster(_) => DescribeClusterResponse { error_code, error_message, ..Default::default() }.into(),
        Kind::DescribeQuorum(_) => DescribeQuorumResponse { error_code, error_message, ..Default::default() }.into(),
        Kind::ListConfigResources(_) => ListConfigResourcesResponse { error_code, ..Default::default() }.into(),
        other => unreachable!("{:?} does not fail as a whole", other.api()),
    }
}

/// The response in which a request of one of the `CONTROLLER_APIS` fails as a whole.
pub fn error_response(version: i16, request: &RequestKind, error: ErrorCode) -> ResponseKind {
    refusal(version, request, &ApiError::code_only(error))
}

/// The response to a request whose own timeout is 0 or less. Kafka answers such a request without looking at it,
/// because the time has passed when it arrives. `None` if the request has time left, or has no timeout.
pub fn timeout_response(version: i16, request: &RequestKind) -> Option<ResponseKind> {
    let timeout_ms = match request {
        RequestKind::CreateTopics(r) => r.timeout_ms,
        RequestKind::DeleteTopics(r) => r.timeout_ms,
        RequestKind::CreatePartitions(r) => r.timeout_ms,
        RequestKind::ElectLeaders(r) => r.timeout_ms,
        RequestKind::AlterPartitionReassignments(r) => r.timeout_ms,
        _ => return None,
    };
    (timeout_ms <= 0).then(|| error_response(version, request, ErrorCode::RequestTimedOut))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_without_time_fails_for_every_topic() {
        for (timeout_ms, is_late) in [(-1, true), (0, true), (1, false)] {
            let names = vec!["a".into(), "b".into()];
            let request = DeleteTopicsRequest { topic_names: names, timeout_ms, ..Default::default() };
            let response = timeout_response(5, &request.into());
            assert_eq!(response.is_some(), is_late, "{timeout_ms}");
            if let Some(ResponseKind::DeleteTopics(response)) = response {
                let code = ErrorCode::RequestTimedOut.code();
                assert_eq!(response.responses.iter().map(|topic| topic.error_code).collect::<Vec<_>>(), [code, code]);
            }
            let request = CreateTopicsRequest { timeout_ms, ..Default::default() };
            assert_eq!(timeout_response(7, &request.into()).is_some(), is_late);
        }
    }
}
