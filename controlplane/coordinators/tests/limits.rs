//! Limits for the memory and the records of groups.

use crate::common;

use base::{PartitionIndex, TopicId, Uuid};
use common::groups::{fetch, join, join_static, leave, protocol, sync};
use common::{World, error};
use pollux_coordinators::{CoordinatorEvent, CoordinatorKind, RequestToken, TopicEvent};
use std::time::Duration;
use wire::messages::*;
use wire::{ErrorCode, KafkaString};

/// The memory limit for all members.
const MEMORY: usize = 200_000;

fn with_metadata(request: JoinGroupRequest, bytes: usize) -> JoinGroupRequest {
    JoinGroupRequest { protocols: vec![protocol("range", &vec![7; bytes])], ..request }
}

fn limited() -> World {
    let mut world = World::limited(&[], 1, MEMORY);
    world.lead(0);
    world
}

/// Joins a new group, in a version that needs no member id.
fn occupy(world: &mut World, group: &str, bytes: usize) -> RequestToken {
    world.ask(3, with_metadata(join(group, ""), bytes))
}

/// Lets members join groups of their own until one is refused. Returns how many have joined.
fn fill(world: &mut World, bytes: usize) -> usize {
    for number in 0..1000 {
        let token = occupy(world, &format!("hostile-{number}"), bytes);
        if world.is_answered(token) {
            assert_eq!(world.error_of::<JoinGroupResponse>(token), ErrorCode::CoordinatorNotAvailable);
            return number;
        }
    }
    panic!("nobody was refused");
}

#[test]
fn a_member_is_refused_if_its_group_could_not_be_stored() {
    let mut world = World::new(&[("message.max.bytes", "2000")]);
    let alone = world.call(9, with_metadata(join("g", ""), 2001));
    assert_eq!(error(alone.error_code), ErrorCode::UnknownServerError, "it gets no id either");
    let (first, waits) = world.enter_as(with_metadata(join("g", ""), 1200));
    let second = world.call(9, with_metadata(join("g", ""), 1200));
    assert_eq!(error(second.error_code), ErrorCode::UnknownServerError);
    // When a member joins again, its old metadata does not count.
    let again = world.ask(9, with_metadata(join("g", &first), 1300));
    assert_eq!(world.error_of::<JoinGroupResponse>(waits), ErrorCode::RebalanceInProgress);
    world.pass_until_answered(again);
    assert_eq!(world.join_result(again).members.len(), 1);
}

#[test]
fn a_request_may_name_a_group_three_times() {
    let names = ["g", "g", "g", "g", "h"];
    let expected = [ErrorCode::None, ErrorCode::None, ErrorCode::None, ErrorCode::InvalidRequest, ErrorCode::None];
    let mut world = World::new(&[]);
    let request = DescribeGroupsRequest { groups: names.map(Into::into).to_vec(), ..Default::default() };
    let described = world.call(5, request).groups;
    let codes: Vec<ErrorCode> = described.iter().map(|group| error(group.error_code)).collect();
    assert_eq!(codes, expected);
    let fetched = world.call(9, fetch(&names.map(|name| (name, None)), false)).groups;
    let codes: Vec<ErrorCode> = fetched.iter().map(|group| error(group.error_code)).collect();
    assert_eq!(codes, expected);
}

#[test]
fn a_group_that_fits_only_when_compressed_is_stored() {
    let mut world = World::new(&[("message.max.bytes", "2000"), ("offsets.topic.compression.codec", "1")]);
    let (member, token) = world.enter_as(with_metadata(join("g", ""), 50_000));
    world.pass_until_answered(token);
    let generation = world.join_result(token).generation_id;
    let synced = world.call(5, sync("g", &member, generation, &[(&member, b"all")]));
    assert_eq!(error(synced.error_code), ErrorCode::None);
    assert_eq!(world.replayed().describe("g").members.len(), 1);
}

#[test]
fn every_protocol_of_a_member_can_be_stored() {
    let mut world = World::new(&[("message.max.bytes", "2000")]);
    let protocols = |large| vec![protocol("a", &[7; 10]), protocol("b", &vec![7; large])];
    let refused = world.call(9, JoinGroupRequest { protocols: protocols(2001), ..join("g", "") });
    assert_eq!(error(refused.error_code), ErrorCode::UnknownServerError);
    // The group stores one protocol of each member. So each protocol must fit into the limit, but their sum need not.
    let members: Vec<(KafkaString, RequestToken)> =
        (0..3).map(|_| world.enter_as(JoinGroupRequest { protocols: protocols(1900), ..join("g", "") })).collect();
    world.pass_until_answered(members[0].1);
    assert_eq!(world.join_result(members[0].1).protocol_name.as_deref(), Some("a"));
}

