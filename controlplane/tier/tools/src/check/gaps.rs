//! Finds offsets that neither a leader nor a finished segment holds. They show that metadata was lost.

use super::report::{Problem, ProblemKind};
use crate::metadata::SegmentRecords;
use base::{PartitionId, PartitionIndex, SortedMap, SortedSet, TopicId};
use client::{ClientResult, Cluster, ErrorKind, OffsetSpec, TopicPartition, partition_offsets};
use tier_manager::SegmentState;

/// They are read before the metadata, and the log starts after it. Then no running copy or deletion looks like a gap.
pub(super) struct LocalStarts {
    topics: SortedMap<String, TopicId>,
    offsets: SortedMap<TopicPartition, i64>,
}

impl LocalStarts {
    pub fn read(cluster: &mut Cluster, topic_names: &SortedSet<&str>) -> ClientResult<LocalStarts> {
        let mut topics = SortedMap::new();
        let mut partitions = Vec::new();
        for (name, topic) in cluster.metadata(Some(&Vec::from_iter(topic_names.iter().copied())))?.topics {
            match topic {
                Ok(topic) => {
                    topics.insert(name, TopicId(topic.id));
                    partitions.extend(topic.topic_partitions());
                }
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        Ok(LocalStarts { topics, offsets: partition_offsets(cluster, &partitions, OffsetSpec::LocalStart)? })
    }

    pub fn gaps(&self, cluster: &mut Cluster, records: &SegmentRecords) -> ClientResult<Vec<Problem>> {
        let partitions: Vec<_> = self.offsets.keys().cloned().collect();
        let mut gaps = Vec::new();
        for (partition, mut covered) in partition_offsets(cluster, &partitions, OffsetSpec::Start)? {
            let id = PartitionId { topic: self.topics[&partition.topic], index: PartitionIndex(partition.partition) };
            let local_start = self.offsets[&partition];
            let remote = records.of_partition(id, SegmentState::CopyFinished).map(|it| it.base.0..it.end.0);
            let local = std::iter::once(local_start..i64::MAX);
            for held in remote.filter(|held| held.start < local_start).chain(local) {
                if covered < held.start {
                    gaps.push(Problem {
                        key: format!("{}-{}", partition.topic, partition.partition),
                        kind: ProblemKind::Gap,
                        detail: format!("the metadata has no segment for the offsets {covered} to {}", held.start - 1),
                    });
                }
                covered = covered.max(held.end);
            }
        }
        Ok(gaps)
    }
}
