//! The life of transactions: the order of records and markers, failures of both, restarts, and epochs that run out.

use crate::common::transactions::{MOMENT, TIMEOUT, TIMEOUT_CHECK, add, commit_offset, end, errors, init, orders};
use crate::common::{EPOCH, World};
use base::{PartitionId, PartitionIndex, TopicId, Uuid};
use pollux_coordinators::{AppendResult, CoordinatorEvent, TopicEvent};
use std::time::Duration;
use wire::ErrorCode;
use wire::messages::EndTxnResponse;

const SECOND: Duration = Duration::from_secs(1);

fn statuses(world: &World) -> Vec<i8> {
    world.transaction_records().into_iter().map(|record| record.unwrap().0.transaction_status).collect()
}

#[test]
fn answers_and_markers_wait_for_their_records() {
    let mut world = World::with_transactions(&[]);
    let producer = world.init(None).unwrap();
    world.holding = true;
    let added = world.ask(3, add(producer, "orders", &[0, 1]));
    let again = world.verify(producer, true, &[orders(0)]);
    assert!(!world.is_answered(added) && world.verified.is_empty());
    world.finish_append();
    assert!(world.is_answered(added) && world.verified[&again] == [ErrorCode::None]);

    let ended = world.ask(5, end(producer, true));
    assert!(world.markers.is_empty() && !world.is_answered(ended), "the result is not stored yet");
    world.finish_append();
    let response: EndTxnResponse = world.taken(ended);
    world.end_markers(|_| ErrorCode::None);
    assert_eq!((response.error_code, response.producer_id, response.producer_epoch), (0, producer.0, 1));
    for (partition, marker) in &world.written_markers {
        assert!([orders(0), orders(1)].contains(partition) && marker.commits && marker.raises_epoch);
        assert_eq!((marker.producer_epoch.0, marker.coordinator_epoch), (1, EPOCH.0));
    }
    assert_eq!(world.written_markers.len(), 2);
}

#[test]
fn the_statistics_count_what_waits_for_an_append_or_a_partition() {
    let waiting = |world: &World| {
        let statistics = world.coordinators.group_statistics().transactions;
        (statistics.queued_operations, statistics.pending_markers)
    };
    let mut world = World::with_transactions(&[]);
    let producer = world.init(None).unwrap();
    world.holding = true;
    world.ask(3, add(producer, "orders", &[0, 1]));
    assert_eq!(waiting(&world), (1, 0));
    world.finish_append();
    assert_eq!(waiting(&world), (0, 0));
    world.ask(5, end(producer, true));
    world.finish_append();
    assert_eq!(waiting(&world), (0, 2));
    world.holding = false;
    world.end_markers(|_| ErrorCode::None);
    assert_eq!(waiting(&world), (1, 0), "the last record waits for the next transaction");
    world.pass(MOMENT);
    assert_eq!(waiting(&world), (0, 0));
}

#[test]
fn end_txn_waits_up_to_20_ms_for_the_markers_if_the_next_request_could_not() {
    let rows = [(5, true, false, false), (5, false, false, true), (5, true, true, true), (4, true, false, true)];
    for row @ (version, commits, has_offsets, waits) in rows {
        for markers_are_slow in [false, true] {
            let mut world = World::with_transactions(&[]);
            let producer = world.begin();
            if has_offsets {
                assert_eq!(errors(world.call(5, commit_offset(producer, 9))), [ErrorCode::None]);
            }
            world.holding_markers = true;
            let ended = world.ask(version, end(producer, commits));
            world.pass(Duration::from_millis(19));
            assert_eq!(world.is_answered(ended), !waits, "{row:?}");
            if markers_are_slow {
                world.pass(Duration::from_millis(1));
            } else {
                world.end_markers(|_| ErrorCode::None);
            }
            assert_eq!(world.taken::<EndTxnResponse>(ended).error_code, 0);
        }
    }
}

