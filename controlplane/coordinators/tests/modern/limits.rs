//! The limits on memory, on sizes, and on the work of one event.

use super::members::{Consumer, WITHOUT_DELAYS, Worker, listed, member_ids};
use crate::common::groups::commit;
use crate::common::{World, error};
use base::{Monotonic, Offset, PartitionIndex};
use pollux_coordinators::{CoordinatorEvent, CoordinatorKind, LogSlice, ReadResult, TopicEvent};
use std::time::Duration;
use wire::ErrorCode;
use wire::messages::consumer_group_heartbeat_request::TopicPartitions;
use wire::messages::streams_group_heartbeat_request::TaskIds;
use wire::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, ListGroupsRequest, ListGroupsResponse,
};

fn count(world: &World, state: &str) -> usize {
    let groups = world.coordinators.group_statistics().groups;
    groups.iter().find(|count| count.kind == "consumer" && count.state == state).unwrap().count
}

/// Another node that has got the whole log in one read. It goes on only with the events that the test sends.
fn loading(first: World) -> World {
    let mut world = World::unloaded(&[], 1);
    world.logs = first.logs;
    world.holding = true;
    world.lead(0);
    let (id, ..) = world.reads.pop_front().unwrap();
    let log = &world.logs[&PartitionIndex(0)];
    let slice = LogSlice { batches: log.bytes.clone().into(), high_watermark: Offset(log.end), next: Offset(log.end) };
    world.event(CoordinatorEvent::Read { id, result: ReadResult::Slice(slice) });
    world
}

#[test]
fn full_memory_refuses_new_members_and_serves_the_others() {
    let mut world = World::limited(WITHOUT_DELAYS, 1, 10_000);
    world.lead(0);
    let mut first = Consumer::new("first").joined(&mut world);
    let errors: Vec<ErrorCode> = (0..10).map(|id| Consumer::new(&id.to_string()).try_beat(&mut world)).collect();
    assert_eq!([errors[0], errors[9]], [ErrorCode::None, ErrorCode::CoordinatorNotAvailable]);
    assert!(!member_ids(&mut world).contains(&"9".into()));
    assert_eq!(first.beat(&mut world), 1);
    first.leaving(-1).try_beat(&mut world);
    assert_eq!(Consumer::new("9").try_beat(&mut world), ErrorCode::None);
}

#[test]
fn a_full_group_refuses_only_new_members() {
    let mut world = World::new(&[("group.consumer.max.size", "1")]);
    let mut first = Consumer::new("a").joined(&mut world);
    assert_eq!(Consumer::new("b").try_beat(&mut world), ErrorCode::GroupMaxSizeReached);
    assert_eq!(first.beat(&mut world), 3);
}

#[test]
fn a_subscription_that_cannot_be_stored_leaves_no_group() {
    let mut world = World::new(&[("message.max.bytes", "2000")]);
    for names in [190, 1000] {
        let mut member = Consumer::new("a");
        member.0.subscribed_topic_names = Some((0..names).map(|number| format!("topic-{number:03}").into()).collect());
        let response = world.call(1, member.0);
        assert_eq!(error(response.error_code), ErrorCode::UnknownServerError);
        assert!(response.error_message.unwrap().contains("max.message.bytes"));
        assert!(listed(&mut world).is_empty());
    }
}

#[test]
fn a_message_about_the_longest_names_fits_into_the_response() {
    let mut world = World::new(&[]);
    let mut member = Consumer::new("a").with_pattern(&format!("({}", "é".repeat(16_383)));
    assert!(world.call(1, member.0.clone()).error_message.unwrap().ends_with("missing closing )."));
    member.0.group_id = "g".repeat(32_767).into();
    assert_eq!(member.leaving(-1).try_beat(&mut world), ErrorCode::GroupIdNotFound);
}

#[test]
fn a_load_and_the_end_of_many_sessions_take_several_events() {
    const GROUPS: usize = 1_500;
    let mut first = World::new(&[]);
    for number in 0..GROUPS {
        let mut member = Consumer::new("a");
        member.0.group_id = number.to_string().into();
        member.beat(&mut first);
    }
    assert_eq!(first.coordinators.group_statistics().rebalances.consumer, GROUPS as u64);
    let mut world = loading(first);
    assert_eq!(Consumer::new("a").try_beat(&mut world), ErrorCode::CoordinatorLoadInProgress);
    assert_eq!(world.coordinators.next_deadline(), Some(Monotonic::ZERO));
    world.holding = false;
    world.settle();
    assert_eq!(count(&world, "Stable"), GROUPS);
    assert_eq!(world.coordinators.group_statistics().loads.count, 1);

    world.now.monotonic = world.now.monotonic + Duration::from_secs(45);
    world.event(CoordinatorEvent::Time { until: world.now.monotonic });
    assert!((1..GROUPS / 4).contains(&count(&world, "Empty")));
    world.pass(Duration::ZERO);
    assert_eq!(count(&world, "Empty"), GROUPS);
    world.pass(Duration::from_secs(600));
    assert_eq!(world.coordinators.group_statistics().members_bytes, 0);
}

