//! Describing, altering and deleting the offsets of a share group, and deleting the group.

use super::support::*;
use crate::common::{World, denying, error};
use access::{AclOperation, AclResource};
use base::{NodeId, Offset};
use link::ShareTask;
use pollux_coordinators::{CoordinatorEvent, ShareEvent, ShareOutput};
use wire::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use wire::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use wire::messages::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use wire::messages::*;
use wire::{ApiKey, ErrorCode};

fn describe_all() -> DescribeShareGroupOffsetsRequest {
    let group = DescribeShareGroupOffsetsRequestGroup { group_id: "g".into(), topics: None, ..Default::default() };
    DescribeShareGroupOffsetsRequest { groups: vec![group], ..Default::default() }
}

fn delete_orders() -> DeleteShareGroupOffsetsRequest {
    let topic = DeleteShareGroupOffsetsRequestTopic { topic_name: "orders".into(), ..Default::default() };
    DeleteShareGroupOffsetsRequest { group_id: "g".into(), topics: vec![topic], ..Default::default() }
}

fn delete_group() -> DeleteGroupsRequest {
    DeleteGroupsRequest { groups_names: vec!["g".into(), "unknown".into()], ..Default::default() }
}

/// An empty group whose state is with the given coordinator.
fn with_remote_state(coordinator: &mut World) -> World {
    let mut world = without_coordinator(&[]);
    world.share("a");
    world.exchange(coordinator);
    world.call(1, beat("a", -1));
    world
}

#[test]
fn the_lag_leaves_out_finished_records_wherever_the_leader_is() {
    let mut coordinator = node(&[]);
    coordinator.alter(&[(0, 3), (1, 20), (2, -1)]).unwrap();
    coordinator.try_call(0, write(4, &[record(6, ACKNOWLEDGED, 1)]));
    let mut world = coordinator.successor();
    world.topics.other_leaders.extend([(HOME, NodeId(2)), (orders(1), NodeId(2))]);
    let token = world.ask(1, describe_all());
    world.exchange(&mut coordinator);

    let ShareOutput::ListEnd { id, partition } = world.share_outputs.remove(0) else { panic!("another output") };
    assert_eq!(partition, orders(0));
    world.event(CoordinatorEvent::Share(ShareEvent::EndListed { id, end: Ok(Offset(10)) }));
    let (id, request) = world.sent();
    assert_eq!(request.api(), ApiKey::ListOffsets);
    let partitions = vec![ListOffsetsPartitionResponse { partition_index: 1, offset: 50, ..Default::default() }];
    let topics = vec![ListOffsetsTopicResponse { name: "orders".into(), partitions, ..Default::default() }];
    world.receive(id, Some(ListOffsetsResponse { topics, ..Default::default() }.into()));

    let response: DescribeShareGroupOffsetsResponse = world.taken(token);
    let found: Vec<_> = response.groups[0].topics[0].partitions.iter().map(|it| (it.start_offset, it.lag)).collect();
    assert_eq!(found, [(4, 5), (20, 30), (-1, -1)]);
}

#[test]
fn only_an_empty_group_is_changed() {
    let mut world = initialized(&[]);
    world.share("a");
    assert_eq!(world.alter(&[(0, 9)]), Err(ErrorCode::NonEmptyGroup));
    assert_eq!(error(world.call(0, delete_orders()).error_code), ErrorCode::NonEmptyGroup);
    assert_eq!(error(world.call(2, delete_group()).results[0].error_code), ErrorCode::NonEmptyGroup);
    world.call(1, beat("a", -1));
    assert_eq!(world.alter(&[(0, 9), (3, 9)]), Ok(vec![ErrorCode::None, ErrorCode::UnknownTopicOrPartition]));
    assert_eq!(world.alter(&[(-1, 2)]), Ok(vec![ErrorCode::UnknownTopicOrPartition]));
    assert_eq!(world.stored(0).start, Some(Offset(9)));
    for expected in [ErrorCode::None, ErrorCode::UnknownTopicOrPartition] {
        assert_eq!(error(world.call(0, delete_orders()).responses[0].error_code), expected);
    }
    assert_eq!(world.try_call(0, ShareTask::Read), ErrorCode::InvalidRequest);
    world.share("a");
    assert_eq!(world.stored(0).start, None);
}

