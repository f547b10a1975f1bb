//! The checks of requests about transactions, and the requests of operators and other brokers.

use crate::common::transactions::{Producer, add, add_offsets, commit_offset, end, errors, init, orders};
use crate::common::{World, denying};
use access::AclOperation::{Alter, ClusterAction, Describe, Read, Write};
use access::AclResource::{Cluster, Group, Topic, TransactionalId};
use pollux_coordinators::{CoordinatorEvent, TopicEvent};
use wire::ErrorCode;
use wire::messages::add_partitions_to_txn_request::AddPartitionsToTxnTransaction;
use wire::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use wire::messages::*;

fn batched(id: &str, producer: Producer, verify_only: bool, partitions: &[i32]) -> AddPartitionsToTxnTransaction {
    let topics = add(producer, "orders", partitions).v3_and_below_topics;
    let (transactional_id, (producer_id, producer_epoch)) = (id.into(), producer);
    AddPartitionsToTxnTransaction {
        transactional_id,
        producer_id,
        producer_epoch,
        verify_only,
        topics,
        ..Default::default()
    }
}

fn markers(producer_id: i64, partitions: &[i32]) -> WriteTxnMarkersRequest {
    let topic =
        WritableTxnMarkerTopic { name: "orders".into(), partition_indexes: partitions.to_vec(), ..Default::default() };
    let marker = WritableTxnMarker { producer_id, topics: vec![topic], ..Default::default() };
    WriteTxnMarkersRequest { markers: vec![marker], ..Default::default() }
}

#[test]
fn old_versions_get_invalid_producer_epoch_instead_of_producer_fenced() {
    let mut world = World::with_transactions(&[]);
    let zombie = world.init(None).unwrap();
    world.init(None).unwrap();
    world.init(None).unwrap();
    for (step, expected) in [(0, ErrorCode::InvalidProducerEpoch), (1, ErrorCode::ProducerFenced)] {
        assert_eq!(errors(world.call(3 + step, init(Some(zombie)))), [expected]);
        assert_eq!(errors(world.call(1 + step, add(zombie, "orders", &[0]))), [expected]);
        assert_eq!(errors(world.call(1 + step, add_offsets(zombie))), [expected]);
        assert_eq!(errors(world.call(1 + step, end(zombie, true))), [expected]);
    }
}

#[test]
fn partitions_are_added_together_or_not_at_all() {
    let mut world = World::with_transactions(&[]);
    let producer = world.init(None).unwrap();
    let expected = [ErrorCode::OperationNotAttempted, ErrorCode::UnknownTopicOrPartition];
    assert_eq!(errors(world.call(3, add(producer, "orders", &[0, 3]))), expected);
    assert_eq!(errors(world.call(3, add(producer, "__consumer_offsets", &[0]))), [ErrorCode::TopicAuthorizationFailed]);
    assert_eq!(world.transaction_state(), "Empty");
}

#[test]
fn a_transaction_takes_no_more_partitions_than_its_last_record_can_hold() {
    let mut world = World::with_transactions(&[]);
    world.topics.named.get_mut("orders").unwrap().1 = 1_000;
    world.transaction_topic(TopicEvent::BatchBytesMax(1_000));
    let producer = world.init(None).unwrap();
    let refusal = (0..1_000).map(|index| errors(world.call(3, add(producer, "orders", &[index])))[0]);
    assert_eq!(refusal.filter(|error| *error != ErrorCode::None).last(), Some(ErrorCode::InvalidRequest));
    world.end(producer, true).unwrap();
    assert!(world.written_markers.len() > 150 && world.transaction_state() == "CompleteCommit");
}

#[test]
fn a_batch_of_transactions_gets_a_result_for_each() {
    let mut world = World::with_transactions(&[]);
    let producer = world.init(None).unwrap();
    let transactions = vec![
        batched("t", producer, false, &[0]),
        batched("other", producer, false, &[0]),
        batched("", producer, true, &[0]),
        batched("t", producer, true, &[0, 1]),
    ];
    let response = world.call(5, AddPartitionsToTxnRequest { transactions, ..Default::default() });
    let refused = [ErrorCode::InvalidProducerIdMapping, ErrorCode::InvalidRequest];
    assert_eq!(
        errors(response),
        [ErrorCode::None, refused[0], refused[1], ErrorCode::None, ErrorCode::TransactionAbortable]
    );
    assert_eq!(errors(world.call(5, AddPartitionsToTxnRequest::default())), []);
}

#[test]
fn markers_on_the_wire_get_the_results_of_their_partitions() {
    let mut world = World::with_transactions(&[]);
    world.holding_markers = true;
    let token = world.ask(1, markers(7, &[0, 1, 3, 0]));
    world.end_markers(|at| if at == orders(0) { ErrorCode::None } else { ErrorCode::InvalidProducerEpoch });
    let expected = [ErrorCode::None, ErrorCode::InvalidProducerEpoch, ErrorCode::UnknownTopicOrPartition];
    assert_eq!(errors(world.answer(token).unwrap()), expected);
    assert_eq!(errors(world.call(1, markers(-1, &[0]))), [ErrorCode::InvalidRequest]);

    world.topics.named.insert("__transaction_state".into(), (crate::common::TRANSACTIONS_TOPIC, 1));
    let mut own_topic = markers(7, &[0]);
    own_topic.markers[0].topics[0].name = "__transaction_state".into();
    assert!(errors(world.call(1, own_topic)) == [ErrorCode::None] && world.markers.is_empty());

    world.topics.named.get_mut("orders").unwrap().1 = 20_000;
    let token = world.ask(1, markers(7, &(0..20_000).collect::<Vec<_>>()));
    assert_eq!(world.markers.iter().map(|message| message.partitions.len()).sum::<usize>(), 16_384);
    world.event(CoordinatorEvent::LinkLost);
    let results = errors(world.answer(token).unwrap());
    assert_eq!((results[0], results[19_999]), (ErrorCode::NotLeaderOrFollower, ErrorCode::RequestTimedOut));
}

