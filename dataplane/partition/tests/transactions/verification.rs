//! The first batch of a transaction waits for the transaction coordinator (KIP-890).

use super::*;
use ProduceError::{InvalidTransactionState, OutOfOrderSequence, Unverified};
use batch::{Codec, Compression};

const CONCURRENT_TRANSACTIONS: i16 = 51;
const NO_ANSWER: Result<i64, ProduceError> = Err(Unverified(VerificationError::NoAnswer));

#[test]
fn a_parked_batch_holds_up_only_later_batches_of_its_producer() {
    let mut node = node();
    let first = node.send_in_transaction(ADDS, [1, 2].map(|number| (P(number), transactional((7, 0), 0))).into());
    let question = node.question();
    assert_eq!((&question.partitions[..], question.adds), (&[P(1), P(2)][..], true));
    let second = node.offer(ADDS, (7, 0), 1);
    let outside = node.produce_async(Acks::All, P(1), producer_batch(1, 7, 0, 2));
    assert_eq!(node.produce(Acks::All, P(1), batch(1, 10)).map(|appended| appended.base_offset), Ok(Offset(0)));
    assert_eq!(node.write(ADDS, (8, 0), 0), Ok(1));
    node.answer(&question, 0);
    assert_eq!([first, second].map(|request| node.offset(request)), [Ok(2), Ok(3)]);
    assert!(matches!(node.offset(outside), Err(InvalidTransactionState(_))));
    let (third, repeated) = (node.offer(ADDS, (7, 0), 2), node.offer(ADDS, (7, 0), 0));
    assert_eq!([third, repeated].map(|request| node.offset(request)), [Ok(4), Ok(2)]);
    assert!(node.notices.is_empty() && node.partitions.pending() == 0);
}

#[test]
fn batches_behind_one_that_a_helper_checks_need_no_second_question() {
    let mut node = node();
    node.lead(P(1), 0, &[("compression.type", "gzip")]);
    node.hold_work = true;
    let large = sized_batch((7, 0), 0, 100_000).compression(Compression::from(Codec::Lz4)).build();
    let (first, second) = (node.send_in_transaction(ADDS, vec![(P(1), large)]), node.offer(ADDS, (7, 0), 1));
    node.confirm();
    let third = node.offer(ADDS, (7, 0), 2);
    node.send(Command::Internal(Internal::WriteMarkers(node.marker((7, 0), true))));
    assert!(node.notices.is_empty() && !node.work.is_empty());
    node.hold_work = false;
    assert_eq!([first, second, third].map(|request| node.offset(request)), [Ok(0), Ok(1), Ok(2)]);
    assert_eq!(node.markers_written(), [Ok(())]);
    assert_eq!(node.fetch_committed(0, 1 << 20).last_stable_offset, Offset(4), "the marker is the last");
}

#[test]
fn a_late_answer_lets_no_batch_pass_after_its_transaction_has_ended() {
    let mut node = node();
    let late = [0, 0, 1].map(|sequence| node.offer(VERIFIES, (7, 0), sequence));
    let question = node.question();
    node.end((7, 0), false);
    let next = node.offer(VERIFIES, (7, 0), 0);
    node.answer(&question, 0);
    late.into_iter().for_each(|request| assert!(matches!(node.offset(request), Err(InvalidTransactionState(_)))));
    // The same answer again is not taken for that of the next transaction.
    node.answer(&question, 0);
    node.turns(100);
    assert!(node.outcomes.is_empty());
    node.confirm();
    assert_eq!(node.offset(next), Ok(1));
}

#[test]
fn the_next_transaction_does_not_confirm_a_batch_that_is_queued_after_a_marker() {
    let mut node = node();
    node.lead(P(1), 0, &[("compression.type", "gzip")]);
    assert_eq!(node.write(VERIFIES, (7, 0), 0), Ok(0));
    node.hold_work = true;
    let large = |sequence| sized_batch((7, 0), sequence, 100_000).compression(Compression::from(Codec::Lz4)).build();
    let early = node.send_in_transaction(VERIFIES, vec![(P(1), large(1))]);
    node.send(Command::Internal(Internal::WriteMarkers(node.marker((7, 0), false))));
    let late = node.send_in_transaction(VERIFIES, vec![(P(1), large(2))]);
    node.turns(100);
    let late_check = node.work.split_off(1);
    node.hold_work = false;
    assert_eq!(node.offset(early), Ok(1));
    assert_eq!(node.markers_written(), [Ok(())]);
    let next = node.offer(VERIFIES, (7, 0), 2);
    node.confirm();
    node.work.extend(late_check);
    assert!(matches!(node.offset(late), Err(InvalidTransactionState(_))));
    assert_eq!(node.offset(next), NO_ANSWER);
    assert_eq!(node.write(VERIFIES, (7, 0), 2), Ok(3));
}

#[test]
fn the_next_transaction_may_be_verified_while_the_marker_of_the_last_one_is_written() {
    let mut node = node();
    assert_eq!(node.write(ADDS, (7, 0), 0), Ok(0));
    let next = node.offer(ADDS, (7, 1), 0);
    assert_eq!(node.write_marker(WriteMarkers { raises_epoch: true, ..node.marker((7, 1), true) }), Ok(()));
    node.confirm();
    assert_eq!(node.offset(next), Ok(2));
    assert_eq!(node.write(ADDS, (7, 0), 1), Err(Unverified(VerificationError::StaleEpoch)));
}