#[test]
fn the_next_transaction_shares_its_first_append_with_the_end_of_the_last() {
    let mut world = World::with_transactions(&[]);
    let producer = world.begin();
    let producer = world.end(producer, true).unwrap();
    let appends = world.transaction_log.count;
    assert_eq!(errors(world.call(3, add(producer, "orders", &[2]))), [ErrorCode::None]);
    assert_eq!((statuses(&world), world.transaction_log.count), (vec![0, 1, 2, 4, 1], appends + 1));
    world.end(producer, false).unwrap();
    world.pass(MOMENT);
    assert_eq!(statuses(&world)[5..], [3, 5], "without a next transaction, the record is written alone");
}

#[test]
fn a_partition_waits_up_to_100_ms_for_the_markers_of_the_last_transaction() {
    let settings =
        [("add.partitions.to.txn.retry.backoff.ms", "30"), ("add.partitions.to.txn.retry.backoff.max.ms", "200")];
    for (settings, pause, time_max) in [(&[][..], 20, 100), (&settings[..], 30, 200)] {
        let mut world = World::with_transactions(settings);
        let before = world.begin();
        world.holding_markers = true;
        let producer = world.end(before, true).unwrap();
        assert_eq!(world.end(before, true), Err(ErrorCode::ConcurrentTransactions));
        let refused = world.verify(producer, true, &[orders(0)]);
        world.pass(Duration::from_millis(time_max - 1));
        assert!(world.verified.is_empty());
        world.pass(Duration::from_millis(1));
        assert_eq!(world.verified[&refused], [ErrorCode::ConcurrentTransactions]);

        let added = [0, 1].map(|index| world.verify(producer, true, &[orders(index)]));
        world.end_markers(|_| ErrorCode::None);
        world.settle();
        assert!(added.iter().all(|token| world.verified[token] == [ErrorCode::None]), "no pause follows the markers");

        let producer = world.end(producer, true).unwrap();
        let moved = world.verify(producer, true, &[orders(0)]);
        world.transaction_topic(TopicEvent::Resigned { partition: PartitionIndex(0), epoch: None });
        world.pass(Duration::from_millis(pause - 1));
        assert!(!world.verified.contains_key(&moved));
        world.pass(Duration::from_millis(1));
        assert_eq!(world.verified[&moved], [ErrorCode::NotCoordinator], "the next attempt follows the pause");
    }
}

#[test]
fn a_verification_tells_the_partitions_apart() {
    let mut world = World::with_transactions(&[]);
    let producer = world.begin();
    let deleted = PartitionId { topic: TopicId(Uuid(5)), index: PartitionIndex(0) };
    let token = world.verify(producer, false, &[orders(2), deleted, orders(0), orders(3)]);
    let unknown = ErrorCode::UnknownTopicOrPartition;
    assert_eq!(world.verified[&token], [ErrorCode::TransactionAbortable, unknown, ErrorCode::None, unknown]);
}

#[test]
fn a_stored_result_completes_after_a_restart_and_a_repeated_request_finds_it() {
    for commits in [true, false] {
        let mut world = World::with_transactions(&[]);
        let before = world.begin();
        world.holding_markers = true;
        let after = world.end(before, commits).unwrap();
        let mut world = world.restarted(&[]);
        assert_eq!(world.end(before, commits), Err(ErrorCode::ConcurrentTransactions));
        world.holding_markers = false;
        world.settle();
        assert!(world.written_markers.len() == 2 && world.written_markers[0].1.commits == commits);
        assert_eq!(world.end(before, commits), Ok(after));
        let opposite = if commits { ErrorCode::InvalidTxnState } else { ErrorCode::ProducerFenced };
        assert_eq!(world.end(before, !commits), Err(opposite));
        world.call(3, add(after, "orders", &[0]));
        assert_eq!(world.end(before, commits), Err(ErrorCode::ProducerFenced));
    }
}

#[test]
fn a_repeated_init_producer_id_gets_the_same_epoch_after_a_restart() {
    let mut world = World::with_transactions(&[]);
    let first = world.init(None).unwrap();
    let second = world.init(Some(first)).unwrap();
    let mut world = world.restarted(&[]);
    assert_eq!(world.init(Some(first)), Ok(second));
    world.init(None).unwrap();
    assert_eq!(world.restarted(&[]).init(Some(second)), Err(ErrorCode::ProducerFenced), "another instance has begun");
}

