//! Transactions whose partitions, offsets and coordinator are on different brokers.

use crate::common::transactions::{MOMENT, Producer, add, add_offsets, commit_offset, end, errors, init, orders};
use crate::common::{EPOCH, OFFSETS_TOPIC, TRANSACTIONS_TOPIC, World};
use base::{GROUP_TOPIC, NodeId, PartitionId, PartitionIndex, TRANSACTION_TOPIC};
use pollux_coordinators::{BrokerQuestion, CoordinatorEvent, CoordinatorKind, RequestToken, TopicEvent};
use std::time::Duration;
use wire::ErrorCode;
use wire::messages::WriteTxnMarkersRequest;
use wire::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};

const OTHER: NodeId = NodeId(2);
const PRODUCER: Producer = (7, 0);
const OFFSETS: PartitionId = PartitionId { topic: OFFSETS_TOPIC, index: PartitionIndex(0) };

fn with_remote_coordinator() -> World {
    let mut world = World::with_transactions(&[]);
    world.transaction_topic(TopicEvent::Resigned { partition: PartitionIndex(0), epoch: None });
    world.topics.named.insert(TRANSACTION_TOPIC.into(), (TRANSACTIONS_TOPIC, 1));
    world.topics.other_leaders.insert(PartitionId { topic: TRANSACTIONS_TOPIC, index: PartitionIndex(0) }, OTHER);
    world
}

/// Answers the oldest question. Returns whom it has asked about which partitions.
fn answer(world: &mut World, error: ErrorCode) -> (NodeId, Vec<PartitionId>) {
    let (to, question) = world.questions.pop_front().expect("another broker was asked");
    let codes = |partitions: &[PartitionId]| partitions.iter().map(|partition| (*partition, error.code())).collect();
    let (event, partitions) = match question {
        BrokerQuestion::Markers(it) => {
            (CoordinatorEvent::MarkersWritten { id: it.id, error_codes: codes(&it.partitions) }, it.partitions)
        }
        BrokerQuestion::Verification(it) => {
            (CoordinatorEvent::VerifiedByBroker { id: it.id, error_codes: codes(&it.partitions) }, it.partitions)
        }
    };
    world.event(event);
    (to, partitions)
}

fn abort_marker(topic: &str) -> WriteTxnMarkersRequest {
    let topics = vec![WritableTxnMarkerTopic { name: topic.into(), partition_indexes: vec![0], ..Default::default() }];
    let marker = WritableTxnMarker { producer_id: PRODUCER.0, topics, ..Default::default() };
    WriteTxnMarkersRequest { markers: vec![marker], ..Default::default() }
}

#[test]
fn markers_follow_the_leaders_of_their_partitions() {
    let mut world = World::with_transactions(&[]);
    let producer = world.begin();
    assert_eq!(errors(world.call(3, add_offsets(producer))), [ErrorCode::None]);
    world.topics.other_leaders.extend([(OFFSETS, OTHER), (orders(1), OTHER)]);
    world.end(producer, true).unwrap();
    assert!(world.written_markers.iter().map(|(partition, _)| *partition).eq([orders(0)]));
    assert_eq!(answer(&mut world, ErrorCode::NotLeaderOrFollower), (OTHER, vec![OFFSETS, orders(1)]));
    world.topics.other_leaders = [(OFFSETS, NodeId(3))].into();
    world.pass(MOMENT);
    assert_eq!(world.written_markers.len(), 2, "the other partition has moved here");
    assert_eq!(world.transaction_state(), "PrepareCommit");
    assert_eq!(answer(&mut world, ErrorCode::None), (NodeId(3), vec![OFFSETS]));
    assert_eq!(world.transaction_state(), "CompleteCommit");
}

/// Another broker leads the partition of the transactional id, and this one has not heard of it. The follower fetches
/// no more, so no append succeeds. `successor` plays the other broker.
fn assert_deposed_coordinator_defers(
    successor: impl Fn(&mut World, Producer) -> Producer,
    request: impl Fn(&mut World, Producer) -> RequestToken,
) {
    let mut deposed = World::with_transactions(&[]);
    let producer = deposed.begin();
    assert_eq!(errors(deposed.call(4, end(producer, true))), [ErrorCode::None]);
    deposed.pass(Duration::from_secs(2));
    let mut current = deposed.restarted(&[]);
    let producer = successor(&mut current, producer);

    deposed.holding = true;
    let token = request(&mut deposed, producer);
    deposed.transaction_topic(TopicEvent::Resigned { partition: PartitionIndex(0), epoch: None });
    let answer = |world: &mut World, token| {
        world.verified.remove(&token).unwrap_or_else(|| errors(world.answer(token).unwrap()))
    };
    assert_eq!(answer(&mut deposed, token), [ErrorCode::NotCoordinator]);

    let token = request(&mut current, producer);
    current.pass(MOMENT);
    assert_eq!(answer(&mut current, token), [ErrorCode::None]);
}

fn begin_next(world: &mut World, producer: Producer) -> Producer {
    assert_eq!(errors(world.call(3, add(producer, "orders", &[2]))), [ErrorCode::None]);
    producer
}

#[test]
fn a_deposed_coordinator_neither_refuses_nor_confirms_the_end_of_a_transaction_that_it_has_missed() {
    for (version, commits) in [(5, true), (4, true), (4, false)] {
        assert_deposed_coordinator_defers(begin_next, |world, producer| world.ask(version, end(producer, commits)));
    }
}