#[test]
fn members_that_have_not_joined_again_do_not_count() {
    let mut world = World::new(&[("message.max.bytes", "2000")]);
    let (_, token) = world.enter_as(with_metadata(join("g", ""), 1200));
    world.pass_until_answered(token);
    world.join_result(token);
    // The client was restarted and no longer knows its member id.
    let (_, token) = world.enter_as(with_metadata(join("g", ""), 1200));
    world.pass_until_answered(token);
    assert_eq!(world.join_result(token).members.len(), 1);
    // A static member replaces its old member id, under which a client waits.
    let former = world.ask(9, with_metadata(join_static("s", "", "seat"), 1200));
    let token = world.ask(9, with_metadata(join_static("s", "", "seat"), 1200));
    assert_eq!(world.error_of::<JoinGroupResponse>(former), ErrorCode::FencedInstanceId);
    world.pass_until_answered(token);
    assert_eq!(world.join_result(token).members.len(), 1);
}

#[test]
fn members_of_all_groups_share_a_limit() {
    let mut world = limited();
    let (member, token) = world.enter_as(with_metadata(join("g", ""), 20_000));
    assert!((7..=8).contains(&fill(&mut world, 20_000)));
    fill(&mut world, 1);
    // A member may join again, but not with more metadata.
    let again = world.ask(9, with_metadata(join("g", &member), 20_000));
    assert_eq!(world.error_of::<JoinGroupResponse>(token), ErrorCode::RebalanceInProgress);
    let more = world.call(9, with_metadata(join("g", &member), 22_000));
    assert_eq!(error(more.error_code), ErrorCode::CoordinatorNotAvailable);
    world.pass_until_answered(again);
    world.join_result(again);
    // A member that leaves returns its memory.
    assert_eq!(world.call(5, leave("g", &[(&member, None)])).error_code, 0);
    let next = occupy(&mut world, "next", 20_000);
    assert!(!world.is_answered(next));
}

#[test]
fn unused_member_ids_take_memory_until_they_expire() {
    let mut world = limited();
    let client = "c".repeat(10_000);
    let ask = |world: &mut World| {
        let token = world.ask_as(&client, 9, join("g", ""));
        world.error_of::<JoinGroupResponse>(token)
    };
    let given = (0..100).take_while(|_| ask(&mut world) == ErrorCode::MemberIdRequired).count();
    assert!((15..20).contains(&given), "{given}");
    world.pass(Duration::from_secs(11));
    assert_eq!(ask(&mut world), ErrorCode::MemberIdRequired);
}

#[test]
fn assignments_take_memory() {
    let mut world = limited();
    let assign = |world: &mut World, group: &str, bytes: usize| {
        let (member, token) = world.enter(group);
        world.pass_until_answered(token);
        let generation = world.join_result(token).generation_id;
        let token = world.ask(3, sync(group, &member, generation, &[(&member, &vec![8; bytes])]));
        (world.error_of::<SyncGroupResponse>(token), member)
    };
    let (error, member) = assign(&mut world, "a", 120_000);
    assert_eq!(error, ErrorCode::None);
    assert_eq!(assign(&mut world, "b", 120_000).0, ErrorCode::CoordinatorNotAvailable);
    assert_eq!(world.state("b"), "PreparingRebalance", "it is tried again");
    world.call(5, leave("a", &[(&member, None)]));
    assert_eq!(assign(&mut world, "c", 120_000).0, ErrorCode::None);
}

#[test]
fn a_resigned_shard_returns_its_memory() {
    let mut world = limited();
    let count = fill(&mut world, 20_000);
    world.event(CoordinatorEvent::Topic(
        CoordinatorKind::Group,
        TopicEvent::Resigned { partition: PartitionIndex(0), epoch: None },
    ));
    world.lead(0);
    assert_eq!(fill(&mut world, 20_000), count);
    world.event(CoordinatorEvent::Topic(
        CoordinatorKind::Group,
        TopicEvent::Exists { topic: TopicId(Uuid(78)), partitions: 1 },
    ));
    assert!(world.coordinators.next_deadline().is_none(), "nothing is left of them");
}
