//! A consumer group follows the node's metadata and settings.

use super::{HEARTBEAT_INTERVAL, consumer_join, coordinator, streams_join};
use crate::common::World;
use crate::log::{change, setting};
use crate::security::topic;
use image::resource_type::{BROKER, GROUP};
use wire::messages::create_partitions_request::CreatePartitionsTopic;
use wire::messages::{ConsumerGroupHeartbeatRequest, CreatePartitionsRequest};

/// The only member of its group.
struct Member {
    request: ConsumerGroupHeartbeatRequest,
    partitions: usize,
}

impl Member {
    fn new(request: ConsumerGroupHeartbeatRequest) -> Member {
        Member { request, partitions: 0 }
    }

    /// Sends enough heartbeats for a regular expression and an assignment. Returns the number of its partitions.
    fn catch_up(&mut self, world: &mut World) -> usize {
        for _ in 0..3 {
            let response = world.ask(1, &self.request);
            assert_eq!(response.error_code, 0, "{response:?}");
            self.request.member_epoch = response.member_epoch;
            self.request.topic_partitions = None;
            if let Some(assignment) = response.assignment {
                self.partitions = assignment.topic_partitions.iter().map(|topic| topic.partitions.len()).sum();
            }
        }
        self.partitions
    }
}

fn grow_orders(world: &mut World, count: i32) {
    let topic = CreatePartitionsTopic { name: "orders".into(), count, assignments: None, ..Default::default() };
    let request = CreatePartitionsRequest { topics: vec![topic], timeout_ms: 1000, ..Default::default() };
    assert_eq!(world.ask(3, &request).results[0].error_code, 0);
}

fn set(world: &mut World, resource_type: i8, resource: &str, name: &str, value: &str) {
    assert_eq!(world.ask(1, &change(resource_type, resource, setting(name, 0, value))).responses[0].error_code, 0);
}

#[test]
fn new_partitions_are_assigned_at_the_interval_that_is_in_force() {
    let world = &mut coordinator(&[]);
    world.pass(HEARTBEAT_INTERVAL);
    let mut member = Member::new(consumer_join("g"));
    assert_eq!(member.catch_up(world), 2);
    grow_orders(world, 5);
    assert_eq!(member.catch_up(world), 2, "no time has passed since the last assignment");
    set(world, BROKER, "", "group.consumer.assignment.interval.ms", "0");
    assert_eq!(member.catch_up(world), 5);
}

#[test]
fn a_regular_expression_finds_a_new_topic() {
    let world = &mut coordinator(&["group.consumer.assignment.interval.ms=0"]);
    let join = ConsumerGroupHeartbeatRequest { subscribed_topic_regex: Some("bills-.*".into()), ..consumer_join("g") };
    let mut member = Member::new(join);
    assert_eq!(member.catch_up(world), 2);
    world.ask(7, &topic("bills-1", 4));
    world.ask(7, &topic("other", 8));
    world.pass(3 * HEARTBEAT_INTERVAL);
    assert_eq!(member.catch_up(world), 6);
}

#[test]
fn other_topics_and_a_restart_cause_no_rebalance() {
    let mut world = coordinator(&["group.consumer.assignment.interval.ms=0", "broker.rack=a"]);
    let mut member = Member::new(consumer_join("g"));
    member.catch_up(&mut world);
    let epoch = member.request.member_epoch;
    world.ask(7, &topic("other", 1));
    member.catch_up(&mut world);
    let mut world = world.restart_node();
    assert_eq!(member.catch_up(&mut world), 2);
    assert_eq!(member.request.member_epoch, epoch);
    assert_eq!(world.node.observe().group_statistics().rebalances.consumer, 0);
}

#[test]
fn the_node_serves_while_a_job_runs_and_a_late_result_does_no_harm() {
    let world = &mut coordinator(&["group.consumer.assignment.interval.ms=0"]);
    world.jobs_stall = true;
    world.forward(1, &consumer_join("g"));
    grow_orders(world, 3);
    assert!(world.has_jobs());
    let plane = world.disconnect();
    world.connect(plane.restarted(2));
    world.settle();
    world.jobs_stall = false;
    world.settle();
    assert_eq!(Member::new(consumer_join("g")).catch_up(world), 3);
}

#[test]
fn a_stored_setting_applies_to_its_group_only() {
    let world = &mut coordinator(&["group.consumer.heartbeat.interval.ms=6000"]);
    set(world, GROUP, "own", "consumer.heartbeat.interval.ms", "7000");
    set(world, GROUP, "application", "streams.heartbeat.interval.ms", "8000");
    assert_eq!(world.ask(1, &consumer_join("own")).heartbeat_interval_ms, 7000);
    assert_eq!(world.ask(1, &consumer_join("other")).heartbeat_interval_ms, 6000);
    assert_eq!(world.ask(1, &streams_join("application", Vec::new())).heartbeat_interval_ms, 8000);
}
