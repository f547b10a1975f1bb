//! What happens while an assignor runs, and when appends are refused.

use super::members::{Consumer, WITHOUT_DELAYS, described, listed, member_ids, stabilize};
use crate::common::{World, error};
use base::{PartitionIndex, SortedSet};
use pollux_coordinators::{AppendResult, CoordinatorEvent, CoordinatorKind, RequestToken, TopicEvent};
use std::time::Duration;
use wire::ErrorCode;
use wire::messages::ConsumerGroupHeartbeatResponse;

fn with_slow_jobs() -> World {
    let mut world = World::new(WITHOUT_DELAYS);
    world.holding_jobs = true;
    world
}

fn error_of(world: &mut World, token: RequestToken) -> ErrorCode {
    error(world.taken::<ConsumerGroupHeartbeatResponse>(token).error_code)
}

#[test]
fn members_that_keep_joining_do_not_starve_the_earlier_ones() {
    let mut world = with_slow_jobs();
    let mut members = ["a", "b", "c"].map(Consumer::new);
    let tokens = members.each_ref().map(|member| world.ask(1, member.0.clone()));
    world.finish_job();
    world.settle();
    assert_eq!(members[0].take(world.taken(tokens[0])), 3);
    assert!(!world.is_answered(tokens[1]));
    world.finish_job();
    world.settle();
    assert!(world.is_answered(tokens[1]) && world.is_answered(tokens[2]) && world.jobs.is_empty());
}

#[test]
fn a_waiting_heartbeat_ends_with_a_later_one_with_its_deadline_or_with_the_shard() {
    let mut world = with_slow_jobs();
    let first = world.ask(1, Consumer::new("a").0);
    let second = world.ask(1, Consumer::new("a").0);
    assert_eq!(error_of(&mut world, first), ErrorCode::CoordinatorLoadInProgress);
    world.pass(Duration::from_secs(5));
    assert_eq!(error_of(&mut world, second), ErrorCode::CoordinatorLoadInProgress);
    let third = world.ask(1, Consumer::new("a").0);
    let resigned = TopicEvent::Resigned { partition: PartitionIndex(0), epoch: None };
    world.event(CoordinatorEvent::Topic(CoordinatorKind::Group, resigned));
    assert_eq!(error_of(&mut world, third), ErrorCode::NotCoordinator);
    world.lead(0);
    world.finish_job();
    assert_eq!(listed(&mut world), ["consumer Assigning"], "the job belongs to the earlier shard");
}

#[test]
fn a_static_member_that_is_replaced_during_the_job_gets_its_target() {
    let mut world = with_slow_jobs();
    let old = Consumer::new("a").with_instance("host");
    world.ask(1, old.0.clone());
    old.leaving(-2).try_beat(&mut world);
    world.holding_jobs = false;
    assert_eq!(Consumer::new("b").with_instance("host").beat(&mut world), 3);
}

#[test]
fn the_result_for_a_refused_join_is_dropped() {
    let mut world = World::new(WITHOUT_DELAYS);
    let mut member = Consumer::new("a").joined(&mut world);
    let before = described(&mut world);
    world.holding = true;
    let token = world.ask(1, Consumer::new("b").0);
    world.pass(Duration::from_millis(20));
    world.end_append(AppendResult::Refused(ErrorCode::NotEnoughReplicas));
    assert_eq!(error_of(&mut world, token), ErrorCode::CoordinatorNotAvailable);
    world.holding = false;
    world.settle();
    assert_eq!(described(&mut world), before);
    assert_eq!(member.beat(&mut world), 3);
}

#[test]
fn a_refused_removal_is_tried_again() {
    let mut world = World::new(WITHOUT_DELAYS);
    Consumer::new("a").joined(&mut world);
    world.holding = true;
    world.pass(Duration::from_secs(45));
    world.end_append(AppendResult::Refused(ErrorCode::KafkaStorageError));
    world.holding = false;
    assert_eq!(member_ids(&mut world), ["a"]);
    world.pass(Duration::from_secs(45));
    assert_eq!(listed(&mut world), ["consumer Empty"]);
}

#[test]
fn a_target_of_several_batches_never_names_a_partition_twice() {
    let small = [("message.max.bytes", "900"), ("group.consumer.assignors", "range")];
    let mut world = World::new(&[WITHOUT_DELAYS, &small].concat());
    world.topics.set("orders", 48);
    let mut members: Vec<Consumer> = (10..50).map(|number| Consumer::new(&format!("m{number}"))).collect();
    stabilize(&mut world, &mut members);
    world.topics.set("orders", 85);
    world.holding = true;
    world.ask(1, Consumer::new("first").0);
    world.finish_job();
    world.end_turn();
    let mut appends = 0;
    while !world.appends.is_empty() {
        world.finish_append();
        world.end_turn();
        appends += 1;
        let mut successor = world.replayed();
        let targets =
            described(&mut successor).members.into_iter().flat_map(|it| it.target_assignment.topic_partitions);
        let partitions: Vec<i32> = targets.flat_map(|topic| topic.partitions).collect();
        assert_eq!(partitions.len(), SortedSet::from_iter(&partitions).len());
    }
    assert!(appends > 2, "{appends}");
    world.holding = false;
    members.push(Consumer::new("first"));
    stabilize(&mut world, &mut members);
    assert_eq!(members.iter().map(|member| member.partitions().len()).sum::<usize>(), 85);
}
