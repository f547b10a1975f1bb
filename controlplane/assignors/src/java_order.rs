//! The orders of strings in Java. Some of Kafka's results depend on them, and a group must get the same results when its
//! coordinator moves between Kafka and Pollux.

use base::java_hash;
use std::cmp::Ordering;

const HASH_BUCKETS_MIN: usize = 16;

/// Java's `String.compareTo`, which compares UTF-16 units.
pub(crate) fn compare(left: &str, right: &str) -> Ordering {
    if left.is_ascii() || right.is_ascii() { left.cmp(right) } else { left.encode_utf16().cmp(right.encode_utf16()) }
}

/// The order in which a `HashMap` lists these entries, whose keys differ. Java's order is another one if more than eight
/// keys share a bucket.
pub(crate) fn in_hash_order<T>(entries: impl IntoIterator<Item = T>, key: impl Fn(&T) -> &str) -> Vec<T> {
    let mut entries: Vec<T> = entries.into_iter().collect();
    // A map doubles when it is more than three quarters full.
    let buckets = (entries.len() * 4).div_ceil(3).next_power_of_two().max(HASH_BUCKETS_MIN);
    entries.sort_by_cached_key(|entry| {
        let hash = java_hash(key(entry)) as u32;
        (hash ^ (hash >> 16)) as usize % buckets
    });
    entries
}