#[test]
fn every_handler_asks_for_the_rights_that_kafka_asks_for() {
    let mut world = World::with_transactions(&[]);
    let producer = world.begin();
    let records = world.transaction_records().len();
    world.authorizer = denying(&[(Write, TransactionalId("t"))]);
    let refused = [ErrorCode::TransactionalIdAuthorizationFailed];
    assert_eq!(errors(world.call(5, init(None))), refused);
    assert_eq!(errors(world.call(3, add(producer, "orders", &[2]))), refused);
    assert_eq!(errors(world.call(3, add_offsets(producer))), refused);
    assert_eq!(errors(world.call(5, commit_offset(producer, 1))), refused);
    assert_eq!(errors(world.call(5, end(producer, true))), refused);
    world.authorizer = denying(&[(Read, Group("g"))]);
    assert_eq!(errors(world.call(3, add_offsets(producer))), [ErrorCode::GroupAuthorizationFailed]);
    assert_eq!(errors(world.call(5, commit_offset(producer, 1))), [ErrorCode::GroupAuthorizationFailed]);
    world.authorizer = denying(&[(Write, Topic("orders")), (Read, Topic("orders")), (Describe, Topic("orders"))]);
    assert_eq!(errors(world.call(3, add(producer, "orders", &[2]))), [ErrorCode::TopicAuthorizationFailed]);
    assert_eq!(errors(world.call(6, commit_offset(producer, 1))), [ErrorCode::TopicAuthorizationFailed]);
    let describe = DescribeTransactionsRequest { transactional_ids: vec!["t".into()], ..Default::default() };
    assert_eq!(world.call(0, describe).transaction_states[0].topics, []);
    world.authorizer = denying(&[(Describe, TransactionalId("t"))]);
    assert_eq!(world.transaction_state(), "TransactionalIdAuthorizationFailed");
    assert_eq!(world.list_transactions(ListTransactionsRequest::default()), Ok(Vec::new()));

    let refused = [ErrorCode::ClusterAuthorizationFailed];
    world.authorizer = denying(&[(ClusterAction, Cluster)]);
    let transactions = vec![batched("t", producer, false, &[2])];
    assert_eq!(errors(world.call(4, AddPartitionsToTxnRequest { transactions, ..Default::default() })), refused);
    assert_eq!(errors(world.call(1, markers(7, &[0]))), [ErrorCode::None], "an operator may abort a transaction");
    world.authorizer = denying(&[(ClusterAction, Cluster), (Alter, Cluster)]);
    assert_eq!(errors(world.call(1, markers(7, &[0]))), refused);
    assert_eq!((world.transaction_records().len(), world.written_markers.len()), (records, 1));
}

#[test]
fn the_load_buffer_limits_a_read() {
    let mut world = World::with_transactions(&[("transaction.state.log.load.buffer.size", "70000")]);
    world.transaction_topic(TopicEvent::Resigned { partition: base::PartitionIndex(0), epoch: None });
    let leading = TopicEvent::Leading { partition: base::PartitionIndex(0), epoch: crate::common::EPOCH };
    let (event, mut outputs) =
        (CoordinatorEvent::Topic(pollux_coordinators::CoordinatorKind::Transaction, leading), Vec::new());
    world.coordinators.handle(world.now, event, &world.topics, &mut outputs);
    assert!(matches!(outputs[..], [pollux_coordinators::Output::Read { bytes_max: 70_000, .. }]), "{outputs:?}");
    assert_eq!(world.transaction_state(), "CoordinatorLoadInProgress");
    assert_eq!(world.list_transactions(ListTransactionsRequest::default()), Err(ErrorCode::CoordinatorLoadInProgress));
}

#[test]
fn a_short_request_cannot_ask_for_seconds_of_work() {
    let mut world = World::with_transactions(&[]);
    let producer = world.init(None).unwrap();
    let (long, many) = ("x".repeat(32_000), Vec::from_iter(0..1_000));
    assert_eq!(errors(world.call(3, add(producer, &long, &many))), [ErrorCode::InvalidRequest; 1_000]);
    let mut request = markers(7, &many);
    request.markers[0].topics[0].name = long.as_str().into();
    assert_eq!(errors(world.call(1, request)), [ErrorCode::InvalidRequest; 1_000]);
    let transactions = vec![batched("t", producer, false, &[0]), batched("t", producer, false, &[1])];
    let twice = world.call(5, AddPartitionsToTxnRequest { transactions, ..Default::default() });
    assert_eq!(errors(twice), [ErrorCode::None, ErrorCode::InvalidRequest]);

    // The records of this request would take 3 GB.
    let mut offsets = TxnOffsetCommitRequest { group_id: long.as_str().into(), ..commit_offset(producer, 1) };
    offsets.topics[0].partitions.resize(100_000, Default::default());
    assert_eq!(errors(world.call(5, offsets.clone()))[0], ErrorCode::InvalidCommitOffsetSize);
    offsets.topics[0].partitions.resize(300_000, Default::default());
    assert_eq!(errors(world.call(5, offsets))[0], ErrorCode::InvalidRequest);
}
