//! AlterPartitionReassignments and ListPartitionReassignments (KIP-455).

use super::new_partitions::check_chosen_replicas;
use crate::cluster_state::ClusterState;
use crate::error::{ApiError, ApiResult};
use crate::partition_change::Election;
use crate::replica_moves;
use crate::request_context::Decision;
use base::{NodeId, PartitionId, PartitionIndex};
use image::topics::{ids, nodes};
use image::{MetadataRecord, PartitionRegistration, TopicImage};
use wire::ErrorCode;
use wire::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use wire::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use wire::messages::list_partition_reassignments_request::ListPartitionReassignmentsTopics;
use wire::messages::list_partition_reassignments_response::{OngoingPartitionReassignment, OngoingTopicReassignment};
use wire::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, ListPartitionReassignmentsRequest,
    ListPartitionReassignmentsResponse,
};

pub(super) fn alter(state: &ClusterState<'_>, request: &AlterPartitionReassignmentsRequest) -> ApiResult<Decision> {
    let may_change_factor = request.allow_replication_factor_change;
    let mut records = Vec::new();
    let topic = |topic: &ReassignableTopic| {
        topic_response(topic, |target| {
            let record = reassign(state, &topic.name, target, may_change_factor);
            record.map(|record| records.extend(record)).err().unwrap_or(ApiError::NONE)
        })
    };
    let response = AlterPartitionReassignmentsResponse {
        allow_replication_factor_change: may_change_factor,
        error_message: None,
        responses: request.topics.iter().map(topic).collect(),
        ..Default::default()
    };
    Decision::atomic(records, response)
}

/// The response if the request fails as a whole.
pub(super) fn refusal(
    request: &AlterPartitionReassignmentsRequest,
    error: &ApiError,
) -> AlterPartitionReassignmentsResponse {
    AlterPartitionReassignmentsResponse {
        error_code: error.code(),
        error_message: error.message(),
        responses: request.topics.iter().map(|topic| topic_response(topic, |_| error.clone())).collect(),
        ..Default::default()
    }
}

/// `reassign` returns the result of a partition.
fn topic_response(
    topic: &ReassignableTopic,
    mut reassign: impl FnMut(&ReassignablePartition) -> ApiError,
) -> ReassignableTopicResponse {
    let response = |target: &ReassignablePartition| {
        let error = reassign(target);
        ReassignablePartitionResponse {
            partition_index: target.partition_index,
            error_code: error.code(),
            error_message: error.message(),
            unknown_tags: Default::default(),
        }
    };
    let partitions = topic.partitions.iter().map(response).collect();
    ReassignableTopicResponse { name: topic.name.clone(), partitions, unknown_tags: Default::default() }
}

fn reassign(
    state: &ClusterState<'_>,
    name: &str,
    target: &ReassignablePartition,
    may_change_factor: bool,
) -> ApiResult<Option<MetadataRecord>> {
    let unknown = |message: String| ApiError::new(ErrorCode::UnknownTopicOrPartition, message);
    let topic = state.image.topics.named(name);
    let topic = topic.ok_or_else(|| unknown(format!("Unable to find a topic named {name}.")))?;
    let index = PartitionIndex(target.partition_index);
    let partition = topic.partition(index);
    let partition = partition.ok_or_else(|| unknown(format!("Unable to find partition {name}:{index}.")))?;
    let id = PartitionId { topic: topic.id, index };
    match &target.replicas {
        None => cancel(state, name, id, partition),
        Some(replicas) => begin(state, name, id, partition, &nodes(replicas), may_change_factor),
    }
}

