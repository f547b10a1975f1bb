//! The share coordinator in a whole node: its topic, FindCoordinator, and the link.

use super::{HEARTBEAT_INTERVAL, coordinator};
use crate::common::World;
use base::{Offset, SHARE_TOPIC, Uuid};
use link::{
    ShareCall, ShareResult, ShareState, ShareTask, ShareToControlPlane, ShareToDataplane, ToControlPlane, ToDataplane,
};
use pollux_node::ControlPlaneEvent;
use wire::ErrorCode;
use wire::messages::{FindCoordinatorRequest, ShareGroupHeartbeatRequest};

/// Calls for both partitions of "orders". Returns the results of each message with answers.
fn call(world: &mut World, task: &ShareTask) -> Vec<Vec<ShareResult>> {
    let orders = world.plane().assignments.iter().filter(|(_, it)| it.topic_name == "orders");
    let calls = orders.zip(0..).map(|((partition, assignment), id)| ShareCall {
        id,
        group: "g".to_owned(),
        partition: *partition,
        leader_epoch: assignment.leader_epoch,
        task: task.clone(),
    });
    let message = ToControlPlane::Share(ShareToControlPlane::Calls(calls.collect()));
    world.event(ControlPlaneEvent::Message(message));
    world.settle();
    let results = |message| match message {
        ToDataplane::Share(ShareToDataplane::Answers(all)) => Some(all.into_iter().map(|it| it.result).collect()),
        _ => None,
    };
    world.plane().heard.drain(..).filter_map(results).collect()
}

#[test]
fn the_first_heartbeat_creates_the_state_and_a_restart_keeps_it() {
    let mut world = coordinator(&["share.coordinator.state.topic.num.partitions=1"]);
    let join = ShareGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: "member".into(),
        subscribed_topic_names: Some(vec!["orders".into()]),
        ..Default::default()
    };
    world.forward(1, &join);
    world.settle();
    world.pass(HEARTBEAT_INTERVAL);
    let state = ShareState { state_epoch: 2, start: Some(Offset(7)), batches: Vec::new() };
    let write = ShareTask::Write { state: state.clone(), delivery_complete_count: 0 };
    assert_eq!(call(&mut world, &write), [vec![ShareResult::Done; 2]]);
    let mut world = world.restart_node();
    assert_eq!(call(&mut world, &ShareTask::Read), [vec![ShareResult::State(state); 2]]);
}

#[test]
fn only_a_valid_search_for_a_share_coordinator_creates_its_topic() {
    let world = &mut World::served();
    let find = |world: &mut World, version, key: &str| {
        let request = FindCoordinatorRequest { key_type: 2, coordinator_keys: vec![key.into()], ..Default::default() };
        ErrorCode::from_code(world.ask(version, &request).coordinators[0].error_code).unwrap()
    };
    let key = &format!("a:group:{}:0", Uuid(9));
    assert_eq!([find(world, 5, key), find(world, 6, "g"), find(world, 6, "g:!:0")], [ErrorCode::InvalidRequest; 3]);
    assert!(!world.plane().topics.contains_key(SHARE_TOPIC));
    assert_eq!([find(world, 6, key), find(world, 6, key)], [ErrorCode::CoordinatorNotAvailable, ErrorCode::None]);
}
