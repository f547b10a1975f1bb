//! Which fetches move the high watermark.

use super::*;

#[test]
fn it_is_the_smallest_end_in_sync_and_never_falls() {
    let mut node = leader(&[1, 2, 3]);
    node.append(10);
    node.copy(2, 8);
    assert_eq!(node.committed(), 0, "nothing is known of the other follower");
    assert_eq!(node.copy(3, 10).high_watermark, Offset(8));
    node.copy(2, 5);
    assert_eq!(node.committed(), 8);
}

#[test]
fn a_diverged_follower_does_not_move_it() {
    let mut node = leader(&[1, 2]);
    node.append(100);
    node.assign(state(1, 1, &[1, 2]));
    node.append(10);
    let diverged = FetchEntry { last_fetched_epoch: Some(LeaderEpoch(0)), ..entry(P, 105, 1) };
    assert_eq!(node.copy_with(2, diverged).unwrap().diverging, Some((LeaderEpoch(0), Offset(100))));
    assert_eq!(node.copy_with(2, entry(P, 111, 1)).err(), Some(FetchError::OutOfRange));
    assert!(node.copy_with(2, FetchEntry { current_epoch: Some(LeaderEpoch(0)), ..entry(P, 110, 1) }).is_err());
    assert_eq!(node.committed(), 0);
}

#[test]
fn offsets_of_an_earlier_epoch_do_not_count() {
    let mut node = leader(&[1, 2, 3]);
    node.append(10);
    node.copy(2, 10);
    node.assign(ReplicaAssignment { leader: Some(NodeId(3)), ..state(1, 1, &[1, 2, 3]) });
    // While this node follows, only the store learns the high watermark.
    let log = node.store.find(P).unwrap();
    node.store.record_high_watermark(node.now, log, Offset(4));
    node.assign(state(2, 2, &[1, 2]));
    assert_eq!(node.committed(), 4);
    node.copy(2, 10);
    assert_eq!(node.committed(), 10);
}

#[test]
fn below_the_minimum_isr_it_stands_still_and_a_waiting_request_times_out() {
    let mut node = leader(&[1, 2]);
    let waiting = node.produce_async(Acks::All, P, batch(1, 10));
    node.assign(state(0, 1, &[1]));
    assert_eq!(node.produce(Acks::All, P, batch(1, 10)), Err(ProduceError::NotEnoughReplicas));
    node.append(1);
    node.seconds(1);
    let metrics = node.partitions.leader_metrics();
    assert_eq!([metrics.under_replicated, metrics.under_min_isr, metrics.waiting_batches], [1, 1, 1]);
    node.seconds(30);
    assert_eq!(node.produced(waiting)[0].result, Err(ProduceError::TimedOut));
    assert_eq!(node.committed(), 0);
}

#[test]
fn it_waits_for_a_caught_up_replica_outside_the_isr_until_that_is_fenced() {
    let mut node = leader(&[1, 2, 3]);
    node.copy(3, 0);
    node.append(5);
    node.assign(state(0, 1, &[1, 2]));
    node.copy(2, 5);
    assert_eq!(node.committed(), 5, "the replica has not fetched since it left the ISR");
    node.copy(3, 2);
    node.append(5);
    node.copy(2, 10);
    assert_eq!(node.committed(), 5);
    node.set_third(BrokerStanding { is_fenced: true, ..standing(3) });
    assert_eq!(node.committed(), 10);
    node.set_third(standing(3));
    node.copy(3, 2);
    node.append(5);
    node.copy(2, 15);
    assert_eq!(node.committed(), 15, "producers do not wait while the replica catches up");
}
