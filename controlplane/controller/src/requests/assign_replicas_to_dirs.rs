//! AssignReplicasToDirs: a broker reports in which directory it stores each replica (KIP-858).

use crate::cluster_state::ClusterState;
use crate::error::{ApiError, ApiResult};
use crate::event_records::{BrokerChange, EventRecords};
use crate::request_context::Decision;
use base::{PartitionId, PartitionIndex, SortedSet, TopicId, Uuid};
use wire::ErrorCode;
use wire::messages::assign_replicas_to_dirs_request as request;
use wire::messages::assign_replicas_to_dirs_response::{DirectoryData, PartitionData, TopicData};
use wire::messages::{AssignReplicasToDirsRequest, AssignReplicasToDirsResponse};

pub(super) fn decide(state: &ClusterState<'_>, request: &AssignReplicasToDirsRequest) -> ApiResult<Decision> {
    if !state.level().has_directories() {
        let message = "Directory assignment is not supported yet.";
        return Err(ApiError::new(ErrorCode::UnsupportedVersion, message));
    }
    let broker = state.requesting_broker(request.broker_id, request.broker_epoch)?;
    let (mut records, mut offline) = (EventRecords::new(*state), SortedSet::new());
    let mut assign = |id: PartitionId, directory: Uuid| {
        let topic = state.image.topics.get(id.topic).ok_or(ErrorCode::UnknownTopicId)?;
        let partition = topic.partition(id.index).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        if !partition.replicas.contains(&broker.id) {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        // The other replicas have left the ISR since the broker decided to repair this one.
        let is_last = partition.leader == Some(broker.id) && partition.isr.len() == 1;
        if is_last && image::cluster::directory_is_for_repair(directory) {
            return Err(ErrorCode::NotEnoughReplicas);
        }
        records.push(state.change_partition(id, partition, |target| target.directories.push((broker.id, directory))));
        if !broker.has_online_directory(directory) {
            offline.insert(id);
        }
        Ok(())
    };
    let mut partition = |directory: Uuid, topic: Uuid, partition: &request::PartitionData| {
        let id = PartitionId { topic: TopicId(topic), index: PartitionIndex(partition.partition_index) };
        let result = assign(id, directory);
        PartitionData {
            partition_index: partition.partition_index,
            error_code: result.err().unwrap_or(ErrorCode::None).code(),
            unknown_tags: Default::default(),
        }
    };
    let mut topic = |directory: Uuid, topic: &request::TopicData| TopicData {
        topic_id: topic.topic_id,
        partitions: topic.partitions.iter().map(|one| partition(directory, topic.topic_id, one)).collect(),
        unknown_tags: Default::default(),
    };
    let directory = |directory: &request::DirectoryData| DirectoryData {
        id: directory.id,
        topics: directory.topics.iter().map(|one| topic(directory.id, one)).collect(),
        unknown_tags: Default::default(),
    };
    let directories = request.directories.iter().map(directory).collect();
    records.update_partitions(Some(BrokerChange::Removed(broker.id)), offline.into_iter());
    let response = AssignReplicasToDirsResponse { directories, ..Default::default() };
    Ok(Decision::divisible(records.into_vec(), response))
}
