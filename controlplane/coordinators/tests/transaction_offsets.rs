//! Offsets that are committed inside transactions, and the markers of `__consumer_offsets`.

use crate::common::groups::{commit, fetch};
use crate::common::transactions::{Producer, TIMEOUT, TIMEOUT_CHECK, add_offsets, commit_offset, end, errors, init};
use crate::common::{OFFSETS_TOPIC, World, error};
use base::PartitionIndex;
use pollux_coordinators::{AppendResult, CoordinatorEvent, CoordinatorKind, TopicEvent};
use std::time::Duration;
use wire::ErrorCode;
use wire::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use wire::messages::{InitProducerIdRequest, TxnOffsetCommitRequest, WriteTxnMarkersRequest};

const UNSTABLE: Result<i64, ErrorCode> = Err(ErrorCode::UnstableOffsetCommit);

fn offset(world: &mut World, require_stable: bool) -> Result<i64, ErrorCode> {
    let response = world.call(8, fetch(&[("g", Some(&[("orders", &[0])]))], require_stable));
    let partition = &response.groups[0].topics[0].partitions[0];
    if partition.error_code == 0 { Ok(partition.committed_offset) } else { Err(error(partition.error_code)) }
}

/// Offset 5 is committed, and the producer has offset 9 in its transaction.
fn staged() -> (World, Producer) {
    let mut world = World::with_transactions(&[]);
    world.call(8, commit("g", "orders", &[(0, 5)]));
    let producer = world.init(None).unwrap();
    assert_eq!(errors(world.call(5, commit_offset(producer, 9))), [ErrorCode::None]);
    (world, producer)
}

fn marker((producer_id, producer_epoch): Producer, transaction_version: i8) -> WriteTxnMarkersRequest {
    let topic =
        WritableTxnMarkerTopic { name: "__consumer_offsets".into(), partition_indexes: vec![0], ..Default::default() };
    let topics = vec![topic];
    let marker = WritableTxnMarker { producer_id, producer_epoch, topics, transaction_version, ..Default::default() };
    WriteTxnMarkersRequest { markers: vec![marker], ..Default::default() }
}

#[test]
fn offsets_count_from_the_marker_that_commits_them() {
    for (ending, expected) in [("commit", 9), ("abort", 5), ("timeout", 5)] {
        let (world, producer) = staged();
        for mut world in [world.restarted(&[]), world] {
            assert_eq!((offset(&mut world, false), offset(&mut world, true)), (Ok(5), UNSTABLE));
            if ending == "timeout" {
                world.pass(TIMEOUT + TIMEOUT_CHECK);
            } else {
                world.end(producer, ending == "commit").unwrap();
            }
            assert_eq!(offset(&mut world, true), Ok(expected));
            assert_eq!(offset(&mut world.restarted(&[]), true), Ok(expected));
            assert!(world.written_markers.is_empty(), "the group coordinator writes this marker itself");
        }
    }
}

#[test]
fn a_refused_marker_or_commit_is_undone() {
    let (mut world, producer) = staged();
    world.holding = true;
    let refused = world.ask(5, commit_offset(producer, 11));
    world.end_append(AppendResult::Refused(ErrorCode::NotEnoughReplicas));
    assert_eq!(errors(world.answer(refused).unwrap()), [ErrorCode::CoordinatorNotAvailable]);
    world.ask(5, end(producer, true));
    world.finish_append();
    world.end_turn();
    assert_eq!(world.appends[0].partition.topic, OFFSETS_TOPIC);
    let early = world.ask(8, fetch(&[("g", None)], false));
    assert!(!world.is_answered(early), "the marker is not stored yet");
    world.end_append(AppendResult::Refused(ErrorCode::NotEnoughReplicas));
    world.holding = false;
    assert_eq!((offset(&mut world, false), offset(&mut world, true)), (Ok(5), UNSTABLE));
    world.pass(Duration::from_secs(1));
    assert_eq!((offset(&mut world, true), world.transaction_state().as_str()), (Ok(9), "CompleteCommit"));
}

#[test]
fn a_marker_waits_for_the_group_coordinator_to_load() {
    let (mut world, producer) = staged();
    let resigned = TopicEvent::Resigned { partition: PartitionIndex(0), epoch: None };
    world.event(CoordinatorEvent::Topic(CoordinatorKind::Group, resigned));
    world.end(producer, true).unwrap();
    assert_eq!(world.transaction_state(), "PrepareCommit");
    world.lead(0);
    world.pass(Duration::from_secs(1));
    assert_eq!(offset(&mut world, true), Ok(9));
}

#[test]
fn old_versions_are_only_verified() {
    let mut world = World::with_transactions(&[]);
    let producer = world.init(None).unwrap();
    assert_eq!(errors(world.call(3, commit_offset(producer, 9))), [ErrorCode::InvalidTxnState]);
    assert_eq!(errors(world.call(4, commit_offset(producer, 9))), [ErrorCode::TransactionAbortable]);
    world.call(3, add_offsets(producer));
    assert_eq!(errors(world.call(3, commit_offset((producer.0, 7), 9))), [ErrorCode::InvalidProducerEpoch]);
    assert_eq!(offset(&mut world, true), Ok(-1));
    assert_eq!(errors(world.call(3, commit_offset(producer, 9))), [ErrorCode::None]);
    assert_eq!(offset(&mut world, true), UNSTABLE);
}