#[test]
fn a_deposed_coordinator_refuses_no_batch_of_a_transaction_that_it_has_missed() {
    assert_deposed_coordinator_defers(begin_next, |world, producer| world.verify(producer, false, &[orders(2)]));
}

#[test]
fn a_deposed_coordinator_fences_no_epoch_that_its_successor_has_issued() {
    let renew = |world: &mut World, _| world.init(None).unwrap();
    assert_deposed_coordinator_defers(renew, |world, producer| world.verify(producer, true, &[orders(2)]));
    assert_deposed_coordinator_defers(renew, |world, producer| world.ask(5, init(Some(producer))));
}

#[test]
fn an_unknown_id_is_refused_only_after_its_tombstone_is_stored() {
    let mut world = World::with_transactions(&[]);
    world.holding = true;
    let token = world.ask(5, end(PRODUCER, true));
    assert!(!world.is_answered(token));
    world.finish_append();
    assert_eq!(errors(world.answer(token).unwrap()), [ErrorCode::InvalidProducerIdMapping]);
    assert_eq!(world.transaction_records(), [None]);
}

#[test]
fn the_marker_of_a_request_is_not_passed_on() {
    let mut world = with_remote_coordinator();
    world.topics.other_leaders.insert(orders(0), OTHER);
    world.holding_markers = true;
    world.ask(1, abort_marker("orders"));
    assert_eq!((world.questions.len(), world.markers.len()), (0, 1));
}

#[test]
fn a_partition_asks_a_busy_coordinator_again_within_a_millisecond() {
    let mut world = with_remote_coordinator();
    let token = world.verify(PRODUCER, true, &[orders(2)]);
    assert_eq!(answer(&mut world, ErrorCode::ConcurrentTransactions), (OTHER, vec![orders(2)]));
    world.pass(Duration::from_millis(1));
    answer(&mut world, ErrorCode::None);
    assert_eq!(world.verified[&token], [ErrorCode::None]);
}

#[test]
fn a_coordinator_that_lacks_a_new_topic_causes_an_error_that_clients_retry() {
    let mut world = with_remote_coordinator();
    let token = world.verify(PRODUCER, true, &[orders(2)]);
    answer(&mut world, ErrorCode::OperationNotAttempted);
    assert_eq!(world.verified[&token], [ErrorCode::CoordinatorNotAvailable]);
}

#[test]
fn offsets_are_committed_when_the_other_broker_confirms_the_transaction() {
    let mut world = with_remote_coordinator();
    let token = world.ask(4, commit_offset(PRODUCER, 5));
    assert!(!world.is_answered(token));
    assert_eq!(answer(&mut world, ErrorCode::None), (OTHER, vec![OFFSETS]));
    assert_eq!(errors(world.answer(token).unwrap()), [ErrorCode::None]);
}

#[test]
fn a_confirmation_that_a_marker_may_have_overtaken_opens_no_transaction() {
    for (has_moved, refusal) in [(false, ErrorCode::InvalidTxnState), (true, ErrorCode::NotCoordinator)] {
        let mut world = with_remote_coordinator();
        let token = world.ask(4, commit_offset(PRODUCER, 5));
        if has_moved {
            let resigned = TopicEvent::Resigned { partition: OFFSETS.index, epoch: Some(EPOCH) };
            world.event(CoordinatorEvent::Topic(CoordinatorKind::Group, resigned));
            world.lead(0);
        } else {
            assert_eq!(errors(world.call(1, abort_marker(GROUP_TOPIC))), [ErrorCode::None]);
        }
        let end = world.logs[&OFFSETS.index].end;
        answer(&mut world, ErrorCode::None);
        assert!(world.questions.is_empty(), "the next transaction would confirm a second question");
        assert_eq!(errors(world.answer(token).unwrap()), [refusal]);
        assert_eq!(world.logs[&OFFSETS.index].end, end);
    }
}

#[test]
fn only_a_marker_that_may_end_their_transaction_refuses_waiting_offsets() {
    for (version, topic, marker_epoch, transaction_version, expected) in [
        (4, GROUP_TOPIC, 2, 0, ErrorCode::None),
        (4, "orders", 3, 0, ErrorCode::None),
        (4, GROUP_TOPIC, 3, 0, ErrorCode::InvalidTxnState),
        (4, GROUP_TOPIC, 4, 0, ErrorCode::InvalidProducerEpoch),
        (5, GROUP_TOPIC, 3, 2, ErrorCode::None),
        (5, GROUP_TOPIC, 3, 0, ErrorCode::CoordinatorLoadInProgress),
        (5, GROUP_TOPIC, 4, 2, ErrorCode::InvalidProducerEpoch),
    ] {
        let mut world = with_remote_coordinator();
        let token = world.ask(version, commit_offset((PRODUCER.0, 3), 5));
        let mut request = abort_marker(topic);
        request.markers[0].producer_epoch = marker_epoch;
        request.markers[0].transaction_version = transaction_version;
        assert_eq!(errors(world.call(2, request.clone())), [ErrorCode::None]);
        answer(&mut world, ErrorCode::None);
        assert_eq!(errors(world.answer(token).unwrap()), [expected], "v{version} after {request:?}");
    }
}