#[test]
fn an_init_producer_id_that_has_aborted_a_transaction_succeeds_after_a_restart() {
    for is_complete in [false, true] {
        let mut world = World::with_transactions(&[]);
        let producer = world.begin();
        world.holding_markers = !is_complete;
        assert_eq!(world.init(Some(producer)), Err(ErrorCode::ConcurrentTransactions));
        world.pass(MOMENT);
        world.holding_markers = false;
        assert_eq!(world.restarted(&[]).init(Some(producer)), Ok((producer.0, producer.1 + 1)));
    }
}

#[test]
fn only_the_markers_that_failed_are_written_again() {
    let mut world = World::with_transactions(&[]);
    let producer = world.begin();
    world.holding_markers = true;
    world.end(producer, true).unwrap();
    world.end_markers(|partition| if partition == orders(0) { ErrorCode::None } else { ErrorCode::KafkaStorageError });
    for error in [ErrorCode::NotLeaderOrFollower, ErrorCode::TransactionCoordinatorFenced, ErrorCode::None] {
        assert_eq!(world.transaction_state(), "PrepareCommit");
        world.pass(SECOND);
        assert!(world.markers.len() == 1 && world.markers[0].partitions == [orders(1)]);
        world.end_markers(|_| error);
    }
    assert_eq!(world.transaction_state(), "CompleteCommit");
}

#[test]
fn a_deleted_topic_and_a_later_epoch_in_a_partition_do_not_keep_a_transaction_open() {
    let mut world = World::with_transactions(&[]);
    let producer = world.begin();
    world.holding_markers = true;
    world.end(producer, true).unwrap();
    world.end_markers(|at| {
        if at == orders(0) { ErrorCode::InvalidProducerEpoch } else { ErrorCode::UnknownTopicOrPartition }
    });
    world.topics.named.remove("orders");
    world.pass(SECOND);
    assert!(world.markers.is_empty() && world.transaction_state() == "CompleteCommit");
}

#[test]
fn a_refused_record_leaves_no_trace_and_its_error_is_retriable() {
    let failures = [ErrorCode::NotEnoughReplicas, ErrorCode::MessageTooLarge, ErrorCode::UnknownServerError];
    for result in failures.map(AppendResult::Refused).into_iter().chain([AppendResult::Unknown]) {
        let mut world = World::with_transactions(&[]);
        let producer = world.begin();
        world.holding = true;
        let tokens = [world.ask(3, add(producer, "orders", &[2])), world.ask(5, end(producer, true))];
        world.end_append(result);
        let expected = if result == AppendResult::Unknown {
            ErrorCode::NotCoordinator
        } else {
            ErrorCode::CoordinatorNotAvailable
        };
        assert_eq!(tokens.map(|token| errors(world.answer(token).unwrap())), [[expected]; 2]);
        world.holding = false;
        world.settle();
        assert!(world.transaction_state() == "Ongoing" && world.written_markers.is_empty());
        world.pass(TIMEOUT + TIMEOUT_CHECK);
        assert_eq!((world.transaction_state().as_str(), world.written_markers.len()), ("CompleteAbort", 2));
    }
}

#[test]
fn the_coordinator_repeats_its_own_refused_records() {
    let mut world = World::with_transactions(&[]);
    world.begin();
    world.holding = true;
    world.pass(TIMEOUT + TIMEOUT_CHECK);
    world.end_append(AppendResult::Refused(ErrorCode::KafkaStorageError));
    world.pass(SECOND);
    world.finish_append();
    world.end_markers(|_| ErrorCode::None);
    // The next producer's record follows the one that completes the abort, and is refused with it.
    let next = world.ask(5, init(None));
    world.end_append(AppendResult::Refused(ErrorCode::KafkaStorageError));
    assert_eq!(errors(world.answer(next).unwrap()), [ErrorCode::NotCoordinator]);
    world.holding = false;
    world.pass(SECOND);
    assert_eq!((statuses(&world), world.written_markers.len()), (vec![0, 1, 3, 5], 2));
}

