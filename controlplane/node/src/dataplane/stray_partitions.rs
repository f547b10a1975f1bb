//! Stray partitions: the data plane stores them, but the metadata does not assign them to this node. They are kept and
//! not served (controlplane/README.md rule 2).

use base::NodeId;
use image::TopicsImage;
use link::StoredPartition;

/// How many stray partitions of a connection are named in the log.
const LOGGED_MAX: usize = 10;

#[derive(Debug, Default)]
pub(crate) struct StrayPartitions {
    /// Reported by the data plane and not checked yet.
    stored: Vec<StoredPartition>,
    /// The data plane has reported all its partitions.
    is_complete: bool,
    count: usize,
}

impl StrayPartitions {
    pub fn add_stored(&mut self, partitions: Vec<StoredPartition>, is_last: bool) {
        self.stored.extend(partitions);
        self.is_complete |= is_last;
    }

    /// Compares the stored partitions with the assignments. Call this when the data plane has its images.
    pub fn check(&mut self, topics: &TopicsImage, node: NodeId) {
        if !self.is_complete {
            return;
        }
        for stored in std::mem::take(&mut self.stored) {
            if topics.partition(stored.partition).is_some_and(|partition| partition.replicas.contains(&node)) {
                continue;
            }
            if self.count < LOGGED_MAX {
                let (start, end) = (stored.log_start, stored.end);
                tracing::warn!(partition = %stored.partition, %start, %end, "clients cannot read this stored partition, because the metadata does not assign it to this node; the node keeps its records, and on a stopped node `pollux export` copies them to a file");
            }
            self.count += 1;
        }
        if self.count > LOGGED_MAX {
            tracing::warn!(
                count = self.count,
                "the log names only some of the stored partitions that the metadata does not assign to this node; count is the number of all of them"
            );
        }
    }

    pub fn count(&self) -> usize {
        self.count
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::{Offset, PartitionId, PartitionIndex, TopicId, Uuid};

    #[test]
    fn partitions_are_checked_when_all_are_reported() {
        let stored = |index| StoredPartition {
            partition: PartitionId { topic: TopicId(Uuid(7)), index: PartitionIndex(index) },
            directory: Uuid(1),
            leader_epoch: None,
            log_start: Offset::ZERO,
            end: Offset::ZERO,
        };
        let mut strays = StrayPartitions::default();
        strays.add_stored(vec![stored(0)], false);
        strays.check(&TopicsImage::default(), NodeId(1));
        assert_eq!(strays.count(), 0);
        strays.add_stored(vec![stored(1)], true);
        strays.check(&TopicsImage::default(), NodeId(1));
        strays.check(&TopicsImage::default(), NodeId(1));
        assert_eq!(strays.count(), 2);
    }
}
