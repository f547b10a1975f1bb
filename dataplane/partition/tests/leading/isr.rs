//! How the ISR shrinks and grows.

use super::*;
use pollux_partition::StraySearch;

#[test]
fn a_follower_leaves_after_replica_lag_time_max_ms_and_counts_until_the_controller_agrees() {
    let mut node = leader(&[1, 2, 3]);
    node.copy(3, 0);
    node.append(5);
    node.copy(2, 5);
    node.seconds(29);
    assert_eq!(node.proposal(), None);
    node.seconds(5);
    let proposal = node.proposal().unwrap();
    assert_eq!(proposal.members, [(NODE, None), (NodeId(2), Some(REGISTERED))]);
    assert_eq!(node.committed(), 0);
    node.accept(&proposal);
    assert_eq!(node.committed(), 5);
    node.assign(state(0, 1, &[1, 2]));
    assert_eq!(node.partitions.leader_metrics().shrinks, 1);
}

#[test]
fn a_partition_that_lacks_a_fenced_broker_is_counted_once_and_takes_it_back() {
    let parked = || {
        let mut node = leader(&[1, 2]);
        node.set_third(BrokerStanding { is_fenced: true, ..standing(3) });
        node.copy(2, 0);
        node.copy(3, 0);
        node.seconds(3);
        assert_eq!(node.partitions.leader_metrics().under_replicated, 1);
        node
    };
    let gauges = |node: &mut Node| {
        node.seconds(2);
        let metrics = node.partitions.leader_metrics();
        (metrics.under_replicated, metrics.under_min_isr)
    };
    let mut node = parked();
    node.append(1);
    assert_eq!(gauges(&mut node), (1, 0));
    let mut node = parked();
    node.assign(ReplicaAssignment { leader: Some(NodeId(2)), ..state(1, 1, &[1, 2]) });
    assert_eq!(gauges(&mut node), (0, 0));
    let mut node = parked();
    node.assign(state(0, 1, &[1]));
    assert_eq!(gauges(&mut node), (1, 1));
    let mut node = parked();
    let removal = pollux_partition::ReplicaRemoval { partition: P, removed_at: i64::MAX };
    node.partitions.remove(node.now, &mut node.store, removal).unwrap();
    assert_eq!(gauges(&mut node), (0, 0));
    let mut node = parked();
    node.set_third(standing(3));
    node.seconds(1);
    assert_eq!(node.news_for(3), [FollowerNews::AskAgain]);
}

#[test]
fn a_follower_that_is_stuck_at_the_high_watermark_does_not_join_again() {
    let mut node = leader(&[1, 2]);
    node.copy(2, 0);
    node.append(5);
    node.seconds(35);
    let proposal = node.proposal().unwrap();
    node.accept(&proposal);
    node.copy(2, 0);
    assert_eq!(node.proposal(), None);
    node.copy(2, 5);
    assert_eq!(members(&node.proposal().unwrap()), [1, 2]);
}

#[test]
fn a_follower_that_is_always_one_fetch_behind_stays() {
    let mut node = leader(&[1, 2]);
    for offset in 0..10 {
        node.append(1);
        node.copy(2, offset);
        node.seconds(10);
    }
    assert_eq!(node.proposal(), None);
}

#[test]
fn the_requests_of_a_session_count_for_a_partition_that_it_only_watches() {
    let mut node = leader(&[1, 2, 3]);
    node.copy(2, 0);
    node.copy(3, 0);
    node.seconds(60);
    assert_eq!(node.proposal(), None, "both have all records");
    node.alive(2);
    node.append(1);
    node.seconds(1);
    assert_eq!(members(&node.proposal().unwrap()), [1, 2]);
}

#[test]
fn a_new_member_needs_the_high_watermark_and_the_start_of_the_epoch() {
    let mut node = leader(&[1, 2]);
    node.append(10);
    node.assign(state(1, 1, &[1, 2]));
    node.append(10);
    node.copy(3, 9);
    node.copy(2, 15);
    node.copy(3, 14);
    assert_eq!(node.proposal(), None);
    node.copy(3, 15);
    assert_eq!(members(&node.proposal().unwrap()), [1, 2, 3]);
    node.assign(state(1, 2, &[1, 2, 3]));
    assert_eq!(node.partitions.leader_metrics().expansions, 1, "the assignment has overtaken the answer");
}

#[test]
fn a_follower_with_only_deleted_offsets_joins_after_it_has_dropped_them() {
    let mut node = leader(&[1, 2]);
    node.append(10);
    node.copy(2, 10);
    node.begin_deletion(10);
    node.copy_with(3, FetchEntry { log_start: Offset::ZERO, ..entry(P, 10, 1) }).unwrap();
    assert_eq!(node.proposal(), None);
    node.copy_with(3, FetchEntry { log_start: Offset(10), ..entry(P, 10, 1) }).unwrap();
    assert_eq!(members(&node.proposal().unwrap()), [1, 2, 3]);
}