#[test]
fn an_unverified_commit_that_the_partition_refuses_harms_no_other_client() {
    let mut world = World::with_transactions(&[("transaction.partition.verification.enable", "false")]);
    assert_eq!(errors(world.call(3, commit_offset((-1, 0), 9))), [ErrorCode::InvalidProducerIdMapping]);
    let plain = world.send("client", 8, commit("g", "orders", &[(1, 1)]));
    let [zombie, other] = [4, 5].map(|id| world.send("client", 3, commit_offset((id, 0), 9)));
    world.end_turn();
    world.finish_append();
    assert!(world.is_answered(plain) && !world.is_answered(zombie), "the batch begins an append of its own");
    world.end_turn();
    world.end_append(AppendResult::Refused(ErrorCode::InvalidProducerEpoch));
    assert_eq!(errors(world.answer(zombie).unwrap()), [ErrorCode::InvalidProducerEpoch]);
    assert_eq!(errors(world.answer(other).unwrap()), [ErrorCode::CoordinatorNotAvailable]);
    assert_eq!(offset(&mut world, true), Ok(-1));
}

#[test]
fn after_an_append_with_an_unknown_result_transactions_share_no_append_for_a_minute() {
    let mut world = World::with_transactions(&[]);
    world.send("client", 8, commit("g", "orders", &[(0, 5)]));
    world.end_turn();
    world.end_append(AppendResult::Unknown);
    world.settle();
    for (pause, appends) in [(0, 2), (59, 2), (1, 1)] {
        world.pass(Duration::from_secs(pause));
        let producer = world.begin();
        world.call(3, add_offsets(producer));
        let before = world.logs.get(&PartitionIndex(0)).map_or(0, |log| log.count);
        let tokens = [11, 12].map(|offset| world.send("client", 4, commit_offset(producer, offset)));
        world.settle();
        assert!(tokens.into_iter().all(|token| errors(world.answer(token).unwrap()) == [ErrorCode::None]));
        assert_eq!(world.logs[&PartitionIndex(0)].count - before, appends);
        world.end(producer, true).unwrap();
    }
}

#[test]
fn markers_on_the_wire_cannot_queue_more_than_256_appends() {
    let mut world = World::with_transactions(&[]);
    let markers = (0..1_000).flat_map(|id| marker((id, 0), 0).markers).collect();
    let results = errors(world.call(1, WriteTxnMarkersRequest { markers, ..Default::default() }));
    let count = |error| results.iter().filter(|result| **result == error).count();
    assert_eq!([ErrorCode::None, ErrorCode::NotLeaderOrFollower].map(count), [256, 744]);
}

#[test]
fn no_offset_is_stored_for_a_topic_that_is_deleted_while_the_commit_waits() {
    let mut world = World::with_transactions(&[]);
    let producer = world.init(None).unwrap();
    let token = world.send("client", 5, commit_offset(producer, 9));
    let orders = world.topics.named.remove("orders").unwrap();
    world.settle();
    assert_eq!(errors(world.answer(token).unwrap()), [ErrorCode::UnknownTopicOrPartition]);
    world.topics.named.insert("orders".into(), orders);
    world.end(producer, true).unwrap();
    assert_eq!(offset(&mut world, true), Ok(-1));
}

#[test]
fn many_producers_of_one_group_share_an_append() {
    let mut world = World::with_transactions(&[]);
    let requests: Vec<TxnOffsetCommitRequest> = (0..50)
        .map(|number| {
            let id = format!("id-{number}");
            let made =
                world.call(5, InitProducerIdRequest { transactional_id: Some(id.as_str().into()), ..init(None) });
            TxnOffsetCommitRequest { transactional_id: id.into(), ..commit_offset((made.producer_id, 0), number) }
        })
        .collect();
    let tokens: Vec<_> = requests.into_iter().map(|request| world.send("client", 6, request)).collect();
    world.settle();
    assert!(tokens.into_iter().all(|token| errors(world.answer(token).unwrap()) == [ErrorCode::None]));
    let log = &world.logs[&PartitionIndex(0)];
    assert_eq!((log.count, batch::Batches::new(&log.bytes).count()), (1, 50));
}

#[test]
fn offsets_that_no_batch_can_hold_do_not_end_the_producer() {
    let (mut world, producer) = staged();
    world.event(CoordinatorEvent::Topic(CoordinatorKind::Group, TopicEvent::BatchBytesMax(100)));
    assert_eq!(errors(world.call(5, commit_offset(producer, 11))), [ErrorCode::InvalidCommitOffsetSize]);
}

#[test]
fn a_late_marker_does_not_end_the_next_transaction() {
    let (mut world, producer) = staged();
    assert_eq!(errors(world.call(2, marker(producer, 2))), [ErrorCode::InvalidProducerEpoch]);
    assert_eq!(offset(&mut world, true), UNSTABLE);
    for _ in 0..2 {
        assert_eq!(errors(world.call(2, marker((producer.0, 1), 2))), [ErrorCode::None]);
        assert_eq!(offset(&mut world, true), Ok(5));
    }
}