#[test]
fn offsets_need_rights_on_the_group_and_on_the_topic() {
    let mut world = initialized(&[]);
    let operations = [AclOperation::Read, AclOperation::Describe, AclOperation::Delete];
    world.authorizer = denying(&operations.map(|it| (it, AclResource::Topic("orders"))));
    assert_eq!(world.alter(&[(0, 9)]), Ok(vec![ErrorCode::TopicAuthorizationFailed]));
    assert_eq!(error(world.call(0, delete_orders()).responses[0].error_code), ErrorCode::TopicAuthorizationFailed);
    assert_eq!(world.call(1, describe_all()).groups[0].topics, []);
    world.authorizer = denying(&operations.map(|it| (it, AclResource::Group("g"))));
    assert_eq!(world.alter(&[(0, 9)]), Err(ErrorCode::GroupAuthorizationFailed));
    assert_eq!(error(world.call(0, delete_orders()).error_code), ErrorCode::GroupAuthorizationFailed);
    assert_eq!(error(world.call(1, describe_all()).groups[0].error_code), ErrorCode::GroupAuthorizationFailed);
    assert_eq!(world.stored(0).start, Some(Offset(0)));
}

#[test]
fn a_request_may_ask_three_times_for_all_offsets_of_a_group() {
    let mut request = describe_all();
    request.groups = vec![request.groups[0].clone(); 4];
    request.groups.iter_mut().for_each(|group| group.group_id = "new".into());
    let errors: Vec<_> = initialized(&[]).call(1, request).groups.iter().map(|group| error(group.error_code)).collect();
    assert_eq!(errors, [ErrorCode::None, ErrorCode::None, ErrorCode::None, ErrorCode::InvalidRequest]);
}

#[test]
fn a_group_stays_until_its_state_is_deleted() {
    let mut coordinator = node(&[]);
    let mut world = with_remote_state(&mut coordinator);
    let errors = |response: DeleteGroupsResponse| [0, 1].map(|at| error(response.results[at].error_code));
    let token = world.ask(2, delete_group());
    let (id, _) = world.sent();
    world.receive(id, None);
    assert_eq!(errors(world.taken(token)), [ErrorCode::CoordinatorNotAvailable, ErrorCode::GroupIdNotFound]);

    world.share_log = coordinator.share_log;
    let mut world = world.successor();
    assert_eq!(world.share_partitions(), 3);
    assert_eq!(errors(world.call(2, delete_group())), [ErrorCode::None, ErrorCode::GroupIdNotFound]);
    assert_eq!(world.share_partitions(), 0);
    assert_eq!(world.successor().coordinators.group_statistics().members_bytes, 0);
}

#[test]
fn a_member_that_joins_during_a_deletion_gets_new_state_after_it() {
    let mut coordinator = node(&[]);
    let mut world = with_remote_state(&mut coordinator);
    world.ask(0, delete_orders());
    world.share("a");
    assert_eq!(world.share_outputs.len(), 1, "an initialization could overtake the deletion");
    world.exchange(&mut coordinator);
    assert_eq!(coordinator.share_partitions(), 0);
    world.share("a");
    world.exchange(&mut coordinator);
    assert_eq!(coordinator.share_partitions(), 3);
}

#[test]
fn an_offset_that_a_former_group_coordinator_has_sent_is_fenced() {
    let mut former = without_coordinator(&[]);
    former.ask(0, alter_orders(&[(0, 3)]));
    let (_, late) = former.sent();
    let mut world = former.successor();
    world.alter(&[(0, 9)]).unwrap();
    world.serve(late);
    assert_eq!(world.stored(0).start, Some(Offset(9)));
}
