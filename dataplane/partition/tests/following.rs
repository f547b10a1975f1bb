//! A followed log on a device that takes time and loses power. `dataplane/core/tests/follower` has the other cases.

use crate::common::*;
use base::*;
use nvme_log::StoreOptions;
use pollux_partition::{FollowChange, FollowedLog, ReplicaAssignment, ReplicaRemoval};
use std::time::Duration;

fn led_by_another(epoch: i32) -> ReplicaAssignment {
    ReplicaAssignment {
        leader: Some(NodeId(2)),
        replicas: vec![NODE, NodeId(2)],
        ..assignment(partition(1), epoch, &[])
    }
}

/// Follows a partition, and appends three records of which two are committed.
fn follow_and_append(node: &mut Node) -> FollowedLog {
    node.apply(led_by_another(3)).unwrap();
    let change = node.wait_for(|node| node.partitions.take_follow_changes().pop());
    let FollowChange::Start { mut log, .. } = change else { panic!("{change:?}") };
    log.on_accepted(Offset(2), Offset::ZERO);
    node.wait_for(|node| log.append(node.now, &mut node.store, &stamped(&batch(3, 10), 0, 3)).ok());
    log
}

/// The end and the high watermark of the log after a power cut.
fn after_power_cut(node: Node) -> (Offset, Offset) {
    let (disk, now) = node.kill();
    disk.power_loss(&mut Random::from_seed(1));
    let node = Node::open(&disk, 2, now, &broker(&[]), store_options());
    let log = node.store.partition(node.store.find(partition(1)).unwrap());
    (log.end(), log.high_watermark())
}

#[test]
fn a_fetch_offset_survives_a_power_cut() {
    let mut node = Node::new(64, 1);
    let mut log = follow_and_append(&mut node);
    assert_eq!(log.settle(node.now, &mut node.store), Ok(None));
    let position = node.wait_for(|node| log.settle(node.now, &mut node.store).unwrap());
    assert_eq!(position.offset, Offset(3));
    assert_eq!(after_power_cut(node).0, Offset(3));
}

#[test]
fn the_high_watermark_is_stored_after_its_interval() {
    for (seconds, stored) in [(1, 2), (60, 0)] {
        let options = StoreOptions { high_watermark_interval: Duration::from_secs(seconds), ..store_options() };
        let mut node = Node::with_store(64, 1, options);
        let mut log = follow_and_append(&mut node);
        node.wait_for(|node| log.settle(node.now, &mut node.store).unwrap());
        node.pass(Duration::from_secs(2));
        node.turns(50);
        assert_eq!(after_power_cut(node).1, Offset(stored));
    }
}

#[test]
fn following_begins_anew_with_each_leader_epoch_and_ends_with_the_partition() {
    let mut node = Node::new(64, 1);
    follow_and_append(&mut node);
    node.apply(ReplicaAssignment { partition_epoch: PartitionEpoch(4), ..led_by_another(3) }).unwrap();
    assert!(!node.partitions.has_follow_changes());
    node.apply(led_by_another(5)).unwrap();
    assert!(matches!(
        node.partitions.take_follow_changes()[..],
        [FollowChange::Stop { .. }, FollowChange::Start { .. }]
    ));
    node.partitions
        .remove(node.now, &mut node.store, ReplicaRemoval { partition: partition(1), removed_at: 99 })
        .unwrap();
    assert!(matches!(node.partitions.take_follow_changes()[..], [FollowChange::Stop { .. }]));
}
