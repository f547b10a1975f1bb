//! AlterReplicaLogDirs: a client asks for the drives of replicas (KIP-113). The checks have Kafka's order.

use super::Drives;
use base::{PartitionId, PartitionIndex, SortedMap};
use image::MetadataImage;
use wire::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use wire::messages::{AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse};
use wire::{ErrorCode, KafkaString};

/// No topic has a longer name, so the node remembers no drive for one.
const TOPIC_NAME_MAX: usize = 249;

/// The moves begin with the next decisions about the replicas.
pub(crate) fn alter(
    drives: &mut Drives,
    request: &AlterReplicaLogDirsRequest,
    image: &MetadataImage,
) -> AlterReplicaLogDirsResponse {
    // The last mention of a partition counts.
    let mut asked: SortedMap<&KafkaString, SortedMap<i32, &str>> = SortedMap::new();
    for directory in &request.dirs {
        for topic in directory.topics.iter().filter(|topic| !topic.partitions.is_empty()) {
            asked
                .entry(&topic.name)
                .or_default()
                .extend(topic.partitions.iter().map(|index| (*index, &*directory.path)));
        }
    }
    let results = asked.into_iter().map(|(topic, partitions)| {
        let mut alter = |index, path| alter_one(drives, topic, PartitionIndex(index), path, image).err();
        let codes = partitions.into_iter().map(|(index, path)| (index, alter(index, path).unwrap_or(ErrorCode::None)));
        topic_result(topic, codes)
    });
    AlterReplicaLogDirsResponse { results: results.collect(), ..Default::default() }
}

fn alter_one(
    drives: &mut Drives,
    topic: &str,
    index: PartitionIndex,
    path: &str,
    image: &MetadataImage,
) -> Result<(), ErrorCode> {
    let drive = drives.all.iter().position(|known| known.drive.name == path).ok_or(ErrorCode::LogDirNotFound)?;
    if !drives.all[drive].works() {
        return Err(ErrorCode::KafkaStorageError);
    }
    if drives.all[drive].is_cordoned {
        return Err(ErrorCode::InvalidReplicaAssignment);
    }
    let id = image.topics.id(topic).map(|topic| PartitionId { topic, index });
    let partition = id.and_then(|id| image.topics.partition(id));
    let Some(id) = id.filter(|_| partition.is_some_and(|it| it.replicas.contains(&drives.node))) else {
        if drives.has_several() && topic.len() <= TOPIC_NAME_MAX {
            drives.moves.add_wish(topic, index, drive);
        }
        return Err(if partition.is_some() {
            ErrorCode::ReplicaNotAvailable
        } else {
            ErrorCode::UnknownTopicOrPartition
        });
    };
    let Some(current) = drives.replicas.get(&id).map(|replica| replica.drive) else { return Ok(()) };
    if !drives.all[current].works() {
        return Err(ErrorCode::KafkaStorageError);
    }
    if current != drive && !image.features.metadata_version.is_some_and(|level| level.has_directories()) {
        return Err(ErrorCode::UnsupportedVersion);
    }
    drives.moves.want(id, Some(drive).filter(|drive| *drive != current));
    drives.changed.insert(id);
    Ok(())
}

/// The response to a client that may not alter the cluster. It repeats the partitions as they were asked for.
pub(crate) fn denial(request: &AlterReplicaLogDirsRequest) -> AlterReplicaLogDirsResponse {
    let topics = request.dirs.iter().flat_map(|directory| &directory.topics);
    let results = topics.map(|topic| {
        topic_result(&topic.name, topic.partitions.iter().map(|index| (*index, ErrorCode::ClusterAuthorizationFailed)))
    });
    AlterReplicaLogDirsResponse { results: results.collect(), ..Default::default() }
}

fn topic_result(topic: &KafkaString, codes: impl Iterator<Item = (i32, ErrorCode)>) -> AlterReplicaLogDirTopicResult {
    let partition = |(partition_index, code): (i32, ErrorCode)| AlterReplicaLogDirPartitionResult {
        partition_index,
        error_code: code.code(),
        ..Default::default()
    };
    AlterReplicaLogDirTopicResult {
        topic_name: topic.clone(),
        partitions: codes.map(partition).collect(),
        ..Default::default()
    }
}
