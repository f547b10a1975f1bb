//! What the share coordinator stores, and what it refuses.

use super::support::*;
use crate::common::{ORDERS, World, denying};
use access::{AclOperation, AclResource};
use base::Offset;
use link::ShareTask;
use pollux_coordinators::{AppendResult, CoordinatorEvent};
use wire::ErrorCode;

#[test]
fn the_read_of_a_new_leader_fences_the_former_one_also_after_a_load() {
    let mut world = initialized(&[]);
    assert_eq!(world.try_call(5, ShareTask::Read), ErrorCode::None);
    for mut world in [world.successor(), world] {
        assert_eq!(world.try_call(4, write(9, &[])), ErrorCode::FencedLeaderEpoch);
        assert_eq!(world.try_call(4, ShareTask::Read), ErrorCode::FencedLeaderEpoch);
        assert_eq!(world.try_call(5, write(9, &[])), ErrorCode::None);
    }
}

#[test]
fn a_new_start_offset_fences_writes_of_the_old_state() {
    let mut world = initialized(&[]);
    world.share("a");
    world.accept(9);
    world.call(1, beat("a", -1));
    world.alter(&[(0, 4)]).unwrap();
    assert_eq!(world.try_call(0, write(9, &[])), ErrorCode::FencedStateEpoch);
    assert_eq!(world.stored(0).start, Some(Offset(4)));
    assert_eq!(world.stored(0).batches, []);
}

#[test]
fn an_older_write_moves_nothing_back() {
    let mut world = initialized(&[]);
    world.try_call(0, write(5, &[record(7, ACKNOWLEDGED, 2)]));
    assert_eq!(world.try_call(0, write(1, &[record(2, AVAILABLE, 1), record(7, AVAILABLE, 2)])), ErrorCode::None);
    assert_eq!(world.stored(0).start, Some(Offset(5)));
    assert_eq!(world.stored(0).batches, [record(7, ACKNOWLEDGED, 2)]);
}

#[test]
fn a_refused_append_leaves_no_trace() {
    let mut world = initialized(&[]);
    let before = world.stored(0);
    let bytes = world.coordinators.group_statistics().share.bytes;
    world.holding = true;
    world.begin_call(0, 0, write(5, &[record(7, ACKNOWLEDGED, 1)]));
    assert_eq!(world.share_results(), []);
    world.end_append(AppendResult::Refused(ErrorCode::MessageTooLarge));
    assert_eq!(world.share_errors(), [ErrorCode::UnknownServerError]);
    assert_eq!(world.stored(0), before);
    assert_eq!(world.coordinators.group_statistics().share.bytes, bytes);
}

#[test]
fn the_batches_of_a_share_partition_are_limited_so_that_its_snapshot_fits() {
    let mut world = initialized(&[("share.coordinator.snapshot.update.records.per.snapshot", "3")]);
    let batches: Vec<_> = (0..40_001).map(|number| record(2 * number, ACKNOWLEDGED, 1)).collect();
    let errors: Vec<_> = batches.chunks(10_000).map(|part| world.try_call(0, write(0, part))).collect();
    assert_eq!(errors[..4], [ErrorCode::None; 4]);
    assert_eq!(errors[4], ErrorCode::InvalidRequest);
    assert_eq!(world.try_call(0, write(1, &batches[40_000..])), ErrorCode::None);
}

#[test]
fn full_memory_refuses_only_new_share_partitions() {
    let mut coordinator = World::limited(&[], 1, 300);
    coordinator.lead_state();
    let mut world = without_coordinator(&[]);
    world.share("a");
    world.exchange(&mut coordinator);
    assert_eq!(coordinator.share_partitions(), 2);
    assert_eq!(coordinator.try_call(1, ShareTask::Read), ErrorCode::None);
}

#[test]
fn another_broker_needs_the_right_to_act_for_the_cluster() {
    let mut coordinator = initialized(&[]);
    coordinator.authorizer = denying(&[(AclOperation::ClusterAction, AclResource::Cluster)]);
    let mut world = without_coordinator(&[]);
    world.begin_call(0, 0, write(5, &[]));
    world.exchange(&mut coordinator);
    assert_eq!(world.share_errors(), [ErrorCode::ClusterAuthorizationFailed]);
    assert_eq!(coordinator.stored(0).start, Some(Offset(0)));
}

#[test]
fn the_state_of_a_deleted_topic_is_removed_also_if_the_event_is_missed() {
    let mut world = node(&[]);
    world.topics.set("orders", 1_500);
    world.share("a");
    assert_eq!(world.share_partitions(), 1_500, "more than one event can handle");
    world.topics.delete("orders");
    let mut successor = world.successor();
    let bytes = world.coordinators.group_statistics().members_bytes;
    world.event(CoordinatorEvent::TopicDeleted { topic: ORDERS, name: "orders".into() });
    assert_eq!(world.successor().share_partitions(), 0);
    assert!(world.coordinators.group_statistics().members_bytes < bytes, "the group has forgotten the topic");
    successor.pass(300 * SECOND);
    assert_eq!(successor.coordinators.group_statistics().share.bytes, 0);
}