#[test]
fn no_batch_overtakes_one_that_the_coordinator_has_refused() {
    let mut node = node();
    node.produce(Acks::All, P(1), batch(1, 10)).expect("appended");
    let (first, second) = (node.offer(VERIFIES, (7, 0), 5), node.offer(VERIFIES, (7, 0), 6));
    let question = node.question();
    node.answer(&question, CONCURRENT_TRANSACTIONS);
    assert_eq!(node.offset(first), Err(Unverified(VerificationError::Refused(CONCURRENT_TRANSACTIONS))));
    node.confirm();
    assert!(matches!(node.offset(second), Err(OutOfOrderSequence(_))));
    assert_eq!([5, 6].map(|sequence| node.write(VERIFIES, (7, 0), sequence)), [Ok(1), Ok(2)]);
    // Under transaction version 2, each transaction begins with sequence 0.
    assert!(matches!(node.write(ADDS, (8, 0), 5), Err(OutOfOrderSequence(_))));
    assert_eq!(node.write(ADDS, (8, 0), 0), Ok(3));
}

#[test]
fn the_wait_for_the_coordinator_is_bounded_in_time_and_in_memory() {
    let mut node = node();
    let large = |id| vec![(P(1), sized_batch((id, 0), 0, 1_000_000).build())];
    let mut parked: Vec<_> = (0..33).map(|id| node.send_in_transaction(ADDS, large(id))).collect();
    parked.push(node.offer(ADDS, (0, 0), 1));
    let questions = std::mem::take(&mut node.notices);
    let too_many = node.send_in_transaction(ADDS, large(33));
    assert_eq!((questions.len(), node.outcomes.len(), node.offset(too_many)), (33, 1, NO_ANSWER));
    node.pass(Duration::from_millis(4900));
    assert!(node.outcomes.is_empty());
    node.pass(Duration::from_millis(200));
    assert_eq!(node.outcomes.len(), parked.len());
    parked.into_iter().for_each(|request| assert_eq!(node.offset(request), NO_ANSWER));
    let again = node.send_in_transaction(ADDS, large(0));
    node.question();
    node.partitions.on_link_down(node.now, &mut node.store);
    assert_eq!(node.offset(again), NO_ANSWER);
}

/// Each refusal parks the other batches of the producer again, so a long queue would hold the loop.
#[test]
fn a_producer_parks_at_most_32_batches_in_a_partition() {
    let mut node = node();
    let parked: Vec<_> = (0..32).map(|sequence| node.offer(ADDS, (7, 0), sequence)).collect();
    let (question, too_many) = (node.question(), node.offer(ADDS, (7, 0), 32));
    assert_eq!((node.outcomes.len(), node.offset(too_many)), (1, NO_ANSWER));
    assert_eq!(node.write(ADDS, (8, 0), 0), Ok(0), "other producers are not refused");
    node.answer(&question, 0);
    (1..).zip(parked).for_each(|(offset, request)| assert_eq!(node.offset(request), Ok(offset)));
}

#[test]
fn an_answer_from_before_a_change_of_leadership_is_ignored() {
    let mut node = node();
    let (old, question) = (node.offer(ADDS, (7, 0), 0), node.question());
    node.apply(pollux_partition::ReplicaAssignment { leader: None, ..assignment(P(1), 1, &[]) }).expect("it resigns");
    assert_eq!(node.offset(old), Err(ProduceError::Partition(PartitionError::NotLeader)));
    assert!(matches!(node.notices.pop(), Some(PartitionNotice::Refused(_))));
    node.lead(P(1), 2, &[]);
    let new = node.offer(ADDS, (7, 0), 0);
    node.answer(&question, 0);
    node.turns(100);
    assert!(node.outcomes.is_empty());
    node.confirm();
    assert_eq!(node.offset(new), Ok(0));
}

#[test]
fn the_timeout_of_a_request_ends_only_its_wait_for_replicas() {
    let mut node = node();
    let replicas = vec![NODE, NodeId(2)];
    let lead = pollux_partition::ReplicaAssignment { isr: replicas.clone(), replicas, ..assignment(P(1), 1, &[]) };
    node.apply(lead).expect("it leads");
    let command = node.produce_command(Acks::All, vec![(P(1), Some(transactional((7, 0), 0)))]);
    let (request_id, deadline) = (command.request_id, node.now.monotonic);
    node.send(Command::Produce(Produce { transactional_id: Some("id".into()), deadline, ..command }));
    node.pass(Duration::from_millis(100));
    assert!(node.outcomes.is_empty());
    node.confirm();
    assert_eq!(node.offset(request_id), Err(ProduceError::TimedOut));
}

#[test]
fn without_verification_only_new_clients_ask_the_coordinator() {
    let mut node = node();
    node.stop_verifying();
    let unverified = node.offer(VERIFIES, (7, 0), 0);
    assert_eq!((node.notices.len(), node.offset(unverified)), (0, Ok(0)));
    node.offer(ADDS, (8, 0), 0);
    assert!(node.question().adds);
    node.partitions.set_broker_settings(broker(&[]));
    node.offer(VERIFIES, (9, 0), 0);
    assert!(!node.question().adds);
}

#[test]
fn a_refused_batch_of_a_later_epoch_does_not_disturb_the_open_transaction() {
    let mut node = node();
    assert_eq!(node.write(VERIFIES, (7, 0), 0), Ok(0));
    let stranger = node.offer(ADDS, (7, 5), 0);
    let question = node.question();
    node.answer(&question, CONCURRENT_TRANSACTIONS);
    assert!(node.offset(stranger).is_err());
    let next = node.offer(VERIFIES, (7, 0), 1);
    assert_eq!(node.offset(next), Ok(1));
}
