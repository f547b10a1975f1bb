//! Fills a small namespace until its node refuses every write.

use super::contents::partitions;
use super::requests::{GROUP_KEY, find_coordinator, produce};
use super::workload::{BEGIN, Workload, stamp};
use crate::common::{PATIENCE, Running, until};
use base::WallMillis;
use batch::BatchBuilder;
use harness::produce::{request_for_topics, topic_data};
use harness::topics::prepare_topic;
use perf::client::Connection;
use wire::ErrorCode;
use wire::messages::OffsetCommitRequest;
use wire::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};

/// The smallest namespace, and prompt retention.
pub const SMALL_NODE: [&str; 2] = ["size=\"64MiB\"", "log.retention.check.interval.ms=100"];
/// The topic with most of the bytes.
pub const BULK: &str = "bulk";
const BULK_PARTITIONS: i32 = 8;
/// A topic of this name is not filled.
pub const EMPTY: &str = "empty";
/// Its partitions have few records, from many producers.
const WIDE: &str = "wide";
const WIDE_PARTITIONS: i32 = 60;
const PRODUCERS: i64 = 600;
const GROUPS: u32 = 10;
/// Each size of a value fills what the one before has left.
const SIZES: [usize; 4] = [200_000, 30_000, 4000, 200];

/// Writes the state of each kind that the format has.
pub fn write_state(node: &Running, format: u32) {
    Workload::before_filling(node, format);
    for (topic, partitions) in [(BULK, BULK_PARTITIONS), (WIDE, WIDE_PARTITIONS)] {
        prepare_topic(node.address(), topic, partitions, &[("retention.ms", "-1")]).expect("created");
    }
    let mut client = node.client();
    for producer in 0..PRODUCERS {
        // The first partition gets most of them.
        let index = if producer < WIDE_PARTITIONS.into() { producer as i32 } else { 0 };
        let batch = batch_of(10).producer(stamp(1_000_000 + producer, 0, 0)).build();
        produce(&mut client, WIDE, index, &batch, None);
    }
    for group in 0..GROUPS {
        until("a coordinator", || commits(&mut client, &format!("group-{group}")).then_some(()));
    }
}

/// Fills all partitions, and then commits offsets until the node refuses those too.
pub fn fill_completely(node: &Running) {
    fill(node);
    let (mut client, mut group) = (node.client(), GROUPS);
    while commits(&mut client, &format!("group-{group}")) {
        group += 1;
    }
}

/// Writes to all partitions until each refuses a small batch.
pub fn fill(node: &Running) {
    let mut client = node.client();
    for size in SIZES {
        let mut open = partitions(&mut client);
        open.retain(|(topic, _)| topic == BULK || (size < SIZES[1] && topic != EMPTY));
        while !open.is_empty() {
            open = takers(&mut client, &open, &batch_of(size).build());
        }
    }
}

/// A record that compresses well.
pub fn batch_of(size: usize) -> BatchBuilder {
    let mut batch = BatchBuilder::new();
    batch.append(WallMillis(BEGIN), Some(b"filler"), Some(&vec![b'.'; size]), &[]);
    batch
}

/// Sends a batch to each partition in one request. Returns those that had space for it.
pub fn takers(node: &mut Connection, partitions: &[(String, i32)], batch: &[u8]) -> Vec<(String, i32)> {
    let topics = partitions
        .chunk_by(|one, other| one.0 == other.0)
        .map(|of_topic| topic_data(&of_topic[0].0, of_topic.iter().map(|(_, index)| (*index, batch.to_vec().into()))));
    let request = request_for_topics(topics, PATIENCE);
    let mut takers = Vec::new();
    for topic in node.call(9, &request).expect("a response").responses {
        for partition in &topic.partition_responses {
            let code = partition.error_code;
            assert!(code == 0 || code == ErrorCode::KafkaStorageError.code(), "{}", ErrorCode::name_of(code));
            takers.extend((code == 0).then(|| (topic.name.as_str().to_owned(), partition.index)));
        }
    }
    takers
}

/// Commits offsets with long notes. Returns false if the node refuses them.
pub fn commits(node: &mut Connection, group: &str) -> bool {
    find_coordinator(node, group, GROUP_KEY);
    let partition = |partition_index| OffsetCommitRequestPartition {
        partition_index,
        committed_offset: 1,
        committed_metadata: Some(".".repeat(1000).as_str().into()),
        ..Default::default()
    };
    let partitions = (0..8).map(partition).collect();
    let topics = vec![OffsetCommitRequestTopic { name: WIDE.into(), partitions, ..Default::default() }];
    let request =
        OffsetCommitRequest { group_id: group.into(), generation_id_or_member_epoch: -1, topics, ..Default::default() };
    node.call(8, &request).expect("a response").topics[0].partitions[0].error_code == 0
}
