//! A consumer that is behind gets its records from memory, unless the user has given the caches a size.

use crate::common::Running;
use perf::loads::numbered_topics::NumberedTopics;

const MIB: u64 = 1 << 20;
/// More than the caches have before they grow.
const BACKLOG_BYTES: u64 = 100_000_000;
/// The batches of a backlog in each partition.
const BATCHES: usize = 250;

/// Writes and reads the backlog with this number. Returns the bytes that the node has read from the device for that.
fn read_backlog(node: &Running, topics: &mut NumberedTopics, number: usize) -> u64 {
    topics.send_rounds(BATCHES, 100_000).expect("the batches are stored");
    let read = || node.metric("device_read_bytes_total").saturating_sub(node.metric("scrub_read_bytes_total"));
    let before = read();
    assert_eq!(topics.read(number * BATCHES..usize::MAX).expect("the batches can be read"), BACKLOG_BYTES);
    read().saturating_sub(before)
}

#[test]
fn the_cache_grows_for_a_consumer_that_is_behind() {
    let folder = tempfile::tempdir().unwrap();
    let node = Running::start(&folder.path().join("data"), &["size=\"1GiB\""]).ready();
    let mut topics = NumberedTopics::create(node.address(), 4).expect("a topic");
    let from_device = [0, 1, 2].map(|number| read_backlog(&node, &mut topics, number));
    assert!(from_device[2] < BACKLOG_BYTES / 5, "{from_device:?}");
    assert!(node.metric("block_cache_capacity_bytes") > BACKLOG_BYTES / 2);
}

/// After the restart, the first consumer fills the whole cache before anything is written.
#[test]
fn the_cache_grows_after_a_consumer_has_filled_it() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let settings = ["size=\"1GiB\"", "cores=1"];
    let mut first = Running::start(&data, &settings).ready();
    let mut topics = NumberedTopics::create(first.address(), 4).expect("a topic");
    topics.send_rounds(BATCHES, 100_000).expect("the batches are stored");
    first.stop();
    let node = Running::start_on(&data, first.port, first.metrics, &settings).ready();
    assert_eq!(topics.read(0..usize::MAX).expect("the batches can be read"), BACKLOG_BYTES);
    let from_device = [1, 2].map(|number| read_backlog(&node, &mut topics, number));
    assert!(from_device[1] < BACKLOG_BYTES / 5, "{from_device:?}");
}

#[test]
fn a_cache_with_a_size_does_not_grow() {
    let folder = tempfile::tempdir().unwrap();
    let node = Running::start(&folder.path().join("data"), &["size=\"1GiB\"", "read_cache=\"32MiB\""]).ready();
    let mut topics = NumberedTopics::create(node.address(), 4).expect("a topic");
    for from_device in [0, 1].map(|number| read_backlog(&node, &mut topics, number)) {
        assert!((BACKLOG_BYTES / 2..BACKLOG_BYTES * 6 / 5).contains(&from_device), "{from_device} bytes");
    }
    assert_eq!(node.metric("block_cache_capacity_bytes"), 16 * MIB);
}