fn cancel(
    state: &ClusterState<'_>,
    name: &str,
    id: PartitionId,
    partition: &PartitionRegistration,
) -> ApiResult<Option<MetadataRecord>> {
    let invalid = |message: String| ApiError::new(ErrorCode::InvalidReplicaAssignment, message);
    if !partition.is_reassigning() {
        return Err(ApiError::code_only(ErrorCode::NoReassignmentInProgress));
    }
    let revert = replica_moves::revert(partition)
        .ok_or_else(|| invalid("Invalid replica assignment: addingReplicas contains all replicas.".to_owned()))?;
    let election = state.automatic_election(id.topic);
    if revert.unclean && election != Election::Unclean {
        return Err(invalid(format!(
            "Unable to revert partition assignment for {name}:{} because it would require an unclean leader election.",
            id.index
        )));
    }
    Ok(state.change_partition(id, partition, |target| {
        target.election = election;
        (target.isr, target.replicas) = (revert.isr, revert.replicas);
        (target.removing, target.adding) = (Vec::new(), Vec::new());
    }))
}

fn begin(
    state: &ClusterState<'_>,
    name: &str,
    id: PartitionId,
    partition: &PartitionRegistration,
    target: &[NodeId],
    may_change_factor: bool,
) -> ApiResult<Option<MetadataRecord>> {
    check_chosen_replicas(state, target, None)?;
    // During a reassignment, the replicas that will remain count.
    let removed = partition.replicas.iter().filter(|node| partition.removing.contains(node)).count();
    let (from, to) = (partition.replicas.len() - removed, target.len());
    if from != to && !may_change_factor {
        let message = format!("The replication factor is changed from {from} to {to}");
        return Err(ApiError::new(ErrorCode::InvalidReplicationFactor, message));
    }
    state.rules.enforce(name, |policy| policy.check_replicas(Some(from), to))?;
    let next = replica_moves::begin(&partition.replicas, target);
    Ok(state.change_partition(id, partition, |target| {
        target.replicas = next.replicas;
        // As in Kafka, an empty list does not replace the present one.
        if !next.removing.is_empty() {
            target.removing = next.removing;
        }
        if !next.adding.is_empty() {
            target.adding = next.adding;
        }
    }))
}

pub(super) fn list(state: &ClusterState<'_>, request: &ListPartitionReassignmentsRequest) -> Decision {
    let topics = match &request.topics {
        None => all_reassignments(state),
        Some(named) => {
            let topic = |named: &ListPartitionReassignmentsTopics| {
                let topic = state.image.topics.named(&named.name)?;
                ongoing(topic, named.partition_indexes.iter().copied().map(PartitionIndex))
            };
            named.iter().filter_map(topic).collect()
        }
    };
    let response = ListPartitionReassignmentsResponse { error_message: None, topics, ..Default::default() };
    Decision::divisible(Vec::new(), response)
}

fn all_reassignments(state: &ClusterState<'_>) -> Vec<OngoingTopicReassignment> {
    let mut topics: Vec<OngoingTopicReassignment> = Vec::new();
    let mut last = None;
    for id in state.index.reassigning().keys().map(|id| id.topic) {
        if last.replace(id) == Some(id) {
            continue;
        }
        let Some(topic) = state.image.topics.get(id) else { continue };
        topics.extend(ongoing(topic, topic.partitions.keys().copied()));
    }
    topics
}

/// Those of the named partitions that are being reassigned. `None` if there are none.
fn ongoing(topic: &TopicImage, indexes: impl Iterator<Item = PartitionIndex>) -> Option<OngoingTopicReassignment> {
    let reassignment = |index: PartitionIndex| {
        let partition = topic.partition(index).filter(|partition| partition.is_reassigning())?;
        Some(OngoingPartitionReassignment {
            partition_index: index.0,
            replicas: ids(&partition.replicas),
            adding_replicas: ids(&partition.adding),
            removing_replicas: ids(&partition.removing),
            unknown_tags: Default::default(),
        })
    };
    let partitions: Vec<OngoingPartitionReassignment> = indexes.filter_map(reassignment).collect();
    let name = topic.name.clone();
    (!partitions.is_empty()).then(|| OngoingTopicReassignment { name, partitions, unknown_tags: Default::default() })
}
