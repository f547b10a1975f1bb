//! The hash of Java's strings. Kafka finds the coordinator of a group, a transactional id or a share partition by it.

use crate::PartitionIndex;

/// The buckets of a new `java.util.HashMap`.
const BUCKETS_MIN: usize = 16;

/// Java's `String.hashCode`, which works on UTF-16 units.
fn java_hash(text: &str) -> i32 {
    text.encode_utf16().fold(0i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)))
}

/// The bucket of a key in a `java.util.HashMap` with this many entries. The map lists its entries by bucket.
pub fn java_hash_bucket(key: &str, entries: usize) -> usize {
    // A map doubles when it is more than three quarters full.
    let buckets = (entries * 4).div_ceil(3).next_power_of_two().max(BUCKETS_MIN);
    let hash = java_hash(key) as u32;
    (hash ^ (hash >> 16)) as usize % buckets
}

/// The partition of an internal topic, such as `__consumer_offsets`, whose leader coordinates this key.
///
/// Like Kafka's `Utils.abs`, this takes the absolute value of the hash, and 0 for the smallest `i32`, which has none.
pub fn coordinator_partition(key: &str, partitions: u32) -> PartitionIndex {
    assert!(partitions > 0, "an internal topic has partitions");
    let hash = java_hash(key).checked_abs().unwrap_or(0);
    PartitionIndex((hash as u32 % partitions) as i32)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_and_partitions_are_those_of_kafka() {
        // Printed by Kafka 4.4: the hash of each key and its partition of 50.
        let cases = [
            ("", 0, 0),
            ("hello", 99_162_322, 22),
            ("group", 98_629_247, 47),
            ("jackpot", -1_837_102_570, 20),
            ("polygenelubricants", i32::MIN, 0),
            ("my-group", -1_906_497_762, 12),
            ("consumer-group", -1_738_392_088, 38),
            ("\u{1F600}", 1_772_899, 49),
        ];
        for (key, hash, partition) in cases {
            assert_eq!((java_hash(key), coordinator_partition(key, 50)), (hash, PartitionIndex(partition)), "{key}");
        }
    }
}
