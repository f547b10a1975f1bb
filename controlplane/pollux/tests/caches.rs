//! A consumer that is behind gets its records from memory, unless the user has given the caches a size.

use crate::common::{Running, until};
use perf::loads::numbered_topics::NumberedTopics;

const MIB: u64 = 1 << 20;
/// More than the caches have before they grow.
const BACKLOG_BYTES: u64 = 100_000_000;

/// Writes and reads a backlog. Returns the node, and the bytes that it has read from the device for that.
fn read_backlog(folder: &tempfile::TempDir, set: &[&str]) -> (Running, u64) {
    let node = Running::start(&folder.path().join("data"), set).ready();
    let mut topics = NumberedTopics::create(node.address(), 4).expect("a topic");
    topics.send_rounds(250, 100_000).expect("the batches are stored");
    let read = || node.metric("device_read_bytes_total").saturating_sub(node.metric("scrub_read_bytes_total"));
    let before = read();
    assert_eq!(topics.read(0..usize::MAX).expect("the batches can be read"), BACKLOG_BYTES);
    let from_device = read().saturating_sub(before);
    (node, from_device)
}

#[test]
fn the_cache_grows_for_a_backlog() {
    let folder = tempfile::tempdir().unwrap();
    let (node, from_device) = read_backlog(&folder, &[]);
    assert!(from_device < BACKLOG_BYTES / 10, "{from_device} bytes came from the device");
    let capacity = until("the gauge", || {
        node.produce("other", 100.0, 0.1);
        Some(node.metric("block_cache_capacity_bytes")).filter(|capacity| *capacity > BACKLOG_BYTES)
    });
    assert!(capacity < 2 * BACKLOG_BYTES, "the cache has {capacity} bytes");
}

#[test]
fn a_cache_with_a_size_does_not_grow() {
    let folder = tempfile::tempdir().unwrap();
    let (node, from_device) = read_backlog(&folder, &["read_cache=\"32MiB\""]);
    assert!((BACKLOG_BYTES / 2..BACKLOG_BYTES * 6 / 5).contains(&from_device), "{from_device} bytes");
    assert_eq!(node.metric("block_cache_capacity_bytes"), 16 * MIB);
}
