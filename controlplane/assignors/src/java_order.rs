//! The orders of strings in Java. Some of Kafka's results depend on them, and a group must get the same results when its
//! coordinator moves between Kafka and Pollux.

use base::java_hash_bucket;
use std::cmp::Ordering;

/// Java's `String.compareTo`, which compares UTF-16 units.
pub(crate) fn compare(left: &str, right: &str) -> Ordering {
    if left.is_ascii() || right.is_ascii() { left.cmp(right) } else { left.encode_utf16().cmp(right.encode_utf16()) }
}

/// The order in which a `HashMap` lists these entries, whose keys differ. Java's order is another one if more than eight
/// keys share a bucket.
pub(crate) fn in_hash_order<T>(entries: impl IntoIterator<Item = T>, key: impl Fn(&T) -> &str) -> Vec<T> {
    let mut entries: Vec<T> = entries.into_iter().collect();
    let count = entries.len();
    entries.sort_by_cached_key(|entry| java_hash_bucket(key(entry), count));
    entries
}
