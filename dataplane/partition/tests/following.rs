//! A followed log on a device that takes time and loses power. `dataplane/startup/tests/follower` has the other cases.

use crate::common::*;
use base::*;
use handoff::*;
use nvme_device::sim::{FaultPlan, PerMillion};
use nvme_log::StoreOptions;
use pollux_partition::{FollowChange, FollowError, FollowedLog, ReplicaAssignment, ReplicaRemoval};
use std::time::Duration;

fn led_by_another(epoch: i32) -> ReplicaAssignment {
    ReplicaAssignment {
        leader: Some(NodeId(2)),
        replicas: vec![NODE, NodeId(2)],
        ..assignment(partition(1), epoch, &[])
    }
}

fn start_following(node: &mut Node, assignment: ReplicaAssignment) -> FollowedLog {
    node.apply(assignment).unwrap();
    let change = node.wait_for(|node| node.partitions.take_follow_changes().pop());
    let FollowChange::Start { log, .. } = change else { panic!("{change:?}") };
    log
}

/// Follows a partition, and appends three records of which two are committed.
fn follow_and_append(node: &mut Node) -> FollowedLog {
    let mut log = start_following(node, led_by_another(3));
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

/// A new replica of a compacted topic, whose leader sends old batches with a gap before each.
fn follow_compacted(node: &mut Node, retention_ms: &str) -> FollowedLog {
    let compacted =
        assignment(partition(1), 3, &[("cleanup.policy", "compact"), ("delete.retention.ms", retention_ms)]);
    start_following(node, ReplicaAssignment { config: compacted.config, ..led_by_another(3) })
}

/// Returns whether the replica takes a batch that comes after a gap, and so many seconds after its Fetch.
fn takes_gap(node: &mut Node, log: &mut FollowedLog, seconds: u64, lag: i64) -> bool {
    let next = node.wait_for(|node| log.settle(node.now, &mut node.store).unwrap()).offset.0 + 1;
    let record = batch::BatchBuilder::new().append(WallMillis(1), Some(b"key"), None, &[]).build();
    node.pass(Duration::from_secs(seconds));
    log.on_accepted(Offset(next + 1 + lag), Offset::ZERO);
    node.wait_for(|node| match log.append(node.now, &mut node.store, &stamped(&record, next, 3)) {
        Err(FollowError::Pressure) => None,
        Err(FollowError::Stale) => Some(false),
        appended => appended.unwrap().map(|_| true),
    })
}

#[test]
fn a_replica_is_stale_after_a_long_lag_or_pause_but_not_after_a_slow_fill() {
    let lagging = [(0, 0), (6, 9), (6, 9)];
    let slow_then_paused = [(0, 9), (6, 9), (6, 9), (6, 9), (11, 9)];
    let suspended_with_an_answer = [(11, 0), (0, 0)];
    let suspended_with_a_part = [(11, 9), (0, 0)];
    for steps in [&lagging[..], &slow_then_paused, &suspended_with_an_answer, &suspended_with_a_part] {
        let mut node = Node::new(64, 1);
        let mut log = follow_compacted(&mut node, "10000");
        let refused = steps.iter().position(|(seconds, lag)| !takes_gap(&mut node, &mut log, *seconds, *lag));
        assert_eq!(refused, Some(steps.len() - 1), "{steps:?}");
    }
}

#[test]
fn a_fill_that_waits_for_space_has_paused() {
    let mut node = Node::new(24, 1);
    let mut log = follow_compacted(&mut node, "10000");
    log.on_accepted(Offset(1 << 20), Offset::ZERO);
    let mut append_after_gap = |node: &mut Node| {
        let next = stamped(&batch(1, 100_000), node.store.partition(log.slot()).end().0 + 1, 3);
        node.wait_for(|node| match log.append(node.now, &mut node.store, &next) {
            Err(FollowError::Pressure) => None,
            appended => Some(appended),
        })
    };
    let refusal = (0..1000).find_map(|_| append_after_gap(&mut node).err());
    assert_eq!(refusal, Some(FollowError::Full));
    let is_stale = (0..30).any(|_| {
        node.pass(Duration::from_secs(1));
        append_after_gap(&mut node) == Err(FollowError::Stale)
    });
    assert!(is_stale);
}

#[test]
fn a_fill_goes_on_across_a_gap_only_under_the_same_leader() {
    for leader in [2, 3] {
        let mut node = Node::new(64, 1);
        let mut log = follow_compacted(&mut node, "10000");
        assert!(takes_gap(&mut node, &mut log, 0, 9));
        let config = assignment(partition(1), 4, &[("cleanup.policy", "compact")]).config;
        let replicas = vec![NODE, NodeId(2), NodeId(3)];
        let mut log = start_following(
            &mut node,
            ReplicaAssignment { config, leader: Some(NodeId(leader)), replicas, ..led_by_another(4) },
        );
        assert_eq!(takes_gap(&mut node, &mut log, 0, 9), leader == 2);
    }
}

#[test]
fn a_clock_that_was_set_back_between_two_segments_hides_no_absence() {
    let settings = [("cleanup.policy", "compact"), ("delete.retention.ms", "10000"), ("internal.segment.bytes", "100")];
    let follow = |node: &mut Node| {
        let config = assignment(partition(1), 3, &settings).config;
        start_following(node, ReplicaAssignment { config, ..led_by_another(3) })
    };
    for (seconds_away, is_current) in [(5, true), (11, false)] {
        let mut node = Node::new(64, 1);
        let mut log = follow(&mut node);
        for offset in 0..2 {
            node.now.wall.0 -= 3_600_000;
            let record = batch::BatchBuilder::new().append(node.now.wall, Some(b"key"), None, &[]).build();
            node.wait_for(|node| log.append(node.now, &mut node.store, &stamped(&record, offset, 3)).ok());
            node.wait_for(|node| log.settle(node.now, &mut node.store).unwrap());
        }
        let (disk, now) = node.kill();
        let mut node = Node::open(&disk, 2, now, &broker(&[]), store_options());
        let mut log = follow(&mut node);
        assert_eq!(takes_gap(&mut node, &mut log, seconds_away, 0), is_current);
    }
}

#[test]
fn refills_end_even_if_each_fetch_takes_longer_than_the_retention() {
    let mut node = Node::new(64, 1);
    let mut log = follow_compacted(&mut node, "0");
    let slot = node.store.find(partition(1)).unwrap();
    let refills = (0..10).position(|_| {
        node.wait_for(|node| node.store.repairs().empty(node.now, slot).ok());
        node.wait_for(|node| (!node.store.is_truncating(slot)).then_some(()));
        (0..3).all(|_| takes_gap(&mut node, &mut log, 3, 9))
    });
    assert_eq!(refills, Some(3));
}

#[test]
fn a_compacted_log_that_is_behind_drops_an_end_which_the_leader_cannot_prove() {
    for (policy, committed, next_epoch, end) in
        [("compact", 9, 4, 3), ("compact", 9, 3, 6), ("compact", 6, 4, 6), ("delete", 9, 4, 6)]
    {
        let mut node = Node::new(64, 1);
        let mut log = follow_and_append(&mut node);
        log.on_accepted(Offset(3), Offset::ZERO);
        node.wait_for(|node| log.append(node.now, &mut node.store, &stamped(&batch(3, 10), 3, 3)).ok());
        node.wait_for(|node| log.settle(node.now, &mut node.store).unwrap());
        let config = assignment(partition(1), 5, &[("cleanup.policy", policy)]).config;
        node.apply(ReplicaAssignment { config, ..led_by_another(5) }).unwrap();
        let Some(FollowChange::Start { mut log, .. }) = node.partitions.take_follow_changes().pop() else { panic!() };
        let next = stamped(&batch(1, 10), 8, next_epoch);
        log.cut_unproven(node.now, &mut node.store, Offset(committed), Offset::ZERO, &next).transpose().unwrap();
        let position = node.wait_for(|node| log.settle(node.now, &mut node.store).ok().flatten());
        assert_eq!(position.offset, Offset(end), "{policy} {committed} {next_epoch}");
    }
}

#[test]
fn a_follower_drops_an_uncommitted_end_whose_offsets_the_leader_has_deleted() {
    let cases = [
        (2, 4, Some(4), true),
        (2, 4, None, true),
        (2, 4, Some(3), false),
        (2, 2, Some(4), false),
        (4, 4, Some(4), false),
    ];
    for case @ (committed, leader_start, next_epoch, is_emptied) in cases {
        let mut node = Node::new(64, 1);
        let mut log = follow_and_append(&mut node);
        let opening = stamped(&crate::transactions::transactional((7, 0), 0), 3, 3);
        node.wait_for(|node| log.append(node.now, &mut node.store, &opening).ok());
        log.on_accepted(Offset(committed), Offset::ZERO);
        node.wait_for(|node| log.settle(node.now, &mut node.store).unwrap());
        let mut log = start_following(&mut node, led_by_another(5));
        let next = next_epoch.map(|epoch| stamped(&batch(1, 10), 4, epoch)).unwrap_or_default();
        log.cut_unproven(node.now, &mut node.store, Offset(4), Offset(leader_start), &next).transpose().unwrap();
        let position = node.wait_for(|node| log.settle(node.now, &mut node.store).ok().flatten());
        assert_eq!(position.offset, Offset(4));
        assert_eq!(position.log_start == Offset(4), is_emptied, "{case:?}");
        assert_eq!(node.store.partition(log.slot()).producers().open_count() == 0, is_emptied, "{case:?}");
        assert_eq!(log.cut_unproven(node.now, &mut node.store, Offset(4), Offset(leader_start), &next), None);
    }
}

/// An in-sync follower with so many committed batches of ten records.
fn serving(node: &mut Node, batches: i64) -> FollowedLog {
    let mut log = start_following(node, led_by_another(3));
    fill(node, &mut log, batches);
    log
}

fn fill(node: &mut Node, log: &mut FollowedLog, batches: i64) {
    log.on_accepted(Offset(10 * batches), Offset::ZERO);
    for number in 0..batches {
        let bytes = stamped(&batch(10, 1000), 10 * number, 3);
        node.wait_for(|node| log.append(node.now, &mut node.store, &bytes).ok());
        node.wait_for(|node| log.settle(node.now, &mut node.store).unwrap());
    }
    node.partitions.on_answer_stored(node.now.monotonic, &node.store, log, 0);
}

fn consume(node: &mut Node, offset: i64) -> Result<FetchedRecords, FetchError> {
    let command = node.fetch_command(vec![entry(partition(1), offset, 1 << 20)], false);
    let request_id = command.request_id;
    node.send(Command::Fetch(Fetch { read_from: ReadFrom::AnyReplica, ..command }));
    node.fetched(request_id).remove(0).result
}

const TO_THE_LEADER: FetchError = FetchError::Partition(PartitionError::NotLeader);

#[test]
fn a_response_does_not_go_on_with_the_records_that_replace_truncated_ones() {
    let mut node = Node::new(64, 1);
    let mut log = serving(&mut node, 2);
    let begun = consume(&mut node, 0).unwrap();
    let ranges = node.give_back(begun).rest;
    log.on_leader_end(node.now, &mut node.store, Offset::ZERO).unwrap();
    node.wait_for(|node| log.settle(node.now, &mut node.store).ok().flatten());
    assert_eq!(consume(&mut node, 10).unwrap_err(), TO_THE_LEADER);
    fill(&mut node, &mut log, 2);
    assert!(node.window(ranges, 1 << 20).is_err());
    let again = consume(&mut node, 0).unwrap();
    let ranges = node.give_back(again).rest;
    assert!(node.window(ranges, 1 << 20).is_ok());
}

#[test]
fn a_follower_that_cannot_read_sends_the_consumer_to_the_leader() {
    let mut node = tight_node(12);
    serving(&mut node, 200);
    node.turns(200);
    assert!(consume(&mut node, 1000).is_ok());
    node.disk.set_faults(FaultPlan { read_error: PerMillion::ALWAYS, ..FaultPlan::none() });
    assert_eq!(consume(&mut node, 0).unwrap_err(), TO_THE_LEADER);
}
