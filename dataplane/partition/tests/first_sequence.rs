//! The first sequence of a producer, and the refused batches that it must not overtake.

use crate::common::*;
use base::*;
use batch::{BatchProducer, Codec};
use handoff::*;
use pollux_partition::{ReplicaAssignment, ReplicaRemoval};
use std::time::Duration;

const P: fn(u128) -> PartitionId = partition;

/// Whether the batch is appended. Otherwise it must be out of order.
fn accepts(node: &mut Node, producer: i64, epoch: i16, sequence: i32) -> bool {
    match node.produce(Acks::All, P(1), producer_batch(5, producer, epoch, sequence)) {
        Ok(_) => true,
        Err(ProduceError::OutOfOrderSequence(_)) => false,
        Err(error) => panic!("{error:?}"),
    }
}

/// A session has refused the batches with sequence 0 of these producers.
fn refuse(node: &mut Node, topic: &str, partition: i32, producers: std::ops::Range<i64>) {
    let batch = |producer| RefusedBatch {
        topic: RefusedTopic::Name(topic.into()),
        partition: PartitionIndex(partition),
        producer: ProducerId(producer),
        epoch: ProducerEpoch(0),
        sequence: Sequence(0),
    };
    let request_id = node.request_id();
    node.send(Command::NoteRefusals(NoteRefusals { request_id, batches: producers.map(batch).collect() }));
    assert!(node.produced(request_id).is_empty());
}

#[test]
fn a_refusal_counts_only_for_its_topic_partition_producer_and_epoch() {
    let mut node = Node::new(64, 1);
    refuse(&mut node, "other", 0, 1..2);
    refuse(&mut node, "topic", 1, 2..3);
    refuse(&mut node, "topic", 0, 3..5);
    node.lead(P(1), 0, &[]);
    assert!(accepts(&mut node, 1, 0, 5) && accepts(&mut node, 2, 0, 5) && accepts(&mut node, 5, 0, 5));
    assert!(accepts(&mut node, 3, 1, 5), "a new epoch repeats no batch of the old one");
    assert!(!accepts(&mut node, 4, 0, 5), "records of other producers make no difference");
    assert!(accepts(&mut node, 4, 0, 0) && accepts(&mut node, 4, 0, 5));
}

#[test]
fn a_refusal_counts_for_30_seconds_after_it_was_repeated() {
    let mut node = Node::new(64, 2);
    node.lead(P(1), 0, &[]);
    refuse(&mut node, "topic", 0, 1..3);
    node.pass(Duration::from_secs(29));
    assert!(!accepts(&mut node, 1, 0, 5));
    refuse(&mut node, "topic", 0, 2..3);
    node.pass(Duration::from_secs(1));
    assert!(accepts(&mut node, 1, 0, 5) && !accepts(&mut node, 2, 0, 5));
}

#[test]
fn at_the_limit_the_oldest_refusal_is_forgotten() {
    let mut node = Node::new(64, 3);
    node.lead(P(1), 0, &[]);
    refuse(&mut node, "topic", 0, 0..REFUSED_BATCHES_MAX as i64 + 1);
    assert!(accepts(&mut node, 0, 0, 5) && !accepts(&mut node, 1, 0, 5));
}

#[test]
fn a_batch_for_a_partition_that_the_core_lacks_is_not_overtaken() {
    let mut node = Node::new(64, 4);
    let refused = node.produce(Acks::All, P(1), producer_batch(5, 1, 0, 0));
    assert_eq!(refused, Err(ProduceError::Partition(PartitionError::Unknown)));
    node.lead(P(1), 0, &[]);
    assert!(!accepts(&mut node, 1, 0, 5) && accepts(&mut node, 1, 0, 0));
}

#[test]
fn a_batch_that_was_being_checked_when_the_leader_resigned_is_not_overtaken() {
    let mut node = Node::new(64, 5);
    node.lead(P(1), 0, &[]);
    let mut compressed = builder(5, 400_000, START.wall.0);
    compressed.producer(BatchProducer { id: ProducerId(1), epoch: ProducerEpoch(0), base_sequence: Some(Sequence(0)) });
    let request_id = node.produce_async(Acks::All, P(1), compressed.compression(Codec::Zstd.into()).build());
    assert!(node.outcomes.is_empty(), "the batch is being checked");
    node.apply(ReplicaAssignment { leader: None, ..assignment(P(1), 1, &[]) }).expect("it resigns");
    assert_eq!(node.produced(request_id)[0].result, Err(ProduceError::Partition(PartitionError::NotLeader)));
    node.lead(P(1), 2, &[]);
    assert!(!accepts(&mut node, 1, 0, 5) && accepts(&mut node, 1, 0, 0));
}

#[test]
fn batches_behind_one_that_had_no_room_get_the_same_error() {
    let mut node = Node::new(24, 7);
    node.lead(P(1), 0, &[]);
    node.lead(P(2), 0, &[]);
    assert!(accepts(&mut node, 1, 0, 0));
    for (partition, size) in [(2, 100_000), (1, 1000), (1, 1)] {
        while node.produce(Acks::All, P(partition), batch(1, size)).is_ok() {}
    }
    let send =
        |node: &mut Node, producer, sequence| node.produce(Acks::All, P(1), producer_batch(5, producer, 0, sequence));
    for (producer, sequence) in [(1, 5), (1, 10), (2, 0)] {
        assert_eq!(send(&mut node, producer, sequence), Err(ProduceError::Full));
    }
    node.partitions.remove(node.now, &mut node.store, ReplicaRemoval { partition: P(2), removed_at: 99 }).unwrap();
    node.wait_for(|node| send(node, 1, 5).ok());
    assert_eq!(send(&mut node, 2, 5), Err(ProduceError::Full), "the first batch must not be overtaken");
    assert!([(1, 10), (2, 0), (2, 5)].iter().all(|(producer, sequence)| accepts(&mut node, *producer, 0, *sequence)));
}
