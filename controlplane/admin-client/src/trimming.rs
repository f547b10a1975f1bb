//! What a trim would delete, so that a user can confirm it first.

use super::topic_changes::trim_partitions;
use base::SortedMap;
use client::{
    ClientError, ClientResult as Result, Cluster, Location, OffsetSpec, PerPartition, SeekPosition, TopicPartition,
    locate_position,
};

pub struct TrimPlan {
    /// The `nearest` offset of each is its new start.
    pub partitions: SortedMap<TopicPartition, Location>,
}

impl TrimPlan {
    pub fn new(cluster: &mut Cluster, partitions: &[TopicPartition], before: SeekPosition) -> Result<TrimPlan> {
        Ok(TrimPlan { partitions: locate_position(cluster, partitions, before, OffsetSpec::End)? })
    }

    /// A partition that ends before the position, and its end. A mistyped offset must not empty it.
    pub fn overshot(&self) -> Option<(&TopicPartition, i64)> {
        self.partitions.iter().find(|(_, place)| place.offset > place.end).map(|(key, place)| (key, place.end))
    }

    /// The new start of each partition that loses offsets.
    pub fn cuts(&self) -> SortedMap<TopicPartition, i64> {
        let moved = self.partitions.iter().filter(|(_, place)| place.nearest() > place.start);
        moved.map(|(key, place)| (key.clone(), place.nearest())).collect()
    }

    /// The most records that are lost. Compaction and transaction markers leave offsets without a record.
    pub fn records_max(&self) -> i64 {
        self.partitions.values().fold(0, |sum, place| sum.saturating_add((place.nearest() - place.start).max(0)))
    }
}

/// As `trim_partitions`, with errors for a user.
pub fn apply_cuts(cluster: &mut Cluster, cuts: &SortedMap<TopicPartition, i64>) -> PerPartition<i64> {
    trim_partitions(cluster, cuts).into_iter().map(|(key, result)| (key, result.map_err(with_doubt))).collect()
}

/// A leader deletes before it waits for its followers. Any passing error may follow such an attempt.
fn with_doubt(error: ClientError) -> ClientError {
    match error.is_retriable() {
        true => error.with_advice("the records may have been deleted, so look at `pollux topic describe`"),
        false => error,
    }
}
