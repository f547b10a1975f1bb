//! The space of each broker and the sizes of its replicas, from DescribeLogDirs.

use base::SortedMap;
use client::{Broker, ClientResult as Result, Cluster, Subject, TopicMetadata, check};
use wire::messages::DescribeLogDirsRequest;
use wire::messages::describe_log_dirs_request::DescribableLogDirTopic;
use wire::messages::describe_log_dirs_response::DescribeLogDirsResult;

/// The log directories of each broker, by its id.
pub(super) type Storage = SortedMap<i32, Result<Vec<DescribeLogDirsResult>>>;

/// The bytes of the largest replica of each partition.
pub(super) fn partition_sizes(storage: &Storage) -> SortedMap<(&str, i32), u64> {
    let mut sizes = SortedMap::new();
    for topic in storage.values().flatten().flatten().flat_map(|directory| &directory.topics) {
        for replica in &topic.partitions {
            let size = sizes.entry((topic.name.as_str(), replica.partition_index)).or_insert(0);
            *size = u64::try_from(replica.partition_size).unwrap_or(0).max(*size);
        }
    }
    sizes
}

/// Asks each broker once, for one topic or for all.
pub(super) fn describe_storage(cluster: &mut Cluster, brokers: &[Broker], topic: Option<&TopicMetadata>) -> Storage {
    let topics = topic.map(|topic| {
        let partitions = topic.partitions.iter().map(|found| found.partition).collect();
        vec![DescribableLogDirTopic { topic: topic.name.as_str().into(), partitions, ..Default::default() }]
    });
    let request = DescribeLogDirsRequest { topics, ..Default::default() };
    let requests = brokers.iter().map(|broker| (broker.id, request.clone())).collect();
    let mut storage = Storage::new();
    for (node, response) in cluster.within(cluster.detail_time(), |cluster| cluster.call_each(5, &requests)) {
        let checked = response.and_then(|all| check(all.error_code, None, Subject::Node(node)).map(|()| all.results));
        storage.insert(node, checked);
    }
    storage
}
