//! DescribeLogDirs and AlterReplicaLogDirs, for one broker.

use balancer::{DriveContents, PartitionName};
use base::{SortedMap, SortedSet};
use client::{ClientResult as Result, Cluster, Subject, Target, check};
use wire::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use wire::messages::describe_log_dirs_request::DescribableLogDirTopic;
use wire::messages::{AlterReplicaLogDirsRequest, DescribeLogDirsRequest};
use wire::{ErrorCode, KafkaString};

fn by_topic<'a>(names: impl Iterator<Item = &'a PartitionName>) -> SortedMap<KafkaString, Vec<i32>> {
    let mut topics: SortedMap<KafkaString, Vec<i32>> = SortedMap::new();
    names.for_each(|name| topics.entry(name.topic.clone()).or_default().push(name.index));
    topics
}

/// The drives of a broker, with these partitions or with all.
pub(super) fn describe_drives(
    cluster: &mut Cluster,
    node: i32,
    partitions: Option<&[PartitionName]>,
) -> Result<Vec<DriveContents>> {
    let topic = |(topic, partitions)| DescribableLogDirTopic { topic, partitions, ..Default::default() };
    let topics = partitions.map(|names| by_topic(names.iter()).into_iter().map(topic).collect());
    let response = cluster.call(Target::Node(node), 5, &DescribeLogDirsRequest { topics, ..Default::default() })?;
    check(response.error_code, None, Subject::Node(node))?;
    Ok(response.results.iter().map(DriveContents::of).collect())
}

/// Returns the error code of each replica.
pub(super) fn alter_drives(
    cluster: &mut Cluster,
    node: i32,
    targets: &[(PartitionName, String)],
) -> Result<Vec<(PartitionName, i16)>> {
    let paths: SortedSet<&str> = targets.iter().map(|(_, path)| path.as_str()).collect();
    let dirs = paths.into_iter().map(|path| {
        let topics = by_topic(targets.iter().filter(|(_, target)| target == path).map(|(name, _)| name)).into_iter();
        let topics =
            topics.map(|(name, partitions)| AlterReplicaLogDirTopic { name, partitions, ..Default::default() });
        AlterReplicaLogDir { path: path.into(), topics: topics.collect(), ..Default::default() }
    });
    let request = AlterReplicaLogDirsRequest { dirs: dirs.collect(), ..Default::default() };
    let mut codes = Vec::new();
    for topic in cluster.call(Target::Node(node), 2, &request)?.results {
        for result in topic.partitions {
            if result.error_code == ErrorCode::ClusterAuthorizationFailed.code() {
                check(result.error_code, None, Subject::Node(node))?;
            }
            let name = PartitionName { topic: topic.topic_name.clone(), index: result.partition_index };
            codes.push((name, result.error_code));
        }
    }
    Ok(codes)
}