#[test]
fn the_sessions_of_one_large_group_start_in_several_events() {
    let mut first = World::new(&[]);
    for number in 0..1_500 {
        Consumer::new(&number.to_string()).beat(&mut first);
    }
    let mut world = loading(first);
    while count(&world, "Assigning") == 0 {
        assert_eq!(world.coordinators.next_deadline(), Some(Monotonic::ZERO));
        world.event(CoordinatorEvent::Time { until: Monotonic::ZERO });
    }
    assert_eq!(world.coordinators.next_deadline(), Some(Monotonic::ZERO), "members still wait for their sessions");
    world.holding = false;
    world.settle();
    world.pass(Duration::from_secs(45));
    assert_eq!(count(&world, "Empty"), 1, "each member has got a session");
}

#[test]
fn a_member_learns_that_the_topics_of_its_pattern_cannot_be_stored() {
    let mut world = World::new(&[("message.max.bytes", "2000")]);
    for number in 0..300 {
        world.topics.set(&format!("topic-{number}"), 1);
    }
    let member = Consumer::new("a").with_pattern("topic.*").joined(&mut world);
    assert!(world.call(1, member.0).error_message.unwrap().contains("max.message.bytes"));
}

#[test]
fn an_assignment_waits_until_there_is_memory_for_it() {
    let mut world = World::limited(WITHOUT_DELAYS, 1, 100_000);
    world.lead(0);
    world.topics.set("orders", 400);
    let mut other = Consumer::new("a");
    other.0.group_id = "other".into();
    assert_eq!(other.beat(&mut world), 400);
    let mut member = Consumer::new("a");
    assert_eq!(member.beat(&mut world), 0);
    other.leaving(-1).try_beat(&mut world);
    world.pass(Duration::from_secs(10));
    assert_eq!(member.beat(&mut world), 400);
}

#[test]
fn long_lists_and_ids_are_refused_before_the_group_is_looked_up() {
    let mut world = World::new(&[]);
    let mut consumer = Consumer::new("a").leaving(5);
    consumer.0.topic_partitions = Some(vec![TopicPartitions { partitions: vec![0; 250_000], ..Default::default() }]);
    assert_eq!(consumer.try_beat(&mut world), ErrorCode::InvalidRequest);
    for (id_bytes, tasks, expected) in [
        (255, 1, ErrorCode::GroupIdNotFound),
        (256, 1, ErrorCode::InvalidRequest),
        (1, 250_001, ErrorCode::InvalidRequest),
    ] {
        let mut request = Worker::new("a", "p").0;
        request.member_epoch = 5;
        request.topology = None;
        let ids =
            TaskIds { subtopology_id: "0".repeat(id_bytes).into(), partitions: vec![0; tasks], ..Default::default() };
        request.active_tasks = Some(vec![ids]);
        assert_eq!(error(world.call(1, request).error_code), expected);
    }
}

#[test]
fn a_listing_of_many_groups_takes_several_events() {
    const GROUPS: usize = 4_000;
    let mut world = World::unloaded(&[], 4);
    (0..4).for_each(|partition| world.lead(partition));
    for number in 0..GROUPS {
        world.send("client", 9, commit(&number.to_string(), "orders", &[(0, 1)]));
    }
    world.settle();
    let token = world.ask(5, ListGroupsRequest::default());
    assert!(!world.is_answered(token));
    world.pass_until_answered(token);
    assert_eq!(world.taken::<ListGroupsResponse>(token).groups.len(), GROUPS);
    let token = world.send("client", 5, ListGroupsRequest::default());
    let resigned = TopicEvent::Resigned { partition: PartitionIndex(3), epoch: None };
    world.event(CoordinatorEvent::Topic(CoordinatorKind::Group, resigned));
    world.pass_until_answered(token);
    assert_eq!(error(world.taken::<ListGroupsResponse>(token).error_code), ErrorCode::CoordinatorLoadInProgress);
}

#[test]
fn many_descriptions_take_several_events_and_have_a_limit() {
    let mut world = World::new(&[]);
    let request = |count: usize| ConsumerGroupDescribeRequest {
        group_ids: (0..count).map(|id| id.to_string().into()).collect(),
        ..Default::default()
    };
    let token = world.ask(1, request(2_000));
    assert!(!world.is_answered(token));
    world.pass_until_answered(token);
    let groups = world.taken::<ConsumerGroupDescribeResponse>(token).groups;
    assert!(groups.into_iter().map(|group| group.group_id).eq(request(2_000).group_ids));
    assert_eq!(error(world.call(1, request(100_001)).groups[0].error_code), ErrorCode::InvalidRequest);
}

#[test]
fn a_member_learns_that_its_assignment_cannot_be_stored() {
    // First only the current assignment is too large, then also the target.
    for partitions in [300, 600] {
        let mut world = World::new(&[("message.max.bytes", "2000")]);
        world.topics.set("orders", partitions);
        assert!(world.call(1, Consumer::new("a").0).error_message.unwrap().contains("max.message.bytes"));
    }
}
