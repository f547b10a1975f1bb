//! The partitions that the data plane stored when it connected. One that the metadata does not assign to this node is
//! *stray* (controlplane/README.md rule 2).

use base::{NodeId, PartitionId, SortedSet};
use image::TopicsImage;
use link::StoredPartition;

/// How many kept partitions of a connection are named in the log.
const LOGGED_MAX: usize = 10;

#[derive(Debug, Default)]
pub(crate) struct StoredPartitions {
    /// Sorted once the data plane has reported all.
    partitions: Vec<StoredPartition>,
    is_complete: bool,
}

impl StoredPartitions {
    pub fn add(&mut self, partitions: Vec<StoredPartition>, is_last: bool) {
        self.partitions.extend(partitions);
        self.is_complete = is_last;
        if is_last {
            self.partitions.sort_unstable_by_key(|stored| stored.partition);
        }
    }

    pub fn is_complete(&self) -> bool {
        self.is_complete
    }

    pub fn contains(&self, id: PartitionId) -> bool {
        self.partitions.binary_search_by_key(&id, |stored| stored.partition).is_ok()
    }

    pub fn strays<'a>(&'a self, topics: &'a TopicsImage, node: NodeId) -> impl Iterator<Item = &'a StoredPartition> {
        let is_assigned = move |id| topics.partition(id).is_some_and(|partition| partition.replicas.contains(&node));
        self.partitions.iter().filter(move |stored| !is_assigned(stored.partition))
    }

    /// Logs what becomes of the stray partitions. Returns those to delete, and the number of the others.
    pub fn sort_out(
        &self,
        topics: &TopicsImage,
        node: NodeId,
        to_keep: &SortedSet<PartitionId>,
    ) -> (Vec<PartitionId>, usize) {
        let (kept, obsolete): (Vec<_>, Vec<_>) =
            self.strays(topics, node).partition(|it| to_keep.contains(&it.partition));
        for stored in kept.iter().take(LOGGED_MAX) {
            let start = stored.log_start;
            let end = stored.end;
            tracing::warn!(partition = %stored.partition, %start, %end, "clients cannot read this stored partition, because the metadata does not assign it to this node; the node keeps its records, and on a stopped node `pollux export` copies them to a file");
        }
        if kept.len() > LOGGED_MAX {
            tracing::warn!(
                count = kept.len(),
                "the log names only some of the stored partitions that the metadata does not assign to this node; count is the number of all of them"
            );
        }
        if !obsolete.is_empty() {
            tracing::info!(
                count = obsolete.len(),
                "deleting partitions that were moved or deleted while this node was down"
            );
        }
        (obsolete.iter().map(|stored| stored.partition).collect(), kept.len())
    }
}
