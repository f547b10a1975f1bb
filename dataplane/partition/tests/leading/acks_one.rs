//! With early steps, acks=1 waits for each replica that may be elected, and is never refused for their sake.

use super::*;
use base::health::FailoverState;

fn leader_with_early_steps(isr: &[i32]) -> Node {
    let (disk, mut now) = (new_disk(64, 1), START);
    format(&disk, &mut now);
    lead_with(Node::open(&disk, 2, now, &broker(&[(QUORUM_TIMEOUT, "2000")]), store_options()), isr)
}

impl Node {
    /// Returns when the batch is durable on the leader.
    fn send_one(&mut self) -> PendingRequestId {
        let request = self.produce_async(Acks::Leader, P, batch(1, 10));
        self.turns(20);
        request
    }

    fn base_offset(&mut self, request: PendingRequestId) -> i64 {
        assert!(self.has_answered(), "the batch still waits");
        self.produced(request).remove(0).result.expect("it is acknowledged").base_offset.0
    }
}

#[test]
fn the_answer_waits_for_the_whole_isr() {
    let mut node = leader_with_early_steps(&[1, 2, 3]);
    let request = node.send_one();
    node.copy(2, 1);
    assert!(!node.has_answered());
    node.copy(3, 1);
    assert_eq!(node.base_offset(request), 0);
}

#[test]
fn a_replaced_leader_confirms_nothing_that_its_successor_lacks() {
    let mut node = leader_with_early_steps(&[1, 2, 3]);
    let request = node.send_one();
    node.seconds(2);
    node.assign(ReplicaAssignment { leader: Some(NodeId(3)), ..state(1, 1, &[2, 3]) });
    assert_eq!(node.produced(request)[0].result, Err(ProduceError::Partition(PartitionError::NotLeader)));
}

#[test]
fn below_the_minimum_isr_a_batch_is_taken_and_a_new_member_needs_it() {
    let mut node = leader_with_early_steps(&[1]);
    let request = node.send_one();
    assert_eq!(node.base_offset(request), 0);
    assert_eq!(node.committed(), 0);
    node.copy(2, 0);
    assert!(node.proposal().is_none(), "it has all committed records, but not the acknowledged one");
    node.copy(2, 1);
    assert_eq!(members(&node.proposal().unwrap()), [1, 2]);

    let request = node.send_one();
    assert!(!node.has_answered(), "the controller may already have the new member");
    node.copy(2, 2);
    assert_eq!(node.base_offset(request), 1);
}

#[test]
fn a_follower_that_holds_a_batch_up_leaves_even_the_smallest_isr_and_returns() {
    for (ill_nodes, seconds) in [(vec![], 4), (vec![NodeId(2)], 0)] {
        let mut node = leader_with_early_steps(&[1, 2]);
        node.tell(ClusterNews::Failover(FailoverState { ill_nodes, ..FailoverState::default() }.into()));
        node.copy(2, 0);
        let request = node.send_one();
        // It goes on fetching, but stores nothing.
        let mut stall = |tenths| {
            for _ in 0..tenths {
                node.pass(Duration::from_millis(100));
                node.copy(2, 0);
            }
            assert!(!node.has_answered());
            node.proposal()
        };
        assert!(stall((10 * seconds - 2).max(3)).is_none());
        let shrink = stall(10).unwrap();
        assert_eq!(members(&shrink), [1]);
        node.accept(&shrink);
        assert_eq!(node.base_offset(request), 0);
        assert_eq!(node.partitions.leader_metrics().early_shrinks, 1);

        node.copy(2, 0);
        let request = node.send_one();
        assert_eq!(node.base_offset(request), 1);
        node.copy(2, 2);
        assert_eq!(members(&node.proposal().unwrap()), [1, 2]);
    }
}

#[test]
fn acks_all_waits_as_long_as_in_kafka_for_a_follower_that_acks_one_has_removed() {
    for returns in [true, false] {
        let mut node = leader_with_early_steps(&[1, 2]);
        node.assign(ReplicaAssignment { config: Default::default(), ..state(0, 1, &[1, 2]) });
        node.copy(2, 0);
        let first = node.send_one();
        (0..50).for_each(|_| node.pass(Duration::from_millis(100)));
        let shrink = node.proposal().unwrap();
        node.accept(&shrink);
        assert_eq!(node.base_offset(first), 0);

        let command = node.produce_command(Acks::All, vec![(P, Some(batch(1, 10)))]);
        let request = command.request_id;
        node.send(Command::Produce(Produce { deadline: node.now.monotonic + Duration::from_secs(60), ..command }));
        node.seconds(20);
        assert!(!node.has_answered(), "only the leader has the batch");
        if returns {
            drop(node.copy(2, 2))
        } else {
            node.seconds(10)
        }
        assert_eq!(node.base_offset(request), 1);
    }
}

#[test]
fn acks_all_alone_keeps_the_smallest_isr() {
    let mut node = leader_with_early_steps(&[1, 2]);
    node.produce_async(Acks::All, P, batch(1, 10));
    (0..100).for_each(|_| node.pass(Duration::from_millis(100)));
    assert!(node.proposal().is_none());
}

#[test]
fn without_a_controller_the_wait_ends_once_and_the_timeout_of_the_request_does_not_count() {
    let mut node = leader_with_early_steps(&[1, 2, 3]);
    let command = node.produce_command(Acks::Leader, vec![(P, Some(batch(1, 10)))]);
    let request = command.request_id;
    node.send(Command::Produce(Produce { deadline: node.now.monotonic + Duration::from_secs(1), ..command }));
    node.turns(20);
    node.copy(2, 1);
    (0..128).for_each(|_| node.pass(Duration::from_millis(100)));
    assert!(!node.has_answered());
    (0..10).for_each(|_| node.pass(Duration::from_millis(100)));
    assert_eq!(node.base_offset(request), 0);

    let request = node.send_one();
    assert!(!node.has_answered(), "the other follower still counts");
    node.copy(2, 2);
    assert_eq!(node.base_offset(request), 1);

    node.copy(3, 2);
    node.send_one();
    node.copy(2, 3);
    assert!(!node.has_answered(), "the follower that has caught up counts again");
}
