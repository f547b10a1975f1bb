//! The hash of a group's topics (KIP-1101). It is stored in the group's record, and a group rebalances when it changes,
//! so it must equal Kafka's in every bit.

use crate::java_order;
use base::TopicId;
use twox_hash::XxHash3_64;

const TOPIC_HASH_VERSION: u8 = 0;

/// The hash of a topic that exists. `racks_of_partitions` has the racks of each partition's replicas, in any order.
pub fn topic_hash<'a>(
    id: TopicId,
    name: &str,
    racks_of_partitions: impl ExactSizeIterator<Item = Vec<&'a str>>,
) -> i64 {
    let mut bytes = vec![TOPIC_HASH_VERSION];
    let TopicId(uuid) = id;
    bytes.extend(((uuid.0 >> 64) as u64).to_le_bytes());
    bytes.extend((uuid.0 as u64).to_le_bytes());
    put_text(&mut bytes, name);
    put_count(&mut bytes, racks_of_partitions.len());
    for (index, mut racks) in racks_of_partitions.enumerate() {
        put_count(&mut bytes, index);
        racks.sort_unstable_by(|left, right| java_order::compare(left, right));
        for rack in racks {
            put_count(&mut bytes, rack.encode_utf16().count());
            put_text(&mut bytes, rack);
        }
    }
    XxHash3_64::oneshot(&bytes) as i64
}

/// The hash of a group, from the hashes of its topics in the order of their names. It is 0 without topics.
pub fn group_hash(topic_hashes: impl Iterator<Item = i64>) -> i64 {
    let bytes: Vec<u8> = topic_hashes.flat_map(i64::to_le_bytes).collect();
    if bytes.is_empty() { 0 } else { XxHash3_64::oneshot(&bytes) as i64 }
}

fn put_count(bytes: &mut Vec<u8>, count: usize) {
    bytes.extend((count as u32).to_le_bytes());
}

/// Kafka's library hash4j hashes the UTF-16 units of a string, and then their number.
fn put_text(bytes: &mut Vec<u8>, text: &str) {
    bytes.extend(text.encode_utf16().flat_map(u16::to_le_bytes));
    put_count(bytes, text.encode_utf16().count());
}
