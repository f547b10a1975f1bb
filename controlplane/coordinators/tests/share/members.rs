//! The members of a share group, and the initialization of its partitions.

use super::support::*;
use crate::common::groups::{commit, join};
use crate::common::{World, denying, error};
use access::{AclOperation, AclResource};
use base::Offset;
use pollux_coordinators::AppendResult;
use wire::ErrorCode;
use wire::messages::share_group_describe_response::DescribedGroup;
use wire::messages::{ListGroupsRequest, ShareGroupDescribeRequest, ShareGroupHeartbeatRequest};

const NO_INTERVAL: (&str, &str) = ("group.share.assignment.interval.ms", "0");

fn described(world: &mut World) -> DescribedGroup {
    world.call(1, ShareGroupDescribeRequest { group_ids: vec!["g".into()], ..Default::default() }).groups.remove(0)
}

fn refusal(world: &mut World, request: ShareGroupHeartbeatRequest) -> ErrorCode {
    error(world.call(1, request).error_code)
}

#[test]
fn partitions_are_assigned_when_their_state_exists() {
    let world = &mut node(&[NO_INTERVAL]);
    assert_eq!(world.share("a"), (2, vec![]));
    assert_eq!(world.share("a"), (3, vec![0, 1, 2]));
    assert_eq!(world.stored(0).start, None);
    world.topics.set("orders", 4);
    assert_eq!(world.share("a"), (4, vec![0, 1, 2]));
    assert_eq!(world.share("a"), (5, vec![0, 1, 2, 3]));
    assert_eq!(world.stored(3).start, Some(Offset(0)), "no record of an added partition is skipped");
    assert_eq!(world.share("b"), (6, vec![2, 3]), "nobody waits for a revocation");
    assert_eq!(described(world).group_state, "Stable");

    let successor = &mut world.successor();
    assert_eq!(described(successor), described(world));
    assert_eq!(successor.share("a"), (6, vec![0, 1]));
    assert_eq!(successor.share_log.end, world.share_log.end);
}

#[test]
fn a_member_may_be_one_epoch_behind() {
    let world = &mut node(&[NO_INTERVAL]);
    assert_eq!(refusal(world, beat("a", 1)), ErrorCode::GroupIdNotFound);
    world.share("a");
    world.share("a");
    let fenced = ErrorCode::FencedMemberEpoch;
    assert_eq!(
        [1, 2, 3, 4].map(|epoch| refusal(world, beat("a", epoch))),
        [fenced, ErrorCode::None, ErrorCode::None, fenced]
    );
    assert_eq!(refusal(world, beat("b", 3)), ErrorCode::UnknownMemberId);
}

#[test]
fn the_times_of_a_share_group_come_from_the_broker_or_from_the_group() {
    let of_broker = node(&[
        ("group.share.heartbeat.interval.ms", "7000"),
        ("group.share.session.timeout.ms", "50000"),
        ("group.share.assignment.interval.ms", "3000"),
    ]);
    let mut of_group = node(&[]);
    of_group.topics.group_settings.extend([
        (("g", "share.heartbeat.interval.ms"), "7000"),
        (("g", "share.session.timeout.ms"), "50000"),
        (("g", "share.assignment.interval.ms"), "3000"),
    ]);
    for world in &mut [of_broker, of_group] {
        assert_eq!(world.call(1, beat("a", 0)).heartbeat_interval_ms, 7_000);
        world.pass(2 * SECOND);
        assert_eq!(world.share("a"), (2, vec![]));
        world.pass(SECOND);
        assert_eq!(world.share("a"), (3, vec![0, 1, 2]));
        world.pass(49 * SECOND);
        assert_eq!(described(world).members.len(), 1);
        world.pass(SECOND);
        assert_eq!(described(world).group_state, "Empty");
    }
}

#[test]
fn a_full_share_group_refuses_new_members() {
    let world = &mut node(&[("group.share.max.size", "1")]);
    world.share("a");
    assert_eq!(refusal(world, beat("b", 0)), ErrorCode::GroupMaxSizeReached);
    assert_eq!(refusal(world, beat("a", 0)), ErrorCode::None);
}

#[test]
fn a_heartbeat_needs_the_feature_its_rights_and_memory() {
    let world = &mut World::limited(&[], 1, 1_000);
    world.lead(0);
    assert_eq!(refusal(world, beat("a", 0)), ErrorCode::CoordinatorNotAvailable);
    assert_eq!(refusal(world, beat(&"a".repeat(37), 0)), ErrorCode::InvalidRequest);
    world.authorizer = denying(&[(AclOperation::Describe, AclResource::Topic("orders"))]);
    assert_eq!(refusal(world, beat("a", 0)), ErrorCode::TopicAuthorizationFailed);
    world.authorizer = denying(&[(AclOperation::Read, AclResource::Group("g"))]);
    assert_eq!(refusal(world, beat("a", 0)), ErrorCode::GroupAuthorizationFailed);
    world.topics.disabled_features.insert("share.version");
    assert_eq!(refusal(world, beat("a", 0)), ErrorCode::UnsupportedVersion);
    assert_eq!(world.coordinators.group_statistics().members_bytes, 0);
}

#[test]
fn an_empty_share_group_keeps_its_id_and_does_not_expire() {
    let mut world = initialized(&[]);
    world.pass(3_600 * SECOND);
    assert_eq!(error(world.call(9, join("g", "")).error_code), ErrorCode::InconsistentGroupProtocol);
    assert_eq!(world.commit_errors(9, commit("g", "orders", &[(0, 1)])), [ErrorCode::GroupIdNotFound]);
    assert_eq!(world.committed("g", 0), -1);
    let listed = world.call(5, ListGroupsRequest::default()).groups.remove(0);
    assert_eq!([listed.group_type, listed.protocol_type, listed.group_state], ["share", "share", "Empty"]);
}

#[test]
fn no_state_is_created_before_the_group_has_stored_its_intent() {
    let world = &mut node(&[]);
    world.holding = true;
    world.ask(1, beat("a", 0));
    world.finish_job();
    world.end_turn();
    world.end_append(AppendResult::Refused(ErrorCode::NotEnoughReplicas));
    assert_eq!(world.share_partitions(), 0);
    assert_eq!(error(described(world).error_code), ErrorCode::GroupIdNotFound);
}

#[test]
fn an_unanswered_initialization_is_fenced_by_the_next_one() {
    let coordinator = &mut node(&[]);
    let mut world = without_coordinator(&[NO_INTERVAL]);
    world.share("a");
    let (id, late) = world.sent();
    world.receive(id, None);
    world.share("a");
    world.exchange(coordinator);
    assert_eq!(world.share("a").1, [0, 1, 2]);
    coordinator.serve(late);
    assert_eq!(coordinator.share_log.end, 3);
}

#[test]
fn a_new_coordinator_repeats_an_initialization_after_the_retry_interval() {
    let mut first = without_coordinator(&[]);
    first.share("a");
    let mut world = World::unloaded(&[("group.share.initialize.retry.interval.ms", "8000")], 1);
    world.logs = first.logs;
    world.lead(0);
    world.lead_state();
    for (seconds, partitions) in [(0, 0), (7, 0), (1, 3)] {
        world.pass(seconds * SECOND);
        world.share("a");
        assert_eq!(world.share_partitions(), partitions);
    }
    assert_eq!(world.stored(0), link::ShareState { state_epoch: 3, start: None, batches: Vec::new() });
}
