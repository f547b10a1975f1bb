//! Kafka's partitioner of `__remote_log_metadata`.

use base::{PartitionId, PartitionIndex};
use batch::partition_of_key;

/// The partition of `__remote_log_metadata` that has the records about `partition`.
pub fn metadata_partition(partition: PartitionId, partitions: usize) -> PartitionIndex {
    // Java's `Objects.hash` of two longs and an int.
    let of_long = |long: u64| (long ^ (long >> 32)) as u32;
    let topic = partition.topic.0.0;
    let parts = [of_long(topic as u64), of_long((topic >> 64) as u64), partition.index.0 as u32];
    let hash = parts.iter().fold(1u32, |hash, part| hash.wrapping_mul(31).wrapping_add(*part));
    PartitionIndex(partition_of_key(&hash.to_be_bytes(), partitions) as i32)
}