#[test]
fn a_new_member_is_in_service_under_the_epoch_of_its_fetch() {
    let mut node = leader(&[1, 2]);
    for third in [
        BrokerStanding { epoch: BrokerEpoch(8), ..standing(3) },
        BrokerStanding { epoch: BrokerEpoch(6), ..standing(3) },
        BrokerStanding { is_stopping: true, ..standing(3) },
        BrokerStanding { is_fenced: true, ..standing(3) },
    ] {
        node.set_third(third);
        node.copy(3, 0);
        assert_eq!(node.proposal(), None, "{third:?}");
    }
    node.set_third(standing(3));
    assert_eq!(node.news_for(3), [FollowerNews::AskAgain], "nothing else would make an idle follower ask");
    node.copy(3, 0);
    assert_eq!(node.proposal().unwrap().members[2], (NodeId(3), Some(REGISTERED)));
}

#[test]
fn a_proposed_member_counts_until_the_outcome_is_known() {
    let mut node = leader(&[1, 2]);
    node.copy(3, 0);
    let proposal = node.proposal().unwrap();
    node.append(5);
    node.copy(2, 5);
    node.set_third(BrokerStanding { is_fenced: true, ..standing(3) });
    node.decide(&proposal, IsrVerdict::Unknown);
    node.seconds(40);
    assert_eq!(node.proposal().as_ref(), Some(&proposal));
    node.tell(ClusterNews::LinkUp(2));
    node.assign(state(0, 0, &[1, 2]));
    assert_eq!(node.proposal().as_ref(), Some(&proposal), "a new control plane does not know it");
    node.decide(&proposal, IsrVerdict::Superseded);
    node.seconds(1);
    assert_eq!(node.committed(), 0);
    node.assign(state(0, 2, &[1, 2]));
    node.accept(&proposal);
    assert_eq!(node.committed(), 5);
    node.seconds(1);
    assert_eq!(node.partitions.leader_metrics().under_replicated, 1, "a late answer changes nothing");
}

#[test]
fn after_a_refusal_the_leader_pauses_and_proposes_again() {
    let mut node = leader(&[1, 2]);
    node.copy(3, 0);
    let proposal = node.proposal().unwrap();
    node.decide(&proposal, IsrVerdict::Refused);
    node.copy(3, 0);
    assert_eq!(node.proposal(), None);
    node.seconds(1);
    node.copy(3, 0);
    assert_eq!(node.proposal(), Some(proposal));
    assert_eq!(node.partitions.leader_metrics().failed_updates, 1);
}

#[test]
fn an_image_that_is_older_than_an_answer_keeps_the_partition_and_its_new_isr() {
    let mut node = leader(&[1]);
    node.copy(2, 0);
    let proposal = node.proposal().unwrap();
    node.accept(&proposal);
    node.partitions.begin_image();
    node.assign(state(0, 0, &[1]));
    node.partitions.end_image(node.now, &mut node.store, &mut StraySearch::default());
    node.append(1);
    node.copy(2, 1);
    assert_eq!(node.committed(), 1);
}

#[test]
fn after_an_unclean_election_the_leader_reports_its_recovery_before_the_isr_grows() {
    let mut node = leader(&[1]);
    node.assign(ReplicaAssignment { recovering: true, ..state(1, 1, &[1]) });
    node.copy(2, 0);
    let recovered = node.proposal().unwrap();
    assert_eq!(members(&recovered), [1]);
    node.accept(&recovered);
    assert_eq!(node.news_for(2), [FollowerNews::AskAgain]);
    node.copy(2, 0);
    assert_eq!(node.proposal().unwrap().partition_epoch, PartitionEpoch(2));
}

#[test]
fn a_replica_joins_a_lone_leader_by_reassignment() {
    let mut node = leader(&[1]);
    node.assign(assignment(P, 1, &[]));
    node.append(3);
    let early = node.copy_with(4, FetchEntry { current_epoch: Some(LeaderEpoch(1)), ..entry(P, 0, 1) });
    assert_eq!(early.err(), Some(FetchError::Partition(PartitionError::UnknownEpoch)));
    // This record is in the open commit when the first follower appears.
    let staged = node.produce_async(Acks::Leader, P, batch(1, 10));
    node.assign(ReplicaAssignment { replicas: nodes(&[1, 4]), ..state(1, 2, &[1]) });
    assert!(node.copy(4, 3).is_watched);
    assert_eq!(members(&node.proposal().unwrap()), [1, 4]);
    node.produced(staged);
    assert_eq!(node.news_for(4), [FollowerNews::AskAgain]);
}