#[test]
fn a_client_whose_record_takes_too_long_or_whose_coordinator_moves_is_told_to_repeat() {
    let mut world = World::with_transactions(&[]);
    let producer = world.begin();
    world.holding = true;
    let slow = world.ask(5, end(producer, true));
    world.pass(6 * SECOND);
    assert_eq!(errors(world.answer(slow).unwrap()), [ErrorCode::CoordinatorNotAvailable]);
    world.holding = false;
    world.settle();
    let producer = world.end(producer, true).expect("the record was stored after all");

    world.holding = true;
    let moved = world.ask(5, end(producer, false));
    world.transaction_topic(TopicEvent::Resigned { partition: PartitionIndex(0), epoch: None });
    assert_eq!(errors(world.answer(moved).unwrap()), [ErrorCode::NotCoordinator]);
}

#[test]
fn results_of_markers_from_before_a_load_complete_nothing() {
    let mut world = World::with_transactions(&[]);
    let producer = world.begin();
    world.holding_markers = true;
    world.end(producer, true).unwrap();
    world.transaction_topic(TopicEvent::Resigned { partition: PartitionIndex(0), epoch: None });
    world.transaction_topic(TopicEvent::Leading { partition: PartitionIndex(0), epoch: EPOCH });
    world.end_markers(|_| ErrorCode::None);
    assert_eq!(world.transaction_state(), "PrepareCommit", "a marker that is under way could end the next transaction");
    world.end_markers(|_| ErrorCode::None);
    assert_eq!(world.transaction_state(), "CompleteCommit");
}

/// `POLLUX_TRANSACTIONS` sets the number of transactions.
#[test]
fn one_producer_gets_a_new_id_whenever_its_transactions_have_used_all_epochs() {
    let count: i64 = std::env::var("POLLUX_TRANSACTIONS").map_or(33_000, |text| text.parse().unwrap());
    assert!(count > i64::from(i16::MAX), "fewer transactions never use all epochs");
    let mut world = World::with_transactions(&[]);
    let mut producer = world.init(None).unwrap();
    let mut ids = vec![producer.0];
    for _ in 0..count {
        let token = world.verify(producer, true, &[orders(0)]);
        assert_eq!(world.verified.remove(&token).unwrap(), [ErrorCode::None]);
        let next = world.end(producer, true).unwrap();
        let (_, marker) = world.written_markers.pop().unwrap();
        assert_eq!((marker.producer_id.0, marker.producer_epoch.0), (producer.0, producer.1 + 1));
        if next != (producer.0, producer.1 + 1) {
            assert_eq!((producer.1, next.1), (i16::MAX - 1, 0));
            assert_eq!(world.end(producer, true), Ok(next), "a repeated request gets the new id, too");
            ids.push(next.0);
        }
        producer = next;
    }
    assert_eq!(ids, Vec::from_iter(1_000..=1_000 + count / i64::from(i16::MAX)));
}

/// A node whose producer has the last epoch.
fn exhausted() -> (World, (i64, i16)) {
    let mut world = World::with_transactions(&[]);
    let (id, _) = world.init(None).unwrap();
    let (mut value, version) = world.transaction_records().remove(0).unwrap();
    value.producer_epoch = i16::MAX - 1;
    let mut bytes = bytes::BytesMut::new();
    wire::TransactionRecordValue::from(value).encode(&mut bytes, version).unwrap();
    let key = world.transaction_log.records().remove(0).0;
    let batch = batch::BatchBuilder::new().append(world.now.wall, Some(&key), Some(&bytes), &[]).build();
    world.transaction_log.append(&batch);
    (world.restarted(&[]), (id, i16::MAX - 1))
}

