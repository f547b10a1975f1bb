//! What all requests check and fill in that place replicas on brokers.

use crate::cluster_state::ClusterState;
use crate::error::{ApiError, ApiResult};
use crate::options::RECORDS_MAX;
use crate::placement;
use crate::request_context::ActiveController;
use base::{LeaderEpoch, NodeId, PartitionEpoch, PartitionIndex, TopicId};
use image::topics::{CreatedAt, nodes};
use image::{MetadataRecord, PartitionRegistration};
use wire::ErrorCode;

/// Limits how many partitions one request may create. `what` names them in the error message.
pub(super) fn check_partitions_count(count: i64, what: &str) -> ApiResult<()> {
    if count <= RECORDS_MAX as i64 {
        return Ok(());
    }
    Err(ApiError::new(ErrorCode::PolicyViolation, format!("Excessively large number of {what} per request.")))
}

/// A new partition, led by the first of its active replicas, if possible by one that is not in maintenance. `None` if
/// none is active.
fn new_partition(state: &ClusterState<'_>, replicas: &[NodeId]) -> Option<PartitionRegistration> {
    let isr: Box<[NodeId]> = replicas.iter().copied().filter(|node| state.is_active_broker(*node)).collect();
    Some(PartitionRegistration {
        directories: replicas.iter().map(|node| state.default_directory(*node)).collect(),
        replicas: replicas.into(),
        leader: Some(*isr.iter().min_by_key(|node| state.is_in_maintenance(**node))?),
        isr,
        removing: [].into(),
        adding: [].into(),
        eligible_leader_replicas: [].into(),
        last_known_elr: [].into(),
        recovering: false,
        leader_epoch: LeaderEpoch(0),
        partition_epoch: PartitionEpoch(0),
        created_at: CreatedAt(state.next_offset),
    })
}

/// Chooses the replicas of new partitions.
pub(super) fn place_replicas(
    controller: &mut ActiveController<'_>,
    partitions: usize,
    replicas: usize,
) -> ApiResult<Vec<Vec<NodeId>>> {
    let brokers = controller.sessions.usable_brokers(&controller.state.image.cluster);
    placement::place_replicas(&brokers, partitions, replicas, controller.choices)
}

/// New partitions with the replicas that the controller chose.
pub(super) fn placed_partitions(
    state: &ClusterState<'_>,
    placed: &[Vec<NodeId>],
) -> ApiResult<Vec<PartitionRegistration>> {
    let partition = |replicas: &Vec<NodeId>| {
        let why = "All brokers are currently fenced or in controlled shutdown.";
        new_partition(state, replicas).ok_or_else(|| unable_to_replicate(replicas.len(), why))
    };
    placed.iter().map(partition).collect()
}

pub(super) fn unable_to_replicate(replicas: usize, why: &str) -> ApiError {
    let message = format!("Unable to replicate the partition {replicas} time(s): {why}");
    ApiError::new(ErrorCode::InvalidReplicationFactor, message)
}

/// A new partition with the replicas that the client chose. See `check_chosen_replicas` about `factor`.
pub(super) fn chosen_partition(
    state: &ClusterState<'_>,
    index: i32,
    replicas: &[i32],
    factor: Option<usize>,
) -> ApiResult<PartitionRegistration> {
    let replicas = nodes(replicas);
    check_chosen_replicas(state, &replicas, factor)?;
    new_partition(state, &replicas).ok_or_else(|| {
        let message = format!(
            "All brokers specified in the manual partition assignment for partition {index} are fenced or in \
             controlled shutdown."
        );
        ApiError::new(ErrorCode::InvalidReplicaAssignment, message)
    })
}

/// Checks replicas that a client chose. `factor` is the number of replicas of the topic's other partitions, if there
/// are any.
pub(super) fn check_chosen_replicas(
    state: &ClusterState<'_>,
    replicas: &[NodeId],
    factor: Option<usize>,
) -> ApiResult<()> {
    let invalid = |what: String| {
        let message = format!("The manual partition assignment includes {what}");
        Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, message))
    };
    if replicas.is_empty() {
        return invalid("an empty replica list.".to_owned());
    }
    let mut sorted = replicas.to_vec();
    sorted.sort_unstable();
    for (at, id) in sorted.iter().enumerate() {
        match state.image.cluster.broker(*id) {
            None => return invalid(format!("broker {id}, but no such broker is registered.")),
            Some(broker) if !broker.has_uncordoned_directory() => {
                return invalid(format!("broker {id}, but all its log directories are cordoned."));
            }
            Some(_) if sorted[..at].last() == Some(id) => return invalid(format!("the broker {id} more than once.")),
            Some(_) => {}
        }
    }
    match factor {
        Some(factor) if factor != replicas.len() => invalid(format!(
            "a partition with {} replica(s), but this is not consistent with previous partitions, which have {factor} \
             replica(s).",
            replicas.len()
        )),
        _ => Ok(()),
    }
}

/// The records of a topic's new partitions. Their indexes begin with `first`.
pub(super) fn partition_records(
    state: &ClusterState<'_>,
    topic: TopicId,
    first: usize,
    partitions: &[PartitionRegistration],
) -> Vec<MetadataRecord> {
    let (level, elr_enabled) = (state.level(), state.elr_enabled());
    let indexed = partitions.iter().zip(first as i32..);
    indexed.map(|(partition, index)| partition.to_record(topic, PartitionIndex(index), level, elr_enabled)).collect()
}
