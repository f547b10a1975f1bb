//! Kafka's two partitioners that use murmur2: that of its producer, and that of `__remote_log_metadata`.

use base::{PartitionId, PartitionIndex};

/// The partition of `__remote_log_metadata` that has the records about `partition`.
pub fn metadata_partition(partition: PartitionId, partitions: usize) -> PartitionIndex {
    // Java's `Objects.hash` of two longs and an int.
    let of_long = |long: u64| (long ^ (long >> 32)) as u32;
    let topic = partition.topic.0.0;
    let parts = [of_long(topic as u64), of_long((topic >> 64) as u64), partition.index.0 as u32];
    let hash = parts.iter().fold(1u32, |hash, part| hash.wrapping_mul(31).wrapping_add(*part));
    PartitionIndex(partition_of_key(&hash.to_be_bytes(), partitions) as i32)
}

/// A record with a key goes to the partition of its key's hash.
#[inline]
pub fn partition_of_key(key: &[u8], partitions: usize) -> usize {
    (murmur2(key) & 0x7FFF_FFFF) as usize % partitions
}

/// The hash of `org.apache.kafka.common.utils.Utils.murmur2`.
#[inline]
fn murmur2(bytes: &[u8]) -> u32 {
    const M: u32 = 0x5BD1_E995;
    let mut hash = 0x9747_B28C ^ bytes.len() as u32;
    let (words, rest) = bytes.as_chunks::<4>();
    for word in words {
        let mut k = u32::from_le_bytes(*word).wrapping_mul(M);
        k = (k ^ (k >> 24)).wrapping_mul(M);
        hash = hash.wrapping_mul(M) ^ k;
    }
    if !rest.is_empty() {
        let last = rest.iter().rev().fold(0u32, |word, byte| word << 8 | u32::from(*byte));
        hash = (hash ^ last).wrapping_mul(M);
    }
    hash = (hash ^ (hash >> 13)).wrapping_mul(M);
    hash ^ (hash >> 15)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_are_those_of_kafka() {
        // Printed by Kafka 4.4.
        let cases = [
            ("", 275_646_681),
            ("21", -973_932_308),
            ("foobar", -790_332_482),
            ("a-little-bit-long-string", -985_981_536),
            ("a-little-bit-longer-string", -1_486_304_829),
            ("lkjh234lh9fiuh90y23oiuhsafujhadof229phr9h19h89h8", -58_897_971),
            ("abc", 479_470_107),
        ];
        for (key, hash) in cases {
            assert_eq!(murmur2(key.as_bytes()).cast_signed(), hash, "{key}");
        }
    }
}