#[test]
fn every_way_past_the_last_epoch_leads_to_a_new_producer_id() {
    let (mut world, last) = exhausted();
    let next = world.init(Some(last)).unwrap();
    assert!(next.0 != last.0 && next.1 == 0);
    assert_eq!(world.init(Some(last)), Ok(next), "a repeated request");

    for level in [0, 1, 2] {
        let (mut world, last) = exhausted();
        world.event(CoordinatorEvent::TransactionVersion(level));
        world.call(3, add(last, "orders", &[0]));
        world.pass(TIMEOUT + TIMEOUT_CHECK);
        assert_eq!(world.written_markers[0].1.producer_epoch.0, i16::MAX);
        if level == 2 {
            assert_eq!(world.end(last, true), Err(ErrorCode::ProducerFenced), "a commit after the timeout");
        }
        assert_ne!(world.init(None).unwrap().0, last.0);

        let (mut world, last) = exhausted();
        world.event(CoordinatorEvent::TransactionVersion(level));
        world.call(3, add(last, "orders", &[0]));
        world.holding_markers = true;
        let next = world.end(last, true).unwrap();
        let mut world = world.restarted(&[]);
        assert_eq!(errors(world.call(3, add(next, "orders", &[0]))), [ErrorCode::ConcurrentTransactions]);
        world.end_markers(|_| ErrorCode::None);
        assert_eq!(errors(world.call(3, add(next, "orders", &[0]))), [ErrorCode::None]);
    }
}

#[test]
fn without_producer_ids_clients_are_told_to_repeat() {
    let mut world = World::with_transactions(&[]);
    assert!(!world.coordinators.needs_producer_ids());
    for number in 0..1_000 {
        let transactional_id = Some(format!("id-{number}").into());
        assert_eq!(
            world.call(5, wire::messages::InitProducerIdRequest { transactional_id, ..init(None) }).error_code,
            0
        );
    }
    assert!(world.coordinators.needs_producer_ids());
    assert_eq!(world.init(None), Err(ErrorCode::CoordinatorLoadInProgress));
    world.event(CoordinatorEvent::ProducerIds { first: 7_000, count: 1_000 });
    assert_eq!(world.init(None), Ok((7_000, 0)));
}

#[test]
fn the_level_decides_the_format_and_how_a_timeout_aborts() {
    for (level, format, is_v2) in [(0, 0, false), (1, 1, false), (2, 1, true)] {
        let mut world = World::with_transactions(&[]);
        world.event(CoordinatorEvent::TransactionVersion(level));
        let producer = world.begin();
        world.pass(TIMEOUT + TIMEOUT_CHECK);
        assert!(world.transaction_records().into_iter().all(|record| record.unwrap().1 == format));
        let marker = world.written_markers[0].1;
        assert_eq!((marker.commits, marker.producer_epoch.0, marker.raises_epoch), (false, 1, is_v2));
        let continued = if is_v2 { Ok((producer.0, 1)) } else { Err(ErrorCode::ProducerFenced) };
        assert_eq!(world.init(Some(producer)), continued);
        // The version of the request decides about the epoch, at every level.
        let producer = world.begin();
        assert_eq!(world.end(producer, true), Ok((producer.0, producer.1 + 1)));
    }
}

#[test]
fn a_commit_that_overtakes_its_first_batch_may_be_repeated_once() {
    let mut world = World::with_transactions(&[]);
    let producer = world.begin();
    let producer = world.end(producer, true).unwrap();
    assert_eq!(world.end(producer, true), Err(ErrorCode::ConcurrentTransactions));
    world.verify(producer, true, &[orders(0)]);
    let producer = world.end(producer, true).unwrap();
    assert_eq!(world.end(producer, true), Err(ErrorCode::ConcurrentTransactions));
    assert_eq!(world.end(producer, true), Err(ErrorCode::InvalidTxnState), "no batch has followed");
}

#[test]
fn a_commit_after_the_abort_for_its_timeout_is_fenced() {
    let mut world = World::with_transactions(&[]);
    let late = world.begin();
    world.holding_markers = true;
    world.pass(TIMEOUT + TIMEOUT_CHECK);
    assert_eq!(world.transaction_state(), "PrepareAbort");
    assert_eq!(world.end(late, true), Err(ErrorCode::ConcurrentTransactions));
    world.holding_markers = false;
    world.pass(SECOND);
    assert_eq!(world.end(late, true), Err(ErrorCode::ProducerFenced));
    assert_eq!(world.restarted(&[]).end(late, true), Err(ErrorCode::ProducerFenced));
    assert_eq!(world.end(late, false), Ok((late.0, late.1 + 1)), "the producer can go on");
}
