//! Transaction markers, and the transactional appends of the group coordinator.

use super::*;
use ProduceError::{CoordinatorFenced, InvalidProducerEpoch};
use arena::BufferRef;
use batch::{Batches, EndTransaction};
use pollux_partition::ReplicaAssignment;

#[test]
fn a_marker_is_checked_against_both_epochs_and_may_be_repeated() {
    let mut node = node();
    let raised = |node: &Node, epoch| WriteMarkers { raises_epoch: true, ..node.marker((7, epoch), true) };
    assert_eq!(node.write(ADDS, (7, 3), 0), Ok(0));
    assert!(matches!(node.write_marker(node.marker((7, 2), true)), Err(InvalidProducerEpoch(_))));
    assert!(matches!(node.write_marker(raised(&node, 3)), Err(InvalidProducerEpoch(_))));
    assert_eq!([4, 4].map(|epoch| node.write_marker(raised(&node, epoch))), [Ok(()), Ok(())]);
    let zombie = WriteMarkers { coordinator_epoch: 4, ..raised(&node, 4) };
    assert!(matches!(node.write_marker(zombie), Err(CoordinatorFenced(_))));
    assert_eq!(node.write(ADDS, (7, 4), 0), Ok(3));
    assert!(matches!(node.write_marker(raised(&node, 4)), Err(InvalidProducerEpoch(_))), "it is late (KIP-1228)");
    assert_eq!(node.write_marker(node.marker((7, 4), false)), Ok(()));
    assert_eq!(node.write(ADDS, (7, i16::MAX), 0), Ok(5));
    assert_eq!(node.write_marker(raised(&node, i16::MAX)), Ok(()));
}

#[test]
fn each_partition_gets_one_result_and_no_setting_of_a_topic_stops_a_marker() {
    let mut node = node();
    let strict = [("max.message.bytes", "10"), ("compression.type", "gzip"), ("cleanup.policy", "compact")];
    node.lead(P(1), 0, &strict);
    node.apply(ReplicaAssignment { leader: None, ..assignment(P(2), 1, &[]) }).expect("it resigns");
    let two = vec![NODE, NodeId(2)];
    let with_follower = ReplicaAssignment { isr: two.clone(), replicas: two.clone(), ..assignment(P(3), 0, &[]) };
    let below_min_isr = ReplicaAssignment { replicas: two, ..assignment(P(4), 0, &[("min.insync.replicas", "2")]) };
    [with_follower, below_min_isr].into_iter().for_each(|assignment| node.apply(assignment).expect("it leads"));
    let markers = WriteMarkers { partitions: (1..=5).map(P).collect(), ..node.marker((7, 0), false) };
    node.send(Command::Internal(Internal::WriteMarkers(markers)));
    node.turns(200);
    node.pass(Duration::from_secs(30));
    let [not_leader, unknown] = [PartitionError::NotLeader, PartitionError::Unknown].map(ProduceError::Partition);
    let errors = [not_leader, ProduceError::TimedOut, ProduceError::NotEnoughReplicas, unknown];
    assert_eq!(node.markers_written(), [Ok(())].into_iter().chain(errors.map(Err)).collect::<Vec<_>>());
    assert_eq!(node.partitions.pending(), 0);
    let bytes = node.consume(P(1), 0, 1 << 20);
    let markers: Vec<_> = Batches::new(&bytes).map(|view| EndTransaction::from_batch(&view.unwrap())).collect();
    assert_eq!(markers, [Ok(Some(EndTransaction { committed: false, coordinator_epoch: 5 }))]);
}

#[test]
fn a_transaction_ends_in_a_full_namespace() {
    let mut node = Node::new(32, 1);
    node.lead(P(1), 0, &[]);
    assert_eq!(node.write(ADDS, (7, 0), 0), Ok(0));
    for size in [200_000, 5000, 1] {
        while node.produce(Acks::All, P(1), batch(1, size)).is_ok() {}
    }
    assert_eq!(node.produce(Acks::All, P(1), batch(1, 1)), Err(ProduceError::Full));
    assert_eq!(node.write_marker(node.marker((7, 0), true)), Ok(()));
}

#[test]
fn a_partition_begins_a_transaction_after_any_number_of_aborts() {
    let mut node = Node::new(32, 1);
    node.lead(P(1), 0, &[]);
    node.stop_verifying();
    // One slab of this namespace has 1 MiB, which is the state of 8,192 aborts in format 3.
    for sequence in 0..10_000 {
        node.offer(VERIFIES, (8, 0), sequence);
        node.send(Command::Internal(Internal::WriteMarkers(node.marker((8, 0), false))));
        if sequence % 200 == 199 {
            node.wait_for(|node| (node.partitions.pending() == 0).then_some(()));
            node.outcomes.clear();
        }
    }
    assert_eq!(node.write(VERIFIES, (10, 0), 0), Ok(20_000));
}

#[test]
fn a_coordinator_appends_transactions_without_verification_and_without_sequences() {
    let mut node = Node::new(96, 1);
    node.apply(ReplicaAssignment { topic_name: base::GROUP_TOPIC.into(), ..assignment(P(1), 0, &[]) })
        .expect("it leads");
    let marker = |epoch, coordinator_epoch| {
        let marker = EndTransaction { committed: true, coordinator_epoch };
        marker.build(ProducerId(7), ProducerEpoch(epoch), START.wall).build()
    };
    let mut append = |batches: &[Vec<u8>]| {
        let (batches, deadline) = (BufferRef::from_vec(batches.concat()), node.now.monotonic + Duration::from_secs(9));
        let (expected_epoch, batches) = (LeaderEpoch(0), batches.into_parcel());
        let append = InternalAppend { id: 1, partition: P(1), expected_epoch, batches, deadline };
        node.send(Command::Internal(Internal::Append(append)));
        let Outcome::InternalAppended { result, .. } = node.wait("the append", |_| true, |outcome| outcome) else {
            panic!("another outcome")
        };
        result
    };
    let offsets = |epoch| transactional((7, epoch), 0);
    assert_eq!(append(&[offsets(3), offsets(3), batch(1, 10), marker(3, 5), offsets(3)]), Ok(Offset(0)));
    assert!(matches!(append(&[offsets(2), batch(1, 10)]), Err(InternalAppendError::Refused(InvalidProducerEpoch(_)))));
    assert!(matches!(append(&[marker(3, 4)]), Err(InternalAppendError::Refused(CoordinatorFenced(_)))));
    let unknown = Err(InternalAppendError::Unknown { from: Offset(5) });
    assert_eq!(append(&[marker(4, 5), offsets(3), batch(1, 10)]), unknown);
    assert_eq!(append(&[batch(1, 10)]), Ok(Offset(6)));
}
